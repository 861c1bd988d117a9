// Headless Chromium. Always holds: a test fails if its page asks another origin, opens an alert, or breaks the content security policy.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { findProgram, RESULTS, WAIT_MS } from "./store.js";

export const MARKUP = `"'><img src=x onerror=alert(1)>`;

const browser = await chromium.launch({
  executablePath: findProgram("chromium") ?? assert.fail("chromium is not installed"),
  args: ["--disable-gpu", "--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
after(() => browser.close());

/**
 * A test in a new browser.
 * @param {string} claim @param {string} link @param {(tab: Tab) => Promise<void>} steps @param {string[]} origins Others that it may visit.
 */
export function task(claim, link, steps, origins = []) {
  test(claim, async () => {
    // A test's proxy has a certificate that it has signed itself.
    const ignoreHTTPSErrors = link.startsWith("https:");
    const page = await browser.newPage({
      viewport: { width: 1280, height: 800 },
      locale: "en-GB",
      reducedMotion: "reduce",
      ignoreHTTPSErrors,
    });
    page.setDefaultTimeout(WAIT_MS);
    /** @type {string[]} */
    const faults = [];
    const base = new URL(".", link).href;
    page.context().on("request", (request) => {
      if (![base, "blob:", ...origins].some((start) => request.url().startsWith(start))) faults.push(`request to ${request.url()}`);
    });
    page.on("dialog", (dialog) => faults.push(`a script opened: ${dialog.type()}`) && dialog.dismiss());
    page.on("pageerror", (error) => faults.push(`${error.stack}`));
    page.on("console", (message) => /Content Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));
    // Set once: a listener that is added beside the click can come too late.
    page.on("filechooser", () => {});
    try {
      await page.goto(link);
      await page.getByRole("heading", { level: 1 }).waitFor();
      await steps(new Tab(page));
      assert.deepEqual(faults, []);
    } catch (error) {
      console.log(faults, (await page.locator("body").innerText()).slice(-2000));
      await page.screenshot({ path: `${RESULTS}failed-${claim.replace(/\W+/g, "-")}.png` });
      throw error;
    } finally {
      await page.close();
    }
  });
}

/** Finds controls as a user does: by their labels, in the topmost dialog if one is open. */
export class Tab {
  /** @param {import("playwright-core").Page} page */
  constructor(page) {
    this.page = page;
    this.top = page.locator("body, dialog[open]").last();
    this.dialog = page.getByRole("dialog").last();
  }

  /** @param {string} name */
  row = (name) => this.top.getByRole("row").filter({ hasText: name });

  /** @param {string} name */
  region = (name) => this.page.getByRole("region", { name, exact: true });

  /** @param {string} label */
  field = (label) => this.top.getByLabel(label, { exact: true });

  /** @param {string} name */
  press(name, within = this.top) {
    return within.getByRole("button", { name, exact: true }).click();
  }

  /** @param {string | RegExp} text */
  see(text, within = this.top) {
    return within.getByText(text).first().waitFor();
  }

  /** @param {string[]} links */
  async follow(...links) {
    for (const name of links) await this.page.getByRole("link", { name, exact: true }).click();
    await this.settled();
  }

  async settled() {
    await this.page.evaluate(() => new Promise(requestAnimationFrame));
    await this.page.locator(".loading").first().waitFor({ state: "detached" });
  }

  /** @param {Record<string, string>} values */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      const field = this.field(label);
      if (await field.evaluate((control) => control.matches("select"))) await field.selectOption({ label: value });
      else await field.fill(value);
    }
  }

  /** Answers a dialog, and waits until it has closed. @param {string} verb */
  async confirm(verb, values = {}) {
    const button = await this.dialog.getByRole("button", { name: verb, exact: true }).elementHandle();
    await this.fill(values);
    await button?.click();
    await button?.waitForElementState("hidden");
    await this.settled();
  }

  /** @param {string} path */
  async upload(path, button = "Upload") {
    const [chooser] = await Promise.all([this.page.waitForEvent("filechooser"), this.press(button)]);
    await chooser.setFiles(path);
  }

  /** @param {string} name */
  async download(name) {
    const [download] = await Promise.all([this.page.waitForEvent("download"), this.press("Download", this.row(name))]);
    return download;
  }

  /** Saves the screen in both widths and themes. Nothing may need sideways scrolling. @param {string} name */
  async screenshots(name) {
    await this.settled();
    for (const width of [390, 1280]) {
      await this.page.setViewportSize({ width, height: 800 });
      for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
        await this.page.emulateMedia({ colorScheme });
        await this.page.screenshot({ path: `${RESULTS}${name}-${width}-${colorScheme}.png` });
      }
      assert.ok(await this.top.evaluate((top) => top.scrollWidth <= top.clientWidth), `${name} is wider than ${width} pixels`);
    }
  }
}
