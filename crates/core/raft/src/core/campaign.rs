//! Elections, from the candidate's side.

use bytes::Bytes;
use proto::raftpb::{Entry, EntryType, MessageType};

use super::role::{Leader, Votes};
use super::{CAMPAIGN_TRANSFER, Raft, Role, message};
use crate::NONE;
use crate::quorum::VoteResult;
use crate::storage::Storage;

/// The type of a campaign.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Campaign {
    /// Asks whether an election could be won, without increasing the term.
    PreElection,
    Election,
    /// An election requested by the leader, which overrides its lease.
    Transfer,
}

impl<S: Storage> Raft<S> {
    /// Whether this member can become leader: it is a voter in its own configuration, has no pending snapshot, and is not
    /// barred.
    pub(super) fn is_promotable(&self) -> bool {
        let is_voter = self.progress.get(&self.id).is_some_and(|own| !own.is_learner);
        is_voter && !self.log.has_unstable_snapshot() && !self.is_barred
    }

    pub(crate) fn set_barred(&mut self, is_barred: bool) {
        self.is_barred = is_barred;
        if is_barred && !matches!(self.role, Role::Follower) {
            self.become_follower(self.term, NONE);
        }
    }

    /// Starts a campaign after an election timeout.
    pub(crate) fn hup(&mut self) {
        self.start_campaign(if self.config.pre_vote { Campaign::PreElection } else { Campaign::Election });
    }

    pub(super) fn start_campaign(&mut self, campaign: Campaign) {
        if self.role.is_leader() {
            tracing::debug!("{:x} ignores an election because it is leader already", self.id);
            return;
        }
        if !self.is_promotable() {
            tracing::warn!("{:x} is unpromotable and can not campaign", self.id);
            return;
        }
        // Otherwise this member could win by the rules of an outdated configuration.
        if self.has_unapplied_conf_changes() {
            tracing::warn!(
                "{:x} cannot campaign at term {} since there are still pending configuration changes to apply",
                self.id,
                self.term
            );
            return;
        }
        tracing::info!("{:x} is starting a new election at term {}", self.id, self.term);
        self.campaign(campaign);
    }

    fn has_unapplied_conf_changes(&self) -> bool {
        let conf_change =
            |entry: &Entry| matches!(entry.entry_type(), EntryType::EntryConfChange | EntryType::EntryConfChangeV2);
        self.log.applied() < self.log.committed() && self.log.any_unapplied(conf_change)
    }

    fn campaign(&mut self, campaign: Campaign) {
        let (request, response, term) = if campaign == Campaign::PreElection {
            self.become_pre_candidate();
            (MessageType::MsgPreVote, MessageType::MsgPreVoteResp, self.term + 1)
        } else {
            self.become_candidate();
            (MessageType::MsgVote, MessageType::MsgVoteResp, self.term)
        };
        if campaign == Campaign::Transfer {
            self.handover_term = term;
        }
        let last = self.log.last_id();
        for id in self.members.voters.ids() {
            if id == self.id {
                // This member's own vote counts only after it is durable.
                let mut vote = message(response, id);
                vote.term = term;
                self.send(vote);
                continue;
            }
            let mut vote_request = message(request, id);
            vote_request.term = term;
            vote_request.index = last.index;
            vote_request.log_term = last.term;
            if campaign == Campaign::Transfer {
                vote_request.context = Bytes::from_static(CAMPAIGN_TRANSFER);
            }
            tracing::info!(
                "{:x} [logterm: {}, index: {}] sent {request:?} request to {id:x} at term {}",
                self.id,
                last.term,
                last.index,
                self.term
            );
            self.send(vote_request);
        }
    }

    /// Two members whose timeouts end together grant each other's pre-votes, and would then split the vote. So the one
    /// with the higher ID gives up this attempt. Its timer keeps running, in case the other one can't win.
    pub(super) fn yield_to(&mut self, rival: u64) {
        if rival < self.id && matches!(self.role, Role::PreCandidate { .. }) {
            self.role = Role::Follower;
        }
    }

    fn become_pre_candidate(&mut self) {
        assert!(!self.role.is_leader(), "a leader cannot campaign");
        self.leader = NONE;
        let votes = match std::mem::replace(&mut self.role, Role::Follower) {
            Role::Candidate(votes) => Some(votes),
            Role::PreCandidate { votes, .. } => votes,
            Role::Follower | Role::Leader(_) => None,
        };
        self.role = Role::PreCandidate { pre_votes: Votes::new(), votes };
        tracing::info!("{:x} became pre-candidate at term {}", self.id, self.term);
    }

    fn become_candidate(&mut self) {
        assert!(!self.role.is_leader(), "a leader cannot campaign");
        self.reset(self.term + 1);
        self.vote = self.id;
        self.role = Role::Candidate(Votes::new());
        tracing::info!("{:x} became candidate at term {}", self.id, self.term);
    }

    /// Records a member's vote. Later votes of the same member are ignored.
    pub(super) fn count_vote(&mut self, from: u64, granted: bool) {
        let response = if matches!(self.role, Role::PreCandidate { .. }) { "MsgPreVoteResp" } else { "MsgVoteResp" };
        let kind = if granted { "" } else { " rejection" };
        tracing::info!("{:x} received {response}{kind} from {from:x} at term {}", self.id, self.term);
        let (Role::PreCandidate { pre_votes: votes, .. } | Role::Candidate(votes)) = &mut self.role else {
            unreachable!("only candidates count votes");
        };
        votes.entry(from).or_insert(granted);
        let result = self.members.voters.vote_result(votes);
        tracing::info!(
            "{:x} has received {} {response} votes and {} vote rejections",
            self.id,
            votes.values().filter(|&&granted| granted).count(),
            votes.values().filter(|&&granted| !granted).count()
        );
        match result {
            VoteResult::Pending => {}
            VoteResult::Lost => self.become_follower(self.term, NONE),
            VoteResult::Won if matches!(self.role, Role::PreCandidate { .. }) => self.campaign(Campaign::Election),
            VoteResult::Won => {
                self.become_leader();
                self.broadcast_append();
            }
        }
    }

    /// Records a vote that arrives after its election has timed out. The member's term and own vote are unchanged, so it
    /// can still win. Otherwise no election could succeed while a voter's sync takes longer than the timeout.
    pub(super) fn count_late_vote(&mut self, from: u64, granted: bool) {
        let Role::PreCandidate { votes: Some(votes), .. } = &mut self.role else { return };
        votes.entry(from).or_insert(granted);
        if self.members.voters.vote_result(votes) == VoteResult::Won {
            self.role = Role::Candidate(std::mem::take(votes));
            self.count_vote(from, granted);
        }
    }

    fn become_leader(&mut self) {
        assert!(matches!(self.role, Role::Candidate(_)), "only a candidate can become leader");
        self.reset(self.term);
        self.leader = self.id;
        self.role = Role::Leader(Leader::new(self.log.last_index()));
        if let Some(own) = self.progress.get_mut(&self.id) {
            own.become_replicate();
            own.recent_active = true;
        }
        // Entries of earlier terms can only be committed together with one of this term, so add one immediately.
        let accepted = self.append_own(vec![Entry::default()]);
        assert!(accepted, "an empty entry is never over a limit");
        tracing::info!("{:x} became leader at term {}", self.id, self.term);
    }
}
