// A bucket's multipart uploads that were begun, and neither completed nor aborted.

/** @import { Entry } from "./s3.js" */
import { retried, tolerate } from "./api.js";
import { named, propose } from "./bulk.js";
import { ask } from "./dialogs.js";
import { div, literal, paragraph } from "./dom.js";
import { count, date, size, sum } from "./format.js";
import { paged } from "./loading.js";
import * as s3 from "./s3.js";
import { button, empty, figure, notice, table } from "./widgets.js";
import * as xml from "./xml.js";

/** Each row costs a request. */
const PAGE_UPLOADS = 25;
const EFFECT = "The parts are deleted. A client that is still sending them fails, and must start again. Objects stay.";

/** One that has ended meanwhile is no error. @param {string} bucket @param {Entry} upload */
export const abort = (bucket, { key, uploadId }) => s3.request("DELETE", bucket, { key, uploadId }).catch(tolerate(404));

/** @param {string} bucket */
export function unfinished(bucket) {
  const listing = paged(async (cursor) => {
    const { entries, next } = await s3.list(bucket, { prefix: "", uploads: true, cursor, limit: PAGE_UPLOADS });
    if (entries.length === 0)
      return {
        content: empty("upload", "No unfinished uploads", "Uploads in parts appear here until they are completed or aborted."),
        next,
        isEmpty: true,
      };
    const rows = await Promise.all(entries.map((upload) => row(bucket, upload, listing.reload)));
    const all = button("Abort all", () => abortAll(bucket, listing.restart));
    return {
      content: [div("spread", "Their parts take space, and count against quotas.", all), table(["Name", "Parts", "Begun", ""], rows)],
      next,
    };
  });
  return listing;
}

/** @param {string} bucket @param {Entry} upload @param {() => unknown} done @returns {Promise<import("./dom.js").Content[]>} */
async function row(bucket, upload, done) {
  const content = [paragraph(literal(upload.key)), notice("warn", EFFECT)];
  const question = { title: "Abort this upload?", content, verb: "Abort", danger: true, submit: () => abort(bucket, upload), done };
  const sizes = await partSizes(bucket, upload).catch(tolerate(400, 403, 404));
  return [
    literal(upload.key),
    figure(sizes ? `${size(sum(sizes))} in ${count(sizes.length, "part")}` : "Unknown"),
    figure(date(upload.modified)),
    div(
      "actions",
      button("Abort", () => ask(question), "quiet"),
    ),
  ];
}

/** @param {string} bucket @param {Entry} upload */
async function partSizes(bucket, { key, uploadId }) {
  const sizes = [];
  for (let after = "0"; after;) {
    const page = await s3.result(await s3.request("GET", bucket, { key, uploadId, "part-number-marker": after }));
    sizes.push(...xml.all(page, "Part Size").map((bytes) => Number(bytes.textContent)));
    after = xml.text(page, "IsTruncated") === "true" ? xml.text(page, "NextPartNumberMarker") : "";
  }
  return sizes;
}

/** @param {string} bucket @param {() => Promise<unknown>} end */
function abortAll(bucket, end) {
  return propose({
    past: "Aborted",
    noun: "upload",
    async *steps(signal) {
      for await (const entry of s3.walk(bucket, { prefix: "", uploads: true }, signal)) yield { kind: "upload", entry };
    },
    idle: () => "All uploads have ended.",
    question: ({ all }) => ({
      title: `Abort ${count(all.count, "upload")}?`,
      content: [named(all), notice("warn", EFFECT)],
      verb: "Abort",
      danger: true,
    }),
    act: (batch, run) => run.each(batch, ({ entry }) => retried(() => abort(bucket, entry), run.signal)),
    end,
  });
}
