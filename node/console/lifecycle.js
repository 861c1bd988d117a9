// A bucket's lifecycle rules. Always holds: a change sends the other rules back as the server has them.

import { tolerate } from "./api.js";
import { ask } from "./dialogs.js";
import { div, fill, literal, paragraph } from "./dom.js";
import { count, size } from "./format.js";
import { redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, field, iconButton, input, notice, select, table } from "./widgets.js";
import { all, tag, text } from "./xml.js";

const SIZE_HEADER = "x-amz-transition-default-minimum-object-size";
const CLASSES = ["STANDARD_IA", "INTELLIGENT_TIERING", "ONEZONE_IA", "GLACIER_IR", "GLACIER", "DEEP_ARCHIVE"];
/** @type {[slip: RegExp, advice: string][]} */
const PREFIX_SLIPS = [
  [/^\s*(s3:\/\/|arn:)/i, "Give only the part after the bucket's name."],
  [/^\s*\//, "Leave out the slash at its start."],
  [/^\s|\s$/, "Leave out the spaces around it."],
  [/\*/, "A prefix has no wildcards: it covers all keys that begin with it."],
];
/** By their XML names. @type {Record<string, {label: string, days: string}>} */
const ACTIONS = {
  NoncurrentVersionExpiration: { label: "Delete old versions", days: "NoncurrentDays" },
  AbortIncompleteMultipartUpload: { label: "Abort unfinished uploads", days: "DaysAfterInitiation" },
  Expiration: { label: "Delete objects", days: "Days" },
  Transition: { label: "Move objects", days: "Days" },
  NoncurrentVersionTransition: { label: "Move old versions", days: "NoncurrentDays" },
};

/** @param {string} bucket */
export async function lifecycle(bucket) {
  const rows = all(await s3.setting(bucket, { lifecycle: "" }), "Rule").map((rule) => [
    div("row", literal(text(rule, "ID")), text(rule, "Status") !== "Enabled" && badge("plain", "Disabled")),
    literal(scope(rule)),
    effects(rule),
    div(
      "actions",
      iconButton("remove", "Remove rule", () => removeRule(bucket, rule)),
    ),
  ]);
  const hasNoVersions = (await s3.versioning(bucket).catch(tolerate(403))) === "";
  const summary = rows.length ? "Rules apply to existing and new objects." : "No rules: objects stay until they are deleted.";
  return [
    rows.length > 0 && table(["Rule", "Applies to", "Effect", ""], rows),
    div(
      "spread",
      summary,
      button("Add rule", () => addRule(bucket, hasNoVersions)),
    ),
  ];
}

/** @param {Element} rule */
export function scope(rule) {
  const conditions = [
    text(rule, "Prefix") && `keys that begin with “${text(rule, "Prefix")}”`,
    ...all(rule, "Tag").map((pair) => `tag ${text(pair, "Key")}=${text(pair, "Value")}`),
    ...all(rule, "ObjectSizeGreaterThan").map((bound) => `over ${size(Number(bound.textContent))}`),
    ...all(rule, "ObjectSizeLessThan").map((bound) => `under ${size(Number(bound.textContent))}`),
  ];
  return conditions.filter(Boolean).join(", ") || "the whole bucket";
}

/**
 * Throws if a rule's prefix looks like a slip, and no key proves that it is meant. The rule would do nothing, and nobody would notice.
 * It is not corrected in silence, because a rule that deletes would then reach objects that the user did not name.
 * @param {string} bucket @param {string} prefix
 */
export async function requireUsablePrefix(bucket, prefix) {
  const advice = PREFIX_SLIPS.find(([slip]) => slip.test(prefix))?.[1];
  const found = advice ? await s3.list(bucket, { prefix, versions: true, limit: 1 }).catch(tolerate(403)) : null;
  if (found?.entries.length === 0) throw new Error(`No key begins with “${prefix}”. ${advice}`);
}

/** @param {Element} rule */
function effects(rule) {
  const described = [...rule.children].flatMap((action) => {
    const kind = ACTIONS[action.localName];
    if (!kind) return [];
    const [days, day, target, kept] = [kind.days, "Date", "StorageClass", "NewerNoncurrentVersions"].map((name) => text(action, name));
    if (!days && !day) return text(action, "ExpiredObjectDeleteMarker") === "true" ? "Remove expired delete markers" : [];
    const when = day ? `from ${day.slice(0, 10)}` : `after ${count(Number(days), "day")}`;
    return [kind.label, target && `to ${target}`, when, kept && `except the newest ${kept}`].filter(Boolean).join(" ");
  });
  return described.join("; ");
}

/** @param {string} bucket @param {(rules: Element[]) => Element[]} edit */
async function change(bucket, edit) {
  const stored = await s3.request("GET", bucket, { lifecycle: "" }).catch(tolerate(404));
  const rules = edit(all(stored && (await s3.result(stored)), "Rule"));
  if (rules.length === 0) return s3.request("DELETE", bucket, { lifecycle: "" });
  const least = stored?.headers.get(SIZE_HEADER);
  return s3.request(
    "PUT",
    bucket,
    { lifecycle: "" },
    s3.checksummed(tag("LifecycleConfiguration", ...rules), least ? { [SIZE_HEADER]: least } : {}),
  );
}

/** @param {string} bucket @param {boolean} hasNoVersions */
function addRule(bucket, hasNoVersions) {
  const [name, prefix] = [input({ required: true }), input({ placeholder: "The whole bucket" })];
  const action = select(
    Object.entries(ACTIONS).map(([name, { label }]) => [name, label]),
    hasNoVersions ? "AbortIncompleteMultipartUpload" : "",
  );
  const [days, target] = [input({ type: "number", min: "0", value: "30", required: true }), select(CLASSES)];
  const [targetField, summary] = [div("stack"), div("stack")];
  const moves = () => action.value.endsWith("Transition");
  function rule() {
    const effect = tag(action.value, tag(ACTIONS[action.value]?.days ?? "", days.value), moves() ? tag("StorageClass", target.value) : "");
    return tag("Rule", tag("ID", name.value), tag("Filter", tag("Prefix", prefix.value)), tag("Status", "Enabled"), effect);
  }
  function describe() {
    const isIdle = hasNoVersions && action.value.startsWith("Noncurrent");
    const reach = isIdle
      ? "The bucket keeps no old versions, so this does nothing until you enable versioning."
      : "This includes what is already that old.";
    fill(summary, notice("warn", `${effects(rule())}, for ${scope(rule())}. ${reach}`));
  }
  const content = div(
    "stack",
    field("Name", name),
    field("Prefix", prefix),
    field("Action", action),
    targetField,
    field("After days", days),
    summary,
  );
  action.onchange = () =>
    fill(targetField, moves() && field("Storage class", target, "GLACIER and DEEP_ARCHIVE need a restore before each read."));
  content.oninput = describe;
  describe();
  async function submit() {
    await requireUsablePrefix(bucket, prefix.value);
    await change(bucket, (rules) => [...rules, rule()]);
  }
  ask({ title: "Add lifecycle rule", content, verb: "Add", submit, done: redraw });
}

/** @param {string} bucket @param {Element} rule */
function removeRule(bucket, rule) {
  ask({
    title: "Remove this rule?",
    content: paragraph(`${effects(rule)}, for ${scope(rule)}.`),
    verb: "Remove",
    danger: true,
    submit: () => change(bucket, (rules) => rules.filter((other) => text(other, "ID") !== text(rule, "ID"))),
    done: redraw,
  });
}
