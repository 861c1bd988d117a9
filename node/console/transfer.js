// Sends one file. Always holds: the file is never read into memory, and it replaces only the object that `replaces` names.

import { isUnanswered, Refusal, resumption, retried, token, tolerate } from "./api.js";
import * as s3 from "./s3.js";
import * as xml from "./xml.js";

const PART_BYTES = 16 << 20;
const PARTS_MAX = 10_000;
const PARTS_AT_ONCE = 2;
const STALL_MS_MAX = 120_000;
const COMPARE_MS_MAX = 600_000;

/** Stands for the ETag of an object that the caller cannot read. */
const UNREADABLE = "unreadable";

/**
 * `mayBeStored` is set once the answer to a request that stores the file was lost.
 * @typedef {{bucket: string, key: string, file: File, replaces?: string, sentBytes: number, mayBeStored?: boolean}} Transfer
 */

/**
 * Returns null once the file is stored. If an object is in the way, it returns the value of `replaces` that would replace that object.
 * @param {Transfer} transfer @param {AbortSignal} signal
 */
export async function sendFile(transfer, signal) {
  const { bucket, key, replaces } = transfer;
  const head = () => s3.request("HEAD", bucket, { key }).catch(tolerate(400, 403, 404));
  const fetchEtag = async () => (await retried(head, signal))?.headers.get("etag");
  const etag = await fetchEtag();
  if (etag && etag !== replaces) return (await isStored(transfer, signal)) ? null : etag;
  // The server judges the condition again when it stores the file, which may be hours from now.
  /** @type {Record<string, string>} */
  const condition = etag ? { "if-match": etag } : replaces === UNREADABLE ? {} : { "if-none-match": "*" };
  const isRefused = (await write(transfer, condition, signal).catch(tolerate(412))) === null;
  return isRefused && !(await isStored(transfer, signal)) ? ((await fetchEtag()) ?? UNREADABLE) : null;
}

/** After a lost answer, the object in the way may be this file. False unless its bytes prove that. @param {Transfer} transfer @param {AbortSignal} signal */
async function isStored({ bucket, key, file, mayBeStored }, signal) {
  async function compare() {
    const { body } = await s3.request("GET", bucket, { key }, { signal: AbortSignal.any([signal, AbortSignal.timeout(COMPARE_MS_MAX)]) });
    const reader = body?.getReader();
    for (let start = 0; reader;) {
      const { done, value } = await reader.read();
      if (done) return start === file.size;
      const own = new Uint8Array(await file.slice(start, start + value.length).arrayBuffer());
      if (!value.every((byte, place) => byte === own[place])) break;
      start += value.length;
    }
    await reader?.cancel();
    return false;
  }
  return Boolean(mayBeStored) && (await compare().catch(() => false));
}

/** @param {Transfer} transfer @param {Record<string, string>} condition @param {AbortSignal} signal */
async function write(transfer, condition, signal) {
  const { bucket, key, file } = transfer;
  const headers = { "content-type": file.type || "application/octet-stream" };
  /** @param {unknown} error */
  function noteLoss(error) {
    transfer.mayBeStored ||= isUnanswered(error);
    throw error;
  }
  if (file.size <= PART_BYTES) {
    // After a lost answer, the retry would otherwise find its own object in the way.
    const conditional = { ...headers, ...condition, ...s3.invocation() };
    await retried(() => put(transfer, { key }, file, conditional, signal).catch(noteLoss), signal);
    return;
  }
  const begun = await retried(() => s3.request("POST", bucket, { key, uploads: "" }, { headers }).then(s3.result), signal);
  const upload = { key, uploadId: xml.text(begun, "UploadId") };
  const failed = new AbortController();
  try {
    const parts = await sendParts(transfer, upload, AbortSignal.any([signal, failed.signal]));
    const body = xml.serialize(xml.tag("CompleteMultipartUpload", ...parts));
    await retried(() => s3.request("POST", bucket, upload, { body, headers: condition }).then(s3.result, noteLoss), signal);
  } catch (error) {
    failed.abort();
    // The first failure is the one to report.
    await s3.request("DELETE", bucket, upload).catch(() => null);
    throw error;
  }
}

/** @param {Transfer} transfer @param {s3.Query} upload @param {AbortSignal} signal */
async function sendParts(transfer, upload, signal) {
  const { file } = transfer;
  const partBytes = PART_BYTES * Math.ceil(file.size / PART_BYTES / PARTS_MAX);
  /** @type {Element[]} */
  const parts = [];
  let next = 0;
  async function work() {
    while (next * partBytes < file.size) {
      const index = next++;
      const [partNumber, body] = [`${index + 1}`, file.slice(index * partBytes, (index + 1) * partBytes)];
      const etag = await retried(() => put(transfer, { ...upload, partNumber }, body, {}, signal), signal);
      parts[index] = xml.tag("Part", xml.tag("PartNumber", partNumber), xml.tag("ETag", etag));
    }
  }
  await Promise.all(Array.from({ length: PARTS_AT_ONCE }, work));
  return parts;
}

/**
 * Returns the ETag. It uses XMLHttpRequest because `fetch` reports no progress of a request body.
 * @param {Transfer} transfer @param {s3.Query} query @param {Blob} body @param {Record<string, string>} headers @param {AbortSignal} signal
 * @returns {Promise<string>}
 */
async function put(transfer, query, body, headers, signal) {
  const isResumed = resumption();
  const request = new XMLHttpRequest();
  const abort = () => request.abort();
  let [counted, stall] = [0, window.setTimeout(abort, STALL_MS_MAX)];
  request.open("PUT", s3.url(transfer.bucket, query));
  for (const [name, value] of Object.entries({ ...headers, [s3.CACHE_CONTROL]: "none", authorization: `Bearer ${token()}` }))
    request.setRequestHeader(name, value);
  request.upload.onprogress = ({ loaded }) => {
    transfer.sentBytes += loaded - counted;
    counted = loaded;
    clearTimeout(stall);
    stall = window.setTimeout(abort, STALL_MS_MAX);
  };
  signal.addEventListener("abort", abort);
  await new Promise((ended) => {
    request.onloadend = ended;
    request.send(body);
  });
  clearTimeout(stall);
  signal.removeEventListener("abort", abort);
  if (request.status === 200) return request.getResponseHeader("etag") ?? "";
  transfer.sentBytes -= counted;
  if (request.status === 401 && (await isResumed()) && !signal.aborted) return put(transfer, query, body, headers, signal);
  // A file that was changed or removed fails like a lost connection. Reading it throws the real reason.
  await body.slice(0, 1).arrayBuffer();
  throw new Refusal(request.status, request.responseText);
}
