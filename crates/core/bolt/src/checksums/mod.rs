//! A checksum for each page that is in use, kept outside the database (docs/formats/checksums.md).
//!
//! One table serves all transactions, because a page only changes while no transaction can reach it. A page gets its
//! checksum after it is written, and loses it when it becomes free.

mod file;
mod lost_metas;
mod origin;
mod page_sum;

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

use nonpoison::{Mutex, MutexGuard, RwLock, RwLockReadGuard};

use crate::error::{Error, Result};
pub(crate) use file::ChecksumFile;
pub(crate) use lost_metas::{UNKNOWN_ROOT, replace_lost_metas};
pub use origin::Origin;
pub(crate) use page_sum::{PageSum, rewind};

/// A page that differs from what was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damage {
    pub page: u64,
    /// Whether only one byte was wrong, so that the reader got the right content.
    pub is_corrected: bool,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let extent = if self.is_corrected { " in one byte" } else { "" };
        write!(f, "page {} differs from its checksum{extent}", self.page)
    }
}

pub(crate) struct Checksums {
    /// The checksums, indexed by page id.
    sums: RwLock<Vec<PageSum>>,
    /// Set while a database without valid checksums is opened. Pages then get their checksums when they are read.
    is_learning: AtomicBool,
    /// The worst damage so far.
    damage: Mutex<Option<Damage>>,
    /// Unreadable pages that a commit has replaced: id, checksum, and that commit. They keep their checksums for older
    /// readers, which must still fail.
    discarded: Mutex<Vec<(u64, PageSum, u64)>>,
    /// The pages that each commit has replaced, until they lose their checksums.
    replaced: Mutex<Vec<(u64, Vec<u64>)>>,
    file: Mutex<ChecksumFile>,
}

impl Checksums {
    /// `sums` is `None` if the checksums have to be recomputed.
    pub fn new(file: ChecksumFile, sums: Option<Vec<PageSum>>) -> Checksums {
        Checksums {
            is_learning: AtomicBool::new(sums.is_none()),
            sums: RwLock::new(sums.unwrap_or_default()),
            damage: Mutex::default(),
            discarded: Mutex::default(),
            replaced: Mutex::default(),
            file: Mutex::new(file),
        }
    }

    pub fn file(&self) -> MutexGuard<'_, ChecksumFile> {
        self.file.lock()
    }

    pub fn is_learning(&self) -> bool {
        self.is_learning.load(Ordering::Relaxed)
    }

    pub fn end_learning(&self) {
        self.is_learning.store(false, Ordering::Relaxed);
    }

    pub fn all(&self) -> RwLockReadGuard<'_, Vec<PageSum>> {
        self.sums.read()
    }

    pub fn get(&self, id: u64) -> PageSum {
        self.all().get(id as usize).copied().unwrap_or(PageSum::NONE)
    }

    pub fn of_range(&self, ids: Range<u64>) -> Vec<PageSum> {
        let sums = self.all();
        ids.map(|id| sums.get(id as usize).copied().unwrap_or(PageSum::NONE)).collect()
    }

    pub fn set(&self, changes: impl IntoIterator<Item = (u64, PageSum)>) {
        let mut sums = self.sums.write();
        for (id, sum) in changes {
            if sums.len() <= id as usize {
                sums.resize(id as usize + 1, PageSum::NONE);
            }
            sums[id as usize] = sum;
        }
    }

    /// Records the pages that the commit `txid` has replaced. Older readers still need their checksums.
    pub fn retire(&self, txid: u64, ids: Vec<u64>) {
        self.replaced.lock().push((txid, ids));
    }

    /// Removes the checksums of pages that have become free: all that the commits up to `txid_max` have replaced.
    pub fn release(&self, txid_max: u64, ids: Vec<u64>) {
        self.set(ids.into_iter().map(|id| (id, PageSum::NONE)));
        self.replaced.lock().retain(|(txid, _)| *txid > txid_max);
    }

    /// The ascending ids of the pages that still have checksums, although the commit `txid` no longer uses them.
    pub fn replaced_up_to(&self, txid: u64) -> Vec<u64> {
        let mut ids = Vec::new();
        self.replaced.lock().iter().take_while(|(by, _)| *by <= txid).for_each(|(_, pages)| ids.extend(pages));
        ids.sort_unstable();
        ids
    }

    /// Handles a page that does not match its checksum `sum`: records the damage, and succeeds if the page could be
    /// corrected.
    pub fn correct(&self, id: u64, sum: PageSum, page: &mut [u8]) -> Result<()> {
        let is_corrected = sum.correct(page);
        let mut worst = self.damage.lock();
        if worst.is_none_or(|known| known.is_corrected && !is_corrected) && !self.is_discarded(id, sum, u64::MAX) {
            *worst = Some(Damage { page: id, is_corrected });
        }
        if is_corrected { Ok(()) } else { Err(Error::corrupt(id, "it differs from its checksum")) }
    }

    /// Records that the commit `txid` has replaced this unreadable page.
    pub fn discard(&self, id: u64, txid: u64) {
        let sum = self.get(id);
        self.discarded.lock().push((id, sum, txid));
        self.damage.lock().take_if(|worst| worst.page == id);
    }

    /// Whether the commit `txid` no longer uses the page that had this checksum.
    pub fn is_discarded(&self, id: u64, sum: PageSum, txid: u64) -> bool {
        let discarded = self.discarded.lock();
        discarded.iter().any(|page| (page.0, page.1) == (id, sum) && page.2 <= txid)
    }

    pub fn damage(&self) -> Option<Damage> {
        *self.damage.lock()
    }
}
