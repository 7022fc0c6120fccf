//! Message handling of followers.

use proto::raftpb::{Message, MessageType};

use super::campaign::Campaign;
use super::{Raft, message};
use crate::NONE;
use crate::config::ReadOnlyOption;
use crate::error::Error;
use crate::log::EntryId;
use crate::raw_node::ReadState;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn step_follower(&mut self, message: Message) -> Result<(), Error> {
        match message.msg_type() {
            MessageType::MsgProp => {
                if self.leader == NONE {
                    tracing::info!("{:x} no leader at term {}; dropping proposal", self.id, self.term);
                    return Err(Error::ProposalDropped);
                }
                if self.config.disable_proposal_forwarding {
                    tracing::info!("{:x} not forwarding to leader {:x}; dropping proposal", self.id, self.leader);
                    return Err(Error::ProposalDropped);
                }
                self.forward(message);
            }
            MessageType::MsgApp => {
                self.heard_from_leader(message.from);
                self.handle_append(message)?;
            }
            MessageType::MsgHeartbeat => {
                self.heard_from_leader(message.from);
                self.handle_heartbeat(message)?;
            }
            MessageType::MsgSnap => {
                self.heard_from_leader(message.from);
                self.handle_snapshot(message)?;
            }
            MessageType::MsgTransferLeader | MessageType::MsgReadIndex => {
                if self.leader == NONE {
                    let is_read = message.msg_type() == MessageType::MsgReadIndex;
                    let what = if is_read { "index reading" } else { "leader transfer" };
                    tracing::info!("{:x} no leader at term {}; dropping {what} msg", self.id, self.term);
                    return Ok(());
                }
                self.forward(message);
            }
            MessageType::MsgForgetLeader => self.forget_leader(),
            MessageType::MsgTimeoutNow => {
                tracing::info!(
                    "{:x} [term {}] received MsgTimeoutNow from {:x} and starts an election to get leadership.",
                    self.id,
                    self.term,
                    message.from
                );
                // The leader has verified that this log is complete, so no pre-vote is necessary.
                self.start_campaign(Campaign::Transfer);
            }
            MessageType::MsgReadIndexResp => {
                // `validate` has checked that there is exactly one entry, which contains the request's context.
                let context = message.entries.into_iter().next().map(|entry| entry.data).unwrap_or_default();
                self.read_states.push(ReadState { index: message.index, context });
            }
            _ => {}
        }
        Ok(())
    }

    /// Records a sign of life from the leader.
    fn heard_from_leader(&mut self, leader: u64) {
        self.election_elapsed = 0;
        self.leader = leader;
    }

    fn forward(&mut self, mut message: Message) {
        message.to = self.leader;
        self.add_own_term(&mut message);
        // A stale forwarded message can return to the member that sent it.
        if message.to != self.id {
            self.send(message);
        }
    }

    fn forget_leader(&mut self) {
        if self.config.read_only_option == ReadOnlyOption::LeaseBased {
            tracing::error!("ignoring MsgForgetLeader due to ReadOnlyLeaseBased");
            return;
        }
        if self.leader != NONE {
            tracing::info!("{:x} forgetting leader {:x} at term {}", self.id, self.leader, self.term);
            self.leader = NONE;
        }
    }

    fn handle_append(&mut self, mut append: Message) -> Result<(), Error> {
        let mut response = message(MessageType::MsgAppResp, append.from);
        if append.index < self.log.committed() {
            let Some(last_known) = append.entries.iter().rev().skip(1).find(|it| it.index == self.log.committed())
            else {
                response.index = self.log.committed();
                self.send(response);
                return Ok(());
            };
            // The later entries are taken now. The leader would send them again only after the response, which waits for
            // the disk.
            (append.index, append.log_term) = (last_known.index, last_known.term);
            append.entries.retain(|entry| entry.index > append.index);
        }
        let prev = EntryId { term: append.log_term, index: append.index };
        let is_commit_notice = self.is_commit_notice(&append);
        match self.log.maybe_append(prev, append.entries, append.commit)? {
            Some(_) if is_commit_notice => return Ok(()),
            Some(last) => response.index = last,
            None => {
                tracing::debug!(
                    "{:x} [logterm: {}, index: {}] rejected MsgApp [logterm: {}, index: {}] from {:x}",
                    self.id,
                    self.log.term(prev.index).unwrap_or(0),
                    prev.index,
                    prev.term,
                    prev.index,
                    append.from
                );
                // The leader's entry at `prev` has `prev.term`, and terms never decrease along a log. So entries
                // here with a higher term cannot be in the leader's log before `prev`, and the leader does not have to
                // probe them.
                let start = prev.index.min(self.log.last_index());
                let (hint, hint_term) = self.log.find_conflict_by_term(start, prev.term);
                response.index = prev.index;
                response.reject = true;
                response.reject_hint = hint;
                response.log_term = hint_term;
            }
        }
        self.send(response);
        Ok(())
    }

    fn handle_heartbeat(&mut self, heartbeat: Message) -> Result<(), Error> {
        self.log.commit_to(heartbeat.commit)?;
        let mut response = message(MessageType::MsgHeartbeatResp, heartbeat.from);
        response.context = heartbeat.context;
        self.send(response);
        Ok(())
    }
}
