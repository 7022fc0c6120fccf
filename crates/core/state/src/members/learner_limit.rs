//! Decides whether an entry may add a learner if the cluster already has some.
//!
//! etcd decides that at apply by each member's own `--max-learners`, and its log does not record the result. Members whose
//! flags differ then get different member lists. This crate reads no flag at apply:
//!
//! - A leader writes its limit into the entry, unless it can follow a member that uses its own flag.
//! - For any other such entry, the applier asks the cluster what became of it ([`crate::State::undecided_learner`]).

use proto::errors::ClientError;
use proto::raftpb::{ConfChange, ConfChangeType};
use serde::Deserialize;

use super::{ConfChangeRules, Membership};
use crate::versions::Version;

/// A learner whose entry does not say whether it is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UndecidedLearner {
    pub id: u64,
    /// The number of learners that the cluster has besides this one.
    pub other_learners: usize,
}

/// Writes a limit into the addition of a learner. etcd ignores fields of the context that it does not know.
pub fn with_learner_limit(change: ConfChange, learners_max: usize) -> ConfChange {
    let Some(fields) = change.context.strip_suffix(b"}") else { return change };
    if !adds_learner(&change) || carried_limit(&change).is_some() {
        return change;
    }
    let context = [fields, format!(r#","maxLearners":{learners_max}}}"#).as_bytes()].concat();
    ConfChange { context: context.into(), ..change }
}

pub fn adds_learner(change: &ConfChange) -> bool {
    change.change_type == ConfChangeType::ConfChangeAddLearnerNode as i32
}

fn carried_limit(change: &ConfChange) -> Option<usize> {
    #[derive(Deserialize)]
    struct Context {
        #[serde(rename = "maxLearners")]
        learners_max: Option<usize>,
    }
    serde_json::from_slice::<Context>(&change.context).ok()?.learners_max
}

/// The limit that follows from the log alone. 3.4 and 3.5 always allow exactly one learner.
fn known_limit(change: &ConfChange, cluster: Option<Version>) -> Option<usize> {
    if cluster.is_some_and(|cluster| cluster < Version::V3_6) { Some(1) } else { carried_limit(change) }
}

/// How the members of a cluster of this version check a change. `is_admitted` counts only where the log has no limit.
pub(super) fn change_rules(change: &ConfChange, cluster: Option<Version>, is_admitted: bool) -> ConfChangeRules {
    ConfChangeRules {
        learners_max: known_limit(change, cluster).unwrap_or(if is_admitted { usize::MAX } else { 1 }),
        update_sets_role: cluster.is_some_and(|cluster| cluster < Version::V3_5),
    }
}

impl Membership {
    /// The learner that a change adds, if the change is otherwise valid but the log does not have the limit.
    pub(crate) fn undecided_learner(&self, change: &ConfChange, cluster: Option<Version>) -> Option<UndecidedLearner> {
        let is_further = self.check(change, change_rules(change, cluster, false)) == Err(ClientError::TooManyLearners);
        let other_learners = self.len() - self.voters().count();
        let is_undecided = is_further && known_limit(change, cluster).is_none();
        is_undecided.then_some(UndecidedLearner { id: change.node_id, other_learners })
    }

    /// Whether the member exists or was removed, so that its addition must have been accepted.
    pub fn has_had(&self, id: u64) -> bool {
        self.get(id).is_some() || self.is_removed(id)
    }
}
