//! The end of a run and its final checks.

use std::time::Duration;

use super::{END, QUESTIONS_MAX, SETTLE_AFTER_FAULTS, Simulation};
use crate::archiving::LEFT_ALONE;
use crate::event_counts::{EventCounts, EventKind};
use crate::member::{Host, UNIX_MILLIS_AT_START};
use crate::watcher::SimulatedWatcher;

/// The longest time between the expiration of a v2 key and the SYNC that removes it: clock deviations and changes of
/// leader.
const V2_EXPIRY_DELAY_MAX_MS: i64 = 15_000;

fn disk_counts(disk: &disk::MemDisk) -> EventCounts {
    let counters = disk.counters();
    let [reads, writes, syncs, _] = counters.failed;
    let mut counts = EventCounts::default();
    counts.add(EventKind::ReadFailed, reads);
    counts.add(EventKind::WriteFailed, writes);
    counts.add(EventKind::SyncFailed, syncs);
    counts.add(EventKind::DiskFull, counters.full);
    counts
}

impl Simulation {
    /// A summary of the run so far.
    pub fn summary(&self) -> String {
        let statistics = &self.statistics;
        let model = &self.consensus.model;
        let [voters, learners, promoted, removed, updated] = model.members.counts;
        let total = |f: fn(&SimulatedWatcher) -> u64| self.watchers.iter().map(f).sum::<u64>();
        format!(
            "members {} entries {} terms {} writes {} reads {} events {} progress {} states compared {} \
             leases kept {} expired {} crashes {} (power {}, disk {}) snapshots {} of {} installed \
             added {voters} learners {learners} promoted {promoted} removed {removed} updated {updated} joined {} \
             transfers {} defragmentations {} held bytes {} steps {}",
            model.members.current.len(),
            self.consensus.committed_index(),
            self.consensus.leaders_seen(),
            self.history.writes,
            self.history.reads,
            total(|watcher| watcher.check.events),
            total(|watcher| watcher.check.progress_notifications),
            self.consensus.hashes_compared,
            self.leases.renewed,
            self.leases.expired,
            statistics.crashes,
            statistics.power_losses,
            statistics.disk_failures,
            statistics.snapshots_installed,
            statistics.snapshots_sent,
            statistics.joined,
            statistics.transfers,
            statistics.defragmentations,
            statistics.queued_bytes_max,
            statistics.events_handled,
        )
    }

    /// How often each kind of event occurred.
    pub fn counts(&self) -> EventCounts {
        let (statistics, mut counts) = (&self.statistics, self.statistics.counts.clone());
        for host in &self.hosts {
            counts.merge(&disk_counts(&host.disk));
        }
        let total = [
            (EventKind::Write, self.history.writes),
            (EventKind::Read, self.history.reads),
            (EventKind::WatchEvent, self.watchers.iter().map(|watcher| watcher.check.events).sum()),
            (EventKind::StatesCompared, self.consensus.hashes_compared),
            (EventKind::Crash, statistics.crashes),
            (EventKind::PowerLoss, statistics.power_losses),
            (EventKind::DiskFailure, statistics.disk_failures),
            (EventKind::LeaseRenewed, self.leases.renewed),
            (EventKind::LeaseExpired, self.leases.expired),
            (EventKind::SnapshotSent, statistics.snapshots_sent),
            (EventKind::SnapshotInstalled, statistics.snapshots_installed),
            (EventKind::LeaderTransfer, statistics.transfers),
            (EventKind::Defragmentation, statistics.defragmentations),
            (EventKind::MemberJoined, statistics.joined),
        ];
        total.into_iter().for_each(|(kind, times)| counts.add(kind, times));
        counts.merge(&self.consensus.model.seen);
        counts
    }

    /// Adds the counters of a disk before it is discarded.
    pub fn count_disk(&mut self, member: usize) {
        let counts = disk_counts(&self.hosts[member].disk);
        self.statistics.counts.merge(&counts);
    }

    /// Ends the faults, waits until the members have settled, and runs the final checks.
    pub fn finish(&mut self) {
        let begin = self.schedule.now();
        self.end_faults();
        // a stalled disk continues to hang while the other members work; memory must stay bounded meanwhile
        let stalls = self.hosts.iter().map(|host| host.sync_stalled_until);
        let mut calm_end = stalls.fold(begin, Duration::max) + SETTLE_AFTER_FAULTS;
        // a member applies nothing while it waits to learn what became of a learner
        while self.schedule.now() < calm_end {
            self.run_until(calm_end);
            calm_end = calm_end.max(self.last_question_at.min(begin + QUESTIONS_MAX) + SETTLE_AFTER_FAULTS);
        }
        self.closing = true;
        let mut end = (calm_end + END).max(if self.options.tampers { begin + LEFT_ALONE } else { begin });
        self.run_until(end);
        // leases still expire, so there may be an unapplied entry at any time
        let latest = end + END * 11;
        while !self.is_settled() && end < latest {
            end += Duration::from_millis(100);
            self.run_until(end);
        }
        let is_disputed = self.check_differences_at_end();
        if !is_disputed && !self.is_beyond_repair() {
            self.check_end_state();
        }
    }

