//! An open database file, and the state shared by readers and the writer.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use disk::Disk;
use nonpoison::{Mutex, MutexGuard};

use crate::check::Report;
use crate::error::{During, Error, Result};
use crate::open::{FreePages, LockedFile, fingerprint};
use crate::page::{Meta, Metas, STAMPED_LEN};
use crate::page_store::PageStore;
use crate::read::ReadTx;
use crate::stats::Stats;
use crate::write::{FreeList, Journal, ShrinkResult, WriteTx, pages_in_use};

/// Options for opening a database.
#[derive(Clone, Debug)]
pub struct Options {
    /// The capacity of the page cache.
    pub page_cache_bytes: usize,
    /// Takes a shared lock and refuses writes. The file must exist.
    pub read_only: bool,
    /// Opens the commit before the last one. Only for a read-only database.
    pub previous_commit: bool,
    /// Accepts a truncated file, whose missing pages are then unreadable. Also accepts damaged meta pages if the
    /// checksums have their commits; only [`ReadTx::salvage_buckets`] finds the buckets of such a commit. Only for a
    /// read-only database.
    pub may_lack_pages: bool,
    /// Replaces an empty file with a new database, like bbolt. An empty file may be what is left of a lost database,
    /// so only set this if the caller can restore the data.
    pub replace_empty: bool,
    /// Skips the two syncs that make the file and its name durable before the first commit. Only for a caller that has
    /// synced both itself, or that commits nothing.
    pub is_durable: bool,
    /// Whether commits store the free list. etcd does not; readers accept both.
    pub freelist_sync: bool,
    /// The page size of a new file. An existing file keeps its own.
    pub page_size: u32,
    /// The names of the empty buckets of a new file. They must fit into one page.
    pub initial_buckets: Vec<&'static [u8]>,
    /// The minimum step by which the file grows.
    pub grow_bytes: u64,
    /// The mode of a new file.
    pub mode: u32,
    /// The file with the checksums of the pages. If it lacks those of the last commit, a writable database recomputes
    /// them while it is opened, and a read-only one works without checksums.
    pub checksums: Option<PathBuf>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            page_cache_bytes: 32 << 20,
            read_only: false,
            previous_commit: false,
            may_lack_pages: false,
            replace_empty: false,
            is_durable: false,
            freelist_sync: false,
            page_size: 4096,
            initial_buckets: Vec::new(),
            grow_bytes: 16 << 20,
            mode: 0o600,
            checksums: None,
        }
    }
}

/// An open database. Clones are handles to the same database. The file is closed after the last handle and transaction
/// are dropped.
#[derive(Clone)]
pub struct Db {
    shared: Arc<Shared>,
}

pub(crate) struct Shared {
    pub(crate) store: PageStore,
    pub(crate) options: Options,
    pub(crate) journal: OnceLock<Arc<dyn Journal>>,
    published: Mutex<Published>,
    /// `None` while a write transaction has it, and always in a read-only database.
    writer: Mutex<Option<Writer>>,
}

/// The state visible to readers. A commit replaces it in one step.
pub(crate) struct Published {
    pub(crate) meta: Meta,
    /// Open readers by transaction id, with their number and the high-water mark of their state.
    pub(crate) pins: BTreeMap<u64, Pins>,
    pub(crate) counters: Counters,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Pins {
    pub(crate) count: u64,
    pub(crate) high_water: u64,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) free_pages: u64,
    pub(crate) pending_pages: u64,
    pub(crate) file_len: u64,
    pub(crate) commits: u64,
    pub(crate) pages_written: u64,
    pub(crate) poisoned: bool,
}

/// The state owned by the single writer.
pub(crate) struct Writer {
    pub(crate) free: FreeList,
    /// The content of the two meta pages in the file.
    pub(crate) metas: Metas,
    pub(crate) file_len: u64,
    /// Pages from here on were not written since the file was last truncated here.
    pub(crate) written_end: u64,
    /// The number of recent commits whose replaced pages the next commit must not reuse.
    pub(crate) resting_commits: u64,
    pub(crate) poisoned: bool,
}

