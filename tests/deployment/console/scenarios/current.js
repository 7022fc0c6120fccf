// Pages follow what is typed and what happens, and say so if their data is stale or of another cluster.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { Tab } from "../support/browser.js";
import { startCluster } from "../support/cluster.js";

const numbers = (first, length) => Array.from({ length }, (_, i) => first + i);

export default function () {
  let member, tab;
  before(async () => {
    [member] = await startCluster(1, ["--console-write", "--max-txn-ops=300"]);
    tab = await Tab.create(member);
  });
  afterEach(() => tab.assertNoFaults());
  after(() => Promise.all([member.kill(), tab.close()]));

  test("the first reading finds a lock among many leases", async () => {
    for (const step of numbers(0, 8)) await Promise.all(numbers(1 + 40 * step, 40).map((ID) => member.call("lease/grant", { ID, TTL: 3000 + ID })));
    await member.put("last/140", "", 0x140);
    await tab.visit("locks");
    assert.equal(await tab.role("row", /Holder 140/).count(), 1);
  });

  test("the tree follows the typed prefix, a value gets the room, and its expiry counts down", async () => {
    await member.put("long", "line\n".repeat(200), 1);
    await tab.visit("keys");
    await tab.role("textbox", "Prefix").pressSequentially("lo");
    await tab.role("treeitem", /^last/).waitFor({ state: "detached" });
    await tab.role("treeitem", /^long/).click();
    const [box, screen] = [await tab.role("group", "Value").boundingBox(), tab.page.viewportSize()];
    assert(box.width > screen.width / 2 && box.height > 0.6 * screen.height && box.y + box.height <= screen.height, JSON.stringify(box));
    await tab.picture("long-value");
    const time = tab.role("timer").filter({ hasText: /min \d+ s/ });
    await time.filter({ hasNotText: await time.innerText() }).waitFor();
    await member.call("lease/revoke", { ID: 1 });
    await tab.sees("The lease has ended");
  });

  test("instances are paged and filtered, and are unchecked if no member runs checks", async () => {
    const changes = [{ passing: true, time_ms: Date.now(), output: "connected" }];
    await member.putAll(numbers(100, 210).map((port) => [`/quorate/services/web/i${port}`, JSON.stringify({ address: "127.0.0.1", port, check: { target: "tcp" }, changes })]));
    await tab.visit("services", { name: "web" });
    await tab.press("Next");
    await tab.sees("127.0.0.1:309");
    await tab.picture("many-instances");
    await tab.fill("Filter", "unchecked :123");
    await tab.sees("The filter leaves 1 of 210 instances");
    await tab.sees("was passing");
    await tab.visit("overview");
    await tab.sees("No member runs the health checks");
  });

  test("a page changes nothing in another cluster at its address, even if that has the same IDs", async () => {
    async function restartOn(data) {
      await member.kill();
      await Object.assign(member, { data }).start().ready();
    }
    const [first, { header }] = [member.data, await member.put("shop", "of staging")];
    await tab.visit("keys", { key: "shop" });
    await tab.page.getByRole("banner").getByText(BigInt(header.cluster_id).toString(16)).waitFor();
    await tab.press("Delete");
    await tab.sees("This deletes 1 key");
    await restartOn(`${first}-other`);
    assert.equal((await member.put("shop", "of production")).header.cluster_id, header.cluster_id);
    await tab.press("Delete");
    await tab.sees("has refused the call");
    await tab.press("Cancel");
    await tab.sees("Another cluster answers at this address.");
    await tab.picture("another-cluster");
    await restartOn(first);
    await tab.page.locator("#connection:empty").waitFor({ state: "attached" });
    await restartOn(`${first}-other`);
    await tab.press("Open the other cluster");
    await tab.sees("of production");
  });
}
