// Work on many objects: moving, copying, downloading, restoring and emptying; and unfinished uploads.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { MARKUP, task } from "./browser.js";
import { BINARY, folder, keepstone, up } from "./store.js";
import { unzip } from "./unzip.js";

/** @typedef {import("./browser.js").Tab} Tab */

/** More than the command copies in one request. Its checksum is of a kind that parts cannot have. */
const LARGE = Buffer.alloc(65 << 20, "large");
const LARGE_SHA256 = createHash("sha256").update(LARGE).digest("base64");
const { link, origin, token, s3 } = await up();
await keepstone("encryption-key", "create", "payroll");
const PART = "p".repeat(5 << 20);
const RICH = {
  "content-type": "text/csv",
  "cache-control": "max-age=9",
  "x-amz-meta-owner": "=?UTF-8?B?w6Q=?=",
  "x-amz-tagging": "a%20b=c%2Bd&e=",
  "x-amz-storage-class": "STANDARD_IA",
  "x-amz-website-redirect-location": "/other",
  "x-amz-server-side-encryption": "aws:kms",
  "x-amz-server-side-encryption-aws-kms-key-id": "payroll",
};

/** Objects that hold their own keys. @param {string} bucket @param {string[]} keys */
async function put(bucket, keys) {
  const left = keys.values();
  async function work() {
    for (const key of left) await s3("PUT", bucket, { key }, key);
  }
  await Promise.all(Array.from({ length: 16 }, work));
}

/** @param {string} bucket @param {string} status */
const setVersioning = (bucket, status) =>
  s3("PUT", bucket, { versioning: "" }, `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`);

/** Of a listing. @param {string} bucket @param {Record<string, string>} query */
async function keys(bucket, query = {}) {
  const found = (await s3("GET", bucket, { "encoding-type": "url", ...query }))?.match(/(?<=<Key>)[^<]*/g) ?? [];
  return found.map((key) => decodeURIComponent(key.replaceAll("+", " ")));
}

/** Begins an upload, and returns what completes it. @param {string} bucket @param {string} key @param {string[]} parts */
async function sendParts(bucket, key, parts, headers = {}) {
  const uploadId = `${(await s3("POST", bucket, { key, uploads: "" }, undefined, headers))?.match(/(?<=<UploadId>)[^<]*/)}`;
  for (const [place, part] of parts.entries()) await s3("PUT", bucket, { key, uploadId, partNumber: `${place + 1}` }, part);
  const listed = (await s3("GET", bucket, { key, uploadId }))?.match(/<ETag>.*?<\/ETag>/g) ?? [];
  const body = listed.map((etag, place) => `<Part><PartNumber>${place + 1}</PartNumber>${etag}</Part>`).join("");
  return () => s3("POST", bucket, { key, uploadId }, `<CompleteMultipartUpload>${body}</CompleteMultipartUpload>`);
}

/** All that a copy must keep. @param {string} bucket @param {string} key */
async function attributes(bucket, key) {
  const headers = { authorization: `Bearer ${token}`, "x-amz-checksum-mode": "ENABLED" };
  const answer = await fetch(`${origin}/s3/${bucket}?${new URLSearchParams({ key })}`, { method: "HEAD", headers });
  const kept = [...answer.headers].filter(([name]) => /^(x-keepstone|x-amz-(?!id|request|version)|content-length)/.test(name));
  return { ...Object.fromEntries(kept), tags: await s3("GET", bucket, { key, tagging: "" }) };
}

/** Up to the preview. @param {Tab} tab @param {string} name @param {string} action @param {Record<string, string>} [values] */
async function choose(tab, name, action, values) {
  await (name ? tab.press("More actions", tab.row(name)) : tab.press("More"));
  await tab.press(action);
  if (values) await tab.confirm("Preview", values);
}

/** Waits until the second has passed, and returns it. */
async function endOfSecond() {
  const second = new Date(Math.floor(Date.now() / 1000) * 1000);
  while (Date.now() < second.getTime() + 1000) await sleep(50);
  return second;
}

/** As a field takes it. @param {Date} time */
const local = (time) => time.toLocaleString("sv").replace(" ", "T").replace(/:00$/, "");

