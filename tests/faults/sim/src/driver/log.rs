//! The log writer of a member: writes all queued batches and confirms them after the sync.

use std::io::ErrorKind;
use std::time::Duration;

use node::loops::LogMessage;
use node::{Event, LogBatch, Persisted};
use wal::WalError;

use crate::options::InjectedBug;
use crate::simulation::{MemberEvent, Simulation};

use super::STALL_CHECK_INTERVAL;

impl Simulation {
    pub(super) fn append_to_log(&mut self, member: usize, mut batch: LogBatch) {
        let (id, injected_bug, now) = (self.hosts[member].id, self.options.injected_bug, self.schedule.now());
        let host = &mut self.hosts[member];
        let Some(running) = &mut host.running else { return };
        if let Some(metadata) = batch.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) {
            // the log continues after the snapshot
            running.recent_terms = [(metadata.index, metadata.term)].into();
        }
        for entry in batch.entries.iter() {
            let before = if entry.index == 1 { Some(0) } else { running.recent_terms.get(&(entry.index - 1)).copied() };
            if self.consensus.written_at(entry.index, entry.term).is_none() {
                let status = running.booted.node.status();
                if status.role == node::Role::Leader && status.term == entry.term {
                    let view = running.booted.reader.view();
                    let voters: Vec<u64> = view.members().iter().filter(|m| !m.is_learner).map(|m| m.id).collect();
                    self.leases.leader_writes(id, &entry.data, &voters, &host.last_contact, now);
                }
            }
            self.consensus.record_written(id, entry, before, now);
            running.recent_terms.split_off(&entry.index);
            running.recent_terms.insert(entry.index, entry.term);
        }
        while running.recent_terms.len() > 1000 {
            running.recent_terms.pop_first();
        }
        if injected_bug == Some(InjectedBug::VoteNotPersisted)
            && let Some(hard_state) = &mut batch.hard_state
        {
            hard_state.vote = 0;
        }
        running.queues.log.push(LogMessage::Batch(batch));
    }

    /// Starts to write all queued batches.
    pub(super) fn start_log(&mut self, member: usize) {
        let Some(running) = &mut self.hosts[member].running else { return };
        if !running.queues.is_log_due(&running.booted) {
            return;
        }
        let batches = || {
            running.queues.log.iter().filter_map(|message| match message {
                LogMessage::Batch(batch) => Some(batch),
                LogMessage::Close => None,
            })
        };
        let commit = batches().filter_map(|batch| batch.hard_state).map(|state| state.commit).max().unwrap_or(0);
        let last_seq = batches().next_back().map(|batch| batch.seq);
        let needs_sync = batches().any(|batch| !batch.records_commit);
        if !running.log_has_stopped
            && let Err(error) = running.queues.begin_log_turn(&mut running.booted)
        {
            let is_full = error.0.io().is_some_and(|error| error.kind() == ErrorKind::StorageFull);
            if !is_full || self.options.injected_bug != Some(InjectedBug::FullDiskIgnored) {
                return self.disk_failed(member);
            }
            running.log_has_stopped = true;
        }
        let has_stopped = running.log_has_stopped;
        if has_stopped {
            running.queues.log.clear();
        }
        if let Some(seq) = last_seq
            && (has_stopped || self.options.injected_bug == Some(InjectedBug::ReplyBeforeSync))
        {
            running.reported_commit = running.reported_commit.max(commit);
            running.queues.tell_driver(Event::Persisted(Persisted { seq, commit: running.reported_commit }));
            self.schedule_member_event(member, Duration::ZERO, MemberEvent::Wake);
        }
        if has_stopped {
            return;
        }
        let slowness = if needs_sync { self.hosts[member].sync_time } else { Duration::ZERO };
        let latency = Duration::from_micros(self.rng.between(200, 5000)) + slowness;
        self.schedule_member_event(member, latency, MemberEvent::LogSynced);
    }

    pub(super) fn log_synced(&mut self, member: usize) {
        let now = self.schedule.now();
        let host = &mut self.hosts[member];
        if now < host.sync_stalled_until {
            return self.schedule_member_event(member, STALL_CHECK_INTERVAL, MemberEvent::LogSynced);
        }
        let Some(running) = &mut host.running else { return };
        if let Err(failure) = running.queues.end_log_turn(&mut running.booted) {
            // It is unknown what a failed sync has lost, so it must not be retried. Obsolete databases are removed after
            // the sync.
            let lost = !matches!(failure.0, WalError::Io { action: "list" | "remove", .. });
            assert!(
                !lost || running.booted.log_writer.sync().is_err(),
                "the log must not continue after a failed sync"
            );
            self.disk_failed(member);
        }
    }
}
