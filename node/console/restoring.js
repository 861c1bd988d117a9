// Restores a folder or bucket to a point in time, or one object to a version.
// Always holds: it only adds versions and delete markers, and only while versioning is enabled. So another restore can undo it.

/** @import { Preview, Run, Step } from "./bulk.js" */
/** @import { Entry } from "./s3.js" */
import { retried, tolerate } from "./api.js";
import { NONE, named, propose } from "./bulk.js";
import { ask } from "./dialogs.js";
import { div, element, literal, paragraph, small } from "./dom.js";
import { count, date, size } from "./format.js";
import { lockWarning } from "./lock.js";
import { copyObject, describe, holdTheSame } from "./object_copy.js";
import { restoreSteps } from "./restore_rule.js";
import * as s3 from "./s3.js";
import { checkbox, field, input } from "./widgets.js";

const EFFECTS = {
  undelete: "To undelete",
  revert: "To set back to an earlier version",
  hide: "To mark as deleted, with no version from that time",
};
const NOT_ENABLED = "Versioning is not enabled, so a restore could replace objects permanently. Enable it under Settings.";

/** @param {string} bucket */
async function requireVersioning(bucket) {
  if ((await s3.versioning(bucket)) !== "Enabled") throw new Error(NOT_ENABLED);
}

/** Asks for the time. @param {string} bucket @param {string} prefix @param {() => unknown} reload */
export async function askToRestore(bucket, prefix, reload) {
  if (!(await s3.versioning(bucket)))
    throw new Error("This bucket has kept no versions. For the future, enable versioning under Settings.");
  await requireVersioning(bucket);
  const [time, keepsNew] = [input({ type: "datetime-local", step: "1", required: true }), input()];
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  async function submit() {
    const timeMs = new Date(time.value).getTime();
    if (!(timeMs <= Date.now())) throw new Error("Choose a time in the past.");
    return timeMs;
  }
  ask({
    title: ["Restore ", literal(prefix || bucket)],
    content: [
      paragraph("Each object becomes what it was at that time. No version is deleted."),
      field("Time", time, `In your time zone, ${zone}. “Show versions” has the time of each change.`),
      checkbox("Keep objects that did not exist then", keepsNew),
    ],
    verb: "Preview",
    submit,
    done: (timeMs) => proposeRestore(bucket, prefix, timeMs, keepsNew.checked, reload),
  });
}

/** @param {string} bucket @param {string} prefix @param {number} timeMs @param {boolean} keepsNew @param {() => unknown} reload */
async function proposeRestore(bucket, prefix, timeMs, keepsNew, reload) {
  const lock = await lockWarning(bucket);
  const placeOf = (/** @type {Entry} */ { key, versionId }) => ({ bucket, key, versionId });

  /** @param {AbortSignal} signal */
  async function* steps(signal) {
    for await (const step of restoreSteps(s3.walk(bucket, { prefix, versions: true }, signal), timeMs, keepsNew)) {
      const { entry, replaced } = step;
      const isSame = replaced?.bytes === entry.bytes && (await holdTheSame(placeOf(entry), placeOf(replaced), signal));
      yield isSame ? { kind: NONE, entry } : step;
    }
  }

  /** @param {Step} step @param {Run} run */
  async function act({ kind, entry, replaced }, run) {
    if (kind !== "hide") {
      const copy = await copyObject(await describe(placeOf(entry), run.signal), { bucket, key: entry.key, replaces: replaced?.etag }, run);
      if (copy.version === "null") run.obstacle = NOT_ENABLED;
      return;
    }
    const hide = () => s3.request("DELETE", bucket, { key: entry.key }, { headers: { "if-match": entry.etag } });
    const marker = await retried(hide, run.signal).catch((error) => {
      if (error.status === 412) throw new Error("It was replaced after it was listed.");
      return tolerate(404)(error);
    });
    if (marker?.headers.get("x-amz-version-id") === "null") run.obstacle = NOT_ENABLED;
  }

  /** @param {Preview} preview */
  function question({ all, of }) {
    const groups = Object.entries(EFFECTS).map(
      ([kind, effect]) =>
        of(kind).count > 0 && div("tight", element("strong", {}, `${effect}: ${count(of(kind).count, "object")}`), named(of(kind))),
    );
    const content = [
      paragraph(literal(`${bucket}/${prefix}`), ` as of ${date(timeMs)}. Unchanged: ${count(of(NONE).count, "key")}.`),
      ...groups,
      lock,
      small(`Earlier versions are copied, which takes ${size(all.bytes - of("hide").bytes)}. Copies have no locks or ACLs of their own.`),
      small(
        "The present objects stay as old versions, until you or a lifecycle rule delete them. A version that was deleted permanently cannot come back.",
      ),
    ];
    return { title: `Restore ${count(all.count, "object")}?`, content, verb: "Restore" };
  }

  await propose({
    past: "Restored",
    noun: "object",
    steps,
    idle: () => `By the versions that remain, nothing here differs from ${date(timeMs)}.`,
    question,
    act: (batch, run) => retried(() => requireVersioning(bucket), run.signal).then(() => run.each(batch, (step) => act(step, run))),
    end: async () => reload(),
  });
}

/** @param {string} bucket @param {Entry} entry @param {() => unknown} done */
export async function makeCurrent(bucket, { key, versionId, modified }, done) {
  /** @param {AbortSignal} signal */
  async function submit(signal) {
    await requireVersioning(bucket);
    const [current] = (await s3.versions(bucket, key, "", 1)).entries;
    await copyObject(await describe({ bucket, key, versionId }, signal), { bucket, key, replaces: current?.etag }, { signal });
  }
  const content = [
    paragraph(`A copy of the version of ${date(modified)} becomes the current one. All versions stay.`),
    await lockWarning(bucket),
  ];
  ask({ title: "Make this version current?", content, verb: "Copy", submit, done });
}
