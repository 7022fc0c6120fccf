// Runs the scenarios one after the other, in one browser. `run` describes the options.

import { after, describe } from "node:test";
import { browser } from "./support/browser.js";
import { options } from "./support/options.js";

for (const name of options.only ? [options.only] : ["pages", "keys", "editor", "prefixes", "current", "members", "users", "proxy", "cost"]) {
  describe(name, (await import(`./scenarios/${name}.js`)).default);
}
after(() => browser.close());
