// Figures as text. A figure that is not known never reads as zero.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** @param {number} value */
export const number = (value) => value.toLocaleString("en", { maximumFractionDigits: value < 100 ? 1 : 0 });

/** @param {number} value @param {string} noun */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number | null | undefined} bytes */
export function size(bytes) {
  if (typeof bytes !== "number") return "Unknown";
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), UNITS.length - 1);
  return `${number(Math.round(bytes) / 1024 ** power)} ${UNITS[power]}`;
}

/** The shortest text that `parseSize` turns into the same number. @param {number} bytes */
export function exactSize(bytes) {
  const texts = UNITS.flatMap((unit, power) => [`${bytes / 1024 ** power} ${unit}`, `${bytes / 1000 ** power} ${unit.replace("i", "")}`]);
  const exact = texts.filter((text) => /^[1-9]\d*(\.\d{1,3})? /.test(text) && parseSize(text) === bytes);
  const digits = (/** @type {string} */ text) => text.replace(/\D/g, "").length;
  return exact.toReversed().toSorted((a, b) => digits(a) - digits(b))[0] ?? `${bytes} B`;
}

/** @param {string} text */
export function parseSize(text) {
  const [, digits, prefix = "b", binary] = /^(\d+(?:\.\d+)?) *(?:([kmgtp])(i)?b?|b)$/.exec(text.trim().toLowerCase()) ?? [];
  const bytes = Math.round(Number(digits) * (binary ? 1024 : 1000) ** "bkmgtp".indexOf(prefix));
  if (!Number.isSafeInteger(bytes)) throw new Error("Give a size below 8 PiB with its unit, such as 500 GiB or 2 TB.");
  return bytes;
}

/** `bucket/key`, from that or from a pasted `s3://` address, ARN or path. @param {string} text */
export const parsePlace = (text) => text.trim().replace(/^(s3:\/\/|arn:aws:s3:::)?\/*/i, "");

/** A typed key or folder, without a leading slash. S3 takes the names that this refuses, but most tools lose them. @param {string} text */
export function parsePath(text) {
  const path = text.trim().replace(/^\/+/, "");
  if (/^s3:\/\//i.test(path)) throw new Error("Give the path within the bucket, without `s3://` and the bucket's name.");
  const parts = path ? path.replace(/\/$/, "").split("/") : [];
  if (parts.some((part) => /^\.{0,2}$/.test(part.trim()))) throw new Error("No part of a name may be empty, blank, `.` or `..`.");
  return path;
}

/** A CORS origin as a browser sends it. Any other spelling would never match. @param {string} text */
export function parseOrigin(text) {
  const origin = text.toLowerCase().replace(/\/$/, "");
  if (origin !== "null" && !/^([a-z*][a-z\d+.*-]*:\/\/[^/?#@]+|[a-z]*\*[^/?#@]*)$/.test(origin))
    throw new Error(`“${text}” would never match. An origin has a scheme and a host, and no path, such as \`https://example.com\`.`);
  // This drops a scheme's usual port, and encodes a host beyond ASCII.
  return /^https?:[^*]*$/.test(origin) && URL.canParse(origin) ? new URL(origin).origin : origin;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 90) return count(Math.ceil(seconds), "second");
  if (seconds < 90 * 60) return count(Math.round(seconds / 60), "minute");
  return seconds < 48 * 3600 ? count(Math.round(seconds / 3600), "hour") : count(Math.round(seconds / 86400), "day");
}

/** @param {string | number} time A date, or milliseconds since 1970. */
export const date = (time) => new Date(time).toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {unknown} error */
export const reason = (error) => capitalized(error instanceof Error ? error.message : String(error));

/** @param {number[]} values */
export const sum = (values) => values.reduce((total, value) => total + value, 0);