task("a renamed folder keeps its odd keys, metadata, tags, classes, encryption and checksums", link, async (tab) => {
  await s3("PUT", "work");
  const names = ["", "../up", "a//b", "b\r", "c+d e", "f?versionId=1", MARKUP, "\uff21", "\u{1f600}"].map((name) => `old/${name}`);
  await put("work", [...names, "old.txt", "older/kept"]);
  await s3("PUT", "work", { key: "old/rich" }, "1,2", RICH);
  await (await sendParts("work", "old/parts", [PART, "end"], RICH))();
  await (await sendParts("work", "old/composite", [`${PART}+`, ""], { "x-amz-checksum-algorithm": "SHA256" }))();
  const described = (/** @type {string} */ prefix) =>
    Promise.all(["rich", "parts", "composite"].map((name) => attributes("work", prefix + name)));
  const [before, listed] = [await described("old/"), await keys("work", { prefix: "old/" })];
  await tab.follow("Buckets", "work");
  await tab.press("More actions", tab.row("old/"));
  await tab.screenshots("actions");
  await tab.press("Move");
  await tab.fill({ Path: "old/inner" });
  await tab.press("Preview");
  await tab.see("Neither folder may lie within the other");
  await tab.press("Cancel");
  // Listings order these two otherwise than JavaScript does.
  await s3("PUT", "work", { key: "new/\u{1f600}" }, "old/\u{1f600}");
  await choose(tab, "old/", "Rename", { "New name": "new" });
  await tab.see("Already there: 1 object");
  await tab.confirm("Rename");
  await tab.see("Renamed 11 of 12 objects.");
  await tab.see("it was kept here too");
  await tab.press("Close");
  await choose(tab, "old/", "Rename", { "New name": "new" });
  await tab.field("No other move of them is running. Delete them here.").check();
  await tab.screenshots("move-again");
  await tab.confirm("Rename");
  await tab.see("Renamed 1 object");
  assert.deepEqual(await keys("work"), [...listed.map((key) => key.replace("old", "new")), "old.txt", "older/kept"]);
  assert.deepEqual(await described("new/"), before);
  for (const key of names) assert.equal(await s3("GET", "work", { key: key.replace("old", "new") }), key);
  assert.ok((await s3("GET", "work", { key: "new/parts" })) === `${PART}end`);
  await choose(tab, "old.txt", "Move", { Path: "older/" });
  await tab.confirm("Move");
  assert.deepEqual(await keys("work", { prefix: "old" }), ["older/kept", "older/old.txt"]);
});

task("without the right to read tags, a rename leaves only the tagged objects, and says why", link, async (tab) => {
  await s3("PUT", "blind");
  await (await sendParts("blind", "old/bare", ["one"]))();
  await (await sendParts("blind", "old/tagged", ["two"], { "x-amz-tagging": "a=b" }))();
  const Statement = { Effect: "Deny", Principal: "*", Action: "s3:GetObjectTagging", Resource: "arn:aws:s3:::blind/*" };
  await s3("PUT", "blind", { policy: "" }, JSON.stringify({ Statement }));
  await tab.follow("Buckets", "blind");
  await choose(tab, "old/", "Rename", { "New name": "new" });
  await tab.confirm("Rename");
  await tab.see("s3:GetObjectTagging");
  assert.deepEqual(await keys("blind"), ["new/bare", "old/tagged"]);
});

