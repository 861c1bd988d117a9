// The life of a session: its beginning, the warning before its end, its renewal, and the sign-out.
// Always holds: forms, uploads and requests outlast a session only if the next one has the same rights.

/** @import { Session } from "./answers.js" */
import { callAs, isRemembered, keepToken, login, Refusal, setToken, token } from "./api.js";
import { ask, openDialog, toast } from "./dialogs.js";
import { div, fill, paragraph } from "./dom.js";
import { count, reason } from "./format.js";
import { redraw } from "./route.js";
import { signInForms } from "./sign_in.js";
import { button, field, input, notice, prose } from "./widgets.js";

const WARNING_MS = 5 * 60_000;
const ENDED = "Your session has ended.";

/** By this browser's clock. */
let endsAtMs = Number.POSITIVE_INFINITY;
/** @type {HTMLDialogElement | undefined} */
let renewal;
/** While the session has ended: resumes each request that waits for the next one. @type {(() => void)[] | undefined} */
let waiting;
const warningText = paragraph();
const warning = notice("warn", div("spread", warningText, button("Sign in again", openRenewal)));

/** Operators of one scope can finish each other's work. @param {Session} session */
const rights = ({ scope, account, name }) => (scope === "user" ? `${account} ${name}` : scope);

/** Makes `value` this tab's token and the browser's, once the server has named its holder. @param {string} value @param {Session} session */
export function begin(value, session) {
  keepToken(value);
  // Requests know their caller by this object.
  login.session = Object.assign(login.session ?? {}, session);
  endsAtMs = Date.now() + (session.expires_ms ?? Number.POSITIVE_INFINITY) - session.now_ms;
  resume();
}

/** Goes on with the session `value`: where the last one stopped if it has the same rights, or else afresh. @param {string} value */
export async function enter(value) {
  if (await renew(value)) return;
  setToken(value);
  resume();
  redraw();
}

/** False if the session `value` has other rights than this tab's. @param {string} value */
async function renew(value) {
  const session = await callAs(value, "GET", "session");
  if (!login.session || rights(session) !== rights(login.session)) return false;
  begin(value, session);
  return true;
}

function resume() {
  for (const proceed of waiting ?? []) proceed();
  waiting = undefined;
  renewal?.close();
  watch();
}

/** Covers the screen until the user has signed in again, or has given up. @returns {Promise<void>} */
function lapse() {
  if (!waiting || !renewal?.isConnected) {
    waiting ??= [];
    openRenewal();
  }
  return new Promise((proceed) => waiting?.push(proceed));
}

function openRenewal() {
  const signOn = (/** @type {string} */ name) =>
    open(`${location.pathname}#${new URLSearchParams({ sign_on: name })}`, "_blank", "noopener");
  const remark = `${waiting ? ENDED : "Your session ends soon."} Sign in with the same rights, and your forms and uploads go on.`;
  const dialog =
    renewal?.isConnected && renewal.open ? renewal : openDialog("Sign in again", [div("remarks"), ...signInForms(enter, signOn)]);
  fill(dialog.querySelector(".remarks") ?? dialog, paragraph(remark));
  dialog.classList.toggle("lapsed", Boolean(waiting));
  if (dialog === renewal) return;
  renewal = dialog;
  dialog.addEventListener("close", () => {
    if (!waiting || renewal !== dialog) return;
    setToken(null, ENDED);
    resume();
    redraw();
  });
}

/** The warning stands in the topmost dialog, because a browser disables all that is behind one. It takes no focus. */
function watch() {
  const leftMs = endsAtMs - Date.now();
  if (!login.session || leftMs > WARNING_MS || renewal?.isConnected) warning.remove();
  else {
    const text = `Your session ends in ${count(Math.max(Math.ceil(leftMs / 60_000), 1), "minute")}.`;
    if (warningText.textContent !== text) warningText.textContent = text;
    const place = [...document.querySelectorAll("main, dialog[open] > .stack")].at(-1);
    if (warning.parentElement !== place) place?.prepend(warning);
  }
  if (login.session && leftMs <= 0 && !waiting) void lapse();
}

/** The browser forgets the session at once. If the server cannot end it, the sign-in page says so. */
export async function endSession() {
  const ending = token();
  setToken(null);
  resume();
  history.replaceState(null, "", location.pathname);
  redraw();
  const place = document.querySelector(".remarks");
  try {
    await callAs(ending, "DELETE", "session");
    if (place) fill(place, notice("good", "You are signed out."));
  } catch (error) {
    if (error instanceof Refusal && error.status === 401) return;
    const effect = "This browser has forgotten the session, but the cluster could not end it. It stays valid until it expires.";
    if (place) fill(place, notice("warn", paragraph(effect), paragraph(prose(reason(error)))));
  }
}

export function changePassword() {
  const present = input({ required: true, type: "password", autocomplete: "current-password" });
  const chosen = input({ required: true, type: "password", autocomplete: "new-password", minLength: 12 });
  const repeated = input({ required: true, type: "password", autocomplete: "new-password" });
  ask({
    title: "Change password",
    content: [
      paragraph("This ends your other sessions, and the links that you have shared."),
      field("Present password", present),
      field("New password", chosen, "12 to 256 characters."),
      field("New password again", repeated),
    ],
    verb: "Change",
    async submit() {
      if (chosen.value !== repeated.value) throw new Error("The two new passwords differ.");
      await enter((await callAs(token(), "PUT", "session/password", { password: present.value, new_password: chosen.value })).token);
    },
    done: () => toast("The password is changed"),
  });
}

login.lapse = lapse;
setInterval(watch, 1000);
// Another tab has signed in or out.
addEventListener("storage", ({ key, oldValue, newValue }) => {
  if (!isRemembered(key) || !login.session || newValue === token()) return;
  if (!newValue && oldValue === token()) void lapse();
  else if (newValue && (oldValue === token() || renewal?.isConnected)) renew(newValue).catch(() => null);
});
