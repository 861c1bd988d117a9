// S3 requests through the admin port. Always holds: a key travels in the query, because browsers rewrite `a/../b` in a path.

import { PAGE_ITEMS, path, Refusal, send, tolerate } from "./api.js";
import * as xml from "./xml.js";

/** @typedef {Record<string, string | undefined>} Query */
/** @typedef {{key: string, versionId?: string}} Target */
/** @typedef {Target & {kind: "folder" | "object" | "marker", bytes: number, modified: string, latest: boolean}} Entry */

/** @param {string} bucket @param {Query} query */
export function url(bucket, query) {
  const pairs = Object.entries(query).flatMap(([name, value]) => (value === undefined ? [] : [`${name}=${encodeURIComponent(value)}`]));
  return path`s3/${bucket}` + (pairs.length ? `?${pairs.join("&")}` : "");
}

/** @param {string} method @param {string} bucket @param {Query} query @param {RequestInit} more */
export const request = (method, bucket, query = {}, more = {}) => send(url(bucket, query), { method, ...more });

/** The document of an answer. A long operation reports its failure there, after status 200. @param {Response} response */
export async function result(response) {
  const body = (await response.text()).trim();
  const root = xml.parse(body);
  if (root.localName === "Error") throw new Refusal(500, body);
  return root;
}

/** Null if it is not set. @param {string} bucket @param {Query} query */
export const setting = (bucket, query) => request("GET", bucket, query).then(result, tolerate(404));

/** A request body with the digest that S3 demands of some documents. @param {Element} root */
export function checksummed(root, headers = {}) {
  const body = new TextEncoder().encode(xml.serialize(root));
  let crc = ~0;
  for (const byte of body) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  }
  const digest = btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (~crc >>> shift) & 255)));
  return { body, headers: { "x-amz-checksum-crc32": digest, ...headers } };
}

/** @param {Element} parent @param {string} selector */
const decoded = (parent, selector) => decodeURIComponent(xml.text(parent, selector).replaceAll("+", " "));

/**
 * One page of a listing, folders first. `next` is the following page's cursor, or empty.
 * @param {string} bucket @param {{prefix: string, cursor?: string, delimiter?: string, versions?: boolean, limit?: number}} listing
 */
export async function list(bucket, { prefix, cursor, delimiter, versions, limit = PAGE_ITEMS }) {
  const kind = versions ? { versions: "" } : { "list-type": "2" };
  const query = { ...kind, prefix, delimiter, "encoding-type": "url", "max-keys": `${limit}`, ...JSON.parse(cursor || "{}") };
  const page = await result(await request("GET", bucket, query));
  const next = versions
    ? { "key-marker": decoded(page, "NextKeyMarker"), "version-id-marker": xml.text(page, "NextVersionIdMarker") || undefined }
    : { "continuation-token": xml.text(page, "NextContinuationToken") };
  const rows = xml.all(page, "Contents, Version, DeleteMarker").map(entry);
  const entries = [...xml.all(page, "CommonPrefixes").map(entry), ...rows.sort(byKeyThenNewest)];
  return { entries, next: xml.text(page, "IsTruncated") === "true" ? JSON.stringify(next) : "" };
}

/** A listing may have its delete markers apart from its versions. @param {Entry} a @param {Entry} b */
function byKeyThenNewest(a, b) {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1;
  return Number(b.latest) - Number(a.latest) || b.modified.localeCompare(a.modified);
}

/** @param {Element} row @returns {Entry} */
function entry(row) {
  return {
    kind: row.matches("CommonPrefixes") ? "folder" : row.matches("DeleteMarker") ? "marker" : "object",
    key: decoded(row, "Key, Prefix"),
    versionId: xml.text(row, "VersionId") || undefined,
    bytes: Number(xml.text(row, "Size")),
    modified: xml.text(row, "LastModified"),
    latest: xml.text(row, "IsLatest") !== "false",
  };
}

/** One page of the versions of exactly this key, newest first. @param {string} bucket @param {string} key */
export async function versions(bucket, key, cursor = "", limit = PAGE_ITEMS) {
  const page = await list(bucket, { prefix: key, versions: true, cursor, limit });
  const entries = page.entries.filter((entry) => entry.key === key);
  return { entries, next: entries.length === page.entries.length ? page.next : "" };
}

/** Deletes up to 1000 targets. Throws if one of them stays. @param {string} bucket @param {Target[]} targets */
export async function remove(bucket, targets) {
  const batch = [];
  for (const { key, versionId } of targets) {
    // XML cannot carry most of these characters, and parsers may change the others.
    if (/[\p{Cc}\u2028\ufffe\uffff]/u.test(key)) await request("DELETE", bucket, { key, versionId });
    else batch.push(xml.tag("Object", xml.tag("Key", key), versionId ? xml.tag("VersionId", versionId) : ""));
  }
  if (batch.length === 0) return;
  const answer = await result(await request("POST", bucket, { delete: "" }, checksummed(xml.tag("Delete", ...batch))));
  const failed = xml.all(answer, "Error").length;
  if (failed) throw new Error(`${failed} could not be deleted, such as “${xml.text(answer, "Error Key")}”: ${xml.text(answer, "Message")}`);
}
