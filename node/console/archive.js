// Downloads a folder as one ZIP archive.
// Always holds: a file in the archive is one whole version. An archive that lacks an object says so in a file of its own.

/** @import { Preview, Run, Step } from "./bulk.js" */
/** @import { Entry } from "./s3.js" */
import { Refusal, retried } from "./api.js";
import { named, propose } from "./bulk.js";
import { paragraph, small } from "./dom.js";
import { count, reason, size } from "./format.js";
import { save } from "./links.js";
import * as s3 from "./s3.js";
import { isSafeName, Spool, Zip } from "./zip.js";

const PIECE_BYTES = 8 << 20;
/** A larger archive is written straight to a file, which only some browsers allow. */
const SPOOLED_BYTES_MAX = 1 << 30;
/** The headers of a file with a long name. */
const OVERHEAD_BYTES = 400;

/** @param {string} bucket @param {string} prefix */
export function askToDownload(bucket, prefix) {
  const last = prefix.split("/").at(-2) ?? "";
  const top = isSafeName(last) ? last : bucket;
  const spool = new Spool();
  let [zip, expected] = [new Zip(spool), 0];
  /** @type {FileSystemWritableFileStream | undefined} */
  let file;
  /** The added files whose names begin the latest name. Keys come in order, so no other file can be in a later folder's way. @type {string[]} */
  let stems = [];

  /** @param {Preview} preview */
  async function begin({ all }) {
    expected = all.count;
    if (all.bytes + all.count * OVERHEAD_BYTES <= SPOOLED_BYTES_MAX) return;
    const pick = Reflect.get(window, "showSaveFilePicker");
    const advice = "Use Chrome or Edge over HTTPS, or an S3 client: `aws s3 sync`.";
    if (!pick) throw new Error(`This browser can save archives of up to ${size(SPOOLED_BYTES_MAX)}. ${advice}`);
    file = await (await pick({ suggestedName: `${top}.zip` })).createWritable();
    if (file) zip = new Zip(file);
  }

  /** @param {Step} step @param {Run} run */
  async function add({ entry }, run) {
    const name = `${top}/${entry.key.slice(prefix.length)}`;
    if (!isSafeName(name) || (name.endsWith("/") && entry.bytes > 0)) throw new Error("A file cannot have its name. Download it alone.");
    stems = stems.filter((stem) => name.startsWith(stem));
    if (stems.some((stem) => name.startsWith(`${stem}/`)))
      throw new Error("A file has the name of its folder. Download that folder alone.");
    const first = entry.bytes ? await fetchPiece(bucket, entry, 0, run.signal) : new Uint8Array();
    async function* pieces() {
      for (let start = 0; start < entry.bytes; start += PIECE_BYTES) {
        const piece = start ? await fetchPiece(bucket, entry, start, run.signal) : first;
        run.bytes += piece.length;
        yield piece;
      }
    }
    await zip.add(name, new Date(entry.modified), entry.bytes, pieces()).catch((error) => {
      if (!run.signal.aborted) run.obstacle = reason(error);
      throw error;
    });
    if (!name.endsWith("/")) stems.push(name);
  }

  /** @param {Run} run */
  async function end(run) {
    try {
      if (run.obstacle) throw new Error(run.obstacle);
      if (run.done < expected || run.uncounted) {
        const failed = run.failures.map(({ entry, why }) => `${JSON.stringify(entry.key)}: ${why}\n`);
        const note = new TextEncoder().encode(
          `This archive lacks objects that failed, or that changed while it was made.\n${failed.join("")}`,
        );
        await zip.add(`${top}.incomplete.txt`, new Date(), note.length, [note]);
      }
      await zip.finish();
      await (file ? file.close() : save(`${top}.zip`, spool.blob()));
    } catch (error) {
      Object.assign(run, { done: 0, obstacle: `No archive was saved. ${reason(error)}` });
      await file?.abort();
    }
  }

  return propose({
    past: "Downloaded",
    noun: "object",
    async *steps(signal) {
      for await (const entry of s3.walk(bucket, { prefix }, signal)) yield { kind: "object", entry };
    },
    idle: () => "There is no current object here.",
    question: ({ all }) => ({
      title: `Download ${count(all.count, "object")}?`,
      content: [paragraph(`${size(all.bytes)} in one ZIP archive:`), named(all), small("It has no metadata, tags or old versions.")],
      verb: "Download",
    }),
    begin,
    act: (batch, run) => run.each(batch, (step) => add(step, run), 1),
    end,
  });
}

/** @param {string} bucket @param {Entry} entry @param {number} start @param {AbortSignal} signal */
function fetchPiece(bucket, { key, etag }, start, signal) {
  const headers = { range: `bytes=${start}-${start + PIECE_BYTES - 1}`, "if-match": etag };
  async function attempt() {
    const response = await s3.request("GET", bucket, { key }, { headers, signal: AbortSignal.any([signal, AbortSignal.timeout(600_000)]) });
    const body = await response.arrayBuffer().catch(() => null);
    if (!body) throw new Refusal(0);
    return new Uint8Array(body);
  }
  return retried(attempt, signal).catch((error) => {
    signal.throwIfAborted();
    throw error.status === 412 ? new Error("It was replaced after it was listed.") : error;
  });
}
