// Rates and latencies between two readings of a member's counters.

/** @import { Histogram, Overview } from "./types.js" */
/** @typedef {keyof Overview["counters"] | keyof Overview["histograms"]} Measure */
/**
 * @typedef {{time: number, since: number} & Record<Measure, number | null>} Sample Counters a second; histograms as
 *   their 99th percentile.
 */

/** Under steady writes, the database is synced every 5 seconds. */
const RECENT_MS = 6000;

/**
 * The last value of a measure; `null` if it had none shortly before the last sample.
 * @param {Sample[]} samples
 * @param {Measure} measure
 */
export function recent(samples, measure) {
  const measured = samples.findLast((sample) => sample[measure] !== null);
  return measured && samples[samples.length - 1].time - measured.time <= RECENT_MS ? measured[measure] : null;
}

/**
 * A quantile of what was counted between two readings, interpolated within its bucket; `null` if nothing was counted.
 * @param {Histogram} before
 * @param {Histogram} after
 * @param {number} fraction
 */
export function quantile(before, after, fraction) {
  const counts = after.counts.map((count, i) => count - before.counts[i]);
  let rank = fraction * counts.reduce((sum, count) => sum + count, 0);
  if (rank <= 0) return null;
  for (const [i, upper] of after.bounds.entries()) {
    const lower = after.bounds[i - 1] ?? 0;
    if (rank <= counts[i]) return lower + ((upper - lower) * rank) / counts[i];
    rank -= counts[i];
  }
  return after.bounds.at(-1) ?? null;
}

/**
 * `null` if the member has restarted in between.
 * @param {Overview} before
 * @param {Overview} after
 * @returns {Sample | null}
 */
export function sampleBetween(before, after) {
  const seconds = (after.time_ms - before.time_ms) / 1000;
  const rate = (/** @type {keyof Overview["counters"]} */ name) =>
    (after.counters[name] - before.counters[name]) / seconds;
  const p99 = (/** @type {keyof Overview["histograms"]} */ name) =>
    quantile(before.histograms[name], after.histograms[name], 0.99);
  const rates = {
    reads: rate("reads"),
    writes: rate("writes"),
    failed: rate("failed"),
    received_bytes: rate("received_bytes"),
    sent_bytes: rate("sent_bytes"),
  };
  if (seconds <= 0 || Object.values(rates).some((value) => value < 0)) return null;
  const latencies = {
    read: p99("read"),
    write: p99("write"),
    wal_fsync: p99("wal_fsync"),
    backend_commit: p99("backend_commit"),
  };
  return { time: after.time_ms, since: before.time_ms, ...rates, ...latencies };
}
