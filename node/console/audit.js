// The audit records of an object, a folder or an access key. Always holds: every gap that the nodes report stands above the records.

/** @import { AuditAnswer, AuditRecord } from "./answers.js" */
import { call, isAdmin } from "./api.js";
import { openDialog } from "./dialogs.js";
import { div, element, literal, paragraph, small } from "./dom.js";
import { capitalized, date } from "./format.js";
import { paged } from "./loading.js";
import { badge, button, checkbox, field, figure, input, notice, table } from "./widgets.js";

const PAGE_RECORDS = 25;

/** @typedef {{bucket: string, key: string} | {bucket: string, prefix: string} | {access_key: string}} Filter */

/** Only for administrators. @param {string} name @param {Filter} filter */
export const auditButton = (name, filter, className = "") =>
  isAdmin() &&
  button(
    "Audit",
    () =>
      openDialog(
        ["Audit of ", literal(name)],
        records(() => filter),
        "drawer",
      ),
    className,
  );

/** The key can be edited, because a deleted object has no row to begin from. @param {string} bucket @param {string} key @param {boolean} isFolder */
export function openAudit(bucket, key, isFolder) {
  const name = input({ value: key, onchange: () => found.restart() });
  const isPrefix = input({ checked: isFolder, onchange: () => found.restart() });
  const root = `s3://${bucket}/`;
  const found = records(() => {
    // A field drops the line breaks of a key.
    const text = name.value === key.replace(/[\r\n]/g, "") ? key : name.value.slice(name.value.startsWith(root) ? root.length : 0);
    return isPrefix.checked ? { bucket, prefix: text } : { bucket, key: text };
  });
  const hint = "Also the key of a deleted object. Press Enter to search.";
  openDialog(`Audit of ${bucket}`, [field("Key", name, hint), checkbox("All keys that begin with it", isPrefix), found], "drawer");
}

/** @param {() => Filter} filter */
function records(filter) {
  return paged(async (after) => {
    const wanted = filter();
    /** @type {AuditAnswer} */
    const answer = await call("GET", `audit?${new URLSearchParams({ ...wanted, after, limit: `${PAGE_RECORDS}` })}`);
    const gaps = answer.gaps.map((gap) => paragraph(`${capitalized(gap.text)}.`));
    const none = answer.next ? "No record was found so far. Next searches older records." : "No record matches.";
    const name = "key" in wanted ? wanted.key : "prefix" in wanted ? wanted.prefix : "";
    // The records of the bucket itself match any key, so a slip need not give an empty answer.
    const isSlip = /^[\s/]|\s$/.test(name) && !answer.records.some((record) => record.key);
    const reaches = answer.reaches.map((reach) => div("", small(`${capitalized(reach.text)}.`)));
    const content = [
      gaps.length > 0 && notice("warn", element("strong", {}, "Records may be missing"), gaps),
      isSlip && notice("warn", "The key has a space at one end or begins with a slash, and is compared exactly."),
      answer.records.length > 0 ? table(["What and by whom", "When"], answer.records.map(row)) : paragraph(none),
      div("", reaches),
    ];
    return { content, next: answer.next };
  });
}

/** @param {AuditRecord} record */
function row(record) {
  const outcome = record.outcome || `${record.status ?? "interrupted"} ${record.error}`.trim();
  const isDone = record.outcome ? record.outcome === "done" : (record.status ?? 500) < 400 && !record.error;
  const details = {
    Version: record.version,
    By: record.requester,
    "Access key": record.access_key,
    "Session of": record.parent_key,
    From: record.source,
    Client: record.user_agent,
  };
  const lines = Object.entries(details).map(([label, value]) => value && small(`${label}: `, literal(value)));
  const subject = record.change || [record.bucket, record.key].filter(Boolean).join("/");
  const title = div("row", element("strong", {}, record.operation), badge(isDone ? "plain" : "warn", outcome));
  return [div("tight", title, literal(subject), ...lines), [figure(date(record.time_ms)), div("", small(`Node ${record.node}`))]];
}
