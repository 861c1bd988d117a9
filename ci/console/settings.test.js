// Signing in, buckets and access.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { MARKUP, task } from "./browser.js";
import { eventually, file, keepstone, up } from "./store.js";

const { link, origin, endpoint, s3 } = await up();
/** A sign-out ends a link, so each test that signs out has its own. */
const [firstLink, keyLink] = [await keepstone("console"), await keepstone("console")];
const viewLink = await keepstone("console", "--scope", "view");

/** Reads the dialog with a new key pair, and closes it. @param {import("./browser.js").Tab} tab */
async function keyPair(tab) {
  const pair = { "Access key": await tab.field("Access key").inputValue(), "Secret key": await tab.field("Secret key").inputValue() };
  assert.ok((await tab.field("Client settings").inputValue()).includes(pair["Secret key"]));
  await tab.confirm("Close");
  return pair;
}

task("the link signs in, leaves the address bar, and sets no cookie", firstLink, async (tab) => {
  await tab.see("All is well");
  assert.equal(tab.page.url(), `${origin}/`);
  assert.deepEqual(await tab.page.context().cookies(), []);
  await tab.press("Switch theme");
  await tab.page.reload();
  await tab.press("Sign out");
  assert.equal(await tab.page.locator("html").getAttribute("data-theme"), "dark");
  await tab.press("Token");
  await tab.fill({ "Operator token": "wrong" });
  await tab.press("Sign in");
  await tab.page.getByRole("alert").waitFor();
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

task("making a bucket public grants downloads and revives nothing that its block suspends", link, async (tab) => {
  const partner = /\d{12}/.exec(await keepstone("account", "create", "partner"))?.[0];
  await s3("PUT", "site", {}, undefined, { "x-amz-object-ownership": "ObjectWriter" });
  await s3("PUT", "site", { key: "page" }, "x");
  await s3("PUT", "site", { acl: "" }, undefined, { "x-amz-acl": "public-read-write" });
  const allow = (/** @type {unknown} */ AWS) => ({ Effect: "Allow", Principal: { AWS }, Action: "s3:*", Resource: "arn:aws:s3:::site*" });
  const own = allow("000000000001");
  const open = () => s3("PUT", "site", { policy: "" }, JSON.stringify({ Statement: [own, allow("*"), allow(partner)] }));
  const statements = async () => JSON.parse(`${await s3("GET", "site", { policy: "" })}`).Statement;
  /** The statuses of a download, a listing, a write and a deletion. */
  const anonymous = () =>
    Promise.all(
      Object.entries({ "site/page": "GET", site: "GET", "site/new": "PUT", "site/old": "DELETE" }).map(
        async ([path, method]) => (await fetch(`${endpoint}/${path}`, { method })).status,
      ),
    );
  await open();
  await tab.follow("Buckets");
  await tab.see("Publicly writable", tab.row("site").filter({ hasNotText: "website" }));
  await tab.follow("site", "Settings");
  await tab.press("Make private");
  await tab.see("They are removed", tab.dialog);
  await tab.confirm("Make private");
  assert.deepEqual(await statements(), [own, allow(partner)]);

  // An S3 client, or an earlier release, blocks the statements and leaves them in place.
  /** @param {string[]} names */
  function block(...names) {
    const flags = names.map((name) => `<${name}>true</${name}>`).join("");
    return s3("PUT", "site", { publicAccessBlock: "" }, `<PublicAccessBlockConfiguration>${flags}</PublicAccessBlockConfiguration>`);
  }
  await block("IgnorePublicAcls", "RestrictPublicBuckets");
  await tab.press("Make public");
  await tab.dialog.waitFor();
  await open();
  await tab.press("Make public", tab.dialog);
  await tab.see("The policy has changed meanwhile");
  await tab.press("Cancel");
  await block("IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets");
  await tab.press("Make public");
  await tab.see(`${partner}`, tab.dialog);
  await tab.screenshots("make-public");
  /** @type {number[]} */
  const between = [];
  await tab.page.route(/s3\/site\?/, async (route) => {
    between.push(...(await anonymous()).slice(1));
    await route.continue();
  });
  await tab.confirm("Make public");
  await tab.page.unrouteAll({ behavior: "wait" });
  assert.deepEqual(new Set(between), new Set([403]));
  await eventually(async () => assert.deepEqual(await anonymous(), [200, 403, 403, 403]));
  const [first, ...added] = await statements();
  assert.deepEqual([first, added.length], [own, 1]);
  await tab.see(/^Public$/, tab.region("Public access"));
});

task("a key gets a picked bucket in place of all buckets, and a misspelt one is refused", link, async (tab) => {
  await s3("PUT", "photos");
  await tab.follow("Access", "Keys");
  await tab.press("Create key");
  assert.equal(await tab.field("Policies").inputValue(), "");
  await tab.fill({ User: "gallery", Bucket: "photos" });
  assert.equal(await tab.field("Policies").inputValue(), "bucket:photos:read-write");
  await tab.screenshots("picker");
  await tab.fill({ Policies: "bucket:fotos:read-write" });
  await tab.press("Create");
  await tab.see("There is no bucket “fotos”");
  await tab.confirm("Create", { Policies: "", "Rights in the bucket": "Read only" });
  const pair = await keyPair(tab);
  assert.match(await keepstone("user", "list"), /gallery +bucket:photos:read-only/);
  await keepstone("access-key", "remove", pair["Access key"]);
  await keepstone("user", "remove", "gallery");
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
  await tab.see("Choose “Empty bucket” first");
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
  await tab.confirm("Create", { Account: "lab", User: "ingest", Policies: "read-only", Description: MARKUP });
  await tab.screenshots("secret");
  const pair = await keyPair(tab);
  await tab.see("No use recorded", tab.row(MARKUP));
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
  await tab.confirm("Create");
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

task("a user sees only what its key may, until the key is disabled", keyLink, async (tab) => {
  await keepstone("account", "create", "shop");
  await s3("PUT", "payroll");
  await tab.follow("Buckets");
  await tab.press("Create bucket");
  await tab.confirm("Create", { Name: "orders", Account: "shop" });
  for (const bucket of ["orders", "payroll"]) await s3("PUT", bucket, { key: `${bucket}.csv` }, "1");
  await tab.follow("Access");
  await tab.press("Create key");
  await tab.confirm("Create", { Account: "shop", User: "clerk", Policies: "read-only" });
  const pair = await keyPair(tab);
  await tab.press("Sign out");
  await tab.press("Key pair");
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
  await tab.settled();
  const relisted = tab.page.waitForResponse(/list-type=2/);
  await tab.press("Delete", tab.dialog);
  // The progress has the same words, without the full stop.
  await tab.see("Deleted 0 of 1 object.");
  await tab.press("Close");
  // A click on a row that is being replaced is lost.
  await (await relisted).finished();
  await tab.settled();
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
  await keepstone("access-key", "disable", pair["Access key"]);
  await eventually(async () => {
    await tab.page.reload();
    assert.equal(await tab.page.getByRole("heading", { level: 1 }).textContent(), "Sign in");
  });
});

task("a view token is offered no change and no object", viewLink, async (tab) => {
  await s3("PUT", "viewed");
  for (const name of ["Copies", "Buckets", "viewed", "Access", "Accounts", "Tokens"]) {
    await tab.follow(name);
    assert.deepEqual(await tab.page.locator("main button").allTextContents(), []);
  }
});
