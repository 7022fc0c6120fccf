//! This member's role, and its leader.

use std::time::Duration;

use proto::raftpb::Entry;

use super::raft_core::RoleChange;
use crate::action::Role;

/// Role and leader, as of the output of raft that the node has processed. Raft itself may already know newer ones.
#[derive(Debug)]
pub(super) struct Leadership {
    role: Role,
    /// 0 if no leader is known.
    leader: u64,
    leader_since: Duration,
    /// How often a leader was found. Finding the same leader again counts too.
    leader_changes: u64,
    has_committed_in_term: bool,
    needs_confirmation: bool,
}

/// What a [`RoleChange`] means for this member. Several of these can be true at once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transition {
    /// It begins to lead a term.
    pub was_elected: bool,
    /// The term that it led is over. It may lead the next one too.
    pub own_term_ended: bool,
    /// It was the leader, and has another role.
    pub stepped_down: bool,
    /// There is a leader, and there was none or another one before.
    pub found_leader: bool,
}

impl Leadership {
    pub fn new() -> Self {
        Self {
            role: Role::Follower,
            leader: 0,
            leader_since: Duration::ZERO,
            leader_changes: 0,
            has_committed_in_term: false,
            needs_confirmation: false,
        }
    }

    pub fn update(&mut self, change: RoleChange, now: Duration) -> Transition {
        let (was_leader, is_leader) = (self.is_leader(), change.role == Role::Leader);
        let transition = Transition {
            was_elected: is_leader && (!was_leader || change.term_changed),
            own_term_ended: was_leader && (!is_leader || change.term_changed),
            stepped_down: was_leader && !is_leader,
            found_leader: change.leader != 0 && change.leader != self.leader,
        };
        self.role = change.role;
        self.leader = change.leader;
        self.has_committed_in_term &= !change.term_changed;
        if transition.was_elected {
            self.needs_confirmation = false;
        }
        if transition.found_leader {
            self.leader_since = now;
            self.leader_changes += 1;
        }
        transition
    }

    /// Takes newly committed entries. Returns whether they contain the first one of `term`, which is the current term.
    pub fn note_committed(&mut self, entries: &[Entry], term: u64) -> bool {
        let is_first = !self.has_committed_in_term && entries.iter().any(|entry| entry.term == term);
        self.has_committed_in_term |= is_first;
        is_first
    }

    pub fn role(&self) -> Role {
        self.role
    }

    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// 0 if no leader is known.
    pub fn leader(&self) -> u64 {
        self.leader
    }

    /// When the latest leader became known.
    pub fn leader_since(&self) -> Duration {
        self.leader_since
    }

    pub fn leader_changes(&self) -> u64 {
        self.leader_changes
    }

    /// Whether an entry of the current term is committed.
    pub fn has_committed_in_term(&self) -> bool {
        self.has_committed_in_term
    }

    /// Whether another leader may have been elected without this leader noticing, for example while its process was
    /// suspended. Until a quorum confirms its leadership, it neither renews nor revokes leases.
    pub fn needs_confirmation(&self) -> bool {
        self.needs_confirmation
    }

    pub fn require_confirmation(&mut self) {
        self.needs_confirmation = true;
    }

    pub fn confirm(&mut self) {
        self.needs_confirmation = false;
    }
}
