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

/** Text that `parseSize` turns into the same number. @param {number} bytes */
export function exactSize(bytes) {
  const power = bytes ? UNITS.findLastIndex((_, power) => bytes % 1024 ** power === 0) : 0;
  return `${bytes / 1024 ** power} ${UNITS[power]}`;
}

/** @param {string} text */
export function parseSize(text) {
  const [, digits, prefix = "b", binary] = /^(\d+(?:\.\d+)?) *(?:([kmgtp])(i)?b?|b)$/.exec(text.trim().toLowerCase()) ?? [];
  const bytes = Math.round(Number(digits) * (binary ? 1024 : 1000) ** "bkmgtp".indexOf(prefix));
  if (!Number.isSafeInteger(bytes)) throw new Error("Give a size below 8 PiB with its unit, such as 500 GiB or 2 TB.");
  return bytes;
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