task("a move replaces and deletes only what it showed and verified, and names the rest", link, async (tab) => {
  for (const bucket of ["from", "onto"]) await s3("PUT", bucket);
  await put("from", ["f/damaged", "f/fine", "f/overtaken", "f/rewritten", "f/taken"]);
  await s3("PUT", "from", { key: "f/archived" }, "cold", { "x-amz-storage-class": "GLACIER" });
  await s3("PUT", "onto", { key: "f/taken" }, "another");
  /** @type {Record<string, () => Promise<unknown>>} */
  const before = {
    "PUT onto f/overtaken": () => s3("PUT", "onto", { key: "f/overtaken" }, "first"),
    "HEAD onto f/damaged": () => s3("PUT", "onto", { key: "f/damaged" }, "f/dxmxged"),
    "DELETE from f/rewritten": () => s3("PUT", "from", { key: "f/rewritten" }, "newer"),
  };
  await tab.follow("Buckets", "from");
  await choose(tab, "f/", "Move", { Bucket: "onto" });
  await tab.see("other objects under 1 name");
  await tab.screenshots("move");
  await put("from", ["f/late"]);
  await tab.page.route(/key=/, async (route) => {
    const { pathname, searchParams } = new URL(route.request().url());
    await before[`${route.request().method()} ${pathname.slice(4)} ${searchParams.get("key")}`]?.();
    await route.continue();
  });
  await tab.confirm("Move");
  await tab.see("Moved 1 of 6 objects.");
  await tab.see("changes since the preview: 1 object");
  await tab.screenshots("not-finished");
  await tab.page.unrouteAll({ behavior: "wait" });
  const failed = ["f/archived", "f/damaged", "f/overtaken", "f/rewritten", "f/taken"];
  const [saved] = await Promise.all([tab.page.waitForEvent("download"), tab.press("Save the list")]);
  assert.deepEqual(
    readFileSync(await saved.path(), "utf8")
      .match(/f\/\w+/g)
      ?.sort(),
    failed,
  );
  assert.deepEqual(await keys("from"), [...failed, "f/late"].sort());
  const texts = (/** @type {string[]} */ ...names) => Promise.all(names.map((name) => s3("GET", "onto", { key: `f/${name}` })));
  assert.deepEqual(await texts("overtaken", "taken"), ["first", "another"]);
  await tab.press("Close");
  await choose(tab, "f/", "Move", { Bucket: "onto" });
  await tab.field("Replace them. This cannot be undone.").check();
  await tab.confirm("Move");
  await tab.see("Moved 5 of 6 objects.");
  assert.deepEqual(await texts("damaged", "rewritten", "taken"), ["f/damaged", "newer", "f/taken"]);
  assert.deepEqual(await keys("from"), ["f/archived"]);
});

task("a copy shows its progress, stops with its dialog or screen, and goes on when it is repeated", link, async (tab) => {
  for (const bucket of ["long", "twin"]) await s3("PUT", bucket);
  const names = [..."abcdefghijklmnop"];
  await put("long", names);
  let copied = 0;
  for (const way of ["Cancel", "Back"]) {
    await tab.follow("Buckets", "long");
    await choose(tab, "", "Copy", { Bucket: "twin" });
    await tab.see(`Copy ${16 - copied} objects?`);
    let release = () => {};
    const held = new Promise((resume) => {
      release = () => resume(null);
    });
    // Two pass, and four wait.
    await tab.page.route(new RegExp(`twin\\?key=[${names[copied + 2]}-p]`), (route) => held.then(() => route.continue()));
    await tab.press("Copy");
    await tab.see(`Copied 2 of ${16 - copied} objects`);
    if (way === "Cancel") await tab.screenshots("progress");
    await (way === "Cancel" ? tab.press("Cancel") : tab.page.goBack());
    await tab.see(way === "Cancel" ? "Stopping" : "Create bucket");
    release();
    await tab.see("It was stopped");
    await tab.page.unrouteAll({ behavior: "wait" });
    await tab.press("Close");
    const before = copied;
    copied = (await keys("twin")).length;
    assert.ok(copied <= before + 6);
  }
  await tab.follow("long");
  await choose(tab, "", "Copy", { Bucket: "twin" });
  await tab.confirm("Copy");
  assert.deepEqual([await keys("twin"), await keys("long")], [names, names]);
  await choose(tab, "", "Copy", { Bucket: "twin" });
  await tab.see("has the same objects already");
});

task("a folder is downloaded as an archive, which says what it lacks", link, async (tab) => {
  await s3("PUT", "album");
  await put("album", ["trip/grüße.txt", "trip/days/1", "trip.txt"]);
  const large = "0123456789".repeat(900_000);
  for (const [key, body] of Object.entries({ "trip/": "", "trip/empty": "", "trip/large": large })) await s3("PUT", "album", { key }, body);
  await tab.follow("Buckets", "album");
  async function download() {
    await choose(tab, "trip/", "Download as ZIP");
    const [saved] = await Promise.all([tab.page.waitForEvent("download"), tab.confirm("Download")]);
    assert.equal(saved.suggestedFilename(), "trip.zip");
    const { "trip/large": long, ...others } = unzip(readFileSync(await saved.path()));
    assert.ok(long === large);
    return others;
  }
  const whole = { "trip/": "", "trip/days/1": "trip/days/1", "trip/empty": "", "trip/grüße.txt": "trip/grüße.txt" };
  assert.deepEqual(await download(), whole);
  await put("album", ["trip/../../escape"]);
  const { "trip.incomplete.txt": note, ...others } = await download();
  assert.deepEqual([others, /escape/.test(`${note}`)], [whole, true]);
  await tab.see("Downloaded 5 of 6 objects.");
  await tab.press("Close");
  await tab.page.route(/key=trip%2Flarge/, async (route) => {
    if (!route.request().headers().range?.startsWith("bytes=0")) await s3("PUT", "album", { key: "trip/large" }, large.replace("0", "1"));
    await route.continue();
  });
  await choose(tab, "trip/", "Download as ZIP");
  await tab.confirm("Download");
  await tab.see("No archive was saved");
});

