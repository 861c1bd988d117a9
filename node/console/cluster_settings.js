// The settings of the cluster, each with its source and a form to change it.

/** @import { Setting } from "./answers.js" */
import { call, isAdmin, listAll } from "./api.js";
import { ask, openDialog, toast } from "./dialogs.js";
import { div, element, paragraph, small } from "./dom.js";
import { capitalized } from "./format.js";
import { loaded } from "./loading.js";
import { redraw } from "./route.js";
import { badge, button, card, checkbox, field, heading, input, notice, prose, select, table } from "./widgets.js";

/** @type {Record<string, string>} */
const MEANINGS = {
  audit: "What the audit stream records.",
  audit_days: "Days for which audit records are kept.",
  like_minio: "Answer as MinIO does where it differs from S3.",
  "metrics.buckets": "How many of the largest buckets get metrics of their own.",
  "repair.after_minutes": "Minutes before an absent drive is rebuilt.",
  "repair.reclaim_after_seconds": "Seconds before the space of deleted objects is reclaimed.",
  "repair.zone_after_minutes": "Minutes before an absent zone is rebuilt. `auto` is six times the delay of a drive.",
  "s3.any_region": "Accept signatures for any region.",
  "s3.cors_origins": "Origins that buckets without CORS rules allow, separated by commas.",
  "s3.domains": "Base domains for requests to BUCKET.DOMAIN, separated by commas. Clients that use a removed one get wrong answers.",
  "s3.drop_leading_slash": "Serve the key `/a` as `a`.",
  "s3.presigned_v2": "Accept presigned URLs of signature version 2.",
  "s3.trusted_proxies": "Addresses or networks that may name the client's address and protocol, separated by commas.",
  single_copy_writes: "Take writes while one drive is left. They are lost if that drive fails too.",
  stand_ins: "`full-parity` refuses writes during an outage rather than store them with less parity.",
  "website.domains": "Base domains of the static websites, separated by commas.",
};
/** @type {Record<string, string[]>} */
const CHOICES = { audit: ["changes", "all", "off"], stand_ins: ["any", "full-parity"] };
const FLAGS = ["true", "false"];

export function clusterSettings() {
  const region = loaded(async () => {
    const settings = await listAll("settings");
    return card("Settings of the cluster", table(["Setting", "Value", "Source", ""], settings.map(row)));
  });
  return [heading("Cluster"), paragraph("These settings hold on all nodes. A change needs no restart."), region];
}

/** @param {Setting} setting */
function row(setting) {
  const { key, value, source, nodes } = setting;
  const differing = Object.entries(nodes).map(([node, own]) => div("", `Node ${node}: ${own || "none"}`));
  return [
    div("tight", div("", element("code", {}, key)), small(prose(MEANINGS[key] ?? ""))),
    typeof value === "string" ? value.replaceAll(",", ", ") || "None" : differing,
    badge(differing.length > 0 ? "bad" : "plain", capitalized(source)),
    isAdmin() &&
      Object.assign(
        button("Change", () => change(setting)),
        { ariaLabel: `Change ${key}` },
      ),
  ];
}

/** @param {Setting} setting */
function change({ key, value, default: usual }) {
  const choices = CHOICES[key] ?? (FLAGS.includes(usual) ? FLAGS : null);
  const box = choices ? select(choices, value ?? usual) : input({ value: value ?? "" });
  const resets = input();
  resets.onchange = () => {
    box.disabled = resets.checked;
  };
  ask({
    title: `Change ${key}`,
    content: [field("Value", box, MEANINGS[key]), checkbox(`Return to the default: ${usual || "none"}`, resets)],
    verb: "Save",
    submit: () => call("PATCH", "settings", { [key]: resets.checked ? null : box.value }),
    done: ({ unconfirmed }) => report(unconfirmed),
  });
}

/** @param {number[]} unconfirmed */
function report(unconfirmed) {
  if (unconfirmed.length === 0) {
    redraw();
    return toast("All nodes have confirmed the change");
  }
  const nodes = unconfirmed.map((node) => `node ${node}`).join(", ");
  const text = `The change is stored, but not confirmed by ${nodes}. A node that is cut off keeps the former value until it is back.`;
  openDialog("Not confirmed by all nodes", notice("warn", text)).addEventListener("close", redraw);
}
