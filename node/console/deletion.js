// Deleting and undeleting objects. Always holds: only keys that the question counted are deleted.

/** @import { Entry } from "./s3.js" */
import { tolerate } from "./api.js";
import { ask, toast, typedConfirmation } from "./dialogs.js";
import { div, element, fill, literal, paragraph } from "./dom.js";
import { count, number, size, sum } from "./format.js";
import * as s3 from "./s3.js";
import { bar, notice } from "./widgets.js";
import * as xml from "./xml.js";

const TARGETS_MAX = 100_000;
const BATCH_TARGETS = 250;
const NAMED_MAX = 5;

/** @param {{bucket: string, versions: boolean, reload: () => unknown}} place @param {Entry[]} chosen */
export async function askToDelete({ bucket, versions, reload }, chosen) {
  const targets = await expand(bucket, chosen, versions);
  const versioning = await s3.setting(bucket, { versioning: "" }).catch(tolerate(403));
  const isPermanent = versions || xml.text(versioning, "Status") !== "Enabled";
  const what = count(targets.length, versions ? "version" : "object");
  const names = targets.slice(0, NAMED_MAX).map(({ key }) => element("li", {}, literal(key)));
  const progress = div("stack");
  const content = [
    paragraph(`${size(sum(targets.map(({ bytes }) => bytes)))} in ${bucket}:`),
    element("ul", {}, names, targets.length > NAMED_MAX && element("li", {}, `and ${number(targets.length - NAMED_MAX)} more`)),
    isPermanent
      ? notice("warn", "This cannot be undone.")
      : paragraph("The bucket keeps versions. You can undelete under “Show versions”."),
    versions && targets.some(({ latest }) => latest) && paragraph("Where an older version remains, it becomes the current one."),
    isPermanent && targets.length > 1 && typedConfirmation("delete"),
    progress,
  ];
  let deleted = 0;
  /** @param {AbortSignal} closed */
  async function submit(closed) {
    try {
      while (deleted < targets.length && !closed.aborted) {
        const batch = targets.slice(deleted, deleted + BATCH_TARGETS);
        await s3.remove(bucket, batch);
        deleted += batch.length;
        fill(progress, bar("Deleted", deleted / targets.length));
      }
    } finally {
      await reload();
    }
  }
  ask({
    title: `Delete ${what}?`,
    content,
    verb: "Delete",
    danger: true,
    submit,
    done: () => toast(`Deleted ${number(deleted)} of ${what}`),
  });
}

/** Replaces folders by what they hold. @param {string} bucket @param {Entry[]} chosen @param {boolean} versions */
async function expand(bucket, chosen, versions) {
  const targets = chosen.filter(({ kind }) => kind !== "folder");
  for (const { key } of chosen.filter(({ kind }) => kind === "folder")) {
    let cursor = "";
    do {
      const page = await s3.list(bucket, { prefix: key, cursor, versions, limit: 1000 });
      targets.push(...page.entries);
      if (targets.length > TARGETS_MAX)
        throw new Error(`Nothing was deleted. For more than ${count(TARGETS_MAX, "object")}, add a lifecycle rule.`);
      cursor = page.next;
      if (cursor) toast(`Counting: ${number(targets.length)}`);
    } while (cursor);
  }
  // Current versions go last, so that an interrupted deletion brings no older one back.
  return targets.sort((a, b) => Number(a.latest) - Number(b.latest));
}

/** Removes the delete markers above the newest version. @param {string} bucket @param {string} key */
export async function undelete(bucket, key) {
  const { entries } = await s3.versions(bucket, key, "", 1000);
  const newest = entries.findIndex(({ kind }) => kind === "object");
  if (newest < 0) throw new Error("This key has only delete markers: there is no version to bring back.");
  await s3.remove(bucket, entries.slice(0, newest));
  toast("The object is back");
}
