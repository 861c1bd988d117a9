// One object: its facts, preview, tags and versions. Always holds: its bytes appear only as text, or as a raster image of a type set here.

/** @import { Entry, Target } from "./s3.js" */
import { auditButton } from "./audit.js";
import { askToDelete, undelete } from "./deletion.js";
import { ask, openDialog } from "./dialogs.js";
import { div, element, literal, small } from "./dom.js";
import { count, date, size } from "./format.js";
import { icon } from "./icons.js";
import { download, share } from "./links.js";
import { loaded, paged } from "./loading.js";
import { editMetadata, metadataFacts } from "./metadata.js";
import { makeCurrent } from "./restoring.js";
import * as s3 from "./s3.js";
import { badge, button, facts, field, figure, iconButton, input, table } from "./widgets.js";
import * as xml from "./xml.js";

/** By their first bytes, since many clients store no type. */
const IMAGE_TYPES = { "image/png": /^\x89PNG/, "image/jpeg": /^\xff\xd8\xff/, "image/gif": /^GIF8[79]a/, "image/webp": /^RIFF.{4}WEBP/s };
const IMAGE_BYTES_MAX = 16 << 20;
const TEXT_BYTES_MAX = 64 << 10;

/** @param {string} bucket @param {Entry} entry @param {() => unknown} changed */
export function openObject(bucket, { key, versionId, kind, latest }, changed) {
  const target = { key, versionId };
  function reload() {
    dialog.close();
    return changed();
  }
  const history = paged(async (cursor) => {
    const { entries, next } = await s3.versions(bucket, key, cursor, 20);
    return {
      content: table(
        ["Modified", "Size", ""],
        entries.map((entry) => versionRow(bucket, entry, reload)),
      ),
      next,
    };
  });
  const parts =
    kind === "marker" ? [] : [loaded(() => summary(bucket, target, latest, reload)), element("h3", {}, "Tags"), tags(bucket, target)];
  const versions = div("spread", element("h3", {}, "Versions"), auditButton(key, { bucket, key }));
  const dialog = openDialog(literal(key), [...parts, versions, history], "drawer");
}

/** @param {string} bucket @param {Target} target @param {boolean} isCurrent @param {() => unknown} reload */
async function summary(bucket, target, isCurrent, reload) {
  const { headers } = await s3.request("HEAD", bucket, target);
  const [bytes, type] = [Number(headers.get("content-length")), headers.get("x-keepstone-content-type") ?? ""];
  const storageClass = headers.get("x-amz-storage-class") ?? "STANDARD";
  const lockedUntil = headers.get("x-amz-object-lock-retain-until-date");
  const known = facts({
    Size: bytes < 1024 ? count(bytes, "byte") : `${size(bytes)} (${count(bytes, "byte")})`,
    Type: type,
    Modified: date(headers.get("last-modified") ?? ""),
    Class: storageClass,
    ETag: headers.get("etag")?.replaceAll('"', ""),
    Version: headers.get("x-amz-version-id"),
    Encryption: headers.get("x-amz-server-side-encryption"),
    Locked: lockedUntil && `${headers.get("x-amz-object-lock-mode")} until ${date(lockedUntil)}`,
    "Legal hold": headers.get("x-amz-object-lock-legal-hold"),
    Replication: headers.get("x-amz-replication-status"),
    ...metadataFacts(headers),
  });
  if (["GLACIER", "DEEP_ARCHIVE"].includes(storageClass) && !headers.has("x-amz-restore")) {
    const week = s3.checksummed(xml.tag("RestoreRequest", xml.tag("Days", "7")));
    const restore = button("Restore for 7 days", () => s3.request("POST", bucket, { ...target, restore: "" }, week).then(reload));
    return [div("spread", "An archived object cannot be read.", restore), known];
  }
  const save = button([icon("download"), "Download"], () => download(bucket, target), "primary");
  return [
    div(
      "row",
      save,
      button([icon("share"), "Share"], () => share(bucket, target)),
      isCurrent && button("Edit metadata", () => editMetadata(bucket, target.key, reload)),
    ),
    bytes > 0 && loaded(() => preview(bucket, target, bytes)),
    known,
  ];
}

