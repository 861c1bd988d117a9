// The queue of uploads and its panel, which outlast a change of screen.
//
// Always holds:
// - A file counts as uploaded only once it is acknowledged.
// - One press of Replace concerns one folder of one bucket, and only the conflicts that its button has counted.
// - Files for the same key are never sent at once, and none is begun after a later choice for that key. So the last choice wins.

import { div, element, fill, literal, small, update } from "./dom.js";
import { count, duration, number, reason, size, sum } from "./format.js";
import * as s3 from "./s3.js";
import { sendFile } from "./transfer.js";
import { bar, button, iconButton } from "./widgets.js";

/** With their parts, they leave two of a browser's six connections to the screens. */
const FILES_AT_ONCE = 2;
const LISTED_MAX = 50;
const MAY_BE_STORED = "An answer was lost, so the file may be stored all the same. A retry finds that out.";

/**
 * `prefix` is the folder that it was chosen for. `found` names the object that was in its way.
 * @typedef {import("./transfer.js").Transfer & {id: string, prefix: string, chosenMs: number, found?: string, problem?: string,
 *   state: "waiting" | "sending" | "done" | "exists" | "failed" | "skipped" | "superseded"}} Upload
 */
/** @typedef {{name: string, file: File}} NamedFile */
/** @typedef {ReturnType<typeof emptyQueue>} Queue */

const emptyQueue = () => ({
  uploads: /** @type {Upload[]} */ ([]),
  waiting: /** @type {Upload[]} */ ([]),
  /** The file that was chosen last for each place. */
  latest: /** @type {Map<string, Upload>} */ (new Map()),
  /** The places that a file is being sent to. */
  busy: /** @type {Set<string>} */ (new Set()),
  running: /** @type {Set<Promise<void>>} */ (new Set()),
  cancelled: new AbortController(),
  start: { ms: 0, bytes: 0 },
});
let queue = emptyQueue();
let nextId = 0;
/** @type {(() => unknown) | undefined} */
let finished;

export const uploadPanel = element("section", { className: "uploads card stack", ariaLabel: "Uploads" });

/** Sets the one function that is called when the queue runs empty. @param {() => unknown} listener */
export function whenUploaded(listener) {
  finished = listener;
}

/** @param {Upload} upload */
const placeOf = ({ bucket, key }) => `${bucket}/${key}`;

/**
 * @param {string} bucket @param {string} prefix @param {NamedFile[]} files
 * @param {number} chosenMs When the user chose them. A large folder takes a while to read, so a later choice can get here first.
 */
export function enqueue(bucket, prefix, files, chosenMs) {
  if (unfinishedUploads() === 0) queue = emptyQueue();
  /** @type {Upload[]} */
  const added = files.map(({ name, file }) => {
    return { id: `upload-${nextId++}`, bucket, prefix, key: prefix + name, file, chosenMs, sentBytes: 0, state: "waiting" };
  });
  queue.uploads = queue.uploads.concat(added);
  for (const upload of added) {
    const rival = queue.latest.get(placeOf(upload));
    if (!rival || rival.chosenMs <= chosenMs) queue.latest.set(placeOf(upload), upload);
  }
  // One that is being sent runs to its end: the server could still store an aborted request, and do so after the later file.
  for (const upload of having("waiting", "exists", "failed")) supersede(queue, upload);
  queue.waiting = queue.waiting.filter(({ state }) => state === "waiting");
  start(added.filter(({ state }) => state === "waiting"));
}

/** Gives up an upload if a later file has its place. @param {Queue} queue @param {Upload} upload */
function supersede({ latest }, upload) {
  if (latest.get(placeOf(upload)) === upload) return;
  upload.state = "superseded";
  upload.problem = "Not uploaded, because you chose another file of this name later.";
}

export const unfinishedUploads = () => having("waiting", "sending", "exists", "failed").length;

/** Resolves when the unfinished uploads have been aborted on the server. */
export async function cancelUploads() {
  const { cancelled, running } = queue;
  queue = emptyQueue();
  cancelled.abort();
  draw();
  await Promise.all(running);
}

/** @param {Upload[]} uploads */
function start(uploads) {
  for (const upload of uploads) queue.waiting.push(Object.assign(upload, { state: "waiting", sentBytes: 0, problem: undefined }));
  const { running } = queue;
  queue.start = { ms: performance.now(), bytes: sum(queue.uploads.map(({ sentBytes }) => sentBytes)) };
  while (running.size < FILES_AT_ONCE) {
    const worker = work(queue).then(() => {
      running.delete(worker);
      draw();
      if (running.size === 0) finished?.();
    });
    running.add(worker);
  }
  draw();
}

/** @param {Queue} queue */
async function work(queue) {
  while (!queue.cancelled.signal.aborted) {
    // A file whose place is busy is left to the worker that is sending there.
    const index = queue.waiting.findIndex((upload) => !queue.busy.has(placeOf(upload)));
    const [upload] = index < 0 ? [] : queue.waiting.splice(index, 1);
    if (!upload) return;
    queue.busy.add(placeOf(upload));
    await send(upload, queue.cancelled.signal);
    queue.busy.delete(placeOf(upload));
    if (upload.state !== "done") supersede(queue, upload);
  }
}

/** @param {Upload} upload @param {AbortSignal} signal */
async function send(upload, signal) {
  upload.state = "sending";
  try {
    const found = await sendFile(upload, signal);
    // An empty folder that exists is no conflict.
    const isDone = !found || upload.key.endsWith("/");
    Object.assign(upload, isDone ? { state: "done" } : { found, problem: await conflictOf(upload), state: "exists" });
  } catch (error) {
    Object.assign(upload, { state: "failed", problem: reason(error) + (upload.mayBeStored ? ` ${MAY_BE_STORED}` : "") });
  }
}

