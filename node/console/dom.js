// Builds elements. Always holds: a string becomes a text node, never markup.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Child | Child[]} Content */

/** @param {Content[]} content */
const present = (content) => content.flat().flatMap((child) => (child ? [child] : []));

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string | Partial<HTMLElementTagNameMap[Tag]>} properties A string gives the classes.
 * @param {Content[]} content
 */
export function element(tag, properties = {}, ...content) {
  const made = document.createElement(tag);
  made.append(...present(content));
  Object.assign(made, typeof properties === "string" ? { className: properties } : properties);
  return made;
}

/** @param {string} classes @param {Content[]} content */
export const div = (classes, ...content) => element("div", classes, ...content);
/** @param {Content[]} content */
export const paragraph = (...content) => element("p", {}, ...content);
/** @param {Content[]} content */
export const small = (...content) => element("small", {}, ...content);

/** A user's text, with its spaces kept and its control characters made visible. @param {string} text */
export function literal(text) {
  return element(
    "bdi",
    {},
    text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (hidden) => `\\u{${hidden.charCodeAt(0).toString(16)}}`),
  );
}

/** @param {string} tag @param {Record<string, string>} attributes @param {Content[]} content */
export function svg(tag, attributes, ...content) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...present(content));
  return made;
}

/** @param {Element} parent @param {Content[]} content */
export function fill(parent, ...content) {
  parent.replaceChildren(...present(content));
}

/**
 * Like `fill`, for content that is drawn again and again. Children that look the same stay, with their listeners and selected text.
 * The focus returns to the element with the same id.
 * @param {Element} parent @param {Content[]} content
 */
export function update(parent, ...content) {
  const focused = document.activeElement?.id;
  const old = [...parent.childNodes];
  for (const child of present(content)) {
    const former = old.shift();
    if (!former) parent.append(child);
    else if (typeof child === "string" || !former.isEqualNode(child)) former.replaceWith(child);
  }
  for (const left of old) left.remove();
  if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
}
