// What the console costs on a large store. Sizes and counts are checked; times only with --first-view-ms.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { PAGES, Tab, browserRests } from "../support/browser.js";
import { startCluster, stopAll } from "../support/cluster.js";
import { options } from "../support/options.js";

/** Keys in one transaction, which a debug build must apply within the request timeout. */
const BATCH = 1000;
const FIRST_VIEW_BYTES_MAX = 300_000;
/** What the first view fetches besides the files that the page names. */
const FIRST_VIEW_CALLS = ["/api/overview", "/api/session"];
const CALLS_PER_SECOND_MAX = 2;
const POLL_MS = 2000;
const HEAP_GROWTH_BYTES_MAX = 500_000;

const number = (i) => String(i).padStart(7, "0");
const half = options.keys / 2;

/** Half of the keys are in one folder, the others in folders of 1000. */
const keyOf = (i) => (i < half ? `/flat/${number(i)}` : `/nested/${number(Math.floor((i - half) / 1000))}/${number(i)}`);

/** Runs in the page: counts its readings of the overview. If `fast`, each pause is skipped, and the server's clock moves on as if it had passed. */
function countPolls([fast, pollMs]) {
  window.polls = 0;
  const { json } = Response.prototype;
  const [began, { setTimeout }] = [Date.now(), window];
  Response.prototype.json = async function () {
    const body = await json.call(this);
    if (!this.url.endsWith("/api/overview")) return body;
    if (window.holds) await new Promise((resolve) => (window.release = resolve));
    window.polls++;
    return fast ? { ...body, time_ms: began + window.polls * pollMs } : body;
  };
  if (fast) window.setTimeout = (work, ms) => setTimeout(work, ms <= pollMs ? 0 : ms);
}

/** Leaves a page open, and compares its memory after plots and lists have filled up with that at the end. */
async function keepsMemory(t, member, route, params) {
  const tab = await Tab.open(t, member);
  await tab.page.addInitScript(countPolls, [!options.full, POLL_MS]);
  await tab.visit(route, params);
  const devtools = await tab.page.context().newCDPSession(tab.page);
  let polls = 0;
  async function memoryAfter(minutes) {
    for (const end = polls + (minutes * 60_000) / POLL_MS; polls < end; polls += 5) {
      await member.putAll(Array.from({ length: 30 }, (_, i) => [`/live/${i}`, `value ${polls}`]));
      await tab.page.waitForFunction((wanted) => window.polls >= wanted, polls + 5, { polling: 50 });
    }
    // Drawing makes a second copy of the page, so the memory is measured while a reading is held back.
    await tab.page.evaluate(() => Object.assign(window, { holds: true, release: null }) && null);
    await tab.page.waitForFunction(() => window.release !== null, null, { polling: 50 });
    const readings = [];
    for (let i = 0; i < 8; i++) {
      // Removed nodes live until the next frame, and events of a watch may still arrive.
      await tab.page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
      await devtools.send("HeapProfiler.collectGarbage");
      const [{ usedSize }, counters] = await Promise.all([devtools.send("Runtime.getHeapUsage"), devtools.send("Memory.getDOMCounters")]);
      readings.push({ heap: usedSize, nodes: counters.nodes, listeners: counters.jsEventListeners });
    }
    await tab.page.evaluate(() => Object.assign(window, { holds: false }).release());
    const least = (name) => Math.min(...readings.map((reading) => reading[name]));
    return { heap: least("heap"), nodes: least("nodes"), listeners: least("listeners") };
  }
  const { minutes } = options;
  const [first, last] = [await memoryAfter(4), await memoryAfter(minutes)];
  t.diagnostic(`${route}: ${JSON.stringify(first)}, and ${minutes} minutes later ${JSON.stringify(last)}`);
  assert(last.heap - first.heap < HEAP_GROWTH_BYTES_MAX);
  // Fewer than one for each reading.
  assert(last.nodes - first.nodes < Math.min(200, (minutes * 60_000) / POLL_MS));
  assert(last.listeners - first.listeners < 20);
}

