// Logins, users with few rights or none, tokens that end, and a console that is read-only.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { PAGES, Tab } from "../support/browser.js";
import { base64, startWithUsers } from "../support/cluster.js";

const TOKEN_TTL_SECS = 1;

export default function () {
  let member;
  before(async () => {
    member = await startWithUsers();
    await member.putAll([["app/mode", "visible"], ["private/secret", "secret"]]);
    await member.addUser("nobody");
  });
  after(() => member.kill());

  test("a user without rights sees no key on any page, and is told why", async (t) => {
    const tab = await Tab.open(t, member);
    await tab.page.goto(member.console);
    await tab.logIn("nobody", "wrong");
    await tab.sees("invalid user ID or password");
    await tab.inspect("login");
    await tab.logIn("nobody");
    await tab.loaded();
    for (const [route] of PAGES) {
      await tab.visit(route, route === "watch" ? { key: "", rev: 1 } : {});
      if (["keys", "watch", "activity", "audit", "archive"].includes(route)) await tab.sees("Permission denied");
      assert.doesNotMatch(await tab.page.locator("body").innerText(), /secret|app\/mode/, route);
      if (route === "keys") await tab.inspect("no-rights");
    }
    await tab.page.getByRole("button", { name: "Log out" }).click();
    await tab.role("heading", "Log in").waitFor();
    assert.equal(await tab.page.evaluate(() => sessionStorage.length + localStorage.length + document.cookie.length), 0);
  });

  test("a lease and a role are deleted only with what the dialog has announced", async (t) => {
    await member.call("lease/grant", { ID: 0xb1, TTL: 3600 });
    await member.put("leased/first", "", 0xb1);
    await member.call("auth/role/add", { name: "spare" });
    const tab = await Tab.openAs(t, member, "root");
    /** The button ignores a click that follows a failure at once. */
    const pressAgain = (name) => tab.role("button", name).and(tab.page.locator(":not([aria-disabled])")).click();
    await tab.visit("leases", { id: "b1" });
    await tab.press("Revoke");
    await tab.sees("This deletes 1 key:");
    await member.put("leased/second", "", 0xb1);
    await tab.press("Revoke");
    await tab.sees("Nothing was deleted");
    assert.equal(await tab.role("group", "Keys to delete").innerText(), "leased/first\nleased/second\n");
    assert.equal(await member.get("leased/second"), "");
    await tab.inspect("revoke");
    await pressAgain("Revoke");
    await tab.sees("No leases");
    assert.equal(await member.get("leased/second"), undefined);

    await tab.visit("users");
    await tab.press("Delete the role spare");
    await tab.sees("No user has it");
    await member.call("auth/user/grant", { user: "nobody", role: "spare" });
    await tab.press("Delete");
    await tab.sees("It is taken from nobody");
    assert((await member.call("auth/role/list")).roles.includes("spare"));
    await pressAgain("Delete");
    await tab.page.getByText("Deleted the role spare").waitFor();
    assert(!(await member.call("auth/role/list")).roles.includes("spare"));
  });

  test("a user starts at the keys that it may read, and keeps an edit when its token is revoked", async (t) => {
    const tab = await Tab.openAs(t, member, "app");
    await tab.visit("keys");
    await tab.role("treeitem", /^mode/).click();
    await tab.press("Edit");
    await tab.fill("Value", "typed before the end");
    await member.call("auth/user/changepw", { name: "app", password: "new" });
    await tab.sees("Your session has ended");
    await tab.logIn("app", "new");
    await tab.press("Review changes");
    await tab.press("Save");
    await tab.sees("Saved at revision");
    assert.equal(await member.get("app/mode"), "typed before the end");
    await tab.visit("users");
    assert.equal(await tab.role("button", /^(New|Edit|Delete)/).count(), 0);
  });

  test("a user who can't have a password is offered none", async (t) => {
    await member.call("auth/user/add", { name: "aaa", options: { no_password: true } });
    const tab = await Tab.openAs(t, member, "root");
    await tab.visit("users");
    await tab.role("button", /^Edit.*aaa/).click();
    await tab.sees("can't have a password");
    assert.equal(await tab.page.locator("dialog input[type=password]").count(), 0);
    await member.call("auth/user/delete", { name: "aaa" });
  });

  test("root adds, changes and deletes a role and a user", async (t) => {
    const tab = await Tab.openAs(t, member, "root");
    const permissions = async () => (await member.call("auth/role/get", { role: "shop" })).perm;
    const logsIn = (password) => member.call("auth/authenticate", { name: "ann", password });
    await tab.visit("users");
    for (const name of ["New role", "Add a permission"]) await tab.press(name);
    await tab.fill("Name", "shop");
    await tab.role("textbox", "Key or prefix").first().fill("shop/");
    await tab.press("Save");
    await tab.sees("Each permission needs a key");
    await tab.role("combobox", "To").last().selectOption("One key");
    await tab.role("textbox", "Key or prefix").last().fill("flag\\xff");
    await tab.inspect("role");
    await tab.press("Save");
    await tab.sees("Saved the role shop");
    const prefix = { key: base64("shop/"), range_end: base64("shop0") };
    assert.deepEqual(await permissions(), [{ key: btoa("flag\xff") }, prefix]);
    await tab.press("Edit the role shop");
    await tab.role("button", "Remove this permission").first().click();
    await tab.role("combobox", "Access").selectOption("Read and write");
    await tab.press("Save");
    await tab.sees("Saved the role shop");
    assert.deepEqual(await permissions(), [{ permType: "READWRITE", ...prefix }]);

    await tab.press("New user");
    await tab.fill("Name", "ann");
    for (const name of ["Password", "Password again"]) await tab.fill(name, "first ");
    await tab.role("checkbox", "app").check();
    await tab.inspect("user");
    await tab.press("Save");
    await tab.press("Edit the user ann");
    await logsIn("first ");
    for (const name of ["New password", "Password again"]) await tab.fill(name, "second");
    for (const name of ["app", "shop"]) await tab.role("checkbox", name).click();
    await tab.press("Save");
    await tab.sees("Saved the user ann");
    await logsIn("second");
    assert.deepEqual((await member.call("auth/user/get", { name: "ann" })).roles, ["shop"]);
    for (const what of ["role shop", "user ann"]) {
      for (const name of [`Delete the ${what}`, "Delete"]) await tab.press(name);
      await tab.sees(`Deleted the ${what}`);
    }
    await assert.rejects(permissions(), /role name not found/);
    await assert.rejects(logsIn("second"), /authentication failed/);
  });

  test("a read-only console offers no change", async (t) => {
    await member.kill();
    await member.start(member.flags.filter((flag) => flag !== "--console-write")).ready();
    const tab = await Tab.openAs(t, member, "root");
    await tab.visit("keys", { key: "private/secret" });
    await tab.role("group", "Value").waitFor();
    assert.equal(await tab.role("button", /New key|Edit|Delete/).count(), 0);
    await tab.press("More");
    assert.deepEqual(await tab.page.locator(".menu button").allInnerTexts(), ["Download the value", "Export"]);
    await tab.visit("users");
    assert.equal(await tab.role("button", /^(New|Edit|Delete)/).count(), 0);
    await tab.visit("cluster");
    await tab.press("Compact");
    await tab.sees("etcdctl compaction");
    assert(await tab.role("button", "Compact").isDisabled());
  });

  test("the login returns when a token expires", async (t) => {
    await member.kill();
    await member.start([...member.flags, `--auth-token-ttl=${TOKEN_TTL_SECS}`]).ready();
    const tab = await Tab.open(t, member);
    await tab.page.goto(member.console);
    await tab.logIn("root");
    // Each call renews a token, but the page pauses for longer than this one lives.
    await tab.sees("Your session has ended");
  });
}
