// A screen says only what it knows, also after a lost answer.

import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { task } from "./browser.js";
import { eventually, file, folder, up } from "./store.js";
import { unzip } from "./unzip.js";

const { link, admin, s3 } = await up();

task("a last page that has lost its only object gives way to the page before it", link, async (tab) => {
  await s3("PUT", "pages");
  await Promise.all(Array.from({ length: 101 }, (_, place) => s3("PUT", "pages", { key: `key-${1000 + place}` }, "1")));
  await tab.follow("Buckets", "pages");
  await tab.press("Next");
  await tab.press("Delete", tab.row("key-1100"));
  await tab.confirm("Delete");
  await tab.see("key-1099");
});

task("after a lost answer, an upload compares the object in its way with its file", link, async (tab) => {
  await s3("PUT", "lossy");
  await tab.follow("Buckets", "lossy");
  const stored = new Map(Object.entries({ own: "mine", other: "mind", shorter: "min" }));
  await tab.page.route(/s3\/lossy\?key=/, async (route) => {
    const key = `${new URL(route.request().url()).searchParams.get("key")}`;
    if (route.request().method() !== "PUT" || !stored.has(key)) return route.continue();
    // Another request stores it, so the node cannot know the retry, as after a restart.
    await s3("PUT", "lossy", { key }, stored.get(key));
    stored.delete(key);
    await route.abort();
  });
  for (const name of ["other", "shorter", "own"]) await tab.upload(file(name, "mine"));
  for (const text of ["Uploaded 1 of 3 files", "Replace 2 objects", "An answer was lost"]) await tab.see(text);
  assert.equal(await tab.page.getByText("lossy/own").count(), 0);
});

task("a dialog whose answer is lost says that the change may be made, and the screen looks again", link, async (tab) => {
  const { access_key } = await admin("POST", "identities", { user: "unlucky" });
  /** @param {RegExp} url @param {string} method */
  async function loseAnswer(url, method) {
    let isLost = false;
    await tab.page.route(url, async (route) => {
      if (isLost || route.request().method() !== method) return route.continue();
      isLost = true;
      await route.fetch();
      await route.abort();
    });
  }
  await tab.follow("Access");
  await loseAnswer(/rotate/, "POST");
  await tab.press("Rotate", tab.row(access_key));
  await tab.press("Rotate", tab.dialog);
  await tab.see("The old secret key may have stopped working");
  await tab.screenshots("lost-answer");
  await tab.confirm("Rotate");
  const pair = { access_key, secret_key: await tab.field("Secret key").inputValue() };
  await eventually(() => admin("POST", "session", pair));
  await tab.confirm("Close");
  await loseAnswer(/identities/, "PATCH");
  await tab.press("Disable", tab.row(access_key));
  await tab.press("Disable", tab.dialog);
  await tab.see("The change may have been made");
  await tab.confirm("Cancel");
  await tab.see("Disabled", tab.row(access_key));
  await loseAnswer(/identities/, "PATCH");
  // A button without a dialog reports through an unhandled rejection, which would fail the test.
  await tab.page.evaluate(() => addEventListener("unhandledrejection", (event) => event.preventDefault()));
  await tab.press("Enable", tab.row(access_key));
  await tab.see("The change may have been made");
  await tab.confirm("Close");
  await tab.see(/^Disable$/, tab.row(access_key));
});

task("work that ends without an answer does not pass for undone, and a lost question does not pass for a change", link, async (tab) => {
  await s3("PUT", "silent");
  await s3("PUT", "silent", { key: "old" }, "1");
  await tab.follow("Buckets", "silent");
  await tab.page.route(/v1\/tickets/, (route) => route.abort());
  await tab.page.evaluate(() => addEventListener("unhandledrejection", (event) => event.preventDefault()));
  await tab.press("Download", tab.row("old"));
  await tab.see("The node does not answer", tab.dialog);
  assert.doesNotMatch(await tab.dialog.innerText(), /may have been made/);
  await tab.confirm("Close");

  // The pauses between the attempts would take a minute.
  await tab.page.evaluate(() => {
    const later = setTimeout;
    const hurried = (/** @type {() => void} */ act, ms = 0) => later(act, ms >= 1000 && ms < 60_000 ? 10 : ms);
    Object.assign(window, { setTimeout: hurried });
  });
  await tab.page.route(/s3\/silent\?(delete|key)=/, (route) => (route.request().method() === "HEAD" ? route.continue() : route.abort()));
  await tab.press("Delete", tab.row("old"));
  await tab.confirm("Delete");
  await tab.see("more may have been deleted", tab.dialog);
  await tab.confirm("Close");
  await tab.upload(file("new", "2"));
  await tab.see("the file may be stored all the same");
  await s3("PUT", "silent", { key: "new" }, "2");
  await tab.page.unrouteAll();
  await tab.press("Retry 1 file");
  await tab.see("Uploaded 1 of 1 file");
});

