// The settings of one bucket. Each loads alone, since a key may be allowed to see only some.

/** @import { Bucket } from "./answers.js" */
import { call, isAdmin, path, tolerate } from "./api.js";
import { cors, website } from "./browsers.js";
import { bucketPolicy, publicAccess, publicAccessBlock } from "./bucket_policy.js";
import { askToEmpty } from "./deletion.js";
import { ask, typedConfirmation } from "./dialogs.js";
import { div, literal, paragraph, small } from "./dom.js";
import { encryption } from "./encryption.js";
import { date, number, size } from "./format.js";
import { lifecycle } from "./lifecycle.js";
import { loaded } from "./loading.js";
import { objectLock } from "./lock.js";
import { bytesUsed, editQuota, objectsUsed, USAGE_NOTE } from "./quota.js";
import { replication } from "./replication.js";
import { address, redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, card, empty, facts } from "./widgets.js";
import * as xml from "./xml.js";

/** @param {string} bucket */
export const bucketSettings = (bucket) =>
  loaded(async () => {
    const isGone = await s3.versioning(bucket).then(() => false, s3.isNoBucket);
    return isGone ? empty("bucket", "No such bucket", "It was deleted, or its name is misspelt.") : settingCards(bucket);
  });

/** @param {string} bucket */
function settingCards(bucket) {
  /** @param {string} title @param {(bucket: string) => Promise<import("./dom.js").Content>} draw */
  const part = (title, draw) =>
    card(
      title,
      loaded(() => draw(bucket)),
    );
  return div(
    "stack",
    div("columns", bucketUsage(bucket), div("stack", part("Public access", publicAccess), part("Versioning", versioning))),
    div("columns", part("Object lock", objectLock), part("Encryption", encryption), part("Website", website)),
    part("Lifecycle", lifecycle),
    part("Replication", replication),
    part("CORS", cors),
    div("columns", part("Policy", bucketPolicy), part("Public access block", publicAccessBlock)),
    part("Other settings", otherSettings),
    card(
      "Delete",
      div(
        "spread",
        "Only an empty bucket can be deleted. Old versions count too.",
        div(
          "row",
          button("Empty bucket", () => askToEmpty(bucket, redraw)),
          button("Delete bucket", () => remove(bucket), "danger"),
        ),
      ),
    ),
  );
}

/** Those that only an S3 client changes. @param {string} bucket */
async function otherSettings(bucket) {
  /** @param {string} name @param {string} selector @param {(found: Element) => string} describe */
  async function line(name, selector, describe) {
    const stored = await s3.setting(bucket, { [name]: "" }).catch((error) => tolerate(403)(error) ?? undefined);
    return literal(stored === undefined ? "Your key may not see this" : xml.all(stored, selector).map(describe).join("\n") || "None");
  }
  const events = (/** @type {Element} */ rule) => xml.all(rule, "Event").map((event) => event.textContent);
  const [Tags, Ownership, Grants, Events, logs] = await Promise.all([
    line("tagging", "Tag", (pair) => `${xml.text(pair, "Key")} = ${xml.text(pair, "Value")}`),
    line("ownershipControls", "Rule", (rule) => xml.text(rule, "ObjectOwnership")),
    line("acl", "Grant", (grant) => `${xml.text(grant, "Permission")} to ${xml.text(grant, "DisplayName") || xml.text(grant, "ID, URI")}`),
    line(
      "notification",
      ":scope > :has(> Event)",
      (rule) => `${events(rule).join(", ")} to ${xml.text(rule, "Queue, Topic, CloudFunction")}`,
    ),
    line("logging", "LoggingEnabled", (target) => `To ${xml.text(target, "TargetBucket")}/${xml.text(target, "TargetPrefix")}`),
  ]);
  return [facts({ Tags, Ownership, Grants, Events, "Access logs": logs }), small("Change these with an S3 client.")];
}

/** @param {string} name */
export function bucketUsage(name) {
  const region = loaded(async () => {
    /** @type {Bucket} */
    const bucket = await call("GET", path`buckets/${name}`);
    const details = bucket.usage?.counting ? null : bucket.usage;
    const known = facts({
      Size: bytesUsed(bucket),
      Objects: objectsUsed(bucket),
      "Old versions": size(details?.noncurrent_bytes),
      "Unfinished uploads": size(details?.part_bytes),
      "Delete markers": details && number(details.delete_markers),
      Metadata: size(details?.metadata_bytes),
      Classes: Object.entries(details?.classes ?? {})
        .map(([name, { bytes }]) => `${size(bytes)} ${name}`)
        .join(", "),
      Account: bucket.account_name ?? bucket.account,
      Created: date(bucket.created_ms),
    });
    return [
      known,
      small(USAGE_NOTE),
      isAdmin() &&
        div(
          "row",
          button("Set quota", () => editQuota(bucket, path`buckets/${name}/quota`)),
        ),
    ];
  });
  return card("Usage", region);
}

/** @param {string} bucket */
async function versioning(bucket) {
  const state = (await s3.versioning(bucket)) || "Off";
  const isOn = state === "Enabled";
  const verb = isOn ? "Suspend" : "Enable";
  const effect = isOn
    ? "Existing versions stay. Objects that are written from now on can be overwritten and deleted permanently."
    : "Old versions take space until you or a lifecycle rule delete them. Versioning can later be suspended, but not turned off.";
  const wanted = xml.tag("VersioningConfiguration", xml.tag("Status", isOn ? "Suspended" : "Enabled"));
  const submit = () => s3.putSetting(bucket, "versioning", wanted);
  const change = button(verb, () => ask({ title: `${verb} versioning?`, content: paragraph(effect), verb, submit, done: redraw }));
  return [
    paragraph("Keeps overwritten and deleted objects as old versions."),
    div("spread", badge(isOn ? "accent" : "plain", state), change),
  ];
}

/** @param {string} bucket */
function remove(bucket) {
  ask({
    title: `Delete ${bucket}?`,
    content: [
      paragraph("Its policy, rules, quota and unfinished uploads go with it. Any account can then take the name."),
      typedConfirmation(bucket),
    ],
    verb: "Delete",
    danger: true,
    submit: () =>
      s3.request("DELETE", bucket).catch((error) => {
        if (/not empty/i.test(error.message))
          error.message = "It still has objects, old versions or delete markers. Choose “Empty bucket” first.";
        throw error;
      }),
    done: () => location.assign(address("buckets")),
  });
}
