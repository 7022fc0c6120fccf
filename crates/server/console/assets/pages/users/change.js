// Dialogs that add, change and delete users and roles. The API has a call for each step and no transaction, so they
// send only what was changed in the dialog, and a second attempt goes on where the first has failed.

import { call, mapCalls, session } from "../../lib/api.js";
import { asPrefix, escaped, fromText, prefixRange, singleKey } from "../../lib/bytes.js";
import { go } from "../../lib/route.js";
import { etcdctl } from "../../lib/shell.js";
import { wireRange } from "../../lib/store.js";
import { h, update } from "../../ui/dom.js";
import { checkbox, field, input, keyIn, openDialog, select } from "../../ui/forms.js";
import { button, command, muted, notice, report } from "../../ui/parts.js";

/** @import { KeyRange } from "../../lib/bytes.js" */
/** @import { Permission, Role, User } from "./index.js" */

/** Shows the page anew also after a failure, since a part may be done. @param {() => Promise<string>} work */
const thenReload = (work) => () =>
  work()
    .then(report)
    .finally(() => go(location.hash));

/** Reports whether anything was typed or chosen in `body`. @param {HTMLElement} body */
function touched(body) {
  let isTouched = false;
  body.addEventListener("input", () => (isTouched = true));
  return () => isTouched;
}

/** @param {User | null} user @param {string[]} allRoles */
export async function editUser(user, allRoles) {
  // If this fails, saving fails too, and says why.
  const known = user && (await call("api/has-password", { name: user.name }).catch(() => null));
  const mayHavePassword = known?.has_password ?? true;
  const name = input(user?.name ?? "", { required: true, readonly: user !== null, autofocus: !user });
  const [password, again] = [0, 1].map(() => input("", { type: "password", autocomplete: "new-password" }));
  const [held, boxes] = [new Set(user?.roles), allRoles.map((value) => h("input", { type: "checkbox", value }))];
  for (const box of boxes) box.checked = held.has(box.value);
  async function work() {
    const who = user?.name ?? name.value.trim();
    if (password.value !== again.value) throw new Error("The two passwords differ.");
    if (!name.readOnly) {
      await call("v3/auth/user/add", {
        name: who,
        password: password.value,
        options: { no_password: !password.value },
      });
      name.readOnly = true;
      password.value = again.value = "";
    }
    for (const { value: role } of boxes.filter((box) => box.checked && !held.has(box.value))) {
      await call("v3/auth/user/grant", { user: who, role });
      held.add(role);
    }
    if (password.value) await call("v3/auth/user/changepw", { name: who, password: password.value });
    password.value = again.value = "";
    // The role root goes last, since it may be the one that allows these calls.
    for (const { value: role } of boxes.filter((box) => !box.checked && held.has(box.value)).reverse()) {
      await call("v3/auth/user/revoke", { name: who, role });
      held.delete(role);
    }
    if (who === session.user && !held.has("root")) location.reload();
    return `Saved the user ${who}.`;
  }
  const hint = user ? "Leave it empty to keep the present one." : "Without one, only a client certificate logs in.";
  const body = h(
    "div",
    { class: "stack" },
    field("Name", name),
    mayHavePassword
      ? h(
          "div",
          { class: "pair" },
          field(user ? "New password" : "Password", password, { hint }),
          field("Password again", again),
        )
      : h("p", { class: "muted" }, "This user logs in only with a client certificate, and can't have a password."),
    h(
      "fieldset",
      { class: "options" },
      h("legend", { class: "label" }, "Roles"),
      boxes.map((box) => checkbox(box.value, box)),
    ),
  );
  const isTouched = touched(body);
  const unsaved = () => isTouched() && !(user?.name === session.user && !held.has("root"));
  openDialog({ title: user ? "Edit user" : "New user", body, confirm: "Save", run: thenReload(work), unsaved });
}

/** @param {Permission} permission */
const typeOf = ({ read, write }) => (read && write ? "READWRITE" : read ? "READ" : "WRITE");

/** @param {KeyRange} range */
const kindOf = (range) => (range.end === "" ? "key" : asPrefix(range) === null ? "range" : "prefix");

/** @param {Permission | null} given @param {() => void} remove */
function permissionRow(given, remove) {
  const type = select({ READ: "Read", READWRITE: "Read and write", WRITE: "Write" }, given ? typeOf(given) : "READ");
  const kinds = { prefix: "Prefix", key: "One key", range: "Range", all: "All keys" };
  const kind = select(kinds, !given ? "prefix" : asPrefix(given.range) === "" ? "all" : kindOf(given.range));
  const key = input(kind.value === "all" ? "" : escaped(given?.range.key ?? ""));
  const end = input(kind.value === "range" && given?.range.end !== "\0" ? escaped(given?.range.end ?? "") : "", {
    placeholder: "no end",
  });
  const [keyField, endField] = [field("Key or prefix", key), field("Up to before", end)];
  const show = () => ([keyField.hidden, endField.hidden] = [kind.value === "all", kind.value !== "range"]);
  kind.onchange = show;
  show();
  /** @returns {KeyRange} */
  function range() {
    // An empty prefix must not give all keys by mistake.
    if (kind.value === "all") return given && asPrefix(given.range) === "" ? given.range : prefixRange("");
    if (!keyIn(key)) throw new Error("Each permission needs a key or prefix, unless it is for all keys.");
    if (kind.value !== "range") return (kind.value === "key" ? singleKey : prefixRange)(keyIn(key));
    if (keyIn(end) && keyIn(end) <= keyIn(key)) throw new Error("A range must end after its first key.");
    return { key: keyIn(key), end: keyIn(end) || "\0" };
  }
  const element = h(
    "li",
    { class: "toolbar" },
    field("Access", type, { style: "medium" }),
    field("To", kind, { style: "short" }),
    keyField,
    endField,
    button("Remove", remove, { "aria-label": "Remove this permission" }),
  );
  return { element, read: () => ({ range: range(), read: type.value !== "WRITE", write: type.value !== "READ" }) };
}

