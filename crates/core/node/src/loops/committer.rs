//! The committer's step: work that blocks, for which the applier must not wait.

use mvcc::OnPhase;
use state::auth::password::HashJob;

use super::ApplierMessage;
use crate::{ApplierError, ApplierOutput, CommitJob};

/// An item of the committer's queue.
pub enum Job {
    Commit(CommitJob),
    Hash(HashJob),
}

impl Job {
    /// Takes the jobs out of an output, in the order in which they must run.
    pub fn take_from(output: &mut ApplierOutput) -> impl Iterator<Item = Job> + use<> {
        output.job.take().map(Job::Commit).into_iter().chain(output.hash.take().map(Job::Hash))
    }

    /// Returns the message for the applier. After an error the member must stop.
    pub fn run(self, on_phase: OnPhase<'_>) -> Result<ApplierMessage, ApplierError> {
        Ok(match self {
            Job::Commit(job) => ApplierMessage::Committed(job.run_with_phases(on_phase)?),
            Job::Hash(job) => ApplierMessage::Hashed { index: job.index, hash: job.run() },
        })
    }
}
