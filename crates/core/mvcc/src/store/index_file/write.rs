//! Keeps the key index file current, on the thread of the commits.
//!
//! Once the file has many entries, a new file is written beside the old one, a few keys after each commit. These keys
//! come from the index of that commit, without the changes that the new file's entries contain. So no old index has to
//! stay in memory.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bolt::{Db, Journal, PlannedCommit};
use bytes::Bytes;
use disk::{Disk, Open};
use nonpoison::{Mutex, MutexGuard};

use super::blocks::BlockWriter;
use super::{COMMIT, FORMAT, KEY, KEYS_END, PAGES_PER_CHANGE, Weights, entry, next_path, remove};
use crate::backend::file_view::FileView;
use crate::backend::overlay::Overlay;
use crate::backend::{LeasedKeys, MetaKey};
use crate::index::{Index, common_prefix_len};

/// A new file is begun when the weight of the entries exceeds that of the base, divided by this.
const BASE_PER_ENTRIES: u64 = 4;
/// A commit is followed by a part of the new base with this many times its weight.
const BASE_PER_COMMIT: u64 = 16;
/// The commit that ends a large sweep weighs more, but must not delay the next one for long.
const COMMIT_WEIGHT_MAX: u64 = 1 << 15;

/// The index of a commit.
pub struct SealedIndex {
    pub index: Index,
    pub revision: i64,
    pub leases: Option<LeasedKeys>,
}

pub struct OpenFile {
    pub(super) out: BlockWriter,
    pub(super) weights: Weights,
}

/// A file whose base is not complete.
struct NextFile {
    file: OpenFile,
    /// The base has the changes up to this revision.
    revision: i64,
    /// The first key that was not visited, and the last one that was written.
    from: Vec<u8>,
    previous: Vec<u8>,
}

#[derive(Default)]
struct Files {
    current: Option<OpenFile>,
    next: Option<NextFile>,
    /// The overlay of the commit in progress.
    overlay: Option<Arc<Overlay>>,
    /// The fingerprint of the last commit that was recorded.
    fingerprint: Bytes,
    weight: u64,
    /// After a failure, the next attempt waits until this many changes are committed.
    pause: u64,
}

pub struct IndexFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The least weight of entries that is worth a new file.
    weight_min: u64,
    /// Read by the store's owner, which must not wait for `files`.
    wants_index: AtomicBool,
    files: Mutex<Files>,
}

impl IndexFile {
    pub fn new(disk: Arc<dyn Disk>, path: PathBuf, weight_min: u64, current: Option<OpenFile>) -> IndexFile {
        let wants_index = AtomicBool::new(current.is_none());
        IndexFile { disk, path, weight_min, wants_index, files: Mutex::new(Files { current, ..Files::default() }) }
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.files.lock()
    }

    /// Whether the next commit should bring its index to [`IndexFile::advance`].
    pub fn wants_index(&self) -> bool {
        self.wants_index.load(Ordering::Relaxed)
    }

    /// Must precede the commit of this overlay, whose entry lists its records.
    pub fn prepare(&self, overlay: Arc<Overlay>) {
        self.files().overlay = Some(overlay);
    }

    /// Writes the next part of a new base if one is due, or all of it if `is_start`. Must follow each commit of an overlay.
    pub fn advance(&self, db: &Db, sealed: Option<SealedIndex>, is_start: bool) {
        let mut files = self.files();
        files.overlay = None;
        if let Some(sealed) = sealed.filter(|_| self.needs_base(&files)) {
            let changes_max =
                if is_start { u64::MAX } else { files.weight.clamp(1, COMMIT_WEIGHT_MAX) * BASE_PER_COMMIT };
            if let Err(error) = self.write_base(&mut files, db, sealed, changes_max) {
                self.give_up(&mut files, &error);
            }
        }
        self.wants_index.store(self.needs_base(&files), Ordering::Relaxed);
    }

    fn needs_base(&self, files: &Files) -> bool {
        files.next.is_some()
            || match files.current.as_ref().map(|file| file.weights) {
                Some(Weights { base, entries }) => entries > self.weight_min.max(base / BASE_PER_ENTRIES),
                None => files.pause == 0,
            }
    }

