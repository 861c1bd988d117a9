// The Overview screen. Always holds: what the cluster does not know shows as unknown, never as well or as zero.

/** @import { Status, Traffic } from "./answers.js" */
/** @import { Content } from "./dom.js" */
import { get } from "./api.js";
import { LINK_TITLES, linkRow } from "./copies.js";
import { div, element, paragraph, small } from "./dom.js";
import { capitalized, count, duration, number, size } from "./format.js";
import { polled } from "./loading.js";
import { plot } from "./plot.js";
import { address } from "./route.js";
import { bar, card, heading, notice, prose, table } from "./widgets.js";

const NO_QUORUM = "The metadata does not answer";
const LINKS_MAX = 10;
/** Lines of one check. */
const FINDINGS_MAX = 8;

export function overview() {
  const health = polled(async () => {
    const status = await get("status");
    const warnings = findings(status, ["warning"]).map((line) => notice("warn", paragraph(line)));
    const figures = div("figures", margin(status), ...space(status), nodes(status));
    const notices = findings(status, ["notice"]).map((line) => paragraph(line));
    return [verdict(status), ...warnings, figures, ...notices, copies(status), versions(status)];
  });
  return [heading("Overview"), health, polled(async () => plots(await get("traffic")))];
}

/** @param {Status} status */
export function verdict(status) {
  const loss = (/** @type {Status["reads_survive"]} */ domain) =>
    domain ? `the loss of any one ${domain === "drive" && status.shared_disks ? "folder" : domain}` : "no further loss";
  const [reads, writes] = [loss(status.reads_survive), loss(status.writes_survive)];
  const survives = reads === writes ? `Reads and writes survive ${reads}.` : `Reads survive ${reads}. Writes survive ${writes}.`;
  const statements = [status.survival_text, status.shared_disks].flatMap((text) =>
    text ? [paragraph(prose(`${capitalized(text)}.`))] : [],
  );
  if (status.well) return notice("good", element("h2", {}, "All is well"), ...statements, paragraph(survives));
  const title = status.slots_being_rebuilt ? "Needs attention: repair is in progress" : "Needs attention";
  const troubles = findings(status, ["critical", "problem"]).map((line) => element("li", {}, line));
  const waiting = status.checks.filter((check) => check.waits_for).length;
  const unknown = waiting > 0 && small(`${count(waiting, "more check")} cannot be made until then.`);
  return notice("bad", element("h2", {}, title), element("ul", {}, troubles), unknown);
}

/** What the checks of these severities found, each line with its code. @param {Status} status @param {string[]} severities */
function findings({ checks }, severities) {
  const found = checks.filter((check) => check.result !== "passed" && !check.waits_for && severities.includes(check.severity));
  return found.flatMap(({ code, result, text }, at) => {
    const rank = at - found.findIndex((first) => first.code === code);
    const line = rank < FINDINGS_MAX ? capitalized(text) : "And more of this kind";
    return rank > FINDINGS_MAX ? [] : [element("span", {}, prose(line), " ", small(`(${code}: ${result})`))];
  });
}

/** @param {string} title @param {string} value @param {Content[]} notes */
function tile(title, value, ...notes) {
  return element("section", { className: "card tight", ariaLabel: title }, small(title), element("strong", {}, value), ...notes);
}

/** The weakest volume or metadata group decides. @param {Status} status */
function margin({ volumes, groups, objects_lost, write_scheme, survival, shared_disks }) {
  const title = "Can lose now";
  if (!volumes || !groups) return tile(title, "Unknown", small(NO_QUORUM));
  if (volumes.unreadable || groups.without_majority || objects_lost) return tile(title, "Nothing", small("Some data cannot be read"));
  if (!survival) return tile(title, "Unknown", small("Not all volumes were counted in time"));
  return tile(
    title,
    count(survival.drives, shared_disks ? "folder" : "drive"),
    small(shared_disks ? "Folders share a disk: if it fails, all of them are lost" : "Without losing data"),
    ...(survival.needs_failover ? [small("The store then stops until a failover")] : []),
    small(write_scheme ? `Writes use ${write_scheme}` : "No new volumes"),
  );
}

/** @param {Status} status */
function space({ objects, available_bytes }) {
  const least = objects?.all_counted === false ? "≥ " : "";
  const stored = objects ? least + count(objects.count, "object") : NO_QUORUM;
  const used = objects && bar("Space used", objects.bytes / (objects.bytes + (available_bytes ?? 0)));
  const room = typeof available_bytes === "number" ? "After parity" : NO_QUORUM;
  return [tile("Stored", least + size(objects?.bytes), small(stored)), tile("Available", size(available_bytes), small(room), used)];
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

/** The last backup, and the links that are furthest behind. @param {Status} status */
function copies({ backup, replication }) {
  const age = typeof backup?.age_s === "number" ? `${duration(backup.age_s)} old` : "none yet";
  const held = backup?.held_bytes ? `, holding ${size(backup.held_bytes)} of deleted data` : "";
  const links = [...(replication ?? [])].sort((a, b) => b.failed_versions - a.failed_versions || b.lag_s - a.lag_s);
  const summary = links.length ? count(links.length, "link") : "no bucket has a rule";
  return card(
    "Copies",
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
