// A bucket's replication rules. Always holds: a change sends the other rules back as the server has them.

import { ask } from "./dialogs.js";
import { div, literal, paragraph } from "./dom.js";
import { requireUsablePrefix, scope } from "./lifecycle.js";
import { redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, checkbox, field, iconButton, input, notice, table } from "./widgets.js";
import { all, tag, text } from "./xml.js";

const ARN = "arn:aws:s3:::";

/** @param {Element} rule */
const remoteOf = (rule) => text(rule, "Destination Bucket").replace(ARN, "");

/** @param {string} bucket */
export async function replication(bucket) {
  const rows = all(await s3.setting(bucket, { replication: "" }), "Rule").map((rule) => {
    // In S3's first schema, without a filter, delete markers are sent by default.
    const sendsMarkers = (text(rule, "DeleteMarkerReplication") || (all(rule, "Filter").length ? "" : "Enabled")) === "Enabled";
    const sent = [
      "New versions",
      text(rule, "ExistingObjectReplication") === "Enabled" && "existing ones",
      sendsMarkers && "delete markers",
    ];
    return [
      div("row", literal(remoteOf(rule)), text(rule, ":scope > Status") !== "Enabled" && badge("plain", "Disabled")),
      literal(scope(rule)),
      sent.filter(Boolean).join(", "),
      div(
        "actions",
        iconButton("remove", "Stop replicating", () => removeRule(bucket, rule)),
      ),
    ];
  });
  const summary = rows.length ? "Operators see the lag under Copies." : "No rules: objects are copied to no other store.";
  return [
    rows.length > 0 && table(["Remote", "Applies to", "Sends", ""], rows),
    div(
      "spread",
      summary,
      button("Replicate", () => addRule(bucket)),
    ),
  ];
}

/** @param {string} bucket @param {(rules: Element[]) => Element[]} edit */
async function change(bucket, edit) {
  const stored = await s3.setting(bucket, { replication: "" });
  const rules = edit(all(stored, "Rule"));
  await s3.putSetting(
    bucket,
    "replication",
    rules.length ? tag("ReplicationConfiguration", tag("Role", text(stored, "Role")), ...rules) : null,
  );
}

/** @param {string} bucket */
function addRule(bucket) {
  const [remote, prefix] = [input({ required: true }), input({ placeholder: "The whole bucket" })];
  const [existing, markers] = [input({ checked: true }), input({ checked: true })];
  const status = (/** @type {boolean} */ isOn) => tag("Status", isOn ? "Enabled" : "Disabled");
  const rule = (/** @type {Element[]} */ others) =>
    tag(
      "Rule",
      tag("Priority", `${Math.max(0, ...others.map((other) => Number(text(other, "Priority")))) + 1}`),
      tag("Filter", tag("Prefix", prefix.value)),
      status(true),
      tag("ExistingObjectReplication", status(existing.checked)),
      tag("Destination", tag("Bucket", ARN + remote.value.trim())),
      tag("DeleteMarkerReplication", status(markers.checked)),
    );
  const content = [
    field("Remote", remote, "The name that an operator gave it with `keepstone remote add`. The bucket needs versioning."),
    field("Prefix", prefix),
    checkbox("Also send existing versions", existing),
    checkbox("Send delete markers", markers),
  ];
  async function submit() {
    await requireUsablePrefix(bucket, prefix.value);
    await change(bucket, (rules) => [...rules, rule(rules)]);
  }
  ask({ title: "Add replication rule", content, verb: "Add", submit, done: redraw });
}

/** @param {string} bucket @param {Element} rule */
function removeRule(bucket, rule) {
  ask({
    title: "Remove this replication rule?",
    content: [
      paragraph(literal(`To ${remoteOf(rule)}, for ${scope(rule)}.`)),
      notice("warn", "With a remote's last rule, its pending versions are dropped. To stop for a while, have an operator pause the link."),
    ],
    verb: "Remove",
    danger: true,
    submit: () => change(bucket, (rules) => rules.filter((other) => text(other, "ID") !== text(rule, "ID"))),
    done: redraw,
  });
}
