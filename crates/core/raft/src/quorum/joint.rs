//! Two sets of voters that must both agree during a joint configuration change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{MajorityConfig, VoteResult};

/// The voters. `outgoing` is empty outside a joint configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JointConfig {
    /// The current voters, or those after the joint configuration is left.
    pub incoming: MajorityConfig,
    /// The voters from before the joint configuration was entered.
    pub outgoing: MajorityConfig,
}

impl JointConfig {
    /// Whether two majorities are necessary.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether the member is a voter in either set.
    pub fn contains(&self, id: u64) -> bool {
        self.incoming.contains(id) || self.outgoing.contains(id)
    }

    /// The voters of both sets.
    pub fn ids(&self) -> BTreeSet<u64> {
        self.incoming.iter().chain(self.outgoing.iter()).collect()
    }

    /// The highest index committed in both sets; `u64::MAX` if both are empty.
    pub fn committed_index(&self, acked: impl Fn(u64) -> Option<u64>) -> u64 {
        self.incoming.committed_index(&acked).min(self.outgoing.committed_index(&acked))
    }

    /// The result of the votes so far: won if both sets are won, lost if either is lost.
    pub fn vote_result(&self, votes: &BTreeMap<u64, bool>) -> VoteResult {
        match (self.incoming.vote_result(votes), self.outgoing.vote_result(votes)) {
            (VoteResult::Lost, _) | (_, VoteResult::Lost) => VoteResult::Lost,
            (VoteResult::Won, VoteResult::Won) => VoteResult::Won,
            (VoteResult::Pending, _) | (_, VoteResult::Pending) => VoteResult::Pending,
        }
    }

    /// Draws the index that each voter of either set has acknowledged.
    pub fn describe(&self, acked: impl Fn(u64) -> Option<u64>) -> String {
        self.ids().into_iter().collect::<MajorityConfig>().describe(acked)
    }
}

impl fmt::Display for JointConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.incoming)?;
        if self.is_joint() {
            write!(f, "&&{}", self.outgoing)?;
        }
        Ok(())
    }
}
