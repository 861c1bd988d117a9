// Passwords, the life of a session, and single sign-on through a real provider.

import assert from "node:assert/strict";
import { chmodSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Tab, task } from "./browser.js";
import { startProvider, visit } from "./provider.js";
import { eventually, file, folder, keepstone, up } from "./store.js";

const { origin, s3, token } = await up();
const PAGE = `${origin}/`;
const SECRET = "a:secret+with%signs";
const first = /password = "(.*)"/.exec(readFileSync(join(folder, "keepstone-data/first-login.toml"), "utf8"))?.[1] ?? "";
const provider = await startProvider(
  [
    { client_id: "shop", token_endpoint_auth_method: "none", redirect_uris: [`${origin}/sign-on/Shop`] },
    { client_id: "ops", client_secret: SECRET, redirect_uris: [`${origin}/sign-on/Staff`] },
  ],
  { ann: ["clerks"], bob: ["clerks", "buyers", "storage"], eve: ["Storage"] },
);

await keepstone("account", "create", "shop");
await s3("PUT", "orders", {}, undefined, { "x-keepstone-account": "shop" });
await s3("PUT", "orders", { key: "order.csv" }, "1");
await s3("PUT", "payroll");
const arn = await keepstone("oidc", "put", provider.issuer, "--account", "shop", "--audience", "shop");
for (const [role, policy] of Object.entries({ clerks: "read-only", buyers: "full" })) {
  const Condition = { "ForAnyValue:StringEquals": { [`${new URL(provider.issuer).host}:groups`]: role } };
  const Statement = { Effect: "Allow", Principal: { Federated: arn }, Action: "sts:AssumeRoleWithWebIdentity", Condition };
  await keepstone("role", "put", role, file("trust", JSON.stringify({ Statement })), "--account", "shop", "--policy", policy);
}
await keepstone("oidc", "put", provider.issuer, "--audience", "ops");
chmodSync(file("secret", `${SECRET}\n`), 0o600);
const put = (/** @type {string} */ line) =>
  keepstone("sign-on", "put", ...line.split(" "), "--issuer", provider.issuer, "--console-url", PAGE);
const STAFF = "Staff --client-id ops --client-secret-file secret --admin-claim groups=storage";
await put("Shop --client-id shop --account shop --session-names user-name");
assert.equal(await put("Shop --client-id shop --account shop"), `${origin}/sign-on/Shop`);
await put(STAFF);

/** @param {string} line A method and a route. @param {string} bearer @param {object} [body] */
async function call(line, bearer, body) {
  const [method, route] = line.split(" ");
  const headers = { authorization: `Bearer ${bearer}`, "content-type": "application/json" };
  const response = await fetch(`${origin}/admin/v1/${route}`, { method, headers, body: body && JSON.stringify(body) });
  return { status: response.status, ...(await response.json()) };
}

const hasEnded = (/** @type {string} */ bearer) => eventually(async () => assert.equal((await call("GET session", bearer)).status, 401));
const tokenOf = (/** @type {Tab} */ tab) => tab.page.evaluate(() => `${sessionStorage.getItem("keepstone-token:/")}`);

/** @param {Tab} tab */
async function signIn(tab, Name = "admin", Password = first) {
  await tab.fill({ Name, Password });
  await tab.press("Sign in");
}

/** @param {Tab} tab @param {() => Promise<unknown>} action */
async function newTab(tab, action) {
  const [page] = await Promise.all([tab.page.context().waitForEvent("page"), action()]);
  return new Tab(page);
}

task("a password opens a session for all tabs, and a sign-out ends it in each and on the server", PAGE, async (tab) => {
  await signIn(tab, "admin", "not the password");
  await tab.see("The name or the password is wrong");
  await tab.see("Continue with Shop");
  await tab.screenshots("sign-in-password");
  await signIn(tab);
  await tab.follow("Access", "Operators");
  await tab.screenshots("operators");
  const other = await newTab(tab, () => tab.page.getByRole("link", { name: "Buckets" }).click({ modifiers: ["Control"] }));
  await other.see("payroll");
  const bearer = await tokenOf(tab);
  await tab.press("Sign out");
  await tab.see("You are signed out");
  await other.see("Your session has ended");
  await hasEnded(bearer);
  assert.doesNotMatch(await tab.page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }])), /token/);
});

