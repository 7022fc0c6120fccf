//! Results from the storage: durable appends and applied entries.

use proto::raftpb::{ConfChangeV2, Entry, Message};

use super::Raft;
use crate::log::{EntryId, snapshot_id};
use crate::raw_node::AnyConfChange;
use crate::sizes::{encoded_sizes, payload_sizes};
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    /// Handles a durable append. The response contains the id of the last log entry when the append was returned, and
    /// the term of this member at that time. If the term has changed since, later appends may replace these entries,
    /// so that the durable content is not final. Therefore only a response of the current term confirms the log up to
    /// its entry. Such a response always follows, because the first append of a term also ends with one.
    pub(super) fn appended(&mut self, response: Message) {
        if response.index != 0 {
            if response.term == self.term {
                self.log.stable_to(EntryId { term: response.log_term, index: response.index });
            } else {
                tracing::info!(
                    "{:x} [term: {}] ignored entry appends from a MsgStorageAppendResp message with lower term [term: {}]",
                    self.id,
                    self.term,
                    response.term
                );
            }
        }
        // Snapshots only replace older ones, so there is no such problem.
        if let Some(snapshot) = &response.snapshot {
            let index = snapshot_id(snapshot).index;
            self.log.stable_snapshot_to(index);
            self.applied_to(index, 0);
        }
    }

    /// Handles applied entries.
    pub(super) fn applied(&mut self, entries: &[Entry]) {
        if let Some(last) = entries.last() {
            self.applied_to(last.index, encoded_sizes(entries));
            self.reduce_uncommitted(payload_sizes(entries));
        }
    }

    fn applied_to(&mut self, index: u64, bytes: u64) {
        let index = index.max(self.log.applied());
        self.log.applied_to(index, bytes);
        let Some(leader) = self.role.leader() else { return };
        if self.members.auto_leave && index >= leader.pending_conf_index {
            // The joint configuration is active and can be left. If the proposal is dropped, the next applied entry
            // repeats it.
            let leave = AnyConfChange::from(ConfChangeV2::default()).to_entry();
            match self.propose(vec![leave]) {
                Ok(()) => tracing::info!("initiating automatic transition out of joint configuration {}", self.members),
                Err(error) => {
                    tracing::debug!("not initiating automatic transition out of joint configuration: {error}")
                }
            }
        }
    }

    fn reduce_uncommitted(&mut self, bytes: u64) {
        if let Some(leader) = self.role.leader_mut() {
            // Entries of earlier terms were never counted.
            leader.uncommitted_bytes = leader.uncommitted_bytes.saturating_sub(bytes);
        }
    }
}
