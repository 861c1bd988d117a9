// Signing in, buckets, access, and a proxy in front.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { MARKUP, task } from "./browser.js";
import { eventually, file, findProgram, folder, freeAddress, keepstone, start, up } from "./store.js";

const { link, origin, endpoint, s3 } = await up();
const viewLink = await keepstone("console", "--scope", "view");
const proxyLink = await startProxy();

/** Runs nginx with the manual's configuration. */
async function startProxy() {
  const nginx = findProgram("nginx");
  if (!nginx) return void console.error("SKIPPED TEST console behind nginx: nginx is not installed");
  const manual = readFileSync(new URL("../../docs/operating/console.md", import.meta.url), "utf8");
  const location = /```nginx\n([^`]*)/.exec(manual)?.[1]?.replace(/http:\/\/[^/]*/, origin);
  const address = await freeAddress();
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`).join("");
  const http = `http { access_log off; ${paths} server { listen ${address}; ${location} } }`;
  start(nginx, "-p", folder, "-e", "stderr", "-c", file("nginx.conf", `daemon off; master_process off; pid nginx.pid; events {} ${http}`));
  await eventually(() => fetch(`http://${address}/keepstone/`));
  return link.replace(origin, `http://${address}/keepstone`);
}

/** Reads the dialog with a new key pair, and closes it. @param {import("./browser.js").Tab} tab */
async function keyPair(tab) {
  const pair = { "Access key": await tab.field("Access key").inputValue(), "Secret key": await tab.field("Secret key").inputValue() };
  await tab.confirm("Close");
  return pair;
}

task("the link signs in, leaves the address bar, and sets no cookie", link, async (tab) => {
  await tab.see("All is well");
  assert.equal(tab.page.url(), `${origin}/`);
  assert.deepEqual(await tab.page.context().cookies(), []);
  await tab.press("Switch theme");
  await tab.page.reload();
  await tab.press("Sign out");
  assert.equal(await tab.page.locator("html").getAttribute("data-theme"), "dark");
  await tab.fill({ "Operator token": "wrong" });
  await tab.press("Use token");
  await tab.page.getByRole("status").waitFor();
  assert.equal(await tab.page.evaluate(() => sessionStorage.length), 0);
});

task("the keyboard alone creates a bucket", link, async (tab) => {
  const { keyboard } = tab.page;
  for (const key of ["Tab", "Tab", "Tab", "Tab"]) await keyboard.press(`Shift+${key}`);
  await keyboard.press("Enter");
  await tab.see("No buckets");
  await tab.screenshots("empty");
  for (const key of ["Tab", "Enter"]) await keyboard.press(key);
  await tab.dialog.waitFor();
  await keyboard.type("b\n");
  await tab.dialog.getByRole("alert").waitFor();
  await tab.screenshots("refused");
  await keyboard.type("ackups\n");
  await tab.see("Nothing here yet");
});

