// The objects of one folder, a page at a time.

/** @import { Entry } from "./s3.js" */
/** @import { NamedFile } from "./uploads.js" */
import { openActions } from "./actions_menu.js";
import { tolerate } from "./api.js";
import { publicWarning } from "./bucket_policy.js";
import { askToDelete, undelete } from "./deletion.js";
import { ask, toast } from "./dialogs.js";
import { div, element, fill, literal } from "./dom.js";
import { count, date, parsePath, size } from "./format.js";
import { icon } from "./icons.js";
import { download, share } from "./links.js";
import { paged } from "./loading.js";
import { lockWarning } from "./lock.js";
import { openObject } from "./object_details.js";
import { askToRestore } from "./restoring.js";
import { address, parameter } from "./route.js";
import * as s3 from "./s3.js";
import { findAnywhere, listInOrder } from "./search.js";
import { droppedFiles, enqueue, whenUploaded } from "./uploads.js";
import { badge, button, checkbox, empty, field, figure, iconButton, input, searchBox, select, table } from "./widgets.js";

/** @typedef {{bucket: string, prefix: string, versions: boolean, reload: () => unknown}} Folder */

/** @type {[string, string][]} */
const ORDERS = [
  ["", "By name"],
  ["newest", "Newest first"],
  ["largest", "Largest first"],
];

/** @param {Folder} folder @param {string} prefix */
const addressOf = ({ bucket, versions }, prefix, more = {}) =>
  address("buckets", { bucket, prefix, versions: versions ? "yes" : "", ...more });

/** @param {string} bucket @param {string} prefix */
export function objects(bucket, prefix) {
  const versions = Boolean(parameter("versions"));
  /** @type {Folder} */
  const folder = { bucket, prefix, versions, reload: () => listing.reload() };
  const search = searchBox("Find by prefix", () => {
    isAnywhere = false;
    return listing.restart();
  });
  search.value = parameter("search");
  const order = Object.assign(select(ORDERS, parameter("order")), { ariaLabel: "Order", onchange: () => listing.restart() });
  let isAnywhere = Boolean(parameter("anywhere"));
  function searchAnywhere() {
    isAnywhere = true;
    return listing.restart();
  }
  /** @param {string} cursor */
  function fetchPage(cursor) {
    order.disabled = isAnywhere;
    if (isAnywhere) return findAnywhere(bucket, { prefix, cursor, versions }, search.value);
    const wanted = { prefix: prefix + search.value, cursor, delimiter: "/", versions };
    return order.value ? listInOrder(bucket, wanted, order.value) : s3.list(bucket, wanted);
  }
  const listing = paged(async (cursor) => {
    const { entries, next } = await fetchPage(cursor);
    const shown = entries.filter((entry) => entry.key !== prefix || entry.bytes > 0);
    /** @type {import("./dom.js").Content} */
    const wider = search.value && !isAnywhere && div("row", button("Search anywhere in names and subfolders", searchAnywhere));
    if (shown.length > 0) return { content: [entryTable(folder, shown), wider], next };
    if (next) return { content: empty("folder", "Nothing on this page", "More keys follow."), next };
    if (cursor && isAnywhere) return { content: empty("folder", "No more keys match", "The earlier pages have all that was found.") };
    if (cursor) return { content: null, isEmpty: true };
    if (!search.value) return { content: await emptyFolder(folder) };
    const advice = isAnywhere ? "No name here or below has this text." : "The search compares the beginning of names, with their case.";
    return { content: [empty("folder", "No key matches", advice), wider] };
  });
  function toggleVersions() {
    const kept = { search: search.value, order: order.value, anywhere: isAnywhere ? "yes" : "" };
    location.assign(addressOf({ ...folder, versions: !versions }, prefix, kept));
  }
  const toggle = input({ checked: versions, onchange: toggleVersions });
  const actions = div(
    "row",
    button("More", () => openActions({ bucket, key: prefix, isFolder: true }, folder.reload)),
    button("New folder", () => createFolder(folder)),
    button("Upload folder", () => pickFiles(folder, true)),
    button([icon("upload"), "Upload"], () => pickFiles(folder, false), "primary"),
  );
  const tools = div("spread", div("spread", search, order, checkbox("Show versions", toggle)), actions);
  const warning = div("stack");
  void publicWarning(bucket).then((content) => fill(warning, content));
  const browser = div("browser stack", warning, prefix && breadcrumbs(folder), tools, listing);
  browser.ondragover = () => browser.classList.add("dropping");
  browser.ondragleave = () => browser.classList.remove("dropping");
  browser.ondrop = async ({ dataTransfer }) => {
    browser.classList.remove("dropping");
    if (dataTransfer) await upload(folder, droppedFiles(dataTransfer));
  };
  whenUploaded(() => browser.isConnected && listing.reload());
  return browser;
}

