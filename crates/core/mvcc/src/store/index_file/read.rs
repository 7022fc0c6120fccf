//! Reads the key index file at a start.

use std::io;
use std::path::Path;

use bolt::{FreePages, LockedFile};
use bytes::Bytes;
use disk::{Disk, Open};
use roaring::RoaringTreemap;

use super::blocks::{BlockReader, damaged};
use super::write::OpenFile;
use super::{COMMIT, FORMAT, KEY, KEYS_END, PAGES_PER_CHANGE, Weights, entry, next_path, remove};
use crate::index::{Change, Index, OwnedHistory, TreeBuilder};
use crate::store::rebuild::{IndexBuilder, LoadedKeys};

pub struct Saved {
    pub free: FreePages,
    pub keys: LoadedKeys,
    /// The last finished compaction when the base was begun. The index may still have what later ones have removed.
    pub compacted: i64,
    pub file: OpenFile,
}

/// The content of the file, if it reaches the last commit of `db`. Otherwise the file is removed. That also happens if
/// the database `needs_checksums`, since all its pages are read then.
pub fn read(disk: &dyn Disk, path: &Path, db: &LockedFile, needs_checksums: bool) -> Option<Saved> {
    remove(disk, &next_path(path));
    let unchecked = |_| Err(io::Error::other("the database has no valid checksums"));
    match if needs_checksums { disk.metadata(path).and_then(unchecked) } else { read_file(disk, path, db) } {
        Ok(saved) => {
            tracing::info!(path = %path.display(), keys = saved.keys.index.len(), "loaded key index");
            return Some(saved);
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(reason) => tracing::info!(path = %path.display(), %reason, "rebuilding key index from the database"),
    }
    remove(disk, path);
    None
}

fn outdated() -> io::Error {
    io::Error::other("the database has changed since the file was written, or the file lacks its end")
}

fn read_file(disk: &dyn Disk, path: &Path, db: &LockedFile) -> io::Result<Saved> {
    let mut input = BlockReader::new(disk.open(path, Open::Write)?);
    if input.bytes()? != FORMAT {
        return Err(io::Error::other("the file has the format of another release"));
    }
    let saved = read_items(input, db.fingerprint().map_err(io::Error::other)?)?;
    if db.matches(&saved.free).map_err(io::Error::other)? { Ok(saved) } else { Err(outdated()) }
}

/// Reads up to the commit with this fingerprint.
fn read_items(mut input: BlockReader, fingerprint: Bytes) -> io::Result<Saved> {
    let compacted = input.number()? as i64;
    let mut free = (0..input.number()?).map(|_| input.number()).collect::<io::Result<RoaringTreemap>>()?;
    let leases = read_leases(&mut input)?;
    let (mut keys, mut entries, mut is_complete) = (KeyReader::default(), Vec::new(), false);
    loop {
        let kind = input.number().map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof if is_complete => outdated(),
            _ => error,
        })?;
        match kind {
            KEY => {
                keys.read(&mut input)?;
                continue;
            }
            KEYS_END => is_complete = true,
            COMMIT => entries.push(input.bytes()?),
            _ => return Err(damaged()),
        }
        // A later compaction may have shortened the keys that follow, so no commit before the end of the base is usable.
        if input.bytes()? == fingerprint && is_complete {
            break;
        }
    }
    let base = keys.changes_read + leases.len() as u64 + free.len() / PAGES_PER_CHANGE;
    let index = Index::of_sorted(keys.tree);
    let mut builder = IndexBuilder::on_top_of(LoadedKeys { index, leases: leases.into_iter().collect() });
    let weights = entries.into_iter().map(|entry| entry::apply(&entry, &mut free, &mut builder));
    let weights = Weights { base, entries: weights.sum::<io::Result<u64>>()? };
    let file = OpenFile { out: input.into_writer()?, weights };
    Ok(Saved { free: FreePages { fingerprint, ids: free.iter().collect() }, keys: builder.finish(), compacted, file })
}

fn read_leases(input: &mut BlockReader) -> io::Result<Vec<(Bytes, i64)>> {
    (0..input.number()?).map(|_| Ok((Bytes::copy_from_slice(&input.bytes()?), input.number()? as i64))).collect()
}

#[derive(Default)]
struct KeyReader {
    tree: TreeBuilder,
    /// Of the last key.
    key: Vec<u8>,
    changes: Vec<Change>,
    changes_read: u64,
}

impl KeyReader {
    fn read(&mut self, input: &mut BlockReader) -> io::Result<()> {
        self.key.truncate(input.number()? as usize);
        self.key.extend_from_slice(&input.bytes()?);
        self.changes.clear();
        for _ in 0..input.number()? {
            self.changes.push(entry::read_change(|| input.number())?);
        }
        self.changes_read += self.changes.len() as u64;
        let is_history = !self.changes.is_empty() && self.changes.is_sorted_by_key(|change| change.revision);
        let history = || OwnedHistory::from_changes(&self.key, self.changes.iter().copied());
        if is_history && self.tree.push(history().borrowed()) { Ok(()) } else { Err(damaged()) }
    }
}

#[cfg(test)]
mod tests {
    use super::super::blocks::BlockWriter;
    use super::*;

    /// Reads keys of one byte, each with puts at these revisions.
    fn accepts(keys: &[(u8, &[u64])]) -> bool {
        let file = disk::MemDisk::new(1).open(Path::new("/index"), Open::Create { mode: 0o600 }).unwrap();
        let mut out = BlockWriter::new(file.clone());
        for (key, mains) in keys {
            out.number(0).and_then(|()| out.bytes(&[*key])).and_then(|()| out.number(mains.len() as u64)).unwrap();
            mains.iter().flat_map(|main| [*main, 0, 0, 1, 0]).for_each(|number| out.number(number).unwrap());
        }
        out.flush().unwrap();
        let (mut input, mut reader) = (BlockReader::new(file), KeyReader::default());
        keys.iter().all(|_| reader.read(&mut input).is_ok())
    }

    #[test]
    fn keys_must_ascend_and_have_changes_that_ascend() {
        assert!(accepts(&[(b'a', &[2, 3]), (b'b', &[2])]));
        assert!(!accepts(&[(b'a', &[])]));
        assert!(!accepts(&[(b'a', &[3, 2])]));
        assert!(!accepts(&[(b'a', &[2]), (b'a', &[3])]));
        assert!(!accepts(&[(b'b', &[2]), (b'a', &[3])]));
    }
}
