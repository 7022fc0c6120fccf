//! Judges whether a server has carried a load. No I/O.

use super::plan::Incident;
use super::results::{Faults, Interval, Results};

pub const P99_MS_MAX: f64 = 100.0;
const OUTAGE_SECS_MAX: f64 = 60.0;
pub const COMPACTION_SECS_MAX: f64 = 60.0;
const PRIVATE_BYTES_MAX: u64 = 3 << 30;
/// After an outage, the clients need this time to connect and to resume their watches. It counts as part of the kill.
const RECONNECTION_SECS: f64 = 3.0;
/// The share of the served writes that must be answered before the run ends. A server that is too slow has a backlog then.
const COMPLETED_SHARE_MIN: f64 = 0.99;
/// The file has stopped growing if it grows by at most this share in the last quarter of the run, or by one step.
const GROWTH_SHARE_MAX: f64 = 0.02;
/// etcd extends its file in steps of 16 MiB.
const GROWTH_STEP_BYTES: f64 = (17 << 20) as f64;
/// The first compaction drops nothing, so the file can have its final size only after the second.
const COMPACTIONS_BEFORE_PLATEAU: usize = 2;

/// One condition of the verdict.
#[derive(Debug)]
pub struct Condition {
    pub name: &'static str,
    /// Why it does not hold; empty if it does.
    pub reasons: Vec<String>,
}

pub fn judge(results: &Results) -> [Condition; 4] {
    [
        Condition { name: "the offered rate is served", reasons: service(results) },
        Condition { name: "the p99 is under 100 ms", reasons: latency(results) },
        Condition { name: "events and data are right", reasons: correctness(results) },
        Condition { name: "compactions, file and memory are bounded", reasons: resources(results) },
    ]
}

pub fn is_carried(results: &Results) -> bool {
    judge(results).iter().all(|condition| condition.reasons.is_empty())
}

/// The intervals whose latency is judged.
pub fn intervals_without_kill(results: &Results) -> impl Iterator<Item = &Interval> {
    let has_kill = |interval: &Interval| {
        let mut kills = results.incidents.iter().filter(|record| record.incident == Incident::Kill);
        kills.any(|kill| {
            let served_secs = kill.outage_secs.map_or(kill.end_secs, |outage| kill.start_secs + outage);
            interval.overlaps(kill.start_secs, served_secs + RECONNECTION_SECS)
        })
    };
    results.intervals.iter().filter(move |interval| !has_kill(interval))
}

fn service(results: &Results) -> Vec<String> {
    let mut reasons = Vec::from_iter(results.aborted.iter().map(|why| format!("the run was aborted: {why}")));
    reasons.extend(describe(&results.failures, "requests failed, and not at a killed member"));
    let sum = |count: fn(&Interval) -> u64| results.intervals.iter().map(count).sum::<u64>();
    let (expected, served, completed) = (sum(|i| i.offered - i.excused), sum(|i| i.served), sum(|i| i.completed));
    if served < expected {
        reasons.push(format!("{served} of {expected} writes were served"));
    }
    if (completed as f64) < served as f64 * COMPLETED_SHARE_MIN {
        reasons.push(format!("{} writes were answered only after the run", served - completed));
    }
    for record in &results.incidents {
        if let Err(why) = &record.outcome {
            reasons.push(format!("the incident `{}` failed: {why}", record.incident.name()));
        }
        if let Some(secs) = record.outage_secs.filter(|secs| *secs > OUTAGE_SECS_MAX) {
            reasons.push(format!("service resumed {secs:.0} s after the kill"));
        }
    }
    reasons
}

fn latency(results: &Results) -> Vec<String> {
    let reason = |what: &str, p99_ms: fn(&Interval) -> f64| {
        let slow = Vec::from_iter(intervals_without_kill(results).filter(|interval| p99_ms(interval) >= P99_MS_MAX));
        let worst = slow.iter().max_by(|a, b| p99_ms(a).total_cmp(&p99_ms(b)))?;
        let (count, all, worst_ms) = (slow.len(), results.intervals.len(), p99_ms(worst));
        let worst_secs = worst.start_secs;
        Some(format!("{what} are slow in {count} of {all} intervals, at worst {worst_ms:.0} ms from {worst_secs:.0} s"))
    };
    let mut reasons = Vec::from_iter(reason("writes", |interval| interval.write_p99_ms));
    reasons.extend(reason("watch events", |interval| interval.watch_p99_ms));
    if intervals_without_kill(results).next().is_none() {
        reasons.push("the run has no interval without a kill".to_owned());
    }
    reasons
}

fn correctness(results: &Results) -> Vec<String> {
    let unchecked = results.aborted.as_ref().map(|_| "the data was not checked".to_owned());
    describe(&results.violations, "violations").into_iter().chain(unchecked).collect()
}

fn resources(results: &Results) -> Vec<String> {
    let mut reasons = Vec::new();
    for compaction in results.compactions.iter().filter(|compaction| !compaction.was_interrupted) {
        let (start_secs, secs) = (compaction.start_secs, compaction.secs());
        if let Some(why) = &compaction.error {
            reasons.push(format!("the compaction at {start_secs:.0} s failed after {secs:.0} s: {why}"));
        } else if secs > COMPACTION_SECS_MAX {
            reasons.push(format!("the compaction at {start_secs:.0} s took {secs:.0} s"));
        }
    }
    reasons.extend(growth(results));
    let private_bytes = results.intervals.iter().map(|interval| interval.peaks.private_bytes).max().unwrap_or(0);
    if private_bytes >= PRIVATE_BYTES_MAX {
        reasons.push(format!("a member had {} MiB of private memory", private_bytes >> 20));
    }
    reasons
}

