// S3 requests through the admin port. Always holds: a key travels in the query, because browsers rewrite `a/../b` in a path.

import { PAGE_ITEMS, path, Refusal, retried, send, tolerate } from "./api.js";
import { crc32 } from "./crc32.js";
import * as xml from "./xml.js";

/** @typedef {Record<string, string | undefined>} Query */
/** @typedef {{key: string, versionId?: string}} Target */
/**
 * A row of a listing. An upload's `modified` is when it began.
 * @typedef {Target & {kind: "folder" | "object" | "marker" | "upload", bytes: number, modified: string, latest: boolean, etag: string,
 *   uploadId?: string}} Entry
 * @typedef {{prefix: string, cursor?: string, delimiter?: string, versions?: boolean, uploads?: boolean, limit?: number}} Listing
 */

/** The browser adds a `Cache-Control` of its own to some requests. This header says which one an object is to have. */
export const CACHE_CONTROL = "x-keepstone-cache-control";
/** @type {Record<string, number>} */
const STATUSES = { AccessDenied: 403, PreconditionFailed: 412, InternalError: 500, ServiceUnavailable: 503, SlowDown: 503 };
/** @type {Record<string, Entry["kind"]>} */
const KINDS = { CommonPrefixes: "folder", DeleteMarker: "marker", Upload: "upload" };

