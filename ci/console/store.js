// The processes under test. Always holds: they listen on loopback only, and end with the test file, as does their folder.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

export const BINARY = process.env.CONSOLE_BINARY ?? assert.fail("run `cargo ci console`, or set CONSOLE_BINARY");
export const WAIT_MS = 90_000;
export const folder = mkdtempSync(join(tmpdir(), "keepstone-console-"));
/** The folder for screenshots and logs. */
export const RESULTS = fileURLToPath(new URL("../../target/console/", import.meta.url));
mkdirSync(RESULTS, { recursive: true });
const log = openSync(`${RESULTS}${basename(process.argv[1] ?? "", ".test.js")}.log`, "w");
/** The environment could name another store. */
const options = { cwd: folder, env: { PATH: process.env.PATH } };

/** @type {import("node:child_process").ChildProcess[]} */
const started = [];
process.on("SIGTERM", () => process.exit(1));
process.on("exit", cleanUp);
// The test runner ends without an exit event if the setup of a file fails.
process.on("uncaughtExceptionMonitor", cleanUp);

function cleanUp() {
  for (const child of started) child.kill("SIGKILL");
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
}

/** @param {string} name */
export const findProgram = (name) =>
  `${process.env.PATH}:/usr/sbin`
    .split(":")
    .map((place) => join(place, name))
    .find(existsSync);

/** @param {string} program @param {string[]} flags */
export function start(program, ...flags) {
  const child = spawn(program, flags, { ...options, stdio: ["ignore", "ignore", log] });
  started.push(child);
  child.unref();
  return child;
}

/** Runs a command and returns its output. @param {string[]} flags */
export const keepstone = async (...flags) => (await promisify(execFile)(BINARY, flags, { ...options, timeout: 4 * WAIT_MS })).stdout.trim();

/** Below the ports that the kernel hands out: it may give one of those again, as soon as it is closed. */
let nextPort = 10_000 + (process.pid % 200) * 100;

export async function freeAddress() {
  for (;;) {
    const port = nextPort++;
    const server = createServer().listen(port, "127.0.0.1");
    try {
      await once(server, "listening");
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code === "EADDRINUSE") continue;
      throw error;
    }
    await once(server.close(), "close");
    return `127.0.0.1:${port}`;
  }
}

/** Waits until `check` stops throwing. @template Result @param {() => Promise<Result>} check */
export async function eventually(check) {
  for (const deadline = Date.now() + WAIT_MS; ; await sleep(300)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Returns its path. @param {string} name @param {string | Buffer} content */
export function file(name, content) {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
  return path;
}

/** Starts `keepstone up`. */
export async function up() {
  const endpoint = await freeAddress();
  start(BINARY, "up", "--listen", endpoint, "--admin", await freeAddress(), "--metrics", "off");
  return { endpoint: `http://${endpoint}`, ...(await connect()) };
}

/** A link that signs in, and S3 and admin requests beside the browser, to prepare and verify. @param {string[]} flags */
export async function connect(...flags) {
  await eventually(() => keepstone("status", ...flags));
  const link = await keepstone("console", ...flags);
  const { origin } = new URL(link);
  const token = await keepstone("token", "create", "operator", "--scope", "admin", ...flags);
  /** @param {string} method @param {string} bucket @param {Record<string, string>} query @param {string | Buffer<ArrayBuffer>} [body] */
  async function s3(method, bucket, query = {}, body = undefined, more = {}) {
    const headers = { authorization: `Bearer ${token}`, ...more };
    const response = await fetch(`${origin}/s3/${bucket}?${new URLSearchParams(query)}`, { method, headers, body });
    const text = await response.text();
    if (response.status === 404 && method === "GET") return null;
    assert.ok(response.ok, `${method} ${bucket}: ${response.status} ${text}`);
    return text;
  }
  /** @param {string} method @param {string} route @param {object} [body] */
  async function admin(method, route, body) {
    const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
    const response = await fetch(`${origin}/admin/v1/${route}`, { method, headers, body: JSON.stringify(body) });
    assert.ok(response.ok, `${route}: ${await response.clone().text()}`);
    return response.json();
  }
  return { link, origin, token, s3, admin };
}
