//! What the node does with the results of comparing itself with the other members.

use autopilot::comparison::Standing;
use proto::etcdserverpb::Member;
use proto::raftpb::ConfChange;
use state::Version;

use super::Node;

impl Node {
    pub(super) fn compared(&mut self, standing: Standing, reads_learner_limit: Vec<(u64, bool)>) {
        self.reads_learner_limit.extend(reads_learner_limit);
        self.reads_learner_limit.retain(|id, _| self.members.iter().any(|member| member.id == *id));
        self.standing = standing;
        // No hand-over: this member's list can't say who is able to lead. The majority elects a leader by its own.
        self.core.set_barred(standing == Standing::Outvoted);
    }

    /// The limit up to which learners may join by themselves; `None` if a member may apply another one.
    pub(super) fn agreed_learner_limit(&self) -> Option<usize> {
        let allows_only_one = self.applied.cluster_version.is_some_and(|version| version < Version::V3_6);
        let limit = if allows_only_one { 1 } else { self.config.learners_max };
        self.members.iter().all(|member| self.reads_limit(member)).then_some(limit)
    }

    /// Writes a leader's limit into the addition of a learner. Beside a member that goes by its own flag the entry stays
    /// as it is, so that the others ask that member for the result, and follow it.
    pub(super) fn with_learner_limit(&self, change: ConfChange) -> ConfChange {
        let is_limited = self.config.learners_max == 0 || self.members.iter().any(|member| member.is_learner);
        // A member that has never run has applied nothing, and can't be asked.
        let all_read_it = self.members.iter().all(|member| member.name.is_empty() || self.reads_limit(member));
        if self.core.is_leader() && is_limited && all_read_it {
            state::members::with_learner_limit(change, self.config.learners_max)
        } else {
            change
        }
    }

    fn reads_limit(&self, member: &Member) -> bool {
        member.id == self.id || self.reads_learner_limit.get(&member.id) == Some(&true)
    }
}
