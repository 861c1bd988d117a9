// The queue of uploads and its panel, which outlast a change of screen. Always holds: a file counts as uploaded only once it is acknowledged.

import { Refusal } from "./api.js";
import { div, element, fill, literal, small, update } from "./dom.js";
import { count, duration, number, reason, size, sum } from "./format.js";
import { sendFile } from "./transfer.js";
import { bar, button, iconButton } from "./widgets.js";

/** With their parts, they leave two of a browser's six connections to the screens. */
const FILES_AT_ONCE = 2;
const LISTED_MAX = 50;

/** @typedef {import("./transfer.js").Transfer & {state: "waiting" | "sending" | "done" | "exists" | "failed", problem?: string}} Upload */
/** @typedef {{name: string, file: File}} NamedFile */

const emptyQueue = () => ({
  uploads: /** @type {Upload[]} */ ([]),
  waiting: /** @type {Upload[]} */ ([]),
  running: /** @type {Set<Promise<void>>} */ (new Set()),
  cancelled: new AbortController(),
  start: { ms: 0, bytes: 0 },
});
let queue = emptyQueue();
/** @type {(() => unknown) | undefined} */
let finished;

export const uploadPanel = element("section", { className: "uploads card stack", ariaLabel: "Uploads" });

/** Sets the one function that is called when the queue runs empty. @param {() => unknown} listener */
export function whenUploaded(listener) {
  finished = listener;
}

/** @param {string} bucket @param {string} prefix @param {NamedFile[]} files */
export function enqueue(bucket, prefix, files) {
  if (queue.uploads.every(({ state }) => state === "done")) queue = emptyQueue();
  /** @type {Upload[]} */
  const added = files.map(({ name, file }) => ({ bucket, key: prefix + name, file, replace: false, sentBytes: 0, state: "waiting" }));
  queue.uploads = queue.uploads.concat(added);
  start(added);
}

export const unfinishedUploads = () => queue.uploads.length - having("done").length;

/** Resolves when the unfinished uploads have been aborted on the server. */
export async function cancelUploads() {
  const { cancelled, running } = queue;
  queue = emptyQueue();
  cancelled.abort();
  draw();
  await Promise.all(running);
}

/** @param {Upload[]} uploads */
function start(uploads, change = {}) {
  for (const upload of uploads) queue.waiting.push(Object.assign(upload, { state: "waiting", sentBytes: 0, problem: undefined }, change));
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

/** @param {typeof queue} queue */
async function work({ waiting, cancelled: { signal } }) {
  for (let upload = waiting.shift(); upload && !signal.aborted; upload = waiting.shift()) {
    upload.state = "sending";
    try {
      await sendFile(upload, signal);
      upload.state = "done";
    } catch (error) {
      upload.state = error instanceof Refusal && error.status === 412 ? "exists" : "failed";
      upload.problem = upload.state === "exists" ? "Exists already. Without versioning, replacing it cannot be undone." : reason(error);
    }
  }
}

/** @param {Upload["state"][]} states */
const having = (...states) => queue.uploads.filter(({ state }) => states.includes(state));

function draw() {
  if (queue.uploads.length === 0) return fill(uploadPanel);
  const isBusy = queue.running.size > 0;
  const title = `Uploaded ${number(having("done").length)} of ${count(queue.uploads.length, "file")}`;
  const [existing, failed] = [having("exists"), having("failed")];
  const listed = [...having("sending"), ...failed, ...existing].slice(0, LISTED_MAX);
  const lines = listed.map(({ key, problem }) => element("li", "tight", literal(key), problem && small(problem)));
  const actions = [
    isBusy && button("Cancel uploads", cancelUploads),
    existing.length > 0 &&
      button(`Replace ${count(existing.length, "object")}`, () => start(having("exists"), { replace: true }), "danger"),
    failed.length > 0 && button(`Retry ${count(failed.length, "file")}`, () => start(having("failed"))),
  ];
  const header = div("spread", element("h3", {}, title), !isBusy && iconButton("close", "Dismiss", cancelUploads));
  update(uploadPanel, header, isBusy && progress(), element("ul", "stack", lines), actions.some(Boolean) && div("row", actions));
}

function progress() {
  const counted = having("waiting", "sending", "done");
  const [sent, total] = [sum(counted.map(({ sentBytes }) => sentBytes)), sum(counted.map(({ file }) => file.size))];
  const rate = (1000 * (sent - queue.start.bytes)) / (performance.now() - queue.start.ms);
  const left = rate > 0 && sent < total && small(`${duration((total - sent) / rate)} left`);
  return div("tight", bar("Uploaded", sent / total), div("spread", small(`${size(sent)} of ${size(total)}`), left));
}

/** All files of a drop, named by their paths within it. @param {DataTransfer} dropped */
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
    for (let batch = await read(); batch.length > 0; batch = await read()) entries.push(...batch);
  }
  return files;
}

setInterval(() => queue.running.size > 0 && draw(), 400);
addEventListener("beforeunload", (event) => {
  if (queue.running.size > 0) event.preventDefault();
});
