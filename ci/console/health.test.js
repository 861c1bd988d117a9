// Overview and Hardware while a drive fails.

import assert from "node:assert/strict";
import { mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { task } from "./browser.js";
import { folder, keepstone, up } from "./store.js";

const { link, s3 } = await up();

task("a killed drive turns red, and heals", link, async (tab) => {
  const body = "x".repeat(3 << 20);
  await s3("PUT", "kept");
  await s3("PUT", "kept", { key: "one" }, body);
  await tab.see("2 drives", tab.region("Can lose now"));
  await tab.see("3 MiB", tab.region("Stored"));
  await tab.see(/[KM]iB\/s/, tab.region("Traffic"));
  await tab.screenshots("overview");
  await tab.follow("Hardware");
  await tab.press("Scrub all drives");
  await tab.see("Scrub started on 6 drives");
  const drive = join(folder, "keepstone-data/drive-3");
  renameSync(drive, join(folder, "pulled"));
  await tab.see("drive-3", tab.page.locator(".drive.bad"));
  await tab.see("to rebuild", tab.region("Repair"));
  await tab.screenshots("drive-dead");
  await tab.page.locator(".drive.bad").click();
  await tab.screenshots("drive");
  await tab.press("Close");
  await tab.follow("Overview");
  await tab.see("1 drive", tab.region("Can lose now"));
  await tab.see("keepstone drive replace");
  await tab.screenshots("trouble");
  await tab.follow("Hardware");
  mkdirSync(drive);
  await keepstone("drive", "replace", drive);
  await tab.page.locator(".drive.good").nth(5).waitFor();
  await tab.page.locator(".bad").first().waitFor({ state: "detached" });
  assert.ok((await s3("GET", "kept", { key: "one" })) === body);
});
