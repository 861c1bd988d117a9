// The admin API and the session's token. Always holds: the token leaves only as a header to this origin. Each tab keeps its own, so no tab
// changes its caller unasked. A new tab begins with the one that the browser has kept last.

/** @import { Answers, Lists, Page, Session } from "./answers.js" */
import * as xml from "./xml.js";

/** Several clusters may be behind one proxy. */
const TOKEN = `keepstone-token:${location.pathname}`;
const TIMEOUT_MS = 60_000;
/** The pauses between the attempts add up to a minute, which outlasts a node's restart. */
const ATTEMPTS_MAX = 7;
export const PAGE_ITEMS = 100;

/**
 * The caller, once the server has named it. Or why the last token was dropped, and how many uploads that cut off.
 * `lapse` resolves when the user has signed in again, or has given up.
 * @type {{session?: Session, ended?: string, filesLeft?: number, lapse?: () => Promise<void>}}
 */
export const login = {};
export const isAdmin = () => login.session?.scope === "admin";
export const isUser = () => login.session?.scope === "user";
export const token = () => sessionStorage.getItem(TOKEN);
export const rememberedToken = () => localStorage.getItem(TOKEN);
/** Whether `key` names that token in the browser's storage. @param {string | null} key */
export const isRemembered = (key) => key === TOKEN;

/** Changes this tab's caller. Without `value`, new tabs do not get the old token either. @param {string | null} value @param {string} [ended] */
export function setToken(value, ended) {
  if (!value && rememberedToken() === token()) localStorage.removeItem(TOKEN);
  if (value) sessionStorage.setItem(TOKEN, value);
  else sessionStorage.removeItem(TOKEN);
  Object.assign(login, { session: undefined, ended, filesLeft: 0 });
}

/** Stores a token for this tab and for new ones. @param {string} value */
export function keepToken(value) {
  for (const storage of [sessionStorage, localStorage]) storage.setItem(TOKEN, value);
}

/** For a request that is sent now. After a 401, the result waits for a new session, and says whether the request may be repeated. */
export function resumption() {
  const [sent, caller] = [token(), login.session];
  return async () => {
    if (caller && caller === login.session && sent === token()) await login.lapse?.();
    return Boolean(caller) && caller === login.session;
  };
}

/** A request that failed. Its status is 0 if no answer came. */
export class Refusal extends Error {
  /** @param {number} status @param {string} body The admin API's JSON, S3's XML, or a proxy's page. */
  constructor(status, body = "") {
    super(
      status
        ? `The server answered with status ${status}.`
        : "The node does not answer. Check that it runs, or open another node's console.",
    );
    this.status = status;
    /** The request was a change, and no answer of the node says whether it was made. */
    this.mayBeDone = false;
    /** S3's name for the error. */
    this.code = /<Code>(\w+)/.exec(body)?.[1];
    if (status === 403) this.message = "Access denied.";
    if (status === 413) this.message = "A proxy refuses requests of this size. Raise its limit.";
    if (body.startsWith("{")) this.message = JSON.parse(body).message ?? this.message;
    else if (body.includes("<Error>")) this.message = xml.text(xml.parse(body), "Message") || xml.text(xml.parse(body), "Code");
  }
}

/** For `catch`: gives null for refusals with these statuses. @param {number[]} statuses */
export const tolerate =
  (...statuses) =>
  (/** @type {unknown} */ error) => {
    if (error instanceof Refusal && statuses.includes(error.status)) return null;
    throw error;
  };

/** @typedef {RequestInit & {changesNothing?: boolean}} Request Some requests only ask, although their method is POST. */

/** Throws a `Refusal` unless the answer is a success. @param {string} url Relative. @param {Request} request @returns {Promise<Response>} */
export async function send(url, request) {
  const isResumed = resumption();
  try {
    return await sendAs(token(), url, request);
  } catch (error) {
    if (error instanceof Refusal && error.status === 401 && (await isResumed())) return send(url, request);
    throw error;
  }
}

