//! A snapshot file: the pages of a database, followed by their SHA-256.

use std::io;
use std::path::Path;
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use disk::{Disk, File, Open};

use super::companions::checksums_of;
use super::lag::member_with_log;
use super::open::{edit_store, open_db};
use super::{Bump, ToolError, io_error};

const HASH_BYTES: u64 = 32;
/// The size of each page is a multiple of this, so the length of a file shows whether it has a hash.
const SECTOR_BYTES: u64 = 512;
const PIECE_BYTES: u64 = 1 << 20;

/// Creates a file like that of `snapshot save`, or none. `write_db` creates the database at the given path.
pub fn create_snapshot_file<E: From<ToolError>>(
    disk: &Arc<dyn Disk>,
    path: &Path,
    bump: Bump,
    write_db: impl FnOnce(&Path) -> Result<(), E>,
) -> Result<(), E> {
    let part = path.with_added_extension("part");
    // A leftover would keep its mode. If it can't be removed, the next step reports that.
    let _missing = disk.remove_file(&part);
    let created = write_db(&part).and_then(|()| Ok(complete(disk, &part, path, bump)?));
    if created.is_err() {
        // It may not exist yet.
        let _missing = disk.remove_file(&part);
    }
    created
}

/// Turns a snapshot file into a database, if its hash is right.
pub fn remove_hash(disk: &dyn Disk, path: &Path) -> Result<(), ToolError> {
    let snapshot = SnapshotFile::open(disk, path, Open::Write)?;
    snapshot.read(|_, _| Ok(()))?.require_right()?;
    let file = &snapshot.file;
    file.set_len(snapshot.database_bytes()).and_then(|()| file.sync_all()).map_err(io_error("cannot write", path))
}

/// Fails if anything but the right hash follows the pages. Returns whether there is a hash.
pub(super) fn check_hash(disk: &Arc<dyn Disk>, path: &Path) -> Result<bool, ToolError> {
    let snapshot = SnapshotFile::open(disk.as_ref(), path, Open::Read)?;
    // A member that was started on a snapshot file changes its pages, and leaves the hash behind them.
    let is_of_member = || member_with_log(disk.as_ref(), path).is_some() || checksums_of(disk, path).is_some();
    if snapshot.file_bytes.is_multiple_of(SECTOR_BYTES) || is_of_member() {
        return Ok(false);
    }
    let why = match snapshot.read(|_, _| Ok(()))? {
        StoredHash::Right => return Ok(true),
        StoredHash::Missing => "it doesn't end with a whole checksum, so bytes were lost or added",
        StoredHash::Wrong { .. } => "its content doesn't match the sha256 checksum at its end",
    };
    Err(ToolError::DamagedSnapshot { path: path.to_owned(), why })
}

/// What follows the pages of a file.
pub(super) enum StoredHash {
    Missing,
    Right,
    Wrong { expected: Vec<u8>, got: Vec<u8> },
}

impl StoredHash {
    pub fn require_right(self) -> Result<(), ToolError> {
        match self {
            StoredHash::Missing => Err(ToolError::NoChecksum),
            StoredHash::Right => Ok(()),
            StoredHash::Wrong { expected, got } => Err(ToolError::WrongChecksum { expected, got }),
        }
    }
}

/// An open database file, with or without a hash.
pub(super) struct SnapshotFile<'a> {
    path: &'a Path,
    file: Arc<dyn File>,
    file_bytes: u64,
}

impl<'a> SnapshotFile<'a> {
    pub fn open(disk: &dyn Disk, path: &'a Path, how: Open) -> Result<SnapshotFile<'a>, ToolError> {
        let file = disk.open(path, how).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ToolError::NoFile { path: path.to_owned() },
            _ => io_error("cannot open", path)(error),
        })?;
        let file_bytes = file.len().map_err(io_error("cannot measure", path))?;
        Ok(SnapshotFile { path, file, file_bytes })
    }

    pub fn has_hash(&self) -> bool {
        self.file_bytes % SECTOR_BYTES == HASH_BYTES
    }

    /// Durably copies the database without the hash.
    pub fn copy_database(&self, disk: &dyn Disk, to: &Path) -> Result<StoredHash, ToolError> {
        let target = disk.open(to, Open::CreateNew { mode: 0o600 }).map_err(io_error("cannot create", to))?;
        let hash =
            self.read(|offset, piece| target.write_all_at(offset, piece).map_err(io_error("cannot write", to)))?;
        target.sync_all().map_err(io_error("cannot sync", to))?;
        Ok(hash)
    }

    fn database_bytes(&self) -> u64 {
        if self.has_hash() { self.file_bytes - HASH_BYTES } else { self.file_bytes }
    }

    /// Passes each piece of the database to `on_piece`, with its offset.
    fn read(&self, on_piece: impl FnMut(u64, &[u8]) -> Result<(), ToolError>) -> Result<StoredHash, ToolError> {
        let got = self.hash_of_first(self.database_bytes(), on_piece)?;
        if !self.has_hash() {
            return Ok(StoredHash::Missing);
        }
        let mut expected = vec![0; HASH_BYTES as usize];
        self.file.read_exact_at(self.database_bytes(), &mut expected).map_err(io_error("cannot read", self.path))?;
        Ok(if got == expected { StoredHash::Right } else { StoredHash::Wrong { expected, got } })
    }

    fn hash_of_first(
        &self,
        bytes: u64,
        mut on_piece: impl FnMut(u64, &[u8]) -> Result<(), ToolError>,
    ) -> Result<Vec<u8>, ToolError> {
        let mut hash = Context::new(&SHA256);
        let mut buffer = vec![0; PIECE_BYTES as usize];
        for offset in (0..bytes).step_by(PIECE_BYTES as usize) {
            let piece = &mut buffer[..(bytes - offset).min(PIECE_BYTES) as usize];
            self.file.read_exact_at(offset, piece).map_err(io_error("cannot read", self.path))?;
            hash.update(piece);
            on_piece(offset, piece)?;
        }
        Ok(hash.finish().as_ref().to_vec())
    }
}

/// The file gets its name only when it is complete.
fn complete(disk: &Arc<dyn Disk>, part: &Path, path: &Path, bump: Bump) -> Result<(), ToolError> {
    if bump != Bump::None {
        edit_store(disk, part, |store| bump.apply(store))?;
    }
    // The file has grown in large steps.
    let database_bytes =
        open_db(disk, part, bolt::Options { read_only: true, ..bolt::Options::default() })?.read().size();
    let snapshot = SnapshotFile::open(disk.as_ref(), part, Open::Write)?;
    let hash = snapshot.hash_of_first(database_bytes, |_, _| Ok(()))?;
    let publish = || {
        snapshot.file.set_len(database_bytes)?;
        snapshot.file.write_all_at(database_bytes, &hash)?;
        snapshot.file.sync_all()?;
        disk.rename(part, path)?;
        disk.sync_dir(path.parent().unwrap_or(Path::new("")))
    };
    publish().map_err(io_error("cannot write", path))
}