/** @param {string} bucket @param {Target} target @param {number} bytes */
async function preview(bucket, target, bytes) {
  const first = async (/** @type {number} */ most) =>
    (await s3.request("GET", bucket, target, { headers: { range: `bytes=0-${most - 1}` } })).arrayBuffer();
  const start = await first(TEXT_BYTES_MAX);
  const magic = String.fromCharCode(...new Uint8Array(start.slice(0, 12)));
  const type = Object.entries(IMAGE_TYPES).find(([, pattern]) => pattern.test(magic))?.[0];
  const none = small("There is no preview of this file.");
  if (type && bytes <= IMAGE_BYTES_MAX) {
    const body = bytes > TEXT_BYTES_MAX ? await first(IMAGE_BYTES_MAX) : start;
    const image = element("img", { className: "preview", alt: "Preview", src: URL.createObjectURL(new Blob([body], { type })) });
    const shown = await image.decode().then(
      () => image,
      () => none,
    );
    URL.revokeObjectURL(image.src);
    return shown;
  }
  const text = new TextDecoder().decode(start, { stream: true });
  if (text.includes("\0") || text.includes("\ufffd")) return none;
  return [element("pre", {}, text), bytes > TEXT_BYTES_MAX && small(`The first ${size(TEXT_BYTES_MAX)}.`)];
}

/** @param {string} bucket @param {Target} target */
function tags(bucket, target) {
  const query = { ...target, tagging: "" };
  const fetchTags = async () => xml.all(await s3.setting(bucket, query), "Tag");
  /** @param {string} name @param {string} [value] Without one, the tag is removed. */
  async function set(name, value) {
    const present = await fetchTags();
    const pairs = present.filter((pair) => xml.text(pair, "Key") !== name);
    if (value !== undefined && pairs.length < present.length) throw new Error("The object has a tag of this name. Remove that first.");
    if (value !== undefined) pairs.push(xml.tag("Tag", xml.tag("Key", name), xml.tag("Value", value)));
    await s3.request("PUT", bucket, query, s3.checksummed(xml.tag("Tagging", xml.tag("TagSet", ...pairs))));
  }
  function add() {
    const [name, value] = [input({ required: true }), input()];
    ask({
      title: "Add tag",
      content: [field("Name", name), field("Value", value)],
      verb: "Add",
      submit: () => set(name.value, value.value),
      done: region.reload,
    });
  }
  /** @param {Element} pair @returns {HTMLElement} */
  function chip(pair) {
    const name = xml.text(pair, "Key");
    const remove = iconButton("close", `Remove tag ${name}`, () => set(name).then(region.reload));
    return div("chip", literal(`${name} = ${xml.text(pair, "Value")}`), remove);
  }
  const region = loaded(async () => div("row", (await fetchTags()).map(chip), button("Add tag", add)));
  return region;
}

/** @param {string} bucket @param {Entry} entry @param {() => unknown} reload */
function versionRow(bucket, entry, reload) {
  const isMarker = entry.kind === "marker";
  const actions = div(
    "actions",
    isMarker && entry.latest && button("Undelete", () => undelete(bucket, entry.key, reload), "quiet"),
    !isMarker && !entry.latest && button("Make current", () => makeCurrent(bucket, entry, reload), "quiet"),
    !isMarker && iconButton("download", "Download version", () => download(bucket, entry)),
    iconButton("remove", "Delete version", () => askToDelete({ bucket, versions: true, reload }, [entry])),
  );
  return [
    div("row", date(entry.modified), entry.latest && badge("accent", "Current")),
    figure(isMarker ? "Delete marker" : size(entry.bytes)),
    actions,
  ];
}
