// Users, roles, and the keys that each role may reach.

import { call, mapCalls, session } from "../../lib/api.js";
import { contains, fromBase64, parseEscaped, prefixRange } from "../../lib/bytes.js";
import { plural } from "../../lib/format.js";
import { latestOnly } from "../../lib/poll.js";
import { go, href } from "../../lib/route.js";
import { etcdctl } from "../../lib/shell.js";
import { h, replace, update } from "../../ui/dom.js";
import { field, input, toolbar } from "../../ui/forms.js";
import {
  badge,
  button,
  card,
  command,
  compact,
  empty,
  failure,
  heading,
  muted,
  notice,
  pager,
  table,
} from "../../ui/parts.js";
import { keyText, rangeLink } from "../../ui/ranges.js";
import { editRole, editUser, remove } from "./change.js";

/** @import { Bytes, KeyRange } from "../../lib/bytes.js" */
/** @import { Page } from "../../lib/route.js" */
/** @import { Column } from "../../ui/parts.js" */
/** @typedef {{range: KeyRange, read: boolean, write: boolean}} Permission */
/** @typedef {{name: string, permissions: Permission[]}} Role */
/** @typedef {{name: string, roles: string[]}} User */

const PAGE = 50;

/** @param {string} name @param {AbortSignal} signal @returns {Promise<Role>} */
async function readRole(name, signal) {
  if (name === "root") return { name, permissions: [{ range: prefixRange(""), read: true, write: true }] };
  const { perm = [] } = await call("v3/auth/role/get", { role: name }, signal);
  const permissions = perm.map(({ permType = "READ", key, range_end }) => ({
    range: { key: fromBase64(key), end: fromBase64(range_end) },
    read: permType !== "WRITE",
    write: permType !== "READ",
  }));
  return { name, permissions };
}

/** Only an administrator sees others. @param {AbortSignal} signal */
async function readAll(signal) {
  if (!session.admin)
    return {
      users: [{ name: session.user ?? "", roles: session.roles }],
      roles: await mapCalls(session.roles, (name) => readRole(name, signal)),
    };
  const [{ users = [] }, { roles = [] }] = await Promise.all([
    call("v3/auth/user/list", {}, signal),
    call("v3/auth/role/list", {}, signal),
  ]);
  return {
    users: await mapCalls(users, async (name) => ({
      name,
      roles: (await call("v3/auth/user/get", { name }, signal)).roles ?? [],
    })),
    // A user can have the role root although nobody has added it.
    roles: await mapCalls(users.length ? [...new Set(["root", ...roles])] : roles, (name) => readRole(name, signal)),
  };
}

/** @param {Permission[]} permissions */
function access(permissions) {
  const [read, write] = [permissions.some((each) => each.read), permissions.some((each) => each.write)];
  return badge(write ? "warn" : "info", read && write ? "Read and write" : read ? "Read" : "Write");
}

/** @param {Role} role */
function reach({ name, permissions }) {
  if (!permissions.length) return muted("Nothing");
  const note = name === "root" && muted(", and all administration");
  return h(
    "ul",
    { class: "lines" },
    permissions.map((each) => h("li", {}, access([each]), " ", rangeLink(each.range), note)),
  );
}

/** @template Row @param {string} title @param {string} noun @param {Column<Row>[]} columns @param {Row[]} rows */
function pagedCard(title, noun, columns, rows) {
  const place = h("div");
  const fit = (/** @type {HTMLTableElement} */ element) =>
    columns.filter(([, , style]) => style !== "buttons").length > 2 ? element : compact(element);
  /** @param {number} start */
  function draw(start) {
    const list = rows.length ? fit(table(title, columns, rows.slice(start, start + PAGE))) : empty(`No ${noun}s`);
    update(place, card(title, plural(rows.length, noun), list, pager(start, PAGE, rows.length, draw)));
  }
  draw(0);
  return place;
}

const mayChange = () => session.write && session.admin;

/** The role root comes first, and can be granted although nobody has added it. @param {Role[]} roles */
const roleNames = (roles) => [...new Set(["root", ...roles.map(({ name }) => name)])];

