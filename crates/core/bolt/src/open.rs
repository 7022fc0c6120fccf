//! Opening a database in two steps: lock the file, then find its free pages.
//!
//! etcd stores no free list, so the second step visits every page. A caller that needs the content of a bucket anyway
//! gets it during that walk. One that has kept the [`FreePages`] of the last commit needs no walk.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, File, Lock, Open};

use crate::cache::Cache;
use crate::check::{ScannedPair, Visitor, Walk};
use crate::checksums::{ChecksumFile, Checksums, PageSum, replace_lost_metas};
use crate::create::create;
use crate::db::{Counters, Db, Options, Published, Writer};
use crate::error::{During, Error, Result};
use crate::page::{META_LEN, Meta, Metas, STAMPED_LEN};
use crate::page_store::PageStore;
use crate::write::FreeList;

/// The pages that a commit does not use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FreePages {
    /// Identifies the commit.
    pub fingerprint: Bytes,
    /// In ascending order.
    pub ids: Vec<u64>,
}

/// A database file that is locked and has a valid meta page.
pub struct LockedFile {
    store: PageStore,
    options: Options,
    metas: Metas,
    meta: Meta,
    file_len: u64,
    /// Whether the file has just been created, or [`Options::is_durable`] is set.
    is_durable: bool,
}

impl LockedFile {
    /// The first step of [`Db::open`].
    pub fn open(disk: &Arc<dyn Disk>, path: &Path, options: Options) -> Result<LockedFile> {
        let (file, is_durable) = if options.read_only {
            let file = disk.open(path, Open::Read).during("open the database")?;
            lock(&*file, Lock::FlockShared)?;
            (file, false)
        } else {
            open_or_create(disk.as_ref(), path, &options)?
        };
        let file_len = file.len().during("measure the database")?;
        if file_len == 0 {
            return Err(Error::Invalid { reason: "the file is empty" });
        }
        let may_lack_pages = options.may_lack_pages && options.read_only;
        let metas = match (Metas::read(&*file, options.checksums.is_some()), &options.checksums) {
            (found, Some(checksums)) if may_lack_pages => replace_lost_metas(found, disk.as_ref(), &*file, checksums)?,
            (found, _) => found?,
        };
        let meta = if options.previous_commit && options.read_only { metas.previous()? } else { metas.newest()? };
        if file_len < meta.size() && !may_lack_pages {
            return Err(Error::Invalid { reason: "the file is cut short" });
        }
        let checksums = open_checksums(disk, &options, &meta);
        let cache = Cache::new(options.page_cache_bytes);
        let store = PageStore { file, page_size: meta.page_size as usize, cache, checksums };
        Ok(LockedFile { store, options, metas, meta, file_len, is_durable })
    }

    /// The note of the last commit ([`crate::WriteTx::set_note`]); `None` if that commit has no checksums.
    pub fn note(&self) -> Option<Bytes> {
        let checksums = self.store.checksums.as_ref().filter(|checksums| !checksums.is_learning())?;
        Some(checksums.file().note.clone())
    }

