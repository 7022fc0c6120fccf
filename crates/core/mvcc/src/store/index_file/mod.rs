//! The key index file (docs/formats/key-index.md): what a start would otherwise read the whole database for.
//!
//! The file describes exactly one commit of the database, and is only a cache. If it is missing, damaged or made for
//! another commit, the store rebuilds the index from the records. It is therefore never synced.

mod blocks;

use std::io;
use std::path::Path;

use bolt::{FreePages, LockedFile};
use bytes::Bytes;
use disk::{Disk, Open};

use crate::index::{Change, Index, OwnedHistory, TreeBuilder, common_prefix_len};
use crate::record::FieldLengths;
use crate::revision::Revision;
use crate::store::Store;
use crate::store::rebuild::LoadedKeys;
use blocks::{BlockReader, BlockWriter, damaged};

/// Changes whenever the meaning of the file does.
const FORMAT: &[u8] = b"quorate key index 1";

impl Store {
    /// Writes the key index file, if the store has a path for it and everything is committed. `leases` is what
    /// [`Store::take_lease_attachments`] shall return after the next start. A failure only makes that start slower.
    pub fn save_index(&self, leases: &[(Bytes, i64)]) {
        let Some(path) = self.options.index_path.as_ref().filter(|_| self.snapshot().is_some()) else { return };
        match self.write_index(path, leases) {
            Ok(()) => tracing::info!(path = %path.display(), keys = self.image.index.len(), "saved key index"),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "failed to save key index");
                remove(&*self.disk, path);
            }
        }
    }

    fn write_index(&self, path: &Path, leases: &[(Bytes, i64)]) -> io::Result<()> {
        let free = self.db.free_pages().map_err(io::Error::other)?;
        let mut out = BlockWriter::new(self.disk.open(path, Open::Create { mode: 0o600 })?);
        out.bytes(FORMAT)?;
        out.bytes(&free.fingerprint)?;
        out.number(free.ids.len() as u64)?;
        free.ids.iter().try_for_each(|id| out.number(*id))?;
        write_keys(&mut out, &self.image.index)?;
        out.number(leases.len() as u64)?;
        for (key, lease) in leases {
            out.bytes(key)?;
            out.number(*lease as u64)?;
        }
        out.flush()
    }
}

/// The content of the file, if it belongs to the last commit of `db`. Removes the file, since the next commit outdates
/// it.
pub(super) fn take(disk: &dyn Disk, path: &Path, db: &LockedFile) -> Option<(FreePages, LoadedKeys)> {
    let content = read(disk, path, db);
    match &content {
        Ok((_, loaded)) => tracing::info!(path = %path.display(), keys = loaded.index.len(), "loaded key index"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(reason) => tracing::info!(path = %path.display(), %reason, "rebuilding key index from the database"),
    }
    remove(disk, path);
    content.ok()
}

fn remove(disk: &dyn Disk, path: &Path) {
    // A file that stays only takes space: each start checks it.
    let _stays = disk.remove_file(path);
}

fn read(disk: &dyn Disk, path: &Path, db: &LockedFile) -> io::Result<(FreePages, LoadedKeys)> {
    let mut input = BlockReader::new(disk.open(path, Open::Read)?);
    if input.bytes()? != FORMAT {
        return Err(io::Error::other("the file has the format of another release"));
    }
    let fingerprint = input.bytes()?;
    let ids = (0..input.number()?).map(|_| input.number()).collect::<io::Result<_>>()?;
    let free = FreePages { fingerprint, ids };
    if !db.matches(&free).map_err(io::Error::other)? {
        return Err(io::Error::other("the database has changed since the file was written"));
    }
    let mut loaded = LoadedKeys { index: read_keys(&mut input)?, ..LoadedKeys::default() };
    for _ in 0..input.number()? {
        loaded.leases.insert(Bytes::copy_from_slice(&input.bytes()?), input.number()? as i64);
    }
    Ok((free, loaded))
}

fn write_keys(out: &mut BlockWriter, index: &Index) -> io::Result<()> {
    out.number(index.len() as u64)?;
    let (mut previous, mut changes): (&[u8], _) = (&[], Vec::new());
    for entry in index.from(b"") {
        let key = entry.key();
        let shared = common_prefix_len(key, previous);
        out.number(shared as u64)?;
        out.bytes(&key[shared..])?;
        changes.extend(entry.changes());
        out.number(changes.len() as u64)?;
        for Change { revision, created, version, lengths } in changes.drain(..) {
            for number in [revision.main, revision.sub, revision.main.wrapping_sub(created), version] {
                out.number(number as u64)?;
            }
            out.number(lengths.0)?;
        }
        previous = key;
    }
    Ok(())
}

fn read_keys(input: &mut BlockReader) -> io::Result<Index> {
    let (mut keys, mut key, mut changes) = (TreeBuilder::default(), Vec::new(), Vec::new());
    for _ in 0..input.number()? {
        key.truncate(input.number()? as usize);
        key.extend_from_slice(&input.bytes()?);
        changes.clear();
        for _ in 0..input.number()? {
            let revision = Revision { main: input.number()? as i64, sub: input.number()? as i64 };
            let created = revision.main.wrapping_sub(input.number()? as i64);
            let version = input.number()? as i64;
            changes.push(Change { revision, created, version, lengths: FieldLengths(input.number()?) });
        }
        let is_history = !changes.is_empty() && changes.is_sorted_by_key(|change| change.revision);
        if !is_history || !keys.push(OwnedHistory::from_changes(&key, changes.iter().copied()).borrowed()) {
            return Err(damaged());
        }
    }
    Ok(Index::of_sorted(keys))
}
