//! The write half of the store.

mod compact;
mod damage;
mod digest;
mod dropped;
pub(crate) mod index_file;
mod load;
mod offline;
mod options;
pub(crate) mod rebuild;
mod txn;

use std::sync::Arc;

use bolt::{ShrinkProgress, Shrinker};
use bytes::Bytes;

use crate::backend::file_view::FileView;
use crate::backend::{Bucket, CommitJob, Committed, MetaKey, ShrinkJob, Shrunk, SnapshotSource};
use crate::error::Result;
use crate::event::{Event, EventBatch};
use crate::store::compact::Sweeper;
use crate::store::digest::Note;
use crate::store::index_file::{IndexFile, SealedIndex};
use crate::view::{Image, Reader, View};

pub use compact::{SweepProgress, SweepStage};
pub use damage::salvage::{DamagedFile, LOST_VALUE, LoggedPut, Salvaged};
pub use digest::RecordDigest;
pub use offline::OfflineEdit;
pub use options::{EntryId, INDEX_CHANGES_MIN_DEFAULT, Options, PendingWrites};
pub use txn::{PutResult, Txn};

/// The write half of the keyspace and the database under it.
///
/// Its owner applies entries with [`Store::begin`], makes them visible with [`Store::publish`], and writes them to the
/// file with [`Store::seal`] and [`Store::committed`]. It may sweep, migrate and shrink between entries.
pub struct Store {
    db: bolt::Db,
    index_file: Option<Arc<IndexFile>>,
    has_loaded_index: bool,
    note: Note,
    is_commit_requested: bool,
    options: Options,
    /// The newest state. At an entry boundary except during a transaction.
    image: Image,
    /// The last sealed entry.
    sealed: EntryId,
    reader: Reader,
    /// Events of applied entries that are not published yet.
    events: Vec<Event>,
    /// Whether entries were applied since the last publish.
    unpublished: bool,
    sweeper: Sweeper,
    /// Undo steps of the current transaction. A field only to reuse its allocation.
    undo: Vec<txn::Undo>,
    lease_attachments: Vec<(Bytes, i64)>,
    /// `None` while a shrink job has it.
    shrinker: Option<Box<Shrinker>>,
}

impl Store {
    /// The last applied entry: consistent index and its term.
    pub fn applied(&self) -> EntryId {
        self.image.applied
    }

    /// The last entry in the file.
    pub fn committed_entry(&self) -> EntryId {
        self.image.layers.file.last()
    }

    /// Whether the start has taken the key index from its file, and so has not read the database.
    pub fn has_loaded_index(&self) -> bool {
        self.has_loaded_index
    }

    /// The newest state, including unpublished entries.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The keys whose newest record had a lease when the store was opened, with that lease, in key order. Empty after
    /// the first call.
    pub fn take_lease_attachments(&mut self) -> Vec<(Bytes, i64)> {
        std::mem::take(&mut self.lease_attachments)
    }