impl Db {
    /// Opens the database at `path`, or creates it if absent.
    ///
    /// Fails with `Locked` while another process has locked the file; the caller decides whether to wait. Unless the
    /// database is opened read-only, this visits all pages to find the free ones, and so detects a damaged tree.
    /// [`LockedFile`] offers other ways.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Db> {
        LockedFile::open(&disk, path, options)?.into_db(None)
    }

    pub(crate) fn new(store: PageStore, options: Options, published: Published, writer: Option<Writer>) -> Db {
        let (published, writer) = (Mutex::new(published), Mutex::new(writer));
        Db { shared: Arc::new(Shared { store, options, journal: OnceLock::new(), published, writer }) }
    }

    /// Reports all further commits to `journal`. A database has at most one journal.
    pub fn set_journal(&self, journal: Arc<dyn Journal>) {
        assert!(self.shared.journal.set(journal).is_ok(), "the database has a journal already");
    }

    /// The note of the last commit ([`WriteTx::set_note`]); `None` if pages are not checked.
    pub fn note(&self) -> Option<Bytes> {
        Some(self.shared.store.checksums.as_ref()?.file().note.clone())
    }

    /// Writes the checksums that were made while the database was opened, without a commit and without waiting for the
    /// disk. The next commit makes them durable. After a power failure before that, they are made again.
    pub fn write_checksums(&self, note: Bytes) -> Result<()> {
        let mut writer = self.shared.take_writer()?;
        let outcome = self.shared.seal_last_commit(&mut writer, note);
        self.shared.return_writer(writer);
        outcome
    }

    /// Like [`Db::write_checksums`], but makes them durable.
    pub fn save_checksums(&self, note: Bytes) -> Result<()> {
        self.write_checksums(note)?;
        let Some(checksums) = &self.shared.store.checksums else { return Ok(()) };
        let mut file = checksums.file();
        if let Err(error) = file.sync() {
            file.give_up(&error);
        }
        self.shared.store.file.sync_data().during("sync a meta page")
    }

    /// What [`LockedFile::resume`] needs to open the last commit without visiting its pages.
    pub fn free_pages(&self) -> Result<FreePages> {
        let writer = self.shared.take_writer()?;
        let (ids, tx) = (writer.free.all_ids(), self.read());
        self.shared.return_writer(writer);
        Ok(FreePages { fingerprint: fingerprint(&self.shared.store, tx.meta())?, ids })
    }

    /// Pins the last committed state, in O(1).
    pub fn read(&self) -> ReadTx {
        let meta = self.shared.pin();
        ReadTx::pinned(self.shared.clone(), meta)
    }

    /// Begins a write transaction. Fails with `WriterBusy` while there is another one, and with `Poisoned` after a
    /// commit has failed with an unknown result.
    pub fn write(&self) -> Result<WriteTx> {
        failpoint::hit!("beforeStartDBTxn");
        let writer = self.shared.take_writer()?;
        let tx = WriteTx::new(self.read(), writer);
        failpoint::hit!("afterStartDBTxn");
        Ok(tx)
    }

    pub fn stats(&self) -> Stats {
        self.shared.stats()
    }

    /// Checks the whole file, including the free list. Blocks writers meanwhile.
    pub fn check(&self) -> Result<Report> {
        if self.shared.options.read_only {
            return self.read().check();
        }
        let writer = self.shared.take_writer()?;
        let report = crate::check::check(&self.read(), Some(&writer.free));
        self.shared.return_writer(writer);
        report
    }

    /// Returns space at the end of the file to the disk. Moves at most about `budget_pages` pages; see
    /// [`ShrinkResult`].
    pub fn shrink(&self, budget_pages: u64) -> Result<ShrinkResult> {
        self.write()?.shrink(budget_pages)
    }
}

impl Shared {
    pub(crate) fn published(&self) -> MutexGuard<'_, Published> {
        self.published.lock()
    }

    pub(crate) fn take_writer(&self) -> Result<Writer> {
        if self.options.read_only {
            return Err(Error::ReadOnly);
        }
        let mut slot = self.writer.lock();
        match slot.take() {
            Some(writer) if writer.poisoned => {
                *slot = Some(writer);
                Err(Error::Poisoned)
            }
            Some(writer) => Ok(writer),
            None => Err(Error::WriterBusy),
        }
    }

    pub(crate) fn return_writer(&self, writer: Writer) {
        *self.writer.lock() = Some(writer);
    }

    /// Only the padding of the meta page changes, so the page is valid whenever the power fails.
    fn seal_last_commit(&self, writer: &mut Writer, note: Bytes) -> Result<()> {
        let Some(checksums) = &self.store.checksums else { return Ok(()) };
        let meta = self.published().meta;
        let mut file = checksums.file();
        file.note = note;
        let seal = file.rewrite(&Meta { seal: 0, ..meta }, pages_in_use(checksums, &writer.free).into_iter());
        let slot = writer.metas.slot_of(&meta);
        let offset = (slot * self.store.page_size + STAMPED_LEN) as u64;
        self.store.file.write_all_at(offset, &seal.to_le_bytes()).during("write a meta page")?;
        writer.metas.slots[slot] = Some(Meta { seal, ..meta });
        self.published().meta.seal = seal;
        Ok(())
    }

    fn pin(&self) -> Meta {
        let mut published = self.published();
        let meta = published.meta;
        let pins = published.pins.entry(meta.txid).or_default();
        pins.count += 1;
        pins.high_water = meta.high_water;
        meta
    }

    pub(crate) fn unpin(&self, meta: &Meta) {
        let mut published = self.published();
        if let Some(pins) = published.pins.get_mut(&meta.txid) {
            pins.count -= 1;
            if pins.count == 0 {
                published.pins.remove(&meta.txid);
            }
        }
    }

    fn stats(&self) -> Stats {
        let cache = &self.store.cache;
        let published = self.published();
        let counters = published.counters;
        let page_size = u64::from(published.meta.page_size);
        Stats {
            txid: published.meta.txid,
            page_size,
            size: published.meta.size(),
            in_use: published.meta.size() - counters.free_pages * page_size,
            free_pages: counters.free_pages,
            pending_pages: counters.pending_pages,
            file_len: counters.file_len,
            oldest_pin: published.pins.keys().next().copied(),
            pins: published.pins.values().map(|pins| pins.count).sum(),
            cache_bytes: cache.used_bytes() as u64,
            cache_hits: cache.hits(),
            cache_misses: cache.misses(),
            commits: counters.commits,
            pages_written: counters.pages_written,
            poisoned: counters.poisoned,
        }
    }
}
