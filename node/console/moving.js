// Copying, moving and renaming an object or a folder.
//
// Always holds:
// - A source is deleted only after it was found unchanged and equal to its copy, and only under the condition of its ETag.
// - Without versioning, a source that the destination had already is deleted only if the user chose that: see object_copy.js.
// - An object at the destination is replaced only if the preview named it, and the user chose that.

import { tolerate } from "./api.js";
import { publicWarning } from "./bucket_policy.js";
import { NONE, named, propose } from "./bulk.js";
import { ask } from "./dialogs.js";
import { literal, paragraph, small } from "./dom.js";
import { count, parsePath, parsePlace, size } from "./format.js";
import { lockWarning } from "./lock.js";
import { copyObject, describe, holdTheSame, KEPT, moveObject } from "./object_copy.js";
/** @import { Preview, Run, Step } from "./bulk.js" */
/** @import { Entry } from "./s3.js" */
import { address, parameter } from "./route.js";
import * as s3 from "./s3.js";
import { checkbox, field, input, notice } from "./widgets.js";

/** @typedef {{bucket: string, key: string, isFolder: boolean}} Subject A folder's key ends with a slash. That of the bucket is empty. */
/** @typedef {"Copy" | "Move" | "Rename"} Verb */

const PAST = { Copy: "Copied", Move: "Moved", Rename: "Renamed" };

/** Asks for the destination. @param {Verb} verb @param {Subject} from @param {() => unknown} reload */
export function askToMove(verb, from, reload) {
  const whole = from.isFolder ? from.key.slice(0, -1) : from.key;
  const parent = verb === "Rename" ? whole.slice(0, whole.lastIndexOf("/") + 1) : "";
  const bucket = input({ value: from.bucket, required: true });
  const name = input({ defaultValue: whole.slice(parent.length), required: verb === "Rename" || !from.isFolder });
  const hint = from.isFolder ? "The folder's whole new name, such as `archive/2024`." : "The whole new key. After a slash, the name stays.";
  function destination() {
    // A name that was left as it is may be odd, but is no slip.
    const typed = name.value === name.defaultValue ? name.value : parsePath(name.value);
    if (!typed && verb === "Rename") throw new Error("Give a new name.");
    const key = parent + typed;
    if (from.isFolder) return key.replace(/[^/]$/, "$&/");
    return !key || key.endsWith("/") ? key + whole.slice(whole.lastIndexOf("/") + 1) : key;
  }
  async function submit() {
    // A pasted address may go on with a folder.
    const [, target = "", folder = ""] = /^([^/]*)\/?(.*)/s.exec(parsePlace(bucket.value)) ?? [];
    if (!target) throw new Error("Give a bucket's name.");
    const to = { ...from, bucket: target, key: parsePath(folder).replace(/[^/]$/, "$&/") + destination() };
    const overlap = from.isFolder ? to.key.startsWith(from.key) || from.key.startsWith(to.key) : to.key === from.key;
    if (to.bucket === from.bucket && overlap)
      throw new Error(to.key === from.key ? "Choose another name." : "Neither folder may lie within the other. Choose one beside it.");
    const { entries } = await s3.list(to.bucket, { prefix: to.key, limit: 1 });
    return { to, merges: from.isFolder && to.key !== "" && entries.length > 0 };
  }
  ask({
    title: [`${verb} `, literal(from.key || from.bucket)],
    content: verb === "Rename" ? field("New name", name) : [field("Bucket", bucket, "In the same account."), field("Path", name, hint)],
    verb: "Preview",
    submit,
    done: ({ to, merges }) => proposeMove(verb, from, to, merges, reload),
  });
}