    /// Begins the transaction of an entry. Its index must be greater than that of [`Store::applied`].
    pub fn begin(&mut self, entry: EntryId) -> Txn<'_> {
        assert!(self.options.loads_keys, "entry {entry:?} would find no keys");
        let applied = self.image.applied;
        assert!(entry.index > applied.index, "entry {entry:?} must be after the applied entry {applied:?}");
        Txn::new(self, entry)
    }

    /// Makes all applied entries visible to readers. Returns the events since the last call, or `None` if there are
    /// none. Call it after a sweep or a commit too, so that readers release old data.
    pub fn publish(&mut self) -> Option<Arc<EventBatch>> {
        let view = View::new(self.image.clone());
        if let Some(last) = self.events.last() {
            let (last, readable) = (last.revision.main, view.revision());
            assert!(last <= readable, "an event of revision {last} would be published with revision {readable}");
        }
        failpoint::hit!("beforeWritebackBuf");
        self.reader.publish(view.clone());
        failpoint::hit!("afterWritebackBuf");
        self.unpublished = false;
        let events = std::mem::take(&mut self.events);
        (!events.is_empty()).then(|| Arc::new(EventBatch { events, view }))
    }

    /// Returns views of the last published state.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Statistics about changes that are not in the file yet.
    pub fn pending(&self) -> PendingWrites {
        let bytes = self.image.layers.overlay_bytes();
        PendingWrites {
            changes: self.image.layers.live.changes(),
            entries: self.image.applied.index.saturating_sub(self.sealed.index),
            bytes,
            jobs: self.image.layers.frozen.len(),
            full: bytes > self.options.overlay_bytes_max,
        }
    }

    /// Whether the unsealed changes concern only keys and leases, and not members, users, alarms, versions or compactions.
    pub fn has_only_data_changes(&self) -> bool {
        let is_unchanged = |bucket| self.image.layers.live.table(bucket).is_empty();
        Bucket::ALL.into_iter().all(|bucket| bucket == Bucket::Lease || is_unchanged(bucket))
    }

    /// Freezes the live overlay and returns the job that commits it. Returns `None` if there are no changes, if
    /// [`Options::frozen_max`] jobs are running, or if the last applied entry is above `durable_commit`, the commit
    /// index of the last durable hard state.
    pub fn seal(&mut self, durable_commit: u64) -> Option<CommitJob> {
        let applied = self.image.applied;
        let layers = &mut self.image.layers;
        let is_clean = applied == self.sealed && layers.live.changes() == 0 && !self.is_commit_requested;
        if is_clean
            || self.options.read_only
            || layers.frozen.len() >= self.options.frozen_max
            || applied.index > durable_commit
        {
            return None;
        }
        let mut overlay = std::mem::take(&mut layers.live);
        let mut number = |key: MetaKey, number: u64| {
            let value = Bytes::copy_from_slice(&number.to_be_bytes());
            overlay.set(Bucket::Meta, Bytes::from_static(key.bytes()), Some(value));
        };
        failpoint::hit!("commitBeforePreCommitHook");
        // zero means "absent" and is never written
        if applied.index != 0 {
            number(MetaKey::ConsistentIndex, applied.index);
        }
        if applied.term != 0 && self.options.write_term {
            number(MetaKey::Term, applied.term);
        }
        failpoint::hit!("commitAfterPreCommitHook");
        let overlay = Arc::new(overlay);
        layers.frozen = layers.frozen.iter().chain([&overlay]).cloned().collect();
        self.sealed = applied;
        self.is_commit_requested = false;
        let index = self.index_file.as_ref().filter(|file| file.wants_index());
        let index =
            index.map(|_| SealedIndex { index: self.image.index.clone(), revision: self.image.revision, leases: None });
        Some(CommitJob::new(
            self.db.clone(),
            overlay,
            applied,
            self.note.encode(applied),
            self.index_file.clone(),
            index,
        ))
    }

    /// Takes the result of the oldest running job.
    pub fn committed(&mut self, committed: Committed) {
        let frozen = &self.image.layers.frozen;
        let is_oldest = frozen.first().is_some_and(|oldest| Arc::ptr_eq(oldest, &committed.overlay));
        assert!(is_oldest, "commits must be taken in the order in which they were sealed");
        self.image.layers.frozen = frozen.iter().skip(1).cloned().collect();
        self.rebase(committed.file);
    }

    /// Switches to a newer commit of the file with the same content.
    fn rebase(&mut self, file: FileView) {
        self.image.layers.file = file;
        // Readers switch at once, so that the pages of the old commit become free.
        self.republish();
    }

    /// Publishes a change that belongs to no entry. Readers must not see unpublished entries, so it may have to wait for them.
    fn republish(&mut self) {
        if !self.unpublished {
            self.reader.publish(View::new(self.image.clone()));
        }
    }

    /// The file, if it holds everything up to [`Store::applied`]. Otherwise seal and run a commit, and use its result.
    pub fn snapshot(&self) -> Option<SnapshotSource> {
        let layers = &self.image.layers;
        let is_whole = layers.frozen.is_empty() && layers.live.changes() == 0 && self.sealed == self.image.applied;
        is_whole.then(|| SnapshotSource::new(layers.file.clone(), self.sealed))
    }

    /// Whether compactions wait to be swept.
    pub fn is_sweeping(&self) -> bool {
        !self.sweeper.is_idle()
    }

    /// Whether no compaction up to this revision waits to be swept.
    pub fn has_swept(&self, revision: i64) -> bool {
        self.sweeper.is_idle() || self.sweeper.finished >= Some(revision)
    }

    /// What the next slice of a sweep works on.
    pub fn next_sweep_stage(&self) -> SweepStage {
        self.sweeper.next()
    }

    /// Records swept since the store was opened.
    pub fn swept_records(&self) -> u64 {
        self.sweeper.records
    }

    /// Sets the key `storageVersion`, or removes it.
    pub fn migrate_storage(&mut self, version: Option<&str>) {
        let key = Bytes::from_static(MetaKey::StorageVersion.bytes());
        let value = version.map(|version| Bytes::copy_from_slice(version.as_bytes()));
        self.image.layers.live.set(Bucket::Meta, key, value);
    }

    /// One step of a defragmentation, which covers what the commits before its first step have deleted. Run the job like a
    /// commit job, and pass its result to [`Store::shrunk`], both in order with the commits. `None` while another step is
    /// running.
    pub fn shrink_step(&mut self, pages_max: u64) -> Option<ShrinkJob> {
        let shrinker = self.shrinker.take_if(|_| !self.options.read_only)?;
        Some(ShrinkJob::new(self.db.clone(), pages_max, shrinker))
    }

    /// Takes the result of a shrink job.
    pub fn shrunk(&mut self, shrunk: Shrunk) -> ShrinkProgress {
        assert!(self.shrinker.is_none(), "a result has arrived, but no shrink job is running");
        let shrinker = if shrunk.progress == ShrinkProgress::Done { Box::default() } else { shrunk.shrinker };
        self.image.borrowed_bytes = shrinker.borrowed_bytes();
        self.shrinker = Some(shrinker);
        self.rebase(shrunk.file);
        shrunk.progress
    }

    /// Gives up the defragmentation, so that the next step begins a new one. No step may be running.
    pub fn abandon_shrinking(&mut self) {
        self.shrinker = Some(Box::default());
        self.image.borrowed_bytes = 0;
    }

    /// Edits for the offline tools. Not for a store that serves requests.
    pub fn offline(&mut self) -> OfflineEdit<'_> {
        OfflineEdit::new(self)
    }

    /// Statistics of the file.
    pub fn stats(&self) -> bolt::Stats {
        self.db.stats()
    }

    /// Checks the structure of the whole file.
    pub fn check(&self) -> Result<bolt::Report> {
        Ok(self.db.check()?)
    }
}

#[cfg(test)]
mod tests;
