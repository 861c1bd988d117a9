// Uploads, downloads, versions and deletion; and that users' content runs nothing.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { appendFileSync, createReadStream, readFileSync } from "node:fs";
import { join } from "node:path";
import { MARKUP, task } from "./browser.js";
import { eventually, file, folder, keepstone, up, WAIT_MS } from "./store.js";

const UPLOAD_MIB = Number(process.env.CONSOLE_UPLOAD_MIB ?? 40);
const KEYS = Number(process.env.CONSOLE_KEYS ?? 250);
const { link, origin, token, s3 } = await up();

/** Creates a bucket whose objects hold their own keys, and opens it. @param {import("./browser.js").Tab} tab @param {string} bucket */
async function open(tab, bucket, /** @type {string[]} */ keys = []) {
  await s3("PUT", bucket);
  const left = keys.values();
  async function put() {
    for (const key of left) await s3("PUT", bucket, { key }, key);
  }
  await Promise.all(Array.from({ length: 64 }, put));
  await tab.follow("Buckets", bucket);
}

task("dropped files and folders are uploaded, previewed, shared and deleted", link, async (tab) => {
  await open(tab, "photos", ["trip.txt"]);
  // More than one batch of the browser's folder reader.
  for (let index = 0; index < 101; index++) file(`trip/days/${index}.txt`, `day ${index}`);
  const files = [join(folder, "trip"), file("grüße 1+1.txt", "hello"), file("empty", ""), file("screen", await tab.page.screenshot())];
  const devtools = await tab.page.context().newCDPSession(tab.page);
  for (const type of /** @type {const} */ (["dragEnter", "dragOver", "drop"])) {
    await devtools.send("Input.dispatchDragEvent", { type, x: 700, y: 400, data: { items: [], files, dragOperationsMask: 1 } });
  }
  await tab.see("Uploaded 104 of 104 files");
  assert.equal(await s3("GET", "photos", { key: "trip/days/100.txt" }), "day 100");
  await tab.press("Dismiss");
  const saved = await tab.download("grüße");
  assert.deepEqual([saved.suggestedFilename(), readFileSync(await saved.path(), "utf8")], ["grüße 1+1.txt", "hello"]);
  await tab.screenshots("objects");
  await tab.press("screen");
  await tab.top.getByAltText("Preview").waitFor();
  await tab.press("Add tag");
  await tab.confirm("Add", { Name: "place", Value: "Lisbon" });
  await tab.see("place = Lisbon");
  await tab.screenshots("object");
  await tab.press("Close");
  await tab.press("Share", tab.row("grüße"));
  await tab.confirm("Create link");
  await tab.see("works only on the node's own machine");
  assert.equal(await (await fetch(await tab.field("Link").inputValue())).text(), "hello");
  await tab.press("Close");
  await tab.press("Delete", tab.row("trip/"));
  await tab.see("Delete 101 objects?");
  await tab.screenshots("delete");
  await s3("PUT", "photos", { key: "trip/late" }, "not counted");
  await tab.confirm("Delete", { "Type “delete” to confirm": "delete" });
  await tab.see("changes since the preview: 1 object");
  await tab.press("Close");
  const left = await s3("GET", "photos", { prefix: "trip" });
  assert.deepEqual(left?.match(/(?<=<Key>)[^<]*/g), ["trip.txt", "trip/late"]);
  await tab.press("New folder");
  await tab.confirm("Create", { Name: "new" });
  await tab.follow("new/");
  await tab.upload(join(file("picked/one", "1"), ".."), "Upload folder");
  await tab.follow("picked/");
  assert.equal(await s3("GET", "photos", { key: "new/picked/one" }), "1");
});

