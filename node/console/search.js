// The orders and the search that S3 does not have. They read the folder's whole listing, a limited stretch for each page.

/** @import { Entry, Listing } from "./s3.js" */
import { PAGE_ITEMS } from "./api.js";
import * as s3 from "./s3.js";

/** Pages of 1000 keys that are read for one page on the screen. */
const SCANNED_PAGES_MAX = 20;

/** @type {Record<string, (a: Entry, b: Entry) => number>} */
const ORDERS = { newest: (a, b) => b.modified.localeCompare(a.modified), largest: (a, b) => b.bytes - a.bytes };

/**
 * Keys at any depth below the prefix that contain `text`, in any case. A page ends early after a long stretch without a match.
 * @param {string} bucket @param {Listing} listing @param {string} text
 */
export async function findAnywhere(bucket, listing, text) {
  /** @type {Entry[]} */
  const entries = [];
  let next = listing.cursor ?? "";
  for (let pages = 0; pages === 0 || (next && pages < SCANNED_PAGES_MAX && entries.length < PAGE_ITEMS); pages++) {
    const page = await s3.list(bucket, { ...listing, delimiter: undefined, cursor: next, limit: 1000 });
    entries.push(...page.entries.filter(({ key }) => key.slice(listing.prefix.length).toLowerCase().includes(text.toLowerCase())));
    next = page.next;
  }
  return { entries, next };
}

/** One page in another order than by name. Its cursor is a place. @param {string} bucket @param {Listing} listing @param {string} order */
export async function listInOrder(bucket, listing, order) {
  /** @type {Entry[]} */
  const all = [];
  for (let [pages, cursor] = [0, ""]; pages === 0 || cursor; pages++) {
    if (pages === SCANNED_PAGES_MAX) throw new Error("This folder has too many keys to sort. Order it by name, or find by prefix first.");
    const page = await s3.list(bucket, { ...listing, cursor, limit: 1000 });
    all.push(...page.entries);
    cursor = page.next;
  }
  const isFolder = (/** @type {Entry} */ entry) => Number(entry.kind === "folder");
  all.sort((a, b) => isFolder(b) - isFolder(a) || (ORDERS[order]?.(a, b) ?? 0));
  const start = Number(listing.cursor);
  return { entries: all.slice(start, start + PAGE_ITEMS), next: start + PAGE_ITEMS < all.length ? `${start + PAGE_ITEMS}` : "" };
}
