//! Faults of the last 15 minutes, which a check at a single moment may miss.

use std::collections::BTreeMap;

use proto::quoratepb::Finding;
use proto::quoratepb::episode::Kind;

use crate::cluster::Cluster;
use crate::finding::{Parts, span, warning};
use crate::series::Series;
use crate::space::SLOW_DISK_REMEDY;

/// One or two elections may follow from a single fault, which has a finding of its own.
const ELECTIONS_MIN: usize = 3;
/// A disk counts as slow after this many syncs that took a second, or after one sync that was long enough to make
/// clients time out.
const SLOW_SYNCS_MIN: usize = 3;
const LONG_SYNC_MS: i64 = 4000;
/// Restarts count as a loop if there are at least this many, and more than two rolling restarts would explain.
const RESTARTS_MIN: usize = 6;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    for facts in cluster.reporting() {
        let name = cluster.name(facts.id);
        let own = |kind| Series::of([facts].into_iter(), kind);
        let is_slow_now = findings.iter().any(|finding| finding.kind == "disk-slow" && finding.member_id == facts.id);
        let of_member = [
            own(Kind::Crash).map(|series| crashes(&name, &series)),
            own(Kind::Pause).map(|series| pauses(&name, &series)),
            own(Kind::SlowSync).filter(|_| !is_slow_now).and_then(|series| slow_syncs(&name, &series)),
        ];
        findings.extend(of_member.into_iter().flatten().map(|finding| finding.of(facts.id)));
    }
    findings.extend(Series::of(cluster.reporting(), Kind::Restart).and_then(|series| restart_loop(cluster, &series)));
    findings.extend(elections(cluster));
    findings.extend(Series::of(cluster.reporting(), Kind::Deletion).map(|series| deletion(&series)));
    findings.extend(Series::of(cluster.reporting(), Kind::Stall).map(|series| stalls(cluster, &series)));
}

fn crashes(name: &str, series: &Series<'_>) -> Finding {
    let finding = warning("member-crashed", format!("{name} has crashed or was killed"))
        .so("Its clients lost their connections. If it led, writes waited for an election.");
    let evidence = format!("It has started without a clean stop {} in 15 minutes.", series.count("time"));
    let remedy = "Read the end of its previous log. If that names no cause, look for a lack of memory (`dmesg`), a failed \
                  liveness probe, or a restart of the machine.";
    series.complete_finding(finding, &evidence, remedy)
}

fn restart_loop(cluster: &Cluster<'_>, series: &Series<'_>) -> Option<Finding> {
    let finding = warning("restart-loop", format!("Something keeps restarting {}", series.members(cluster)))
        .so("Clients lose their connections, and writes fail while no majority runs.");
    let evidence = format!("There were {} in 15 minutes, each after a signal to stop.", series.count("restart"));
    let remedy =
        "Unless you did that yourself, look for a failing liveness probe, or a service manager that restarts them.";
    (series.0.len() >= RESTARTS_MIN.max(2 * cluster.members.len() + 1))
        .then(|| series.complete_finding(finding, &evidence, remedy))
}

fn deletion(series: &Series<'_>) -> Finding {
    // Members take their samples at different times. The lowest revision of the last seconds is before the deletion for
    // all of them.
    let last_ms_ago = series.newest().map_or(0, |(_, episode)| episode.ended_ms_ago);
    let of_last = series.episodes().filter(|episode| episode.ended_ms_ago - last_ms_ago < 5000);
    let revision = of_last.map(|episode| episode.revision).min().unwrap_or(0);
    let finding = warning("keys-deleted", "Most keys were deleted at once").so("Programs that need them may fail.");
    let evidence = format!("More than half of all keys vanished within a second, after revision {revision}.");
    let remedy = format!(
        "If that was a mistake, read them with `etcdctl get --rev={revision}` before the history is compacted, or use a backup."
    );
    series.complete_finding(finding, &evidence, &remedy)
}

fn pauses(name: &str, series: &Series<'_>) -> Finding {
    let finding = warning("member-paused", format!("The process of {name} did not run for seconds"))
        .so("Its clients waited. If it led, the others elected a new leader.");
    let evidence = format!("It had {} in 15 minutes, of up to {}.", series.count("pause"), span(series.longest_ms()));
    let remedy = "Look for a CPU limit, swapping, other programs that take the CPU, or a paused virtual machine.";
    series.complete_finding(finding, &evidence, remedy)
}

fn slow_syncs(name: &str, series: &Series<'_>) -> Option<Finding> {
    let finding = warning("disk-slow", format!("The disk of {name} was slow"))
        .so("Writes wait for the disks of a majority, and calls to this member for its own.");
    let longest = span(series.longest_ms());
    let evidence =
        format!("Its log had {} in 15 minutes; the slowest took at least {longest}.", series.count("slow sync"));
    let is_slow = series.0.len() >= SLOW_SYNCS_MIN || series.longest_ms() >= LONG_SYNC_MS;
    is_slow.then(|| series.complete_finding(finding, &evidence, SLOW_DISK_REMEDY))
}

/// Each term counts once. If any member saw that the old leader asked for the election, it counts as a handover,
/// because the others may have missed that.
fn elections(cluster: &Cluster<'_>) -> Option<Finding> {
    let seen = Series::of(cluster.reporting(), Kind::Election)?;
    let mut by_term: BTreeMap<u64, _> = seen.0.into_iter().map(|entry| (entry.1.term, entry)).collect();
    for (_, handover) in Series::of(cluster.reporting(), Kind::Handover).into_iter().flat_map(|series| series.0) {
        by_term.remove(&handover.term);
    }
    let series = Series(by_term.into_values().collect());
    let finding = warning("elections", "The leader has changed often")
        .so("Requests fail or wait during each election, and leases end later than they should.");
    let evidence = format!("There were {} in 15 minutes, without the requested hand-overs.", series.count("election"));
    let remedy = "Look for members that crash or lack CPU time, slow disks, and lost packets between the members. If the \
                  network is just slow, raise --election-timeout on all members.";
    (series.0.len() >= ELECTIONS_MIN).then(|| series.complete_finding(finding, &evidence, remedy))
}

fn stalls(cluster: &Cluster<'_>, series: &Series<'_>) -> Finding {
    let names = series.members(cluster);
    let finding = warning("stalled", format!("Writes have stood still at {names}"))
        .so("Clients there waited or timed out meanwhile.")
        .of_all(series.member_ids());
    let evidence = format!(
        "For up to {}, there was no leader, or entries waited and none was applied.",
        span(series.longest_ms())
    );
    let remedy = "Read the logs from that time. Look for members that were down, a broken network, or disks that hung.";
    series.complete_finding(finding, &evidence, remedy)
}
