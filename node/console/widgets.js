// The parts that screens are made of.

/** @import { Content } from "./dom.js" */
/** @import { IconName } from "./icons.js" */
import { div, element, paragraph, small } from "./dom.js";
import { icon } from "./icons.js";

/** @typedef {"good" | "warn" | "bad" | "plain" | "accent"} Tone */

/**
 * It ignores clicks while `action` runs. What the action throws is shown by main.js.
 * @param {Content} label @param {() => unknown} action
 */
export function button(label, action, className = "") {
  const made = element("button", { type: "button", className }, label);
  made.onclick = async () => {
    if (made.ariaBusy) return;
    made.ariaBusy = "true";
    try {
      await action();
    } finally {
      made.ariaBusy = null;
    }
  };
  return made;
}

/** @param {IconName} name @param {string} label @param {() => unknown} action */
export const iconButton = (name, label, action) => Object.assign(button(icon(name), action, "quiet"), { title: label, ariaLabel: label });

/** @param {string} label @param {() => unknown} action */
export const addButton = (label, action) => button([icon("add"), label], action, "primary");

/** @param {Tone} tone @param {string} text */
export const badge = (tone, text) => element("span", `badge ${tone}`, text);

/** A short value that stays on one line. @param {string} text */
export const figure = (text) => element("span", "figure", text);

export const brand = () => div("brand", element("img", { src: "logo.svg", alt: "", width: 28, height: 28 }), "Keepstone");

/** @param {Tone} tone @param {Content[]} content */
export function notice(tone, ...content) {
  const properties = { className: `notice ${tone}`, role: tone === "bad" ? "alert" : "status" };
  return element("div", properties, icon(tone === "good" ? "check" : "alert"), div("", ...content));
}

/** Sets what stands between backticks as code. @param {string} text */
export const prose = (text) => text.split("`").map((part, index) => (index % 2 ? element("code", {}, part) : part));

/** @param {string} label @param {number} fraction From 0 to 1. */
export function bar(label, fraction, tone = "") {
  const percent = Math.round(100 * Math.min(fraction || 0, 1));
  const filled = element("span");
  filled.style.width = `${percent}%`;
  return element("div", { className: `bar ${tone}`, role: "progressbar", ariaLabel: label, ariaValueNow: `${percent}` }, filled);
}

/** @param {Content} title @param {Content[]} actions */
export const heading = (title, ...actions) => div("spread", element("h1", {}, title), div("row", ...actions));

/** @param {string} title @param {Content[]} content */
export const card = (title, ...content) =>
  element("section", { className: "card stack", ariaLabel: title }, element("h2", {}, title), ...content);

/** @param {IconName} name @param {string} title @param {string} advice */
export const empty = (name, title, advice) => div("card empty", icon(name), element("h2", {}, title), paragraph(small(prose(advice))));

/** @param {string[]} titles @param {Content[][]} rows */
export function table(titles, rows) {
  const head = titles.map((title) => element("th", title ? {} : { ariaLabel: "Actions" }, title));
  /** A narrow screen has no columns, and shows the title in each cell. @param {Content} content @param {number} column */
  function cell(content, column) {
    const made = element("td", {}, content);
    if (column > 0 && titles[column]) made.dataset.title = titles[column];
    return made;
  }
  const body = rows.map((cells) => element("tr", {}, cells.map(cell)));
  return element("table", {}, element("thead", {}, element("tr", {}, head)), element("tbody", {}, body));
}

/** Terms without a value are left out. @param {Record<string, Content>} terms */
export function facts(terms) {
  const pairs = Object.entries(terms).flatMap(([term, value]) => (value ? [element("dt", {}, term), element("dd", {}, value)] : []));
  return element("dl", {}, pairs);
}

/** @param {Content} label @param {string} href @param {boolean} isCurrent */
export const tab = (label, href, isCurrent) => element("a", { href, ariaCurrent: isCurrent ? "page" : null }, label);

/** @param {Partial<HTMLInputElement>} properties */
export const input = (properties = {}) =>
  element("input", { autocomplete: "off", autocapitalize: "off", spellcheck: false, ...properties });

/** For a name that cannot have spaces. It drops those that are pasted around the name. */
export function nameInput(value = "") {
  const box = input({ required: true, value });
  box.onchange = () => {
    box.value = box.value.trim();
  };
  // A browser resolves such a segment of an address, so the console could create the thing, but never remove it.
  box.oninput = () => box.setCustomValidity(/^\s*\.\.?\s*$/.test(box.value) ? "A name cannot be “.” or “..”." : "");
  return box;
}

/** @param {string} value */
export const editor = (value, rows = 14) => element("textarea", { value, rows, spellcheck: false });

/** @param {(string | [value: string, label: string])[]} choices */
export function select(choices, chosen = "") {
  const pairs = choices.map((choice) => (typeof choice === "string" ? [choice, choice] : choice));
  const options = pairs.map(([value, label]) => new Option(label, value, false, value === chosen));
  return element("select", {}, options);
}

/** @param {string} label @param {HTMLElement} control */
export function field(label, control, hint = "") {
  Object.assign(control, { ariaLabel: label, ariaDescription: hint });
  return element("label", "tight", label, control, hint && small(prose(hint)));
}

/** @param {Content} label @param {HTMLInputElement} box */
export const checkbox = (label, box) => element("label", "entry", Object.assign(box, { type: "checkbox" }), label);

/** Calls `changed` when typing pauses. @param {string} label @param {() => unknown} changed */
export function searchBox(label, changed) {
  let timer = 0;
  const oninput = () => {
    clearTimeout(timer);
    timer = window.setTimeout(changed, 250);
  };
  return input({ type: "search", placeholder: label, ariaLabel: label, oninput });
}
