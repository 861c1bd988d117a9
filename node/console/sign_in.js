// The ways to sign in. Always holds: a password, secret key or stored token is sent once, and stored nowhere.

/** @import { Content } from "./dom.js" */
import { callAs, login } from "./api.js";
import { form } from "./dialogs.js";
import { div, element, fill, paragraph, small } from "./dom.js";
import { capitalized, count } from "./format.js";
import { brand, button, field, input, notice, prose } from "./widgets.js";

/** @typedef {(token: string) => Promise<void>} Entry Takes the token of a new session. */

const METHOD = "keepstone-sign-in";
const METHODS = { Password: byPassword, "Key pair": byKeyPair, Token: byToken };

/** @param {Entry} enter @param {(name: string) => unknown} signOn */
export function signIn(enter, signOn) {
  const left = login.filesLeft ? element("strong", {}, `${count(login.filesLeft, "file")} did not finish uploading.`) : null;
  const ended = login.ended && notice("warn", paragraph(prose(capitalized(login.ended))), left);
  return entrance("Sign in", ended, signInForms(enter, signOn));
}

/** A page for a caller that is not signed in. @param {string} title @param {Content} remark @param {Content} content */
export function entrance(title, remark, content) {
  document.title = `${title} · Keepstone`;
  return element("main", "login stack", brand(), div("remarks stack", remark), div("card stack", element("h1", {}, title), content));
}

/** @param {Entry} enter @param {(name: string) => unknown} signOn */
export function signInForms(enter, signOn) {
  const [providers, tabs, shown] = [div("providers tight"), div("methods"), div("")];
  /** @param {string | null} wanted */
  function show(wanted) {
    const [title, draw] = Object.entries(METHODS).find(([title]) => title === wanted) ?? ["Password", byPassword];
    for (const tab of tabs.children) tab.ariaPressed = `${tab.textContent === title}`;
    fill(shown, draw(enter));
  }
  /** @param {string} title */
  function choose(title) {
    localStorage.setItem(METHOD, title);
    show(title);
    shown.querySelector("input")?.focus();
  }
  tabs.append(...Object.keys(METHODS).map((title) => button(title, () => choose(title))));
  show(localStorage.getItem(METHOD));
  callAs(null, "GET", "session/sign-ons").then(
    (/** @type {{names: string[]}} */ { names }) =>
      providers.append(...names.map((name) => button(`Continue with ${name}`, () => signOn(name)))),
    () => providers.append(small("Single sign-on is not available now.")),
  );
  return [tabs, shown, providers];
}

/** @param {Entry} enter */
function byPassword(enter) {
  const name = input({ required: true, autocomplete: "username", autofocus: true });
  const password = input({ required: true, type: "password", autocomplete: "current-password" });
  const hint = "For operators. If it is lost, run `keepstone operator reset NAME` on a node.";
  const submit = () => callAs(null, "POST", "session/password", { name: name.value.trim(), password: password.value });
  return method([field("Name", name), field("Password", password, hint)], submit, enter);
}

/** @param {Entry} enter */
function byKeyPair(enter) {
  const accessKey = input({ required: true, autocomplete: "username", autofocus: true });
  const secretKey = input({ required: true, type: "password", autocomplete: "current-password" });
  const submit = () => callAs(null, "POST", "session", { access_key: accessKey.value.trim(), secret_key: secretKey.value.trim() });
  return method([field("Access key", accessKey), field("Secret key", secretKey, "You get the rights of this key.")], submit, enter);
}

/** @param {Entry} enter */
function byToken(enter) {
  const token = input({ required: true, type: "password", autofocus: true });
  const hint = "Or run `keepstone console` on a node. It prints a link that signs you in.";
  return method(field("Operator token", token, hint), async () => ({ token: await sessionOf(token.value.trim()) }), enter);
}

/** A stored token is exchanged, so that the browser keeps nothing that lasts. @param {string} token @returns {Promise<string>} */
export const sessionOf = async (token) => (token.startsWith("kst_") ? (await callAs(token, "POST", "session/token")).token : token);

/** @param {Content} fields @param {() => Promise<{token: string}>} submit @param {Entry} enter */
const method = (fields, submit, enter) => form(fields, element("button", "primary", "Sign in"), async () => enter((await submit()).token));
