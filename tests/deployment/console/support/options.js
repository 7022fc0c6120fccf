// The command line, which `run` describes. A wrong one ends the process.

import { existsSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";

const text = { type: "string" };
const { values } = parseArgs({
  options: { ours: text, full: { type: "boolean" }, keys: text, minutes: text, rounds: text, "first-view-ms": text, screenshots: text, picture: text, only: text, port: text },
});

/** @param {string} message @returns {never} */
function refuse(message) {
  console.error(message);
  process.exit(2);
}

/** @param {string} name @param {number} short its default @param {number} full its default with --full @returns {number} */
function positive(name, short, full = short) {
  const number = Number(values[name] ?? (values.full ? full : short));
  return number > 0 ? number : refuse(`--${name} needs a number above 0`);
}

if (!values.ours || !existsSync(join(values.ours, "etcd"))) refuse("usage: tests/deployment/console/run --ours DIR [OPTION...], where DIR has etcd");

export const options = {
  ...values,
  keys: positive("keys", 4000, 1_000_000),
  minutes: positive("minutes", 2, 60),
  rounds: positive("rounds", 1, 9),
  firstViewMs: positive("first-view-ms", Infinity),
  port: positive("port", 29000),
};
