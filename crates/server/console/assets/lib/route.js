// Addresses of pages: `#/keys?prefix=/a/`. They are in the fragment, so keys never reach a proxy's log.

import { escaped } from "./bytes.js";

/** @import { Bytes } from "./bytes.js" */

/**
 * What the `render` function of a page receives.
 * @typedef {object} Page
 * @property {HTMLElement} root
 * @property {URLSearchParams} params
 * @property {AbortSignal} signal Aborts when the page is left.
 * @property {(params: URLSearchParams) => Promise<void>} [onParams] If the page sets this, it stays when only its
 *   parameters change.
 */

/** @param {string} page @param {Record<string, string | undefined>} [params] */
export function href(page, params = {}) {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) if (value !== undefined) query.set(name, value);
  return `#/${page}${query.size ? "?" : ""}${String(query).replaceAll("%2F", "/")}`;
}

/** @param {Bytes} key */
export const keyHref = (key) => href("keys", { key: escaped(key) });

/** @param {Bytes} prefix */
export const prefixHref = (prefix) => href("keys", { prefix: escaped(prefix) });

export function currentRoute() {
  const [, name, query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { name: name || "overview", params: new URLSearchParams(query) };
}

/** Goes to an address, or loads it again if it is the present one. @param {string} address */
export function go(address) {
  if (new URL(address, location.href).href === location.href) dispatchEvent(new HashChangeEvent("hashchange"));
  else location.hash = address;
}
