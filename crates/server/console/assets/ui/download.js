// Hands a file that the page has made to the browser.

import { h } from "./dom.js";

/** @param {string} key Gives the file its name. @param {string} extension @param {BlobPart} content */
export function download(key, extension, content) {
  const url = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  const name = key.replace(/[^\w.-]+/g, "_").replace(/^[_.]+|_$/g, "");
  h("a", { href: url, download: (name.slice(-100) || "keys") + extension }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
