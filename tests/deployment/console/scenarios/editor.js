// The editor: it changes only what is typed, checks it, and loses nothing. All as a user who may write under `app/`.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { Tab } from "../support/browser.js";
import { base64, startWithUsers } from "../support/cluster.js";

const JSON_VALUE = '{"currency":"\\u20ac","id":9007199254740993,"rate":1.50,"features":["search","basket"],"limits":{"items":100,"guests":true}}';
const YAML_VALUE = "# The shop\r\nreplicas: 2\r\nimage: \"shop:1.4\"\r\nregions:\r\n  - name: eu\r\n    weight: 010 # as typed\r\nbanner: |\r\n  Closed: on Sundays\r\n";

export default function () {
  let member, tab;
  before(async () => {
    member = await startWithUsers();
    tab = await (await Tab.create(member)).enterAs("app");
  });
  afterEach(() => tab.assertNoFaults());
  after(() => Promise.all([member.kill(), tab.close()]));

  async function edit(key, value) {
    await member.put(key, value);
    await tab.visit("keys", { key });
    await tab.press("Edit");
    await tab.role("textbox", "Value").waitFor();
  }

  async function save() {
    await tab.press("Review changes");
    await tab.press("Save");
    await tab.sees("Saved at revision");
  }

  test("a typed character is the only byte that changes", async () => {
    const modules = () => tab.page.evaluate(() => performance.getEntriesByType("resource").filter(({ name }) => name.includes("/editor/")).length);
    await tab.visit("keys");
    assert.equal(await modules(), 0, "the editor is loaded on demand");
    for (const [i, value] of [JSON_VALUE, "\ufeffa\r\nb\nc\rd \t\r\n\n\u00a0e\u0301 \u2028 😀", "\n\nends\r\n"].entries()) {
      await edit(`app/exact/${i}`, value);
      await tab.page.keyboard.type(" ");
      await save();
      assert.deepEqual(await member.bytes(`app/exact/${i}`), Buffer.from(` ${value}`));
    }
    assert((await modules()) > 0);
    await edit("app/binary", [0, 0xff, 0x0d]);
    await tab.role("radio", "Text").click({ force: true });
    await tab.sees("can only be edited as hex");
    await tab.fill("Value", `${await tab.role("textbox", "Value").inputValue()} 80`);
    await save();
    assert.deepEqual(await member.bytes("app/binary"), Buffer.from([0, 0xff, 0x0d, 0x80]));
  });

  test("Ctrl+Enter presses the main button of each step", async () => {
    await edit("app/keyboard", "b");
    await tab.page.keyboard.type("a");
    await tab.page.keyboard.press("Control+Enter");
    await tab.page.getByRole("button", { name: "Save", exact: true, disabled: false }).waitFor();
    await tab.page.keyboard.press("Control+Enter");
    await tab.page.locator("dialog").waitFor({ state: "detached" });
    assert.deepEqual(await member.bytes("app/keyboard"), Buffer.from("ab"));
  });

  test("Tab indents, Escape and Tab leave, and undo goes by words and across Indent", async () => {
    const { keyboard } = tab.page;
    await edit("app/typed.json", '{"a":1}');
    const area = tab.role("textbox", "Value");
    const after = async (...keys) => {
      for (const key of keys) await keyboard.press(key);
      return area.inputValue();
    };
    await keyboard.press("End");
    await keyboard.press("ArrowLeft");
    await keyboard.type(',"b":"one two three"');
    await tab.press("Indent");
    const indented = await area.inputValue();
    assert.equal(await after("Tab"), `  ${indented}`);
    assert.equal(await after("Control+a", "Tab"), `  ${indented}`.replace(/^/gm, "  "));
    assert.equal(await after("Shift+Tab", "Shift+Tab"), indented.replace(/^ +/gm, ""));
    assert.equal(await after(...Array(4).fill("Control+z")), indented);
    assert.equal(await after("Control+z"), '{"a":1,"b":"one two three"}');
    assert.equal(await after("Control+z"), '{"a":1,"b":"one two }');
    assert.equal(await after("Control+z", "Control+z", "Control+z"), '{"a":1}');
    assert.equal(await after(...Array(3).fill("Control+Shift+z"), "Control+y"), indented);
    assert.equal(await after("Escape", "Tab"), indented);
    assert.equal(await area.evaluate((element) => element === document.activeElement), false);
    await save();
  });

  test("pasted line ends stay, and a conflict shows both versions", async () => {
    await edit("app/pasted", "a\nb\n");
    await tab.page.keyboard.press("ArrowDown");
    await tab.role("textbox", "Value").evaluate((area) => {
      const clipboardData = new DataTransfer();
      clipboardData.setData("text/plain", "x\r\ny\r\n");
      area.dispatchEvent(new ClipboardEvent("paste", { clipboardData, cancelable: true }));
    });
    await tab.page.keyboard.type("z");
    await member.put("app/pasted", "a\ntheirs\n");
    await tab.press("Review changes");
    await tab.press("Save");
    await tab.sees("Their version, of revision");
    await tab.inspect("conflict");
    await tab.press("Overwrite");
    await tab.sees("Saved at revision");
    assert.equal(await member.get("app/pasted"), "a\nx\r\ny\r\nzb\n");
  });

  test("JSON is indented on request, checked, and compared before it is saved", async () => {
    await edit("app/shop.json", JSON_VALUE);
    const area = tab.role("textbox", "Value");
    await tab.sees("Valid JSON");
    await tab.press("Indent");
    const indented = await area.inputValue();
    assert.match(indented, /^{\n {2}"currency": "\\u20ac",\n {2}"id": 9007199254740993,\n {2}"rate": 1\.50,/);
    await tab.page.keyboard.press("Control+z");
    assert.equal(await area.inputValue(), JSON_VALUE);
    await tab.fill("Value", indented.replace("1.50,", "1.75"));
    await tab.sees("Line 5: Expected “,” or “}”");
    assert.equal(await tab.page.locator(".code .name").first().innerText(), '"currency"');
    await tab.inspect("editor-json");
    await tab.press("Review changes");
    await tab.role("button", "Save anyway").waitFor();
    await tab.press("Back");
    await tab.fill("Value", indented.replace("1.50", "1.75"));
    await tab.press("One line");
    await tab.press("Review changes");
    assert.equal(await tab.page.locator("dialog ins").innerText(), '  "rate": 1.75,');
    assert.equal(await member.get("app/shop.json"), JSON_VALUE);
    await tab.inspect("editor-review");
    await tab.press("Save");
    await tab.sees("Saved at revision");
    assert.equal(await member.get("app/shop.json"), JSON_VALUE.replace("1.50", "1.75"));
  });

  test("YAML is checked, and a new line gets the indentation and the line end of the others", async () => {
    await edit("app/shop", YAML_VALUE);
    await tab.sees("Valid YAML");
    for (const key of [...Array(5).fill("ArrowDown"), "End", "Enter"]) await tab.page.keyboard.press(key);
    await tab.page.keyboard.type("name");
    await tab.page.keyboard.type(": us");
    await tab.sees("Line 7: The key “name” appears twice");
    await tab.inspect("editor-yaml");
    await tab.press("Line 7");
    await tab.page.keyboard.type("sur");
    await tab.sees("Valid YAML");
    await save();
    assert.equal(await member.get("app/shop"), YAML_VALUE.replace("banner", "    surname: us\r\nbanner"));
  });

  test("YAML is indented on request, and keeps its comments, values and line ends", async () => {
    await edit("app/wide.yaml", YAML_VALUE.replace(/^ +/gm, "$&$&").replace("- ", "-   "));
    await tab.press("Indent");
    await tab.page.waitForFunction(() => document.querySelector("textarea").value.includes("\n  - name"));
    await save();
    assert.equal(await member.get("app/wide.yaml"), YAML_VALUE);
  });

  test("the colours lie exactly under the text, however it wraps", async () => {
    await edit("app/wrapped.json", `[${Array.from({ length: 60 }, (_, i) => `\t"${"wörd-鍵 ".repeat(i)}${"x".repeat(3 * i)}"`).join(",\n")}]\n`);
    for (const width of [375, 700, 1280]) {
      await tab.page.setViewportSize({ width, height: 800 });
      const [text, copy] = await tab.role("textbox", "Value").evaluate((area) => {
        area.style.height = "0";
        return [area.scrollHeight, area.previousElementSibling.offsetHeight];
      });
      assert.equal(text, copy, `at ${width} pixels`);
    }
    await tab.press("Cancel");
  });

  test("Esc, Cancel, Back and a reload ask before an edit is lost", async () => {
    await tab.visit("overview");
    await edit("app/kept", "stored");
    // The first one only lets Tab leave the text.
    for (const key of ["Escape", "Escape"]) await tab.page.keyboard.press(key);
    await tab.press("Edit");
    await tab.fill("Value", "typed");
    await tab.page.keyboard.press("Escape");
    await tab.page.keyboard.press("Tab");
    const question = tab.page.getByRole("dialog", { name: "Discard your changes?" });
    for (let round = 0; round < 3; round++)
      for (const state of ["visible", "detached"]) await tab.page.keyboard.press("Escape").then(() => question.waitFor({ state }));
    const prompt = tab.page.waitForEvent("dialog").then((dialog) => dialog.dismiss().then(() => dialog.type()));
    await tab.page.evaluate(() => void setTimeout(() => location.reload()));
    assert.equal(await prompt, "beforeunload");
    await tab.page.evaluate(() => history.back());
    await question.waitFor();
    await tab.inspect("discard");
    await tab.press("Keep editing");
    assert.equal(await tab.role("textbox", "Value").inputValue(), "typed");
    await tab.press("Cancel");
    await tab.press("Discard");
    await tab.page.locator("dialog").first().waitFor({ state: "detached" });
    assert.equal(await member.get("app/kept"), "stored");
  });

  test("a key gets a time to live, and keeps its lease in an edit", async () => {
    const lease = async () => (await member.call("kv/range", { key: base64("app/maintenance") })).kvs[0].lease;
    await tab.visit("keys");
    await tab.press("New key");
    await tab.fill("Key", "app/maintenance");
    await tab.role("combobox", "Expires").selectOption("After a time");
    await tab.fill("Time to live", "soon");
    await tab.press("Save");
    await tab.sees("is not a time to live");
    await tab.fill("Time to live", "1h30m");
    await tab.inspect("time-to-live");
    await tab.press("Save");
    await tab.sees("Expires in");
    const ID = await lease();
    assert.equal((await member.call("lease/timetolive", { ID })).grantedTTL, "5400");
    await tab.press("Edit");
    await tab.fill("Value", "on");
    await save();
    assert.equal(await lease(), ID);
  });
}