fn growth(results: &Results) -> Option<String> {
    let (earlier, last_quarter) = results.intervals.split_at(results.intervals.len() * 3 / 4);
    let quarter_secs = earlier.last().map_or(0.0, |interval| interval.end_secs);
    let compactions = results.compactions.iter().filter(|compaction| compaction.end_secs < quarter_secs).count();
    if compactions < COMPACTIONS_BEFORE_PLATEAU {
        return Some(format!(
            "only {compactions} compactions ended before the last quarter: too few to judge the file"
        ));
    }
    let peak = |intervals: &[Interval]| intervals.iter().map(|i| i.peaks.file_bytes).max().unwrap_or(0);
    let (before, after) = (peak(earlier), peak(last_quarter));
    let has_grown = after as f64 - before as f64 > (before as f64 * GROWTH_SHARE_MAX).max(GROWTH_STEP_BYTES);
    has_grown.then(|| format!("the file grew from {} to {} MiB in the last quarter", before >> 20, after >> 20))
}

fn describe(faults: &Faults, what: &str) -> Option<String> {
    faults.examples.first().map(|first| format!("{} {what}; first: {first}", faults.count))
}

#[cfg(test)]
pub mod tests {
    use super::super::plan::{Load, Plan};
    use super::super::results::{Compaction, IncidentRecord, Peaks};
    use super::*;

    /// An hour that is carried, with a kill in minute 37.
    pub fn good_hour() -> Results {
        let mut results = Results::new("ours".to_owned(), "2 cores".to_owned(), Plan::hour(Load::A));
        let minute = |number: u32| Interval {
            start_secs: f64::from(number * 60),
            end_secs: f64::from(number * 60 + 60),
            offered: 1000,
            served: 1000,
            completed: 1000,
            write_p99_ms: 20.0,
            watch_p99_ms: 30.0,
            peaks: Peaks { file_bytes: u64::from(20 + number.min(10)) << 30, private_bytes: 2 << 30, disk_bytes: 0 },
            ..Interval::default()
        };
        results.intervals = (0..60).map(minute).collect();
        results.intervals[37] =
            Interval { served: 500, completed: 500, excused: 500, watch_p99_ms: 30e3, ..minute(37) };
        let compaction =
            |start_secs| Compaction { start_secs, end_secs: start_secs + 10.0, was_interrupted: false, error: None };
        results.compactions = (1..12).map(|number| compaction(f64::from(number * 300))).collect();
        results.incidents.push(IncidentRecord {
            incident: Incident::Kill,
            start_secs: 2230.0,
            end_secs: 2260.0,
            outage_secs: Some(30.0),
            outcome: Ok(String::new()),
        });
        results
    }

    /// The numbers of the conditions that a change breaks.
    fn broken(change: impl FnOnce(&mut Results)) -> Vec<usize> {
        let mut results = good_hour();
        change(&mut results);
        let conditions = judge(&results);
        let broken = Vec::from_iter((1..=4).filter(|number| !conditions[number - 1].reasons.is_empty()));
        assert_eq!(is_carried(&results), broken.is_empty());
        broken
    }

    #[test]
    fn a_good_hour_is_carried() {
        assert_eq!(broken(|_| ()), [0; 0]);
    }

    #[test]
    fn failures_a_backlog_and_a_long_outage_break_the_service() {
        assert_eq!(broken(|results| results.failures.add(String::new)), [1]);
        assert_eq!(broken(|results| results.intervals[3].served -= 1), [1]);
        assert_eq!(broken(|results| results.intervals[59].completed = 0), [1]);
        assert_eq!(broken(|results| results.incidents[0].outage_secs = Some(61.0)), [1]);
        assert_eq!(broken(|results| results.incidents[0].outcome = Err(String::new())), [1]);
    }

    #[test]
    fn one_slow_minute_without_a_kill_breaks_the_latency() {
        assert_eq!(broken(|results| results.intervals[36].write_p99_ms = 100.0), [2]);
        assert_eq!(broken(|results| results.intervals[38].watch_p99_ms = 100.0), [2]);
        assert_eq!(broken(|results| results.incidents[0].incident = Incident::Replace), [2]);
    }

    #[test]
    fn a_violation_or_a_missing_check_breaks_the_correctness() {
        assert_eq!(broken(|results| results.violations.add(String::new)), [3]);
        assert_eq!(broken(|results| results.aborted = Some(String::new())), [1, 3]);
    }

    #[test]
    fn slow_compactions_growth_and_memory_break_the_bounds() {
        assert_eq!(broken(|results| results.compactions[4].end_secs += 51.0), [4]);
        assert_eq!(broken(|results| results.compactions[4].error = Some(String::new())), [4]);
        assert_eq!(broken(|results| results.compactions.truncate(1)), [4]);
        assert_eq!(broken(|results| results.intervals[59].peaks.file_bytes += 1 << 30), [4]);
        assert_eq!(broken(|results| results.intervals[5].peaks.private_bytes = 3 << 30), [4]);
    }
}
