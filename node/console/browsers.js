// A bucket's settings for browsers: CORS rules and its website. Always holds: a change sends the rest back as the server has it.

import { ask } from "./dialogs.js";
import { div, literal, paragraph } from "./dom.js";
import { count, parseOrigin, parsePath } from "./format.js";
import { redraw } from "./route.js";
import * as s3 from "./s3.js";
import { badge, button, checkbox, facts, field, iconButton, input, prose, table } from "./widgets.js";
import { all, serialize, tag, text } from "./xml.js";

const METHODS = ["GET", "HEAD", "PUT", "POST", "DELETE"];

/** @param {Element} parent @param {string} name */
const listed = (parent, name) =>
  all(parent, name)
    .map((one) => one.textContent)
    .join(", ");

/** @param {string} bucket */
export async function cors(bucket) {
  const rows = all(await s3.setting(bucket, { cors: "" }), "CORSRule").map((rule) => [
    literal(listed(rule, "AllowedOrigin")),
    listed(rule, "AllowedMethod"),
    literal(listed(rule, "AllowedHeader")),
    literal(listed(rule, "ExposeHeader")),
    div(
      "actions",
      iconButton("remove", "Remove origins", () => removeOrigins(bucket, rule)),
    ),
  ]);
  const summary = rows.length
    ? "The first rule that fits applies. It grants no permission."
    : "No rules: scripts of other sites cannot use this bucket.";
  return [
    rows.length > 0 && table(["Origins", "Methods", "May send", "May read", ""], rows),
    div(
      "spread",
      summary,
      button("Allow origins", () => allowOrigins(bucket)),
    ),
  ];
}

/** @param {string} bucket @param {(rules: Element[]) => Element[]} edit */
async function changeCors(bucket, edit) {
  const rules = edit(all(await s3.setting(bucket, { cors: "" }), "CORSRule"));
  await s3.putSetting(bucket, "cors", rules.length ? tag("CORSConfiguration", ...rules) : null);
}

/** @param {string} bucket */
function allowOrigins(bucket) {
  const [origins, sent, exposed] = [input({ required: true }), input({ value: "*" }), input({ value: "ETag" })];
  const boxes = METHODS.map((value) => input({ value, checked: ["GET", "HEAD"].includes(value) }));
  /** @param {string} name @param {HTMLInputElement} box @param {(word: string) => string} parse */
  const tags = (name, box, parse = String) => box.value.split(/[\s,]+/).flatMap((word) => (word ? [tag(name, parse(word))] : []));
  async function submit() {
    const methods = boxes.filter((box) => box.checked).map((box) => tag("AllowedMethod", box.value));
    if (methods.length === 0) throw new Error("Choose a method.");
    const rule = tag(
      "CORSRule",
      ...tags("AllowedHeader", sent),
      ...methods,
      ...tags("AllowedOrigin", origins, parseOrigin),
      ...tags("ExposeHeader", exposed),
    );
    await changeCors(bucket, (rules) => [...rules, rule]);
  }
  const content = [
    field("Origins", origins, "Such as `https://app.example.com`, separated by spaces. Each may have one `*`."),
    div(
      "spread",
      boxes.map((box) => checkbox(box.value, box)),
    ),
    field("Headers that a script may send", sent),
    field("Headers that a script may read", exposed),
  ];
  ask({ title: "Add CORS rule", content, verb: "Add", submit, done: redraw });
}

/** @param {string} bucket @param {Element} rule */
function removeOrigins(bucket, rule) {
  const content = paragraph(`${listed(rule, "AllowedMethod")} from `, literal(listed(rule, "AllowedOrigin")));
  const submit = () => changeCors(bucket, (rules) => rules.filter((other) => serialize(other) !== serialize(rule)));
  ask({ title: "Remove this CORS rule?", content, verb: "Remove", danger: true, submit, done: redraw });
}

/** @param {string} bucket */
export async function website(bucket) {
  const site = await s3.setting(bucket, { website: "" });
  const rules = all(site, "RoutingRule").length;
  const known = facts({
    Index: text(site, "IndexDocument Suffix"),
    "Error page": text(site, "ErrorDocument Key"),
    "Redirects to": text(site, "RedirectAllRequestsTo HostName"),
    Routing: rules > 0 && count(rules, "rule"),
  });
  const content = paragraph("The site stops, and its configuration is removed. Objects and their permissions stay.");
  const submit = () => s3.putSetting(bucket, "website", null);
  const off = button("Turn off", () =>
    ask({ title: "Turn off the website?", content, verb: "Turn off", danger: true, submit, done: redraw }),
  );
  return [
    site ? known : paragraph("Serves the bucket's public objects as a static site."),
    div(
      "spread",
      badge(site ? "accent" : "plain", site ? "On" : "Off"),
      div(
        "row",
        site && off,
        button("Set pages", () => setPages(bucket, site)),
      ),
    ),
  ];
}

/** @param {string} bucket @param {Element | null} site */
function setPages(bucket, site) {
  const index = input({ required: true, value: text(site, "IndexDocument Suffix") || "index.html" });
  const stored = text(site, "ErrorDocument Key");
  const error = input({ value: stored });
  async function submit() {
    const [suffix, key] = [parsePath(index.value), error.value === stored ? stored : parsePath(error.value)];
    const pages = [key && tag("ErrorDocument", tag("Key", key)), tag("IndexDocument", tag("Suffix", suffix))];
    const rules = all(await s3.setting(bucket, { website: "" }), "RoutingRules");
    await s3.putSetting(bucket, "website", tag("WebsiteConfiguration", ...pages, ...rules));
  }
  const content = [
    field("Index document", index, "Served for each folder."),
    field("Error document", error, "Optional."),
    text(site, "RedirectAllRequestsTo") && paragraph("This replaces the redirect of all requests."),
    paragraph(prose("Only public objects are served, and only by nodes that have `[website] listen`, or `keepstone up --website PORT`.")),
  ];
  ask({ title: `Website of ${bucket}`, content, verb: "Save", submit, done: redraw });
}
