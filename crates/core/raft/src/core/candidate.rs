//! Message handling of candidates.

use proto::raftpb::{Message, MessageType};

use super::{Raft, Role};
use crate::error::Error;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn step_candidate(&mut self, message: Message) -> Result<(), Error> {
        let pre = matches!(self.role, Role::PreCandidate { .. });
        match message.msg_type() {
            MessageType::MsgProp => {
                tracing::info!("{:x} no leader at term {}; dropping proposal", self.id, self.term);
                Err(Error::ProposalDropped)
            }
            // Another member was elected in this term.
            MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap => {
                self.become_follower(message.term, message.from);
                self.step_follower(message)
            }
            // A candidate ignores delayed responses to its pre-vote.
            MessageType::MsgPreVoteResp if pre => {
                self.count_vote(message.from, !message.reject);
                Ok(())
            }
            MessageType::MsgVoteResp if !pre => {
                self.count_vote(message.from, !message.reject);
                Ok(())
            }
            MessageType::MsgVoteResp => {
                self.count_late_vote(message.from, !message.reject);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