    /// Whether all members have applied, and all watchers have received, everything committed.
    fn is_settled(&self) -> bool {
        let has_received_all = |watcher: &SimulatedWatcher| watcher.check.next_missing(&self.consensus.model).is_none();
        self.is_applied() && self.watchers.iter().all(has_received_all)
    }

    /// Whether all members have applied everything committed.
    pub fn is_applied(&self) -> bool {
        let committed = self.consensus.committed_index();
        let applied = |host: &Host| host.running.as_ref().map(|running| running.booted.node.status().applied);
        self.members().all(|member| applied(&self.hosts[member]) == Some(committed))
    }

    /// Prints the state of all members, to investigate a failed run.
    fn show_members(&self) {
        if std::env::var_os("SIM_VERBOSE").is_none() {
            return;
        }
        for host in &self.hosts {
            let Some(running) = &host.running else {
                eprintln!("{} ({:?}) does not run", host.name, host.lifecycle);
                continue;
            };
            eprintln!(
                "{} {:?} incarnation {} clock {} log busy {} queue {} applier busy {} tasks {} job {} wake {:?} {:?} local {:?}\n  {:?}",
                host.name,
                host.lifecycle,
                host.incarnation,
                host.clock_permille,
                running.queues.is_syncing,
                running.queues.log.len(),
                running.applier_busy,
                running.queues.tasks.len(),
                running.queues.is_committing(),
                running.wake_at,
                running.applier_wake_at,
                host.member_time(self.schedule.now()),
                running.booted.node.status(),
            );
        }
    }

    /// Runs the final checks.
    fn check_end_state(&mut self) {
        self.show_members();
        self.check_members();
        let model = &self.consensus.model;
        for watcher in &self.watchers {
            let next_missing = watcher.check.next_missing(model);
            assert!(next_missing.is_none(), "a watcher has not received {next_missing:?}");
        }
        for client in &self.clients {
            assert!(client.responses > 0, "client {} never received a response", client.number);
        }
        let leader_since = self.consensus.newest_leader().map_or(Duration::ZERO, |(_, since)| since);
        // nothing can be revoked while a CORRUPT alarm is active
        let since = leader_since.max(self.consensus.model.corrupt_until);
        self.leases.ended(self.schedule.now(), since, 1000 - self.options.drift_permille);
        self.check_v2_expiry();
        self.check_archive_at_end();
    }

    /// All v2 keys that have expired by any clock must be removed, if there is a leader to do that.
    fn check_v2_expiry(&self) {
        let model = &self.consensus.model;
        if model.members.version.is_none_or(|version| version >= state::Version::V3_6) {
            return;
        }
        let unix_millis = UNIX_MILLIS_AT_START + self.schedule.now().as_millis() as u64;
        let oldest = (unix_millis as i64 - V2_EXPIRY_DELAY_MAX_MS) * 1_000_000;
        let overdue: Vec<_> = model.v2_expirations.iter().filter(|(_, end)| **end < oldest).collect();
        assert!(overdue.is_empty(), "v2 keys that should have expired by {oldest}: {overdue:?}");
    }

    /// All members must be running and agree on the last entry.
    pub fn check_members(&mut self) {
        let committed = self.consensus.committed_index();
        let members: Vec<usize> = self.members().collect();
        let ids: Vec<u64> = members.iter().map(|member| self.hosts[*member].id).collect();
        assert!(
            ids.len() == self.consensus.model.members.current.len()
                && ids.iter().all(|id| self.consensus.model.members.current.contains_key(id)),
            "the running members differ from the expected membership"
        );
        for member in members {
            let host = &self.hosts[member];
            let running = host.running.as_ref().unwrap_or_else(|| panic!("{} is not running at the end", host.name));
            let status = running.booted.node.status();
            assert!(status.leader != 0, "{} knows no leader at the end: {status:?}", host.name);
            assert_eq!(status.applied, committed, "{} is behind at the end: {status:?}", host.name);
            let state = self.state_text(member).unwrap_or_else(|| panic!("{} is damaged at the end", host.name));
            if !self.has_wrong_data(member) {
                self.consensus.compare_state(self.hosts[member].id, committed, state);
            }
        }
    }
}