task("a folder goes back to a point in time, and forth again, and no version is lost", link, async (tab) => {
  await s3("PUT", "papers");
  await put("papers", ["d/changed", "d/deleted", "d/same", "outside"]);
  await setVersioning("papers", "Enabled");
  await (await sendParts("papers", "d/parts", [PART, "end"]))();
  const good = await endOfSecond();
  for (const key of ["d/changed", "d/parts", "d/new", "outside"]) await s3("PUT", "papers", { key }, "ransom");
  await s3("DELETE", "papers", { key: "d/deleted" });
  const bad = await endOfSecond();
  const state = () => Promise.all(["d/changed", "d/deleted", "d/new", "outside"].map((key) => s3("GET", "papers", { key })));
  const versions = async () => [...((await s3("GET", "papers", { versions: "" }))?.match(/(?<=<Key>).*?(?=<\/VersionId>)/g) ?? [])];
  const before = await versions();
  await tab.follow("Buckets", "papers", "d/");
  await choose(tab, "", "Restore to a point in time");
  await tab.fill({ Time: local(good) });
  await tab.screenshots("restore-time");
  await tab.confirm("Preview");
  for (const line of ["To undelete: 1 object", "earlier version: 2 objects", "from that time: 1 object"]) await tab.see(line);
  await tab.screenshots("restore");
  await setVersioning("papers", "Suspended");
  await tab.confirm("Restore");
  await tab.see("Versioning is not enabled");
  assert.deepEqual(await versions(), before);
  await tab.press("Close");
  await setVersioning("papers", "Enabled");
  await choose(tab, "", "Restore to a point in time", { Time: local(good) });
  await tab.confirm("Restore");
  await tab.see("Restored 4 objects");
  assert.deepEqual(await state(), ["d/changed", "d/deleted", null, "ransom"]);
  assert.ok((await s3("GET", "papers", { key: "d/parts" })) === `${PART}end`);
  await choose(tab, "", "Restore to a point in time", { Time: local(good) });
  await tab.see("nothing here differs");
  await tab.press("Close");
  await choose(tab, "", "Restore to a point in time");
  await tab.field("Keep objects that did not exist then").check();
  await tab.confirm("Preview", { Time: local(bad) });
  await tab.confirm("Restore");
  assert.deepEqual(await state(), ["ransom", "d/deleted", "ransom", "ransom"]);
  const after = await versions();
  assert.ok(before.every((version) => after.includes(version)));
});

test("the command restores by the same rule, names what fails, and can be repeated", async () => {
  await s3("PUT", "records");
  await setVersioning("records", "Enabled");
  const odd = "d/../a+b c?\r";
  await put("records", [odd, "d/same", "outside"]);
  await s3("PUT", "records", { key: "d/rich" }, "1,2", RICH);
  await s3("PUT", "records", { key: "d/archived" }, "cold", { "x-amz-storage-class": "GLACIER" });
  await (await sendParts("records", "d/parts", [PART, "end"], RICH))();
  await s3("PUT", "records", { key: "d/large" }, LARGE, { "x-amz-checksum-sha256": LARGE_SHA256 });
  const described = () => Promise.all(["d/rich", "d/parts"].map((key) => attributes("records", key)));
  const [before, good] = [await described(), await endOfSecond()];
  for (const key of ["d/rich", "d/parts", "d/new", "outside"]) await s3("PUT", "records", { key }, "bad");
  for (const key of [odd, "d/archived", "d/large"]) await s3("DELETE", "records", { key });
  const restore = (/** @type {string[]} */ ...flags) => keepstone("bucket", "restore", "records", "--time", good.toISOString(), ...flags);
  const versions = await keys("records", { versions: "" });
  assert.match(await restore("--prefix", "d/"), /3 to undelete, 2 to revert, 1 to hide, .* 1 unchanged/);
  assert.deepEqual(await keys("records", { versions: "" }), versions);
  await assert.rejects(restore("--prefix", "d/", "--apply"), { stdout: /FAILED to undelete "d\/archived".*archived/ });
  assert.deepEqual(await described(), before);
  const texts = await Promise.all([odd, "d/new", "outside"].map((key) => s3("GET", "records", { key })));
  assert.deepEqual(texts, [odd, null, "bad"]);
  assert.ok((await s3("GET", "records", { key: "d/large" })) === LARGE.toString());
  assert.equal((await keys("records", { versions: "" })).length, versions.length + 5);
  const left = JSON.parse(await restore("--prefix", "d/", "--json"));
  assert.deepEqual([left.keys.length, left.keys[0].key, left.totals.unchanged], [1, "d/archived", 6]);
  await assert.rejects(restore("--prefix", "typo/"), { stderr: /nothing to restore/ });
  await setVersioning("records", "Suspended");
  await assert.rejects(restore("--apply"), { stderr: /versioning is not enabled/ });
});

