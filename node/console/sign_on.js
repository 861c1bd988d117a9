// Single sign-on: the way to a provider and back. Always holds: a provider's answer counts only in the tab that asked for it, and only once.

/** @import { Entry } from "./sign_in.js" */
import { callAs, path } from "./api.js";
import { div, paragraph } from "./dom.js";
import { reason } from "./format.js";
import { redraw } from "./route.js";
import { entrance } from "./sign_in.js";
import { button, notice, prose } from "./widgets.js";

const ATTEMPT = `keepstone-attempt:${location.pathname}`;

/** Leaves the page for the provider's. @param {string} name */
export async function beginSignOn(name) {
  const { url, attempt } = await callAs(null, "POST", path`session/sign-ons/${name}`, { console: new URL(".", location.href).href });
  const state = new URL(url).searchParams.get("state");
  sessionStorage.setItem(ATTEMPT, JSON.stringify({ attempt, state, screen: location.hash }));
  location.assign(url);
}

/**
 * Begins a sign-on, or finishes it with the query of the provider's redirect. Returns the page to show, unless it has signed in.
 * @param {string} name @param {string} answer @param {Entry} enter
 */
export async function signOnPage(name, answer, enter) {
  try {
    if (!answer) return await beginSignOn(name);
    const sessions = await finishSignOn(name, new URLSearchParams(answer));
    if (sessions.length === 1 && sessions[0]) return await enter(sessions[0].token);
    const choices = sessions.map(({ scope, role, token }) =>
      button(role ? `Role ${role}` : scope === "admin" ? "Administrator" : "View only", () => enter(token)),
    );
    return entrance("Continue as", null, div("providers tight", choices));
  } catch (error) {
    return entrance("Not signed in", null, [notice("bad", paragraph(prose(reason(error)))), button("Back", redraw)]);
  }
}

/** @param {string} name @param {URLSearchParams} answer @returns {Promise<{scope: string, role: string | null, token: string}[]>} */
async function finishSignOn(name, answer) {
  const { attempt, state, screen } = JSON.parse(sessionStorage.getItem(ATTEMPT) ?? "{}");
  sessionStorage.removeItem(ATTEMPT);
  if (!attempt || answer.get("state") !== state) throw new Error("This answer of a provider belongs to no attempt of this tab.");
  if (answer.has("error")) throw new Error(`The provider refused: ${answer.get("error_description") ?? answer.get("error")}`);
  history.replaceState(null, "", location.pathname + screen);
  const given = { attempt, code: answer.get("code") ?? "", state: answer.get("state"), issuer: answer.get("iss") };
  return (await callAs(null, "POST", path`session/sign-ons/${name}/code`, given)).sessions;
}
