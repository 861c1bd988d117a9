// Work on many objects: count it, ask, do it, and say what became of it. The steps are listed twice, so that no list of keys is kept.
//
// Always holds:
// - A step is done only if the preview has counted it, with the same versions and ETags.
// - The work is reported as done only if the second listing had just the counted steps, and each has succeeded. Each failure is named.
// - The work stops when its dialog closes or leaves the page.

/** @import { Content } from "./dom.js" */
/** @import { Entry } from "./s3.js" */
import { mayBeDone, mayPass, Refusal } from "./api.js";
import { ask, openDialog, toast } from "./dialogs.js";
import { div, element, fill, literal, paragraph, small } from "./dom.js";
import { Fingerprints } from "./fingerprints.js";
import { count, duration, number, reason, size } from "./format.js";
import { save } from "./links.js";
import { bar, button, notice, prose } from "./widgets.js";

/** The kind of a step that needs no work. */
export const NONE = "none";
const STEPS_MAX = 10_000_000;
const FAILURES_MAX = 100_000;
const BATCH_STEPS = 250;
/** They leave two of a browser's six connections free. */
const STEPS_AT_ONCE = 4;
const NAMED_MAX = 5;
const FAILURES_SHOWN_MAX = 50;
const DRAW_MS = 400;

/**
 * @typedef {{kind: string, entry: Entry, replaced?: Entry}} Step
 * @typedef {{count: number, bytes: number, keys: string[]}} Tally `keys` has the first few; for one kind, those that it replaces.
 * @typedef {{all: Tally, of: (kind: string) => Tally}} Preview `all` leaves out `NONE`.
 *
 * @typedef {object} Work
 * @property {string} past Such as "Deleted".
 * @property {string} noun What one step concerns.
 * @property {(signal: AbortSignal) => AsyncIterable<Step>} steps
 * @property {(preview: Preview) => string} idle What to say if there is nothing to do.
 * @property {(preview: Preview) => {title: string, content: Content, verb: string, danger?: boolean}} question
 * @property {(preview: Preview) => Promise<unknown>} [begin] If it throws, the question stays open.
 * @property {(batch: Step[], run: Run) => Promise<unknown>} act Tells `run` the outcome of each step. If it throws, the work stops.
 * @property {(run: Run) => Promise<unknown>} end Runs last, whatever happened.
 */

/** The state of work that is under way. */
export class Run {
  done = 0;
  bytes = 0;
  /** Steps that the preview did not count. */
  uncounted = 0;
  /** @type {{entry: Entry, why: string}[]} */
  failures = [];
  /** Why the work ended early. */
  obstacle = "";
  /** The answer to a change was lost, so `done` may be too low. */
  isInDoubt = false;

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.signal = signal;
  }

  /** @param {Step} step @param {unknown} error */
  fail({ entry }, error) {
    this.failures.push({ entry, why: reason(error) });
    this.isInDoubt ||= mayBeDone(error);
  }

  /**
   * Does a few steps at a time. One that throws has failed. If all others would fail too, no more are begun.
   * @param {Step[]} batch @param {(step: Step) => Promise<unknown>} act
   */
  async each(batch, act, atOnce = STEPS_AT_ONCE) {
    const left = batch.values();
    const work = async () => {
      for (let step = left.next().value; step && !this.signal.aborted && !this.obstacle; step = left.next().value) {
        try {
          await act(step);
          this.done++;
        } catch (error) {
          if (error !== this.signal.reason) this.fail(step, error);
          if (stopsAll(error)) this.obstacle ||= reason(error);
        }
      }
    };
    await Promise.all(Array.from({ length: atOnce }, work));
  }
}

/** Status 500 concerns one damaged object. @param {unknown} error */
const stopsAll = (error) => error instanceof Refusal && ([401, 507].includes(error.status) || (mayPass(error) && error.status !== 500));

/** @param {Step} step */
const identity = ({ kind, entry, replaced }) => JSON.stringify([kind, entry, replaced]);

/** Counts the work and asks. Resolves when the question is open. @param {Work} work */
export async function propose(work) {
  const counted = new Fingerprints();
  const preview = await survey(work, counted);
  if (!preview) return;
  if (preview.all.count === 0) return void openDialog("Nothing to do", paragraph(work.idle(preview)));
  const question = work.question(preview);
  const progress = div("stack");
  /** @param {AbortSignal} closed */
  const submit = async (closed) => {
    await work.begin?.(preview);
    return perform(work, counted, preview.all, progress, closed);
  };
  ask({ ...question, content: [question.content, progress].flat(), submit, done: (run) => report(work, preview.all, run) });
}

