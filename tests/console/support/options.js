import { parseArgs } from "node:util";

const text = { type: "string" };
const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { keys: text, long: { type: "boolean" }, minutes: text, rounds: text, screenshots: text, picture: text, only: text, port: text },
});

export const options = { ...values, bin: positionals[0], keys: Number(values.keys ?? 1_000_000), port: Number(values.port ?? 29000) };
