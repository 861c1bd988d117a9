// The verdict with one item for each cause, and the plan of a recovery. Always holds: the words are those of the command line.

/** @import { Item, Plan, Status } from "./answers.js" */
import { login, send } from "./api.js";
import { openDialog } from "./dialogs.js";
import { div, element, literal, paragraph, small } from "./dom.js";
import { capitalized } from "./format.js";
import { loaded } from "./loading.js";
import { button, facts, notice, prose } from "./widgets.js";

/** A plan may read the whole metadata copy. */
const PLAN_TIMEOUT_MS = 600_000;

/** @param {string} text */
export const sentence = (text) => prose(capitalized(text));

/** The `--data` or `--config` of the node that serves the console, as a shell takes it. */
function storeFlag() {
  const quoted = (/** @type {string} */ word) => (/^[\w/.:-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return login.session?.store_flag?.map(quoted).join(" ");
}

/** `command` as it finds this store from any folder. `export` reads drives, and takes no such flag. @param {string} command */
export function withStoreFlag(command) {
  const flag = storeFlag();
  return flag && !/^keepstone export | --(data|config) /.test(command) ? `${command} ${flag}` : command;
}

/** Goes with commands. */
export function storeFlagNote() {
  const flag = storeFlag();
  if (!flag) return small(prose("Give each command the `--data` or `--config` that the node was started with."));
  const others = "On another machine, or if that disk is dead, give a `--config` or `--data` that is there.";
  return small(`On node ${login.session?.node}, commands find this store by `, element("code", {}, literal(flag)), ". ", prose(others));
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
    facts({ Clients: capitalized(clients), Run: command && element("code", {}, withStoreFlag(command)) }),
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
  const lines = commands.map((command) => paragraph(element("code", {}, withStoreFlag(command))));
  return element("li", {}, div("tight", paragraph(prose(text)), warnings, lines));
}
