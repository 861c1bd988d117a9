// The verdict with one item for each cause, and the plan of a recovery. Always holds: the words are those of the command line.

/** @import { Item, Plan, Status } from "./answers.js" */
import { send } from "./api.js";
import { openDialog } from "./dialogs.js";
import { div, element, paragraph, small } from "./dom.js";
import { capitalized } from "./format.js";
import { loaded } from "./loading.js";
import { button, facts, notice, prose } from "./widgets.js";

/** A plan may read the whole metadata copy. */
const PLAN_TIMEOUT_MS = 600_000;

/** @param {string} text */
export const sentence = (text) => prose(capitalized(text));

/** Goes with commands to copy. The admin API does not say which files the node was started with. */
export function storeFlagNote() {
  const note =
    "A command finds the store in `./keepstone-data` or by `/etc/keepstone/node.toml`. For any other, add the `--data` or `--config` " +
    "that the node was started with. With `keepstone server`, give one of its working folders as `--data`.";
  return small(prose(note));
}

/** @param {string[]} lines */
function bullets(lines) {
  const entries = lines.map((line) => element("li", {}, sentence(line)));
  return entries.length > 0 && element("ul", {}, entries);
}

/** @param {Status} status */
export function verdict({ well, summary }) {
  const plan = Object.assign(button("Show the recovery plan", openPlan), { id: "recovery-plan" });
  return notice(
    well ? "good" : "bad",
    element("h2", {}, `${capitalized(summary.verdict)}: ${summary.objects}`),
    paragraph(prose(`Protection: ${summary.protection}.`)),
    summary.items.map(item),
    summary.items.some(({ command }) => command) && storeFlagNote(),
    !well && div("row", plan),
  );
}

/** @param {Item} cause */
function item({ text, consequences, clients, command, checks }) {
  return element(
    "article",
    "card tight",
    element("h3", {}, sentence(text)),
    bullets(consequences),
    facts({ Clients: capitalized(clients), Run: command && element("code", {}, command) }),
    small(`Checks: ${checks.join(", ")}`),
  );
}

function openPlan() {
  const advice =
    "This page changes nothing. To take a step, run `keepstone recover` on the machine concerned: it also sees new disks there.";
  openDialog("Recovery plan", [loaded(fetchPlan), small(prose(advice)), storeFlagNote()]);
}

async function fetchPlan() {
  const response = await send("admin/v1/recovery", { signal: AbortSignal.timeout(PLAN_TIMEOUT_MS) });
  /** @type {Plan} */
  const { well, causes, steps } = await response.json();
  if (well && steps.length === 0) return paragraph("All is well: there is nothing to recover.");
  return [element("h3", {}, "What happened"), bullets(causes), element("h3", {}, "What to do"), element("ol", "tight", steps.map(step))];
}

/** @param {Plan["steps"][number]} planned */
function step({ text, commands, losses }) {
  const warnings = losses.map((loss) => notice("warn", paragraph(prose(`Loses ${loss}.`))));
  const lines = commands.map((command) => paragraph(element("code", {}, command)));
  return element("li", {}, div("tight", paragraph(prose(text)), warnings, lines));
}
