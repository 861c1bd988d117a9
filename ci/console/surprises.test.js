// The console replaces, publishes and grants nothing but what its user chose.

import assert from "node:assert/strict";
import { task } from "./browser.js";
import { eventually, file, keepstone, up } from "./store.js";

/** @typedef {import("./browser.js").Tab} Tab */
/** @typedef {{access_key: string, secret_key: string}} Pair */

const { link, origin, admin, s3 } = await up();

/** The status of a request with this key. @param {Pair} pair @param {string} method @param {string} target */
async function status(pair, method, target) {
  const headers = { authorization: `Bearer ${(await admin("POST", "session", pair)).token}` };
  return (await fetch(`${origin}/${target}`, { method, headers })).status;
}

/** @param {Tab} tab @param {Pair} pair */
async function signIn(tab, pair) {
  const opened = await admin("POST", "session", pair);
  await tab.page.evaluate((token) => import(`${location.origin}/api.js`).then((api) => api.setToken(token)), opened.token);
  await tab.page.reload();
}

/** @param {"users" | "roles"} route @param {string} name */
const policiesOf = async (route, name) =>
  (await admin("GET", route)).items.find((/** @type {{name: string}} */ one) => one.name === name).policies;

/** Creates a bucket whose objects hold "old". @param {string} bucket @param {string[]} keys */
async function create(bucket, ...keys) {
  await s3("PUT", bucket);
  for (const key of keys) await s3("PUT", bucket, { key }, "old");
}

/** @param {Tab} tab @param {string} folder */
const conflicts = (tab, folder) => tab.page.getByRole("group", { name: `Conflicts in ${folder}`, exact: true });

/** Holds back the first upload to this bucket. Returns what lets it go on. @param {Tab} tab @param {string} bucket */
async function holdUpload(tab, bucket) {
  const { promise, resolve } = Promise.withResolvers();
  let uploads = 0;
  await tab.page.route(new RegExp(`s3/${bucket}\\?key=`), async (route) => {
    if (route.request().method() === "PUT" && uploads++ === 0) await promise;
    await route.continue();
  });
  return () => resolve(null);
}

const root = await admin("POST", "identities", { root: true });
const ACCOUNT = "accounts/000000000001";
for (const bucket of ["photos", "videos"]) await create(bucket);

task("Replace concerns one bucket, even on a double click, and a single file can be skipped", link, async (tab) => {
  await create("live", "index.html");
  await create("draft", "index.html", "style.css");
  await tab.follow("Buckets", "live");
  await tab.upload(file("index.html", "new"));
  await tab.see("live/index.html", conflicts(tab, "live/"));
  await tab.follow("Buckets", "draft");
  await tab.upload(file("index.html", "new"));
  await tab.see("draft/index.html", conflicts(tab, "draft/"));
  await tab.upload(file("style.css", "new"));
  await tab.see("Replace 2 objects", conflicts(tab, "draft/"));
  await tab.screenshots("conflicts");
  await tab.press("Skip", conflicts(tab, "draft/").getByRole("listitem").filter({ hasText: "style.css" }));
  await tab.press("Replace 1 object", conflicts(tab, "draft/"));
  await tab.see("Uploaded 1 of 3 files");
  await conflicts(tab, "live/").getByText("Replace 1 object").dispatchEvent("click", { detail: 2 });
  await tab.press("Skip", conflicts(tab, "live/"));
  await tab.see("2 skipped");
  const stored = [s3("GET", "live", { key: "index.html" }), ...["index.html", "style.css"].map((key) => s3("GET", "draft", { key }))];
  assert.deepEqual(await Promise.all(stored), ["old", "new", "old"]);
});

task("of two files that wait for Replace, only the later one is sent", link, async (tab) => {
  await create("reports", "report.bin");
  await tab.follow("Buckets", "reports");
  await tab.upload(file("wrong/report.bin", Buffer.alloc(12 << 20)));
  await tab.see("Exists already");
  await tab.upload(file("right/report.bin", "good"));
  await tab.see("you chose another file of this name later");
  await tab.press("Replace 1 object");
  await tab.see("Uploaded 1 of 2 files");
  await tab.field("Dismiss").waitFor();
  assert.equal(await s3("GET", "reports", { key: "report.bin" }), "good");
});

task("a file waits for the earlier one of its name that is being sent, and then wins", link, async (tab) => {
  await create("slow", "report.bin");
  await tab.follow("Buckets", "slow");
  const release = await holdUpload(tab, "slow");
  await tab.upload(file("wrong/report.bin", "wrong"));
  await tab.press("Replace 1 object");
  await tab.upload(file("right/report.bin", "good"));
  await tab.see("Uploaded 0 of 2 files");
  // Other keys pass the one that waits.
  await tab.upload(file("other", "1"));
  await tab.see("Uploaded 1 of 3 files");
  assert.equal(await conflicts(tab, "slow/").count(), 0);
  release();
  await tab.press("Replace 1 object");
  await tab.see("Uploaded 3 of 3 files");
  assert.equal(await s3("GET", "slow", { key: "report.bin" }), "good");
});

