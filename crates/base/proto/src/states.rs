//! The states in the reports of members, as types.
//!
//! On the wire, a state is a text field that is empty if all is well. The names and types of these fields are released,
//! so they can't change. Code should read them through the methods here.

use crate::etcdserverpb::Member;
use crate::quoratepb::Attempt;
use crate::reports::{LinkFacts, MemberReadiness};

/// Whether the cluster can count on a member at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness<'a> {
    Ready,
    /// Holds the reason, which must not be empty.
    NotReady(&'a str),
}

impl MemberReadiness {
    /// A row that says nothing about the member's links or its next start.
    pub fn new(member: Member, readiness: Readiness<'_>) -> MemberReadiness {
        let mut row = MemberReadiness { member: Some(member), ..MemberReadiness::default() };
        row.set_readiness(readiness);
        row
    }

    pub fn readiness(&self) -> Readiness<'_> {
        if self.error.is_empty() { Readiness::Ready } else { Readiness::NotReady(&self.error) }
    }

    pub fn set_readiness(&mut self, readiness: Readiness<'_>) {
        self.error = match readiness {
            Readiness::Ready => String::new(),
            Readiness::NotReady(reason) => reason.to_owned(),
        };
    }

    pub fn is_ready(&self) -> bool {
        self.readiness() == Readiness::Ready
    }

    /// Why the member would not start again, if a reason is known.
    pub fn known_start_obstacle(&self) -> Option<&str> {
        Some(self.start_obstacle.as_str()).filter(|obstacle| !obstacle.is_empty())
    }

    /// Whether the member has reported its links. If not, `disconnected` may be incomplete.
    pub fn reported_links(&self) -> bool {
        self.tells_links
    }

    /// Whether the member has reported on its data, its free space, large packets, and what its next start needs.
    pub fn reported_all_checks(&self) -> bool {
        self.tells_all
    }
}

impl LinkFacts {
    /// Whether the attempt to connect has failed. The field `error` then says why.
    pub fn has_failed(&self) -> bool {
        !self.error.is_empty()
    }
}

impl Attempt {
    /// Whether the request has failed. The field `error` then says why.
    pub fn has_failed(&self) -> bool {
        !self.error.is_empty()
    }
}
