// The parts of the console that need no browser.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Fingerprints } from "../../node/console/fingerprints.js";
import { exactSize, parseOrigin, parsePath, parseSize } from "../../node/console/format.js";
import { restoreSteps } from "../../node/console/restore_rule.js";
import { isSafeName, Spool, Zip } from "../../node/console/zip.js";
import { unzip } from "./unzip.js";

// Made before the first test begins: the runner slows each await.
const many = new Spool();
const zip = new Zip(many);
for (let place = 0; place < 66_000; place++)
  await zip.add(`ü/${place}`, new Date(), 2, [Buffer.from("A"), Buffer.from("AB".charAt(place % 2))]);
await zip.finish();

// A case has a key's versions (`v`) and delete markers (`m`), newest first, each with its second. Its step names one by its place.
test("a restore follows the table that the command follows", async () => {
  for (const { claim, versions, time, keep_new, step } of JSON.parse(
    readFileSync(new URL("restore_cases.json", import.meta.url), "utf8"),
  )) {
    const history = (/** @type {string} */ key) =>
      versions.split(" ").map((/** @type {string} */ version, /** @type {number} */ place) => ({
        key,
        versionId: `${place}`,
        kind: version[0] === "m" ? "marker" : "object",
        modified: new Date(1000 * Number(version.slice(1))).toISOString(),
      }));
    const steps = [];
    for await (const { kind, entry } of restoreSteps(["a", "b"].flatMap(history), 1000 * time, Boolean(keep_new)))
      steps.push(kind === "none" ? kind : `${kind} ${entry.versionId}`);
    assert.deepEqual(steps, [step, step], claim);
  }
});

test("fingerprints know their members, and no others", () => {
  const [counted, places] = [new Fingerprints(), [...Array(100_000).keys()]];
  for (const place of places) if (place % 2) counted.add(`key ${place}`);
  assert.ok(places.every((place) => counted.has(`key ${place}`) === Boolean(place % 2)));
});

test("an archive holds more files than a plain ZIP can count", async () => {
  const files = unzip(Buffer.from(await many.blob().arrayBuffer()));
  assert.deepEqual([Object.keys(files).length, files["ü/65999"]], [66_000, "AB"]);
});

test("no name in an archive leaves its folder", () => {
  assert.deepEqual(["../a", "a/../b", "a/.. /b", "a/./b", "/a", "a//b", "a\\b", "c:/a", "a/b\n", ""].filter(isSafeName), []);
  assert.ok(["a/", "a/.b", "a/b..", "a/12:00 ü"].every(isSafeName));
});

test("a size is shown as it was typed, and never rounded", () => {
  for (const text of ["0 B", "999 B", "4 KiB", "1.5 GB", "1.5 GiB", "500 GiB", "2 TB", "1 TiB"])
    assert.equal(exactSize(parseSize(text)), text);
  for (const bytes of [1023, 1025, 1_500_000_001, 2 ** 53 - 1]) assert.equal(parseSize(exactSize(bytes)), bytes);
});

test("an origin is spelt as browsers send it, or refused", () => {
  for (const text of ["*", "null", "*.example.com", "https://*.example.com", "http://localhost:3000", "app://local"])
    assert.equal(parseOrigin(text), text);
  assert.equal(parseOrigin("HTTPS://Example.com:443/"), "https://example.com");
  for (const text of ["example.com", "localhost:3000", "https://example.com/app", "https://example.com/*", "https://"])
    assert.throws(() => parseOrigin(text), /never match/, text);
});

test("a typed path has no part that tools lose", () => {
  assert.deepEqual(["/a/b/", " a b ", "/", ".a/b.."].map(parsePath), ["a/b/", "a b", "", ".a/b.."]);
  for (const text of ["..", "a/./b", "a//b", "a/ /b", "s3://a/b"]) assert.throws(() => parsePath(text), Error, text);
});
