// Odd keys, and changes that must not lose anybody's data.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { PHONE, Tab } from "../support/browser.js";
import { startCluster } from "../support/cluster.js";

const MARKUP = '<img src=x onerror="document.title=1"><script>document.title=1</script>';

/** Keys under `odd/` in byte order, and how each must be shown. */
const ODD = [
  ["", "(empty name)"],
  ["\0", "\\x00"],
  ["#?&=%2F+", "#?&=%2F+"],
  ['<img src=x onerror="document.title=1">', '<img src=x onerror="document.title=1">'],
  ["__proto__", "__proto__"],
  ["a\r\nb", "a\\r\\nb"],
  ["a\\r\\nb", "a\\\\r\\\\nb"],
  ["blank ", "blank\\x20"],
  ["long".repeat(100), "long".repeat(100)],
  ["grüße 鍵", "grüße 鍵"],
  ["\u202egnp.exe", "\\xe2\\x80\\xaegnp.exe"],
  [[0xff, 0xfe], "\\xff\\xfe"],
]
  .map(([name, shown]) => [Buffer.concat([Buffer.from("odd/"), Buffer.from(name)]), shown])
  .sort(([a], [b]) => Buffer.compare(a, b));

export default function () {
  let member;
  before(async () => ([member] = await startCluster(1, ["--console-write"])));
  after(() => member.kill());

  test("odd keys and values are text, and each row leads to its own key", async (t) => {
    await member.putAll([...ODD.map(([key], i) => [key, `${MARKUP} number ${i}.`]), ["//a//", "empty parts"], ["binary", [0, 0xff, 0x80]]]);
    const tab = await Tab.open(t, member);
    await tab.visit("keys", { prefix: "odd/" });
    const names = (await tab.role("treeitem").allTextContents()).map((text) => text.replace(/ \d+\sB$/, ""));
    assert.deepEqual(names, ODD.map(([, shown]) => shown));
    for (const i of ODD.keys()) {
      await tab.role("treeitem").nth(i).click();
      await tab.sees(`${MARKUP} number ${i}.`);
    }
    await tab.inspect("odd-keys");
    for (const [route, params, text] of [
      ["watch", { key: "odd/", rev: 1 }, "odd/<img"],
      ["keys", { key: "//a//" }, "empty parts"],
      ["keys", { key: "binary" }, "00 ff 80"],
    ]) {
      await tab.visit(route, params);
      await tab.sees(text);
      assert.equal(await tab.page.locator("main img, main script").count(), 0);
    }
  });

  test("the tree works by keyboard", async (t) => {
    await member.putAll([["tree/a/1", "one"], ["tree/a/2", "two"], ["tree/b", "other"]]);
    const tab = await Tab.open(t, member);
    await tab.visit("keys", { prefix: "tree/" });
    await tab.role("button", "Show").focus();
    for (const key of ["Tab", "ArrowRight"]) await tab.page.keyboard.press(key);
    await tab.role("treeitem", /^2 /).waitFor();
    for (const key of ["ArrowDown", "ArrowDown", "Enter"]) await tab.page.keyboard.press(key);
    await tab.role("heading", "tree/a/2").waitFor();
  });

  test("a long tree scrolls in its box, and splits at any separator", async (t) => {
    await member.putAll(Array.from({ length: 120 }, (_, i) => [`zone::${100 + i}::name`, "x"]));
    const tab = await Tab.open(t, member);
    await tab.visit("keys");
    await tab.fill("Prefix", "zone::");
    await tab.fill("Separator", "::");
    await tab.press("Show");
    await tab.role("treeitem", /^100:: /).click();
    assert(await tab.page.evaluate(() => document.documentElement.scrollHeight <= innerHeight));
    await tab.role("treeitem", /^name /).click();
    await tab.role("heading", "zone::100::name").waitFor();
    await tab.press("New key");
    assert.equal(await tab.role("textbox", "Key").inputValue(), "zone::100::");
  });

  test("an object of Kubernetes is shown as YAML, JSON and hex", async (t) => {
    const { protobuf } = JSON.parse(readFileSync(new URL("../unit/kubernetes.json", import.meta.url))).find(({ json }) => json.kind === "Lease");
    await member.put("lease", Buffer.from(protobuf, "base64"));
    const tab = await Tab.open(t, member);
    await tab.visit("keys", { key: "lease" });
    for (const [format, text] of [["YAML", "holderIdentity: node-1"], ["JSON", '"leaseDurationSeconds": 40'], ["Hex", "6b 38 73 00"]]) {
      await tab.role("radio", format).check({ force: true });
      await tab.sees(text);
    }
  });

  test("on a phone, the menu leads to a key, which is deleted, and to a lease, which is revoked", async (t) => {
    await member.call("lease/grant", { ID: 0xb1, TTL: 3600 });
    await member.put("leased", "x", 0xb1);
    await member.put("doomed", "x");
    const tab = await Tab.open(t, member);
    await tab.page.setViewportSize(PHONE);
    await tab.visit("overview");
    async function choose(name) {
      await tab.page.getByRole("button", { name: "Menu" }).click();
      await tab.page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
    }
    await choose("Keys");
    await tab.role("treeitem", /^leased /).click();
    await tab.role("link", "Back to the tree").click();
    await tab.role("treeitem", /^doomed /).click();
    await tab.role("heading", "doomed").waitFor();
    await tab.press("Delete");
    await tab.sees("This deletes 1 key");
    await tab.press("Delete");
    await tab.sees("Deleted 1 key");
    await choose("Leases");
    await tab.role("link", /b1$/).click();
    await tab.press("Revoke");
    await tab.sees("This deletes 1 key");
    await tab.press("Revoke");
    await tab.sees("Revoked lease");
    assert.deepEqual([await member.get("doomed"), await member.get("leased")], [undefined, undefined]);
  });

  test("an edit does not overwrite a change of somebody else, and can be undone", async (t) => {
    const tab = await Tab.open(t, member);
    await tab.visit("keys");
    await tab.press("New key");
    await tab.fill("Key", "edited");
    await tab.fill("Value", "first");
    await tab.press("Save");
    await tab.press("Edit");
    assert.equal(await member.get("edited"), "first");
    await tab.fill("Value", "mine");
    await tab.press("Review changes");
    await member.put("edited", "theirs");
    await tab.press("Save");
    await tab.sees("Somebody has changed this key");
    assert.equal(await member.get("edited"), "theirs");
    await tab.inspect("conflict");
    await tab.press("Overwrite");
    await tab.sees("Saved at revision");
    assert.equal(await member.get("edited"), "mine");
    await tab.visit("keys", { key: "edited", tab: "history" });
    await tab.press("Undo last change");
    await tab.page.getByRole("dialog").waitFor();
    await tab.press("Restore");
    await tab.sees("Restored as revision");
    assert.equal(await member.get("edited"), "theirs");
  });

  test("a deletion lists what goes, spares what was not listed, and can be undone", async (t) => {
    await member.putAll([["gone/a", "1"], ["gone/b", "2"], ["gone0", "stays"]]);
    const values = () => Promise.all(["gone/a", "gone/c", "gone0"].map((key) => member.get(key)));
    const tab = await Tab.open(t, member);
    await tab.visit("keys", { prefix: "gone/" });
    await tab.press("More");
    await tab.press("Delete all");
    await tab.sees("This deletes 2 keys");
    await member.put("gone/c", "3");
    await tab.press("Delete");
    await tab.sees("This deletes 3 keys");
    assert.deepEqual(await values(), ["1", "3", "stays"]);
    await tab.press("Delete");
    await tab.sees("Deleted 3 keys");
    assert.deepEqual(await values(), [undefined, undefined, "stays"]);
    await tab.press("Undo");
    await tab.press("Restore 3 keys");
    await tab.sees("Restored 3 keys");
    assert.deepEqual(await values(), ["1", "3", "stays"]);
  });

  test("a paused watch goes on after a compaction and says so, but one cannot start before it", async (t) => {
    const tab = await Tab.open(t, member);
    await tab.visit("watch", { key: "quiet/" });
    await tab.sees("Watching");
    await tab.press("Pause");
    await member.put("elsewhere", "1");
    const { revision } = (await member.put("elsewhere", "2")).header;
    await member.call("kv/compaction", { revision });
    await member.put("quiet/a", "written meanwhile");
    await tab.press("Resume");
    await tab.sees("written meanwhile");
    await tab.sees(`Changes before revision ${revision} may be missing`);
    await tab.visit("watch", { key: "quiet/", rev: 1 });
    await tab.sees("Start from that revision or a later one");
  });
}
