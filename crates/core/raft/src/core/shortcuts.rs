//! Optimizations that save messages between two members if both have agreed to them. None of them depends on a clock.
//! If a member is wrongly believed to have agreed, it only sees what a lossy network could cause, and a field that it
//! ignores.

use proto::raftpb::{Message, MessageType};

use super::Raft;
use crate::sizes::payload_sizes;
use crate::storage::Storage;

/// Appends are merged up to this size.
const MERGED_BYTES_MAX: u64 = 64 << 10;

impl<S: Storage> Raft<S> {
    /// A follower's own request for a read index carries its term in `log_term`. The request is sent after its reads
    /// have begun, so it proves as much as the response to a heartbeat.
    pub(super) fn add_own_term(&self, request: &mut Message) {
        let is_own_read = request.msg_type() == MessageType::MsgReadIndex && request.from == self.id;
        if is_own_read && self.shortcuts.contains(&request.to) {
            request.log_term = self.term;
        }
    }

    /// Whether the sender of a read-index request and this leader together form a quorum of this term. If so, no later
    /// leader had been elected when the reads began.
    pub(super) fn is_confirmed_by_sender(&self, request: &Message) -> bool {
        let confirms = |id: u64| Some(u64::from(id == self.id || id == request.from));
        request.log_term == self.term && self.members.voters.committed_index(confirms) == 1
    }

    /// Whether an append only brings a new commit index, and needs no response if it is accepted. A leader that lacks a
    /// response sends the append again after the next heartbeat, and then its commit index is not new.
    pub(super) fn is_commit_notice(&self, append: &Message) -> bool {
        let is_new = append.commit.min(append.index) > self.log.committed();
        append.entries.is_empty() && is_new && self.shortcuts.contains(&append.from)
    }

    /// Queues an append. If it continues the last queued message to the same receiver, the two are merged.
    pub(super) fn send_merged(&mut self, mut append: Message) {
        if self.shortcuts.contains(&append.to)
            && let Some(last) = self.messages.iter_mut().rfind(|message| message.to == append.to)
            && (last.msg_type(), last.term) == (MessageType::MsgApp, self.term)
            && last.index + last.entries.len() as u64 == append.index
            && payload_sizes(&last.entries) + payload_sizes(&append.entries) <= MERGED_BYTES_MAX
        {
            last.entries.append(&mut append.entries);
            last.commit = append.commit;
        } else {
            self.send(append);
        }
    }
}
