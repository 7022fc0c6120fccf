// Builds and updates elements. Strings always become text nodes, so data can never become markup.

/** @typedef {Node | string | null | undefined | false | Child[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} Attributes */

/** @param {Child[]} children @returns {Node[]} */
const nodes = (children) =>
  children.flatMap((child) =>
    Array.isArray(child) ? nodes(child) : !child ? [] : typeof child === "string" ? new Text(child) : child,
  );

/** @template {Element} E @param {E} element @param {Attributes} attributes @param {Child[]} children */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") Reflect.set(element, name, value);
    else if (value !== undefined && value !== false) element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const node of nodes(children)) element.append(node);
  return element;
}

/**
 * An element. Functions among the attributes are handlers, such as `onclick`.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/** @param {string} tag @param {Attributes} attributes @param {Child[]} children */
export const svg = (tag, attributes, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/** An element of index.html. @param {string} selector */
export const find = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));

/** @param {Element} parent @param {Child[]} children */
export function replace(parent, ...children) {
  parent.replaceChildren();
  fill(parent, {}, children);
}

/**
 * Makes the content of `parent` equal to `children` with few changes, so that focus, selection and scroll positions
 * survive. An old element is kept for a new one with the same tag and `data-key`. It takes over attributes and
 * `onclick`, but no other state, so the new elements must not be used afterwards.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function update(parent, ...children) {
  const wanted = nodes(children);
  const keys = new Set(wanted.map(keyOf));
  for (const old of [...parent.childNodes]) if (!keys.has(keyOf(old))) old.remove();
  let next = parent.firstChild;
  for (const node of wanted) {
    let old = next;
    while (old && keyOf(old) !== keyOf(node)) old = old.nextSibling;
    if (old && old === next) next = old.nextSibling;
    else parent.insertBefore(old ?? node, next);
    if (old) patch(old, node);
  }
  while (next?.nextSibling) next.nextSibling.remove();
  next?.remove();
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? `${node.nodeName} ${node.getAttribute("data-key")}` : "");

/** @param {Node} old @param {Node} node */
function patch(old, node) {
  if (!(old instanceof Element && node instanceof Element)) {
    if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name)) old.removeAttribute(name);
  for (const name of node.getAttributeNames()) {
    const value = node.getAttribute(name) ?? "";
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old instanceof HTMLElement && node instanceof HTMLElement && (old.onclick || node.onclick))
    old.onclick = node.onclick;
  update(old, [...node.childNodes]);
}