task("a sign-out leaves another tab's session alone", PAGE, async (tab) => {
  await signIn(tab);
  await tab.see("Administrator");
  const link = await keepstone("console", "--scope", "view");
  const other = await newTab(tab, () => tab.page.evaluate((link) => void open(link, "_blank", "noopener"), link));
  await other.see("View only");
  await tab.press("Sign out");
  await tab.see("You are signed out");
  await other.follow("Buckets");
  await other.see("payroll");
});

task("a session warns before its end, and an open form outlasts both the warning and the end", PAGE, async (tab) => {
  await signIn(tab);
  await tab.follow("Buckets");
  await tab.press("Create bucket");
  await tab.fill({ Name: "patient" });
  await tab.page.clock.setFixedTime(Date.now() + (12 * 60 - 4) * 60_000);
  await tab.see(/Your session ends in \d minute/);
  await tab.screenshots("session-warning");
  await tab.press("Sign in again");
  await signIn(tab);
  await tab.page.getByText("Your session ends").last().waitFor({ state: "detached" });
  assert.equal(await tab.field("Name").inputValue(), "patient");

  assert.equal((await call("DELETE session", await tokenOf(tab))).status, 200);
  await tab.press("Create");
  await tab.see("Your session has ended");
  await tab.screenshots("session-ended");
  await signIn(tab);
  await eventually(async () => assert.equal((await call("GET buckets/patient", token)).status, 200));
});

task("a waiting request is not sent for a caller with other rights", PAGE, async (tab) => {
  const password = await keepstone("operator", "create", "viewer", "--scope", "view");
  await signIn(tab);
  await tab.follow("Buckets");
  await tab.press("Create bucket");
  await tab.fill({ Name: "dropped" });
  await call("DELETE session", await tokenOf(tab));
  await tab.press("Create");
  await tab.see("Your session has ended");
  const methods = new Set();
  tab.page.on("request", (request) => request.url().includes("/s3/") && methods.add(request.method()));
  await signIn(tab, "viewer", password);
  await tab.see("View only");

  await tab.follow("Access");
  await tab.press("Change password");
  await tab.screenshots("change-password");
  await tab.confirm("Change", { "Present password": password, "New password": "my own words", "New password again": "my own words" });
  await tab.follow("Operators");
  await tab.see("viewer", tab.row("viewer"));
  assert.equal((await call("POST session/password", "", { name: "viewer", password: "my own words" })).status, 200);
  assert.ok(!methods.has("PUT"));
});

task(
  "a provider's user gets a role that trusts it, and signs in again beside an open form",
  PAGE,
  async (tab) => {
    provider.user = "";
    await tab.press("Continue with Shop");
    await tab.see("The provider refused: <b>No.</b>");
    await tab.press("Back");
    provider.user = "ann";
    await tab.press("Continue with Shop");
    await tab.see("clerks/ann__");
    await tab.see("orders");
    assert.deepEqual(await tab.page.getByRole("link").allTextContents(), ["Buckets", "Access", "orders"]);
    await tab.follow("Access");
    await tab.see("read-only");
    await tab.screenshots("role");
    await tab.follow("Buckets", "orders");
    assert.equal(readFileSync(await (await tab.download("order.csv")).path(), "utf8"), "1");

    await tab.follow("Buckets");
    await tab.press("Open by name");
    await tab.fill({ Name: "kept" });
    await tab.page.clock.setFixedTime(Date.now() + 2 * 3_600_000);
    await tab.see("Your session has ended");
    await newTab(tab, () => tab.press("Continue with Shop"));
    await tab.page.getByText("Your session has ended").waitFor({ state: "detached" });
    assert.equal(await tab.field("Name").inputValue(), "kept");
  },
  [provider.issuer],
);

