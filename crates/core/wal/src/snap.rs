//! Snapshot files: `%016x-%016x.snap` (term, index), and received databases in the same directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, File, Open};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::raftpb::Snapshot;
use proto::{snappb, walpb};

use crate::error::Context;
use crate::names::{parse_hex, parse_pair};
use crate::open::with_suffix;
use crate::{WalError, layout};

/// The directory of `.snap` files.
#[derive(Clone)]
pub struct SnapFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

/// The result of loading a snapshot.
#[derive(Clone, Debug, Default)]
pub struct LoadedSnapshot {
    /// `None` if there is no suitable file.
    pub snapshot: Option<Snapshot>,
    /// Unreadable files with the reason. They were renamed to `.broken`.
    pub broken: Vec<(PathBuf, String)>,
    /// Unknown file names.
    pub ignored_names: Vec<String>,
}

impl SnapFiles {
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> SnapFiles {
        SnapFiles { disk, dir: dir.to_path_buf() }
    }

    /// Durably writes the file of a snapshot. Its log record must be written afterwards. An empty snapshot (index 0)
    /// is not written: `None`.
    pub fn save(&self, snapshot: &Snapshot) -> Result<Option<PathBuf>, WalError> {
        let (index, term) = snapshot.metadata.as_ref().map_or((0, 0), |metadata| (metadata.index, metadata.term));
        if index == 0 {
            return Ok(None);
        }
        let name = format!("{term:016x}-{index:016x}.snap");
        // The next start removes files with this prefix, so that a crash leaves no incomplete `.snap` file.
        let tmp = self.dir.join(format!("tmp-{name}"));
        let path = self.dir.join(name);
        let mut step = "create";
        let written = disk::write_and_rename(&*self.disk, &path, &tmp, 0o666, |file| {
            step = "write";
            write(&*file, snapshot)?;
            file.sync_all()
        });
        if let Err(error) = written.context(step, &tmp) {
            // return the first error; a leftover is removed at the next start
            drop(self.disk.remove_file(&tmp));
            return Err(error);
        }
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        Ok(Some(path))
    }

    /// The file of the snapshot with this term and index.
    pub fn path(&self, term: u64, index: u64) -> PathBuf {
        self.dir.join(format!("{term:016x}-{index:016x}.snap"))
    }

    /// The file with the highest term and index, whether it is readable or not.
    pub fn newest_path(&self) -> Result<Option<PathBuf>, WalError> {
        let names = self.disk.list(&self.dir).context("list", &self.dir)?;
        let newest = names.iter().filter_map(|name| parse_pair(name.strip_suffix(".snap")?)).max();
        Ok(newest.map(|(term, index)| self.path(term, index)))
    }

    /// Loads the newest readable file.
    pub fn load_newest(&self) -> Result<LoadedSnapshot, WalError> {
        self.load(|_, _| true)
    }

    /// Loads the newest readable file with a record in the log.
    pub fn load_newest_of(&self, records: &[walpb::Snapshot]) -> Result<LoadedSnapshot, WalError> {
        self.load(|term, index| records.iter().any(|record| (record.term, record.index) == (term, index)))
    }

    /// Enough of the [`crate::valid_snapshot_records`] of the log in `wal_dir` for a start: the newest, and the newest
    /// with a readable file. Under heavy writes, the older segments amount to gigabytes until they are purged.
    pub fn records_for_start(&self, wal_dir: &Path) -> Result<Vec<walpb::Snapshot>, WalError> {
        let names = self.disk.list(&self.dir).context("list", &self.dir)?;
        let files = names.iter().rev().filter_map(|name| parse_pair(name.strip_suffix(".snap")?));
        // the newest file may lack its record
        for (_, index) in files.take(2) {
            let records = crate::open::snapshot_records_from(&*self.disk, wal_dir, index)?;
            if self.newest_readable(&records)?.is_some_and(|record| record.index >= index) {
                return Ok(records);
            }
        }
        crate::valid_snapshot_records(&*self.disk, wal_dir)
    }

    /// The newest of these records with a readable file. Does not change any file.
    pub fn newest_readable(&self, records: &[walpb::Snapshot]) -> Result<Option<walpb::Snapshot>, WalError> {
        let mut names = self.disk.list(&self.dir).context("list", &self.dir)?;
        names.sort_unstable();
        for name in names.iter().rev() {
            let Some((term, index)) = name.strip_suffix(".snap").and_then(parse_pair) else { continue };
            let record = records.iter().find(|record| (record.term, record.index) == (term, index));
            if let (Some(record), Ok(_)) = (record, self.read(&self.dir.join(name))) {
                return Ok(Some(record.clone()));
            }
        }
        Ok(None)
    }

