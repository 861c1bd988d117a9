// The metadata partitions on the Hardware screen: those with a split first, then the largest.

/** @import { Partition, Status } from "./answers.js" */
import { div, paragraph, small } from "./dom.js";
import { capitalized, count, size } from "./format.js";
import { badge, card, figure, prose, table } from "./widgets.js";

const ROWS_MAX = 10;

/** @param {Status} status */
export function partitions({ partitions }) {
  const title = "Metadata partitions";
  if (!partitions) return card(title, paragraph("Unknown while the metadata does not answer."));
  const others = partitions.largest.filter((one) => !partitions.splitting.some(({ partition }) => partition === one.partition));
  const shown = [...partitions.splitting, ...others].slice(0, ROWS_MAX);
  const rest = partitions.count - shown.length;
  return card(
    title,
    table(["Partition", "Size", "Leader", "Split"], shown.map(row)),
    rest > 0 && small(prose(`\`keepstone partition list\` shows ${count(rest, "more partition")}.`)),
  );
}

/** @param {Partition} partition */
function row({ partition, bytes, leader_node, split }) {
  const state = split?.stuck
    ? badge("bad", "Stuck")
    : split && badge(split.state === "waiting" ? "warn" : "accent", capitalized(split.state));
  return [
    `${partition}`,
    figure(size(bytes)),
    figure(typeof leader_node === "number" ? `Node ${leader_node}` : "Unknown"),
    split ? div("tight", div("row", state), small(prose(capitalized(split.text)))) : "–",
  ];
}