test("the command restores other bytes with the same CRC, and a class or encryption alone", async () => {
  await s3("PUT", "subtle");
  await setVersioning("subtle", "Enabled");
  await put("subtle", ["class"]);
  await s3("PUT", "subtle", { key: "encryption" }, "encryption", { "x-amz-server-side-encryption": "AES256" });
  await s3("PUT", "subtle", { key: "crc" }, Buffer.alloc(9));
  const described = () => Promise.all(["class", "encryption", "crc"].map((key) => attributes("subtle", key)));
  const [before, good] = [await described(), await endOfSecond()];
  await s3("PUT", "subtle", { key: "class" }, "class", { "x-amz-storage-class": "STANDARD_IA" });
  await put("subtle", ["encryption"]);
  // The polynomial of CRC-64/NVME, which changes no such CRC.
  await s3("PUT", "subtle", { key: "crc" }, Buffer.from("6b9397585326d93401", "hex"));
  assert.deepEqual((await described())[2], before[2]);
  assert.ok("x-amz-checksum-crc64nvme" in (before[2] ?? {}));
  assert.match(await keepstone("bucket", "restore", "subtle", "--time", good.toISOString(), "--apply"), /3 reverted/);
  assert.deepEqual([await described(), await s3("GET", "subtle", { key: "crc" })], [before, "\0".repeat(9)]);
});

test("the command leaves no access key when its terminal hangs up", async () => {
  const before = await keepstone("access-key", "list");
  await s3("PUT", "hangup");
  await setVersioning("hangup", "Enabled");
  await put("hangup", [..."abcdefghijklmnopqrstuvwxyz"]);
  const flags = ["bucket", "restore", "hangup", "--time", "2020-01-01T00:00:00Z", "--apply"];
  const command = spawn(BINARY, flags, { cwd: folder, env: {} });
  command.stdout.once("data", () => command.kill("SIGHUP"));
  await once(command, "exit");
  assert.ok((await keys("hangup")).length < 26);
  assert.equal(await keepstone("access-key", "list"), before);
});

task("work that promised to keep versions stops if versioning is suspended, and no edit replaces a null version", link, async (tab) => {
  for (const bucket of ["wary", "aside"]) await s3("PUT", bucket);
  await put("wary", ["f/first"]);
  await tab.follow("Buckets", "wary");
  /** @type {[string, string, () => Promise<unknown>][]} */
  const works = [
    ["wary", "Delete", () => tab.press("Delete", tab.row("f/"))],
    ["wary", "Move", () => choose(tab, "f/", "Move", { Bucket: "aside" })],
    ["aside", "Copy", () => choose(tab, "f/", "Copy", { Bucket: "aside" })],
  ];
  for (const [bucket, verb, preview] of works) {
    await setVersioning(bucket, "Enabled");
    await preview();
    await tab.see(`${verb} 1 object?`);
    await setVersioning(bucket, "Suspended");
    await tab.confirm(verb);
    await tab.see(`Versioning of ${bucket} was suspended meanwhile`);
    await tab.press("Close");
    assert.deepEqual([await keys("wary"), await keys("aside")], [["f/first"], []]);
  }
  await setVersioning("wary", "Enabled");
  await s3("PUT", "wary", { key: "f/first" }, "second");
  await setVersioning("wary", "Suspended");
  await tab.follow("f/");
  await tab.press("first");
  await tab.press("Edit metadata");
  await tab.see("could permanently replace an older version");
});

