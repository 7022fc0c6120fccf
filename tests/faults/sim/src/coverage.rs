//! Whether a series of runs has met the events that it is meant to test. Runs without them pass, and prove nothing.

use std::collections::BTreeMap;

use crate::Report;
use crate::event_counts::{EventCounts, EventKind};

/// Nearly every run has these, so a few runs must.
const FEW_RUNS: u64 = 3;
const USUAL: [EventKind; 7] = [
    EventKind::Write,
    EventKind::Read,
    EventKind::WatchEvent,
    EventKind::StatesCompared,
    EventKind::Crash,
    EventKind::PowerLoss,
    EventKind::LeaseRenewed,
];
const USUAL_IN_ARCHIVE: [&str; 3] = ["leader wrote", "snapshot", "restore"];

/// At least about every fourth run has these.
const SOME_RUNS: u64 = 20;
const COMMON: [EventKind; 18] = [
    EventKind::DiskFailure,
    EventKind::ReadFailed,
    EventKind::WriteFailed,
    EventKind::SyncFailed,
    EventKind::DiskFull,
    EventKind::RestartFromPageCache,
    EventKind::StartFailed,
    EventKind::ClockJump,
    EventKind::Pause,
    EventKind::LeaderPaused,
    EventKind::WriteRepeated,
    EventKind::KeepAliveForwarded,
    EventKind::LeaseExpired,
    EventKind::LeaseOverLeaderChange,
    EventKind::SnapshotSent,
    EventKind::SnapshotInstalled,
    EventKind::BacklogRead,
    EventKind::ConnectionRefused,
];
const COMMON_IN_ARCHIVE: [&str; 5] = ["outage", "expiry", "conflict", "follower wrote", "loss found"];

/// Only runs that damage files have these, and in them the other faults are rarer.
const OF_DAMAGE: [EventKind; 8] = [
    EventKind::FileDamaged,
    EventKind::Stalled,
    EventKind::StartRefused,
    EventKind::Repaired,
    EventKind::RepairCaughtUp,
    EventKind::RepairReplayed,
    EventKind::RepairAbandoned,
    EventKind::RepairedOffline,
];
const REPAIRS: [EventKind; 3] = [EventKind::Repaired, EventKind::RepairReplayed, EventKind::RepairedOffline];
/// This many runs with damage must have all [`REPAIRS`], and all kinds of [`OF_DAMAGE`].
const FEW_DAMAGED_RUNS: u64 = 10;
const MANY_DAMAGED_RUNS: u64 = 200;

/// Runs in which the data of members differs must have these, each within this many runs.
const OF_DIFFERENCES: [(EventKind, u64); 9] = [
    (EventKind::DataAltered, FEW_RUNS),
    (EventKind::VerdictResumed, 10),
    (EventKind::OverruledRefused, 10),
    (EventKind::RepairOrdered, 10),
    (EventKind::RepairCaughtUp, 10),
    (EventKind::RightCopyKept, 50),
    (EventKind::SnapshotRefused, 200),
    (EventKind::LastCopyKept, 200),
    (EventKind::LastCopyUnguarded, u64::MAX),
];

/// This many runs must have all other kinds.
const MANY_RUNS: u64 = 500;

/// The events of a series of runs.
#[derive(Default)]
pub struct Coverage {
    runs: u64,
    pub counts: EventCounts,
    /// Empty without an archive.
    pub archive_counts: BTreeMap<&'static str, u64>,
}

impl Coverage {
    pub fn add(&mut self, report: &Report) {
        self.runs += 1;
        self.counts.merge(&report.counts);
        for (event, times) in &report.archive_counts {
            *self.archive_counts.entry(event).or_default() += times;
        }
    }

    /// Like [`Coverage::missing`], for runs that damage files.
    pub fn missing_of_damage(&self) -> Vec<String> {
        let runs_min = |kind| if REPAIRS.contains(&kind) { FEW_DAMAGED_RUNS } else { MANY_DAMAGED_RUNS };
        let kinds = OF_DAMAGE.into_iter().filter(|kind| self.counts.of(*kind) == 0 && self.runs >= runs_min(*kind));
        kinds.map(|kind| format!("{kind:?}")).collect()
    }

    /// Like [`Coverage::missing`], for runs in which the data of members differs.
    pub fn missing_of_differences(&self) -> Vec<String> {
        let is_missing = |(kind, runs_min): &(EventKind, u64)| self.counts.of(*kind) == 0 && self.runs >= *runs_min;
        OF_DIFFERENCES.into_iter().filter(is_missing).map(|(kind, _)| format!("{kind:?}")).collect()
    }

    /// The events that this many runs should have had, but had not.
    pub fn missing(&self) -> Vec<String> {
        let is_due = |is_usual: bool, is_common: bool| {
            self.runs >= MANY_RUNS || (is_common && self.runs >= SOME_RUNS) || (is_usual && self.runs >= FEW_RUNS)
        };
        let kinds = self
            .counts
            .missing()
            .into_iter()
            .filter(|kind| OF_DIFFERENCES.iter().all(|(other, _)| other != kind))
            .filter(|kind| !OF_DAMAGE.contains(kind) && is_due(USUAL.contains(kind), COMMON.contains(kind)));
        let in_archive = self.archive_counts.iter().filter(|(event, times)| {
            **times == 0 && is_due(USUAL_IN_ARCHIVE.contains(event), COMMON_IN_ARCHIVE.contains(event))
        });
        kinds.map(|kind| format!("{kind:?}")).chain(in_archive.map(|(event, _)| format!("archive: {event}"))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_runs_must_have_more_kinds_of_events() {
        let mut counts = EventCounts::default();
        let absent =
            [EventKind::Write, EventKind::DiskFull, EventKind::V2Expiry, EventKind::Stalled, EventKind::Repaired];
        EventKind::ALL.into_iter().filter(|kind| !absent.contains(kind)).for_each(|kind| counts.one(kind));
        let archive_counts = [("restore", 1), ("conflict", 0)].into();
        let report = Report { summary: String::new(), counts, archive_counts };
        let coverage = |runs| {
            let mut coverage = Coverage::default();
            (0..runs).for_each(|_| coverage.add(&report));
            coverage
        };
        assert_eq!(coverage(FEW_DAMAGED_RUNS).missing_of_damage(), ["Repaired"]);
        assert_eq!(coverage(MANY_DAMAGED_RUNS).missing_of_damage(), ["Stalled", "Repaired"]);
        let missing = |runs| coverage(runs).missing().join(", ");
        assert_eq!(missing(1), "");
        assert_eq!(missing(FEW_RUNS), "Write");
        assert_eq!(missing(SOME_RUNS), "Write, DiskFull, archive: conflict");
        assert_eq!(missing(MANY_RUNS), "Write, DiskFull, V2Expiry, archive: conflict");
    }
}