task(
  "a user of several roles chooses one, and is an operator only where a claim was named",
  PAGE,
  async (tab) => {
    provider.user = "bob";
    await tab.press("Continue with Shop");
    await tab.see("Role buyers");
    assert.deepEqual(await tab.page.getByRole("button").allTextContents(), ["Role buyers", "Role clerks"]);
    await tab.screenshots("choose-role");
    await tab.press("Role buyers");
    await tab.press("Sign out");
    await tab.press("Continue with Staff");
    await tab.see("Administrator");
    await tab.follow("Buckets", "payroll");
  },
  [provider.issuer],
);

/**
 * A sign-on without a browser. `asked` replaces parameters on the way to the provider, and `told` fields on the way back.
 * @param {string} name @param {string} user @param {Record<string, string>} asked @param {object} told
 */
async function signOn(name, user, asked = {}, told = {}, at = name) {
  const { url, attempt } = await call(`POST session/sign-ons/${name}`, "", { console: PAGE });
  const page = new URL(url);
  for (const [parameter, value] of Object.entries(asked)) page.searchParams.set(parameter, value);
  provider.user = user;
  const answer = await visit(page);
  const body = { attempt, code: answer.get("code"), state: answer.get("state"), issuer: answer.get("iss"), ...told };
  // One address may fail only ten times a minute.
  return eventually(async () => {
    const outcome = await call(`POST session/sign-ons/${at}/code`, "", body);
    assert.notEqual(outcome.status, 429);
    return { ...outcome, body };
  });
}

test("an answer counts only with its own state, nonce, verifier, issuer and redirect address, and only once", async () => {
  assert.equal((await call("POST session/sign-ons/Staff", "", { console: "http://127.0.0.1:1/" })).status, 400);
  const { body } = await signOn("Staff", "bob");
  for (const [{ status, message }, why] of /** @type {const} */ ([
    [await signOn("Staff", "bob", { state: "other" }), /answer belongs to another attempt/],
    [await signOn("Staff", "bob", { nonce: "other" }), /token belongs to another attempt/],
    [await signOn("Staff", "bob", { code_challenge: "A".repeat(43) }), /invalid_grant/],
    [await signOn("Staff", "bob", {}, { issuer: null }), /issuer/],
    [await signOn("Staff", "bob", {}, {}, "Shop"), /another sign-on/],
    [await signOn("Staff", "bob", {}, body), /invalid_grant/],
    [await signOn("Staff", "eve"), /no role here trusts you.*claims arrived: .*groups/],
  ])) {
    assert.match(`${status} ${message}`, why);
    assert.equal(status, 403);
  }
});

test("a session has only its role's rights, and ends with its role, its sign-on and its provider", async () => {
  const session = async (name = "Shop", user = "ann") => (await signOn(name, user)).sessions[0].token;
  const clerk = await session();
  const status = async (/** @type {string} */ method, /** @type {string} */ place) =>
    (await fetch(`${origin}/s3/${place}`, { method, headers: { authorization: `Bearer ${clerk}` } })).status;
  assert.deepEqual([await status("GET", "orders"), await status("PUT", "orders?key=k"), await status("GET", "payroll")], [200, 403, 403]);
  assert.equal((await call("GET status", clerk)).status, 403);
  const share = await call("POST shares", clerk, { bucket: "orders", key: "order.csv", expires_s: 86_400 });
  assert.ok((await fetch(share.url)).ok && share.expires_ms <= Date.now() + 3_600_000);
  await keepstone("role", "end-sessions", "clerks", "--account", "shop");
  await hasEnded(clerk);
  await put("Shop --client-id shop --account shop --session-names sub");
  const next = await session();
  assert.match((await call("GET session", next)).name, /^clerks\/ann-[0-9a-f]{32}$/);
  await keepstone("sign-on", "remove", "Shop");
  await hasEnded(next);
  for (const end of [() => put(STAFF), () => keepstone("oidc", "remove", provider.issuer)]) {
    const operator = await session("Staff", "bob");
    const [staff] = (await call("GET sign-ons", operator)).items;
    assert.deepEqual([staff.operators[0].value, staff.session_names], ["storage", "sub"]);
    await end();
    await hasEnded(operator);
  }
  assert.deepEqual((await call("GET session/sign-ons", "")).names, []);
});
