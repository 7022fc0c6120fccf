//! Configuration changes: of a single voter, or through a joint configuration.
//!
//! [`Changer`] computes the new configuration and the members' progress without modifying the current ones, so an
//! invalid change has no effect.

mod restore;

use proto::raftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};

use crate::NONE;
use crate::error::ConfChangeError;
use crate::tracker::{Configuration, Inflights, Progress, ProgressMap};

pub use restore::restore;

/// The state from which a configuration change starts.
#[derive(Clone, Copy, Debug)]
pub struct Changer<'a> {
    pub config: &'a Configuration,
    pub progress: &'a ProgressMap,
    /// The last index of the log, from which replication to new members starts.
    pub last_index: u64,
    /// The empty window for each new member.
    pub inflights: &'a Inflights,
}

/// The result of a change.
pub type Changed = (Configuration, ProgressMap);

impl Changer<'_> {
    /// Applies a change as its transition requires: leaves a joint configuration, enters one, or makes a simple
    /// change.
    pub fn change(&self, change: &ConfChangeV2) -> Result<Changed, ConfChangeError> {
        let transition = ConfChangeTransition::try_from(change.transition)
            .map_err(|_| ConfChangeError::UnknownTransition(change.transition))?;
        // An empty change leaves the joint configuration. The transition with which it was entered and the context
        // do not matter.
        if transition == ConfChangeTransition::Auto && change.changes.is_empty() {
            return self.leave_joint();
        }
        match transition {
            ConfChangeTransition::Auto if change.changes.len() == 1 => self.simple(&change.changes),
            ConfChangeTransition::Auto | ConfChangeTransition::JointImplicit => self.enter_joint(true, &change.changes),
            ConfChangeTransition::JointExplicit => self.enter_joint(false, &change.changes),
        }
    }

    /// Enters a joint configuration: the current voters become the outgoing ones, the changed voters the incoming
    /// ones.
    pub fn enter_joint(&self, auto_leave: bool, changes: &[ConfChangeSingle]) -> Result<Changed, ConfChangeError> {
        if self.config.voters.is_joint() {
            return Err(ConfChangeError::AlreadyJoint);
        }
        if self.config.voters.incoming.is_empty() {
            return Err(ConfChangeError::JointWithoutVoters);
        }
        let mut draft = self.draft();
        draft.config.voters.outgoing = draft.config.voters.incoming.clone();
        draft.apply(changes)?;
        draft.config.auto_leave = auto_leave;
        Ok(draft.checked())
    }

    /// Drops the outgoing voters. Those without another role are no longer members.
    pub fn leave_joint(&self) -> Result<Changed, ConfChangeError> {
        if !self.config.voters.is_joint() {
            return Err(ConfChangeError::NotJoint);
        }
        let mut draft = self.draft();
        let config = &mut draft.config;
        for id in std::mem::take(&mut config.learners_next) {
            config.learners.insert(id);
            if let Some(progress) = draft.progress.get_mut(&id) {
                progress.is_learner = true;
            }
        }
        config.voters.outgoing.clear();
        config.auto_leave = false;
        draft.progress.retain(|id, _| config.voters.incoming.contains(*id) || config.learners.contains(id));
        Ok(draft.checked())
    }

    /// Changes at most one voter and any number of learners.
    pub fn simple(&self, changes: &[ConfChangeSingle]) -> Result<Changed, ConfChangeError> {
        if self.config.voters.is_joint() {
            return Err(ConfChangeError::SimpleInJoint);
        }
        let mut draft = self.draft();
        draft.apply(changes)?;
        let (before, after) = (&self.config.voters.incoming, &draft.config.voters.incoming);
        let removed = before.iter().filter(|id| !after.contains(*id)).count();
        let added = after.iter().filter(|id| !before.contains(*id)).count();
        if removed + added > 1 {
            return Err(ConfChangeError::MoreThanOneVoter);
        }
        Ok(draft.checked())
    }

    fn draft(&self) -> Draft<'_> {
        Draft { config: self.config.clone(), progress: self.progress.clone(), changer: self }
    }
}