export default function () {
  let [members, member] = [];
  before(async () => {
    members = await startCluster(3, [`--max-txn-ops=${BATCH}`]);
    [member] = members;
    for (let start = 0; start < options.keys; start += BATCH) {
      await member.putAll(Array.from({ length: Math.min(BATCH, options.keys - start) }, (_, i) => [keyOf(start + i), `value ${start + i}`]));
    }
  });
  after(() => stopAll(members));

  /** Opens the console with an empty cache. Returns when it was shown, in milliseconds after the navigation began. */
  async function firstView(tab) {
    await tab.page.addInitScript(() => {
      const note = () => document.querySelector("main[aria-busy=false]") && requestAnimationFrame(() => (window.shownAt ??= performance.now()));
      new MutationObserver(note).observe(document, { subtree: true, attributeFilter: ["aria-busy"] });
    });
    // A new window keeps Chromium busy for more than a second, and asking the page would delay it.
    await browserRests();
    await tab.page.goto(member.console, { waitUntil: "commit" });
    await browserRests();
    const shownAt = await (await tab.page.waitForFunction(() => window.shownAt, null, { polling: 500 })).jsonValue();
    await tab.sees(options.keys.toLocaleString("en"));
    const sizes = await tab.page.evaluate(() => performance.getEntries().flatMap((entry) => (entry.startTime < window.shownAt && entry.transferSize) || []));
    const bytes = sizes.reduce((sum, size) => sum + size);
    assert(bytes > 10_000 && bytes < FIRST_VIEW_BYTES_MAX, `${bytes} bytes`);
    const unnamed = await tab.page.evaluate(() => {
      const named = [...document.head.querySelectorAll("link, script")].map(({ href, src }) => href ?? src);
      const fetched = performance.getEntriesByType("resource").filter(({ startTime }) => startTime < window.shownAt);
      return fetched.filter(({ name }) => !named.includes(name)).map(({ name }) => new URL(name).pathname);
    });
    assert.deepEqual([...new Set(unnamed)].sort(), FIRST_VIEW_CALLS);
    await tab.page.close();
    return { ms: Math.round(shownAt), size: `${bytes} bytes in ${sizes.length} responses` };
  }

  test(`the first view of ${options.keys} keys is small`, async (t) => {
    const [cold, warm] = [[], []];
    for (let round = 0; round < options.rounds; round++) {
      cold.push(await firstView(await Tab.open(t, member)));
      // Chromium starts a process for each site. Any document of the console makes it do so beforehand.
      const tab = await Tab.open(t, member);
      await tab.page.goto(`${member.console}/icon.svg`);
      await (await tab.page.context().newCDPSession(tab.page)).send("Network.clearBrowserCache");
      warm.push(await firstView(tab));
    }
    const times = (views) => views.map(({ ms }) => ms).sort((a, b) => a - b);
    t.diagnostic(cold[0].size);
    t.diagnostic(`with an empty cache, shown after ${times(warm).join(", ")} ms`);
    t.diagnostic(`including the start of the page's process, after ${times(cold).join(", ")} ms`);
    const median = times(warm)[Math.floor(warm.length / 2)];
    assert(median <= options.firstViewMs, `the median is ${median} ms`);
  });

  test("the tree pages through them", async (t) => {
    const tab = await Tab.open(t, member);
    await tab.visit("keys", { prefix: "/" });
    await tab.role("treeitem", new RegExp(`^flat/ ${half.toLocaleString("en")}`)).click();
    await tab.role("treeitem", "Next page").click();
    await tab.role("treeitem", new RegExp(`^${number(100)}`)).click();
    await tab.sees("value 100");
    assert((await tab.role("treeitem").count()) < 110);
    await tab.fill("Prefix", "/flat/");
    await tab.fill("From key", keyOf(half - 2));
    await tab.press("Show");
    await tab.role("treeitem", new RegExp(`^${number(half - 1)}`)).waitFor();
    assert.equal(await tab.role("treeitem").count(), 2);
    await tab.visit("keys", { key: keyOf(options.keys - 1) });
    await tab.sees(`value ${options.keys - 1}`);
    const durations = await tab.page.evaluate(() => performance.getEntriesByName(`${location.origin}/api/children`).map(({ duration }) => duration));
    t.diagnostic(`the slowest of ${durations.length} pages of children took ${Math.round(Math.max(...durations))} ms`);
  });

  test("an open page makes few calls", async (t) => {
    const seconds = options.full ? 60 : 6;
    async function percentOfCore() {
      const [used, began] = [member.processorMs(), performance.now()];
      await sleep(seconds * 1000);
      return ((100 * (member.processorMs() - used)) / (performance.now() - began)).toFixed(2);
    }
    t.diagnostic(`without a page, the member uses ${await percentOfCore()} % of a core`);
    const tab = await Tab.open(t, member);
    let calls = 0;
    tab.page.on("request", () => calls++);
    for (const [route] of options.full ? PAGES : PAGES.slice(0, 1)) {
      await tab.visit(route);
      const [before, began] = [calls, performance.now()];
      t.diagnostic(`with the page ${route}, ${await percentOfCore()} %`);
      assert(calls - before <= (CALLS_PER_SECOND_MAX * (performance.now() - began)) / 1000, `${calls - before} calls of ${route}`);
    }
  });

  test("pages that stay open keep their memory", (t) => Promise.all([keepsMemory(t, member, "overview"), keepsMemory(t, member, "watch", { key: "/live/" })]));
}