task("undeleting spares an object that takes the place of a null marker meanwhile", link, async (tab) => {
  await s3("PUT", "raced");
  await setVersioning("raced", "Enabled");
  await put("raced", ["calm", "busy"]);
  await setVersioning("raced", "Suspended");
  for (const key of ["calm", "busy"]) await s3("DELETE", "raced", { key });
  await tab.follow("Buckets", "raced");
  await tab.press("Show them");
  await tab.press("Undelete", tab.row("calm"));
  await tab.confirm("Copy");
  await tab.see("The object is back");
  assert.equal(await s3("GET", "raced", { key: "calm" }), "calm");
  await tab.page.route(/s3\/raced/, async (route) => {
    if (!["GET", "HEAD"].includes(route.request().method())) await s3("PUT", "raced", { key: "busy" }, "newer");
    await route.continue();
  });
  await tab.press("Undelete", tab.row("busy"));
  await tab.press("Copy");
  await tab.see("changed after it was listed");
  await tab.page.unrouteAll({ behavior: "wait" });
  assert.equal(await s3("GET", "raced", { key: "busy" }), "newer");
});

task("deleting a null marker spares the object that has taken its place", link, async (tab) => {
  await s3("PUT", "paused");
  await setVersioning("paused", "Suspended");
  await s3("DELETE", "paused", { key: "note" });
  await tab.follow("Buckets", "paused");
  await tab.press("Show them");
  await tab.press("Delete", tab.row("note"));
  await tab.see("Delete 1 version?");
  await put("paused", ["note"]);
  await tab.confirm("Delete");
  await tab.see("It was replaced after it was listed");
  assert.equal(await s3("GET", "paused", { key: "note" }), "note");
});

task("unfinished uploads are listed and aborted", link, async (tab) => {
  await s3("PUT", "pending");
  await put("pending", ["film"]);
  await sendParts("pending", "film", ["12345", "678"]);
  for (let place = 0; place < 26; place++) await s3("POST", "pending", { key: `${MARKUP} +`, uploads: "" });
  await tab.follow("Buckets", "pending", "Unfinished uploads");
  await tab.press("Next");
  await tab.see("8 B in 2 parts", tab.row("film"));
  await tab.screenshots("unfinished");
  await tab.press("Abort", tab.row("film"));
  await tab.confirm("Abort");
  await tab.press("Abort all");
  await tab.see("Abort 26 uploads?");
  await tab.confirm("Abort");
  await tab.see("No unfinished uploads");
  assert.deepEqual([await keys("pending", { uploads: "" }), await keys("pending")], [[], ["film"]]);
});

task("emptying a bucket takes all but locked versions, and brings none of those back", link, async (tab) => {
  await s3("PUT", "full", {}, undefined, { "x-amz-bucket-object-lock-enabled": "true" });
  const hold = (/** @type {string} */ status, query = {}) =>
    s3("PUT", "full", { key: "held", "legal-hold": "", ...query }, `<LegalHold><Status>${status}</Status></LegalHold>`);
  await put("full", ["held"]);
  await hold("ON");
  const versionId = `${(await s3("GET", "full", { versions: "" }))?.match(/(?<=<VersionId>)[^<]+/)}`;
  await s3("DELETE", "full", { key: "held" });
  // More than one batch, with a key's versions on both sides of its end.
  await put(
    "full",
    Array.from({ length: 260 }, () => "often"),
  );
  await s3("DELETE", "full", { key: "often" });
  await sendParts("full", "film", ["1"]);
  await tab.follow("Buckets", "full");
  await tab.see("Only deleted objects");
  await tab.screenshots("only-deleted");
  await choose(tab, "", "Empty bucket");
  await tab.see("261 versions");
  await tab.screenshots("empty-bucket");
  await tab.confirm("Empty", { "Type “full” to confirm": "full" });
  await tab.see("Deleted 262 of 264 items.");
  assert.deepEqual(
    [await keys("full", { versions: "" }), await keys("full"), await keys("full", { uploads: "" })],
    [["held", "held"], [], []],
  );
  await tab.press("Close");
  await hold("OFF", { versionId });
  await tab.follow("Settings");
  await tab.press("Empty bucket");
  await tab.confirm("Empty", { "Type “full” to confirm": "full" });
  await tab.press("Delete bucket");
  await tab.confirm("Delete", { "Type “full” to confirm": "full" });
  assert.equal(await s3("GET", "full"), null);
});