/** @param {Verb} verb @param {Subject} from @param {Subject} to @param {boolean} merges @param {() => unknown} reload */
async function proposeMove(verb, from, to, merges, reload) {
  const moves = verb !== "Copy";
  const [here, there] = await Promise.all([from, to].map(({ bucket }) => s3.versioning(bucket).catch(tolerate(403))));
  const [lock, replace, finish] = [await lockWarning(to.bucket), input(), input()];
  const exposure = await publicWarning(to.bucket);
  const keyOf = (/** @type {Entry} */ entry) => to.key + entry.key.slice(from.key.length);

  /** Merges the two listings. @param {AbortSignal} signal @returns {AsyncIterable<Step>} */
  async function* steps(signal) {
    const existing = objectsOf(to, signal);
    let other = await existing.next();
    for await (const entry of objectsOf(from, signal)) {
      const key = keyOf(entry);
      // The top of a bucket needs no empty object to stand for it.
      if (!key && entry.bytes === 0) continue;
      while (other.value && s3.precedes(other.value.key, key)) other = await existing.next();
      const replaced = other.value && other.value.key === key ? other.value : undefined;
      const isThere =
        replaced?.bytes === entry.bytes && (await holdTheSame({ bucket: from.bucket, key: entry.key }, { bucket: to.bucket, key }, signal));
      yield { kind: isThere ? (moves ? "there" : NONE) : replaced ? "taken" : "new", entry, replaced };
    }
  }

  /** @param {Step} step @param {Run} run */
  async function act({ kind, entry, replaced }, run) {
    if (kind === "taken" && !replace.checked) throw new Error("Another object has its name at the destination, and was not replaced.");
    const isUnpaid = here === "Enabled" || (kind === "there" && finish.checked);
    if (kind === "there" && !isUnpaid) throw new Error(KEPT);
    const target = { bucket: to.bucket, key: keyOf(entry), replaces: replaced?.etag };
    const source = await describe({ bucket: from.bucket, key: entry.key }, run.signal);
    if (source.etag !== entry.etag) throw new Error("It was replaced after it was listed.");
    await (moves ? moveObject(source, target, isUnpaid, run) : copyObject(source, target, run));
  }

  /** @param {Preview} preview */
  function question({ all, of }) {
    const [taken, same] = [of("taken"), of("there").count + of(NONE).count];
    const loss = there === "Enabled" ? "They stay as old versions." : "This cannot be undone.";
    const suspended = [there === "Suspended" && to.bucket, moves && here === "Suspended" && from.bucket].find(Boolean);
    const content = [
      paragraph(`${size(all.bytes)} to `, literal(`${to.bucket}/${to.key}`), ":"),
      named(all),
      merges && notice("warn", "That folder exists already. These objects are mixed with those that it has."),
      same > 0 && paragraph(`Already there${moves ? "" : ", and not copied again"}: ${count(same, "object")}.`),
      of("there").count > 0 &&
        here !== "Enabled" &&
        notice(
          "warn",
          paragraph("These stay in both places, because a move in the other direction may be about to delete them there."),
          checkbox("No other move of them is running. Delete them here.", finish),
        ),
      taken.count > 0 &&
        notice(
          "warn",
          paragraph(`The destination has other objects under ${count(taken.count, "name")}:`),
          named(taken),
          checkbox(`Replace them. ${loss}`, replace),
        ),
      suspended &&
        notice("warn", `Versioning is suspended in ${suspended}: a write or deletion permanently replaces the key's null version.`),
      exposure,
      lock,
      small("Copies keep metadata, tags, class and encryption. They get today's date, and no old versions, locks or ACLs."),
      moves && small(`Each object is deleted once its copy is verified.${here ? " Its versions stay under the old name." : ""}`),
    ];
    return { title: `${verb} ${count(all.count, "object")}?`, content, verb };
  }

  await propose({
    past: PAST[verb],
    noun: "object",
    steps,
    idle: ({ of }) => (of(NONE).count ? "The destination has the same objects already." : "There is no current object here."),
    question,
    begin: async () => [replace, finish].map((choice) => Object.assign(choice, { disabled: true })),
    async act(batch, run) {
      if (there === "Enabled") await s3.requireStillVersioned(to.bucket, run.signal);
      if (moves && here === "Enabled") await s3.requireStillVersioned(from.bucket, run.signal);
      await run.each(batch, (step) => act(step, run));
    },
    async end({ done, failures, uncounted, obstacle }) {
      const isOpen = from.isFolder && parameter("bucket") === from.bucket && parameter("prefix") === from.key;
      const hasLeft = moves && done > 0 && failures.length + uncounted === 0 && !obstacle;
      await (isOpen && hasLeft ? openFolder(to) : reload());
    },
  });
}

/** Resolves when the screen has changed, because that removes any report that is shown earlier. @param {Subject} folder */
function openFolder({ bucket, key }) {
  location.assign(address("buckets", { bucket, prefix: key }));
  return new Promise((changed) => addEventListener("hashchange", changed, { once: true }));
}

/** @param {Subject} subject @param {AbortSignal} signal */
async function* objectsOf({ bucket, key, isFolder }, signal) {
  for await (const entry of s3.walk(bucket, { prefix: key, limit: isFolder ? 1000 : 1 }, signal)) {
    if (isFolder || entry.key === key) yield entry;
    if (!isFolder) return;
  }
}
