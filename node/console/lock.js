// A bucket's object lock, and the warning before a write that it will lock.

import { tolerate } from "./api.js";
import { ask, typedConfirmation } from "./dialogs.js";
import { div, fill, paragraph } from "./dom.js";
import { count } from "./format.js";
import { redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, field, input, notice, select } from "./widgets.js";
import { tag, text } from "./xml.js";

const QUERY = { "object-lock": "" };

/** What its default retention does. Empty if it has none. @param {Element | null} lock */
function effect(lock) {
  const [mode, days, years] = [text(lock, "Mode"), text(lock, "Days"), text(lock, "Years")];
  if (!mode) return "";
  const remover =
    mode === "COMPLIANCE"
      ? "Nobody can delete it earlier, not even an operator"
      : "Only a client that may bypass the lock can delete it earlier";
  return `Each new version is locked for ${years ? count(Number(years), "year") : count(Number(days), "day")} in ${mode} mode. ${remover}.`;
}

/** Null if new versions are not locked, or the caller may not know. @param {string} bucket */
export async function lockWarning(bucket) {
  const locked = effect(await s3.setting(bucket, QUERY).catch(tolerate(403)));
  return locked ? notice("warn", locked) : null;
}

/** @param {string} bucket */
export async function objectLock(bucket) {
  const lock = await s3.setting(bucket, QUERY);
  const summary = lock ? "Versions can be locked. None is by default." : "Keeps versions from being deleted for a set time.";
  const change = button(lock ? "Set default retention" : "Enable lock", () => edit(bucket, lock));
  return [paragraph(effect(lock) || summary), div("spread", badge(lock ? "warn" : "plain", lock ? "On" : "Off"), change)];
}

/** @param {string} bucket @param {Element | null} lock */
async function edit(bucket, lock) {
  if ((await s3.versioning(bucket).catch(tolerate(403))) === "") throw new Error("Object lock needs versioning. Enable that first.");
  const mode = select([["", "None"], "GOVERNANCE", "COMPLIANCE"], text(lock, "Mode"));
  const period = input({ type: "number", min: "1", required: true, value: text(lock, "Days, Years") || "30" });
  const unit = select(["Days", "Years"], text(lock, "Years") ? "Years" : "Days");
  function wanted() {
    const rule = mode.value && tag("Rule", tag("DefaultRetention", tag("Mode", mode.value), tag(unit.value, period.value)));
    return tag("ObjectLockConfiguration", tag("ObjectLockEnabled", "Enabled"), rule);
  }
  const summary = div("stack");
  function describe() {
    period.disabled = unit.disabled = !mode.value;
    const lasting = lock ? "Existing versions keep their locks." : "Object lock cannot be turned off again, nor versioning suspended.";
    fill(summary, notice("warn", `${effect(wanted())} ${lasting}`));
  }
  const choices = div("stack", field("Default retention", mode), field("Period", period), field("Unit", unit), summary);
  choices.oninput = describe;
  describe();
  const submit = () => s3.putSetting(bucket, "object-lock", wanted());
  ask({
    title: `Object lock of ${bucket}`,
    content: [choices, typedConfirmation(bucket)],
    verb: "Save",
    danger: true,
    submit,
    done: redraw,
  });
}
