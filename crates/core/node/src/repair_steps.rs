//! The order in which a running member is repaired. It serves and votes meanwhile, and its applier pauses only for the last
//! entries.
//!
//! Each [`Step`] says where it must run, and returns the next one. The caller provides the threads, the transfer and the
//! timeouts. It begins with [`begin`], and calls [`end`] after [`Step::Done`], after an error, or when it gives up.

use std::path::PathBuf;

use disk::Disk;
use mvcc::EntryId;
use proto::quoratepb::IntegrityFacts;
use state::StateOptions;
use wal::MemberDir;
use wal::aside::Reason;

use crate::repair::{CatchUp, RepairError, StagedDb, reason_to_keep};
use crate::{Applier, Status};

/// What a repair needs next.
pub enum Step {
    OnApplier(ApplierStep),
    Fetch(Fetch),
    AwaitLog(AwaitLog),
    OnDisk(DiskStep),
    /// The last step at which the caller may give up.
    Install(Install),
    AwaitResult(AwaitResult),
    Done {
        /// The last entry of the new database.
        index: u64,
        /// The directory of the old database, if it is kept.
        kept: Option<PathBuf>,
    },
}

/// The applier pauses once the new database lacks at most `paused_entries_max` entries, or has not come closer.
pub fn begin(
    disk: &dyn Disk,
    dir: &MemberDir,
    own: &IntegrityFacts,
    paused_entries_max: u64,
) -> Result<Step, RepairError> {
    let reason = reason_to_keep(disk, dir, integrity::may_differ(own))?;
    Ok(Plan { reason, paused_entries_max }.on_applier(ApplierWork::HoldLog))
}

/// Lets the applier go on as usual. Takes effect with [`Applier::wake`].
pub fn end(applier: &mut Applier, has_failed: bool) {
    applier.hold_snapshot_files(false);
    if has_failed {
        applier.abandon_repair();
    }
}

/// What is fixed at the beginning.
#[derive(Clone, Copy)]
struct Plan {
    /// Why the old database is kept.
    reason: Reason,
    paused_entries_max: u64,
}

impl Plan {
    fn on_applier(self, work: ApplierWork) -> Step {
        Step::OnApplier(ApplierStep { plan: self, work })
    }

    fn on_disk(self, work: DiskWork) -> Step {
        Step::OnDisk(DiskStep { plan: self, work })
    }
}

/// A short call of the applier.
pub struct ApplierStep {
    plan: Plan,
    work: ApplierWork,
}

enum ApplierWork {
    HoldLog,
    ReadOptions(Box<StagedDb>),
    Pause(Box<CatchUp>),
}

impl ApplierStep {
    pub fn run(self, applier: &mut Applier) -> Step {
        let ApplierStep { plan, work } = self;
        match work {
            // The log must keep the entries that are applied during the transfer.
            ApplierWork::HoldLog => Step::Fetch(Fetch { plan, index_min: applier.hold_snapshot_files(true) }),
            ApplierWork::ReadOptions(staged) => plan.on_disk(DiskWork::Open(staged, Box::new(applier.state_options()))),
            ApplierWork::Pause(catch_up) => plan.on_disk(DiskWork::Finish(catch_up, applier.pause_for_repair())),
        }
    }
}

/// The caller fetches the donor's database, and stages it.
pub struct Fetch {
    plan: Plan,
    index_min: u64,
}

impl Fetch {
    /// The database must have at least the entries up to this one.
    pub fn index_min(&self) -> u64 {
        self.index_min
    }

    pub fn finish(self, staged: StagedDb) -> Step {
        Step::AwaitLog(AwaitLog { plan: self.plan, staged: Box::new(staged) })
    }
}

/// The member must commit the entries that the donor had. Unless its applier is stalled, it also applies them itself, so
/// that their clients get responses.
pub struct AwaitLog {
    plan: Plan,
    staged: Box<StagedDb>,
}

impl AwaitLog {
    pub fn staged(&self) -> &StagedDb {
        &self.staged
    }

    /// Returns the same step while the member is behind.
    pub fn poll(self, status: &Status, is_stalled: bool) -> Step {
        let index = self.staged.index();
        if status.committed >= index && (status.applied >= index || is_stalled) {
            self.plan.on_applier(ApplierWork::ReadOptions(self.staged))
        } else {
            Step::AwaitLog(self)
        }
    }
}

/// Work on the new database. It blocks on the disk, and runs on any thread but the applier's.
pub struct DiskStep {
    plan: Plan,
    work: DiskWork,
}

enum DiskWork {
    Open(Box<StagedDb>, Box<StateOptions>),
    /// `last_lag` is the number of entries that the new database has lacked at the previous step.
    Follow {
        catch_up: Box<CatchUp>,
        last_lag: u64,
    },
    /// The applier has paused after this entry.
    Finish(Box<CatchUp>, EntryId),
}

impl DiskStep {
    /// `applied` is the last entry that the member has applied by now.
    pub fn run(self, applied: EntryId) -> Result<Step, RepairError> {
        let DiskStep { plan, work } = self;
        match work {
            DiskWork::Open(staged, options) => {
                let catch_up = Box::new(staged.catch_up(*options)?);
                Ok(plan.on_disk(DiskWork::Follow { catch_up, last_lag: u64::MAX }))
            }
            DiskWork::Follow { mut catch_up, last_lag } => {
                let lag = applied.index.saturating_sub(catch_up.index());
                if lag <= plan.paused_entries_max || lag >= last_lag {
                    return Ok(plan.on_applier(ApplierWork::Pause(catch_up)));
                }
                catch_up.advance(applied)?;
                Ok(plan.on_disk(DiskWork::Follow { catch_up, last_lag: lag }))
            }
            DiskWork::Finish(mut catch_up, paused_after) => {
                catch_up.advance(paused_after)?;
                Ok(Step::Install(Install { reason: plan.reason, staged: Box::new(catch_up.finish()?) }))
            }
        }
    }
}

/// The paused applier gets the new database.
pub struct Install {
    reason: Reason,
    staged: Box<StagedDb>,
}

impl Install {
    pub fn staged(&self) -> &StagedDb {
        &self.staged
    }

    /// Takes effect with [`Applier::wake`].
    pub fn run(self, applier: &mut Applier) -> Step {
        let index = self.staged.index();
        applier.repair_with(*self.staged, self.reason);
        Step::AwaitResult(AwaitResult { index })
    }
}

/// The applier installs the new database once its own commit has ended, and the log is durable.
#[derive(Clone, Copy)]
pub struct AwaitResult {
    index: u64,
}

impl AwaitResult {
    /// Returns the same step while the applier has no result.
    pub fn poll(self, applier: &mut Applier) -> Result<Step, RepairError> {
        match applier.take_repair_result() {
            Some(result) => Ok(Step::Done { index: self.index, kept: result? }),
            None => Ok(Step::AwaitResult(self)),
        }
    }
}
