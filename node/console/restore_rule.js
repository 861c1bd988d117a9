// What a restore to a point in time does to each key. `keepstone bucket restore` has the same rule, and
// ci/console/restore_cases.json holds both to it.

/** @import { Entry } from "./s3.js" */

/**
 * The version that was current at a time is the newest one that is not dated later.
 *
 * | then | now | kind |
 * |---|---|---|
 * | a version | another version | `revert`: it is copied, unless they hold the same |
 * | a version | deleted | `undelete`: it is copied |
 * | deleted, or no version | a version | `hide`: a delete marker is added, unless `keepsNew` |
 *
 * Yields one step for each key. `entry` is the version to copy or to hide.
 * @param {AsyncIterable<Entry> | Iterable<Entry>} versions By key, and newest first.
 * @param {number} timeMs @param {boolean} keepsNew
 */
export async function* restoreSteps(versions, timeMs, keepsNew) {
  /** @type {{current: Entry, wanted?: Entry} | undefined} */
  let history;
  for await (const version of versions) {
    if (history && history.current.key !== version.key) {
      yield decide(history, keepsNew);
      history = undefined;
    }
    history ??= { current: version };
    if (Date.parse(version.modified) <= timeMs) history.wanted ??= version;
  }
  if (history) yield decide(history, keepsNew);
}

/** @param {{current: Entry, wanted?: Entry}} history @param {boolean} keepsNew @returns {import("./bulk.js").Step} */
function decide({ current, wanted }, keepsNew) {
  const exists = current.kind === "object";
  if (wanted === current) return { kind: "none", entry: current };
  if (wanted?.kind !== "object") return { kind: exists && !keepsNew ? "hide" : "none", entry: current };
  return exists ? { kind: "revert", entry: wanted, replaced: current } : { kind: "undelete", entry: wanted };
}