    fn load(&self, wanted: impl Fn(u64, u64) -> bool) -> Result<LoadedSnapshot, WalError> {
        let mut loaded = LoadedSnapshot::default();
        let mut candidates = Vec::new();
        for name in self.disk.list(&self.dir).context("list", &self.dir)? {
            if name.strip_suffix(".snap").and_then(parse_pair).is_some() {
                candidates.push(name);
            } else if !is_known(&name) {
                loaded.ignored_names.push(name);
            }
        }
        for name in candidates.iter().rev() {
            let path = self.dir.join(name);
            match self.read(&path) {
                Ok(snapshot) => {
                    let found = snapshot.metadata.as_ref().map_or((0, 0), |m| (m.term, m.index));
                    if wanted(found.0, found.1) {
                        loaded.snapshot = Some(snapshot);
                        return Ok(loaded);
                    }
                }
                Err(error @ WalError::BadSnapshot { .. }) => {
                    let broken = with_suffix(&path, ".broken");
                    self.disk.rename(&path, &broken).context("rename", &path)?;
                    loaded.broken.push((broken, error.to_string()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(loaded)
    }

    /// Reads one file.
    pub fn read(&self, path: &Path) -> Result<Snapshot, WalError> {
        let file = self.disk.open(path, Open::Read).context("open", path)?;
        let mut bytes = vec![0; file.len().context("stat", path)? as usize];
        file.read_exact_at(0, &mut bytes).context("read", path)?;
        decode(bytes.into()).map_err(|reason| WalError::BadSnapshot { file: path.to_path_buf(), reason })
    }

    /// The path of a database received with the snapshot at `index`, until it is installed.
    pub fn received_db(&self, index: u64) -> PathBuf {
        self.dir.join(format!("{index:016x}.snap.db"))
    }

    /// Removes received databases of snapshots before `index`. Returns their names.
    pub fn release_dbs_before(&self, index: u64) -> Result<Vec<String>, WalError> {
        let mut removed = Vec::new();
        for name in self.disk.list(&self.dir).context("list", &self.dir)? {
            let of = name.strip_suffix(".snap.db").and_then(parse_hex);
            if of.is_some_and(|of| of < index) {
                let path = self.dir.join(&name);
                match self.disk.remove_file(&path) {
                    // the receiver also removes obsolete databases
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                    outcome => outcome.context("remove", &path)?,
                }
                removed.push(name);
            }
        }
        Ok(removed)
    }
}

/// Other known names in the directory.
fn is_known(name: &str) -> bool {
    let patterns = [layout::DEFRAGMENTED_DB, layout::INCOMPLETE, layout::RECEIVED_DB];
    name == layout::DB.text || patterns.iter().any(|pattern| pattern.matches(name))
}

/// Writes the content of a `.snap` file. The data, which is the whole v2 tree, is not copied.
fn write(file: &dyn File, snapshot: &Snapshot) -> std::io::Result<()> {
    let field_head = |number: u32, len: usize| {
        let mut head = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut head);
        encode_varint(len as u64, &mut head);
        head
    };
    let before = if snapshot.data.is_empty() { Vec::new() } else { field_head(1, snapshot.data.len()) };
    let after = Snapshot { data: Bytes::new(), ..snapshot.clone() }.encode_to_vec();
    let parts = [&before[..], &snapshot.data, &after];
    let crc = parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
    let envelope = snappb::Snapshot { crc, data: Bytes::new() }.encode_to_vec();
    let head = [envelope, field_head(2, parts.iter().map(|part| part.len()).sum()), before.clone()].concat();
    file.write_all_at(0, &head)?;
    file.write_all_at(head.len() as u64, &snapshot.data)?;
    file.write_all_at((head.len() + snapshot.data.len()) as u64, &after)
}

/// Decodes a `.snap` file, or returns the reason why it is invalid.
pub(crate) fn decode(bytes: Bytes) -> Result<Snapshot, &'static str> {
    if bytes.is_empty() {
        return Err("empty snapshot");
    }
    let envelope = snappb::Snapshot::decode(bytes).map_err(|_| "unreadable envelope")?;
    if envelope.crc == 0 || envelope.data.is_empty() {
        return Err("empty snapshot");
    }
    if crc32c::crc32c(&envelope.data) != envelope.crc {
        return Err("crc mismatch");
    }
    let snapshot = Snapshot::decode(envelope.data).map_err(|_| "unreadable snapshot")?;
    if snapshot.metadata.is_none() {
        return Err("snapshot without metadata");
    }
    Ok(snapshot)
}