task("Replace spares an object that was written after the question, and outlasts a lost answer", link, async (tab) => {
  await create("shared", "notes");
  await tab.follow("Buckets", "shared");
  await tab.upload(file("notes", "mine"));
  await tab.see("Exists already");
  await s3("PUT", "shared", { key: "notes" }, "before the press");
  await tab.press("Replace 1 object");
  await tab.see("has changed since you were asked");
  let uploads = 0;
  await tab.page.route(/s3\/shared\?key=/, async (route) => {
    const upload = route.request().method() === "PUT" ? ++uploads : 0;
    if (upload === 1) await s3("PUT", "shared", { key: "notes" }, "during the upload");
    if (upload !== 2) return route.continue();
    await route.fetch({ postData: "mine" });
    await route.abort();
  });
  await Promise.all([tab.page.waitForResponse((response) => response.status() === 412), tab.press("Replace 1 object")]);
  assert.equal(await s3("GET", "shared", { key: "notes" }), "during the upload");
  await tab.press("Replace 1 object");
  await tab.see("Uploaded 1 of 1 file");
  assert.deepEqual([await s3("GET", "shared", { key: "notes" }), uploads], ["mine", 3]);
});

task("a file in parts replaces its object, and so does a key that may only write", link, async (tab) => {
  await create("inbox", "large", "letter");
  await tab.follow("Buckets", "inbox");
  await tab.upload(file("large", Buffer.alloc(17 << 20)));
  await tab.press("Replace 1 object");
  await tab.see("17 MiB", tab.row("large"));
  const Statement = { Effect: "Allow", Action: ["s3:PutObject", "s3:ListBucket"], Resource: "arn:aws:s3:::inbox*" };
  await admin("PUT", "policies/drop", { document: JSON.stringify({ Version: "2012-10-17", Statement }) });
  await signIn(tab, await admin("POST", "identities", { user: "courier", policies: ["drop"] }));
  await tab.see("It is not known whether inbox is public");
  await tab.upload(file("letter", "new"));
  await tab.see("Exists already");
  assert.equal(await s3("GET", "inbox", { key: "letter" }), "old");
  await tab.press("Replace 1 object");
  await tab.see("Uploaded 1 of 1 file");
  assert.equal(await s3("GET", "inbox", { key: "letter" }), "new");
});

task("a bucket that exists is not created, and a public one says so wherever objects enter it", link, async (tab) => {
  await create("site", "index.html");
  await create("private", "salaries");
  const Statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::site/*" };
  await s3("PUT", "site", { policy: "" }, JSON.stringify({ Statement }));
  /** @param {string} refusal */
  async function createAgain(refusal) {
    await tab.follow("Buckets");
    await tab.press("Create bucket");
    await tab.fill({ Name: "site" });
    await tab.press("Create", tab.dialog);
    await tab.see(refusal, tab.dialog);
    await tab.press("Cancel");
  }
  await createAgain("You already have a bucket of this name");
  await tab.follow("site");
  await tab.see("The bucket site is public");
  await tab.screenshots("public-objects");
  await tab.follow("Buckets", "private");
  for (const [Bucket, warnings] of Object.entries({ site: 1, videos: 0 })) {
    await tab.press("More actions", tab.row("salaries"));
    await tab.press("Copy");
    await tab.confirm("Preview", { Bucket });
    await tab.see("Copy 1 object?");
    assert.equal(await tab.page.getByText("is public").count(), warnings);
    await tab.confirm("Cancel");
  }
  await signIn(tab, root);
  await createAgain("You already have a bucket of this name");
  const document = JSON.stringify({ Version: "2012-10-17", Statement: { Effect: "Allow", Action: "s3:CreateBucket", Resource: "*" } });
  await admin("PUT", "policies/only-create", { document });
  await signIn(tab, await admin("POST", "identities", { user: "blind", policies: ["only-create"] }));
  await createAgain("A bucket of this name exists already");
});

task("a new user or tag does not take the place of one that exists", link, async (tab) => {
  const { access_key } = await admin("POST", "identities", { user: "former", policies: ["bucket:photos:read-only"] });
  await admin("DELETE", `identities/${access_key}`);
  await tab.follow("Access", "Users");
  await tab.press("Create user");
  await tab.fill({ User: "former", Policies: "full" });
  await tab.press("Create", tab.dialog);
  await tab.see("already has a user of this name");
  await tab.confirm("Cancel");
  assert.deepEqual(await policiesOf("users", "former"), ["bucket:photos:read-only"]);

  await s3("PUT", "videos", { key: "film" }, "1", { "x-amz-tagging": "keep=forever" });
  await tab.follow("Buckets", "videos");
  await tab.press("film");
  await tab.press("Add tag");
  await tab.fill({ Name: "keep", Value: "no" });
  await tab.press("Add");
  await tab.see("has a tag of this name");
  assert.match(`${await s3("GET", "videos", { key: "film", tagging: "" })}`, /forever/);
});

