// A form takes input as people paste it, and refuses what cannot work, with the reason.

import assert from "node:assert/strict";
import { test } from "node:test";
import { task } from "./browser.js";
import { eventually, up } from "./store.js";

/** @typedef {import("./browser.js").Tab} Tab */

const { link, origin, admin, s3 } = await up();
const root = await admin("POST", "identities", { root: true });
const rootToken = (await admin("POST", "session", root)).token;
await s3("PUT", "photos");

test("a tenant does not learn where the node's files are", async () => {
  const session = await fetch(`${origin}/admin/v1/session`, { headers: { authorization: `Bearer ${rootToken}` } });
  assert.equal((await session.json()).store_flag, null);
});

/** @param {Tab} tab @param {string} verb @param {Record<string, string>} values @param {string} reason */
async function refused(tab, verb, values, reason) {
  await tab.fill(values);
  await tab.press(verb, tab.dialog);
  await tab.see(reason, tab.dialog.getByRole("alert"));
}

/** @param {string} name */
const userOf = async (name) => (await admin("GET", "users")).items.find((/** @type {{name: string}} */ user) => user.name === name);

task("Test takes a resource as it is pasted", link, async (tab) => {
  const { access_key } = await admin("POST", "identities", { user: "reader", policies: ["bucket:photos:read-only"] });
  await tab.follow("Access", "Test");
  for (const Resource of ["s3://photos/a", "/photos/a", " photos/a ", " arn:aws:s3:::photos/a"]) {
    await tab.fill({ "Access key": access_key, Resource });
    await tab.press("Explain");
    await tab.see(/^Allowed$/);
    await tab.see(/^arn:aws:s3:::photos\/a$/);
  }
});

task("a user in a group and with an inline policy gets other policies, and a second key but no third", link, async (tab) => {
  await admin("POST", "identities", { user: "member", policies: ["read-only"] });
  const PolicyDocument = JSON.stringify({ Version: "2012-10-17", Statement: { Effect: "Deny", Action: "s3:DeleteObject", Resource: "*" } });
  /** @type {Record<string, string>[]} */
  const calls = [
    { Action: "CreateGroup", GroupName: "devs" },
    { Action: "AddUserToGroup", GroupName: "devs", UserName: "member" },
    { Action: "PutUserPolicy", UserName: "member", PolicyName: "own", PolicyDocument },
  ];
  const request = { method: "POST", headers: { authorization: `Bearer ${rootToken}` } };
  for (const call of calls) assert.ok((await fetch(`${origin}/iam?${new URLSearchParams(call)}`, request)).ok);
  await tab.follow("Access", "Users");
  await tab.press("Add key", tab.row("member"));
  await tab.confirm("Create", { Expires: "In 1 day" });
  await tab.confirm("Close");
  const { items } = await admin("GET", "identities");
  assert.ok(items.some((/** @type {{user: string, expires_ms: number | null}} */ key) => key.user === "member" && key.expires_ms));
  await tab.see("2 keys", tab.row("member"));
  await tab.press("Add key", tab.row("member"));
  await refused(tab, "Create", {}, "at most two keys");
  await tab.confirm("Cancel");
  for (const Policies of ["full, group:devs, inline:own", "full"]) {
    await tab.press("Policies", tab.row("member"));
    await tab.confirm("Save", { Policies });
    assert.equal((await userOf("member")).policies.sort().join(", "), Policies);
  }
});

