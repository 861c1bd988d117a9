// Fields that choose when an access key stops working.

import { select } from "./widgets.js";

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

/** `moment` gives the choice in ISO 8601; empty for never. @param {[hours: string, label: string][]} first Offered before the spans. */
export function expiryChoice(first = [NEVER], chosen = "") {
  const box = select([...first, ...SPANS], chosen);
  const moment = () => box.value && new Date(Date.now() + Number(box.value) * HOUR_MS).toISOString().replace(/\.\d+/, "");
  return Object.assign(box, { moment });
}
