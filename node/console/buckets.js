// The Buckets screen: the list, and the frame around one bucket.

import { call, isAdmin, isUser, list, login, path, tolerate } from "./api.js";
import { askForBucketKey } from "./bucket_key.js";
import { accessBadge } from "./bucket_policy.js";
import { bucketSettings, bucketUsage } from "./bucket_settings.js";
import { accountChoice } from "./choices.js";
import { ask } from "./dialogs.js";
import { div, element, small } from "./dom.js";
/** @import { Bucket } from "./answers.js" */
import { parsePlace } from "./format.js";
import { icon } from "./icons.js";
import { paged } from "./loading.js";
import { objects } from "./objects.js";
import { bytesUsed, objectsUsed, USAGE_NOTE } from "./quota.js";
import { address, parameter } from "./route.js";
import * as s3 from "./s3.js";
import { unfinished } from "./unfinished.js";
import { addButton, badge, button, empty, field, heading, input, nameInput, searchBox, tab, table } from "./widgets.js";

/** S3's rules beyond length and characters. Its refusal does not name them. @type {[broken: RegExp, rule: string][]} */
const NAME_RULES = [
  [/^\d{1,3}(\.\d{1,3}){3}$/, "A bucket's name must not look like an IP address."],
  [/^[.-]|[.-]$/, "A bucket's name must begin and end with a letter or a digit."],
  [/\.\./, "A bucket's name must not have two dots in a row."],
  [/^(xn--|sthree-|amzn-s3-demo-)/, "A bucket's name must not begin with `xn--`, `sthree-` or `amzn-s3-demo-`."],
  [/(-s3alias|--(ol|x|table)-s3|\.mrap)$/, "A bucket's name must not end with `-s3alias`, `--ol-s3`, `--x-s3`, `--table-s3` or `.mrap`."],
];

export function buckets() {
  if (parameter("bucket")) return oneBucket(parameter("bucket"));
  const search = searchBox("Find buckets by prefix", () => listing.restart());
  const listing = paged(async (after) => {
    const page = await list("buckets", after, search.value.trim()).catch(tolerate(403));
    if (page?.items.length)
      return {
        content: [table(["Name", "Account", "Size", "Objects", "Settings"], page.items.map(row)), small(USAGE_NOTE)],
        next: page.next,
      };
    const advice = isUser()
      ? "A bucket that your key cannot list may still open by its name."
      : "A bucket holds objects. Create one to upload files.";
    return { content: empty("bucket", search.value ? "No bucket matches" : "No buckets", advice), next: page?.next, isEmpty: true };
  });
  const create = (isAdmin() || isUser()) && addButton("Create bucket", createBucket);
  return [heading("Buckets", isUser() && button("Open by name", openByName), create), div("row", search), listing];
}

/** @param {Bucket} bucket */
function row(bucket) {
  const name = element("a", { className: "name", href: address("buckets", { bucket: bucket.name }) }, icon("bucket"), bucket.name);
  const settings = div("row", accessBadge(bucket), bucket.versioning === "enabled" && badge("accent", "Versioned"));
  return [name, bucket.account_name ?? bucket.account, bytesUsed(bucket), objectsUsed(bucket), settings];
}

/** @param {string} bucket */
function oneBucket(bucket) {
  if (!isAdmin() && !isUser()) return [heading(bucket), bucketUsage(bucket)];
  const chosen = parameter("tab");
  const tabs = [
    tab("Objects", address("buckets", { bucket }), !chosen),
    tab("Unfinished uploads", address("buckets", { bucket, tab: "uploads" }), chosen === "uploads"),
    tab("Settings", address("buckets", { bucket, tab: "settings" }), chosen === "settings"),
  ];
  const draw = chosen === "settings" ? bucketSettings : chosen === "uploads" ? unfinished : objects;
  const key = button("A key for this bucket", () => askForBucketKey(bucket));
  return [heading(bucket, key), element("nav", "tabs", tabs), draw(bucket, parameter("prefix"))];
}

async function createBucket() {
  const name = nameInput();
  const account = isAdmin() && (await accountChoice());
  async function submit() {
    const rule = NAME_RULES.find(([broken]) => broken.test(name.value));
    if (rule) throw new Error(rule[1]);
    await requireFreeName(name.value, account ? account.value : login.session?.account);
    await s3.request("PUT", name.value, {}, { headers: account ? { "x-keepstone-account": account.value } : {} });
  }
  ask({
    title: "Create bucket",
    content: [
      field("Name", name, "3 to 63 lowercase letters, digits, dots and hyphens. A new bucket is private."),
      account && field("Account", account),
    ],
    verb: "Create",
    submit,
    done: () => location.assign(address("buckets", { bucket: name.value })),
  });
}

/**
 * S3 answers CreateBucket with success if the account has the bucket already. That bucket may be public, and may hold objects.
 * @param {string} name @param {string | null | undefined} account The one that is to own it.
 */
async function requireFreeName(name, account) {
  /** @type {Partial<Bucket> | null} */
  const existing = await call("GET", path`buckets/${name}`).catch((error) => (error.status === 403 ? {} : tolerate(404)(error)));
  if (!existing) return;
  // Only a bucket that exists is refused with 403, and its owner is then unknown.
  const fact = existing.account === account ? "You already have a bucket of this name." : "A bucket of this name exists already.";
  throw new Error(`${fact} Choose another name.`);
}

function openByName() {
  const [name, folder] = [nameInput(), input()];
  ask({
    title: "Open a bucket",
    content: [field("Name", name), field("Folder", folder, "Needed if your key may list only a part of the bucket.")],
    verb: "Open",
    async submit() {
      const [bucket = "", ...folders] = parsePlace(name.value).split("/");
      return address("buckets", { bucket, prefix: (parsePlace(folder.value) || folders.join("/")).replace(/[^/]$/, "$&/") });
    },
    done: (target) => location.assign(target),
  });
}
