// The audit records of an object and of an access key.

import assert from "node:assert/strict";
import { MARKUP, task } from "./browser.js";
import { keepstone, up } from "./store.js";

const { link, origin, s3 } = await up();
const { access_key, secret_key } = JSON.parse(await keepstone("access-key", "create", "--root", "--json"));
const key = `plans/${MARKUP}\u202e.txt`;
const shownKey = `work/plans/${MARKUP}\\u{202e}.txt`;

await s3("PUT", "work");
for (const name of [key, "kept.txt"]) await s3("PUT", "work", { key: name }, "bytes");
const body = JSON.stringify({ access_key, secret_key });
const session = await fetch(`${origin}/admin/v1/session`, { method: "POST", headers: { "content-type": "application/json" }, body });
await s3("DELETE", "work", { key }, undefined, { authorization: `Bearer ${(await session.json()).token}`, "user-agent": MARKUP });

task("a deleted object's audit names the access key, and hostile texts stay text", link, async (tab) => {
  await tab.follow("Buckets", "work");
  await tab.press("More");
  await tab.press("Audit");
  await tab.see("work/kept.txt");
  await tab.fill({ Key: "/kept.txt" });
  await tab.field("Key").press("Enter");
  await tab.see("begins with a slash");
  await tab.fill({ Key: `s3://work/${key}` });
  await tab.field("Key").press("Enter");
  for (const text of [shownKey, access_key, `Client: ${MARKUP}`]) await tab.see(text, tab.row("DeleteObject"));
  assert.equal(await tab.row("kept.txt").count(), 0);
  await tab.see("CreateBucket");
  assert.equal(await tab.dialog.locator("img").count(), 0);
  assert.equal(await tab.dialog.getByText("Records may be missing").count(), 0);
  await tab.screenshots("audit");
  assert.ok(await tab.dialog.getByRole("table").evaluate((table) => table.scrollWidth <= table.clientWidth), "a time leaves the table");
  await tab.press("Close");
  await tab.press("kept.txt");
  await tab.press("Audit");
  await tab.see("work/kept.txt", tab.row("PutObject"));
  assert.equal(await tab.row("DeleteObject").count(), 0);
});

task("an access key's audit has only what that key did, and names a silent node", link, async (tab) => {
  // This store has one node, so the gap is made up.
  await tab.page.route(/v1\/audit/, async (route) => {
    const json = await (await route.fetch()).json();
    json.gaps.push({ node: 2, kind: "silent", text: "the records of node 2 are missing: it is away" });
    await route.fulfill({ json });
  });
  await tab.follow("Access");
  await tab.press("Audit", tab.row(access_key));
  await tab.see(shownKey, tab.row("DeleteObject"));
  await tab.see("The records of node 2 are missing");
  assert.equal(await tab.row("PutObject").count(), 0);
});