/** @param {"user" | "role"} noun @param {string} name @param {() => void} edit @param {string[]} holders */
const buttons = (noun, name, edit, holders) =>
  h(
    "div",
    { class: "actions" },
    button("Edit", edit, { class: "small", "aria-label": `Edit the ${noun} ${name}` }),
    button("Delete", () => remove(noun, name, holders), {
      class: "small risky",
      "aria-label": `Delete the ${noun} ${name}`,
    }),
  );

/** @param {User[]} users @param {Role[]} roles @param {Bytes} key Keeps only those that may reach it; empty for all. */
function tables(users, roles, key) {
  const reaching = roles.map(({ name, permissions }) => ({
    name,
    permissions: permissions.filter(({ range }) => !key || contains(range, key)),
  }));
  const byName = new Map(reaching.map((role) => [role.name, role.permissions]));
  const permissionsOf = (/** @type {User} */ user) => user.roles.flatMap((name) => byName.get(name) ?? []);
  const holders = (/** @type {Role} */ role) =>
    users.filter((user) => user.roles.includes(role.name)).map((user) => user.name);
  /** @type {Column<User>[]} */
  const userColumns = [
    ["User", ({ name }) => [h("strong", {}, name), name === session.user && muted(" (you)")], "wide"],
    ["Roles", (user) => user.roles.join(", ") || muted("None"), "wide"],
  ];
  if (key) userColumns.push(["Access to the key", (user) => access(permissionsOf(user))]);
  /** @type {Column<Role>[]} */
  const roleColumns = [
    ["Role", ({ name }) => h("strong", {}, name), "wide"],
    ["May reach", reach, "wide"],
    ["Users", (role) => holders(role).join(", ") || muted("None"), "wide"],
  ];
  if (mayChange()) {
    // A row has only the permissions that reach the key.
    const whole = (/** @type {string} */ name) => roles.find((role) => role.name === name) ?? null;
    userColumns.push([
      "Actions",
      (user) => buttons("user", user.name, () => editUser(user, roleNames(roles)), []),
      "buttons",
    ]);
    roleColumns.push([
      "Actions",
      (role) => role.name !== "root" && buttons("role", role.name, () => editRole(whole(role.name)), holders(role)),
      "buttons",
    ]);
  }
  return [
    key && notice("info", "Only users and roles that may reach ", keyText(key), " are shown."),
    pagedCard(
      "Users",
      "user",
      userColumns,
      users.filter((user) => !key || permissionsOf(user).length),
    ),
    pagedCard(
      "Roles",
      "role",
      roleColumns,
      reaching.filter((role) => !key || role.permissions.length),
    ),
  ];
}

/** @param {Page} page */
export async function render(page) {
  const { root, params, signal } = page;
  /** @type {Role[]} */
  let known = [];
  const [key, content] = [input(params.get("key") ?? "", { placeholder: "any key" }), h("div", { class: "stack" })];
  const enable = ["user add root", "user grant-role root root", "auth enable"].map((words) => command(etcdctl(words)));
  replace(
    root,
    heading(
      "Users and roles",
      session.admin ? "Who may read and write which keys." : "Your own roles. Only the role root sees those of others.",
      mayChange() && [
        button("New role", () => editRole(null)),
        button("New user", () => editUser(null, roleNames(known)), { class: "primary" }),
      ],
    ),
    !session.auth_enabled &&
      notice(
        "warn",
        h("strong", {}, "Authentication is off."),
        " Every client may do everything, whatever the roles say. To switch it on:",
        enable,
      ),
    toolbar(
      "Check",
      () => go(href("users", { key: key.value.trim() || undefined })),
      field("Who may reach this key?", key),
    ),
    content,
  );
  const nextSignal = latestOnly(signal);
  page.onParams = async (now) => {
    const own = nextSignal();
    key.value = now.get("key") ?? "";
    try {
      const { users, roles } = await readAll(own);
      known = roles;
      replace(content, tables(users, roles, parseEscaped(now.get("key") ?? "")));
    } catch (error) {
      if (!own.aborted) replace(content, failure(error));
    }
  };
  await page.onParams(params);
}
