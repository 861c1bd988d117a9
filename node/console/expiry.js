// Fields that choose, and labels that show, when an access key stops working.

import { small } from "./dom.js";
import { date } from "./format.js";
import { badge, select } from "./widgets.js";

const HOUR_MS = 3_600_000;
/** @type {[hours: string, label: string][]} */
const SPANS = [
  ["1", "In 1 hour"],
  ["24", "In 1 day"],
  ["168", "In 7 days"],
  ["720", "In 30 days"],
  ["2160", "In 90 days"],
  ["8760", "In 1 year"],
];
/** @type {[hours: string, label: string]} */
export const NEVER = ["", "Never"];
/** @type {[hours: string, label: string]} */
export const AT_ONCE = ["0", "At once"];

/** @param {string | number | null | undefined} expiry */
export function expiryLabel(expiry) {
  if (!expiry && expiry !== 0) return null;
  return new Date(expiry).getTime() <= Date.now() ? badge("bad", "Expired") : small(`Expires ${date(expiry)}`);
}

/** The choice that is nearest to this lifetime. @param {number} lifetimeMs */
export function nearestSpan(lifetimeMs) {
  const distance = (/** @type {string} */ hours) => Math.abs(Number(hours) * HOUR_MS - lifetimeMs);
  return SPANS.map(([hours]) => hours).reduce((best, hours) => (distance(hours) < distance(best) ? hours : best));
}

/**
 * `moment` gives the choice in ISO 8601, and `seconds` as a lifetime. Both are empty for never.
 * @param {[hours: string, label: string][]} first Offered before the spans.
 */
export function expiryChoice(first = [NEVER], chosen = "") {
  const box = select([...first, ...SPANS], chosen);
  const moment = () => box.value && new Date(Date.now() + Number(box.value) * HOUR_MS).toISOString().replace(/\.\d+/, "");
  const seconds = () => (box.value ? (Number(box.value) * HOUR_MS) / 1000 : undefined);
  return Object.assign(box, { moment, seconds });
}
