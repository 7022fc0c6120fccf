//! Replaces the database of a member with that of another one, and keeps its log.
//!
//! The new database is first *staged* in a directory of its own. Its `.snap` file is written last, and marks it as
//! complete. The next start installs it like a snapshot from the leader, except that the entries after it stay in the log.
//! Each step of the installation can be repeated, so it may be interrupted at any point.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::{Disk, File, Open};
use proto::raftpb::{HardState, Snapshot};
use wal::{LogStart, MemberDir, Opened, SnapFiles, WalError};

use super::restart::open_log;
use super::{BootError, BootNote, BootOptions};
use crate::event::Now;

/// How the directories begin that hold a replaced database. The time of the repair follows, in seconds since 1970.
pub const SET_ASIDE: &str = "replaced-";
/// Of each kind. Older ones are deleted, so that repairs can't fill the disk.
const SET_ASIDE_MAX: usize = integrity::repair::REPAIRS_PER_DAY_MAX;
/// One sync of gigabytes would stall every log on the same disk.
const SYNC_BYTES: u64 = 4 << 20;

const DB: &str = "db";
const CHECKSUMS: &str = "checksums";
const KEY_INDEX: &str = "key-index";

#[derive(Debug, thiserror::Error)]
pub enum StagingError {
    #[error("cannot write the new database: {0}")]
    Io(#[from] io::Error),
    #[error("member/snap must be on the same file system as the rest of the data directory")]
    OtherFileSystem,
    #[error("the new database differs from what was sent")]
    Differs,
    #[error("cannot open the new database: {0}")]
    Store(#[from] mvcc::Error),
    #[error(transparent)]
    Snap(#[from] WalError),
}

/// A database that is being received. Its files are removed if it is dropped before [`Staging::finish`] has succeeded.
pub struct Staging {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    file: Arc<dyn File>,
    len: u64,
    is_finished: bool,
}

impl Staging {
    pub fn begin(disk: Arc<dyn Disk>, member: &MemberDir) -> Result<Staging, StagingError> {
        let dir = member.repair();
        remove_dir(disk.as_ref(), &dir)?;
        disk.create_dir_all(&dir, 0o700)?;
        disk.sync_dir(&member.member())?;
        // Created beside the database, to show now that the installation can move it back there.
        disk.create_dir_all(&member.snap(), 0o700)?;
        let created = member.snap().join("tmp-repair");
        let file = disk.open(&created, Open::Create { mode: 0o600 })?;
        let staging = Staging { disk, dir, file, len: 0, is_finished: false };
        match staging.disk.rename(&created, &staging.dir.join(DB)) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => Err(StagingError::OtherFileSystem),
            moved => Ok(moved.map(|()| staging)?),
        }
    }

    /// Appends to the database.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StagingError> {
        self.file.write_all_at(self.len, bytes)?;
        let before = self.len;
        self.len += bytes.len() as u64;
        if before / SYNC_BYTES != self.len / SYNC_BYTES {
            self.file.sync_data()?;
        }
        Ok(())
    }

    /// Makes the checksums and the key index, so that the next start is quick. `sent_crc` is the CRC-32C of what the
    /// other member has read from its verified database. It shows that the checksums are those of the same bytes.
    pub fn finish(mut self, snapshot: &Snapshot, sent_crc: u32) -> Result<(), StagingError> {
        self.file.sync_all()?;
        let options = mvcc::Options {
            cache_bytes: 1 << 20,
            checksums_path: Some(self.dir.join(CHECKSUMS)),
            index_path: Some(self.dir.join(KEY_INDEX)),
            ..mvcc::Options::default()
        };
        let mut store = mvcc::Store::open(self.disk.clone(), &self.dir.join(DB), options)?;
        let mut chunks = store.snapshot().ok_or(StagingError::Differs)?.stream();
        let mut crc = 0;
        while let Some(chunk) = chunks.next_chunk()? {
            crc = crc32c::crc32c_append(crc, &chunk);
        }
        if crc != sent_crc || store.image().damage().is_some() {
            return Err(StagingError::Differs);
        }
        store.save_as_verified()?;
        self.disk.sync_dir(&self.dir)?;
        SnapFiles::new(self.disk.clone(), &self.dir).save(snapshot)?;
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.is_finished {
            // The next attempt or start removes what stays.
            let _stays = remove_dir(self.disk.as_ref(), &self.dir);
        }
    }
}

/// How long ago each of the replaced databases in this data directory was set aside, by the name of its directory.
pub fn set_aside_ages(disk: &dyn Disk, data_dir: &Path, unix_secs: u64) -> Vec<Duration> {
    let times = SetAside::list(disk, data_dir, SET_ASIDE).map(|dirs| dirs.times).unwrap_or_default();
    times.into_iter().map(|secs| Duration::from_secs(unix_secs.saturating_sub(secs))).collect()
}

/// Installs a staged database, if there is a complete one that the log can continue. Removes anything else that is staged.
pub(super) fn install(options: &BootOptions, dir: &MemberDir, now: Now) -> Result<Option<BootNote>, BootError> {
    let disk = options.disk.as_ref();
    let staged = dir.repair();
    let failed = |source| BootError::Io { what: "cannot install the database in", path: dir.repair(), source };
    if !disk.exists(&staged).map_err(failed)? {
        return Ok(None);
    }
    let mut note = None;
    // The history of a forced member goes on differently from that of its old cluster.
    let snapshot = SnapFiles::new(options.disk.clone(), &staged).load_newest()?.snapshot;
    if let Some(start) = snapshot.filter(|_| !options.force_new_cluster).map(LogStart::of_file) {
        if disk.exists(&staged.join(DB)).map_err(failed)? && record_in_log(options, dir, &start)? {
            let set_aside = set_aside(disk, dir, now.unix_millis / 1000).map_err(failed)?;
            move_if_present(disk, &staged.join(DB), &dir.db()).map_err(failed)?;
            note = Some(BootNote::Replaced { index: start.record.index, set_aside });
        }
        if !disk.exists(&staged.join(DB)).map_err(failed)? {
            move_if_present(disk, &staged.join(CHECKSUMS), &dir.checksums()).map_err(failed)?;
            move_if_present(disk, &staged.join(KEY_INDEX), &dir.key_index()).map_err(failed)?;
        }
    }
    remove_dir(disk, &staged).and_then(|()| disk.sync_dir(&dir.member())).map_err(failed)?;
    Ok(note)
}

/// Makes `start` the newest snapshot of the log. Returns false, and changes nothing, if it does not fit the log.
///
/// Its index is committed, since the other member has applied it. So it may also lie beyond the end of this log: all that
/// this member has acknowledged and that counts is then in the database. The vote stays unless the term rises.
fn record_in_log(options: &BootOptions, dir: &MemberDir, start: &LogStart) -> Result<bool, BootError> {
    let files = SnapFiles::new(options.disk.clone(), &dir.snap());
    let records = files.records_for_start(dir.wal())?;
    let (newest, Opened { mut wal, contents, .. }) = open_log(options, dir, LogStart::of_newest(&records), &records)?;
    let record = &start.record;
    let HardState { term, vote, commit } = contents.hard_state;
    let own_entry = contents.entries.iter().find(|entry| entry.index == record.index && entry.index <= commit);
    if record.index < newest.record.index || own_entry.is_some_and(|entry| entry.term != record.term) {
        return Ok(false);
    }
    files.save(&start.to_file())?;
    wal.save_snapshot(record)?;
    let vote = if record.term > term { 0 } else { vote };
    wal.save(&HardState { term: term.max(record.term), vote, commit: commit.max(record.index) }, &[])?;
    wal.close()?;
    Ok(true)
}

/// Moves the database and its checksums to a new directory, which it returns.
fn set_aside(disk: &dyn Disk, dir: &MemberDir, unix_secs: u64) -> io::Result<PathBuf> {
    let earlier = SetAside::list(disk, dir.data_dir(), SET_ASIDE)?;
    // An interrupted installation may have moved them already.
    let is_moved = !disk.exists(&dir.db())? && !disk.exists(&dir.checksums())?;
    if let Some(last) = earlier.last().filter(|_| is_moved) {
        return Ok(last);
    }
    let target = earlier.next(unix_secs);
    disk.create_dir_all(&target, 0o700)?;
    disk.sync_dir(dir.data_dir())?;
    move_if_present(disk, &dir.db(), &target.join(DB))?;
    move_if_present(disk, &dir.checksums(), &target.join(CHECKSUMS))?;
    earlier.remove_oldest(disk)?;
    Ok(target)
}

/// The directories with old databases whose names have one prefix.
pub struct SetAside<'a> {
    data_dir: &'a Path,
    prefix: &'a str,
    /// In ascending order.
    times: Vec<u64>,
}

