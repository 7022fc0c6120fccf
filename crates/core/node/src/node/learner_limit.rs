//! What the node does with the results of comparing itself with the other members.

use autopilot::comparison::Standing;
use proto::errors::ClientError;
use proto::etcdserverpb::Member;
use proto::raftpb::ConfChange;
use state::Version;

use super::Node;

impl Node {
    pub(super) fn compared(&mut self, standing: Standing, reads_learner_limit: Vec<(u64, bool)>) {
        self.own_flag_member_answers = reads_learner_limit.iter().any(|(_, reads_it)| !reads_it);
        // Such a member may have answered before it was restarted. The next comparison begins after this one.
        let reconnected = std::mem::take(&mut self.reconnected);
        self.reads_learner_limit.extend(reads_learner_limit.into_iter().filter(|(id, _)| !reconnected.contains(id)));
        self.reads_learner_limit.retain(|id, _| self.members.iter().any(|member| member.id == *id));
        self.standing = standing;
        // No hand-over: this member's list can't say who is able to lead. The majority elects a leader by its own.
        self.update_bar();
    }

    pub(super) fn update_bar(&mut self) {
        self.core.set_barred(self.standing == Standing::Outvoted || self.impairment.has_lost_storage);
    }

    /// A member that connects again may have been restarted with another release.
    pub(super) fn forget_release_of(&mut self, peer: u64) {
        if self.reads_learner_limit.remove(&peer).is_some() {
            self.reconnected.insert(peer);
        }
    }

    /// The limit up to which learners may join by themselves; `None` if a member may apply another one.
    pub(super) fn agreed_learner_limit(&self) -> Option<usize> {
        let allows_only_one = self.applied.cluster_version.is_some_and(|version| version < Version::V3_6);
        let limit = if allows_only_one { 1 } else { self.config.learners_max };
        self.members.iter().all(|member| self.reads_limit(member)).then_some(limit)
    }

    /// Writes a leader's limit into the addition of a learner. While a member answers that goes by its own flag, the
    /// entry stays as it is, so that the others ask that member for the result, and follow it. Without such a member,
    /// nobody could answer that question.
    pub(super) fn with_learner_limit(&self, change: ConfChange) -> ConfChange {
        let is_limited = self.config.learners_max == 0 || self.learner_count() > 0;
        if self.core.is_leader() && is_limited && !self.own_flag_member_answers {
            state::members::with_learner_limit(change, self.config.learners_max)
        } else {
            change
        }
    }

    /// Refuses a further learner while a voter may go by its own flag, and no such member can be asked. That voter could
    /// decide differently from all others.
    pub(super) fn check_further_learner(&self, change: &ConfChange) -> Result<(), ClientError> {
        let is_further = state::members::adds_learner(change) && self.learner_count() > 0;
        let has_unknown_voter = self.members.iter().any(|member| !member.is_learner && !self.reads_limit(member));
        if !is_further || !has_unknown_voter || self.own_flag_member_answers || !self.config.strict_reconfig {
            Ok(())
        } else if self.learner_count() >= self.config.learners_max {
            Err(ClientError::TooManyLearners)
        } else {
            Err(ClientError::Unhealthy)
        }
    }

    fn learner_count(&self) -> usize {
        self.members.iter().filter(|member| member.is_learner).count()
    }

    fn reads_limit(&self, member: &Member) -> bool {
        member.id == self.id || self.reads_learner_limit.get(&member.id) == Some(&true)
    }
}
