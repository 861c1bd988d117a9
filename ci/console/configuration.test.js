// A bucket's lock, encryption, CORS, website, replication and public access block; and the screens of backups, links, tokens and the cluster.

import assert from "node:assert/strict";
import { chmodSync } from "node:fs";
import { join } from "node:path";
import { MARKUP, task } from "./browser.js";
import { eventually, file, folder, keepstone, up } from "./store.js";

const { link, origin, endpoint, token, s3 } = await up();

/** @param {string} bucket */
async function createVersioned(bucket) {
  await s3("PUT", bucket);
  await s3("PUT", bucket, { versioning: "" }, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>");
}

task("a lock is set and shown, and an upload is locked only after a warning", link, async (tab) => {
  await createVersioned("vault");
  await tab.follow("Buckets", "vault", "Settings");
  await tab.press("Enable lock");
  await tab.fill({ "Default retention": "COMPLIANCE", Period: "7", Unit: "Years" });
  await tab.see("locked for 7 years");
  await tab.screenshots("lock");
  await tab.confirm("Save", { "Type “vault” to confirm": "vault" });
  await tab.see("locked for 7 years in COMPLIANCE mode", tab.region("Object lock"));
  await tab.follow("Objects");
  await tab.upload(file("mistake", "1"));
  await tab.see("Nobody can delete it earlier");
  await tab.screenshots("lock-upload");
  await tab.press("Cancel");
  await tab.upload(file("contract", "1"));
  await tab.confirm("Upload and lock");
  await tab.press("contract");
  await tab.see("COMPLIANCE until");
  assert.equal(await s3("GET", "vault", { key: "mistake" }), null);
});

task("encryption, CORS and the website are set, and keep what the console does not edit", link, async (tab) => {
  await s3("PUT", "site");
  await keepstone("encryption-key", "create", "payroll");
  const routing = "<RoutingRules><RoutingRule><Redirect><HostName>example.com</HostName></Redirect></RoutingRule></RoutingRules>";
  const site = `<WebsiteConfiguration><IndexDocument><Suffix>a.html</Suffix></IndexDocument>${routing}</WebsiteConfiguration>`;
  await s3("PUT", "site", { website: "" }, site);
  const rule = "<AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://old.example</AllowedOrigin><MaxAgeSeconds>7</MaxAgeSeconds>";
  await s3("PUT", "site", { cors: "" }, `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`);
  await s3("PUT", "site", { tagging: "" }, "<Tagging><TagSet><Tag><Key>team</Key><Value>web</Value></Tag></TagSet></Tagging>");
  const cors = await s3("GET", "site", { cors: "" });
  await tab.follow("Buckets", "site", "Settings");
  await tab.see("team = web");
  await tab.press("Set encryption");
  await tab.fill({ Default: "SSE-KMS", Key: "payrol" });
  await tab.press("Save");
  await tab.see("There is no key “payrol”");
  await tab.field("Refuse customers' keys (SSE-C)").check();
  await tab.screenshots("encryption");
  await tab.confirm("Save", { Key: "payroll" });
  await tab.see(/with the key .*payroll.*SSE-C/, tab.region("Encryption"));
  await tab.press("Allow origins");
  await tab.field("PUT").check();
  await tab.screenshots("cors");
  await tab.confirm("Add", { Origins: "https://app.example" });
  const preflight = { method: "OPTIONS", headers: { origin: "https://app.example", "access-control-request-method": "PUT" } };
  await eventually(async () => assert.equal((await fetch(`${endpoint}/site/page`, preflight)).status, 200));
  await tab.press("Set pages");
  await tab.confirm("Save", { "Index document": "index.html", "Error document": MARKUP });
  await tab.see(MARKUP, tab.region("Website"));
  assert.match(`${await s3("GET", "site", { website: "" })}`, new RegExp(`index.html.*${routing}`));
  await tab.region("Object lock").evaluate((card) => card.scrollIntoView());
  await tab.screenshots("settings-more");
  await tab.press("Remove origins", tab.row("app.example"));
  await tab.confirm("Remove");
  assert.equal(await s3("GET", "site", { cors: "" }), cors);
  await tab.press("Turn off");
  await tab.confirm("Turn off");
  await tab.press("Set encryption");
  await tab.confirm("Save", { Default: "None" });
  for (const name of ["website", "encryption"]) assert.equal(await s3("GET", "site", { [name]: "" }), null);
});

task("the public access block has switches, and shows what lifting one brings back", link, async (tab) => {
  await s3("PUT", "partly");
  await s3("PUT", "partly", { key: "open/page" }, "x");
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::partly/open/*" };
  await s3("PUT", "partly", { policy: "" }, JSON.stringify({ Statement }));
  await tab.follow("Buckets", "partly", "Settings");
  for (const isOn of [true, false]) {
    await tab.press("Edit block");
    await tab.field("Ignore a public policy").setChecked(isOn);
    if (!isOn) await tab.see("partly/open/*");
    if (!isOn) await tab.screenshots("block");
    await tab.confirm("Save");
    await eventually(async () => assert.equal((await fetch(`${endpoint}/partly/open/page`)).status, isOn ? 403 : 200));
  }
});

task("a replication rule is added, and its link is paused; a backup is listed", link, async (tab) => {
  for (const bucket of ["source", "replica"]) await createVersioned(bucket);
  const headers = { authorization: `Bearer ${token}` };
  const pair = await (await tab.page.request.post(`${origin}/admin/v1/identities`, { headers, data: { root: true } })).json();
  const keys = file("remote.toml", `access_key = "${pair.access_key}"\nsecret_key = "${pair.secret_key}"\n`);
  chmodSync(keys, 0o600);
  await keepstone("replication", "accept", "replica", "--access-key", pair.access_key);
  await keepstone("remote", "add", "second", `${endpoint}/replica`, "--credentials-file", keys);
  await s3("PUT", "source", { key: "docs/early" }, "1");
  await tab.follow("Buckets", "source", "Settings");
  await tab.press("Replicate");
  await tab.confirm("Add", { Remote: "second", Prefix: "docs/" });
  await tab.see("New versions, existing ones, delete markers", tab.row("second"));
  await eventually(async () => assert.equal(await s3("GET", "replica", { key: "docs/early" }), "1"));
  await keepstone("backup", "create", join(folder, "backups"));
  await tab.follow("Copies");
  await tab.see("Completed", tab.region("Metadata backups"));
  await tab.see("/replica", tab.region("Remotes"));
  for (const verb of ["Pause", "Resume"]) {
    await tab.press(verb);
    await tab.confirm(verb);
    await tab.see(verb === "Pause" ? "Paused" : "Up to date");
  }
  await tab.screenshots("copies");
  await tab.follow("Buckets", "source", "Settings");
  await tab.press("Stop replicating");
  await tab.confirm("Remove");
  assert.equal(await s3("GET", "source", { replication: "" }), null);
});

task("a token is made, shown once and removed", link, async (tab) => {
  await tab.follow("Access", "Tokens");
  await tab.press("Create token");
  await tab.confirm("Create", { Name: "grafana" });
  const secret = await tab.field("Token").inputValue();
  const session = () => fetch(`${origin}/admin/v1/session`, { headers: { authorization: `Bearer ${secret}` } });
  const { scope, expires_ms } = await (await session()).json();
  assert.deepEqual([scope, Math.round((expires_ms - Date.now()) / 86_400_000)], ["view", 90]);
  await tab.confirm("Close");
  await tab.see("grafana");
  await tab.screenshots("tokens");
  await tab.press("Remove", tab.row("grafana"));
  await tab.confirm("Remove");
  await eventually(async () => assert.equal((await session()).status, 401));
});

task("a setting of the cluster is changed, refused and reset", link, async (tab) => {
  const stored = async () => JSON.parse(await keepstone("settings", "--json")).settings["s3.domains"];
  await tab.follow("Cluster");
  await tab.press("Change s3.domains");
  await tab.fill({ Value: MARKUP });
  await tab.press("Save");
  await tab.dialog.getByRole("alert").filter({ hasText: "s3.domains" }).waitFor();
  await tab.confirm("Save", { Value: "b.example, a.example" });
  await tab.see("a.example, b.example", tab.row("s3.domains"));
  await tab.see("Command", tab.row("s3.domains"));
  await tab.screenshots("cluster-settings");
  assert.equal((await stored()).value, "a.example,b.example");
  await tab.press("Change s3.domains");
  await tab.field("Return to the default: none").check();
  await tab.confirm("Save");
  await tab.see("Default", tab.row("s3.domains"));
  assert.equal((await stored()).value, "");
});
