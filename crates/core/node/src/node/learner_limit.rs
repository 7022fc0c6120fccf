//! Keeps the members from disagreeing about `--max-learners`.
//!
//! Quorate takes the limit from the entry that adds a learner. etcd uses its own flag instead.
//! The regular comparisons between the members tell which member does what.

use std::collections::{BTreeMap, BTreeSet};

use proto::errors::ClientError;
use proto::etcdserverpb::Member;
use proto::raftpb::ConfChange;
use state::Version;

use super::context::Context;

#[derive(Debug, Default)]
pub(super) struct LearnerLimit {
    /// For each member that has answered, whether it takes the limit from the log.
    reads_limit: BTreeMap<u64, bool>,
    /// The members that have connected again since the last comparison.
    reconnected: BTreeSet<u64>,
    /// Whether a member that uses its own flag has answered in the last comparison.
    own_flag_member_answers: bool,
}

impl LearnerLimit {
    /// Takes the answers of a comparison: for each member, whether it takes the limit from the log.
    pub fn compared(&mut self, members: &[Member], answers: Vec<(u64, bool)>) {
        self.own_flag_member_answers = answers.iter().any(|(_, reads_it)| !reads_it);
        // A member that has reconnected may have answered before its restart. Its answer to the next comparison counts.
        let reconnected = std::mem::take(&mut self.reconnected);
        self.reads_limit.extend(answers.into_iter().filter(|(id, _)| !reconnected.contains(id)));
        self.reads_limit.retain(|id, _| members.iter().any(|member| member.id == *id));
    }

    /// Forgets the answer of a peer that has connected again, since it may have been restarted with another release.
    pub fn peer_connected(&mut self, peer: u64) {
        if self.reads_limit.remove(&peer).is_some() {
            self.reconnected.insert(peer);
        }
    }

    /// The limit up to which learners may join by themselves; `None` if a member may apply another one.
    pub fn agreed_limit(&self, cx: &Context) -> Option<usize> {
        let allows_only_one = cx.applied.cluster_version.is_some_and(|version| version < Version::V3_6);
        let limit = if allows_only_one { 1 } else { cx.config.learners_max };
        cx.members.iter().all(|member| self.is_known_to_read_limit(cx, member)).then_some(limit)
    }

    /// On a leader, writes its limit into a change that adds a learner.
    ///
    /// If a member that uses its own flag is reachable, the change stays as it is. The other members then ask that member
    /// for the result, and adopt it. Without such a member, nobody could answer that question.
    pub fn add_to(&self, cx: &Context, change: ConfChange) -> ConfChange {
        let is_limited = cx.config.learners_max == 0 || learner_count(cx) > 0;
        if cx.core.is_leader() && is_limited && !self.own_flag_member_answers {
            state::members::with_learner_limit(change, cx.config.learners_max)
        } else {
            change
        }
    }

    /// Refuses an additional learner if a voter may use its own flag, and no such member can be asked. That voter could
    /// decide differently from all others.
    pub fn check(&self, cx: &Context, change: &ConfChange) -> Result<(), ClientError> {
        let is_additional = state::members::adds_learner(change) && learner_count(cx) > 0;
        let has_unknown_voter =
            cx.members.iter().any(|member| !member.is_learner && !self.is_known_to_read_limit(cx, member));
        if !is_additional || !has_unknown_voter || self.own_flag_member_answers || !cx.config.strict_reconfig {
            Ok(())
        } else if learner_count(cx) >= cx.config.learners_max {
            Err(ClientError::TooManyLearners)
        } else {
            Err(ClientError::Unhealthy)
        }
    }

    fn is_known_to_read_limit(&self, cx: &Context, member: &Member) -> bool {
        member.id == cx.id || self.reads_limit.get(&member.id) == Some(&true)
    }
}

fn learner_count(cx: &Context) -> usize {
    cx.members.iter().filter(|member| member.is_learner).count()
}