    fn write_base(&self, files: &mut Files, db: &Db, sealed: SealedIndex, changes_max: u64) -> io::Result<()> {
        let mut next = match (files.next.take(), sealed.leases) {
            (Some(next), _) => next,
            (None, Some(leases)) => self.begin(files, db, sealed.revision, &leases())?,
            (None, None) => return Ok(()),
        };
        if !next.write_keys(&sealed.index, changes_max)? {
            next.file.out.flush()?;
            files.next = Some(next);
            return Ok(());
        }
        next.file.out.number(KEYS_END)?;
        next.file.out.bytes(&files.fingerprint)?;
        next.file.out.flush()?;
        self.disk.rename(&next_path(&self.path), &self.path)?;
        files.current = Some(next.file);
        Ok(())
    }

    fn begin(&self, files: &mut Files, db: &Db, revision: i64, leases: &[(Bytes, i64)]) -> io::Result<NextFile> {
        let free = db.free_pages().map_err(io::Error::other)?;
        let compacted = FileView::pin(db).and_then(|file| file.meta_revision(MetaKey::FinishedCompact));
        let mut out = BlockWriter::new(self.disk.open(&next_path(&self.path), Open::Create { mode: 0o600 })?);
        out.bytes(FORMAT)?;
        out.number(compacted.map_err(io::Error::other)? as u64)?;
        out.number(free.ids.len() as u64)?;
        free.ids.iter().try_for_each(|id| out.number(*id))?;
        out.number(leases.len() as u64)?;
        for (key, lease) in leases {
            out.bytes(key)?;
            out.number(*lease as u64)?;
        }
        files.fingerprint = free.fingerprint;
        let weights = Weights { base: leases.len() as u64 + free.ids.len() as u64 / PAGES_PER_CHANGE, entries: 0 };
        Ok(NextFile { file: OpenFile { out, weights }, revision, from: Vec::new(), previous: Vec::new() })
    }

    /// A failure only makes the next start slower. The files are removed, because the disk may need their space.
    fn give_up(&self, files: &mut Files, error: &io::Error) {
        tracing::warn!(path = %self.path.display(), %error, "failed to save key index");
        *files = Files { pause: self.weight_min, ..Files::default() };
        remove(&*self.disk, &self.path);
        remove(&*self.disk, &next_path(&self.path));
    }
}

impl Journal for IndexFile {
    fn record(&self, commit: &PlannedCommit<'_>) -> u32 {
        let mut files = self.files();
        files.append(commit).unwrap_or_else(|error| {
            self.give_up(&mut files, &error);
            0
        })
    }
}

impl Files {
    /// Returns the commit's stamp.
    fn append(&mut self, commit: &PlannedCommit<'_>) -> io::Result<u32> {
        let overlay = self.overlay.take();
        let mut open: Vec<_> = self.current.iter_mut().chain(self.next.iter_mut().map(|next| &mut next.file)).collect();
        let Some(checksum) = open.first().map(|file| file.out.checksum()) else {
            self.pause = self.pause.saturating_sub(overlay.map_or(0, |overlay| overlay.changes() as u64));
            return Ok(0);
        };
        let (entry, weight) = entry::encode(commit, overlay.as_deref())?;
        let stamp = crc32c::crc32c_append(checksum, &entry).max(1);
        (self.fingerprint, self.weight) = (commit.fingerprint(stamp), weight);
        for OpenFile { out, weights } in &mut open {
            out.number(COMMIT)?;
            out.bytes(&entry)?;
            out.bytes(&self.fingerprint)?;
            out.flush()?;
            weights.entries += weight;
        }
        Ok(stamp)
    }
}

impl NextFile {
    /// Returns whether it has reached the last key.
    fn write_keys(&mut self, index: &Index, mut changes_max: u64) -> io::Result<bool> {
        let (OpenFile { out, weights }, from, mut changes) =
            (&mut self.file, std::mem::take(&mut self.from), Vec::new());
        for history in index.from(&from) {
            let key = history.key();
            if changes_max == 0 {
                self.from = key.to_vec();
                return Ok(false);
            }
            changes.extend(history.changes().take_while(|change| change.revision.main <= self.revision));
            changes_max = changes_max.saturating_sub(changes.len().max(1) as u64);
            if changes.is_empty() {
                continue;
            }
            let shared = common_prefix_len(key, &self.previous);
            out.number(KEY)?;
            out.number(shared as u64)?;
            out.bytes(&key[shared..])?;
            out.number(changes.len() as u64)?;
            weights.base += changes.len() as u64;
            changes.drain(..).flat_map(entry::numbers_of).try_for_each(|number| out.number(number))?;
            self.previous.truncate(shared);
            self.previous.extend_from_slice(&key[shared..]);
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests;
