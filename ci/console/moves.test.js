// The console's own code for a move, against a model of S3, in every order of its requests. It needs no browser.
//
// A copy reads and writes in two steps. A request may also lose its answer, and take effect at any later time. As the check is made in every
// state, it covers each move that stops half way.

import assert from "node:assert/strict";
import { test } from "node:test";

/** @type {(url: string, request: RequestInit) => unknown} */
let server = () => null;
Object.assign(globalThis, {
  window: {},
  location: {},
  document: { implementation: { createDocument() {} } },
  sessionStorage: { getItem() {} },
  DOMParser: class {
    parseFromString = () => ({ querySelector() {}, documentElement: {} });
  },
  fetch: async (/** @type {string} */ url, /** @type {RequestInit} */ request) => server(url, request),
});
const { describe, holdTheSame, moveObject } = await import("../../node/console/object_copy.js");

/**
 * An ETag is a letter for the bytes. Under SSE-KMS, a number follows that differs in each copy.
 * @typedef {Record<string, string | undefined>} Objects ETags by key.
 * @typedef {{method: string, key: string, from?: string, read?: string, ifSource?: string, ifMatch?: string, ifNone?: string}} Request
 * @typedef {[status: number, etag?: string]} Answer Status 0 is a lost answer.
 * @typedef {{from: string, to: string, answers: Answer[], request: Request | null}} Move
 * @typedef {{objects: Objects, moves: Move[], late: Request[], losses: number, replaced: string[]}} World
 */

/** What the move does after these answers, or null at its end. @param {Move} move @param {boolean} isUnpaid @returns {Promise<Request | null>} */
function replay({ from, to, answers }, isUnpaid) {
  const left = answers.values();
  return new Promise((resolve) => {
    server = (url, { method = "", headers }) => {
      const [status, etag = ""] = left.next().value ?? [];
      const checksum = { "x-amz-checksum-crc64nvme": etag.charAt(0) };
      if (status === 0) throw new Error("lost");
      if (status) return new Response(null, { status, headers: { etag, "content-length": "1", ...checksum } });
      const given = Object.fromEntries(new Headers(headers));
      const conditions = { ifSource: given["x-amz-copy-source-if-match"], ifMatch: given["if-match"], ifNone: given["if-none-match"] };
      resolve({ method, key: url.slice(-1), from: given["x-amz-copy-source"]?.slice(-1), ...conditions });
      return new Promise(() => {});
    };
    async function run() {
      const { signal } = new AbortController();
      // This stands for the listing. The user agrees to replace whatever it shows.
      const replaces = (await describe({ bucket: "b", key: to }, signal).catch(() => null))?.etag;
      await moveObject(await describe({ bucket: "b", key: from }, signal), { bucket: "b", key: to, replaces }, isUnpaid, { signal });
    }
    Promise.allSettled([run()]).then(() => resolve(null));
  });
}

/** One step of a request. No answer means that it has another. @param {World} world @param {Request} request @returns {Answer | undefined} */
function serve({ objects, replaced }, request, fresh = "") {
  const { method, key, from, read, ifSource, ifMatch, ifNone } = request;
  const present = objects[from && !read ? from : key];
  if (method === "HEAD") return present ? [200, present] : [404];
  const wanted = from && !read ? ifSource : ifMatch;
  if (wanted && present !== wanted) return [present ? 412 : 404];
  if (from && !read) return void Object.assign(request, { read: present });
  if (ifNone && present) return [412];
  if (read && present && present[0] !== read[0]) replaced.push(present.charAt(0));
  objects[key] = read && read.length > 1 ? read[0] + fresh : read;
  return [200];
}

/**
 * The first state that lacks bytes which no move was told to replace, or else all the ways in which the moves end.
 * @param {Objects} objects @param {string[]} routes @param {number} losses The most answers that are lost.
 */
