// The XML documents of S3. Always holds: their nodes never enter the page.

const verbatim = { createHTML: (/** @type {string} */ text) => text };
/** index.html makes the browser refuse all other parsing of markup. @type {typeof verbatim} */
const policy = Reflect.get(window, "trustedTypes")?.createPolicy("s3-xml", verbatim) ?? verbatim;
const NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/";
const factory = document.implementation.createDocument(NAMESPACE, "");

/** @param {string} source */
export function parse(source) {
  const parsed = new DOMParser().parseFromString(policy.createHTML(source), "application/xml");
  if (parsed.querySelector("parsererror")) throw new Error("The answer is not valid XML. Check the proxy, if there is one.");
  return parsed.documentElement;
}

/** @param {Element | null} parent @param {string} selector */
export const all = (parent, selector) => [...(parent?.querySelectorAll(selector) ?? [])];

/** The text of the first match, or an empty string. @param {Element | null} parent @param {string} selector */
export const text = (parent, selector) => parent?.querySelector(selector)?.textContent ?? "";

/** @param {string} name @param {(Element | string)[]} children */
export function tag(name, ...children) {
  const made = factory.createElementNS(NAMESPACE, name);
  made.append(...children);
  return made;
}

/** A parser would read a bare carriage return as a line feed, and so name another key. @param {Element} root */
export const serialize = (root) => new XMLSerializer().serializeToString(root).replaceAll("\r", "&#13;");
