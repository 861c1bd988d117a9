// Tenants manage the keys of their own account, and see its quota.

import assert from "node:assert/strict";
import { task } from "./browser.js";
import { eventually, keepstone, up } from "./store.js";

/** @typedef {import("./browser.js").Tab} Tab */
/** @typedef {{access_key: string, secret_key: string}} Pair */

const { link, origin, admin, s3 } = await up();

/** The status of an S3 request with this key; 401 if it cannot log in. @param {Pair} pair @param {string} method @param {string} target */
async function status(pair, method = "GET", target = "orders") {
  const body = JSON.stringify(pair);
  const login = await fetch(`${origin}/admin/v1/session`, { method: "POST", headers: { "content-type": "application/json" }, body });
  if (login.status === 403) return 401;
  const headers = { authorization: `Bearer ${(await login.json()).token}` };
  return (await fetch(`${origin}/s3/${target}`, { method, headers })).status;
}

/** @param {number} expected @param {Pair} pair */
const becomes = (expected, pair) => eventually(async () => assert.equal(await status(pair), expected));

/** @param {Tab} tab @param {Pair} pair */
async function signIn(tab, pair) {
  await tab.page.getByRole("button", { name: "Sign out" }).waitFor();
  const opened = await admin("POST", "session", pair);
  await tab.page.evaluate((token) => import(`${location.origin}/api.js`).then((api) => api.setToken(token)), opened.token);
  await tab.page.reload();
  await tab.follow("Access");
}

/** Reads the dialog with a new key pair, and closes it. @param {Tab} tab @returns {Promise<Pair>} */
async function keyPair(tab) {
  const pair = { access_key: await tab.field("Access key").inputValue(), secret_key: await tab.field("Secret key").inputValue() };
  await tab.confirm("Close");
  return pair;
}

/** @param {Tab} tab @param {Pair} pair */
const row = (tab, pair) => tab.page.getByRole("group", { name: pair.access_key });

/** A call by the account's root. @param {Record<string, string>} parameters */
async function iam(parameters) {
  const headers = { authorization: `Bearer ${(await admin("POST", "session", root)).token}` };
  assert.equal((await fetch(`${origin}/iam?${new URLSearchParams(parameters)}`, { method: "POST", headers })).status, 200);
}

/** A user that may read, and has these IAM actions. @param {string} user @param {string[]} actions @param {string} resource */
async function userWith(user, actions, resource) {
  const pair = await admin("POST", "identities", { account: "shop", user, policies: ["read-only"] });
  const PolicyDocument = JSON.stringify({ Version: "2012-10-17", Statement: [{ Effect: "Allow", Action: actions, Resource: resource }] });
  await iam({ Action: "PutUserPolicy", UserName: user, PolicyName: "own", PolicyDocument });
  return pair;
}

const { account } = await admin("POST", "accounts", { name: "shop" });
const root = await admin("POST", "identities", { account, root: true });
await admin("PUT", "accounts/shop/quota", { bytes: 4096, buckets: 5 });
await admin("POST", "identities", { user: "outsider" });
for (const bucket of ["orders", "payroll"]) await s3("PUT", bucket, {}, undefined, { "x-keepstone-account": "shop" });
await s3("PUT", "orders", { key: "a.csv" }, "x".repeat(1024));

task("a root sees its quota, and creates, rotates, expires and removes a user's keys", link, async (tab) => {
  await signIn(tab, root);
  await tab.see("1 KiB of 4 KiB", tab.region("Usage and quota"));
  await tab.see("2 of 5", tab.region("Usage and quota"));
  await tab.see("No users");
  await tab.press("Create user");
  await tab.confirm("Create", { Name: "clerk", "Key expires": "In 90 days", Rights: "Read all buckets", Description: "till" });
  const first = await keyPair(tab);
  await tab.see(/Expires/, row(tab, first));
  await becomes(200, first);
  assert.equal(await status(first, "PUT", "orders?key=new"), 403);

  await tab.press("Rotate", row(tab, first));
  await tab.screenshots("tenant-rotate");
  await tab.confirm("Rotate", { "Old key stops": "In 1 hour" });
  const second = await keyPair(tab);
  await tab.see("till", row(tab, second));
  await tab.see(/Last used/, row(tab, first));
  await row(tab, second).evaluate(() => scrollTo(0, document.body.scrollHeight));
  await tab.screenshots("tenant-keys");
  assert.deepEqual([await status(first), await status(second)], [200, 200]);

  await tab.press("Expiry", row(tab, first));
  const sent = tab.page.waitForRequest(/Action=UpdateAccessKey/);
  await tab.confirm("Save", { Expires: "In 1 day" });
  const leftMs = Date.parse(new URL((await sent).url()).searchParams.get("Expiration") ?? "") - Date.now();
  assert.equal(Math.round(leftMs / 3_600_000), 24);
  await iam({ Action: "UpdateAccessKey", UserName: "clerk", AccessKeyId: first.access_key, Expiration: "2020-01-01T00:00:00Z" });
  await tab.press("Disable", row(tab, second));
  await tab.confirm("Disable");
  await becomes(401, second);
  await tab.press("Expiry", row(tab, second));
  await tab.confirm("Save", { Expires: "In 7 days" });
  await tab.see(/Expires/, row(tab, second));
  await tab.press("Enable", row(tab, second));
  await becomes(200, second);
  await tab.see("Expired", row(tab, first));
  await becomes(401, first);
  await tab.press("Expiry", row(tab, first));
  await tab.confirm("Save", { Expires: "Never" });
  await becomes(200, first);

  await tab.press("Remove", row(tab, first));
  await tab.confirm("Remove");
  await row(tab, first).waitFor({ state: "detached" });
  await tab.press("Rotate", row(tab, second));
  await tab.confirm("Rotate", { "Old key stops": "At once" });
  const third = await keyPair(tab);
  await becomes(401, second);
  await tab.press("Remove", row(tab, third));
  await tab.confirm("Remove");
  await tab.press("Remove user", tab.region("clerk"));
  await tab.confirm("Remove");
  await tab.see("No users");
  assert.doesNotMatch(await keepstone("user", "list"), /clerk/);
});