task("rights name only a bucket that the user can reach, and no new user is named root", link, async (tab) => {
  const { account } = await admin("POST", "accounts", { name: "partner" });
  await tab.follow("Access");
  await tab.press("Create key");
  await refused(tab, "Create", { User: "root" }, "taken for the account's root");
  await refused(tab, "Create", { Account: "partner", User: " guest ", Policies: "bucket:photos:read-only" }, "belongs to the account");
  const Statement = { Effect: "Allow", Principal: { AWS: account }, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*" };
  await s3("PUT", "photos", { policy: "" }, JSON.stringify({ Statement }));
  await tab.confirm("Create");
  assert.deepEqual((await userOf("guest")).policies, ["bucket:photos:read-only"]);

  await admin("POST", "identities", { user: "clerk", policies: [] });
  await tab.page.evaluate((token) => import(`${location.origin}/api.js`).then((api) => api.setToken(token)), rootToken);
  await tab.page.reload();
  await tab.press("Create user");
  await refused(tab, "Create", { Name: "Root" }, "taken for the account's root");
  await tab.confirm("Cancel");
  await tab.press("Change rights", tab.region("clerk"));
  await refused(tab, "Save", { "Add a policy": "bucket:fotos:read-only" }, "There is no bucket “fotos”");
  await tab.confirm("Cancel");
  await tab.follow("Buckets");
  await tab.press("Open by name");
  await tab.confirm("Open", { Name: " s3://photos/2026" });
  await tab.see("2026", tab.page.getByRole("navigation", { name: "Folders" }));
  await tab.follow("Buckets");
  await tab.press("Open by name");
  await tab.confirm("Open", { Name: "photos", Folder: "/2025 " });
  assert.equal(new URLSearchParams(new URL(tab.page.url()).hash).get("prefix"), "2025/");
});

task("rights may name a bucket that another account shares only by an ACL", link, async (tab) => {
  await admin("POST", "accounts", { name: "friend" });
  const { canonical_id } = (await admin("GET", "accounts")).items.find((/** @type {{name: string}} */ one) => one.name === "friend");
  await s3("PUT", "granted");
  const ownership = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
  await s3("PUT", "granted", { ownershipControls: "" }, ownership);
  await s3("PUT", "granted", { acl: "" }, undefined, { "x-amz-grant-read": `id="${canonical_id}"` });
  await tab.follow("Access");
  await tab.press("Create key");
  await tab.confirm("Create", { Account: "friend", User: "visitor", Policies: "bucket:granted:read-only" });
  assert.deepEqual((await userOf("visitor")).policies, ["bucket:granted:read-only"]);
});

task("the search of keys finds what a row shows, and a user named root does not pass for the root", link, async (tab) => {
  const { account } = await admin("POST", "accounts", { name: "lab" });
  const { access_key } = await admin("POST", "identities", { account, user: "root" });
  await admin("PATCH", `identities/${access_key}`, { enabled: false });
  await tab.follow("Access");
  for (const Search of [`${access_key} `, "lab / user root", "Disabled"]) {
    await tab.fill({ Search: "no such key" });
    await tab.see("Nothing matches");
    await tab.fill({ Search });
    await eventually(async () => assert.deepEqual(await tab.page.locator("td code").allTextContents(), [access_key]));
  }
});

task("a bucket's name, origins, pages, lifecycle rule and quota are taken as they are meant", link, async (tab) => {
  await tab.follow("Buckets");
  await tab.press("Create bucket");
  await refused(tab, "Create", { Name: "192.168.1.1" }, "must not look like an IP address");
  await refused(tab, "Create", { Name: "site-" }, "end with a letter or a digit");
  await refused(tab, "Create", { Name: "site-s3alias" }, "must not end with");
  await tab.confirm("Create", { Name: "site " });
  await tab.follow("Settings");
  await tab.press("Allow origins");
  await refused(tab, "Add", { Origins: "example.com" }, "would never match");
  await tab.confirm("Add", { Origins: "https://example.com/" });
  assert.match(`${await s3("GET", "site", { cors: "" })}`, />https:\/\/example.com</);
  await tab.press("Set pages");
  await tab.confirm("Save", { "Error document": "/404.html" });
  assert.match(`${await s3("GET", "site", { website: "" })}`, /<Key>404.html</);
  await tab.press("Add rule");
  await tab.see("Abort unfinished uploads after 30 days");
  await tab.fill({ Action: "Delete old versions" });
  await tab.see("does nothing until you enable versioning");
  await tab.confirm("Cancel");
  await tab.press("Set quota");
  await tab.confirm("Save", { Size: "1.5 GB" });
  await tab.press("Set quota");
  assert.equal(await tab.field("Size").inputValue(), "1.5 GB");
});

task("a folder gets no name that tools lose, says when it merges, and stays open under its new name", link, async (tab) => {
  await s3("PUT", "files");
  for (const key of ["drafts/a", "final/b"]) await s3("PUT", "files", { key }, key);
  await tab.follow("Buckets", "files");
  await tab.press("New folder");
  await refused(tab, "Create", { Name: ".." }, "No part of a name");
  await refused(tab, "Create", { Name: "final" }, "A folder of this name exists already");
  await tab.confirm("Cancel");
  await tab.follow("drafts/");
  await tab.press("More");
  await tab.press("Rename");
  await refused(tab, "Preview", { "New name": ".." }, "No part of a name");
  await refused(tab, "Preview", { "New name": " " }, "Give a new name");
  await tab.confirm("Preview", { "New name": "final" });
  await tab.see("That folder exists already");
  await tab.confirm("Rename");
  await tab.see("Renamed 1 object");
  await tab.see("final", tab.page.getByRole("navigation", { name: "Folders" }));
  await tab.press("More");
  await tab.press("Move");
  await tab.confirm("Preview", { Path: "/archive" });
  await tab.confirm("Move");
  assert.deepEqual((await s3("GET", "files"))?.match(/(?<=<Key>)[^<]*/g), ["archive/a", "archive/b"]);
});

task("a rule takes no prefix that matches nothing by a slip, unless a key begins so", link, async (tab) => {
  await s3("PUT", "rules");
  await s3("PUT", "rules", { versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
  await tab.follow("Buckets", "rules", "Settings");
  await tab.press("Replicate");
  await refused(tab, "Add", { Remote: "second", Prefix: "/logs/" }, "Leave out the slash");
  await tab.confirm("Cancel");
  await tab.press("Add rule");
  const slips = { "s3://rules/logs/": "after the bucket's name", "/": "the slash", "logs/*": "no wildcards", "logs ": "the spaces" };
  for (const [Prefix, reason] of Object.entries(slips)) await refused(tab, "Add", { Name: "logs", Prefix }, reason);
  await s3("PUT", "rules", { key: "logs of May" }, "1");
  await tab.confirm("Add");
  assert.match(`${await s3("GET", "rules", { lifecycle: "" })}`, /<Prefix>logs </);
});

task("a destination, a confirmation and a key pair are taken as they are pasted", link, async (tab) => {
  for (const bucket of ["inbox", "shelf"]) await s3("PUT", bucket);
  await s3("PUT", "inbox", { key: "letter" }, "text");
  await tab.follow("Buckets", "inbox");
  await tab.press("More actions", tab.row("letter"));
  await tab.press("Move");
  await refused(tab, "Preview", { Bucket: "s3://" }, "Give a bucket's name");
  await tab.confirm("Preview", { Bucket: "s3://shelf/2026 " });
  await tab.confirm("Move");
  assert.equal(await s3("GET", "shelf", { key: "2026/letter" }), "text");
  await tab.follow("Settings");
  await tab.press("Delete bucket");
  await tab.confirm("Delete", { "Type “inbox” to confirm": "inbox " });

  // A sign-out would end the link for the other tests.
  await tab.page.evaluate(() => import(`${location.origin}/api.js`).then((api) => api.setToken(null)));
  await tab.page.reload();
  await tab.press("Key pair");
  await tab.fill({ "Access key": ` ${root.access_key}`, "Secret key": `${root.secret_key} ` });
  await tab.press("Sign in");
  await tab.follow("Buckets");
  await tab.page.goto(`${origin}/#screen=buckets&bucket=inbox`);
  await tab.press("A key for this bucket");
  await refused(tab, "Create", {}, "There is no bucket “inbox”");
});

task("no policy keeps its template's bucket, and nothing gets a name that the console could not remove", link, async (tab) => {
  await tab.follow("Access", "Policies");
  await tab.press("Create policy");
  await refused(tab, "Save", { Name: "draft" }, "in the place of BUCKET");
  await tab.confirm("Cancel");
  await tab.follow("Tokens");
  await tab.press("Create token");
  await tab.fill({ Name: ".." });
  await tab.dialog.locator("input:invalid").waitFor();
  await tab.confirm("Create", { Name: "a..b" });
});
