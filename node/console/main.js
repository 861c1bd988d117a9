// The entry point: finds out who is signed in, and draws the frame with the screen that the address names.

import { access } from "./access.js";
import { callAs, isUser, login, Refusal, rememberedToken, setToken, token } from "./api.js";
import { buckets } from "./buckets.js";
import { clusterSettings } from "./cluster_settings.js";
import { copies } from "./copies.js";
import { ask, showFailure } from "./dialogs.js";
import { div, element, fill, paragraph, small } from "./dom.js";
import { count, reason } from "./format.js";
import { hardware } from "./hardware.js";
import { icon } from "./icons.js";
/** @import { Session } from "./answers.js" */
import { ownerName } from "./keys.js";
import { overview } from "./overview.js";
import { address, parameter, redraw } from "./route.js";
import { begin, endSession, enter } from "./session.js";
import { sessionOf, signIn } from "./sign_in.js";
import { beginSignOn, signOnPage } from "./sign_on.js";
import { cancelUploads, unfinishedUploads, uploadPanel } from "./uploads.js";
import { brand, button, iconButton, notice, prose, tab } from "./widgets.js";

const SCREENS = /** @type {const} */ ([
  { name: "overview", title: "Overview", icon: "overview", draw: overview, forUsers: false },
  { name: "hardware", title: "Hardware", icon: "node", draw: hardware, forUsers: false },
  { name: "copies", title: "Copies", icon: "copy", draw: copies, forUsers: false },
  { name: "cluster", title: "Cluster", icon: "sliders", draw: clusterSettings, forUsers: false },
  { name: "buckets", title: "Buckets", icon: "bucket", draw: buckets, forUsers: true },
  { name: "access", title: "Access", icon: "key", draw: access, forUsers: true },
]);
const THEME = "keepstone-theme";
/** How operators' tokens begin. A link with a user's session would let that user collect the uploads of whoever opens it. */
const OPERATOR_PREFIXES = ["kst_", btoa('{"credential":{"Link"')];

async function draw() {
  const [linked = "", signOn, answer = ""] = ["token", "sign_on", "answer"].map(parameter);
  if (linked || signOn) history.replaceState(null, "", location.pathname);
  if (OPERATOR_PREFIXES.some((prefix) => linked.startsWith(prefix))) setToken(linked);
  else if (signOn && (answer || !login.session)) {
    const page = await signOnPage(signOn, answer, enter);
    return page && fill(document.body, page);
  }
  // No upload goes on under another caller's token.
  if (!login.session) {
    login.filesLeft ||= unfinishedUploads();
    void cancelUploads();
  }
  const shown = token();
  if (!shown) return fill(document.body, signIn(enter, beginSignOn));
  try {
    if (!login.session) {
      const value = await sessionOf(shown);
      const session = await callAs(value, "GET", "session");
      if (shown !== token()) return;
      begin(value, session);
    }
    if (login.session) drawFrame(login.session);
  } catch (error) {
    if (shown !== token()) return;
    if (error instanceof Refusal && error.status === 401) {
      setToken(null, error.message);
      takeRemembered();
      return redraw();
    }
    const choices = div("row", button("Try again", redraw), button("Sign out", signOut));
    fill(document.body, element("main", "login stack", brand(), notice("bad", paragraph(prose(reason(error))), choices)));
  }
}

/** Another tab may have signed in. */
function takeRemembered() {
  if (!token() && rememberedToken()) setToken(rememberedToken());
}

/** @param {Session} session */
function drawFrame(session) {
  const screens = SCREENS.filter((screen) => screen.forUsers || !isUser());
  const shown = screens.find((screen) => screen.name === parameter("screen")) ?? screens[0];
  const links = screens.map((screen) => tab([icon(screen.icon), screen.title], address(screen.name), screen === shown));
  const standing = { admin: "Administrator", view: "View only", user: session.account_name }[session.scope];
  const name = isUser() && !session.role ? ownerName(session.user) : session.name;
  const caller = div("", element("strong", { title: name }, name), small(standing));
  const footer = element("footer", {}, caller, iconButton("theme", "Switch theme", switchTheme), iconButton("leave", "Sign out", signOut));
  const main = element("main", { className: "stack", tabIndex: -1 }, shown?.draw());
  fill(document.body, div("frame", element("header", "sidebar", brand(), element("nav", {}, links), footer), main), uploadPanel);
  document.title = `${parameter("bucket") || shown?.title} · Keepstone`;
  main.focus({ preventScroll: true });
}

function signOut() {
  if (unfinishedUploads() === 0) return endSession();
  const content = paragraph(`${count(unfinishedUploads(), "file")} will not be uploaded.`);
  ask({ title: "Sign out?", content, verb: "Sign out", danger: true, submit: cancelUploads, done: endSession });
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  localStorage.setItem(THEME, dataset.theme);
}

document.documentElement.dataset.theme = localStorage.getItem(THEME) ?? "";
addEventListener("hashchange", async ({ newURL }) => {
  await draw();
  if (newURL) scrollTo(0, 0);
});
addEventListener("unhandledrejection", (event) => {
  // Requests that a sign-out has cut off are no news.
  if (token() || event.reason?.status !== 401) showFailure(event.reason);
});
// The browser would leave the page for a file that is dropped beside the target.
for (const name of ["dragover", "drop"]) addEventListener(name, (event) => event.preventDefault());
takeRemembered();
await draw();
