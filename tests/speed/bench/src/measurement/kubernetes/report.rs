//! The results of a run as text.

use super::super::MIB;
use super::results::{IncidentRecord, Interval, Results};
use super::verdict;
use crate::table::Figures;

/// CPU times are in percent of one core.
pub const INTERVAL_HEADER: &str = "from s  served/s  unserved  p99 ms: write  watch   send  file MiB  private MiB  \
                                   CPU %: members  generator  idle  disk wait  stolen";

pub fn interval_line(interval: &Interval) -> String {
    let Interval { start_secs, write_p99_ms, watch_p99_ms, send_p99_ms, peaks, cpu, .. } = interval;
    let (rate, unserved) = (interval.completed as f64 / interval.secs(), interval.offered - interval.served);
    let (file, private) = (peaks.file_bytes >> 20, peaks.private_bytes >> 20);
    let [members, generator, idle, io_wait, stolen] =
        [cpu.members, cpu.generator, cpu.idle, cpu.io_wait, cpu.stolen].map(|secs| secs / interval.secs() * 100.0);
    format!(
        "{start_secs:6.0}{rate:10.0}{unserved:10}{write_p99_ms:15.1}{watch_p99_ms:7.0}{send_p99_ms:7.0}{file:10}\
         {private:13}{members:16.0}{generator:11.0}{idle:6.0}{io_wait:11.0}{stolen:8.0}"
    )
}

pub fn incident_line(record: &IncidentRecord) -> String {
    let (name, secs) = (record.incident.name(), record.end_secs - record.start_secs);
    let outage = record.outage_secs.map_or(String::new(), |secs| format!("service after {secs:.1} s; "));
    let outcome = record.outcome.clone().unwrap_or_else(|why| format!("failed: {why}"));
    format!("{name} at {:.0} s: {secs:.1} s; {outage}{outcome}", record.start_secs)
}

/// Prints the intervals, what has happened, and the verdict.
pub fn print(results: &Results) {
    println!("{}, on {}\n{INTERVAL_HEADER}", results.title(), results.machine);
    results.intervals.iter().for_each(|interval| println!("{}", interval_line(interval)));
    let times = results.compactions.iter().map(|compaction| match compaction.was_interrupted {
        true => " (interrupted by a kill)".to_owned(),
        false => format!(" {:.1}", compaction.secs()),
    });
    println!("compactions, in seconds:{}", String::from_iter(times));
    results.incidents.iter().for_each(|record| println!("{}", incident_line(record)));
    for condition in verdict::judge(results) {
        println!("{:<4}{}", if condition.reasons.is_empty() { "yes" } else { "NO" }, condition.name);
        condition.reasons.iter().for_each(|reason| println!("      {reason}"));
    }
    println!("{}: {}\n", results.title(), if verdict::is_carried(results) { "carried" } else { "not carried" });
}

/// The figures by which servers are compared. Steady ones are from the intervals without an incident.
pub fn figures(results: &Results) -> Figures {
    let (all, steady) = (Vec::from_iter(&results.intervals), Vec::from_iter(results.steady_intervals()));
    let sum = |intervals: &[&Interval], figure: fn(&Interval) -> f64| intervals.iter().map(|i| figure(i)).sum::<f64>();
    let completed = |intervals: &[&Interval]| sum(intervals, |interval| interval.completed as f64);
    let us_per_write = |intervals: &[&Interval], cpu| sum(intervals, cpu) * 1e6 / completed(intervals);
    let worst = |p99_ms: fn(&Interval) -> f64| largest(verdict::intervals_without_kill(results).map(p99_ms));
    let peak_mib = |bytes: fn(&Interval) -> u64| largest(all.iter().map(|interval| bytes(interval) as f64)) / MIB;
    vec![
        ("offered writes/s", results.plan.all_writes_per_sec()),
        ("served writes/s, steady", completed(&steady) / sum(&steady, Interval::secs)),
        ("failed requests", results.failures.count as f64),
        ("worst write p99 ms", worst(|interval| interval.write_p99_ms)),
        ("worst watch p99 ms", worst(|interval| interval.watch_p99_ms)),
        ("CPU us/write", us_per_write(&all, |interval| interval.cpu.members)),
        ("CPU us/write, steady", us_per_write(&steady, |interval| interval.cpu.members)),
        ("generator us/write, steady", us_per_write(&steady, |interval| interval.cpu.generator)),
        ("longest compaction s", largest(results.compactions.iter().map(|compaction| compaction.secs()))),
        ("service after the kill s", largest(results.incidents.iter().filter_map(|record| record.outage_secs))),
        ("file MiB", peak_mib(|interval| interval.peaks.file_bytes)),
        ("disk MiB", peak_mib(|interval| interval.peaks.disk_bytes)),
        ("private MiB", peak_mib(|interval| interval.peaks.private_bytes)),
        ("fill s", results.fill_secs),
    ]
}

/// NaN if there are no values.
fn largest(values: impl Iterator<Item = f64>) -> f64 {
    values.fold(f64::NAN, f64::max)
}
