// The login. It covers the page instead of replacing it, so that unsaved work survives the end of a token.

import { hasLeader, logIn, session } from "../lib/api.js";
import { h, replace } from "./dom.js";
import { field, form, input } from "./forms.js";
import { failure, notice } from "./parts.js";

const NO_LEADER = "This member has no leader, so nobody can log in. The command etcdctl doctor says why.";

/** @returns {Promise<void>} */
export function askForLogin() {
  return new Promise((resolve) => {
    const user = input(session.user ?? "", { autocomplete: "username", required: true, autofocus: !session.user });
    const password = input("", {
      type: "password",
      autocomplete: "current-password",
      required: true,
      autofocus: Boolean(session.user),
    });
    const outcome = h(
      "div",
      { class: "stack" },
      session.user && notice("info", "Your session has ended. Log in again to go on where you were."),
      !session.has_leader && notice("bad", NO_LEADER),
    );
    const submit = async () => {
      try {
        await logIn(user.value, password.value);
      } catch (error) {
        replace(outcome, (await hasLeader()) ? failure(error) : notice("bad", NO_LEADER));
        return password.select();
      }
      dialog.onclose = null;
      dialog.close();
      dialog.remove();
      resolve();
    };
    const content = [
      h("img", { src: "icon.svg", alt: "", width: 36, height: 36 }),
      h("h1", { id: "login-title" }, "Log in"),
      h("p", { class: "muted" }, "Use the name and password of a user of this cluster."),
      outcome,
      field("User", user),
      field("Password", password),
      h("button", { type: "submit", class: "primary" }, "Log in"),
    ];
    const attributes = {
      class: "login",
      "aria-labelledby": "login-title",
      closedby: "none",
      onclose: () => dialog.showModal(),
    };
    /** @type {HTMLDialogElement} */
    const dialog = h("dialog", attributes, form(submit, { class: "stack" }, content));
    document.body.append(dialog);
    dialog.showModal();
  });
}
