// The Hardware screen: zones hold nodes, and nodes hold drives.

/** @import { ClusterNode, Drive, Maybe, Status } from "./answers.js" */
import { activity } from "./activity.js";
import { call, get, inquire, isAdmin, login } from "./api.js";
import { ask, copyable, openDialog, toast } from "./dialogs.js";
import { div, element, literal, paragraph, small } from "./dom.js";
import { capitalized, count, date, duration, number, size } from "./format.js";
import { icon } from "./icons.js";
import { polled } from "./loading.js";
import { partitions } from "./partitions.js";
import { redraw } from "./route.js";
import { storeFlagNote, verdict, withStoreFlag } from "./verdict.js";
import { badge, bar, button, card, facts, heading, notice, prose } from "./widgets.js";

export function hardware() {
  const drawActivity = activity();
  const picture = polled(async () => {
    const [status, hardware] = await Promise.all([get("status"), get("hardware")]);
    const zones = status.zones.map((zone) => {
      const nodes = status.nodes.filter((node) => node.zone === zone).map((node) => machine(node, hardware.drives));
      return card(`Zone ${zone}`, div("columns", nodes));
    });
    return [drawActivity(status, hardware), div("columns", zones), !status.well && verdict(status), partitions(status)];
  });
  return [heading("Hardware", isAdmin() && button("Scrub all drives", () => scrub())), picture];
}

/** @param {ClusterNode} node @param {Drive[]} drives */
function machine(node, drives) {
  const own = drives.filter((drive) => drive.node === node.node);
  const state = node.answers ? small(node.version && `v${node.version} · up ${duration(node.running_s ?? 0)}`) : badge("bad", "No answer");
  const title = div("spread", element("h3", "row", icon("node"), `Node ${node.node}`), state);
  const commit = node.commit && small(`Commit ${node.commit}`);
  return div("node stack", title, commit, own.length ? div("drives", own.map(tile)) : small("No drives"));
}

/** The word is that of `keepstone drive list`. @param {Drive} drive @returns {[import("./widgets.js").Tone, string]} */
function condition({ state, membership }) {
  if (state === "closed") return ["bad", "Offline"];
  if (state !== "ok") return [["damaged", "starting", "full"].includes(state) ? "warn" : "bad", capitalized(state)];
  if (membership && membership !== "in") return ["warn", capitalized(membership)];
  return ["good", "OK"];
}

/** @param {Drive} drive */
function tile(drive) {
  const [tone, state] = condition(drive);
  const content = [
    div("spread", icon("drive"), badge(tone, state)),
    `Drive ${drive.drive}`,
    small(drive.folder ? literal(`in ${drive.folder}`) : "–"),
    bar("Space used", drive.total_bytes ? 1 - (drive.free_bytes ?? 0) / drive.total_bytes : 0),
    small(drive.total_bytes ? `${size(drive.free_bytes)} free` : "No figures"),
    drive.scrub?.running && small("A scrub is running"),
  ];
  const region = async () => details(drive.drive, (await get("hardware")).drives, await get("status"));
  return Object.assign(
    button(content, () => openDialog(`Drive ${drive.drive}`, polled(region)), `drive ${tone}`),
    { id: `drive-${drive.drive}` },
  );
}