/** @param {Folder} folder */
async function emptyFolder(folder) {
  const { bucket, prefix, versions } = folder;
  const history = versions ? null : await s3.list(bucket, { prefix, versions: true, limit: 2 }).catch(tolerate(403));
  if (!history?.entries.some(({ key, latest }) => key !== prefix || !latest))
    return empty("upload", "Nothing here yet", "Drop files or folders here to upload them.");
  const made = empty("time", "Only deleted objects", "Their old versions remain, and take space.");
  const show = button("Show them", () => location.assign(addressOf({ ...folder, versions: true }, prefix)));
  made.append(
    div(
      "row",
      show,
      button("Restore to a point in time", () => askToRestore(bucket, prefix, folder.reload)),
    ),
  );
  return made;
}

/** Asks first if the bucket will lock them. @param {Folder} folder @param {NamedFile[] | Promise<NamedFile[]>} chosen */
async function upload({ bucket, prefix }, chosen) {
  const chosenMs = performance.now();
  const files = await chosen;
  const [content, done] = [files.length > 0 && (await lockWarning(bucket)), () => enqueue(bucket, prefix, files, chosenMs)];
  if (!content) return done();
  ask({ title: `Upload and lock ${count(files.length, "file")}?`, content, verb: "Upload and lock", submit: async () => null, done });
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
  const more = iconButton("more", "More actions", () => openActions({ bucket, key: entry.key, isFolder: entry.kind === "folder" }, reload));
  if (entry.kind === "folder") {
    const link = element("a", { className: "name", href: addressOf(folder, entry.key) }, icon("folder"), name);
    return [div("entry", box, link), element("span", "muted", "Folder"), "", div("actions", more, remove)];
  }
  const isMarker = entry.kind === "marker";
  const state = isMarker ? badge("bad", entry.latest ? "Deleted" : "Old marker") : !entry.latest && badge("plain", "Old version");
  const actions = isMarker
    ? entry.latest && button("Undelete", () => undelete(bucket, entry.key, reload), "quiet")
    : [iconButton("download", "Download", () => download(bucket, entry)), iconButton("share", "Share", () => share(bucket, entry))];
  const open = button([icon("file"), name], () => openObject(bucket, entry, reload), "name");
  return [
    div("entry", box, open, state),
    !isMarker && figure(size(entry.bytes)),
    figure(date(entry.modified)),
    div("actions", actions, entry.latest && !isMarker && more, remove),
  ];
}

/** @param {Folder} folder @param {boolean} webkitdirectory */
function pickFiles(folder, webkitdirectory) {
  const picker = input({ type: "file", multiple: true, webkitdirectory });
  picker.onchange = () => {
    if (webkitdirectory) toast("The browser leaves out empty folders. Drop the folder here to keep them.", true);
    const files = [...(picker.files ?? [])].map((file) => ({ name: file.webkitRelativePath || file.name, file }));
    return upload(folder, files);
  };
  picker.click();
}

/** @param {Folder} folder */
async function createFolder({ bucket, prefix, reload }) {
  const name = input({ required: true });
  async function submit() {
    const path = parsePath(name.value).replace(/[^/]$/, "$&/");
    if (!path) throw new Error("Give the folder a name.");
    const key = prefix + path;
    // A folder also exists without an object of its own, if it holds others.
    const inside = await s3.list(bucket, { prefix: key, limit: 1 }).catch(tolerate(403));
    const create = () => s3.request("PUT", bucket, { key }, { headers: { "if-none-match": "*" } }).catch(tolerate(412));
    if (inside?.entries.length || !(await create())) throw new Error("A folder of this name exists already.");
  }
  ask({ title: "New folder", content: [field("Name", name), await lockWarning(bucket)], verb: "Create", submit, done: reload });
}