task("a bucket's settings take effect", link, async (tab) => {
  await s3("PUT", "website");
  await s3("PUT", "website", { key: "page" }, "x".repeat(3072));
  const anonymous = (/** @type {number} */ status) =>
    eventually(async () => assert.equal((await fetch(`${endpoint}/website/page`)).status, status));
  await tab.follow("Buckets", "website", "Settings");
  const Statement = [{ Effect: "Deny", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::website/secret/*" }];
  await tab.press("Edit policy");
  await tab.confirm("Save", { Document: JSON.stringify({ Version: "2012-10-17", Statement }) });
  for (const verb of ["Make public", "Make private", "Make public"]) {
    await tab.press(verb);
    await tab.confirm(verb);
    await anonymous(verb === "Make public" ? 200 : 403);
    assert.deepEqual(JSON.parse(`${await s3("GET", "website", { policy: "" })}`).Statement[0], Statement[0]);
  }
  await tab.press("Enable");
  await tab.confirm("Enable");
  await tab.see("Enabled", tab.region("Versioning"));
  await tab.press("Add rule");
  await tab.confirm("Add", { Name: MARKUP, Prefix: "logs/", Action: "Delete objects" });
  const before = await s3("GET", "website", { lifecycle: "" });
  await tab.press("Add rule");
  await tab.screenshots("rule");
  await tab.confirm("Add", { Name: "archive", Action: "Move objects", "Storage class": "GLACIER" });
  await tab.see("Move objects to GLACIER after 30 days");
  await tab.press("Set quota");
  await tab.confirm("Save", { Size: "4 KiB" });
  await tab.screenshots("settings");
  await tab.press("Remove rule", tab.row("archive"));
  await tab.confirm("Remove");
  await tab.see("Delete objects after 30 days", tab.row(MARKUP));
  assert.equal(await s3("GET", "website", { lifecycle: "" }), before);
  await tab.follow("Buckets");
  for (const text of ["3 KiB of 4 KiB", "Public", "Versioned"]) await tab.see(text, tab.row("website"));
  await tab.screenshots("buckets");
  await tab.follow("website");
  await tab.upload(file("too-large", Buffer.alloc(15 << 20)));
  await tab.see(/quota/i, tab.region("Uploads"));
});

task("only an empty bucket is deleted", link, async (tab) => {
  await s3("PUT", "old");
  await s3("PUT", "old", { key: "last" }, "archived", { "x-amz-storage-class": "GLACIER" });
  await tab.follow("Buckets", "old");
  await tab.press("last");
  await tab.confirm("Restore for 7 days");
  await tab.follow("Settings");
  await tab.press("Delete bucket");
  await tab.fill({ "Type “old” to confirm": "old" });
  await tab.press("Delete");
  await tab.dialog.getByRole("alert").waitFor();
  assert.equal(await s3("GET", "old", { key: "last" }), "archived");
  await s3("DELETE", "old", { key: "last" });
  await tab.confirm("Delete");
  assert.equal(await s3("GET", "old"), null);
});

task("accounts, policies, keys, users and roles are made, explained and removed", link, async (tab) => {
  await tab.follow("Access", "Accounts");
  await tab.press("Create account");
  await tab.confirm("Create", { Name: "lab" });
  await tab.press("Set quota", tab.row("lab"));
  await tab.confirm("Save", { Size: "1 TiB", Buckets: "5" });
  await tab.see("0 B of 1 TiB");
  await tab.screenshots("accounts");
  await tab.follow("Policies");
  await tab.press("Create policy");
  const policy = (/** @type {object} */ Statement) => JSON.stringify({ Version: "2012-10-17", Statement });
  await tab.confirm("Save", { Name: "no-reads", Document: policy({ Effect: "Deny", Action: "s3:GetObject", Resource: "*" }) });
  await tab.follow("Keys");
  await tab.press("Create key");
  await tab.confirm("Create", { Account: "lab", User: "ingest", Label: MARKUP });
  await tab.screenshots("secret");
  const pair = await keyPair(tab);
  await tab.press("Rotate", tab.row(MARKUP));
  await tab.confirm("Rotate");
  assert.notEqual((await keyPair(tab))["Secret key"], pair["Secret key"]);
  await tab.press("Disable");
  await tab.confirm("Disable");
  await tab.screenshots("keys");
  await tab.press("Enable");
  await tab.see(/^Disable$/);
  await tab.follow("Users");
  await tab.press("Policies", tab.row("ingest"));
  await tab.confirm("Save", { Policies: "full no-reads" });
  await tab.press("Add key");
  const second = await keyPair(tab);
  await tab.screenshots("users");
  await tab.follow("Test");
  await tab.fill({ "Access key": pair["Access key"], Resource: "samples/1.csv" });
  await tab.press("Explain");
  await tab.see("no-reads", tab.page.getByRole("alert"));
  await tab.screenshots("denied");
  await tab.follow("Roles");
  await tab.press("Create role");
  const trust = policy({ Effect: "Allow", Action: "sts:AssumeRole", Principal: { AWS: "arn:aws:iam::000000000001:root" } });
  await tab.confirm("Save", { Name: "auditor", Account: "lab", "Trust policy": trust });
  assert.match(await keepstone("role", "list"), /auditor.*read-only/);
  await tab.screenshots("roles");
  const made = {
    auditor: "Roles",
    [pair["Access key"]]: "Keys",
    [second["Access key"]]: "Keys",
    ingest: "Users",
    "no-reads": "Policies",
    lab: "Accounts",
  };
  for (const [name, list] of Object.entries(made)) {
    await tab.follow(list);
    await tab.press("Remove", tab.row(name));
    await tab.confirm("Remove");
    assert.equal(await tab.row(name).count(), 0);
  }
});

task("a user sees only what its key may, until the key is disabled", link, async (tab) => {
  await keepstone("account", "create", "shop");
  await s3("PUT", "payroll");
  await tab.follow("Buckets");
  await tab.press("Create bucket");
  await tab.confirm("Create", { Name: "orders", Account: "shop" });
  for (const bucket of ["orders", "payroll"]) await s3("PUT", bucket, { key: `${bucket}.csv` }, "1");
  await tab.follow("Access");
  await tab.press("Create key");
  await tab.confirm("Create", { Account: "shop", User: "clerk" });
  const pair = await keyPair(tab);
  await tab.press("Sign out");
  await tab.screenshots("sign-in");
  await tab.fill({ ...pair, "Secret key": "wrong-secret" });
  await tab.press("Sign in");
  await tab.page.getByRole("alert").waitFor();
  await tab.fill(pair);
  await tab.press("Sign in");
  await tab.see("orders");
  assert.deepEqual(await tab.page.getByRole("link").allTextContents(), ["Buckets", "Access", "orders"]);
  await tab.follow("orders");
  await tab.press("Delete");
  await tab.press("Delete", tab.dialog);
  await tab.see("could not be deleted");
  await tab.press("Cancel");
  assert.equal(readFileSync(await (await tab.download("orders.csv")).path(), "utf8"), "1");
  await tab.follow("Buckets");
  await tab.press("Open by name");
  await tab.confirm("Open", { Name: "payroll" });
  await tab.page.getByRole("alert").waitFor();
  await tab.follow("Settings");
  await tab.screenshots("forbidden");
  assert.doesNotMatch(await tab.top.innerText(), /1 object/);
  await tab.follow("Access");
  await tab.see("read-only");
  await keepstone("identity", "disable", pair["Access key"]);
  await eventually(async () => {
    await tab.page.reload();
    assert.equal(await tab.page.getByRole("heading", { level: 1 }).textContent(), "Sign in");
  });
});

task("a view token is offered no change and no object", viewLink, async (tab) => {
  await s3("PUT", "viewed");
  for (const name of ["Buckets", "viewed", "Access", "Accounts"]) {
    await tab.follow(name);
    assert.deepEqual(await tab.page.locator("main button").allTextContents(), []);
  }
});

if (proxyLink) {
  task("it works behind nginx under a path", proxyLink, async (tab) => {
    await tab.see("All is well");
    await tab.follow("Buckets");
    await tab.press("Create bucket");
    await tab.confirm("Create", { Name: "proxied" });
    const bytes = Buffer.alloc(17 << 20, "proxy");
    await tab.upload(file("a b+c%.bin", bytes));
    assert.ok(readFileSync(await (await tab.download("a b+c%.bin")).path()).equals(bytes));
  });
}
