// The Overview screen. Always holds: what the cluster does not know shows as unknown, never as well or as zero.

/** @import { Status, Traffic } from "./answers.js" */
/** @import { Content } from "./dom.js" */
import { get } from "./api.js";
import { copyState, LINK_TITLES, linkRow } from "./copies.js";
import { div, element, paragraph, small } from "./dom.js";
import { count, duration, number, size } from "./format.js";
import { polled } from "./loading.js";
import { plot } from "./plot.js";
import { address } from "./route.js";
import { sentence, verdict } from "./verdict.js";
import { bar, card, heading, notice, prose, table } from "./widgets.js";

const NO_QUORUM = "The metadata does not answer";
const LINKS_MAX = 10;

export function overview() {
  const health = polled(async () => {
    const status = await get("status");
    const warnings = status.summary.warnings.map((line) => notice("warn", paragraph(sentence(line))));
    const figures = div("columns", ...space(status), nodes(status));
    const notices = status.summary.notices.map((line) => paragraph(sentence(line)));
    return [verdict(status), ...warnings, figures, ...notices, otherSpace(status), copies(status), versions(status)];
  });
  return [heading("Overview"), health, polled(async () => plots(await get("traffic")))];
}

/** @param {string} title @param {string} value @param {Content[]} notes */
function tile(title, value, ...notes) {
  return element("section", { className: "card tight", ariaLabel: title }, small(title), element("strong", "large", value), ...notes);
}

/** @param {Status} status */
function space({ objects, available_bytes }) {
  const least = objects?.all_counted === false ? "≥ " : "";
  const stored = objects
    ? `${least}${count(objects.count, "object")}, old versions included. Unlike Buckets and Accounts, this leaves out unfinished uploads.`
    : NO_QUORUM;
  const used = objects && bar("Space used", objects.bytes / (objects.bytes + (available_bytes ?? 0)));
  const room = typeof available_bytes === "number" ? "After parity" : NO_QUORUM;
  return [tile("Stored", least + size(objects?.bytes), small(stored)), tile("Available", size(available_bytes), small(room), used)];
}

/** The used space that no object takes, and when it returns. @param {Status} status */
function otherSpace({ space, metadata_bytes }) {
  if (!space) return false;
  const least = space.all_counted ? "" : "at least ";
  return card(
    "Other used space",
    paragraph(`In all, ${least}${size(space.returning_bytes)} is returning, and ${least}${size(space.held_bytes)} is held.`),
    ...space.returning.map((part) => paragraph(prose(`Returning: ${part.text}.`))),
    ...space.held.map((part) => paragraph(prose(`Held: ${part.text}.`))),
    small(
      `Also on the disks: ${size(metadata_bytes)} of metadata and inline objects, and ${size(space.other_files_bytes)} of other files.`,
    ),
  );
}

/** @param {Status} status */
function nodes({ nodes, zones }) {
  return tile("Nodes up", `${nodes.filter((node) => node.answers).length} of ${nodes.length}`, small(`In ${count(zones.length, "zone")}`));
}

/** The binaries that answering nodes run, and the cluster's level. @param {Status} status */
function versions({ nodes, level }) {
  const binaries = nodes.flatMap(({ version, commit }) => (version ? [`Version ${version} (commit ${commit ?? "unknown"})`] : []));
  return small([...new Set(binaries), `Level ${level ?? "unknown"}`].join(" · "));
}

/** The metadata copy, the last backup, and the links that are furthest behind. @param {Status} status */
function copies(status) {
  const { backup, replication } = status;
  const age = typeof backup?.age_s === "number" ? `${duration(backup.age_s)} old` : "none yet";
  const held = backup?.held_bytes ? `, holding ${size(backup.held_bytes)} of deleted data` : "";
  const links = [...(replication ?? [])].sort((a, b) => b.failed_versions - a.failed_versions || b.lag_s - a.lag_s);
  const summary = links.length ? count(links.length, "link") : "no bucket has a rule";
  return card(
    "Copies",
    paragraph(prose(`Metadata copy: ${copyState(status)}`)),
    paragraph(`Metadata backup: ${backup ? age + held : "unknown"}. Replication: ${replication ? summary : "unknown"}.`),
    links.length > 0 && table(LINK_TITLES, links.slice(0, LINKS_MAX).map(linkRow)),
    paragraph(element("a", { href: address("copies") }, "All backups and links")),
  );
}

/** @param {Traffic} traffic */
function plots(traffic) {
  const requests = plot("Requests", traffic, (rate) => `${number(rate)}/s`, [
    ["All", "requests_per_s", "accent"],
    ["Errors", "errors_per_s", "bad"],
  ]);
  const bytes = plot("Traffic", traffic, (rate) => `${size(rate)}/s`, [
    ["In", "received_bytes_per_s", "accent"],
    ["Out", "sent_bytes_per_s", "good"],
  ]);
  const latency = plot("Latency", traffic, (ms) => `${number(ms)} ms`, [
    ["Median", "p50_ms", "accent"],
    ["p99", "p99_ms", "warn"],
  ]);
  const silent = traffic.silent_nodes.length;
  return [
    div("columns", requests, bytes, latency),
    silent > 0 && small(`The plots leave out ${count(silent, "node")} that did not answer.`),
  ];
}
