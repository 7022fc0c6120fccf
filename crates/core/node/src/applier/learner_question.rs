//! An entry that adds a further learner without a limit waits until the cluster has said whether it accepted that
//! learner (`state/src/members/learner_limit.rs`). Any member that has applied the entry knows: it has that learner, or
//! has removed it, or else has refused it.

use std::time::Duration;

use proto::raftpb::Entry;

use super::{Applier, ApplierError, ApplierOutput};
use crate::event::Now;

/// If all other members are waiting for the same answer, or are down, the leader decides.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// A member does not campaign while it has an unapplied conf change, so there may never be a leader.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(30);

/// Has the cluster admitted this learner? [`Applier::learner_decided`] takes the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerQuestion {
    pub index: u64,
    pub learner: u64,
    fits_own_limit: bool,
}

impl LearnerQuestion {
    /// The answer by this member's own `--max-learners`, if it must stop waiting for another member's. `leader` is 0 if
    /// there is none.
    pub fn own_answer(&self, own_id: u64, leader: u64, waited: Duration) -> Option<bool> {
        let is_due = match leader {
            0 => waited >= LEADERLESS_TIMEOUT,
            leader => leader == own_id && waited >= LEADER_TIMEOUT,
        };
        is_due.then_some(self.fits_own_limit)
    }
}

/// The last question.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Asked {
    index: u64,
    is_answered: bool,
}

impl Applier {
    /// Takes the answer to the [`LearnerQuestion`] with this index.
    pub fn learner_decided(&mut self, index: u64, is_admitted: bool, now: Now) -> Result<ApplierOutput, ApplierError> {
        if self.asked.index == index {
            self.asked.is_answered = true;
            if is_admitted {
                self.state.admit_learner(index);
            }
        }
        self.run(now)
    }

    /// Whether the entry has to wait. The question is asked only once.
    pub(super) fn awaits_answer(&mut self, entry: &Entry, out: &mut ApplierOutput) -> bool {
        let Some(learner) = self.state.undecided_learner(entry) else { return false };
        if self.asked.index != entry.index {
            self.asked = Asked { index: entry.index, is_answered: false };
            let fits_own_limit = learner.other_learners < self.options.learners_max;
            out.question = Some(LearnerQuestion { index: entry.index, learner: learner.id, fits_own_limit });
        }
        !self.asked.is_answered
    }
}