/// A configuration under construction.
struct Draft<'a> {
    config: Configuration,
    progress: ProgressMap,
    changer: &'a Changer<'a>,
}

impl Draft<'_> {
    fn apply(&mut self, changes: &[ConfChangeSingle]) -> Result<(), ConfChangeError> {
        for change in changes {
            let unknown = |_| ConfChangeError::UnknownType(change.change_type);
            let change_type = ConfChangeType::try_from(change.change_type).map_err(unknown)?;
            if change.node_id == NONE {
                // The ID 0 marks a change that the application has refused.
                continue;
            }
            match change_type {
                ConfChangeType::ConfChangeAddNode => self.make_voter(change.node_id),
                ConfChangeType::ConfChangeAddLearnerNode => self.make_learner(change.node_id),
                ConfChangeType::ConfChangeRemoveNode => self.remove(change.node_id),
                // An update is only relevant for the application.
                ConfChangeType::ConfChangeUpdateNode => {}
            }
        }
        if self.config.voters.incoming.is_empty() {
            return Err(ConfChangeError::NoVotersLeft);
        }
        Ok(())
    }

    fn make_voter(&mut self, id: u64) {
        self.config.learners.remove(&id);
        self.config.learners_next.remove(&id);
        self.config.voters.incoming.insert(id);
        self.member(id).is_learner = false;
    }

    fn make_learner(&mut self, id: u64) {
        if self.config.learners.contains(&id) || self.config.learners_next.contains(&id) {
            return;
        }
        self.config.voters.incoming.remove(id);
        if self.config.voters.outgoing.contains(id) {
            // It is still an outgoing voter, and a voter cannot be a learner.
            self.config.learners_next.insert(id);
            self.member(id);
        } else {
            self.config.learners.insert(id);
            self.member(id).is_learner = true;
        }
    }

    fn remove(&mut self, id: u64) {
        self.config.voters.incoming.remove(id);
        self.config.learners.remove(&id);
        self.config.learners_next.remove(&id);
        // An outgoing voter remains a member until the joint configuration is left.
        if !self.config.voters.outgoing.contains(id) {
            self.progress.remove(&id);
        }
    }

    fn member(&mut self, id: u64) -> &mut Progress {
        let changer = self.changer;
        self.progress.entry(id).or_insert_with(|| {
            let mut progress = Progress::new(changer.last_index.max(1), changer.inflights.clone(), false);
            // A new member has had no chance to respond yet, so the next quorum check must not count it as inactive.
            progress.recent_active = true;
            progress
        })
    }

    fn checked(self) -> Changed {
        assert_consistent(&self.config, &self.progress);
        (self.config, self.progress)
    }
}

/// Asserts the invariants of [`Configuration`], and that the progress of exactly its members is tracked.
fn assert_consistent(config: &Configuration, progress: &ProgressMap) {
    let voters = config.voters.ids();
    assert!(voters.is_disjoint(&config.learners), "a voter is a learner: {config}");
    let outgoing = |id: &u64| config.voters.outgoing.contains(*id);
    assert!(config.learners_next.iter().all(outgoing), "a next learner is not an outgoing voter: {config}");
    assert!(config.learners_next.is_disjoint(&config.learners), "a next learner is already a learner: {config}");
    assert!(config.voters.is_joint() || !config.auto_leave, "auto_leave without a joint configuration: {config}");
    assert!(
        voters.union(&config.learners).eq(progress.keys()),
        "tracked members differ from the configuration: {config}"
    );
    let marked = |(id, progress): (&u64, &Progress)| progress.is_learner == config.learners.contains(id);
    assert!(progress.iter().all(marked), "a learner is not marked as such: {config}");
}
