// Usage against a quota, for buckets and accounts.

/** @import { Account, Bucket } from "./answers.js" */
import { call, path, Refusal } from "./api.js";
import { ask } from "./dialogs.js";
import { div, paragraph, small } from "./dom.js";
import { count, exactSize, number, parseSize, reason, size } from "./format.js";
import { loaded } from "./loading.js";
import { redraw } from "./route.js";
import { bar, card, facts, field, figure, input, prose } from "./widgets.js";

export const USAGE_NOTE = "Old versions count as objects. The size includes them, and unfinished uploads.";

/** @param {Bucket | Account} owner */
export function bytesUsed({ usage, quota }) {
  if (typeof quota?.bytes !== "number") return figure(size(usage?.bytes));
  const fraction = (usage?.bytes ?? 0) / quota.bytes;
  const tone = fraction >= 1 ? "bad" : fraction >= 0.9 ? "warn" : "";
  return div("tight", figure(`${size(usage?.bytes)} of ${size(quota.bytes)}`), bar("Quota used", fraction, tone));
}

/** @param {Bucket | Account} owner */
export function objectsUsed({ usage, quota }) {
  if (!usage) return null;
  return figure(
    typeof quota?.objects === "number" ? `${number(usage.objects)} of ${count(quota.objects, "object")}` : count(usage.objects, "object"),
  );
}

/** What a tenant sees of its own account. @param {string} id */
export function accountUsage(id) {
  const region = loaded(async () => {
    /** @type {Account & {buckets: number | null} | Refusal} */
    const account = await call("GET", path`accounts/${id}`).catch((error) => (error.status === 403 ? error : Promise.reject(error)));
    if (account instanceof Refusal) return small(prose(`${reason(account)}.`));
    const [held, most] = [account.buckets === null ? "Unknown" : number(account.buckets), account.quota?.buckets];
    const hasQuota = Object.values(account.quota ?? {}).some((limit) => typeof limit === "number");
    return [
      facts({ Size: bytesUsed(account), Objects: objectsUsed(account), Buckets: typeof most === "number" ? `${held} of ${most}` : held }),
      small(USAGE_NOTE),
      small(hasQuota ? "Writes beyond the quota are refused. An operator can raise it." : "The account has no quota."),
    ];
  });
  return card("Usage and quota", region);
}

/** @param {Bucket | Account} owner @param {string} route */
export function editQuota(owner, route) {
  const { name, quota } = owner;
  const placeholder = "No limit";
  const bytes = input({ placeholder, value: typeof quota?.bytes === "number" ? exactSize(quota.bytes) : "" });
  const objects = input({ placeholder, type: "number", min: "0", value: `${quota?.objects ?? ""}` });
  const buckets = input({ placeholder, type: "number", min: "0", value: `${quota?.buckets ?? ""}` });
  /** @param {HTMLInputElement} box @param {(text: string) => number} parse */
  const limit = (box, parse = Number) => (box.value.trim() ? parse(box.value) : undefined);
  ask({
    title: `Quota of ${name}`,
    content: [
      paragraph("Uploads beyond a limit are refused. Nothing is deleted."),
      field("Size", bytes, "Such as 500 GiB. Old versions and unfinished uploads count. Metadata may take as much again."),
      field("Objects", objects, "There may be as many delete markers besides."),
      "keys" in owner && field("Buckets", buckets),
    ],
    verb: "Save",
    submit: () => call("PUT", route, { bytes: limit(bytes, parseSize), objects: limit(objects), buckets: limit(buckets) }),
    done: redraw,
  });
}
