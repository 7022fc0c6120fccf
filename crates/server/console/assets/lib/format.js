// Numbers, sizes, times and IDs for people. 64-bit integers arrive as strings, and stay exact.

/** @typedef {string | number | bigint | undefined} Integer */

/** `Intl` would delay the first view while it loads its tables. @param {Integer} value */
export const count = (value) => String(BigInt(value ?? 0)).replace(/\B(?=(\d{3})+$)/g, ",");

/** @param {Integer} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;

/** A measured figure: whole from 10 on, and below that with two digits at most. @param {number} value */
export function figure(value) {
  if (!Number.isFinite(value)) return String(value);
  if (value > 0 && value < 0.005) return "< 0.01";
  return value >= 9.95 ? count(Math.round(value)) : String(Number(value.toFixed(value < 1 ? 2 : 1)));
}

/** @param {Integer} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  let value = Math.round(Number(bytes ?? 0));
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit++) value /= 1024;
  return `${figure(unit ? Math.max(1, value) : value)} ${units[unit]}`;
}

/** The time that a call took. @param {number} seconds */
export function latency(seconds) {
  if (seconds === 0) return "0 ms";
  return seconds >= 0.9995 ? `${figure(seconds)} s` : `${figure(seconds * 1000)} ms`;
}

/** A time span in its two largest units. @param {number} seconds */
export function span(seconds) {
  const whole = Math.max(0, Math.round(seconds));
  const amounts = [Math.floor(whole / 86400), Math.floor(whole / 3600) % 24, Math.floor(whole / 60) % 60, whole % 60];
  const first = amounts.findIndex((amount) => amount > 0);
  if (first < 0) return "0 s";
  const parts = ["d", "h", "min", "s"].map((unit, i) => (amounts[i] ? `${count(amounts[i])} ${unit}` : ""));
  return parts
    .slice(first, first + 2)
    .join(" ")
    .trim();
}

/** The seconds of a time such as `90`, `15m` or `1 h 30 min`. @param {string} text */
export function parseSpan(text) {
  /** @type {Record<string, number>} */
  const units = { s: 1, m: 60, min: 60, h: 3600, d: 86400 };
  const words = text.trim().replace(/^\d+$/, "$&s");
  let seconds = 0;
  const rest = words.replace(
    /(\d+(?:\.\d)?)\s*(min|[smhd])\s*/g,
    (_, amount, unit) => ((seconds += amount * units[unit]), ""),
  );
  if (rest || seconds < 1) throw new Error(`“${text}” is not a time to live. Write it as 90s, 15m, 1h30m or 7d.`);
  return Math.round(seconds);
}

/** @param {number} value */
const two = (value) => String(value).padStart(2, "0");

/** Local time of day. @param {number} ms */
export function clock(ms) {
  const time = new Date(ms);
  return `${two(time.getHours())}:${two(time.getMinutes())}:${two(time.getSeconds())}`;
}

/** Local date and time. @param {number} ms */
export function dateTime(ms) {
  const time = new Date(ms);
  return `${time.getFullYear()}-${two(time.getMonth() + 1)}-${two(time.getDate())} ${clock(ms)}`;
}

/** The ID of a member or lease as etcdctl takes it. @param {Integer} id */
export const hexId = (id) => BigInt(id ?? 0).toString(16);

/** The decimal form of a lease ID that was typed in hexadecimal. @param {string} text */
export function parseLeaseId(text) {
  const match = /^(-?)(?:0x)?([0-9a-f]{1,16})$/i.exec(text.trim());
  const id = match && BigInt(`0x${match[2]}`) * (match[1] ? -1n : 1n);
  if (id === null || id !== BigInt.asIntN(64, id)) {
    throw new Error(`“${text}” is not a lease ID. IDs are hexadecimal, such as 694d77aa9e38260f.`);
  }
  return String(id);
}

/** A revision that was typed or pasted, with or without separators between its thousands. @param {string} text */
export function parseRevision(text) {
  const digits = text.replace(/[\s,_]/g, "");
  if (!/^\d+$/.test(digits) || BigInt(digits) < 1n || BigInt(digits) >= 2n ** 63n) {
    throw new Error(`“${text}” is not a revision. Revisions are whole numbers from 1.`);
  }
  return BigInt(digits);
}

/**
 * Sorts the smaller first.
 * @template {string | number | bigint} T
 * @param {T} a
 * @param {T} b
 */
export const ascending = (a, b) => (a < b ? -1 : a > b ? 1 : 0);