/** @param {Permission} permission */
const idOf = ({ range }) => JSON.stringify([range.key, range.end]);

/**
 * Grants before it revokes, so that running clients lose nothing in between.
 * @param {string} role
 * @param {Map<string, Permission>} held Is kept up to date.
 * @param {Map<string, Permission>} wanted
 */
async function changePermissions(role, held, wanted) {
  const revoke = async (/** @type {Permission} */ permission) => {
    await call("v3/auth/role/revoke", { role, ...wireRange(permission.range) });
    held.delete(idOf(permission));
  };
  for (const [id, permission] of wanted) {
    const old = held.get(id);
    if (old && typeOf(old) === typeOf(permission)) continue;
    // A grant replaces a permission reliably only if no other one begins at the same key.
    if (old && [...held.values()].some((other) => other !== old && other.range.key === old.range.key))
      await revoke(old);
    await call("v3/auth/role/grant", {
      name: role,
      perm: { permType: typeOf(permission), ...wireRange(permission.range) },
    });
    held.set(id, permission);
  }
  for (const [id, permission] of [...held]) if (!wanted.has(id)) await revoke(permission);
}

/** @param {Role | null} role */
export function editRole(role) {
  const name = input(role?.name ?? "", { required: true, readonly: role !== null, autofocus: !role });
  const held = new Map(role?.permissions.map((permission) => [idOf(permission), permission]));
  /** @type {Set<ReturnType<typeof permissionRow>>} */
  const rows = new Set();
  const list = h("ul", { class: "permissions stack", "aria-label": "Permissions" });
  /** @param {Permission | null} permission */
  function add(permission) {
    const row = permissionRow(permission, () => {
      rows.delete(row);
      row.element.remove();
      more.focus();
      list.dispatchEvent(new Event("input", { bubbles: true }));
    });
    rows.add(row);
    return list.appendChild(row.element);
  }
  const more = button("Add a permission", () => add(null).querySelector("select")?.focus());
  for (const permission of role?.permissions ?? [null]) add(permission);
  async function work() {
    const [who, permissions] = [role?.name ?? name.value.trim(), [...rows].map((row) => row.read())];
    const wanted = new Map(permissions.map((permission) => [idOf(permission), permission]));
    if (wanted.size < permissions.length) throw new Error("Two permissions name the same keys. Remove one.");
    if (!name.readOnly) await call("v3/auth/role/add", { name: who });
    name.readOnly = true;
    await changePermissions(who, held, wanted);
    return `Saved the role ${who}.`;
  }
  const body = h("div", { class: "stack" }, field("Name", name), list, h("div", {}, more));
  const title = role ? "Edit role" : "New role";
  openDialog({ title, body, confirm: "Save", run: thenReload(work), unsaved: touched(body) });
}

/** The users that have a role at this moment. @param {string} role */
async function readHolders(role) {
  /** @type {string[]} */
  const names = (await call("v3/auth/user/list")).users ?? [];
  const users = await mapCalls(names, (name) => call("v3/auth/user/get", { name }));
  return names.filter((_, i) => users[i].roles?.includes(role));
}

/** @param {"user" | "role"} noun @param {string} name @param {string[]} holders The users that have the role. */
export function remove(noun, name, holders) {
  const effect = h("span");
  function announce() {
    const ofRole = holders.length ? `It is taken from ${holders.join(", ")}.` : "No user has it.";
    update(effect, noun === "user" ? "Clients that use it are locked out at once." : ofRole);
  }
  async function work() {
    const announced = holders;
    if (noun === "role") holders = await readHolders(name);
    announce();
    if (holders.some((user) => !announced.includes(user)))
      throw new Error("Somebody has granted this role meanwhile. Nothing was deleted. The list is now up to date.");
    await call(`v3/auth/${noun}/delete`, noun === "user" ? { name } : { role: name });
    return `Deleted the ${noun} ${name}.`;
  }
  announce();
  const body = [
    h("p", {}, `This deletes the ${noun} `, h("strong", {}, name), ". ", effect, " ", muted("It cannot be undone.")),
    noun === "user" && name === session.user && notice("warn", "You are logged in as this user."),
    command(etcdctl(`${noun} delete`, fromText(name))),
  ];
  openDialog({ title: `Delete ${noun}`, body, confirm: "Delete", danger: true, run: thenReload(work) });
}