/** Null if it was cancelled. @param {Work} work @param {Fingerprints} counted @returns {Promise<Preview | null>} */
async function survey(work, counted) {
  /** @returns {Tally} */
  const nothing = () => ({ count: 0, bytes: 0, keys: [] });
  const [all, kinds, cancelled, line] = [nothing(), new Map(), new AbortController(), paragraph()];
  /** @type {HTMLDialogElement | undefined} */
  let dialog;
  let seen = 0;
  const timer = setInterval(() => {
    dialog ??= openDialog("Counting", [
      line,
      element(
        "footer",
        "row",
        button("Cancel", () => dialog?.close()),
      ),
    ]);
    if (!dialog.open || !dialog.isConnected) cancelled.abort();
    fill(line, `${number(seen)} so far. Nothing is changed yet.`);
  }, DRAW_MS);
  try {
    for await (const step of work.steps(cancelled.signal)) {
      cancelled.signal.throwIfAborted();
      seen++;
      if (!kinds.has(step.kind)) kinds.set(step.kind, nothing());
      for (const tally of step.kind === NONE ? [kinds.get(NONE)] : [kinds.get(step.kind), all]) {
        tally.count++;
        tally.bytes += step.entry.bytes;
        if (tally.keys.length < NAMED_MAX) tally.keys.push(((tally !== all && step.replaced) || step.entry).key);
      }
      if (step.kind !== NONE) counted.add(identity(step));
      if (counted.size > STEPS_MAX) throw new Error(`Nothing was changed. Choose a folder with at most ${count(STEPS_MAX, work.noun)}.`);
    }
    return dialog?.open === false ? null : { all, of: (kind) => kinds.get(kind) ?? nothing() };
  } catch (error) {
    if (cancelled.signal.aborted) return null;
    throw error;
  } finally {
    clearInterval(timer);
    dialog?.close();
  }
}

/** @param {Work} work @param {Fingerprints} counted @param {Tally} total @param {HTMLElement} progress @param {AbortSignal} closed */
async function perform(work, counted, total, progress, closed) {
  const [left, began] = [new AbortController(), performance.now()];
  const run = new Run(AbortSignal.any([closed, left.signal]));
  const draw = () => fill(progress, meter(work, total, run, performance.now() - began));
  const timer = setInterval(draw, DRAW_MS);
  // Another screen, or the end of the session, removes the dialog without closing it.
  addEventListener("hashchange", () => left.abort(), { signal: left.signal });
  addEventListener("beforeunload", (event) => event.preventDefault(), { signal: left.signal });
  closed.addEventListener("abort", () => toast("Stopping", true), { signal: left.signal });
  draw();
  progress.scrollIntoView({ block: "nearest" });
  try {
    /** @type {Step[]} */
    const batch = [];
    for await (const step of work.steps(run.signal)) {
      if (step.kind === NONE) continue;
      if (counted.has(identity(step))) batch.push(step);
      else run.uncounted++;
      if (batch.length === BATCH_STEPS) await work.act(batch.splice(0), run);
      if (run.failures.length >= FAILURES_MAX) run.obstacle ||= "Too many have failed.";
      if (run.signal.aborted || run.obstacle) break;
    }
    if (batch.length > 0 && !run.signal.aborted && !run.obstacle) await work.act(batch, run);
    if (run.done < total.count) run.signal.throwIfAborted();
  } catch (error) {
    run.obstacle ||= run.signal.aborted ? "It was stopped." : reason(error);
    run.isInDoubt ||= mayBeDone(error);
  }
  await work.end(run).catch((error) => {
    run.obstacle ||= reason(error);
  });
  clearInterval(timer);
  left.abort();
  document.querySelector(".toast")?.remove();
  return run;
}

/** @param {Work} work @param {Tally} total @param {Run} run @param {number} elapsedMs */
function meter({ past, noun }, total, { done, bytes, failures }, elapsedMs) {
  const ended = (done + failures.length) / total.count;
  const fraction = bytes ? (ended + bytes / total.bytes) / 2 : ended;
  const figures = [`${past} ${number(done)} of ${count(total.count, noun)}`, bytes && size(bytes)];
  const line = [...figures, failures.length && `${number(failures.length)} failed`].filter(Boolean).join(", ");
  const time = fraction > 0 && fraction < 1 && small(`${duration(((1 / fraction - 1) * elapsedMs) / 1000)} left`);
  return div("tight", bar(past, fraction), div("spread", small(line), time), small("Keep this dialog open. Cancel stops the work."));
}

/** @param {Work} work @param {Tally} total @param {Run} run */
function report({ past, noun }, total, { done, uncounted, failures, obstacle, isInDoubt }) {
  if (done === total.count && !uncounted && !obstacle) return toast(`${past} ${count(done, noun)}`, true);
  const changed = Math.max(uncounted, obstacle ? 0 : total.count - done - failures.length);
  const lines = failures.slice(0, FAILURES_SHOWN_MAX).map(({ entry, why }) => element("li", "tight", literal(entry.key), small(why)));
  const list = () => failures.map(({ entry: { key, versionId }, why }) => `${JSON.stringify({ key, versionId, why })}\n`);
  openDialog("Not finished", [
    notice(
      failures.length || obstacle ? "bad" : "warn",
      element("strong", {}, `${past} ${number(done)} of ${count(total.count, noun)}.`),
      obstacle && paragraph(prose(obstacle)),
      isInDoubt && paragraph(`An answer was lost, so more may have been ${past.toLowerCase()}.`),
      changed > 0 && paragraph(`Left alone, because of changes since the preview: ${count(changed, noun)}.`),
      paragraph(`${failures.length ? "Resolve the causes below, then repeat" : "Repeat"} the action to do the rest.`),
    ),
    failures.length > 0 &&
      div(
        "spread",
        `${number(failures.length)} failed:`,
        button("Save the list", () => save("failed.txt", new Blob(list()))),
      ),
    element("ul", "stack failures", lines),
  ]);
}

/** The first keys of a tally. @param {Tally} tally */
export function named({ count, keys }) {
  const items = keys.map((key) => element("li", {}, literal(key)));
  return element("ul", {}, items, count > keys.length && element("li", {}, `and ${number(count - keys.length)} more`));
}
