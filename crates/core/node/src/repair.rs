//! Replaces the database of a member with that of another one, and keeps its log.
//!
//! The new database is first *staged* in temporary files, which no later process uses. A running member brings it up to its
//! own applied index with a `CatchUp`, and hands it to its applier, in the order of [`crate::repair_steps`]. A member that
//! can't start records it in its log like a snapshot from the leader, except that the entries after it stay.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use disk::{Disk, File, Open};
use mvcc::EntryId;
use proto::raftpb::{HardState, Snapshot};
use state::{ResponseMode, State, StateOptions, V2Snapshot};
use wal::aside::Reason;
use wal::{LogStart, MemberDir, Opened, SnapFiles, Tail, Thinning, Wal, WalError, layout};

use crate::replacement::{self, consistent_index};
use crate::verdict;

/// One sync of gigabytes would stall every log on the same disk.
const SYNC_BYTES: u64 = 4 << 20;
/// The receiver of raft's snapshots numbers its files from 1.
const FILE_NUMBER: u64 = 0;

#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("cannot write the new database: {0}")]
    Io(#[from] io::Error),
    #[error("the new database differs from what was sent")]
    Differs,
    #[error("cannot open the new database: {0}")]
    Store(#[from] mvcc::Error),
    #[error(transparent)]
    State(#[from] state::Error),
    #[error(transparent)]
    Log(#[from] WalError),
    #[error("the log of this member does not continue the new database")]
    NotContinued,
    #[error("cannot keep the old database: {0}")]
    NotKept(io::Error),
}

/// Why the old database of a member that can't start is kept. `is_ahead` says that it has entries which the log lacks.
/// Fails at once if it can't be kept, so that no transfer is wasted.
pub fn reason_to_keep_offline(disk: &dyn Disk, dir: &MemberDir, is_ahead: bool) -> Result<Reason, RepairError> {
    reason_to_keep(disk, dir, is_ahead || verdict::read(disk, dir).may_differ())
}

pub(crate) fn reason_to_keep(disk: &dyn Disk, dir: &MemberDir, may_be_newest: bool) -> Result<Reason, RepairError> {
    if may_be_newest {
        dir.check_kept_bound(disk).map_err(RepairError::NotKept)?;
    }
    Ok(if may_be_newest { Reason::Differed } else { Reason::Replaced })
}

/// The temporary files of a repair. They are removed when this is dropped.
struct Files {
    disk: Arc<dyn Disk>,
    dir: MemberDir,
}

impl Files {
    fn db(&self) -> PathBuf {
        self.dir.receiving(FILE_NUMBER)
    }

    fn temp_path(&self, name: layout::Name) -> PathBuf {
        self.dir.path(name).with_added_extension("new")
    }

    fn remove(&self) {
        for path in [self.db(), self.temp_path(layout::CHECKSUMS), self.temp_path(layout::KEY_INDEX)] {
            // If a file can't be removed, the next attempt overwrites it.
            let _stays = self.disk.remove_file(&path);
        }
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        self.remove();
    }
}

/// A database that is being received.
pub struct Staging {
    files: Files,
    file: Arc<dyn File>,
    len: u64,
}

impl Staging {
    pub fn begin(disk: Arc<dyn Disk>, dir: &MemberDir) -> Result<Staging, RepairError> {
        let files = Files { disk, dir: dir.clone() };
        files.remove();
        if !files.disk.exists(&dir.snap())? {
            // Only `snap` may be missing: a data directory that was moved away must be able to come back.
            files.disk.metadata(&dir.member())?;
            files.disk.create_dir_all(&dir.snap(), 0o700)?;
            files.disk.sync_dir(&dir.member())?;
        }
        let file = files.disk.open(&files.db(), Open::CreateNew { mode: 0o600 })?;
        Ok(Staging { files, file, len: 0 })
    }

    /// Appends to the database.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), RepairError> {
        self.file.write_all_at(self.len, bytes)?;
        let before = self.len;
        self.len += bytes.len() as u64;
        if before / SYNC_BYTES != self.len / SYNC_BYTES {
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Makes the checksums and the key index, so that the installation is quick. `sent_crc` is the CRC-32C of what the
    /// other member has read from its verified database. It shows that the checksums are those of the same bytes.
    pub fn finish(self, snapshot: Snapshot, sent_crc: u32) -> Result<StagedDb, RepairError> {
        let Staging { files, file, .. } = self;
        file.sync_all()?;
        let options = mvcc::Options {
            cache_bytes: 1 << 20,
            checksums_path: Some(files.temp_path(layout::CHECKSUMS)),
            index_path: Some(files.temp_path(layout::KEY_INDEX)),
            ..mvcc::Options::default()
        };
        let mut store = mvcc::Store::open(files.disk.clone(), &files.db(), options)?;
        let mut chunks = store.snapshot().ok_or(RepairError::Differs)?.stream();
        let mut crc = 0;
        while let Some(chunk) = chunks.next_chunk()? {
            crc = crc32c::crc32c_append(crc, &chunk);
        }
        if crc != sent_crc || store.image().damage().is_some() {
            return Err(RepairError::Differs);
        }
        store.save_as_verified()?;
        let start = LogStart::of_file(snapshot);
        Ok(StagedDb { files, index: start.record.index, stored_index: start.record.index, start })
    }
}

/// A complete and verified database that is not installed yet.
pub struct StagedDb {
    files: Files,
    /// The snapshot that was sent with it.
    start: LogStart,
    index: u64,
    /// The consistent index of its last commit.
    stored_index: u64,
}

impl StagedDb {
    /// The last entry that it has applied.
    pub fn index(&self) -> u64 {
        self.index
    }

    pub fn path(&self) -> PathBuf {
        self.files.db()
    }

    /// A file that has lost its newest meta page opens at the commit before. Unlike a start, a running member would not
    /// apply the missing entries again.
    pub(crate) fn check_last_commit(&self) -> Result<(), RepairError> {
        let found = consistent_index(&self.files.disk, &self.files.db())?;
        if found < self.stored_index { Err(RepairError::Differs) } else { Ok(()) }
    }

    /// `options` are those of the member's own state.
    pub(crate) fn catch_up(self, options: StateOptions) -> Result<CatchUp, RepairError> {
        self.check_last_commit()?;
        let (files, record) = (&self.files, &self.start.record);
        let state = State::open(StateOptions {
            disk: files.disk.clone(),
            db_path: files.db(),
            checksums_path: Some(files.temp_path(layout::CHECKSUMS)),
            index_path: Some(files.temp_path(layout::KEY_INDEX)),
            cache_bytes: options.cache_bytes / 8,
            unwritten_bytes_max: options.unwritten_bytes_max / 4,
            v2_snapshot: Some(V2Snapshot { index: record.index, term: record.term, json: self.start.json.clone() }),
            snapshot_conf_state: record.conf_state.clone(),
            ..options
        })?;
        let tail = Tail::new(files.disk.clone(), files.dir.wal().to_owned(), record.index + 1);
        Ok(CatchUp { state, tail, staged: self })
    }

    /// Installs it in a directory that no member has open. Returns where the old database is.
    ///
    /// Its index is committed, since the other member has applied it. So it may also lie beyond the end of this log:
    /// every committed entry that this member has acknowledged is then in the database.
    pub fn install_offline(
        self,
        log_options: wal::Options,
        reason: Reason,
        now_unix_secs: u64,
    ) -> Result<Option<PathBuf>, RepairError> {
        let Files { disk, dir } = &self.files;
        let snap_files = SnapFiles::new(disk.clone(), &dir.snap());
        let newest = LogStart::of_newest(&snap_files.records_for_start(dir.wal())?).record;
        let thinning = Thinning { index_max: self.index, kept_bytes: 0, needs_data: |_| false };
        let Opened { mut wal, contents, .. } =
            Wal::open_thinned(disk.clone(), dir.wal(), &newest, log_options, thinning, 0)?;
        let record = &self.start.record;
        let is_committed = record.index <= contents.hard_state.commit;
        let own_entry = contents.entries.iter().find(|entry| is_committed && entry.index == record.index);
        if record.index < newest.index || own_entry.is_some_and(|entry| entry.term != record.term) {
            return Err(RepairError::NotContinued);
        }
        let kept = self.keep_old(reason, now_unix_secs)?;
        // Under this name, a start finds it if the log has its record.
        let received = snap_files.received_db(record.index);
        disk.rename(&self.files.db(), &received)?;
        record_snapshot(&snap_files, &mut wal, &self.start)?;
        self.replace_with(&received)?;
        wal.close()?;
        Ok(kept)
    }

    /// `reason` is [`Reason::Replaced`], unless the old database may have the only newest data.
    pub(crate) fn keep_old(&self, reason: Reason, now_unix_secs: u64) -> Result<Option<PathBuf>, RepairError> {
        let (disk, dir) = (self.files.disk.as_ref(), &self.files.dir);
        let reason = if disk.exists(&dir.db())? { reason } else { Reason::Replaced };
        let kept = replacement::keep(disk, dir, reason, now_unix_secs).map_err(RepairError::NotKept)?;
        if reason != Reason::Replaced || kept.is_none() {
            // Repairs are counted by these directories.
            dir.begin_aside(disk, Reason::Replaced, now_unix_secs).map_err(RepairError::NotKept)?;
        }
        Ok(kept)
    }

    /// If this is interrupted after the database, the member makes the other two files anew and is unverified.
    pub(crate) fn replace_with(&self, db: &std::path::Path) -> io::Result<()> {
        let (disk, dir) = (self.files.disk.as_ref(), &self.files.dir);
        replacement::replace(disk, dir, db)?;
        for name in [layout::CHECKSUMS, layout::KEY_INDEX] {
            // A small database has no key index.
            if disk.exists(&self.files.temp_path(name))? {
                disk.rename(&self.files.temp_path(name), &dir.path(name))?;
            }
        }
        disk.sync_dir(&dir.member())
    }
}

/// Durably makes `start` the newest snapshot of the log, and its index committed. The vote stays unless the term rises.
pub fn record_snapshot(files: &SnapFiles, wal: &mut Wal, start: &LogStart) -> Result<(), WalError> {
    let (record, HardState { term, vote, commit }) = (&start.record, wal.hard_state());
    files.save(&start.to_file())?;
    wal.save_snapshot(record)?;
    let vote = if record.term > term { 0 } else { vote };
    wal.save(&HardState { term: term.max(record.term), vote, commit: commit.max(record.index) }, &[])?;
    wal.sync()
}

/// Applies entries from the member's log to a staged database, while the member goes on with the old one. So its clients
/// never see an older state. Runs on any thread; blocks on the disk.
pub(crate) struct CatchUp {
    state: State,
    tail: Tail,
    staged: StagedDb,
}

impl CatchUp {
    pub fn index(&self) -> u64 {
        self.state.applied().index
    }

    /// `target` is an entry that the member has applied.
    pub fn advance(&mut self, target: EntryId) -> Result<(), RepairError> {
        while self.index() < target.index {
            let entry = self.tail.next_entry(target.index, target.term)?.ok_or(RepairError::NotContinued)?;
            // Only the running member knows whether this learner was admitted. The database of the next attempt will
            // already contain the entry.
            if self.state.undecided_learner(&entry).is_some() {
                return Err(RepairError::NotContinued);
            }
            self.state.apply_for(&entry, ResponseMode::Discard)?;
            // This drops the entry's events.
            self.state.publish();
            if self.state.pending().full {
                self.commit()?;
            }
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<StagedDb, RepairError> {
        self.commit()?;
        if self.state.image().damage().is_some() {
            return Err(RepairError::Differs);
        }
        let index = self.index();
        Ok(StagedDb { index, stored_index: self.state.committed_entry().index, ..self.staged })
    }

    /// No start reads this file, so its commits need not wait for the log.
    fn commit(&mut self) -> Result<(), RepairError> {
        if let Some(job) = self.state.seal(u64::MAX) {
            self.state.committed(job.run()?);
        }
        Ok(())
    }
}
