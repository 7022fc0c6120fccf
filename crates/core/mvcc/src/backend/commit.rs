//! The commit of a frozen overlay to the file.

use std::sync::Arc;

use bolt::{Db, OnPhase};
use bytes::Bytes;

use crate::backend::file_view::FileView;
use crate::backend::overlay::Overlay;
use crate::backend::schema::Bucket;
use crate::backend::source::SnapshotSource;
use crate::error::Result;
use crate::store::EntryId;
use crate::store::index_file::{IndexFile, SealedIndex};

/// Fill percentage of the `key` bucket, whose keys only grow. The same as in etcd.
const KEY_FILL_PERCENT: u8 = 90;

/// Lists the keys that have a lease, with that lease.
pub type LeasedKeys = Box<dyn FnOnce() -> Vec<(Bytes, i64)> + Send>;

/// Writes a frozen overlay to the bolt file in one transaction, together with the consistent index and term of the
/// overlay's last entry. Run jobs one at a time, in the order in which [`crate::Store::seal`] returned them, and pass
/// each result to [`crate::Store::committed`] in the same order.
///
/// Invariant: a job exists only if a hard state with commit >= the index of [`CommitJob::last`] is durable.
pub struct CommitJob {
    db: Db,
    overlay: Arc<Overlay>,
    last: EntryId,
    /// Stored with the checksums.
    note: Bytes,
    index_file: Option<Arc<IndexFile>>,
    index: Option<Box<SealedIndex>>,
}

impl CommitJob {
    pub(crate) fn new(
        db: Db,
        overlay: Arc<Overlay>,
        last: EntryId,
        note: Bytes,
        index_file: Option<Arc<IndexFile>>,
        index: Option<SealedIndex>,
    ) -> CommitJob {
        CommitJob { db, overlay, last, note, index_file, index: index.map(Box::new) }
    }

    /// Only a job that knows the leases as of its last entry can begin a new key index file.
    pub fn with_leases(mut self, leases: impl FnOnce() -> LeasedKeys) -> CommitJob {
        if let Some(index) = &mut self.index {
            index.leases = Some(leases());
        }
        self
    }

    /// The last entry that the job writes.
    pub fn last(&self) -> EntryId {
        self.last
    }

    /// Writes and syncs. Blocks on the disk. The store must not be used after a failure; the log still holds all
    /// entries.
    pub fn run(self) -> Result<Committed> {
        self.run_with_phases(&mut |_| {})
    }

    /// Like [`CommitJob::run`], and reports how long each part of the commit takes.
    pub fn run_with_phases(self, on_phase: OnPhase<'_>) -> Result<Committed> {
        let mut tx = self.db.write()?;
        tx.set_note(self.note);
        let key_bucket = Bucket::Key.name().as_bytes();
        tx.set_fill_percent(key_bucket, KEY_FILL_PERCENT)?;
        tx.set_ascending(key_bucket);
        if let Some((leaf, remaining)) = self.overlay.stand_in() {
            tx.stand_in_for(leaf, remaining)?;
        }
        tx.apply_sorted(key_bucket, key_changes(&self.overlay))?;
        for bucket in Bucket::ALL.into_iter().filter(|bucket| *bucket != Bucket::Key) {
            let table = self.overlay.table(bucket);
            if !table.is_empty() {
                let changes = table.iter().map(|(key, value)| (key.clone(), value.clone()));
                tx.apply_sorted(bucket.name().as_bytes(), changes)?;
            }
        }
        failpoint::hit!(
            "compactBeforeCommitScheduledCompact",
            if self.overlay.table(Bucket::Meta).contains_key(crate::backend::MetaKey::ScheduledCompact.bytes())
        );
        failpoint::hit!("compactBeforeCommitBatch", if !self.overlay.swept().is_empty());
        failpoint::fail!("beforeCommit", |text| crate::Error::from(bolt::Error::Io {
            action: "commit",
            source: Arc::new(std::io::Error::other(text))
        }));
        self.index_file.iter().for_each(|file| file.prepare(self.overlay.clone()));
        tx.commit_with_phases(on_phase)?;
        failpoint::hit!("afterCommit");
        failpoint::hit!("compactAfterCommitBatch", if !self.overlay.swept().is_empty());
        failpoint::hit!(
            "compactAfterCommitScheduledCompact",
            if self.overlay.table(Bucket::Meta).contains_key(crate::backend::MetaKey::ScheduledCompact.bytes())
        );
        if let Some(file) = self.index_file {
            file.advance(&self.db, self.index.map(|index| *index), false);
        }
        Ok(Committed { overlay: self.overlay, file: FileView::pin(&self.db)?, last: self.last })
    }
}

/// Swept and new records. A record that is both was swept before it reached the file, so it is never written.
fn key_changes(overlay: &Overlay) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
    let new = overlay.records().iter().filter(|(key, _)| !overlay.swept().contains(*key));
    let changes = Vec::from_iter(
        overlay.swept().iter().map(|key| (key, None)).chain(new.map(|(key, value)| (*key, Some(value)))),
    );
    // All keys share one allocation.
    let mut keys = Vec::new();
    changes.iter().for_each(|(key, _)| keys.extend_from_slice(key.to_bytes().as_slice()));
    let mut keys = Bytes::from(keys);
    changes.into_iter().map(move |(key, value)| (keys.split_to(key.to_bytes().as_slice().len()), value.cloned()))
}

/// The result of a [`CommitJob`]. Pins the new commit.
pub struct Committed {
    pub(crate) overlay: Arc<Overlay>,
    pub(crate) file: FileView,
    last: EntryId,
}

impl Committed {
    /// The last entry in the file.
    pub fn last(&self) -> EntryId {
        self.last
    }

    /// The file as of this commit, for a snapshot that covers the entries up to [`Committed::last`].
    pub fn snapshot(&self) -> SnapshotSource {
        SnapshotSource::new(self.file.clone(), self.last)
    }
}