/** @param {string | null} bearer @param {string} url @param {Request} request */
async function sendAs(bearer, url, request) {
  const headers = new Headers(request.headers);
  if (bearer) headers.set("authorization", `Bearer ${bearer}`);
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS), ...request, headers }).catch(() => null);
  if (response?.ok) return response;
  const refusal = new Refusal(response?.status ?? 0, await response?.text());
  refusal.mayBeDone = isUnanswered(refusal) && !request.changesNothing && !["GET", "HEAD"].includes(request.method ?? "GET");
  throw refusal;
}

/** Whether the node's answer was lost. A proxy reports that with 502 or 504. @param {unknown} error */
export const isUnanswered = (error) => error instanceof Refusal && [0, 502, 504].includes(error.status);

/** Whether a change may have been made although it failed. @param {unknown} error */
export const mayBeDone = (error) => error instanceof Refusal && error.mayBeDone;

/** Whether the node, and not the request, is at fault. @param {unknown} error */
export const mayPass = (error) => error instanceof Refusal && [0, 429, 500, 502, 503, 504].includes(error.status);

/** @template Result @param {() => Promise<Result>} attempt @param {AbortSignal} signal @param {(error: Refusal) => boolean} isSafe */
export async function retried(attempt, signal, isSafe = () => true) {
  for (let attempts = 1; ; attempts++) {
    signal.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (!mayPass(error) || !isSafe(/** @type {Refusal} */ (error)) || signal.aborted || attempts === ATTEMPTS_MAX) throw error;
    }
    await new Promise((resume) => {
      setTimeout(resume, 500 * 2 ** attempts);
      signal.addEventListener("abort", resume);
    });
  }
}

/** Encodes the names in a path. @param {TemplateStringsArray} parts @param {string[]} names */
export function path(parts, ...names) {
  // A browser resolves such a segment, so the request would reach another resource.
  if (names.some((name) => /^\.{0,2}$/.test(name))) throw new Error("A browser cannot address this name. Use the command line.");
  return String.raw(parts, ...names.map(encodeURIComponent));
}

/** @typedef {"GET" | "POST" | "PUT" | "PATCH" | "DELETE"} Method */

/** @param {Method} method @param {string} route @param {object} [body] */
export const call = async (method, route, body) => (await send(`admin/v1/${route}`, { method, ...json(body) })).json();

/** A POST that changes nothing, so a lost answer leaves no doubt. @param {string} route @param {object} body */
export async function inquire(route, body) {
  return (await send(`admin/v1/${route}`, { method: "POST", changesNothing: true, ...json(body) })).json();
}

/**
 * A call that begins or ends a session. It goes on if the tab closes, and a 401 is only thrown.
 * @param {string | null} bearer @param {Method} method @param {string} route @param {object} [body]
 */
export async function callAs(bearer, method, route, body) {
  return (await sendAs(bearer, `admin/v1/${route}`, { method, keepalive: true, ...json(body) })).json();
}

/** @param {object} [body] */
const json = (body) => body && { headers: { "content-type": "application/json" }, body: JSON.stringify(body) };

/** @template {keyof Answers} Route @param {Route} route @returns {Promise<Answers[Route]>} */
export const get = (route) => call("GET", route);

/** @template {keyof Lists} Route @param {Route} route @returns {Promise<Page<Lists[Route]>>} */
export function list(route, after = "", prefix = "", limit = PAGE_ITEMS) {
  return call("GET", `${route}?${new URLSearchParams({ after, prefix, limit: `${limit}` })}`);
}

/** @template {keyof Lists} Route @param {Route} route */
export async function listAll(route) {
  let page = await list(route, "", "", 1000);
  const { items } = page;
  while (page.next) {
    page = await list(route, page.next, "", 1000);
    items.push(...page.items);
  }
  return items;
}
