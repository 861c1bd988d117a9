// The headers that are stored with an object: shown, and changed by a copy onto itself.

import { tolerate } from "./api.js";
import { ask, openDialog } from "./dialogs.js";
import { literal, paragraph } from "./dom.js";
import { lockWarning } from "./lock.js";
import { CONTENT_HEADERS, copyObject, describe, metadataOf, REDIRECT } from "./object_copy.js";
import * as s3 from "./s3.js";
import { editor, field } from "./widgets.js";

/** S3 returns text beyond ASCII in the encoded words of RFC 2047. @param {string} value */
function decoded(value) {
  if (!/^(=\?UTF-8\?B\?([\w+/]{4})*([\w+/]{2}==|[\w+/]{3}=)?\?= ?)+$/i.test(value) || value.includes("_")) return value;
  const bytes = value.split(" ").map((word) => atob(word.slice(10, -2)));
  return new TextDecoder().decode(Uint8Array.from(bytes.join(""), (byte) => byte.charCodeAt(0)));
}

/** A header carries bytes, each as one character. @param {string} text */
const asBytes = (text) => String.fromCharCode(...new TextEncoder().encode(text));

/** Terms for `facts`, without the type. @param {Headers} headers */
export function metadataFacts(headers) {
  const pairs = Object.entries(metadataOf(headers)).filter(([name]) => name !== "content-type");
  return Object.fromEntries(pairs.map(([name, value]) => [name, literal(decoded(value))]));
}

/** Of the current version. @param {string} bucket @param {string} key @param {() => unknown} done */
export async function editMetadata(bucket, key, done) {
  const source = await describe({ bucket, key }, new AbortController().signal);
  const text = editor(
    Object.entries(source.metadata)
      .map(([name, value]) => `${name}: ${decoded(value)}`)
      .join("\n"),
    8,
  );
  /** @param {string} line @returns {[string, string]} */
  function header(line) {
    const [, given = "", value = ""] = /^\s*([\w-]+)\s*:\s*(.*?)\s*$/.exec(line) ?? [];
    const name = given.toLowerCase();
    if (![...CONTENT_HEADERS, REDIRECT].includes(name) && !name.startsWith("x-amz-meta-"))
      throw new Error(`“${line}” is no header that S3 stores. Begin your own names with \`x-amz-meta-\`.`);
    const former = source.metadata[name];
    if (former !== undefined && decoded(former) === value) return [name, former];
    const needsEncoding = name.startsWith("x-amz-meta-") && /\P{ASCII}/u.test(value);
    return [name, needsEncoding ? `=?UTF-8?B?${btoa(asBytes(value))}?=` : asBytes(value)];
  }
  /** @param {AbortSignal} signal */
  async function submit(signal) {
    const metadata = Object.fromEntries(
      text.value
        .split("\n")
        .filter((line) => line.trim())
        .map(header),
    );
    if (!metadata["content-type"]) throw new Error("Keep a line for `content-type`.");
    await copyObject(source, { bucket, key, replaces: source.etag, metadata }, { signal });
  }
  const isKept = (await s3.versioning(bucket).catch(tolerate(403))) === "Enabled";
  const danger = "Unless versioning is enabled, the copy could permanently replace an older version. Enable it first.";
  if (!isKept && (source.version ?? "null") !== "null") return void openDialog("Cannot edit metadata", paragraph(danger));
  const content = [
    field("Headers", text, "One on each line, such as `x-amz-meta-owner: ann`."),
    paragraph(`A copy with today's date and no ACL or lock replaces the object.${isKept ? " The present version stays." : ""}`),
    await lockWarning(bucket),
  ];
  ask({ title: "Edit metadata", content, verb: "Save", submit, done });
}