task("a shared link stops working when its dialog says", link, async (tab) => {
  await s3("PUT", "lent");
  await s3("PUT", "lent", { key: "book" }, "text");
  await tab.follow("Buckets", "lent");
  await tab.press("Share", tab.row("book"));
  // The shortest choice is an hour.
  await tab.page.route(/v1\/shares/, (route) => route.continue({ postData: { ...route.request().postDataJSON(), expires_s: 2 } }));
  const [answer] = await Promise.all([tab.page.waitForResponse(/v1\/shares/), tab.confirm("Create link")]);
  const { expires_ms } = await answer.json();
  await tab.see(new Date(expires_ms).toLocaleTimeString("en-GB"), tab.dialog);
  const url = await tab.field("Link").inputValue();
  await eventually(async () => assert.match(await (await fetch(url)).text(), /expired/i));
  // A signature has whole seconds.
  assert.ok(Date.now() >= expires_ms - 1000);
});

task("an archive leaves out, and names, what lies in a folder that has a file's name", link, async (tab) => {
  await s3("PUT", "clash");
  for (const key of ["data", "data.txt", "data/in.txt", "database/in.txt"]) await s3("PUT", "clash", { key }, key);
  await tab.follow("Buckets", "clash");
  await tab.press("More");
  await tab.press("Download as ZIP");
  const [saved] = await Promise.all([tab.page.waitForEvent("download"), tab.confirm("Download")]);
  await tab.see("Downloaded 3 of 4 objects.");
  const { "clash.incomplete.txt": note, ...files } = unzip(readFileSync(await saved.path()));
  assert.deepEqual(Object.keys(files), ["clash/data", "clash/data.txt", "clash/database/in.txt"]);
  assert.match(`${note}`, /data\/in.txt/);
});

task("figures say what they count, and a narrow table names them", link, async (tab) => {
  await s3("PUT", "counted");
  await tab.see("old versions included. Unlike Buckets and Accounts", tab.region("Stored"));
  await tab.follow("Copies");
  await tab.see("It renews the copy after", tab.region("Metadata copy"));
  for (const links of [["Access", "Accounts"], ["Buckets"]]) {
    await tab.follow(...links);
    await tab.see("The size includes them, and unfinished uploads");
  }
  await tab.page.setViewportSize({ width: 390, height: 800 });
  const size = tab.row("counted").getByRole("cell").nth(2);
  assert.match(await size.evaluate((cell) => getComputedStyle(cell, "::before").content), /Size/);
});

task("a deleted bucket has no settings, and a versioned one does not warn of a final replacement", link, async (tab) => {
  await s3("PUT", "brief");
  await tab.follow("Buckets", "brief", "Settings");
  await tab.press("Delete bucket");
  await tab.confirm("Delete", { "Type “brief” to confirm": "brief" });
  await tab.see("Create bucket");
  await tab.page.goBack();
  await tab.see("No such bucket");
  assert.equal(await tab.region("Versioning").count(), 0);
  await s3("PUT", "history");
  await s3("PUT", "history", { versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
  await s3("PUT", "history", { key: "plan" }, "1");
  await tab.follow("Buckets", "history");
  await tab.upload(file("plan", "2"));
  await tab.see("Exists already. The bucket keeps what you replace");
  await tab.page.route(/versioning=/, (route) => route.fulfill({ status: 403 }));
  await tab.upload(file("plan", "3"));
  await tab.see("Exists already. Unless the bucket keeps versions");
});

task("a drop keeps empty folders, and the picker says that it cannot", link, async (tab) => {
  await s3("PUT", "trees");
  await s3("PUT", "trees", { key: "tree/known/" }, "");
  file("tree/leaf", "1");
  for (const name of ["bare", "known"]) mkdirSync(join(folder, "tree", name));
  await tab.follow("Buckets", "trees");
  const devtools = await tab.page.context().newCDPSession(tab.page);
  const data = { items: [], files: [join(folder, "tree")], dragOperationsMask: 1 };
  for (const type of /** @type {const} */ (["dragEnter", "dragOver", "drop"]))
    await devtools.send("Input.dispatchDragEvent", { type, x: 700, y: 400, data });
  await tab.see("Uploaded 3 of 3 files");
  assert.equal(await s3("GET", "trees", { key: "tree/bare/" }), "");
  await tab.upload(join(folder, "tree"), "Upload folder");
  await tab.see("leaves out empty folders");
});

task("a refresh keeps the keyboard's focus", link, async (tab) => {
  await tab.page.getByRole("link", { name: "All backups and links" }).focus();
  await tab.page.route(/v1\/status/, async (route) => {
    const json = await (await route.fetch()).json();
    json.summary.metadata_copy = "made up";
    await route.fulfill({ json });
  });
  await tab.see("made up");
  assert.equal(await tab.page.locator(":focus").textContent(), "All backups and links");
  await tab.page.unrouteAll({ behavior: "wait" });
});
