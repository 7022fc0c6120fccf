//! Messages from the leader to other members: appends, snapshots, heartbeats.

use proto::raftpb::{Entry, MessageType};

use super::{Raft, message};
use crate::error::StorageError;
use crate::log::{EntryId, snapshot_id};
use crate::sizes::payload_sizes;
use crate::storage::Storage;
use crate::tracker::{Progress, ProgressState};

impl<S: Storage> Raft<S> {
    /// The other members in ascending order.
    pub(super) fn peers(&self) -> impl Iterator<Item = u64> + use<'_, S> {
        self.progress.keys().copied().filter(|&id| id != self.id)
    }

    pub(crate) fn progress_of(&self, id: u64) -> Option<&Progress> {
        self.progress.get(&id).filter(|_| self.role.is_leader())
    }

    pub(super) fn broadcast_append(&mut self) {
        let peers: Vec<u64> = self.peers().collect();
        for peer in peers {
            self.send_append(peer);
        }
    }

    /// Sends the next append. It may be empty, to report the commit index or to probe.
    pub(super) fn send_append(&mut self, to: u64) {
        self.maybe_send_append(to, true);
    }

    /// Sends the next append, or a snapshot if the required entries are compacted. Does nothing if the member is
    /// paused. Unless `send_if_empty` is set, only sends appends with entries. Returns whether anything was sent.
    pub(super) fn maybe_send_append(&mut self, to: u64, send_if_empty: bool) -> bool {
        let Some(progress) = self.progress.get_mut(&to) else { return false };
        if progress.is_paused() {
            return false;
        }
        let prev = progress.next - 1;
        let window_full = progress.state == ProgressState::Replicate && progress.inflights.is_full();
        // An occasional empty append is allowed even if the window is full (see `Progress::sent_entries`): its
        // response reveals the state of the window.
        let wanted = self.log.term(prev).and_then(|term| {
            let max_size = self.config.max_size_per_message;
            let entries = if window_full { Vec::new() } else { self.log.entries_from(progress.next, max_size)? };
            Ok((term, entries))
        });
        let (prev_term, entries) = match wanted {
            Ok((_, entries)) if entries.is_empty() && !send_if_empty => return false,
            Ok(wanted) => wanted,
            Err(StorageError::Compacted) => return self.maybe_send_snapshot(to),
            Err(error) => {
                // The storage cannot read entries that it has acknowledged.
                tracing::error!("{:x} can't read its log after {prev}: {error}", self.id);
                return self.maybe_send_snapshot(to);
            }
        };
        let committed = self.log.committed();
        progress.sent_entries(entries.len(), payload_sizes(&entries));
        progress.sent_commit(committed);
        let mut append = message(MessageType::MsgApp, to);
        append.index = prev;
        append.log_term = prev_term;
        append.commit = committed;
        append.entries = entries;
        self.send_merged(append);
        true
    }

    /// See [`crate::RawNode::send_committed`].
    pub(crate) fn send_committed(&mut self, to: u64, prev: EntryId, entries: Vec<Entry>) {
        if !self.progress_of(to).is_some_and(|progress| matches!(progress.state, ProgressState::Snapshot { .. })) {
            return;
        }
        let last = prev.index + entries.len() as u64;
        assert!(last <= self.log.committed(), "entry {last} is not committed");
        assert!(entries.iter().map(|entry| entry.index).eq(prev.index + 1..=last), "a gap after {}", prev.index);
        let mut append = message(MessageType::MsgApp, to);
        append.index = prev.index;
        append.log_term = prev.term;
        append.commit = last;
        append.entries = entries;
        self.send(append);
        // By the time of the acknowledgement, the next entries may be compacted too.
        let reaches_storage = last > prev.index && last + 1 >= self.log.first_index();
        if reaches_storage && let Some(progress) = self.progress.get_mut(&to) {
            progress.become_replicate();
            progress.next = progress.next.max(last + 1);
            progress.sent_commit(last);
            while self.maybe_send_append(to, false) {}
        }
    }

    fn maybe_send_snapshot(&mut self, to: u64) -> bool {
        let Some(progress) = self.progress.get_mut(&to) else { return false };
        if !progress.recent_active {
            tracing::debug!("{:x} ignores sending a snapshot to {to:x} since it is not recently active", self.id);
            return false;
        }
        let snapshot = match self.log.snapshot() {
            Ok(snapshot) => snapshot,
            Err(error) => {
                tracing::debug!("{:x} failed to send a snapshot to {to:x}: {error}", self.id);
                return false;
            }
        };
        let id = snapshot_id(&snapshot);
        assert!(id.index + 1 >= self.log.first_index(), "snapshot {} ends before the log begins", id.index);
        tracing::debug!(
            "{:x} [firstindex: {}, commit: {}] sent snapshot[index: {}, term: {}] to {to:x} [{progress}]",
            self.id,
            self.log.first_index(),
            self.log.committed(),
            id.index,
            id.term
        );
        progress.become_snapshot(id.index);
        let mut send = message(MessageType::MsgSnap, to);
        send.snapshot = Some(Box::new(snapshot));
        self.send(send);
        true
    }

    /// Sends heartbeats, which also request the confirmation of all waiting reads.
    pub(super) fn broadcast_heartbeat(&mut self) {
        let Some(leader) = self.role.leader() else { return };
        let context = leader.reads.context();
        let committed = self.log.committed();
        let peers: Vec<u64> = self.peers().collect();
        for peer in peers {
            let Some(progress) = self.progress.get_mut(&peer) else { continue };
            // Entries after `matched` may differ in the member's log.
            let commit = progress.matched.min(committed);
            progress.sent_commit(commit);
            let mut heartbeat = message(MessageType::MsgHeartbeat, peer);
            heartbeat.commit = commit;
            heartbeat.context = context.clone();
            self.send(heartbeat);
        }
    }

    /// Commits entries acknowledged by a quorum. Returns whether the commit index has advanced.
    pub(super) fn maybe_commit(&mut self) -> bool {
        let index = self.members.voters.committed_index(|id| self.progress.get(&id).map(|member| member.matched));
        let committed = self.log.maybe_commit(EntryId { term: self.term, index });
        if committed {
            self.release_postponed_reads();
        }
        committed
    }
}