impl<'a> SetAside<'a> {
    pub fn list(disk: &dyn Disk, data_dir: &'a Path, prefix: &'a str) -> io::Result<SetAside<'a>> {
        let names = disk.list(data_dir)?;
        let times = names.iter().filter_map(|name| name.strip_prefix(prefix)?.parse::<u32>().ok());
        let mut times: Vec<u64> = times.map(u64::from).collect();
        times.sort_unstable();
        Ok(SetAside { data_dir, prefix, times })
    }

    pub fn count(&self) -> usize {
        self.times.len()
    }

    pub fn last(&self) -> Option<PathBuf> {
        self.times.last().map(|secs| self.path_of(*secs))
    }

    /// It sorts last even if the clock was set back.
    pub fn next(&self, unix_secs: u64) -> PathBuf {
        self.path_of(self.times.last().map_or(unix_secs, |last| unix_secs.max(last + 1)))
    }

    /// Restores the bound after one more directory has been made.
    pub fn remove_oldest(&self, disk: &dyn Disk) -> io::Result<()> {
        self.times.iter().rev().skip(SET_ASIDE_MAX - 1).try_for_each(|secs| remove_dir(disk, &self.path_of(*secs)))
    }

    fn path_of(&self, unix_secs: u64) -> PathBuf {
        self.data_dir.join(format!("{}{unix_secs}", self.prefix))
    }
}

fn move_if_present(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    if !disk.exists(from)? {
        return Ok(());
    }
    disk.rename(from, to)?;
    [to, from].iter().filter_map(|path| path.parent()).try_for_each(|dir| disk.sync_dir(dir))
}

fn remove_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    match disk.remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}
