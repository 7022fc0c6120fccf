//! The owner of the log. Writes [`LogBatch`]es, with one sync for many of them.

use proto::raftpb::HardState;
use proto::walpb;
use wal::{CommitMark, SnapFiles, Wal, WalError};

use crate::action::{LogBatch, SnapshotRecord};
use crate::event::Persisted;

/// The commit mark is written once for about each sector of the log, which is the least that a disk loses.
const UNMARKED_BYTES_MAX: u64 = 512;

/// The log could not be written. The member must stop, because it is unknown what a failed sync has lost.
#[derive(Debug, thiserror::Error)]
#[error("failed to write the log: {0}")]
pub struct LogError(#[from] pub WalError);

/// Owns the log. [`crate::loops::LogLoop`] drives it.
///
/// Writes a received snapshot before its record, the record before the entries and hard state of its batch, and
/// entries before the hard state. Confirms a batch only after all of it is durable. The exception is a hard state that
/// only advances the commit index, for which nothing waits: its batch is confirmed with the old durable commit index.
pub struct LogWriter {
    wal: Wal,
    snap_files: SnapFiles,
    mark: CommitMark,
    /// The last segment that the commit mark lists.
    marked_segment: u64,
    /// The bytes that were synced since the commit mark was written.
    unmarked_bytes: u64,
    /// The last appended and the last confirmed batch.
    appended_seq: u64,
    acknowledged_seq: u64,
    must_sync: bool,
    must_record_commit: bool,
    durable_commit: u64,
    /// Segments before this index can be removed after its record is durable.
    release: Option<u64>,
    /// Databases received with snapshots before this index are obsolete, because the applied index is higher. (The
    /// record of a received snapshot does not imply that: an earlier one may still wait to be installed.)
    release_dbs: Option<u64>,
    segment_bytes: u64,
    /// Only for tests and `--unsafe-no-fsync`: leaves durability to the operating system.
    skip_sync: bool,
}

impl LogWriter {
    pub fn new(
        wal: Wal,
        snap_files: SnapFiles,
        mark: CommitMark,
        durable_commit: u64,
        segment_bytes: u64,
        skip_sync: bool,
    ) -> Self {
        Self {
            marked_segment: wal.sequence(),
            wal,
            snap_files,
            mark,
            unmarked_bytes: 0,
            appended_seq: 0,
            acknowledged_seq: 0,
            must_sync: false,
            must_record_commit: false,
            durable_commit,
            release: None,
            release_dbs: None,
            segment_bytes,
            skip_sync,
        }
    }

    /// Appends a batch. It is durable only after [`Self::sync`].
    pub fn append(&mut self, batch: LogBatch) -> Result<(), LogError> {
        assert_eq!(batch.seq, self.appended_seq + 1, "batches must arrive in order");
        if let Some(snapshot) = &batch.snapshot {
            failpoint::hit!("raftBeforeSaveSnap");
            self.snap_files.save(snapshot)?;
            let metadata = snapshot.metadata.clone().unwrap_or_default();
            let conf_state = metadata.conf_state;
            self.wal.save_snapshot(&walpb::Snapshot { index: metadata.index, term: metadata.term, conf_state })?;
            failpoint::hit!("raftAfterSaveSnap");
            self.release = Some(metadata.index);
            tracing::info!("snapshot-index" = metadata.index, "applied incoming Raft snapshot");
        }
        failpoint::fail!("raftBeforeSave", |text| LogError::from(WalError::Io {
            action: "save",
            path: "wal".into(),
            source: std::io::Error::other(text)
        }));
        if let Some(hard_state) = batch.hard_state {
            assert_follows(self.wal.hard_state(), hard_state);
        }
        if let Some(first) = batch.entries.first() {
            let last = self.wal.last_index();
            debug_assert!(first.index <= last + 1, "entry {} would leave a gap after entry {last}", first.index);
        }
        let hard_state = batch.hard_state.unwrap_or_default();
        self.must_sync |= self.wal.save(&hard_state, &batch.entries)?;
        let (commit, last) = (hard_state.commit, self.wal.last_index());
        debug_assert!(commit <= last, "the commit index {commit} is beyond the log, which ends at {last}");
        if let Some(SnapshotRecord { index, term, conf_state }) = batch.snapshot_record {
            self.wal.save_snapshot(&walpb::Snapshot { index, term, conf_state: Some(conf_state) })?;
            self.release = Some(index);
            self.release_dbs = Some(index);
        }
        if batch.begins_segment {
            self.wal.begin_segment()?;
        }
        self.must_sync |= batch.sync || batch.snapshot.is_some();
        self.must_record_commit |= batch.records_commit;
        self.appended_seq = batch.seq;
        Ok(())
    }

    /// Makes all appended batches durable with at most one sync, or without one if their content does not require it.
    /// `None` if nothing was appended.
    pub fn sync(&mut self) -> Result<Option<Persisted>, LogError> {
        if self.appended_seq == self.acknowledged_seq {
            return Ok(None);
        }
        if self.must_sync {
            if self.skip_sync {
                self.wal.flush()?;
            } else {
                self.unmarked_bytes += self.wal.unsynced_bytes();
                self.wal.sync()?;
                assert_eq!(self.wal.unsynced_bytes(), 0, "batch {} would be confirmed unsynced", self.appended_seq);
            }
            self.must_sync = false;
            self.durable_commit = self.durable_commit.max(self.wal.hard_state().commit);
            if self.unmarked_bytes > UNMARKED_BYTES_MAX {
                self.unmarked_bytes = 0;
                self.mark.record(self.durable_commit);
            }
        }
        if std::mem::replace(&mut self.marked_segment, self.wal.sequence()) != self.marked_segment {
            self.mark.list_segments();
        }
        if self.must_record_commit {
            self.record_commit()?;
            self.must_record_commit = false;
        }
        failpoint::hit!("raftAfterSave");
        if let Some(index) = self.release.take() {
            self.wal.release_to(index);
            failpoint::hit!("raftAfterWALRelease");
        }
        if let Some(Err(error)) = self.release_dbs.take().map(|index| self.snap_files.release_dbs_before(index))
            && !error.is_gone()
        {
            return Err(error.into());
        }
        self.acknowledged_seq = self.appended_seq;
        Ok(Some(Persisted { seq: self.acknowledged_seq, commit: self.durable_commit }))
    }

    /// All entries are synced here, so the commit mark may name a commit index whose hard state is not.
    fn record_commit(&mut self) -> Result<(), LogError> {
        self.wal.flush()?;
        if !self.skip_sync {
            self.mark.record(self.wal.hard_state().commit);
            self.mark.write_back();
        }
        Ok(())
    }

    /// Appended bytes that are not synced yet.
    pub fn unsynced_bytes(&self) -> u64 {
        self.wal.unsynced_bytes()
    }

    /// Whether to allocate the next segment now, while the log is idle: after half of the current one is used.
    /// Otherwise a write would have to wait for the allocation.
    pub fn should_prepare_next(&self) -> bool {
        !self.wal.has_next() && self.wal.end() >= self.segment_bytes / 2
    }

    /// Allocates the next segment if [`Self::should_prepare_next`].
    pub fn prepare_next(&mut self) -> Result<(), LogError> {
        if self.should_prepare_next() {
            self.wal.prepare_next()?;
        }
        Ok(())
    }

    /// Closes the log cleanly.
    pub fn close(self) -> Result<(), LogError> {
        let commit = self.wal.hard_state().commit;
        self.wal.close()?;
        self.mark.record(commit);
        Ok(())
    }
}

/// A restart continues from the last hard state, so that one must not contradict the term, vote or commit index of an
/// earlier one.
fn assert_follows(old: HardState, new: HardState) {
    assert!(new.term >= old.term, "the term in the log would go back from {} to {}", old.term, new.term);
    assert!(
        new.commit >= old.commit,
        "the commit index in the log would go back from {} to {}",
        old.commit,
        new.commit
    );
    if new.term == old.term && old.vote != 0 {
        assert_eq!(new.vote, old.vote, "the vote of term {} would change", new.term);
    }
}
