//! Opens an existing database file for a tool. Errors contain the path and the reason.

use std::path::Path;
use std::sync::Arc;

use disk::{Disk, Open};
use mvcc::{Bucket, MetaKey, Store};

use super::companions::checksums_of;
use super::{ToolError, io_error, must_exist};

/// The first bytes of files from common compression programs, because copies are often compressed.
const COMPRESSED: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "gzip"), (b"\x28\xb5\x2f\xfd", "zstd"), (b"\xfd7zXZ", "xz"), (b"BZh", "bzip2")];

/// What to do about a damaged file, which may be a snapshot or the database of a member.
const ADVICE: &str = "use an intact snapshot, or replace the member if the rest of its cluster is healthy";

/// Opens the file read-only, with its checksums if it has any.
pub(super) fn read_db(disk: &Arc<dyn Disk>, path: &Path) -> Result<bolt::Db, ToolError> {
    let checksums = checksums_of(disk, path);
    open_db(disk, path, bolt::Options { read_only: true, checksums, ..bolt::Options::default() })
}

/// Like [`read_db`].
pub(super) fn read_store(disk: &Arc<dyn Disk>, path: &Path) -> Result<Store, ToolError> {
    let checksums_path = checksums_of(disk, path);
    open_store(disk, path, mvcc::Options { read_only: true, checksums_path, ..mvcc::Options::default() })
}

pub(super) fn open_db(disk: &Arc<dyn Disk>, path: &Path, options: bolt::Options) -> Result<bolt::Db, ToolError> {
    must_exist(disk.as_ref(), path)?;
    bolt::Db::open(disk.clone(), path, options).map_err(|error| of_bolt(error, disk, path))
}

pub(super) fn open_store(disk: &Arc<dyn Disk>, path: &Path, options: mvcc::Options) -> Result<Store, ToolError> {
    must_exist(disk.as_ref(), path)?;
    Store::open(disk.clone(), path, options).map_err(|error| match error {
        mvcc::Error::Bolt(error) => of_bolt(error, disk, path),
        other => other.into(),
    })
}

/// Changes a database outside any entry, and commits that. Also returns the store, which shows no keys.
pub(super) fn edit_store<T>(
    disk: &Arc<dyn Disk>,
    path: &Path,
    edit: impl FnOnce(&mut Store) -> mvcc::Result<T>,
) -> Result<(T, Store), ToolError> {
    let options =
        mvcc::Options { write_term: has_term_key(disk, path)?, loads_keys: false, ..mvcc::Options::default() };
    let mut store = open_store(disk, path, options)?;
    let result = edit(&mut store)?;
    if let Some(job) = store.seal(u64::MAX) {
        let committed = job.run()?;
        store.committed(committed);
    }
    Ok((result, store))
}

/// Whether the database contains the key `term`, which identifies the schema of 3.5 and later. A database of 3.4 stays
/// one, because a member started as 3.4 accepts no newer schema.
pub(super) fn has_term_key(disk: &Arc<dyn Disk>, path: &Path) -> Result<bool, ToolError> {
    let tx = open_db(disk, path, bolt::Options { read_only: true, ..bolt::Options::default() })?.read();
    let Some(meta) = tx.bucket(Bucket::Meta.name().as_bytes())? else { return Ok(false) };
    Ok(meta.get(MetaKey::Term.bytes())?.is_some())
}

/// Fails if a page that is in use differs from its checksum by more than can be corrected.
pub(super) fn check_pages(tx: &bolt::ReadTx) -> Result<(), ToolError> {
    let report = tx.check()?;
    let Some(first) = report.problems.first() else { return Ok(()) };
    Err(ToolError::Damaged { problems: report.problems.len(), first: format!("page {}: {}", first.page, first.reason) })
}

/// Durably writes a state as a new database file. Fails rather than copy a damaged page.
pub(super) fn copy_pages(disk: &dyn Disk, from: &bolt::ReadTx, to: &Path) -> Result<(), ToolError> {
    let file = disk.open(to, Open::CreateNew { mode: 0o600 }).map_err(io_error("cannot create", to))?;
    let mut chunks = from.stream();
    let mut offset = 0;
    while let Some(chunk) = chunks.next_chunk()? {
        file.write_all_at(offset, &chunk).map_err(io_error("cannot write", to))?;
        offset += chunk.len() as u64;
    }
    file.sync_all().map_err(io_error("cannot sync", to))
}

fn of_bolt(error: bolt::Error, disk: &Arc<dyn Disk>, path: &Path) -> ToolError {
    let path = path.to_owned();
    match error {
        bolt::Error::Locked => ToolError::Locked { path },
        bolt::Error::Invalid { reason } => {
            let reason = compression(disk.as_ref(), &path).unwrap_or_else(|| format!("{reason}; {ADVICE}"));
            ToolError::InvalidDatabase { path, reason }
        }
        bolt::Error::Corrupt { page, reason } => {
            ToolError::InvalidDatabase { path, reason: format!("page {page}: {reason}; {ADVICE}") }
        }
        other => other.into(),
    }
}

fn compression(disk: &dyn Disk, path: &Path) -> Option<String> {
    let mut head = [0; 8];
    disk.open(path, Open::Read).ok()?.read_at(0, &mut head).ok()?;
    let (_, program) = COMPRESSED.iter().find(|(magic, _)| head.starts_with(magic))?;
    Some(format!("the file is compressed with {program}, unpack it first"))
}
