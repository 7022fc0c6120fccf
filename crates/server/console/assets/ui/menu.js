// A button that opens a list of further actions.

import { h } from "./dom.js";

/** @import { Child } from "./dom.js" */

/** @param {Child[]} items Buttons and links. */
export function moreMenu(...items) {
  const summary = h("summary", { class: "button small", role: "button" }, "More");
  const close = () => {
    menu.open = false;
    summary.focus();
  };
  const menu = h("details", { class: "menu" }, summary, h("div", {}, items));
  // Before the item acts, so that its dialog gives the focus back to something visible.
  menu.lastChild?.addEventListener("click", close, { capture: true });
  menu.onkeydown = (event) => void (event.key === "Escape" && close());
  // Safari gives buttons no focus, and would close the list before the click.
  menu.onmousedown = (event) => (event.preventDefault(), summary.focus());
  menu.addEventListener("focusout", ({ relatedTarget: next }) => {
    if (!(next instanceof Node && menu.contains(next))) menu.open = false;
  });
  return menu;
}