/** @param {string} bucket @param {Query} query */
export function url(bucket, query) {
  const pairs = Object.entries(query).flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`]));
  return path`s3/${bucket}` + (pairs.length ? `?${pairs.join("&")}` : "");
}

/** @param {string} method @param {string} bucket @param {Query} query @param {RequestInit} more */
export function request(method, bucket, query = {}, more = {}) {
  const headers = new Headers(more.headers);
  headers.set(CACHE_CONTROL, headers.get("cache-control") ?? "none");
  return send(url(bucket, query), { method, ...more, headers });
}

/** A header by which the node knows a request that is sent again, by the console, the browser or a proxy. */
export const invocation = () => ({ "amz-sdk-invocation-id": crypto.getRandomValues(new Uint32Array(4)).join("-") });

/** The document of an answer. A long operation reports its failure there, after status 200. @param {Response} response */
export async function result(response) {
  const body = (await response.text()).trim();
  const root = xml.parse(body);
  if (root.localName === "Error") throw new Refusal(500, body);
  return root;
}

/** @param {unknown} error */
export const isNoBucket = (error) => error instanceof Refusal && error.code === "NoSuchBucket";

/** Null if it is not set. Throws if the bucket does not exist. @param {string} bucket @param {Query} query */
export const setting = (bucket, query) =>
  request("GET", bucket, query).then(result, (error) => (isNoBucket(error) ? Promise.reject(error) : tolerate(404)(error)));

/** Without a document, the setting is removed. @param {string} bucket @param {string} name @param {Element | null} root */
export const putSetting = (bucket, name, root) =>
  root ? request("PUT", bucket, { [name]: "" }, checksummed(root)) : request("DELETE", bucket, { [name]: "" });

/** "Enabled", "Suspended", or empty if it was never set. @param {string} bucket */
export const versioning = async (bucket) => xml.text(await setting(bucket, { versioning: "" }), "Status");

/** For work whose preview has promised that versions stay. @param {string} bucket @param {AbortSignal} signal */
export async function requireStillVersioned(bucket, signal) {
  if ((await retried(() => versioning(bucket), signal)) !== "Enabled") throw new Error(`Versioning of ${bucket} was suspended meanwhile.`);
}

/** A request body with the digest that S3 demands of some documents. @param {Element} root */
export function checksummed(root, headers = {}) {
  const body = new TextEncoder().encode(xml.serialize(root));
  const crc = crc32(body);
  const digest = btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (crc >>> shift) & 255)));
  return { body, headers: { "x-amz-checksum-crc32": digest, ...headers } };
}

/** @param {Element} parent @param {string} selector */
const decoded = (parent, selector) => decodeURIComponent(xml.text(parent, selector).replaceAll("+", " "));

/**
 * One page of a listing: folders, and then keys in the order of their bytes, each with its newest version first.
 * `next` is the following page's cursor, or empty.
 * @param {string} bucket @param {Listing} listing
 */
export async function list(bucket, { prefix, cursor, delimiter, versions, uploads, limit = PAGE_ITEMS }) {
  const kind = uploads ? { uploads: "" } : versions ? { versions: "" } : { "list-type": "2" };
  const most = { [uploads ? "max-uploads" : "max-keys"]: `${limit}` };
  const query = { ...kind, prefix, delimiter, "encoding-type": "url", ...most, ...JSON.parse(cursor || "{}") };
  const page = await result(await request("GET", bucket, query));
  const next = {
    "continuation-token": xml.text(page, "NextContinuationToken") || undefined,
    "key-marker": decoded(page, "NextKeyMarker") || undefined,
    "version-id-marker": xml.text(page, "NextVersionIdMarker") || undefined,
    "upload-id-marker": xml.text(page, "NextUploadIdMarker") || undefined,
  };
  const entries = [...xml.all(page, "CommonPrefixes"), ...xml.all(page, "Contents, Version, DeleteMarker, Upload")].map(entry);
  return { entries, next: xml.text(page, "IsTruncated") === "true" ? JSON.stringify(next) : "" };
}

/** A whole listing, with one page in memory at a time. @param {string} bucket @param {Listing} listing @param {AbortSignal} signal */
export async function* walk(bucket, listing, signal) {
  let cursor = "";
  do {
    const page = await retried(() => list(bucket, { limit: 1000, ...listing, cursor }), signal);
    yield* page.entries;
    cursor = page.next;
  } while (cursor);
}

/** Whether `a` is listed before `b`. JavaScript's own order differs beyond U+FFFF. @param {string} a @param {string} b */
export function precedes(a, b) {
  let place = 0;
  while (place < a.length && a[place] === b[place]) place++;
  return (a.codePointAt(place) ?? -1) < (b.codePointAt(place) ?? -1);
}

/** @param {Element} row @returns {Entry} */
function entry(row) {
  return {
    kind: KINDS[row.localName] ?? "object",
    key: decoded(row, "Key, Prefix"),
    versionId: xml.text(row, "VersionId") || undefined,
    bytes: Number(xml.text(row, "Size")),
    modified: xml.text(row, "LastModified, Initiated"),
    etag: xml.text(row, "ETag"),
    uploadId: xml.text(row, "UploadId") || undefined,
    latest: xml.text(row, "IsLatest") !== "false",
  };
}

/** One page of the versions of exactly this key, newest first. @param {string} bucket @param {string} key */
export async function versions(bucket, key, cursor = "", limit = PAGE_ITEMS) {
  const page = await list(bucket, { prefix: key, versions: true, cursor, limit });
  const entries = page.entries.filter((entry) => entry.key === key);
  return { entries, next: entries.length === page.entries.length ? page.next : "" };
}

/**
 * Deletes up to 1000 targets, and returns those that stay. One with an `etag` goes only if that is the current version's.
 * @template {Target & {etag?: string}} Chosen
 * @param {string} bucket @param {Chosen[]} targets @returns {Promise<Map<Chosen, Refusal>>}
 */
export async function remove(bucket, targets) {
  const refused = new Map();
  // XML cannot carry most of these characters, and parsers may change the others.
  const isOdd = (/** @type {Target} */ { key }) => /[\p{Cc}\u2028\ufffe\uffff]/u.test(key);
  for (const target of targets.filter(isOdd)) {
    const { key, versionId, etag } = target;
    await request("DELETE", bucket, { key, versionId }, { headers: etag ? { "if-match": etag } : {} }).catch((error) => {
      if (![400, 403, 404, 412].includes(error.status)) throw error;
      if (error.status !== 404) refused.set(target, error);
    });
  }
  const batch = targets.filter((target) => !isOdd(target));
  if (batch.length === 0) return refused;
  const objects = batch.map(({ key, versionId, etag }) =>
    xml.tag("Object", xml.tag("Key", key), versionId ? xml.tag("VersionId", versionId) : "", etag ? xml.tag("ETag", etag) : ""),
  );
  const answer = await result(await request("POST", bucket, { delete: "" }, checksummed(xml.tag("Delete", ...objects))));
  const outcomes = new Map(xml.all(answer, "Deleted, Error").map((row) => [`${xml.text(row, "VersionId")} ${xml.text(row, "Key")}`, row]));
  for (const target of batch) {
    const row = outcomes.get(`${target.versionId ?? ""} ${target.key}`) ?? null;
    const code = xml.text(row, "Code");
    if (row && (!code || code === "NoSuchKey")) continue;
    const message = xml.text(row, "Message") || code || "The answer does not say that it was deleted.";
    refused.set(target, Object.assign(new Refusal(STATUSES[code] ?? 400), { message }));
  }
  return refused;
}
