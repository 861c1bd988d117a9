// Deleting and undeleting objects, and emptying a bucket.
// Always holds: a key's current version goes last, and only if no older one was refused. So a deletion of all versions brings none back.

/** @import { Run, Step, Work } from "./bulk.js" */
/** @import { Entry } from "./s3.js" */
import { Refusal, retried, tolerate } from "./api.js";
import { named, propose } from "./bulk.js";
import { ask, toast, typedConfirmation } from "./dialogs.js";
import { paragraph } from "./dom.js";
import { count, size } from "./format.js";
import { copyObject, describe } from "./object_copy.js";
import * as s3 from "./s3.js";
import { abort } from "./unfinished.js";
import { facts, notice } from "./widgets.js";

/** @param {{bucket: string, versions: boolean, reload: () => unknown}} place @param {Entry[]} chosen */
export async function askToDelete({ bucket, versions, reload }, chosen) {
  const isPermanent = versions || (await s3.versioning(bucket).catch(tolerate(403))) !== "Enabled";
  const noun = versions ? "version" : "object";
  async function* entries(/** @type {AbortSignal} */ signal) {
    for (const entry of chosen) yield* entry.kind === "folder" ? s3.walk(bucket, { prefix: entry.key, versions }, signal) : [entry];
  }
  const work = deletion(bucket, entries, reload);
  await propose({
    ...work,
    async act(batch, run) {
      if (!isPermanent) await s3.requireStillVersioned(bucket, run.signal);
      await work.act(batch, run);
    },
    noun,
    idle: () => "The folder is empty.",
    question: ({ all, of }) => ({
      title: `Delete ${count(all.count, noun)}?`,
      content: [
        paragraph(`${size(all.bytes)} in ${bucket}:`),
        named(all),
        isPermanent
          ? notice("warn", "This cannot be undone.")
          : paragraph("The bucket keeps versions. You can undelete under “Show versions”, or restore the folder to an earlier time."),
        versions && of("current").count > 0 && paragraph("Where an older version remains, it becomes the current one."),
        isPermanent && all.count > 1 && typedConfirmation("delete"),
      ],
      verb: "Delete",
      danger: true,
    }),
  });
}

/** Deletes all versions, and aborts all uploads. @param {string} bucket @param {() => unknown} reload */
export function askToEmpty(bucket, reload) {
  async function* entries(/** @type {AbortSignal} */ signal) {
    yield* s3.walk(bucket, { prefix: "", versions: true }, signal);
    yield* s3.walk(bucket, { prefix: "", uploads: true }, signal);
  }
  return propose({
    ...deletion(bucket, entries, reload),
    noun: "item",
    idle: () => "The bucket is empty.",
    question: ({ all, of }) => ({
      title: `Empty ${bucket}?`,
      content: [
        facts({
          Current: count(of("current").count, "version"),
          Old: count(of("old").count, "version"),
          Size: size(all.bytes),
          Unfinished: count(of("upload").count, "upload"),
        }),
        notice("warn", "All objects, old versions and delete markers are deleted. This cannot be undone."),
        paragraph("The bucket keeps its settings. Locked versions stay, and are listed afterwards."),
        typedConfirmation(bucket),
      ],
      verb: "Empty",
      danger: true,
    }),
  });
}

/**
 * @param {string} bucket @param {(signal: AbortSignal) => AsyncIterable<Entry>} entries @param {() => unknown} reload
 * @returns {Pick<Work, "past" | "steps" | "act" | "end">}
 */