async function explore(objects, routes, losses, isUnpaid = false) {
  /** @type {Map<string, Request | null>} */
  const requests = new Map();
  /** @param {Move} move */
  async function advance(move) {
    const past = JSON.stringify([move.from, move.to, move.answers]);
    if (!requests.has(past)) requests.set(past, await replay(move, isUnpaid));
    move.request = requests.get(past) ?? null;
    if (!move.request) move.answers = [];
  }
  /** @type {Move[]} */
  const moves = routes.map(([from = "", to = ""]) => ({ from, to, answers: [], request: null }));
  for (const move of moves) await advance(move);
  const [states, ends] = [new Set([JSON.stringify({ objects, moves, late: [], losses, replaced: [] })]), new Set()];
  for (const state of states) {
    const copy = () => /** @type {World} */ (JSON.parse(state));
    const add = (/** @type {World} */ world) => states.add(JSON.stringify(world));
    const now = copy();
    const left = Object.values(now.objects).join("");
    if (Object.values(objects).some((etag = "") => !`${left}${now.replaced}`.includes(etag.charAt(0))) || !left) return { loss: state };
    if (now.moves.every(({ request }) => !request)) ends.add(Object.keys(now.objects).sort().join(""));
    for (const place of now.late.keys()) {
      const world = copy();
      if (serve(world, world.late[place] ?? assert.fail(), "9")) world.late.splice(place, 1);
      add(world);
    }
    for (const [place, { request }] of now.moves.entries())
      for (const isLost of !request ? [] : now.losses && request.method !== "HEAD" ? [false, true] : [false]) {
        const world = copy();
        const move = world.moves[place] ?? assert.fail();
        const sent = move.request ?? assert.fail();
        if (isLost) Object.assign(world, { late: [...world.late, sent], losses: world.losses - 1 });
        const answer = isLost ? /** @type {Answer} */ ([0]) : serve(world, sent, `${place}${move.answers.length}`);
        if (answer) {
          move.answers.push(answer);
          await advance(move);
        }
        add(world);
      }
  }
  return { ends: [...ends].sort() };
}

// The pause before a retry.
Object.assign(globalThis, { setTimeout: (/** @type {() => void} */ resume) => queueMicrotask(resume) });
// Made before the first test begins: the runner slows each await.
const STARTS = [{ a: "X" }, { a: "X", b: "X" }, { a: "X", b: "Y" }, { a: "X1" }, { a: "X1", b: "X2" }];
/** @type {Awaited<ReturnType<typeof explore>>[]} */
const races = [];
for (const start of STARTS) races.push(await explore(start, ["ab", "ba"], 2));
for (const routes of ["ab ba ba", "ab ab ba", "ab bc ca"]) races.push(await explore({ a: "X" }, routes.split(" "), 0));
const alone = [await explore({ a: "X" }, ["ab"], 0), await explore({ a: "X", b: "Y" }, ["ab"], 0), await explore({ a: "X1" }, ["ab"], 0)];
const unpaid = await explore({ a: "X" }, ["ab", "ba"], 0, true);

test("no order of opposite or circular moves loses an object", () => {
  for (const race of races) assert.equal(race.loss, undefined);
});

test("a move that meets no other leaves only its destination", () => {
  for (const { ends } of alone) assert.deepEqual(ends, ["b"]);
});

test("the model finds the loss if moves delete whatever they have verified", () => assert.ok(unpaid.loss));

test("an equal CRC, or another class or encryption, does not make a copy needless", async () => {
  /** @param {object} one @param {object} other */
  function compare(one, other) {
    server = (url) => new Response(null, { headers: { "content-length": "1", etag: "X", ...(url.endsWith("a") ? one : other) } });
    return holdTheSame({ bucket: "b", key: "a" }, { bucket: "b", key: "b" }, new AbortController().signal);
  }
  const withSum = (/** @type {string} */ name) => compare({ [name]: "sum" }, { [name]: "sum", etag: "Y" });
  assert.deepEqual([await withSum("x-amz-checksum-crc64nvme"), await withSum("x-amz-checksum-sha256")], [false, true]);
  const [cold, encrypted] = [{ "x-amz-storage-class": "GLACIER" }, { "x-amz-server-side-encryption": "AES256" }];
  assert.deepEqual([await compare({}, cold), await compare(encrypted, {}), await compare({}, encrypted)], [false, false, true]);
});
