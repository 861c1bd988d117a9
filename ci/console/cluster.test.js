// A cluster that grows to three machines with one drive each, swaps a drive, and loses its quorum.

import assert from "node:assert/strict";
import { mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { task } from "./browser.js";
import { BINARY, connect, file, folder, freeAddress, keepstone, start } from "./store.js";

const ON_FIRST = ["--config", "a/node.toml"];

/** @param {string} name */
function disk(name) {
  mkdirSync(join(folder, name), { recursive: true });
  return join(folder, name);
}

/** @param {string} zone @param {string[]} setup */
async function machine(zone, ...setup) {
  const config = join(folder, zone, "node.toml");
  const ports = ["--address", await freeAddress(), "--listen", await freeAddress(), "--admin", await freeAddress(), "--metrics", "off"];
  await keepstone(...setup, "--zone", zone, "--config", config, ...ports, disk(`${zone}/disk-1`));
  return start(BINARY, "node", "--config", config);
}

const first = await machine("a", "init", "--partitions", "1");
const { link, s3 } = await connect(...ON_FIRST);
await s3("PUT", "kept");
await s3("PUT", "kept", { key: "one" }, "x".repeat(3 << 20));
const joining = [
  "node",
  "join",
  "--no-serve",
  "--token-file",
  file("invitation", await keepstone("node", "invite", "--uses", "2", ...ON_FIRST)),
];
const others = [await machine("b", ...joining), await machine("c", ...joining)];

task("Hardware follows re-encoding and a drain", link, async (tab) => {
  await tab.follow("Hardware");
  await tab.see("Waiting", tab.region("Zone c"));
  await keepstone("class", "set", "STANDARD", "--survives", "zone", "--scheme", "replicas(3)", ...ON_FIRST);
  // The pause holds a change to less parity until the screen has shown it.
  await keepstone("balance", "pause", ...ON_FIRST);
  await keepstone("class", "set", "STANDARD", "--scheme", "rs(2,1)", "--weaken", "--no-wait", ...ON_FIRST);
  await tab.see("3 MiB to re-encode");
  await tab.screenshots("zones");
  await keepstone("balance", "resume", ...ON_FIRST);
  await tab.see("Idle", tab.region("Re-encoding"));
  await keepstone("drive", "add", disk("c/disk-2"), "--config", "c/node.toml");
  await tab.region("Zone c").getByText("disk-1").click();
  await tab.press("Drain");
  await tab.see("commands find this store by", tab.dialog);
  await tab.confirm("Start drain");
  await tab.see("Draining", tab.region("Zone c"));
  await tab.see("keepstone drive remove", tab.region("Drain"));
  await tab.screenshots("drain");
});

task("the screens of three nodes agree, and a command names only the files of its own node", link, async (tab) => {
  await tab.see("3 of 3", tab.region("Nodes up"));
  await tab.see("In 3 zones", tab.region("Nodes up"));
  await tab.follow("Copies");
  await tab.see(`--config ${join(folder, "a/node.toml")}`);
  await tab.follow("Access", "Operators");
  await tab.see(`--config ${join(folder, "a/node.toml")}`);
  // A change through another node shows here.
  await keepstone("bucket", "create", "from-b", "--config", "b/node.toml");
  await tab.follow("Buckets");
  await tab.row("from-b").waitFor();
  await tab.follow("Hardware");
  for (const zone of ["a", "b", "c"]) await tab.see(/^Node \d+$/, tab.region(`Zone ${zone}`));
  renameSync(join(folder, "b/disk-1"), join(folder, "b/moved"));
  await tab.region("Zone b").locator(".drive.bad").click();
  assert.equal(await tab.field("Command").inputValue(), "keepstone recover");
  await tab.see("On another machine", tab.dialog);
  renameSync(join(folder, "b/moved"), join(folder, "b/disk-1"));
  await tab.see(/^OK$/, tab.dialog);
});

task("Overview works without a quorum, and shows no old verdict without its node", link, async (tab) => {
  await tab.see(/Protection: .*survives the loss of any 1 zone/);
  const [, version, commit, level] = /(\S+) \(commit (\S+), level (\d+)/.exec(await keepstone("--version")) ?? [];
  await tab.see(`Version ${version} (commit ${commit}) · Level ${level}`);
  await tab.press("Sign out");
  await tab.see("You are signed out");
  for (const other of others) other.kill("SIGKILL");
  await tab.page.goto(await keepstone("console", ...ON_FIRST));
  await tab.see("1 of 3", tab.region("Nodes up"));
  await tab.see("Protection: unknown");
  await tab.see("Unavailable: some data cannot be read");
  await tab.screenshots("no-quorum");
  await tab.press("Show the recovery plan");
  await tab.see("Bring back node");
  await tab.screenshots("no-quorum-plan");
  await tab.press("Close");
  await tab.follow("Hardware");
  await tab.see("No answer", tab.region("Zone b"));
  await tab.screenshots("no-quorum-hardware");
  await tab.region("Zone b").getByRole("button").click();
  await tab.see(/Check node \d+ \(127/);
  await tab.press("Close");
  first.kill("SIGKILL");
  await tab.see("The node does not answer");
  assert.equal(await tab.page.locator(".good").count(), 0);
});