task("an expired key shows as such and gives way to a rotation, which keeps the lifetime; a tenant changes rights", link, async (tab) => {
  const [old, brief] = [await userWith("temp", ["iam:GetUser"], "*"), await admin("POST", "identities", { account, user: "temp" })];
  for (const [{ access_key }, ms] of [
    [old, -1000],
    [brief, 3_600_000],
  ])
    await iam({
      Action: "UpdateAccessKey",
      UserName: "temp",
      AccessKeyId: access_key,
      Expiration: new Date(Date.now() + ms).toISOString(),
    });
  await tab.follow("Access");
  await tab.see("Expired", tab.row(old.access_key));
  await signIn(tab, root);
  await tab.press("Rotate", row(tab, brief));
  await tab.see(`The expired key ${old.access_key} is removed first`);
  assert.equal(await tab.field("New key expires").inputValue(), "1");
  await tab.confirm("Rotate");
  const pair = await keyPair(tab);
  await tab.see(/Expires/, row(tab, pair));

  await tab.press("Change rights", tab.region("temp"));
  await tab.field("Policy read-only").uncheck();
  await tab.screenshots("tenant-rights");
  await tab.confirm("Save", { "Add a policy": "bucket:payroll:read-only" });
  await becomes(403, pair);
  assert.equal(await status(pair, "GET", "payroll"), 200);
  await iam({ Action: "DetachUserPolicy", UserName: "temp", PolicyArn: "arn:aws:iam::aws:policy/bucket:payroll:read-only" });
});

task("a key for a bucket takes one dialog, and reaches that bucket only", link, async (tab) => {
  for (const rights of ["Read", "Read and write"]) {
    // First as the operator, then as the tenant.
    if (rights !== "Read") await signIn(tab, root);
    await tab.follow("Buckets", "orders");
    await tab.press("A key for this bucket");
    await tab.fill({ Rights: rights });
    if (rights !== "Read") await tab.screenshots("bucket-key");
    await tab.confirm("Create");
    const pair = await keyPair(tab);
    await becomes(200, pair);
    assert.equal(await status(pair, "PUT", "orders?key=new"), rights === "Read" ? 403 : 200);
    for (const [method, target] of [
      ["GET", "payroll"],
      ["PUT", "payroll?key=new"],
      ["PUT", "another"],
      ["DELETE", "orders?policy"],
    ])
      assert.equal(await status(pair, method, target), 403, `${method} ${target}`);
  }
  await tab.screenshots("bucket-with-key-button");
});

task("a user without the right sees why, and a refused key leaves no user behind", link, async (tab) => {
  await signIn(tab, await userWith("half", ["iam:CreateUser", "iam:DeleteUser"], "*"));
  await tab.see(/iam:ListUsers/, tab.region("Usage and quota"));
  await tab.see(/iam-admin/);
  await tab.see(/iam:ListAccessKeys/, tab.region("half"));
  await tab.screenshots("tenant-denied");
  await tab.follow("Buckets", "payroll");
  await tab.press("A key for this bucket");
  await tab.press("Create");
  await tab.see(/iam:AttachUserPolicy/);
  assert.doesNotMatch(await keepstone("user", "list"), /payroll/);
});

task("a user that may manage only its own keys rotates the one that it is signed in with", link, async (tab) => {
  const own = await userWith("solo", ["iam:*AccessKey*"], `arn:aws:iam::${account}:user/\${aws:username}`);
  await signIn(tab, own);
  await tab.see("Signed in", row(tab, own));
  await tab.press("Rotate", row(tab, own));
  assert.doesNotMatch(await tab.field("Old key stops").innerText(), /At once/);
  await tab.confirm("Rotate");
  await becomes(200, await keyPair(tab));
  await tab.see(/Expires/, row(tab, own));
});

task("a rotation that cannot end the old key says so, and still shows the new one", link, async (tab) => {
  const own = await userWith("maker", ["iam:CreateAccessKey", "iam:ListAccessKeys"], `arn:aws:iam::${account}:user/maker`);
  await signIn(tab, own);
  await tab.press("Rotate", row(tab, own));
  await tab.confirm("Rotate");
  await tab.see(/may still work.*iam:UpdateAccessKey/);
  await becomes(200, await keyPair(tab));
});
