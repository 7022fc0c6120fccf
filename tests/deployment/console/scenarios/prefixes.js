// Work on many keys: search, copy, rename, files, deletion and its undoing. All as a user who may write under `app/`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import { readExport } from "../../../../crates/server/console/assets/lib/export-yaml.js";
import { readKeys } from "../../../../crates/server/console/assets/lib/keyfile.js";
import { PHONE, Tab } from "../support/browser.js";
import { base64, startWithUsers } from "../support/cluster.js";
import { options } from "../support/options.js";

/** Names and values that a careless copy would change. */
const ODD = [
  ["crlf", "a\r\nb\n"],
  ["empty", ""],
  ["__proto__", "010"],
  ["grüße", "\ufeff😀 \u2028"],
  [[0xff, 0], [0, 0x80, 0xff]],
];
const under = (prefix, pairs) => pairs.map(([name, value]) => [Buffer.concat([Buffer.from(prefix), Buffer.from(name)]), value]);
const numbered = (length) => Array.from({ length }, (_, i) => [String(1000 + i), `value ${i}`]);

export default function () {
  let member, tab;
  before(async () => {
    member = await startWithUsers();
    tab = await (await Tab.create(member)).enterAs("app");
  });
  afterEach(() => tab.assertNoFaults());
  after(() => Promise.all([member.kill(), tab.close()]));

  /** The names after the prefix, with their values. */
  async function stored(prefix) {
    const { kvs = [] } = await member.call("kv/range", { key: base64(prefix), range_end: base64(`${prefix.slice(0, -1)}0`) });
    return kvs.map(({ key, value = "" }) => [atob(key).slice(prefix.length), atob(value)]);
  }

  async function more(params, item) {
    await tab.visit("keys", params);
    await tab.press("More");
    await tab.press(item);
  }

  async function exported(format) {
    await tab.role("radio", format).check();
    const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.press("Export")]);
    return readFileSync(await download.path());
  }

  function ofEtcdctl(prefix, format) {
    const flags = [`--endpoints=${member.url}`, "--user=app:app-pw", `--format=${format}`];
    return execFileSync(join(options.ours, "etcdctl"), ["export", prefix, ...flags], { stdio: "pipe", maxBuffer: 8 << 20 });
  }

  async function review(name, content) {
    await tab.page.getByLabel("File", { exact: true }).setInputFiles({ name, mimeType: "text/plain", buffer: Buffer.from(content) });
    await tab.press("Review changes");
  }

  test("a search finds text and patterns in pages of one revision, within the user's rights", async () => {
    await member.putAll([["app/shop/db", '{"host":"DB-7.example",\n"pool":20}'], ["app/db-7/port", "5432"], ["app/mail", "<b>db-8</b>"], ["private/db", "db-7"]]);
    await member.putAll(under("app/many/", numbered(120)));
    const marks = () => tab.page.locator(".hits mark").allInnerTexts();
    await tab.visit("search");
    await tab.fill("Text", "db-7");
    await tab.press("Search");
    await tab.sees("2 found in");
    assert.deepEqual(await marks(), ["db-7", "DB-7"]);
    await tab.inspect("search");
    await tab.fill("Text", "db-\\d");
    for (const name of ["Match case", "Regular expression"]) await tab.role("checkbox", name).check();
    await tab.role("combobox", "In").selectOption("Values");
    await tab.press("Search");
    await tab.sees("<b>db-8</b>");
    assert.deepEqual(await marks(), ["db-8"]);
    await tab.role("link", "app/mail").click();
    await tab.role("heading", "app/mail").waitFor();
    await tab.visit("search", { q: "value " });
    await tab.sees("100 found in the first");
    await member.put("app/many/9999", "value of a later revision");
    await tab.press("Search further");
    await tab.sees("120 found in 123 keys");
    await tab.visit("search", { q: "(", regex: 1 });
    await tab.role("alert").waitFor();
    await tab.visit("search", { q: "db-7", prefix: "" });
    await tab.sees("Permission denied");
  });

  test("a prefix is copied and renamed byte for byte, and nobody's change is overwritten", async () => {
    await member.putAll([...under("app/a/", ODD), ["app/b/crlf", "old"]]);
    const original = await stored("app/a/");
    await more({ prefix: "app/a/" }, "Copy");
    await tab.fill("New prefix", "private/");
    await tab.press("Review changes");
    await tab.sees("Permission denied");
    await tab.fill("New prefix", "app/b/");
    await tab.press("Review changes");
    await tab.sees("1 overwritten, 4 new");
    await tab.inspect("copy");
    await member.put("app/b/empty", "theirs");
    await tab.press("Copy 5 keys");
    await tab.sees("Nothing was written");
    assert.deepEqual(await stored("app/b/"), [["crlf", "old"], ["empty", "theirs"]]);
    for (const name of ["Back", "Review changes", "Copy 5 keys"]) await tab.press(name);
    await tab.sees("Copied 5 keys");
    assert.deepEqual([await stored("app/a/"), await stored("app/b/")], [original, original]);

    await member.putAll(under("app/b/", numbered(100)));
    const all = await stored("app/b/");
    await more({ prefix: "app/b/" }, "Rename");
    await tab.fill("New prefix", "app/c");
    await tab.press("Review changes");
    await tab.sees("The prefix ends without a separator");
    await tab.inspect("rename-warning");
    await tab.press("Back");
    await tab.fill("New prefix", "app/c/");
    await tab.press("Review changes");
    await tab.sees("This takes 2 transactions");
    await member.put("app/b/late", "new");
    await tab.press("Rename 105 keys");
    await tab.sees("Renamed 105 keys. app/b/ still has 1 key");
    assert.deepEqual([await stored("app/b/"), await stored("app/c/")], [[["late", "new"]], all]);
    await more({ key: "app/c/crlf" }, "Rename");
    await tab.fill("New key", "app/renamed");
    for (const name of ["Review changes", "Rename 1 key"]) await tab.press(name);
    await tab.role("heading", "app/renamed").waitFor();
    assert.deepEqual([await member.get("app/c/crlf"), await member.get("app/renamed")], [undefined, "a\r\nb\n"]);
  });

  test("an export is the file of etcdctl, and an import shows what differs and writes only that", async () => {
    await member.putAll(under("app/out/", [...ODD, ["$base64", "\b\x7f\""], ["", "the prefix itself"]]));
    const original = await stored("app/out/");
    await more({ prefix: "app/out/" }, "Export");
    await tab.inspect("export");
    const file = await exported("YAML");
    assert.deepEqual(readExport(file), readKeys(ofEtcdctl("app/out/", "json")), "the page's own reader, for large files");
    await more({ prefix: "app/out/" }, "Export");
    assert.deepEqual([file, await exported("JSON")], [ofEtcdctl("app/out/", "yaml"), ofEtcdctl("app/out/", "json")]);

    await member.putAll(under("app/in/", [["crlf", "a\nb\n"], ["empty", ""], ...numbered(11)]));
    await more({ prefix: "app/in/" }, "Import");
    await tab.fill("Under the prefix", "app/");
    await review("shorter.yaml", "in: []\nin/empty: ''");
    await tab.sees("Lists are longer in the store, by 11 keys");
    await tab.fill("Under the prefix", "app/in/");
    await tab.role("checkbox", /^Delete the keys/).check();
    await review("page.yaml", "404: Not Found");
    await tab.sees("none of the existing keys");
    await review("half.yaml", file.subarray(0, file.lastIndexOf("# End")));
    await tab.sees("the export is cut off");
    await review("consul.json", '[{"key": "other/a", "flags": 0, "value": "MQ=="}]');
    await tab.sees("“other/a” does not begin with the prefix");
    await review("whole.yaml", "app/in/a: 1");
    await tab.sees("all its keys begin with the prefix");
    await review("twice.env", "a=1\na=2");
    await tab.sees("Line 2: duplicate key");
    await tab.inspect("import");
    await review("keys.yaml", file);
    await tab.sees("1 overwritten, 11 deleted, 5 new, 1 unchanged");
    await tab.inspect("import-review");
    await tab.press("Change 17 keys");
    await tab.role("alert").waitFor();
    await tab.fill("Type app/in/ to confirm", "app/in/");
    await tab.press("Change 17 keys");
    await tab.sees("17 keys changed");
    assert.deepEqual(await stored("app/in/"), original);
    assert.equal((await member.call("kv/range", { key: base64("app/in/empty") })).kvs[0].version, "1");
  });

  test("keys that are more than a request holds are exported and imported", async () => {
    for (const name of "abc") await member.put(`app/large/${name}`, `${name.repeat(400_000)}\n# line`);
    await more({ prefix: "app/large/" }, "Export");
    assert((await exported("YAML")).equals(ofEtcdctl("app/large/", "yaml")));
    await more({ prefix: "app/large/" }, "Import");
    await tab.fill("Under the prefix", "app/large2/");
    await review("keys.yaml", `${ofEtcdctl("app/large/", "yaml")}nested:\n  a: 1\n`);
    await tab.sees("use etcdctl import");
    await review("keys.json", ofEtcdctl("app/large/", "json"));
    await tab.role("button", "Change 3 keys").waitFor();
    await tab.press("Back");
    await review("keys.yaml", ofEtcdctl("app/large/", "yaml"));
    await tab.press("Change 3 keys");
    await tab.sees("3 keys changed");
    assert(ofEtcdctl("app/large2/", "json").equals(ofEtcdctl("app/large/", "json")));
    for (const prefix of ["app/large/", "app/large2/"]) await member.call("kv/deleterange", { key: base64(prefix), range_end: base64(`${prefix}z`) });
  });

  test("many keys go only after their prefix is typed, and are found again without a revision", async () => {
    await member.putAll(under("app/gone/", [...ODD, ...numbered(110)]));
    await member.call("kv/deleterange", { key: base64("app/gone/1050") });
    const original = await stored("app/gone/");
    await tab.visit("keys", { prefix: "app/gone/" });
    await tab.press("More");
    await tab.inspect("menu");
    for (const name of ["Delete all", "Delete"]) await tab.page.getByRole("button", { name, exact: true }).click();
    await tab.role("alert").waitFor();
    assert.deepEqual(await stored("app/gone/"), original);
    await tab.fill("Type app/gone/ to confirm", "app/gone/");
    await tab.inspect("delete-many");
    await tab.press("Delete");
    await tab.sees("Deleted 114 keys");
    await tab.page.reload();
    await tab.press("Look for deleted keys");
    await tab.sees("and 113 more");
    await tab.inspect("deleted");
    await tab.press("Restore 114 keys");
    await tab.sees("Restored 114 keys");
    assert.deepEqual(await stored("app/gone/"), original);
  });

  test("a phone shows more than three rows without scrolling", async () => {
    await member.putAll(numbered(8).map(([name, value]) => [`app/phone/${name}/key`, value]));
    await tab.page.setViewportSize(PHONE);
    for (const [route, params, row] of [
      ["keys", { prefix: "app/phone/" }, ".tree li"],
      ["watch", { key: "app/phone/", rev: 1 }, "tbody tr"],
      ["usage", { prefix: "app/phone/", depth: 1 }, "tbody tr"],
      ["search", { q: "value", prefix: "app/phone/" }, ".hits li"],
    ]) {
      await tab.visit(route, params);
      const fourth = await tab.page.locator(row).nth(3).boundingBox();
      await tab.picture(`rows-${route}`);
      assert(fourth.y + fourth.height <= PHONE.height, `the fourth row of ${route} ends at ${fourth.y + fourth.height}`);
    }
  });
}
