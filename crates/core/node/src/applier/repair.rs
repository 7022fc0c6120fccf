//! Replaces a damaged database while the member runs. Raft and the log take no part in it.
//!
//! The applier pauses, and gets a database that has at least the entries that it has applied. If it has more, because the
//! applier was stalled, the entries in between are replayed as after a restart.

use std::path::PathBuf;

use mvcc::EntryId;
use proto::raftpb::{ConfChange, ConfChangeType, ConfState};
use state::{ApplyResponse, StateOptions, V2Snapshot};
use wal::aside::Reason;

use super::commit::merge;
use super::{Applier, ApplierError, ApplierOutput, QueueItem, effects};
use crate::event::{AppliedConfChange, Event, Now};
use crate::repair::{RepairError, StagedDb};

#[derive(Default)]
pub(super) enum Repair {
    #[default]
    None,
    Paused,
    /// The database waits for a running job, or for the log.
    Staged(Box<StagedDb>, Reason),
    /// The repair was abandoned. The entries that have waited are applied next.
    Abandoned,
    /// The repair has ended. A success contains the directory of the old database, if that is kept.
    Ended(Result<Option<PathBuf>, RepairError>),
}

impl Repair {
    pub fn is_paused(&self) -> bool {
        matches!(self, Repair::Paused | Repair::Staged(..))
    }
}

impl Applier {
    /// The options to pass to [`StagedDb::catch_up`].
    pub(crate) fn state_options(&self) -> StateOptions {
        self.options.state.clone()
    }

    /// Applies no entry after the returned one, until [`Applier::repair_with`] or [`Applier::abandon_repair`]. These two take
    /// effect with [`Applier::wake`].
    pub(crate) fn pause_for_repair(&mut self) -> EntryId {
        self.repair = Repair::Paused;
        self.state.applied()
    }

    /// Raft must have committed the entries of `staged`. `reason` says why the old database is kept.
    pub(crate) fn repair_with(&mut self, staged: StagedDb, reason: Reason) {
        self.repair = Repair::Staged(Box::new(staged), reason);
    }

    pub(crate) fn abandon_repair(&mut self) {
        self.repair = Repair::Abandoned;
    }

    /// The result of [`Applier::repair_with`], once there is one: the directory of the old database, if it is kept.
    pub(crate) fn take_repair_result(&mut self) -> Option<Result<Option<PathBuf>, RepairError>> {
        match std::mem::take(&mut self.repair) {
            Repair::Ended(result) => return Some(result),
            other => self.repair = other,
        }
        None
    }

    pub(super) fn continue_repair(&mut self, out: ApplierOutput, now: Now) -> Result<ApplierOutput, ApplierError> {
        match self.repair {
            Repair::Staged(..) | Repair::Abandoned => Ok(merge(out, self.run(now)?)),
            Repair::None | Repair::Paused | Repair::Ended(_) => Ok(out),
        }
    }

    pub(super) fn install_repair(
        &mut self,
        batch: &mut effects::BatchResult,
        out: &mut ApplierOutput,
        now: Now,
    ) -> Result<(), ApplierError> {
        match &self.repair {
            Repair::Abandoned => self.repair = Repair::None,
            // A restart must find all entries of the database committed.
            Repair::Staged(staged, _) if !self.commits.is_durable(staged.index()) => {
                out.driver.push(Event::DurableCommitNeeded { index: staged.index() });
            }
            Repair::Staged(..) if !self.commits.is_running() => {
                let Repair::Staged(staged, reason) = std::mem::take(&mut self.repair) else { return Ok(()) };
                let kept = self.check_repair(&staged).and_then(|()| staged.keep_old(reason, now.unix_millis / 1000));
                if kept.is_ok() {
                    self.switch_to(&staged, batch, out, now)?;
                }
                self.repair = Repair::Ended(kept);
            }
            Repair::None | Repair::Paused | Repair::Staged(..) | Repair::Ended(_) => {}
        }
        Ok(())
    }

