//! What the applier does about a damaged database.
//!
//! Sweeps and shrinking can wait, so damage only aborts them. An entry whose effect depends on damaged data can be
//! neither applied nor skipped, and neither can a commit. The applier then *stalls*: it applies and commits nothing
//! more, while the member goes on voting and appending. It goes on when its database has been replaced.

use std::time::Duration;

use proto::errors::ClientError;

use super::{Applier, ApplierError, ApplierOutput, QueueItem, SnapshotTo};
use crate::event::Event;

#[derive(Default)]
pub(super) struct Damage {
    /// The first failure that damage has caused here.
    failure: Option<String>,
    is_stalled: bool,
}

impl Applier {
    /// The error with which damage has made the applier's work fail, if any.
    pub fn damage(&self) -> Option<&str> {
        self.damage.failure.as_deref()
    }

    pub fn is_stalled(&self) -> bool {
        self.damage.is_stalled
    }

    pub fn is_verified_and_undamaged(&self) -> bool {
        self.state.store().is_verified() && self.damage.failure.is_none() && self.state.image().damage().is_none()
    }

    /// See [`wal::MemberDir::precautions`].
    pub fn precautions(&self) -> Vec<wal::aside::Kept> {
        self.options.dir.precautions(self.options.state.disk.as_ref())
    }

    /// See [`mvcc::Store::set_verified`]. Like the next two functions, it takes effect with [`Applier::wake`].
    pub fn set_verified(&mut self) {
        self.state.store_mut().set_verified();
        self.commits.commit_soon_if(true);
    }

    /// Requests a commit, which replaces a damaged meta page or file of checksums, and perhaps a snapshot file.
    pub fn renew_files(&mut self, with_snapshot_file: bool) {
        self.state.store_mut().request_commit();
        if with_snapshot_file {
            self.commits.request_snapshot_file();
        }
        self.commits.commit_soon_if(true);
    }

    /// While snapshot files are held back, the log keeps all entries after the returned index.
    pub fn hold_snapshot_files(&mut self, are_held: bool) -> u64 {
        self.commits.are_snapshot_files_held = are_held;
        self.state.consistent().index
    }

    pub(super) fn note_damage(&mut self, failure: &dyn std::error::Error) {
        self.damage.failure.get_or_insert_with(|| failure.to_string());
    }

    /// Whether shrinking should wait, because it could run into the same damage again and again.
    pub(super) fn avoids_maintenance(&self) -> bool {
        self.damage.failure.is_some() || self.state.image().damage().is_some_and(|damage| !damage.is_corrected)
    }

    pub(super) fn stall(&mut self, failure: &dyn std::error::Error, out: &mut ApplierOutput) {
        self.note_damage(failure);
        self.damage.is_stalled = true;
        out.driver.push(Event::Stalled(true));
        let last_snapshot = self.queue.iter().rposition(|item| matches!(item, QueueItem::Install(_)));
        self.queue.drain(..last_snapshot.unwrap_or(0));
    }

    /// Entries that can't be applied must not hold up the snapshot that includes them.
    pub(super) fn drop_stalled_entries(&mut self) {
        if self.is_stalled() {
            self.queue.clear();
        }
    }

    /// Called when the database has been replaced.
    pub(super) fn forget_damage(&mut self, out: &mut ApplierOutput) {
        if std::mem::take(&mut self.damage).is_stalled {
            out.driver.push(Event::Stalled(false));
        }
    }

    /// A sweep fails at damage that its compaction does not drop. A later one may drop it, and that ends the failure.
    pub(super) fn sweep_unless_damaged(&mut self, now: Duration) -> Result<(), ApplierError> {
        if self.is_stalled() {
            self.sweeps.due = None;
            return Ok(());
        }
        let was_sweeping = self.state.store().is_sweeping();
        match self.sweep(now) {
            Err(ApplierError::State(error)) if error.is_damage() => {
                self.note_damage(&error);
                self.sweeps.due = self.state.store().is_sweeping().then_some(now);
            }
            Err(error) => return Err(error),
            Ok(()) if was_sweeping && !self.state.store().is_sweeping() && self.state.image().damage().is_none() => {
                self.damage.failure = None;
            }
            Ok(()) => self.commits.commit_soon_if(self.state.store().sweep_awaits_commit()),
        }
        Ok(())
    }

    /// Fails the requests that wait for a commit.
    pub(super) fn refuse_commits(&mut self, out: &mut ApplierOutput) {
        let (snapshots, mut tickets) = self.commits.take_requests();
        for to in snapshots {
            match to {
                SnapshotTo::Client(ticket) | SnapshotTo::Repair(ticket, _) => tickets.push(ticket),
                SnapshotTo::Peer(message) => out.driver.push(Event::SnapshotReport { peer: message.to, failed: true }),
            }
        }
        out.replies.extend(tickets.into_iter().map(|ticket| (ticket, Err(ClientError::Damaged.into()))));
    }
}