task("an upload asks before it replaces, and versions bring objects back", link, async (tab) => {
  await open(tab, "versions", ["plan", "plan-b"]);
  await s3("PUT", "versions", { versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
  const stored = () => s3("GET", "versions", { key: "plan" });
  await tab.upload(file("plan", "second"));
  await tab.see("Exists already");
  assert.equal(await stored(), "plan");
  await tab.screenshots("replace");
  await tab.press("Replace 1 object");
  await tab.see("Uploaded 1 of 1 file");
  await tab.press("Dismiss");
  await tab.press("Delete", tab.row("plan").first());
  await tab.see("You can undelete");
  await tab.confirm("Delete");
  assert.equal(await stored(), null);
  await s3("DELETE", "versions", { key: "plan" });
  await tab.field("Show versions").click();
  await tab.screenshots("versions");
  await tab.press("Undelete");
  await tab.see("The object is back");
  assert.equal(await stored(), "second");
  await tab.press("plan", tab.row("Old version"));
  await tab.press("Make current");
  await tab.confirm("Copy");
  assert.equal(await stored(), "plan");
  await tab.press("Delete", tab.row("Old version").filter({ hasText: "6 B" }));
  await tab.see("This cannot be undone");
  await tab.confirm("Delete");
  assert.equal((await s3("GET", "versions", { versions: "" }))?.match(/<Version>/g)?.length, 3);
});

task("metadata is shown and edited, and an upload stores none of the browser's", link, async (tab) => {
  await open(tab, "described");
  await tab.upload(file("notes.txt", "text"));
  await tab.press("Dismiss");
  await tab.press("notes.txt");
  await tab.press("Edit metadata");
  assert.equal(await tab.field("Headers").inputValue(), "content-type: text/plain");
  await tab.fill({ Headers: "content-type: text/csv\nowner: ann" });
  await tab.press("Save");
  await tab.see("is no header that S3 stores");
  await tab.confirm("Save", { Headers: `content-type: text/csv\nx-amz-meta-owner: Zoë ${MARKUP}` });
  await tab.press("notes.txt");
  for (const text of ["text/csv", `Zoë ${MARKUP}`]) await tab.see(text);
  await tab.screenshots("metadata");
  assert.equal(await s3("GET", "described", { key: "notes.txt" }), "text");
});

task("a folder is sorted, and searched at any depth in any case", link, async (tab) => {
  await open(tab, "sorted", ["a", "ccc", "bb", "deep/Tax Report"]);
  const shows = (/** @type {string[]} */ ...names) =>
    eventually(async () => assert.deepEqual(await tab.page.locator("td .name").allTextContents(), names));
  await tab.fill({ Order: "Largest first" });
  await shows("deep/", "ccc", "bb", "a");
  await tab.fill({ "Find by prefix": "report" });
  await tab.press("Search anywhere in names and subfolders");
  await shows("deep/Tax Report");
});

task("an odd key is deleted, and its look-alike stays", link, async (tab) => {
  const odd = ["a/../kept", "a/./b", "a//b", "a/b ", "a/b\r", "a/\u0001", "a/%62", "a/c+d", "a/b&versionId=1#?", "a/<b>"];
  const kept = ["kept", "a/b", "a/b\n", "a/c d"];
  await open(tab, "odd", odd);
  await tab.follow("a/");
  await tab.field("Select page").check();
  await tab.press("Delete selected");
  await tab.see(`Delete ${odd.length} objects?`);
  for (const key of kept) await s3("PUT", "odd", { key }, key);
  await tab.confirm("Delete", { "Type “delete” to confirm": "delete" });
  for (const key of [...odd, ...kept]) assert.equal(await s3("GET", "odd", { key }), kept.includes(key) ? key : null);
});

task("markup in keys, tags, types and files runs nothing", link, async (tab) => {
  await open(tab, "markup", [`${MARKUP}/${MARKUP}`, "long".repeat(200)]);
  await tab.screenshots("markup");
  const script = `<svg xmlns="http://www.w3.org/2000/svg"><script>alert(1)</script></svg>`;
  const types = { "a.html": "text/html", "a.svg": "image/svg+xml", "a.pdf": "application/pdf", "a.png": "image/png", "a.bin": MARKUP };
  for (const [name, type] of Object.entries(types))
    await s3("PUT", "markup", { key: `${MARKUP}/${name}` }, script, { "content-type": type });
  await tab.follow(`${MARKUP}/`);
  for (const [name, type] of Object.entries(types)) {
    await tab.press(name);
    await tab.see(type);
    await tab.see(script);
    await tab.press("Close");
    const { headers } = await fetch((await tab.download(name)).url());
    assert.equal(headers.get("content-type"), "application/octet-stream");
    assert.match(`${headers.get("content-disposition")} ${headers.get("content-security-policy")}`, /^attachment.*sandbox/);
  }
  // The server refuses markup in tags, so this answer is made up.
  const body = `<Tagging><TagSet><Tag><Key>k</Key><Value><![CDATA[${MARKUP}]]></Value></Tag></TagSet></Tagging>`;
  await tab.page.route(/tagging=/, (route) => route.fulfill({ body }));
  await tab.press(MARKUP);
  await tab.see(`k = ${MARKUP}`);
  assert.equal(await tab.page.locator("img[src=x], body script").count(), 0);
});

task("a part that fails is sent again, and a cancelled upload leaves nothing", link, async (tab) => {
  await open(tab, "parts");
  const bytes = Buffer.alloc(17 << 20);
  await tab.page.route(/partNumber=2/, (route) => route.abort(), { times: 1 });
  await tab.upload(file("retried", bytes));
  await tab.see("17 MiB", tab.row("retried"));
  await tab.page.route(/partNumber=2/, (route) => route.abort());
  await tab.upload(file("cancelled", bytes));
  await tab.see("16 MiB of 17 MiB");
  await tab.screenshots("upload");
  await tab.press("Cancel uploads");
  await eventually(async () => assert.doesNotMatch(`${await s3("GET", "parts", { uploads: "" })}`, /<Upload>/));
  assert.equal(await s3("GET", "parts", { key: "cancelled" }), null);
});

task("a session that ends says how many uploads it cuts off", new URL("/", link).href, async (tab) => {
  await tab.press("Token");
  await tab.fill({ "Operator token": await keepstone("token", "create", "brief", "--scope", "admin") });
  await tab.press("Sign in");
  await open(tab, "cut");
  await tab.page.route(/key=slow/, (route) => route.abort());
  await tab.upload(file("slow", "1"));
  await tab.see("Uploaded 0 of 1 file");
  await keepstone("token", "remove", "brief");
  // Searches until the node has heard of it.
  await tab.page.evaluate(() => setInterval(() => document.querySelector("[type=search]")?.dispatchEvent(new Event("input")), 500));
  await tab.see("Your session has ended");
  await tab.press("Close");
  await tab.see("1 file did not finish uploading");
});

task("a link cannot put a tab into a user's session", link, async (tab) => {
  const headers = { authorization: `Bearer ${token}` };
  const keys = await (await tab.page.request.post(`${origin}/admin/v1/identities`, { headers, data: {} })).json();
  const session = await (await tab.page.request.post(`${origin}/admin/v1/session`, { data: keys })).json();
  assert.ok(session.token);
  await tab.page.goto(`${origin}/#token=${session.token}`);
  await tab.page.waitForURL(`${origin}/`);
  await tab.page.reload();
  await tab.see("Administrator");
});

// These two may outlast the hour of `link`.
task(`a file of ${UPLOAD_MIB} MiB comes back unchanged`, `${origin}/#token=${token}`, async (tab) => {
  await open(tab, "large");
  const [path, sent, received] = [file("large.bin", ""), createHash("sha256"), createHash("sha256")];
  for (let mib = 0; mib < UPLOAD_MIB; mib++) {
    const bytes = randomBytes(1 << 20);
    sent.update(bytes);
    appendFileSync(path, bytes);
  }
  await tab.upload(path);
  await tab.field("Dismiss").waitFor({ timeout: WAIT_MS + 1000 * UPLOAD_MIB });
  for await (const bytes of createReadStream(await (await tab.download("large.bin")).path())) received.update(bytes);
  assert.equal(received.digest("hex"), sent.digest("hex"));
});

task(`${KEYS} keys come in pages, and the search finds the last`, `${origin}/#token=${token}`, async (tab) => {
  const key = (/** @type {number} */ index) => `key +${`${index}`.padStart(10, "0")}`;
  const keys = Array.from({ length: KEYS }, (_, index) => key(index));
  await open(tab, "many", keys);
  for (const versions of [false, true]) {
    await tab.field("Show versions").setChecked(versions);
    if (versions) {
      await tab.page.waitForURL(/versions=yes/);
      await tab.settled();
      assert.equal(await tab.field("Find by prefix").inputValue(), key(KEYS - 1));
      await tab.fill({ "Find by prefix": "" });
    }
    const began = Date.now();
    for (let first = 0; first < Math.min(KEYS, 1000); first += 100) {
      if (first > 0) await tab.press("Next");
      await tab.see(key(first));
      assert.deepEqual(await tab.page.locator("td .name").allTextContents(), keys.slice(first, first + 100));
    }
    await tab.fill({ "Find by prefix": key(KEYS - 1) });
    await eventually(async () => assert.deepEqual(await tab.page.locator("td .name").allTextContents(), keys.slice(-1)));
    console.log(`up to 10 pages of ${versions ? "versions" : "objects"} and a search: ${Date.now() - began} ms`);
  }
});