    /// Readers must never see an older state, so a snapshot from the leader that waits to be installed goes first.
    fn check_repair(&self, staged: &StagedDb) -> Result<(), RepairError> {
        let has_snapshot = self.queue.iter().any(|item| matches!(item, QueueItem::Install(_)));
        let (applied, consistent) = (self.state.applied().index, self.state.consistent().index);
        let fits = !has_snapshot && applied == consistent && staged.index() >= consistent;
        if fits { staged.check_last_commit() } else { Err(RepairError::NotContinued) }
    }

    fn switch_to(
        &mut self,
        staged: &StagedDb,
        batch: &mut effects::BatchResult,
        out: &mut ApplierOutput,
        now: Now,
    ) -> Result<(), ApplierError> {
        let EntryId { index, term } = self.state.applied();
        let old_conf = self.state.conf_state();
        let options = StateOptions {
            // The v2 tree is not in the database, so it is sound.
            v2_snapshot: Some(V2Snapshot { index, term, json: self.state.snapshot_json() }),
            snapshot_conf_state: Some(old_conf.clone()),
            ..self.state_options()
        };
        staged.replace_with(&staged.path()).map_err(|source| ApplierError::Install { path: staged.path(), source })?;
        let auth_revision = |state: &state::State| state.reader().view().auth().revision();
        let old_auth_revision = auth_revision(&self.state);
        self.state.replace(options)?;
        out.skipped_effects |= staged.index() > index || auth_revision(&self.state) != old_auth_revision;
        self.state_replaced(self.commits.snapshot_index(), batch, out, now);
        self.commits.request_snapshot_file();
        let own_id = self.options.state.member_id;
        batch.applied.conf_changes.extend(changes_between(&old_conf, &self.state.conf_state()).into_iter().map(
            |change| {
                let removed_self =
                    change.node_id == own_id && change.change_type() == ConfChangeType::ConfChangeRemoveNode;
                let outcome = Ok(ApplyResponse::Done);
                AppliedConfChange { index: staged.index(), ticket: 0, change: Some(change), outcome, removed_self }
            },
        ));
        Ok(())
    }
}

/// Replayed entries don't change a membership that comes from the database, so raft has to be told what they have done.
/// Additions come first, since a configuration always has a voter.
fn changes_between(old: &ConfState, new: &ConfState) -> Vec<ConfChange> {
    use ConfChangeType::{ConfChangeAddLearnerNode, ConfChangeAddNode, ConfChangeRemoveNode};
    let voters = new.voters.iter().filter(|id| !old.voters.contains(id)).map(|id| (ConfChangeAddNode, id));
    let learners = new.learners.iter().filter(|id| !old.learners.contains(id)).map(|id| (ConfChangeAddLearnerNode, id));
    let is_gone = |id: &&u64| !new.voters.contains(id) && !new.learners.contains(id);
    let removed = old.voters.iter().chain(&old.learners).filter(is_gone).map(|id| (ConfChangeRemoveNode, id));
    let change = |(kind, id): (ConfChangeType, &u64)| ConfChange {
        change_type: kind as i32,
        node_id: *id,
        ..ConfChange::default()
    };
    voters.chain(learners).chain(removed).map(change).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raft_learns_of_new_voters_and_learners_before_removals() {
        let conf = |voters: &[u64], learners: &[u64]| ConfState {
            voters: voters.into(),
            learners: learners.into(),
            ..ConfState::default()
        };
        let changes = changes_between(&conf(&[1, 2], &[3, 4, 5]), &conf(&[1, 3, 6], &[4, 7]));
        use ConfChangeType::{
            ConfChangeAddLearnerNode as Learner, ConfChangeAddNode as Voter, ConfChangeRemoveNode as Removal,
        };
        assert_eq!(
            Vec::from_iter(changes.iter().map(|change| (change.change_type(), change.node_id))),
            [(Voter, 3), (Voter, 6), (Learner, 7), (Removal, 2), (Removal, 5)]
        );
    }
}
