//! Turns the output of raft into actions, and routes the results of the log writer and the applier to raft and to the
//! parts of the node.

use proto::raftpb::{Entry, Message, MessageType};

use super::context::Context;
use super::log_queue::{InFlightBatch, PersistOutcome};
use super::raft_core::{PersistRequest, RaftOutput, RoleChange};
use super::{Node, v2_support};
use crate::action::{Action, ApplyBatch};
use crate::event::{AppliedBatch, Persisted};

/// The most surplus entries kept in memory before the log is compacted.
const COMPACTION_SLACK_MAX: u64 = 100;
/// Above this size, a leader keeps catch-up entries only for members that lack them. 5000 large entries take gigabytes.
pub(super) const REPLICATED_BYTES_MAX: usize = 16 << 20;

impl Node {
    /// Processes raft's output until there is none left.
    pub(super) fn drain_ready(&mut self) {
        while let Some(work) = self.cx.core.ready() {
            self.process_raft_output(work);
        }
    }

    /// A leader sends its appends before they are durable locally. All messages that promise durability are in the
    /// responses of the batch, and are sent after its sync.
    fn process_raft_output(&mut self, mut work: RaftOutput) {
        if let Some(change) = work.soft.take() {
            self.role_changed(change);
        }
        hold_votes(&mut self.cx, &mut work);
        for message in &work.messages {
            assert!(!promises_durability(message), "{:?} would be sent before the sync", message.msg_type());
        }
        self.send(work.messages);
        for (id, index) in work.reads {
            let confirms_leadership = self.reads.finish_round(id, index, self.cx.now);
            if confirms_leadership && self.cx.is_current_leader() {
                self.cx.leadership.confirm();
                self.leases.leadership_confirmed(&mut self.cx, &mut self.proposer, &mut self.reads);
            }
        }
        if let Some(request) = work.persist {
            self.persist(request);
        }
        self.apply(work.apply);
        self.reads.release(&mut self.cx);
    }

    fn role_changed(&mut self, change: RoleChange) {
        let transition = self.cx.leadership.update(change, self.cx.now);
        if transition.was_elected {
            self.elections.elected();
            self.link_checks.cancel();
            self.leases.take_over(&self.cx, self.elections.lease_extension(&self.cx.config));
        }
        if transition.own_term_ended {
            self.proposer.leadership_lost();
        }
        if transition.stepped_down {
            self.snapshots.step_down();
            self.leases.step_down(&mut self.cx);
            self.no_space_alarm.expire(self.cx.now);
        }
        if transition.found_leader {
            self.elections.leader_found();
            self.reads.leader_found(&mut self.cx);
            self.transfers.leader_found(&mut self.cx);
            self.release_held_proposals();
            self.publication.leader_found();
            self.publish_if_due();
        }
        self.cx.emit(Action::RoleChanged { role: change.role, term: self.cx.core.term(), leader: change.leader });
    }

    fn send(&mut self, mut messages: Vec<Message>) {
        let snapshots =
            Vec::from_iter(messages.extract_if(.., |message| message.msg_type == MessageType::MsgSnap as i32));
        if !messages.is_empty() {
            self.cx.emit(Action::Send(messages));
        }
        snapshots.into_iter().for_each(|snapshot| self.snapshots.send(&mut self.cx, snapshot));
    }

    fn persist(&mut self, request: PersistRequest) {
        match self.cx.log.persist(request, self.cx.core.committed(), self.cx.now) {
            PersistOutcome::Deferred => {}
            PersistOutcome::Durable(responses) => self.deliver(responses),
            PersistOutcome::Submitted(action) => self.cx.emit(action),
        }
    }

    /// Passes committed entries to the applier.
    fn apply(&mut self, entries: Vec<Entry>) {
        let Some(last) = entries.last() else { return };
        let durable = self.cx.core.last_durable_index();
        assert!(last.index <= durable, "entry {} would be applied, but the log ends at {durable}", last.index);
        let is_first_in_term = self.cx.leadership.note_committed(&entries, self.cx.core.term());
        self.cx.emit(Action::Apply(ApplyBatch { snapshot: None, entries }));
        if is_first_in_term {
            // The leader can answer read-index requests only after its first commit.
            if self.reads.repeat_round(&mut self.cx) {
                tracing::info!("first commit in current term: resending ReadIndex request");
            }
            if self.cx.is_leader() {
                self.timers.check_versions_now();
            }
        }
    }

    /// Takes a result of the log writer.
    pub(super) fn persisted(&mut self, persisted: Persisted) {
        let last_seq = self.cx.log.last_seq();
        assert!(persisted.seq <= last_seq, "batch {} is confirmed, but the last one is {last_seq}", persisted.seq);
        self.slow_disk.note_sync(self.cx.now);
        while let Some(batch) = self.cx.log.pop_confirmed(persisted.seq) {
            self.batch_is_durable(batch);
        }
        let committed = self.cx.core.committed();
        assert!(persisted.commit <= committed, "the log has commit index {}, raft only {committed}", persisted.commit);
        if self.cx.log.advance_durable_commit(persisted.commit) {
            self.cx.emit(Action::Durable { commit: persisted.commit });
            self.conf_changes.respond_to_durable(&mut self.cx, &mut self.proposer);
        }
    }

