// A browser finds an import only when it has the importing module, which costs a round trip for each level. So
// index.html names all modules of the first view at once.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { posix } from "node:path";
import test from "node:test";

const ASSETS = new URL("../../../../crates/server/console/assets/", import.meta.url);
const MAIN = "main.js";
/** `MAIN` loads it with `import()`, like all pages. */
const FIRST_PAGE = "pages/overview.js";

/** The first group of each match in a file. @param {string} path @param {RegExp} pattern @returns {string[]} */
const matches = (path, pattern) => [...readFileSync(new URL(path, ASSETS), "utf8").matchAll(pattern)].map((match) => match[1]);

test("index.html preloads exactly the modules that the first view imports", () => {
  const needed = new Set([MAIN, FIRST_PAGE]);
  // The loop also visits what it adds.
  for (const path of needed) {
    for (const specifier of matches(path, /^(?:import|(?:import|export)\b[^;"=(]*\bfrom) "([^"]+)";/gm)) needed.add(posix.join(posix.dirname(path), specifier));
  }
  needed.delete(MAIN);
  assert.deepEqual(matches("index.html", /<link rel="modulepreload" href="([^"]+)"/g), [...needed].sort());
});
