// Overview and Hardware while a drive fails.

import assert from "node:assert/strict";
import { mkdirSync, realpathSync, renameSync } from "node:fs";
import { join } from "node:path";
import { task } from "./browser.js";
import { folder, keepstone, up } from "./store.js";

const { link, s3 } = await up();

task("a folder that is put back, as its dialog says, is used again without a restart", link, async (tab) => {
  const drive = join(folder, "keepstone-data/drive-2");
  await tab.follow("Hardware");
  renameSync(drive, join(folder, "moved"));
  await tab.page.locator(".drive.bad").click();
  await tab.see("put it back", tab.dialog);
  renameSync(join(folder, "moved"), drive);
  await tab.see(/^OK$/, tab.dialog);
  await tab.press("Close");
  await tab.follow("Overview");
  await tab.see("All is well");
});

task("a killed drive turns red, and heals", link, async (tab) => {
  const body = "x".repeat(3 << 20);
  await s3("PUT", "kept");
  await s3("PUT", "kept", { key: "one" }, body);
  await tab.see("All is well: all objects can be read");
  await tab.see("6 folders share one disk, and the store can lose 2 folders");
  await keepstone("backup", "copy");
  await tab.see(/Metadata copy: .* old.* The next is due (in \d|now)/, tab.region("Copies"));
  await tab.see("3 MiB", tab.region("Stored"));
  await tab.see(/[KM]iB\/s/, tab.region("Traffic"));
  await tab.screenshots("overview");
  await tab.follow("Copies");
  await tab.see(/old, .* on \d drive/, tab.region("Metadata copy"));
  await tab.screenshots("metadata-copy");
  await tab.follow("Hardware");
  await tab.press("Scrub all drives");
  await tab.see("Scrub started on 6 drives");
  const drive = join(folder, "keepstone-data/drive-3");
  renameSync(drive, join(folder, "pulled"));
  await tab.see("drive-3", tab.page.locator(".drive.bad"));
  await tab.see("Offline", tab.page.locator(".drive.bad"));
  await tab.see("to rebuild", tab.region("Repair"));
  await tab.screenshots("drive-dead");
  await tab.press("Scrub all drives");
  await tab.see("Scrub started on 5 drives", tab.dialog);
  await tab.see("is not being scrubbed", tab.dialog);
  await tab.confirm("Close");
  await tab.page.locator(".drive.bad").click();
  const command = (await tab.field("Command").inputValue()).split(" ").slice(1);
  assert.deepEqual(command, ["recover", "--data", join(realpathSync(folder), "keepstone-data")]);
  await tab.screenshots("drive");
  await tab.press("Close");
  await tab.follow("Overview");
  await tab.see(/Degraded.*: all objects can be read/);
  await tab.see("the store can lose 1 folder");
  const items = tab.page.getByRole("article");
  await items.nth(1).waitFor({ state: "detached" });
  await tab.see("Reads and writes go on", items);
  await tab.see(`keepstone ${command.join(" ")}`, items);
  const printed = await keepstone("status", "--brief").catch((failure) => failure.stdout);
  await tab.see(/^\* (drive .* is offline.*)/m.exec(printed)?.[1] ?? assert.fail(printed), items);
  await tab.screenshots("trouble");
  await tab.press("Show the recovery plan");
  await tab.see(/Bring back .*drive-3/);
  await tab.screenshots("recovery-plan");
  await tab.press("Close");
  await tab.follow("Hardware");
  mkdirSync(drive);
  const plan = await keepstone(...command).catch((failure) => failure.stdout);
  await keepstone(...command, "--apply", "--accept", /--accept (\S+)/.exec(plan)?.[1] ?? assert.fail(plan));
  await tab.page.locator(".drive.good").nth(5).waitFor();
  await tab.page.locator(".bad").first().waitFor({ state: "detached" });
  assert.ok((await s3("GET", "kept", { key: "one" })) === body);
});

// Real work on so little data ends between two polls, so these figures are made up.
task("work in progress shows its time left", link, async (tab) => {
  const scrub = { running: true, read_bytes: 2 ** 39, total_bytes: 2 ** 40 };
  const reencoding = { counted: true, pending_bytes: 2 ** 30, seconds_left: 7200, waiting: [] };
  const split = { state: "waiting", stuck: false, text: "waiting: its group is being repaired: see `keepstone status`" };
  await tab.page.route(/v1\/(status|hardware)/, async (route) => {
    const json = await (await route.fetch()).json();
    json.partitions?.splitting.push({ ...json.partitions.largest[0], split });
    scrub.read_bytes += 2 ** 30;
    if (json.drives) json.drives[0].scrub = scrub;
    else Object.assign(json, { reencoding, slots_to_be_rebuilt: 40, slots_being_rebuilt: 2, rebuilt_in_s: 600 });
    await route.fulfill({ json });
  });
  await tab.follow("Hardware");
  await tab.see("About 10 minutes left", tab.region("Repair"));
  await tab.see("About 2 hours left", tab.region("Re-encoding"));
  await tab.see(/About .* left/, tab.region("Scrub"));
  await tab.see("its group is being repaired", tab.region("Metadata partitions"));
  await tab.screenshots("work");
  await tab.page.unrouteAll({ behavior: "wait" });
});
