//! The entry point for messages: compares terms, then handles votes, then dispatches by role.

use proto::raftpb::{Message, MessageType};

use super::{CAMPAIGN_TRANSFER, Raft, Role, is_local_thread, message};
use crate::NONE;
use crate::error::Error;
use crate::log::EntryId;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(crate) fn step(&mut self, mut message: Message) -> Result<(), Error> {
        let Ok(msg_type) = MessageType::try_from(message.msg_type) else {
            return Err(Error::MalformedMessage("a message of an unknown type"));
        };
        match msg_type {
            MessageType::MsgStorageAppendResp if is_local_thread(message.from) => {
                self.appended(message);
                return Ok(());
            }
            MessageType::MsgStorageApplyResp if is_local_thread(message.from) => {
                self.applied(&message.entries);
                return Ok(());
            }
            local if local.is_local() => return Err(Error::StepLocalMessage),
            // A proposal with a term is bound to it. Only its sender may pass it to the leader.
            MessageType::MsgProp if message.term == self.term && (self.role.is_leader() || message.from == self.id) => {
            }
            MessageType::MsgProp if message.term != 0 => return Err(Error::ProposalDropped),
            // A read-index request is independent of the sender's term.
            MessageType::MsgReadIndex => message.term = 0,
            _ => {}
        }
        self.validate(&message, msg_type)?;
        if msg_type == MessageType::MsgVote && message.context.as_ref() == CAMPAIGN_TRANSFER {
            self.handover_term = self.handover_term.max(message.term);
        }
        let is_response = matches!(
            msg_type,
            MessageType::MsgAppResp
                | MessageType::MsgVoteResp
                | MessageType::MsgHeartbeatResp
                | MessageType::MsgReadIndexResp
                | MessageType::MsgPreVoteResp
        );
        if is_response && !self.progress.contains_key(&message.from) {
            return Err(Error::StepPeerNotFound);
        }
        if message.term > self.term {
            if !self.handle_higher_term(&message, msg_type) {
                return Ok(());
            }
        } else if message.term != 0 && message.term < self.term {
            self.handle_lower_term(&message, msg_type);
            return Ok(());
        }
        match msg_type {
            MessageType::MsgVote | MessageType::MsgPreVote => {
                self.handle_vote_request(&message, msg_type);
                Ok(())
            }
            _ => match self.role {
                Role::Follower => self.step_follower(message),
                Role::PreCandidate { .. } | Role::Candidate(_) => self.step_candidate(message),
                Role::Leader(_) => self.step_leader(message),
            },
        }
    }

    /// Adopts the message's term if necessary. Returns whether to process the message further.
    fn handle_higher_term(&mut self, message: &Message, msg_type: MessageType) -> bool {
        match msg_type {
            MessageType::MsgVote | MessageType::MsgPreVote => {
                let forced = message.context.as_ref() == CAMPAIGN_TRANSFER;
                let in_lease = self.config.check_quorum
                    && self.leader != NONE
                    && self.election_elapsed < self.config.election_ticks;
                if in_lease && !forced {
                    // This member heard from a leader within an election timeout. The sender has lost contact or
                    // was removed; without this check it could depose one leader after another.
                    tracing::info!(
                        "{:x} [term: {}] ignored {msg_type:?} from {:x} at term {}: lease is not expired",
                        self.id,
                        self.term,
                        message.from,
                        message.term
                    );
                    return false;
                }
                if msg_type == MessageType::MsgPreVote {
                    // A pre-vote is only a question and does not change the term.
                    return true;
                }
                // Only a granted vote restarts the wait for a leader. Otherwise a member with a stale log and a
                // shorter timeout could keep all others from campaigning for ever, as it can in etcd.
                let waited =
                    (!self.role.is_leader()).then_some((self.election_elapsed, self.randomized_election_timeout));
                self.follow_message_term(message, NONE);
                if let Some(waited) = waited {
                    (self.election_elapsed, self.randomized_election_timeout) = waited;
                }
            }
            // A granted pre-vote contains the term that this member has asked about. A refusal contains the
            // sender's own term.
            MessageType::MsgPreVoteResp if !message.reject => {}
            // Only a leader sends these messages.
            MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap => {
                self.follow_message_term(message, message.from);
            }
            _ => self.follow_message_term(message, NONE),
        }
        true
    }

    fn follow_message_term(&mut self, message: &Message, leader: u64) {
        tracing::info!(
            "{:x} [term: {}] received a {:?} message with higher term from {:x} [term: {}]",
            self.id,
            self.term,
            message.msg_type(),
            message.from,
            message.term
        );
        self.become_follower(message.term, leader);
    }

    fn handle_lower_term(&mut self, stale: &Message, msg_type: MessageType) {
        match msg_type {
            // Members that use check quorum or pre-vote ignore elections that could depose an old leader. So they
            // have to tell it about the higher term; otherwise a member that has reached this term alone could never
            // rejoin.
            MessageType::MsgHeartbeat | MessageType::MsgApp if self.config.check_quorum || self.config.pre_vote => {
                self.send(message(MessageType::MsgAppResp, stale.from));
            }
            // With mixed settings for pre-vote, two members with different terms could otherwise refuse each other
            // forever.
            MessageType::MsgPreVote => {
                let mut refusal = message(MessageType::MsgPreVoteResp, stale.from);
                refusal.term = self.term;
                refusal.reject = true;
                self.send(refusal);
            }
            _ => tracing::info!(
                "{:x} [term: {}] ignored a {msg_type:?} message with lower term from {:x} [term: {}]",
                self.id,
                self.term,
                stale.from,
                stale.term
            ),
        }
    }

    /// Grants or refuses a vote. Learners vote too, because the candidate may already know that they have become
    /// voters.
    fn handle_vote_request(&mut self, request: &Message, msg_type: MessageType) {
        let (pre, response_type) = match msg_type {
            MessageType::MsgPreVote => (true, MessageType::MsgPreVoteResp),
            _ => (false, MessageType::MsgVoteResp),
        };
        let may_vote = self.vote == request.from
            || (self.vote == NONE && self.leader == NONE)
            || (pre && request.term > self.term);
        let granted = may_vote && self.log.is_up_to_date(EntryId { term: request.log_term, index: request.index });
        if pre && granted {
            self.yield_to(request.from);
        }
        let last = self.log.last_id();
        tracing::info!(
            "{:x} [logterm: {}, index: {}, vote: {:x}] {} {msg_type:?} {} {:x} [logterm: {}, index: {}] at term {}",
            self.id,
            last.term,
            last.index,
            self.vote,
            if granted { "cast" } else { "rejected" },
            if granted { "for" } else { "from" },
            request.from,
            request.log_term,
            request.index,
            self.term
        );
        let mut response = message(response_type, request.from);
        response.reject = !granted;
        // A granted pre-vote contains the requested term. A refusal contains this member's own term, which may be
        // higher.
        response.term = if granted { request.term } else { self.term };
        self.send(response);
        if granted && !pre {
            // Only a real vote delays this member's own campaign.
            self.election_elapsed = 0;
            self.vote = request.from;
        }
    }
}
