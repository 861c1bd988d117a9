// The objects of one folder, a page at a time.

/** @import { Entry } from "./s3.js" */
import { askToDelete, undelete } from "./deletion.js";
import { ask } from "./dialogs.js";
import { div, element, literal } from "./dom.js";
import { date, size } from "./format.js";
import { icon } from "./icons.js";
import { download, share } from "./links.js";
import { paged } from "./loading.js";
import { openObject } from "./object_details.js";
import { address, parameter } from "./route.js";
import * as s3 from "./s3.js";
import { droppedFiles, enqueue, whenUploaded } from "./uploads.js";
import { badge, button, checkbox, empty, field, figure, iconButton, input, searchBox, table } from "./widgets.js";

/** @typedef {{bucket: string, prefix: string, versions: boolean, reload: () => unknown}} Folder */

/** @param {Folder} folder @param {string} prefix */
const addressOf = ({ bucket, versions }, prefix) => address("buckets", { bucket, prefix, versions: versions ? "yes" : "" });

/** @param {string} bucket @param {string} prefix */
export function objects(bucket, prefix) {
  const versions = Boolean(parameter("versions"));
  /** @type {Folder} */
  const folder = { bucket, prefix, versions, reload: () => listing.reload() };
  const search = searchBox("Find by prefix", () => listing.restart());
  const listing = paged(async (cursor) => {
    const { entries, next } = await s3.list(bucket, { prefix: prefix + search.value, cursor, delimiter: "/", versions });
    const shown = entries.filter((entry) => entry.key !== prefix || entry.bytes > 0);
    if (shown.length > 0) return { content: entryTable(folder, shown), next };
    if (search.value)
      return { content: empty("folder", "No key matches", "The search compares the beginning of names, with their case."), next };
    return {
      content: empty("upload", next ? "Nothing on this page" : "Nothing here yet", "Drop files or folders here to upload them."),
      next,
    };
  });
  const toggle = input({ checked: versions, onchange: () => location.assign(addressOf({ ...folder, versions: !versions }, prefix)) });
  const actions = div(
    "row",
    button("New folder", () => createFolder(folder)),
    button("Upload folder", () => pickFiles(folder, true)),
    button([icon("upload"), "Upload"], () => pickFiles(folder, false), "primary"),
  );
  const tools = div("spread", div("spread", search, checkbox("Show versions", toggle)), actions);
  const browser = div("browser stack", prefix && breadcrumbs(folder), tools, listing);
  browser.ondragover = () => browser.classList.add("dropping");
  browser.ondragleave = () => browser.classList.remove("dropping");
  browser.ondrop = async ({ dataTransfer }) => {
    browser.classList.remove("dropping");
    if (dataTransfer) enqueue(bucket, prefix, await droppedFiles(dataTransfer));
  };
  whenUploaded(() => browser.isConnected && listing.reload());
  return browser;
}

/** @param {Folder} folder */
function breadcrumbs(folder) {
  const links = [...folder.prefix.matchAll(/([^/]*)\//g)].flatMap(({ 0: whole, 1: name, index }) => [
    element("span", "muted", "/"),
    element("a", { href: addressOf(folder, folder.prefix.slice(0, index) + whole) }, literal(name || "(empty)")),
  ]);
  return element("nav", { className: "row", ariaLabel: "Folders" }, element("a", { href: addressOf(folder, "") }, folder.bucket), links);
}

/** @param {Folder} folder @param {Entry[]} entries */
function entryTable(folder, entries) {
  const rows = entries.map((entry) => ({ entry, box: input({ type: "checkbox", ariaLabel: `Select ${entry.key}` }) }));
  const selected = () => rows.filter(({ box }) => box.checked).map(({ entry }) => entry);
  const remove = button([icon("remove"), "Delete selected"], () => askToDelete(folder, selected()), "quiet");
  const all = input();
  const cells = rows.map(({ entry, box }) => row(folder, entry, box));
  const made = div("tight", div("spread selection", checkbox("Select page", all), remove), table(["Name", "Size", "Modified", ""], cells));
  remove.disabled = true;
  made.onchange = ({ target }) => {
    if (target === all) for (const { box } of rows) box.checked = all.checked;
    all.checked = selected().length === rows.length;
    remove.disabled = selected().length === 0;
  };
  return made;
}

/** @param {Folder} folder @param {Entry} entry @param {HTMLInputElement} box */
function row(folder, entry, box) {
  const { bucket, prefix, reload } = folder;
  const name = literal(entry.key.slice(prefix.length) || entry.key);
  const remove = iconButton("remove", "Delete", () => askToDelete(folder, [entry]));
  if (entry.kind === "folder") {
    const link = element("a", { className: "name", href: addressOf(folder, entry.key) }, icon("folder"), name);
    return [div("entry", box, link), element("span", "muted", "Folder"), "", div("actions", remove)];
  }
  const isMarker = entry.kind === "marker";
  const state = isMarker ? badge("bad", entry.latest ? "Deleted" : "Old marker") : !entry.latest && badge("plain", "Old version");
  const actions = isMarker
    ? entry.latest && button("Undelete", () => undelete(bucket, entry.key).then(reload), "quiet")
    : [iconButton("download", "Download", () => download(bucket, entry)), iconButton("share", "Share", () => share(bucket, entry))];
  const open = button([icon("file"), name], () => openObject(bucket, entry, reload), "name");
  return [
    div("entry", box, open, state),
    !isMarker && figure(size(entry.bytes)),
    figure(date(entry.modified)),
    div("actions", actions, remove),
  ];
}

/** @param {Folder} folder @param {boolean} webkitdirectory */
function pickFiles({ bucket, prefix }, webkitdirectory) {
  const picker = input({ type: "file", multiple: true, webkitdirectory });
  picker.onchange = () =>
    enqueue(
      bucket,
      prefix,
      [...(picker.files ?? [])].map((file) => ({ name: file.webkitRelativePath || file.name, file })),
    );
  picker.click();
}

/** @param {Folder} folder */
function createFolder({ bucket, prefix, reload }) {
  const name = input({ required: true });
  const submit = () =>
    s3.request("PUT", bucket, { key: `${prefix}${name.value.replace(/\/$/, "")}/` }, { headers: { "if-none-match": "*" } });
  ask({ title: "New folder", content: field("Name", name), verb: "Create", submit, done: reload });
}
