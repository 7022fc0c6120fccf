// Chromium, and a page of the console in it.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { TIMEOUT_MS, eventually } from "./cluster.js";
import { PROXY_HOST } from "./nginx.js";
import { options } from "./options.js";

// The packages are outside the checkout, where `install` has put them.
const require = createRequire(resolve(process.env.QUORATE_CONSOLE_PACKAGES, "package.json"));
const axe = require("axe-core");
const { chromium } = require("playwright-core");

/** Route and heading. */
export const PAGES = Object.entries({
  overview: "Overview",
  cluster: "Cluster",
  users: "Users and roles",
  keys: "Keys",
  search: "Search",
  watch: "Watch",
  leases: "Leases",
  locks: "Locks and elections",
  services: "Services",
  activity: "Activity",
  usage: "Usage",
  audit: "Audit log",
  archive: "Archive",
});

const DESKTOP = { width: 1280, height: 800 };
export const PHONE = { width: 375, height: 740 };

const executablePath = process.env.CHROMIUM ?? process.env.PATH.split(delimiter).map((folder) => join(folder, "chromium")).find(existsSync);
assert(executablePath, "chromium is not in PATH; install it, or set CHROMIUM");
const args = ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"];
export const browser = await chromium.launch({ executablePath, args: [...args, "--no-proxy-server", `--host-resolver-rules=MAP ${PROXY_HOST} 127.0.0.1`] });

/** Waits until Chromium's processes together use less than a tenth of a processor. */
export async function browserRests() {
  const SECONDS = 0.5;
  const devtools = await browser.newBrowserCDPSession();
  const used = async () => (await devtools.send("SystemInfo.getProcessInfo")).processInfo.reduce((sum, { cpuTime }) => sum + cpuTime, 0);
  await eventually(async () => {
    const before = await used();
    await sleep(SECONDS * 1000);
    assert(Math.abs((await used()) - before) < SECONDS / 10, "Chromium stays busy");
  });
  await devtools.detach();
}

export class Tab {
  /** Exceptions, violations of the content policy, and requests to other servers. */
  #faults = [];

  /** Opens an empty page with an empty cache, until the test `t` ends. The test fails if the page has had a fault. */
  static async open(t, member) {
    const tab = await Tab.create(member);
    t.after(async () => {
      await tab.close();
      tab.assertNoFaults();
    });
    return tab;
  }

  /** For tests that share a page, which saves its start and the login. */
  static async create(member) {
    const tab = new Tab();
    const context = await browser.newContext({ viewport: DESKTOP, locale: "en-GB", timezoneId: "UTC", reducedMotion: "reduce" });
    context.setDefaultTimeout(TIMEOUT_MS);
    const page = await context.newPage();
    page.on("pageerror", (error) => tab.#faults.push(error.stack));
    // Chromium logs each refused call too, and some are expected. So is its note on a header that needs TLS.
    const expected = /^(Failed to load resource|The Cross-Origin-Opener-Policy header has been ignored)/;
    page.on("console", (message) => message.type() === "error" && !expected.test(message.text()) && tab.#faults.push(message.text()));
    page.on("request", (request) => new URL(request.url()).origin !== new URL(member.console).origin && tab.#faults.push(`request to ${request.url()}`));
    page.on("response", (response) => response.status() === 404 && tab.#faults.push(`not found: ${response.url()}`));
    return Object.assign(tab, { page, member });
  }

  static async openAs(t, member, name) {
    return (await Tab.open(t, member)).enterAs(name);
  }

  close() {
    return this.page.context().close();
  }

  assertNoFaults() {
    assert.deepEqual(this.#faults.splice(0), []);
  }

  async enterAs(name) {
    await this.page.goto(this.member.console);
    await this.logIn(name);
    await this.loaded();
    return this;
  }

  async logIn(name, password = `${name}-pw`) {
    await this.fill("User", name);
    await this.fill("Password", password);
    await this.press("Log in");
  }

  /** Goes to a route, and waits until the page has its data. */
  async visit(route, params = {}) {
    const query = String(new URLSearchParams(params));
    await this.page.goto(`${this.member.console}/#/${route}${query && "?"}${query}`);
    await this.page.getByRole("heading", { level: 1, name: new Map(PAGES).get(route), exact: true }).waitFor();
    await this.loaded();
  }

  async loaded() {
    // The page handles a new address in a later task.
    await this.page.evaluate(() => new Promise(requestAnimationFrame));
    await this.page.locator("main[aria-busy=false]").waitFor({ state: "attached" });
  }

  /** The open dialog, or else the page. */
  get #front() {
    return this.page.locator("dialog[open], body:not(:has(dialog[open])) main").last();
  }

  role(role, name) {
    return this.#front.getByRole(role, { name, exact: typeof name === "string" });
  }

  press(name) {
    return this.role("button", name).click();
  }

  fill(name, text) {
    return this.#front.getByLabel(name, { exact: true }).and(this.page.locator("input, textarea")).fill(text);
  }

  async sees(text) {
    await this.#front.getByText(text).filter({ visible: true }).first().waitFor().catch(async (cause) => {
      throw new Error(`${text} is not in:\n${await this.page.locator("body").innerText()}`, { cause });
    });
  }

  /** Saves what is on the screen, if pictures are wanted. */
  async picture(name, fullPage = false) {
    if (options.screenshots) await this.page.screenshot({ path: join(options.screenshots, `${name}.png`), fullPage });
  }

  /** Checks the present state with axe in both colour schemes, and that it fits a phone. Saves pictures under `name`. */
  async inspect(name) {
    const { page } = this;
    const save = async (kind) => this.picture(`${name}-${kind}`, !(await page.locator("dialog[open]").count()));
    if (await page.evaluate("!window.axe")) await page.evaluate(`${axe.source}; null`);
    const found = [];
    // Only the rule for contrast depends on the colours.
    for (const [colorScheme, runOnly] of [["dark", ["color-contrast", "link-in-text-block"]], ["light", undefined]]) {
      await page.emulateMedia({ colorScheme });
      await save(colorScheme);
      const violations = await page.evaluate(async (only) => (await window.axe.run({ ...only, preload: false, resultTypes: ["violations"] })).violations, runOnly && { runOnly });
      found.push(...violations.map(({ id, nodes }) => `${colorScheme}: ${id} at ${nodes[0].html}: ${nodes[0].failureSummary}`));
    }
    await page.setViewportSize(PHONE);
    await save("phone");
    const width = await page.evaluate(() => Math.max(...[...document.querySelectorAll("html, .dialog-body")].map((box) => box.scrollWidth)));
    if (width > PHONE.width) found.push(`${width} pixels wide on a phone`);
    await page.setViewportSize(DESKTOP);
    this.#faults.push(...found.map((fault) => `${name}: ${fault}`));
  }
}
