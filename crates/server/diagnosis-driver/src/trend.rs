//! The member's counters over the last minute, for facts that a single sample can't show.

use archive_driver::SharedArchiveState;
use diagnosis::timeline::millis;
use member::context::MemberContext;
use nonpoison::Mutex;
use proto::quoratepb::DiskFacts;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const SAMPLES_MAX: usize = 60;
const WINDOW: Duration = Duration::from_secs(10);
/// An entry that was committed this long ago should be applied everywhere.
const OVERDUE: Duration = Duration::from_secs(5);
const SLOW_SYNC_SECS: f64 = 0.1;

#[derive(Clone, Copy)]
pub struct Sample {
    at: Instant,
    committed: u64,
    syncs: u64,
    slow_syncs: u64,
    has_unsynced: bool,
    slow_watchers: usize,
    archive_losses: u64,
}

impl Sample {
    pub fn of(member: &MemberContext, archive: Option<&SharedArchiveState>) -> Sample {
        let (node, syncs) = (member.status().get(), &member.metrics().wal_fsync);
        let counts = syncs.counts();
        // The bucket after a bound has the durations above it.
        let slow = counts[1..].iter().zip(syncs.buckets().bounds).filter(|(_, bound)| **bound >= SLOW_SYNC_SECS);
        Sample {
            at: Instant::now(),
            committed: node.committed,
            syncs: counts.iter().sum(),
            slow_syncs: slow.map(|(count, _)| count).sum(),
            has_unsynced: node.unsynced_bytes > 0,
            slow_watchers: member.hubs().stats().slow_watchers,
            archive_losses: archive.map_or(0, |archive| archive.status().losses),
        }
    }
}

/// The counts of the log's syncs by duration, as they were last seen.
#[derive(Default)]
pub struct Syncs(Vec<u64>);

impl Syncs {
    /// The lower bound of its bucket.
    pub fn slowest_since_last_call(&mut self, member: &MemberContext) -> Duration {
        let syncs = &member.metrics().wal_fsync;
        let before = std::mem::replace(&mut self.0, syncs.counts().to_vec());
        let has_grown = |bucket: &usize| self.0[*bucket] > before.get(*bucket).copied().unwrap_or(0);
        let slowest = (1..self.0.len()).rfind(has_grown);
        slowest.map_or(Duration::ZERO, |bucket| Duration::from_secs_f64(syncs.buckets().bounds[bucket - 1]))
    }
}

/// The newest sample first.
#[derive(Default)]
pub struct Trend(Mutex<VecDeque<Sample>>);

#[derive(Debug, PartialEq)]
pub struct Recent {
    pub overdue_index: u64,
    pub disk: DiskFacts,
    pub slow_watchers: usize,
    pub has_archive_losses: bool,
}

impl Trend {
    pub fn add(&self, sample: Sample) {
        let mut samples = self.0.lock();
        samples.truncate(SAMPLES_MAX - 1);
        samples.push_front(sample);
    }

    pub fn up_to(&self, now: Sample) -> Recent {
        let samples = self.0.lock();
        let age = |sample: &Sample| now.at.saturating_duration_since(sample.at);
        let window = || samples.iter().take_while(|sample| age(sample) <= WINDOW);
        let first = window().last().unwrap_or(&now);
        // After a pause of the process, two samples are no evidence for the time between them.
        let stalled =
            samples.iter().take_while(|sample| now.has_unsynced && sample.has_unsynced && sample.syncs == now.syncs);
        let is_window_whole = window().count() as u64 + 1 >= WINDOW.as_secs();
        let slow_watchers = window().map(|sample| sample.slow_watchers).fold(now.slow_watchers, usize::min);
        Recent {
            overdue_index: samples.iter().find(|sample| age(sample) >= OVERDUE).map_or(0, |sample| sample.committed),
            disk: DiskFacts {
                syncs: (now.syncs - first.syncs) as i64,
                slow_syncs: (now.slow_syncs - first.slow_syncs) as i64,
                stalled_ms: millis(SAMPLE_INTERVAL) * stalled.count().saturating_sub(1) as i64,
                ..DiskFacts::default()
            },
            slow_watchers: if is_window_whole { slow_watchers } else { 0 },
            has_archive_losses: samples.back().is_some_and(|oldest| oldest.archive_losses < now.archive_losses),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_has_lasted_counts() {
        let (trend, start) = (Trend::default(), Instant::now());
        let at = |second: u64| Sample {
            at: start + Duration::from_secs(second),
            committed: 100 * second,
            syncs: 2 * second.min(16),
            slow_syncs: second.min(16),
            has_unsynced: true,
            slow_watchers: second.saturating_sub(8) as usize,
            archive_losses: u64::from(second > 3),
        };
        (0..20).for_each(|second| trend.add(at(second)));
        let disk = DiskFacts { syncs: 12, slow_syncs: 6, stalled_ms: 3000, ..DiskFacts::default() };
        assert_eq!(
            trend.up_to(at(20)),
            Recent { overdue_index: 1500, disk, slow_watchers: 2, has_archive_losses: true }
        );
        (20..64).for_each(|second| trend.add(at(second)));
        assert!(!trend.up_to(at(64)).has_archive_losses);
    }
}