    /// Opens the database for writing, and passes each pair of a top-level bucket to `visit`, in key order.
    pub fn scan(self, bucket: &[u8], visit: &mut dyn FnMut(ScannedPair<'_>)) -> Result<Db> {
        if self.options.read_only {
            return Err(Error::ReadOnly);
        }
        self.into_db(Some(Visitor { bucket, visit }))
    }

    /// Identifies the last commit.
    pub fn fingerprint(&self) -> Result<Bytes> {
        fingerprint(&self.store, &self.meta)
    }

    /// The pages without a checksum, for a tree that can't be walked. `None` if the last commit has no checksums.
    pub fn free_pages_by_checksums(&self) -> Result<Option<FreePages>> {
        let Some(checksums) = self.store.checksums.as_ref().filter(|all| !all.is_learning()) else { return Ok(None) };
        let ids = (2..self.meta.high_water).filter(|id| checksums.get(*id) == PageSum::NONE).collect();
        Ok(Some(FreePages { fingerprint: self.fingerprint()?, ids }))
    }

    /// Whether these are the free pages of the file's last commit.
    pub fn matches(&self, free: &FreePages) -> Result<bool> {
        let is_possible = free.ids.iter().all(|id| (2..self.meta.high_water).contains(id));
        Ok(is_possible && free.fingerprint == self.fingerprint()?)
    }

    /// Opens the database without visiting its pages. Damage then shows when a damaged page is read.
    pub fn resume(self, free: &FreePages) -> Result<Db> {
        if !self.matches(free)? {
            return Err(Error::Invalid { reason: "the free pages belong to another commit" });
        }
        let is_learning = self.store.checksums.as_ref().is_some_and(Checksums::is_learning);
        assert!(!is_learning, "pages that are not visited would get no checksums");
        let free = (!self.options.read_only).then(|| free.ids.iter().copied().collect());
        self.finish(free)
    }

    pub(crate) fn into_db(self, visitor: Option<Visitor<'_>>) -> Result<Db> {
        if self.options.read_only {
            return self.finish(None);
        }
        let free = Walk::free_pages(&self.store, &self.meta, visitor)?;
        self.finish(Some(free))
    }

    /// A read-only database has no free list.
    fn finish(self, free: Option<FreeList>) -> Result<Db> {
        let LockedFile { store, options, metas, meta, file_len, is_durable } = self;
        store.checksums.iter().for_each(Checksums::end_learning);
        let mut counters = Counters { file_len, ..Counters::default() };
        if let Some(free) = &free {
            counters.free_pages = free.free_pages();
            if !is_durable {
                make_durable(&*store.file, &metas, &meta)?;
            }
        }
        let written_end = file_len.div_ceil(u64::from(meta.page_size));
        let writer =
            free.map(|free| Writer { free, metas, file_len, written_end, resting_commits: 0, poisoned: false });
        Ok(Db::new(store, options, Published { meta, pins: BTreeMap::new(), counters }, writer))
    }
}

fn open_checksums(disk: &Arc<dyn Disk>, options: &Options, meta: &Meta) -> Option<Checksums> {
    let how = if options.read_only { Open::Read } else { Open::Write };
    let (file, sums) = ChecksumFile::open(disk.clone(), options.checksums.as_ref()?, meta, how);
    (sums.is_some() || !options.read_only).then(|| Checksums::new(file, sums))
}

/// Identifies a commit of a particular file. It consists of the meta page, which changes with each commit, and of
/// something that distinguishes files with the same number of commits. That is the stamp if there is one. Otherwise it
/// is the root page, which has the root of each bucket and the whole content of small buckets.
pub(crate) fn fingerprint(store: &PageStore, meta: &Meta) -> Result<Bytes> {
    if meta.stamp != 0 {
        return Ok(stamped_fingerprint(meta));
    }
    let root = store.read_raw(meta.root, meta.high_water)?;
    Ok([&meta.encode(0)[..META_LEN], &root].concat().into())
}

pub(crate) fn stamped_fingerprint(meta: &Meta) -> Bytes {
    meta.encode(0).slice(..STAMPED_LEN)
}

/// Makes the meta page that was read durable, before pages needed only by the previous state are reused. An earlier
/// process may have crashed between writing this page and its sync, or the sync may have failed; the kernel then
/// considers the page clean, and a later sync does not write it. So it is written again and synced. (The tree pages
/// were durable before their meta page was written.)
fn make_durable(file: &dyn File, metas: &Metas, meta: &Meta) -> Result<()> {
    let slot = metas.slot_of(meta);
    let offset = slot as u64 * u64::from(meta.page_size);
    let mut page = vec![0; meta.page_size as usize];
    file.read_exact_at(offset, &mut page).during("read a meta page")?;
    if Meta::decode(&page).or_else(|| Meta::correct(&mut page)).as_ref() != Some(meta) {
        return Err(Error::Invalid { reason: "a meta page has changed under the reader" });
    }
    file.write_all_at(offset, &page).during("write a meta page")?;
    file.sync_data().during("sync a meta page")
}

fn lock(file: &dyn File, lock: Lock) -> Result<()> {
    if file.try_lock(lock).during("lock the database")? { Ok(()) } else { Err(Error::Locked) }
}

/// Also returns whether the content is known to be durable.
fn open_or_create(disk: &dyn Disk, path: &Path, options: &Options) -> Result<(Arc<dyn File>, bool)> {
    match disk.open(path, Open::Write) {
        Ok(file) => {
            lock(&*file, Lock::FlockExclusive)?;
            if options.replace_empty && file.len().during("measure the database")? == 0 {
                return Ok((create(disk, path, options)?, true));
            }
            if !options.is_durable {
                // An earlier process may have renamed the file but crashed before the name was durable.
                disk.sync_dir(path.parent().unwrap_or(Path::new(""))).during("sync the directory of the database")?;
            }
            Ok((file, options.is_durable))
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok((create(disk, path, options)?, true)),
        Err(error) => Err(error).during("open the database"),
    }
}