function deletion(bucket, entries, reload) {
  /** @param {AbortSignal} signal */
  async function* steps(signal) {
    /** @type {Step | undefined} */
    let current;
    for await (const entry of entries(signal)) {
      if (current && (entry.latest || entry.key !== current.entry.key)) {
        yield current;
        current = undefined;
      }
      if (entry.kind === "upload") yield { kind: "upload", entry };
      else if (entry.latest) current = { kind: "current", entry };
      else yield { kind: "old", entry };
    }
    if (current) yield current;
  }
  /** Keys of which an old version stays. */
  const kept = new Set();
  /** @param {Step[]} batch @param {Run} run */
  async function act(batch, run) {
    const having = (/** @type {string} */ kind) => batch.filter((step) => step.kind === kind);
    for (const key of await remove(bucket, having("old"), run)) kept.add(key);
    const isKept = (/** @type {Step} */ step) => kept.has(step.entry.key);
    for (const step of having("current").filter(isKept))
      run.fail(step, "It was kept, because an older version stays and would take its place.");
    await remove(
      bucket,
      having("current").filter((step) => !isKept(step)),
      run,
    );
    await run.each(having("upload"), ({ entry }) => retried(() => abort(bucket, entry), run.signal));
  }
  return { past: "Deleted", steps, act, end: async () => reload() };
}

/** Returns the keys of those that failed. @param {string} bucket @param {Step[]} steps @param {Run} run */
async function remove(bucket, steps, run) {
  const targets = steps.map((step) => {
    const { key, versionId, latest, etag } = step.entry;
    // No other object can take the place of a numbered version.
    return { step, key, versionId, etag: latest && (versionId ?? "null") === "null" ? etag : "" };
  });
  /** @type {Map<(typeof targets)[number], Refusal>} */
  const refused = new Map();
  /** @param {typeof targets} chosen */
  async function send(chosen) {
    // A write takes the place of a null version. Where no condition can guard against that, the key is listed once more.
    const unguarded = chosen.filter(({ versionId, etag }) => !etag && (versionId ?? "null") === "null");
    const replaced = await Promise.all(unguarded.map(({ step }) => isReplaced(bucket, step.entry, run.signal)));
    for (const target of unguarded.filter((_, place) => replaced[place])) refused.set(target, new Refusal(412));
    const left = chosen.filter((target) => !refused.has(target));
    for (const [target, error] of await retried(() => s3.remove(bucket, left), run.signal)) refused.set(target, error);
  }
  await send(targets);
  // A condition needs the right to read, which a key that only cleans up lacks.
  const denied = targets.filter((target) => target.etag && refused.get(target)?.status === 403);
  for (const target of denied) refused.delete(Object.assign(target, { etag: "" }));
  if (denied.length > 0) await send(denied);
  run.done += steps.length - refused.size;
  for (const [{ step }, error] of refused) run.fail(step, error.status === 412 ? "It was replaced after it was listed." : error);
  return [...refused.keys()].map(({ key }) => key);
}

/** @param {string} bucket @param {Entry} listed @param {AbortSignal} signal */
async function isReplaced(bucket, { key, versionId, etag, modified }, signal) {
  for await (const now of s3.walk(bucket, { prefix: key, versions: Boolean(versionId), limit: 20 }, signal)) {
    if (now.key !== key) break;
    if (now.versionId === versionId) return now.etag !== etag || now.modified !== modified;
  }
  return false;
}

/** Removes the delete markers above the newest version. @param {string} bucket @param {string} key @param {() => unknown} reload */
export async function undelete(bucket, key, reload) {
  const { entries } = await s3.versions(bucket, key, "", 1000);
  const newest = entries.findIndex(({ kind }) => kind === "object");
  if (newest < 0) throw new Error("This key has only delete markers: there is no version to bring back.");
  const markers = entries.slice(0, newest);
  async function done() {
    await reload();
    toast("The object is back");
  }
  if (markers.some(({ versionId }) => versionId === "null")) {
    // A write may take the place of a null marker, and no deletion can ask for a marker. A copy can ask that the key has no object.
    const submit = async (/** @type {AbortSignal} */ signal) =>
      copyObject(await describe({ bucket, key, versionId: entries[newest]?.versionId }, signal), { bucket, key }, { signal });
    const content = paragraph("It was deleted while versioning was suspended. A copy of its newest version becomes the current one.");
    return ask({ title: "Undelete by a copy?", content, verb: "Copy", submit, done });
  }
  for (const error of (await s3.remove(bucket, markers)).values()) throw error;
  return done();
}
