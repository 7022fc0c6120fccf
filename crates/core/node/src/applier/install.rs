//! Replaces the whole state with a received snapshot.
//!
//! Open views keep the old file, and existing readers return the new state. The unfinished sweep and the unsealed
//! changes of the old state are dropped. Delayed replies are released, and requested snapshots are made of the new
//! state. The node receives all leases and members again. Waiting proposals time out; waiting reads are released by
//! the new applied index.

use proto::raftpb::Snapshot;
use state::{V2Snapshot, Version};

use super::{Applier, ApplierError, ApplierOutput, effects};
use crate::event::{AppliedBatch, LeaseChange, Now};
use crate::replacement;

impl Applier {
    /// Returns false if it has to wait for a commit.
    pub(super) fn install(
        &mut self,
        snapshot: &Snapshot,
        batch: &mut effects::BatchResult,
        out: &mut ApplierOutput,
        now: Now,
    ) -> Result<bool, ApplierError> {
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        // Raft ignores a snapshot that is not after its commit index.
        let applied = self.applied_index();
        assert!(metadata.index > applied, "snapshot {} would replace the newer state at {applied}", metadata.index);
        assert!(!self.commits.is_running(), "snapshot {} would replace the file during a job", metadata.index);
        let received = self.options.snap_files.received_db(metadata.index);
        let (disk, dir) = (&self.options.state.disk, &self.options.dir);
        // A new member has nothing to lose.
        let doubt = self.options.claims.doubt().filter(|_| self.state.consistent().index > 0);
        let reason = replacement::reason_to_keep(disk, dir, self.state.image(), &received, doubt);
        let is_written = self.state.committed_entry().index >= self.state.consistent().index;
        if reason.is_some_and(|reason| !reason.is_precaution()) && !is_written && !self.is_stalled() {
            // The file that is kept must have all that the member has applied.
            self.commits.commit_soon_if(true);
            return Ok(false);
        }
        let snapshot_index = self.commits.snapshot_index();
        let log_stage = |stage: &str, snapshot_index: u64, applied: u64| {
            tracing::info!(
                "current-snapshot-index" = snapshot_index,
                "current-applied-index" = applied,
                "incoming-leader-snapshot-index" = metadata.index,
                "incoming-leader-snapshot-term" = metadata.term,
                "{stage} snapshot"
            );
        };
        log_stage("applying", snapshot_index, self.state.reader().view().applied_entry().index);
        let mut options = self.options.state.clone();
        options.v2_snapshot =
            Some(V2Snapshot { index: metadata.index, term: metadata.term, json: snapshot.data.clone() });
        options.snapshot_conf_state.clone_from(&metadata.conf_state);
        failpoint::hit!("applyBeforeOpenSnapshot");
        replacement::install_received(disk.as_ref(), dir, &received, reason, now.unix_millis / 1000)
            .map_err(|source| ApplierError::Install { path: received, source })?;
        self.state.replace(options)?;
        let readable = self.state.reader().view().applied_entry().index;
        assert_eq!(readable, metadata.index, "readers must see the installed snapshot");
        log_stage("applied", metadata.index, metadata.index);
        // The log after the snapshot is empty, so it contains no entry that is too new for a storage downgrade.
        self.newest_entry = Version::V3_0;
        self.newest_unsealed = Version::V3_0;
        out.skipped_effects = true;
        self.state_replaced(metadata.index, batch, out, now);
        Ok(true)
    }

    /// Drops what belonged to the old state. `snapshot_index` is that of the newest snapshot in the log.
    pub(super) fn state_replaced(
        &mut self,
        snapshot_index: u64,
        batch: &mut effects::BatchResult,
        out: &mut ApplierOutput,
        now: Now,
    ) {
        out.installed = true;
        self.observer.replaced();
        self.delayed_replies.release_all(&mut batch.replies);
        self.commits.replaced(snapshot_index, &mut batch.replies);
        self.hashing = None;
        self.asked = Default::default();
        self.forget_damage(out);
        self.options.claims.forget_doubt();
        self.sweeps.due = Some(now.monotonic);
        self.migrate_at = now.monotonic;
        batch.members_changed = true;
        // Conf changes and requests of this batch still get their responses. Its other effects are discarded.
        let AppliedBatch { tickets, conf_changes, .. } = std::mem::take(&mut batch.applied);
        let leases = lease_changes(&self.state.reader().view());
        batch.applied =
            AppliedBatch { snapshot_installed: true, tickets, conf_changes, leases, ..AppliedBatch::default() };
    }
}

/// All leases, as changes for a node that knows none.
pub(super) fn lease_changes(view: &state::StateView) -> Vec<LeaseChange> {
    let granted = |lease: &state::lease::Lease| LeaseChange::Granted { id: lease.id, ttl_secs: lease.ttl_secs };
    let checkpointed = |lease: &state::lease::Lease| {
        (lease.remaining_secs > 0)
            .then_some(LeaseChange::Checkpointed { id: lease.id, remaining_secs: lease.remaining_secs })
    };
    view.leases().iter().flat_map(|lease| std::iter::once(granted(lease)).chain(checkpointed(lease))).collect()
}