/** @param {Upload} upload */
async function conflictOf({ bucket, replaces, mayBeStored }) {
  const versioning = await s3.versioning(bucket).catch(() => null);
  const loss = `${versioning === null ? "Unless the bucket keeps versions" : "Without versioning"}, replacing it cannot be undone.`;
  const effect = versioning === "Enabled" ? "The bucket keeps what you replace as an old version." : loss;
  if (mayBeStored) return `An answer was lost, and the object of this name could not be confirmed to be your file. ${effect}`;
  return `${replaces ? "The object has changed since you were asked." : "Exists already."} ${effect}`;
}

/** @param {Upload["state"][]} states */
const having = (...states) => queue.uploads.filter(({ state }) => states.includes(state));

function draw() {
  if (queue.uploads.length === 0) return fill(uploadPanel);
  const isBusy = queue.running.size > 0;
  const title = `Uploaded ${number(having("done").length)} of ${count(queue.uploads.length, "file")}`;
  const [failed, skipped] = [having("failed"), having("skipped")];
  // The latest folder comes first, so that the button in sight is not that of a conflict which was left open earlier.
  const folders = Map.groupBy(having("exists").toReversed(), ({ bucket, prefix }) => `${bucket}/${prefix}`);
  const others = [...having("sending"), ...failed, ...having("superseded")];
  const actions = [
    isBusy && button("Cancel uploads", cancelUploads),
    failed.length > 0 && button(`Retry ${count(failed.length, "file")}`, () => start(having("failed"))),
  ];
  const heading = div("row", element("h3", {}, title), skipped.length > 0 && small(`${number(skipped.length)} skipped`));
  const header = div("spread", heading, !isBusy && iconButton("close", "Dismiss", cancelUploads));
  // Empty parts keep their places, so that `update` leaves the parts below them alone.
  const parts = [div("stack", isBusy && progress()), list(others), div("stack", actions.some(Boolean) && div("row", actions))];
  const groups = [...folders].map(([folder, uploads]) => conflicts(folder, uploads.toReversed()));
  update(uploadPanel, header, parts, groups);
}

/** @param {string} folder With its bucket. @param {Upload[]} uploads */
function conflicts(folder, uploads) {
  function replace() {
    const open = uploads.filter(({ state }) => state === "exists");
    for (const upload of open) upload.replaces = upload.found;
    start(open);
  }
  const choice = button(`Replace ${count(uploads.length, "object")}`, replace, "danger");
  const properties = { className: "tight conflicts", role: "group", ariaLabel: `Conflicts in ${folder}` };
  return element("div", properties, list(uploads), div("row", choice, small("in ", literal(folder))));
}

/** @param {Upload[]} uploads */
function list(uploads) {
  const unlisted = uploads.length - LISTED_MAX;
  const rest = unlisted > 0 && element("li", {}, `and ${number(unlisted)} more`);
  return element("ul", "stack", uploads.slice(0, LISTED_MAX).map(line), rest);
}

/** @param {Upload} upload */
function line(upload) {
  const isOpen = () => ["exists", "failed"].includes(upload.state);
  function skip() {
    if (isOpen()) upload.state = "skipped";
    draw();
  }
  // `update` keeps what looks the same, with its listeners. The id tells the button from that of an earlier file of this name.
  const choice = isOpen() && Object.assign(button("Skip", skip, "quiet"), { id: upload.id });
  return element("li", {}, div("tight", literal(placeOf(upload)), upload.problem && small(upload.problem)), choice);
}

function progress() {
  const counted = having("waiting", "sending", "done");
  const [sent, total] = [sum(counted.map(({ sentBytes }) => sentBytes)), sum(counted.map(({ file }) => file.size))];
  const rate = (1000 * (sent - queue.start.bytes)) / (performance.now() - queue.start.ms);
  const left = rate > 0 && sent < total && small(`${duration((total - sent) / rate)} left`);
  return div("tight", bar("Uploaded", sent / total), div("spread", small(`${size(sent)} of ${size(total)}`), left));
}

/** All files and empty folders of a drop, named by their paths within it. @param {DataTransfer} dropped */
export async function droppedFiles(dropped) {
  /** @type {NamedFile[]} */
  const files = [];
  const entries = [...dropped.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
  for (const entry of entries) {
    if (entry.isFile) {
      const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject));
      files.push({ name: entry.fullPath.slice(1), file });
      continue;
    }
    // A reader returns a folder in batches. The outer loop reaches what is appended here.
    const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
    /** @returns {Promise<FileSystemEntry[]>} */
    const read = () => new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    const known = entries.length;
    for (let batch = await read(); batch.length > 0; batch = await read()) entries.push(...batch);
    if (entries.length === known) files.push({ name: `${entry.fullPath.slice(1)}/`, file: new File([], entry.name) });
  }
  return files;
}

// After a press of Replace, that of another folder can move under the pointer, where the second half of a double click would hit it.
uploadPanel.addEventListener(
  "click",
  (event) => event.detail > 1 && event.target instanceof Element && event.target.matches(".danger") && event.stopPropagation(),
  { capture: true },
);
setInterval(() => queue.running.size > 0 && draw(), 400);
addEventListener("beforeunload", (event) => {
  if (queue.running.size > 0) event.preventDefault();
});