    fn batch_is_durable(&mut self, batch: InFlightBatch) {
        if !batch.entries.is_empty() {
            self.proposer.note_sync(self.cx.now);
        }
        if let Some(snapshot) = batch.snapshot {
            self.snapshots.install(&mut self.cx, snapshot);
        }
        self.cx.core.append(&batch.entries);
        if let Some(hard_state) = batch.hard_state {
            self.cx.core.set_hard_state(hard_state);
        }
        if let Some(index) = batch.recorded_snapshot {
            self.cx.emit(Action::SnapshotRecorded { index });
        }
        self.deliver(batch.responses);
    }

    /// Sends the messages of a durable batch to peers and to raft itself.
    fn deliver(&mut self, mut responses: Vec<Message>) {
        let others = responses.extract_if(.., |message| message.to != self.cx.id).collect();
        self.send(others);
        responses.into_iter().for_each(|message| self.cx.core.step_own(message));
    }

    /// Takes a result of the applier.
    pub(super) fn applied(&mut self, mut applied: AppliedBatch) {
        let (before, index, committed) = (self.cx.applied.index, applied.index, self.cx.core.committed());
        assert!(index >= before, "the applied index would go back from {before} to {index}");
        assert!(index <= committed, "entry {index} was applied, but the commit index is {committed}");
        self.adopt_changes(&mut applied);
        let (old_version, new_version) = (self.cx.applied.cluster_version, applied.cluster_version);
        let was_lowered = new_version < old_version && new_version.is_some();
        let is_log_outdated = std::mem::take(&mut applied.log_outdated) || was_lowered;
        let tickets = std::mem::take(&mut applied.tickets);
        applied.leases.clear();

        self.cx.core.applied(index);
        self.cx.applied = applied;
        self.cx.log.note_applied(index);
        self.proposer.applied(&mut self.cx, &tickets);
        self.compactor.compacted(self.cx.applied.compact_revision, self.cx.now);
        if new_version != old_version {
            self.timers.check_versions_now();
        }
        compact_log(&mut self.cx);
        v2_support::drop_v2_entries(&mut self.cx);
        if is_log_outdated {
            // Older entries would crash a member that joins with the cluster's version. After a downgrade, that is the
            // entry that raised the version. After an upgrade, it is any v2 request.
            self.cx.core.compact(1, 0);
            self.snapshots.end_backlogs(&mut self.cx, "the cluster version has changed");
        }

        self.leases.check_waiting(&mut self.cx, &mut self.proposer);
        self.conf_changes.check_waiting(&mut self.cx, &mut self.proposer, &self.autopilot);
        self.publication.applied(&mut self.cx, &tickets);
        self.publish_if_due();
        self.elections.campaign_if_alone(&mut self.cx);
        self.reads.release(&mut self.cx);
    }

    /// Takes what the applied entries have changed: members, leases, and the use of the quota.
    fn adopt_changes(&mut self, applied: &mut AppliedBatch) {
        for change in std::mem::take(&mut applied.conf_changes) {
            if change.removed_self {
                self.timers.schedule_stop_after_removal(self.cx.now);
            }
            self.conf_changes.applied(&mut self.cx, change);
        }
        self.conf_changes.respond_to_durable(&mut self.cx, &mut self.proposer);
        if applied.snapshot_installed {
            self.snapshots.installed(applied.index);
        }
        self.leases.applied(&mut self.cx, applied);
        if let Some(members) = &applied.members {
            self.cx.members = members.clone();
            self.cx.peers.set_members(self.cx.id, members);
        }
        if applied.over_quota {
            self.no_space_alarm.raise(&mut self.cx, &mut self.proposer);
        }
    }
}

/// Whether the receiver may rely on the sender's log containing what the message says.
fn promises_durability(message: &Message) -> bool {
    matches!(message.msg_type(), MessageType::MsgAppResp | MessageType::MsgVoteResp)
}

/// Delays vote requests until the new term and the own vote are durable. Otherwise a member could win by the others'
/// votes, lose its term in a power failure, campaign again in the same term and lead it twice, with different entries.
fn hold_votes(cx: &mut Context, work: &mut RaftOutput) {
    let responses = work.persist.as_mut().map(|persist| &mut persist.responses);
    if let Some(held) = responses.or_else(|| cx.log.last_responses()) {
        held.extend(work.messages.extract_if(.., |message| message.msg_type == MessageType::MsgVote as i32));
    }
}

/// Compacts the in-memory log.
fn compact_log(cx: &mut Context) {
    let keep = cx.config.catch_up_entries.max(1);
    cx.core.compact(keep, keep.min(COMPACTION_SLACK_MAX));
    cx.core.compact_applied(cx.config.log_bytes_max);
    if cx.is_leader() {
        cx.core.compact_replicated(REPLICATED_BYTES_MAX);
    }
}
