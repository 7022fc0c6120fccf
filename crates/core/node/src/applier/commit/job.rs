//! Jobs on the backend file, which can run on any thread.

use std::path::PathBuf;
use std::sync::Arc;

use disk::Disk;
use mvcc::OnPhase;
use proto::raftpb::Snapshot;
use wal::SnapFiles;

use crate::applier::ApplierError;

/// A job on the backend file. Can run on any thread.
pub struct CommitJob(pub(super) JobKind);

pub(super) enum JobKind {
    Commit {
        /// `None` if the file already contains everything.
        commit: Option<mvcc::CommitJob>,
        snap: Option<(Arc<SnapFiles>, Snapshot)>,
    },
    Shrink {
        job: mvcc::ShrinkJob,
        disk: Arc<dyn Disk>,
        path: PathBuf,
    },
}

/// The result of a [`CommitJob`].
pub struct CommitResult(pub(super) ResultKind);

pub(super) enum ResultKind {
    Committed {
        committed: Option<mvcc::Committed>,
        /// Whether the directory for the snapshot file has vanished. The member keeps running, since its open files may
        /// be the last copy of its data.
        lacks_snapshot_file: bool,
    },
    Shrunk(mvcc::Shrunk),
    /// The job has found a damaged page.
    Damaged(mvcc::Error),
}

impl CommitJob {
    /// Whether the job writes changes. Other jobs shrink the file or only write a snapshot file.
    pub fn is_commit(&self) -> bool {
        matches!(self.0, JobKind::Commit { commit: Some(_), .. })
    }

    /// Commits, and then writes the snapshot file that depends on the commit. Blocks on the disk. The member must stop
    /// after a failure.
    pub fn run(self) -> Result<CommitResult, ApplierError> {
        self.run_with_phases(&mut |_| {})
    }

    /// Like [`CommitJob::run`], and reports how long each part takes.
    pub fn run_with_phases(self, on_phase: OnPhase<'_>) -> Result<CommitResult, ApplierError> {
        match self.try_run(on_phase) {
            Err(ApplierError::Backend(error)) if error.is_damage() => Ok(CommitResult(ResultKind::Damaged(error))),
            outcome => outcome,
        }
    }

    fn try_run(self, on_phase: OnPhase<'_>) -> Result<CommitResult, ApplierError> {
        match self.0 {
            JobKind::Commit { commit, snap } => {
                let committed = commit.map(|job| job.run_with_phases(on_phase)).transpose()?;
                let lacks_snapshot_file = match snap.map(|(files, snapshot)| files.save(&snapshot)) {
                    Some(Err(error)) if !error.is_gone() => return Err(error.into()),
                    saved => matches!(saved, Some(Err(_))),
                };
                Ok(CommitResult(ResultKind::Committed { committed, lacks_snapshot_file }))
            }
            JobKind::Shrink { job, disk, path } => {
                Ok(CommitResult(ResultKind::Shrunk(job.run(disk.free_bytes(&path))?)))
            }
        }
    }
}
