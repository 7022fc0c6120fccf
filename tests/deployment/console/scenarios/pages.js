// Every page on a cluster that has something to show on each, and the picture of the README.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Tab, browser } from "../support/browser.js";
import { Member, TIMING, base64, initialCluster, scratch, stopAll } from "../support/cluster.js";
import { options } from "../support/options.js";

const SETTINGS = "/config/shop/settings";

async function fill(member) {
  await member.addUser("shop", { type: "READWRITE", key: "/config/shop/", end: "/config/shop0" });
  await member.putAll(Array.from({ length: 120 }, (_, i) => [`/jobs/${1000 + i}`, JSON.stringify({ state: "queued", attempt: 1 })]));
  for (const replicas of [2, 3]) await member.put(SETTINGS, JSON.stringify({ currency: "EUR", replicas, features: ["search", "basket"] }));
  for (const id of [0xa1, 0xa2]) {
    await member.call("lease/grant", { ID: id, TTL: 3600 });
    await member.put(`/locks/migration/${id.toString(16)}`, "", id);
    await member.put(`/elections/scheduler/${id.toString(16)}`, `node-${id}`, id);
  }
}

/** Reads and writes in waves until `signal` aborts. */
async function load(member, signal) {
  for (let step = 0; !signal.aborted; step++) {
    const reads = Array.from({ length: Math.round(6 + 3 * Math.sin(step / 45) + 2 * Math.sin(step / 17)) }, () => member.get(SETTINGS));
    await Promise.all([...reads, member.put(`/jobs/${1000 + (step % 120)}`, JSON.stringify({ state: "running", attempt: step })), sleep(100)]);
  }
}

export default function () {
  const members = ["etcd-1", "etcd-2", "etcd-3"].map((name) => new Member(name));
  const [first] = members;
  before(async () => {
    const flags = [initialCluster(members), ...TIMING, "--console-write", `--archive-to=file://${scratch}/archive`];
    flags.push("--service-check-networks=none");
    for (const member of members) member.start([...flags, `--audit-log=${member.data}.audit`]);
    await Promise.all(members.map((member) => member.ready()));
    await fill(first);
    const changes = [{ passing: false, time_ms: Date.now(), output: "HTTP 503: <b>full</b>" }];
    await first.put("/quorate/services/web/a", JSON.stringify({ address: "127.0.0.2", port: 80, tags: ["v2"] }));
    await first.put("/quorate/services/web/b", JSON.stringify({ address: "127.0.0.3", port: 80, check: { target: "http:/health", interval: "1s" }, changes }));
  });
  after(() => stopAll(members));

  test("every page shows its data, passes axe in both colour schemes, and fits a phone", async (t) => {
    const tab = await Tab.open(t, first);
    for (const [name, route, params, text] of [
      ["overview", "overview", {}, "3 of 3 up"],
      ["cluster", "cluster", {}, members[2].peerUrl],
      ["users", "users", {}, "/config/shop/"],
      ["keys", "keys", { key: SETTINGS }, '"EUR"'],
      ["history", "keys", { key: SETTINGS, tab: "history" }, '"replicas": 2'],
      ["watch", "watch", { key: "/config/", rev: 1 }, "2 changes"],
      ["leases", "leases", {}, "2 leases"],
      ["lease", "leases", { id: "a1" }, "/locks/migration/a1"],
      ["locks", "locks", {}, "node-161"],
      ["services", "services", {}, "1 critical"],
      ["service", "services", { name: "web" }, "HTTP 503: <b>full</b>"],
      ["activity", "activity", {}, "127.0.0.1"],
      ["usage", "usage", { prefix: "/" }, "jobs/"],
      ["audit", "audit", {}, "127.0.0.1"],
      ["archive", "archive", {}, `${scratch}/archive`],
    ]) {
      await tab.visit(route, params);
      await tab.sees(text);
      assert.deepEqual(await tab.role("alert").allInnerTexts(), [], name);
      await tab.inspect(name);
    }
  });

  test("a service shows the last output of a check, although its state has not changed", async (t) => {
    const tab = await Tab.open(t, first);
    await tab.visit("services", { name: "web" });
    await tab.sees("127.0.0.3 is outside of --service-check-networks");
  });

  test("each member shows the progress of the archive, although only one writes it", async (t) => {
    for (const member of members) {
      const tab = await Tab.open(t, member);
      await tab.visit("archive");
      await tab.sees("Restorable revision");
    }
  });

  test("a filled button keeps its colour under the pointer", async (t) => {
    const tab = await Tab.open(t, first);
    await tab.visit("cluster");
    const button = tab.role("button", "Add member");
    const colour = () => button.evaluate((element) => getComputedStyle(element).backgroundColor);
    const before = await colour();
    await button.hover();
    assert.equal(await colour(), before);
  });

  test("a watch shows changes as they happen, and a lock passes to the next in its queue", async (t) => {
    const tab = await Tab.open(t, first);
    await tab.visit("watch", { key: "/live/" });
    await tab.sees("Watching");
    await members[1].put("/live/a", "first value");
    await tab.sees("first value");
    await tab.visit("locks", { name: "/locks/migration" });
    await tab.role("row", /Holder a1/).waitFor();
    await first.call("lock/unlock", { key: base64("/locks/migration/a1") });
    await tab.role("row", /Holder a2/).waitFor();
  });

  test("a page of another origin can neither write nor frame the console", async (t) => {
    const foreign = createServer((_, response) => response.setHeader("Content-Type", "text/html").end(`<iframe src="${first.console}/"></iframe>`));
    await once(foreign.listen(0, "127.0.0.1"), "listening");
    const page = await browser.newPage();
    t.after(() => page.close().then(() => foreign.close()));
    const refusal = page.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
    await page.goto(`http://127.0.0.1:${foreign.address().port}/`);
    await refusal;
    const attempts = ([url, body]) => Promise.allSettled([{ mode: "no-cors" }, { headers: { "X-Quorate-Console": "1" } }].map((init) => fetch(url, { method: "POST", body, ...init })));
    await page.evaluate(attempts, [`${first.console}/v3/kv/put`, JSON.stringify({ key: base64("forged") })]);
    assert.equal(await first.get("forged"), undefined);
  });

  test("the plots move under load", async (t) => {
    const [tab, stop] = [await Tab.open(t, first), new AbortController()];
    const loading = load(first, stop.signal);
    t.after(() => (stop.abort(), loading));
    await tab.visit("overview");
    await tab.sees("The plots show only member etcd-1");
    await tab.sees(/Writes\s*[1-9]/);
    if (!options.picture) return;
    // The plots show two minutes.
    await sleep(122_000);
    await tab.page.screenshot({ path: options.picture, fullPage: true });
  });
}
