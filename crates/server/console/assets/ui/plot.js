// Plots of the last two minutes.

import { span } from "../lib/format.js";
import { WINDOW_MS } from "../lib/monitor.js";
import { recent } from "../lib/samples.js";
import { h, svg } from "./dom.js";

/** @import { Measure, Sample } from "../lib/samples.js" */
/**
 * @typedef {{title: string, unit: string, series: [Measure, string][], format: (value: number) => string, least:
 *   number, base: number}} Plot
 */

/**
 * A round number that is not below `value`.
 * @param {number} value
 * @param {number} base Of the unit: 1000 or 1024.
 */
function roundUp(value, base) {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  return unit * ([1, 2, 4, 10, 20, 40, 100, 200, 400].find((step) => step * unit >= value) ?? base);
}

/**
 * A page that was just opened shows a shorter time.
 * @param {Sample[]} samples
 * @param {number} now
 */
const timeShown = (samples, now) =>
  [WINDOW_MS / 4, WINDOW_MS / 2].find((ms) => now - (samples[0]?.time ?? now) < ms) ?? WINDOW_MS;

/**
 * The line breaks where nothing was measured for a while.
 * @param {Sample[]} samples
 * @param {Measure} measure
 * @param {number} now
 * @param {number} top
 */
function line(samples, measure, now, top) {
  const width = timeShown(samples, now);
  const x = (/** @type {number} */ time) => Math.max(0, 100 - (100 * (now - time)) / width).toFixed(2);
  const steps = samples.map((sample, i) => {
    const value = sample[measure];
    if (value === null) return "";
    const y = (100 - (100 * value) / top).toFixed(2);
    const joined = samples[i - 1]?.time === sample.since && recent(samples.slice(0, i), measure) !== null;
    return `${joined ? "" : `M${x(sample.since)} ${y}`}L${x(sample.time)} ${y}`;
  });
  return steps.join("");
}

/** @param {Plot} plot @param {Sample[]} samples @param {number} now */
export function plot({ title, unit, series, format, least, base }, samples, now) {
  const peak = Math.max(0, ...samples.flatMap((sample) => series.map(([measure]) => sample[measure] ?? 0)));
  const top = roundUp(Math.max(peak, least), base);
  const legend = series.map(([measure, label], i) => {
    const value = recent(samples, measure);
    return h("div", { class: `series-${i}` }, h("dt", {}, label), h("dd", {}, value === null ? "–" : format(value)));
  });
  const drawing = svg(
    "svg",
    {
      viewBox: "0 0 100 100",
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": `${title} in the last two minutes: at most ${format(peak)}`,
    },
    svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
    series.map(([measure], i) => svg("path", { class: `series-${i}`, d: line(samples, measure, now, top) })).reverse(),
  );
  /** @param {string} name @param {string[]} labels */
  const axis = (name, labels) =>
    h(
      "div",
      { class: name, "aria-hidden": "true" },
      labels.map((label) => h("span", {}, label)),
    );
  return h(
    "section",
    { class: "card plot" },
    h("h2", {}, title, " ", h("span", { class: "muted" }, samples.length ? unit : "measuring…")),
    h("dl", {}, legend),
    h(
      "div",
      { class: "axes" },
      axis("y", [format(top), format(top / 2), "0"]),
      drawing,
      axis("x", [`${span(timeShown(samples, now) / 1000)} ago`, "now"]),
    ),
  );
}