task("Read only takes the right to write from a user and from a role, in each bucket that it is chosen for", link, async (tab) => {
  const policies = ["bucket:photos:read-only", "bucket:photos:read-write", "bucket:videos"];
  const pair = await admin("POST", "identities", { user: "gallery", policies });
  const Statement = { Effect: "Allow", Action: "sts:AssumeRole", Principal: { AWS: "arn:aws:iam::000000000001:root" } };
  await admin("PUT", `${ACCOUNT}/roles/viewer`, { trust: JSON.stringify({ Version: "2012-10-17", Statement }), policies });
  for (const list of /** @type {const} */ (["users", "roles"])) {
    await tab.follow("Access", list === "users" ? "Users" : "Roles");
    await (list === "users" ? tab.press("Policies", tab.row("gallery")) : tab.press("viewer"));
    assert.ok(await tab.field("Rights in the bucket").isDisabled());
    await tab.fill({ Bucket: "photos" });
    assert.equal(await tab.field("Rights in the bucket").inputValue(), ":read-write");
    await tab.fill({ "Rights in the bucket": "Read only" });
    await tab.confirm("Save", { Bucket: "videos", "Rights in the bucket": "Read only" });
    const name = list === "users" ? "gallery" : "viewer";
    assert.deepEqual((await policiesOf(list, name)).sort(), ["bucket:photos:read-only", "bucket:videos:read-only"]);
  }
  await eventually(async () => assert.equal(await status(pair, "PUT", "s3/photos?key=new"), 403));
  assert.equal(await status(pair, "GET", "s3/photos"), 200);
});

task("Read only is not saved beside a policy that covers it, and names a group that may allow more", link, async (tab) => {
  await admin("POST", "identities", { user: "editor", policies: ["read-write"] });
  for (const call of ["CreateGroup&GroupName=devs", "AddUserToGroup&GroupName=devs&UserName=editor"])
    assert.equal(await status(root, "POST", `iam?Action=${call}`), 200);
  await tab.follow("Access", "Users");
  await tab.press("Policies", tab.row("editor"));
  await tab.fill({ Bucket: "photos", "Rights in the bucket": "Read only" });
  await tab.see("read-write still allows more");
  await tab.see("group:devs may allow more");
  await tab.press("Save");
  await tab.see("limits nothing beside read-write");
  await tab.screenshots("wider-rights");
  await tab.confirm("Save", { Policies: "group:devs bucket:photos:read-write" });

  await signIn(tab, root);
  await tab.follow("Access");
  await tab.press("Change rights", tab.region("editor"));
  await tab.fill({ "Add a policy": "bucket:photos:read-only" });
  await tab.see("Group devs may allow more");
  await tab.press("Save");
  await tab.see("limits nothing beside bucket:photos:read-write");
  await tab.screenshots("tenant-wider-rights");
  await tab.field("Policy bucket:photos:read-write").uncheck();
  await tab.confirm("Save");
  assert.deepEqual(await policiesOf("users", "editor"), ["bucket:photos:read-only", "group:devs"]);
});

task("a list that is out of date neither gives rights back nor leaves them unseen", link, async (tab) => {
  await keepstone("user", "create", "leaver", "--policy", "full");
  const Statement = { Effect: "Allow", Action: "sts:AssumeRole", Principal: { AWS: "arn:aws:iam::000000000001:root" } };
  const trust = JSON.stringify({ Version: "2012-10-17", Statement });
  await admin("PUT", `${ACCOUNT}/roles/narrowed`, { trust, policies: ["full"] });
  await tab.follow("Access", "Users");
  await admin("DELETE", `${ACCOUNT}/users/leaver/policies/full`);
  await tab.press("Policies", tab.row("leaver"));
  await tab.fill({ Policies: "read-only" });
  await tab.press("Save");
  await tab.see("have changed meanwhile");
  await tab.confirm("Cancel");
  await tab.press("Add key", tab.row("leaver"));
  await tab.confirm("Create");
  await tab.confirm("Close");
  await tab.follow("Roles");
  await admin("PUT", `${ACCOUNT}/roles/narrowed`, { trust, policies: ["read-only"] });
  await tab.press("narrowed");
  await tab.press("Save");
  await tab.see("has changed meanwhile");
  assert.deepEqual([await policiesOf("users", "leaver"), await policiesOf("roles", "narrowed")], [[], ["read-only"]]);
});
