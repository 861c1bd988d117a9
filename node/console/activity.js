// Repair, scrub, drain and re-encoding, each with what is left and how long that will take.

/** @import { Hardware, Maybe, Status } from "./answers.js" */
import { div, element, small } from "./dom.js";
import { capitalized, count, duration, size, sum } from "./format.js";
import { badge, bar, prose } from "./widgets.js";

/**
 * `left` and `total` may have any unit. Without `seconds`, the time is estimated from how fast `left` falls.
 * @typedef {{text: string, left: number, total?: number, seconds?: Maybe<number>, obstacles: string[]}} Progress
 * @typedef {Progress | "Idle" | "Unknown"} Work
 */

/** Returns a function that draws the four kinds of work. It remembers when it first saw each. */
export function activity() {
  /** @type {Map<string, {left: number, ms: number}>} */
  const starts = new Map();
  /** @param {string} title @param {Work} work */
  function tile(title, work) {
    const state =
      typeof work === "string" ? badge("plain", work) : work.obstacles.length ? badge("warn", "Waiting") : badge("accent", "Active");
    const made = element("section", { className: "card tight", ariaLabel: title }, div("spread", element("h3", {}, title), state));
    if (typeof work === "string" || work.left > (starts.get(title)?.left ?? 0)) starts.delete(title);
    if (typeof work === "string") return made;
    const start = starts.get(title) ?? { left: work.left, ms: performance.now() };
    starts.set(title, start);
    const seconds = work.seconds ?? (work.left * (performance.now() - start.ms)) / 1000 / (start.left - work.left);
    const time = Number.isFinite(seconds) ? `About ${duration(seconds)} left` : "Time left: not known yet";
    const notes = [work.text, ...(work.obstacles.length ? work.obstacles.slice(0, 3) : work.left ? [time] : [])];
    made.append(bar(title, 1 - work.left / (work.total ?? start.left)), ...notes.map((note) => small(prose(capitalized(note)))));
    return made;
  }
  return (/** @type {Status} */ status, /** @type {Hardware} */ hardware) =>
    div(
      "figures",
      tile("Repair", repair(status)),
      tile("Scrub", scrub(hardware)),
      tile("Drain", drain(hardware)),
      tile("Re-encoding", reencoding(status)),
    );
}

/** @param {Status} status @returns {Work} */
function repair({ slots_to_be_rebuilt: left, slots_being_rebuilt, rebuilt_in_s, not_whole_elsewhere: away }) {
  if (!left && away?.length) return { text: `${count(away.length, "drive")} to rebuild`, left: 0, obstacles: ["See the advice below"] };
  if (!left) return left === 0 ? "Idle" : "Unknown";
  return {
    text: `${count(left, "slot")} to rebuild`,
    left,
    seconds: rebuilt_in_s,
    obstacles: slots_being_rebuilt ? [] : ["No rebuild runs now"],
  };
}

/** @param {Hardware} hardware @returns {Work} */
function scrub({ drives }) {
  const running = drives.flatMap(({ scrub }) => (scrub?.running ? [scrub] : []));
  if (running.length === 0) return "Idle";
  const left = sum(running.map((scrub) => Math.max(scrub.total_bytes - scrub.read_bytes, 0)));
  const total = sum(running.map((scrub) => scrub.total_bytes));
  return {
    text: `${size(left)} to read on ${count(running.length, "drive")}`,
    left,
    total,
    obstacles: running.flatMap((scrub) => scrub.obstacle ?? []),
  };
}

/** @param {Hardware} hardware @returns {Work} */
function drain({ drives, movement }) {
  const draining = new Set(drives.filter((drive) => drive.membership === "draining").map(({ drive }) => drive));
  if (movement && draining.size === 0) return "Idle";
  if (!movement?.counted) return "Unknown";
  const loads = movement.drives.filter(({ drive }) => draining.has(drive));
  const left = sum(loads.map((load) => load.shard_bytes));
  const text = `${size(left)} and ${count(sum(loads.map((load) => load.voters)), "replica")} to move off ${count(draining.size, "drive")}`;
  const isEmpty = loads.every((load) => load.slots + load.voters === 0);
  return {
    text: isEmpty ? "Nothing is left to move" : text,
    left,
    obstacles: isEmpty ? ["Run `keepstone drive remove` before you pull a drive"] : loads.flatMap((load) => load.blocked),
  };
}

/** @param {Status} status @returns {Work} */
function reencoding({ reencoding, metadata_answers }) {
  if (!metadata_answers) return "Unknown";
  if (!reencoding || (reencoding.counted && reencoding.pending_bytes === 0)) return "Idle";
  const { counted, pending_bytes: left, seconds_left: seconds, waiting: obstacles } = reencoding;
  return { text: counted ? `${size(left)} to re-encode` : "Counting", left, seconds, obstacles };
}
