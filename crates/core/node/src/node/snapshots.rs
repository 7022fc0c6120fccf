//! Snapshots: those that the applier saves, those that arrive from the leader, and those that this leader sends.

use std::sync::Arc;

use proto::raftpb::{Entry, Message, Snapshot};

use super::backlog::Backlogs;
use super::context::Context;
use super::snapshot_throttle::SnapshotThrottle;
use crate::action::{Action, ApplyBatch, LogBatch, SnapshotRecord};
use crate::snapshot_receiver::ReceivedDbs;

pub(super) struct Snapshots {
    /// The index of the last snapshot that is recorded in the log.
    last_index: u64,
    received_dbs: Arc<ReceivedDbs>,
    throttle: SnapshotThrottle,
    backlogs: Backlogs,
}

impl Snapshots {
    pub fn new(last_index: u64, received_dbs: Arc<ReceivedDbs>) -> Self {
        Self { last_index, received_dbs, throttle: SnapshotThrottle::default(), backlogs: Backlogs::default() }
    }

    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Records in the log that the applier has saved a snapshot.
    pub fn saved(&mut self, cx: &mut Context, record: SnapshotRecord) {
        self.last_index = self.last_index.max(record.index);
        cx.write_log(LogBatch { snapshot_record: Some(record), sync: true, ..LogBatch::default() });
        // Log segments stay on disk while a peer needs them to catch up (see `backlog`). About one snapshot is saved
        // per segment, so each one starts a purge. If only the timer did, a burst of writes could fill the disk first.
        if let needed @ Some(_) = self.first_needed_index(cx) {
            cx.emit(Action::Purge { needed });
        }
    }

    /// Called after the leader's snapshot with this index has arrived. Its database is already on disk, and is no longer
    /// needed unless raft has accepted the snapshot.
    pub fn received(&self, cx: &Context, index: u64) {
        self.received_dbs.settle(index, cx.core.has_taken_snapshot(index));
    }

    /// Passes the leader's snapshot to raft's storage and to the applier, once the log has made it durable.
    pub fn install(&mut self, cx: &mut Context, snapshot: Arc<Snapshot>) {
        failpoint::hit!("raftBeforeApplySnap");
        cx.core.install_snapshot(&snapshot);
        failpoint::hit!("raftAfterApplySnap");
        self.last_index = cx.core.snapshot_index();
        cx.emit(Action::Apply(ApplyBatch { snapshot: Some(snapshot), entries: Vec::new() }));
    }

    /// Called when the applier has installed the leader's snapshot.
    pub fn installed(&self, index: u64) {
        self.received_dbs.installed(index);
    }

    /// Handles raft's request to send a snapshot. The peer may get entries from the log on disk (its backlog) instead,
    /// or get the snapshot later.
    pub fn send(&mut self, cx: &mut Context, message: Message) {
        if !self.backlogs.send_instead_of_snapshot(cx, message.to)
            && let Some(message) = self.throttle.request(message, cx.now)
        {
            self.begin_transfer(cx, message);
        }
    }

    pub fn transfer_ended(&mut self, cx: &mut Context, peer: u64, failed: bool) {
        self.throttle.ended(peer, cx.now);
        cx.core.report_snapshot(peer, failed);
        if failed {
            self.backlogs.remove(peer);
        } else {
            self.backlogs.begin_catch_up(cx, peer);
        }
    }

    /// Advances the backlogs, and sends the delayed snapshots that are due.
    pub fn check(&mut self, cx: &mut Context) {
        self.backlogs.check(cx);
        for message in self.throttle.due(cx.now, |peer| cx.core.needs_snapshot(peer)) {
            self.begin_transfer(cx, message);
        }
    }

    /// Called when this member is no longer the leader.
    pub fn step_down(&mut self) {
        self.throttle.clear();
        self.backlogs.clear();
    }

    /// See [`Backlogs::log_read`].
    pub fn log_read(&mut self, cx: &mut Context, peer: u64, entries: Vec<Entry>) {
        self.backlogs.log_read(cx, peer, entries);
    }

    /// See [`Backlogs::step_append_response`].
    pub fn step_append_response(&mut self, cx: &mut Context, response: Message) {
        self.backlogs.step_append_response(cx, response);
    }

    pub fn end_backlogs(&mut self, cx: &mut Context, reason: &str) {
        self.backlogs.end_all(cx, reason);
    }

    /// The first entry that has to stay on disk for a backlog.
    pub fn first_needed_index(&self, cx: &Context) -> Option<u64> {
        self.backlogs.first_needed_index(cx)
    }

    #[cfg(test)]
    pub fn has_backlogs(&self) -> bool {
        !self.backlogs.is_empty()
    }

    fn begin_transfer(&mut self, cx: &mut Context, message: Message) {
        if super::v2_support::would_exit_on_snapshot(cx, message.to) {
            tracing::error!(
                "remote-peer-id" = %format_args!("{:x}", message.to),
                "a member stays behind, because etcd 3.6 can't take the cluster's v2 keys; switch it to Quorate, or remove it"
            );
            return self.transfer_ended(cx, message.to, true);
        }
        self.backlogs.begin(&message, cx.now);
        cx.emit(Action::SendSnapshot(Box::new(message)));
    }
}