/** @param {number} id @param {Drive[]} drives @param {Status} status */
function details(id, drives, status) {
  const drive = drives.find(({ drive }) => drive === id);
  if (!drive) return paragraph("This drive was replaced or removed.");
  const latency = (/** @type {Maybe<number>} */ us) => typeof us === "number" && `${number(us / 1000)} ms`;
  const known = facts({
    State: badge(...condition(drive)),
    Reason: status.drives_closed.find((closed) => closed.drive === id)?.reason,
    Folder: drive.folder,
    Size: size(drive.total_bytes),
    Free: size(drive.free_bytes),
    Shards: size(drive.stored_bytes),
    Metadata: size(drive.metadata_bytes),
    "Read latency": latency(drive.read_us),
    "Sync latency": latency(drive.sync_us),
    Errors: drive.errors?.toString(),
    "Last scrub": drive.scrub?.ended_ms ? date(drive.scrub.ended_ms) : "None known",
  });
  const cancel = () => call("POST", "drains", { drive: id, cancel: true }).then(redraw);
  const draining = drive.membership === "draining" ? button("Cancel drain", cancel) : button("Drain", () => drain(id));
  const node = status.nodes.find(({ node }) => node === drive.node);
  if (["closed", "lost"].includes(drive.state)) return [replacement(drive, node), known];
  if (node?.answers === false) return [silence(node), known];
  return [
    ["hung", "failing"].includes(drive.state) && replacement(drive, node),
    known,
    isAdmin() &&
      div(
        "row",
        button("Scrub", () => scrub(id)),
        draining,
      ),
  ];
}

/** @param {ClusterNode | undefined} node */
const machineOf = (node) => (node?.address && !node.address.endsWith(":0") ? `node ${node.node} (${node.address})` : "its machine");

/** @param {Drive} drive @param {ClusterNode | undefined} node */
function replacement({ folder, state }, node) {
  const place = folder ?? "FOLDER";
  const steps = [
    state === "closed" &&
      "If the disk is only unmounted or its folder was moved, put it back. The node checks the drive and uses it again. " +
        "If it is still offline after a minute, restart the node.",
    ["hung", "failing"].includes(state) && "If it does not recover, stop the node, unless the drive is offline by then.",
    [
      "To replace the disk, unmount it, and mount an empty one at ",
      element("code", {}, literal(place)),
      ", owned by the node's user. If drives are plain folders, an empty folder will do.",
    ],
    [`On ${machineOf(node)}, run the command below, and accept its plan. If the node is stopped, start it then.`],
    "Watch Repair on this screen. Keep the old disk until all is well.",
  ];
  const list = element(
    "ol",
    "tight",
    steps.map((step) => step && element("li", {}, step)),
  );
  // Only the paths of the node that serves the console are known.
  const command = node?.node === login.session?.node ? withStoreFlag("keepstone recover") : "keepstone recover";
  return div("stack", element("h3", {}, "Replace this drive"), list, copyable("Command", command), storeFlagNote());
}

/** @param {ClusterNode} node */
function silence(node) {
  const advice = "If the machine is dead, restore its configuration and secrets on a new one, and run `keepstone recover` there.";
  return notice(
    "bad",
    paragraph(`The node does not answer. Check ${machineOf(node)}, and start it again.`),
    paragraph(prose(advice)),
    storeFlagNote(),
  );
}

/** @param {number} [drive] */
async function scrub(drive) {
  /** @type {{drives: {drive: number, error: Maybe<string>}[]}} */
  const { drives } = await call("POST", "scrubs", { drive });
  const failed = drives.filter(({ error }) => error);
  const started = `Scrub started on ${count(drives.length - failed.length, "drive")}`;
  if (failed.length === 0) return toast(started);
  const reasons = failed.map(({ drive, error }) => paragraph(prose(`Drive ${drive} is not being scrubbed: ${error}`)));
  if (failed.length === drives.length) openDialog("No scrub started", notice("bad", reasons));
  else openDialog(started, notice("warn", reasons));
}

/** @param {number} drive */
async function drain(drive) {
  const { moving_bytes, side_effects } = await inquire("drains", { drive, dry_run: true });
  const effect = `About ${size(moving_bytes)} move to other drives. Keep the drive in place until \`keepstone drive remove\` says it is safe to wipe.`;
  ask({
    title: `Drain drive ${drive}?`,
    content: [
      paragraph(prose([...side_effects.map((/** @type {string} */ line) => `${capitalized(line)}.`), effect].join(" "))),
      storeFlagNote(),
    ],
    verb: "Start drain",
    submit: () => call("POST", "drains", { drive }),
    done: redraw,
  });
}
