// Downloads and shared links. Always holds: no URL carries the session's token.

/** @import { Target } from "./s3.js" */
import { inquire } from "./api.js";
import { ask, copyable, openDialog } from "./dialogs.js";
import { element, literal, paragraph, small } from "./dom.js";
import { date } from "./format.js";
import { field, notice, prose, select } from "./widgets.js";

/** The browser streams it to disk. @param {string} bucket @param {Target} target */
export async function download(bucket, { key, versionId }) {
  const { url } = await inquire("tickets", { bucket, key, version: versionId });
  element("a", { href: url, download: "" }).click();
}

/** @param {string} bucket @param {Target} target */
export function share(bucket, { key, versionId }) {
  const lifetime = select([
    ["3600", "1 hour"],
    ["86400", "1 day"],
    ["604800", "7 days"],
  ]);
  ask({
    title: "Share",
    content: [
      paragraph("Everyone with the link can download “", literal(key), "”."),
      field("Valid for", lifetime, "A single link cannot be withdrawn."),
    ],
    verb: "Create link",
    submit: () => inquire("shares", { bucket, key, version: versionId, expires_s: Number(lifetime.value) }),
    done: ({ url, expires_ms }) =>
      openDialog("Shared link", [loopbackWarning(url), copyable("Link", url), small(`It expires on ${date(expires_ms)}.`)]),
  });
}

/** @param {string} url */
function loopbackWarning(url) {
  const advice =
    "This link works only on the node's own machine. To share with others, an operator must set `public_url` under `[s3]`, or give `up` or `server` the flag `--public-url`.";
  return /^(localhost|127(\.\d+){3}|\[::1\])$/.test(new URL(url).hostname) && notice("warn", paragraph(prose(advice)));
}

/** Hands a file that was made here to the browser's downloads. @param {string} name @param {Blob} content */
export function save(name, content) {
  const href = URL.createObjectURL(content);
  element("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
