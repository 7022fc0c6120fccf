//! Reads leaves for walks over large parts of a bucket. Bypasses the cache, so that such walks do not evict pages that others use.
//!
//! A leaf's length is only known once its first page is read. But leaves never overlap, and neighbours are often alike. So the ids
//! in their parent and the length of the previous leaf tell what to read, and most leaves take one system call or less.

use bytes::{Bytes, BytesMut};

use super::ReadTx;
use crate::page::{Header, Page};

/// The most bytes that are read for a guess.
const WINDOW_BYTES_MAX: usize = 256 << 10;
/// Two leaves are read together if the second begins within twice the first one's length plus this many pages.
const GAP_PAGES_MAX: u64 = 3;

/// The pages that were read last. Only those of the transaction's tree are meaningful, and each is checked when it is used.
#[derive(Clone, Debug, Default)]
pub(crate) struct Readahead {
    first_id: u64,
    window: Bytes,
    /// The length of the previous leaf.
    leaf_pages: u64,
    /// After a failure, which may only concern a page between two leaves, they are read one by one.
    has_failed: bool,
}

impl Readahead {
    /// Child `i` of this branch, if it has been read already.
    pub(crate) fn buffered(&mut self, tx: &ReadTx, parent: &Page, i: usize) -> Option<Page> {
        let (id, page_size) = (parent.child(i), tx.meta().page_size as usize);
        let start = usize::try_from(id.checked_sub(self.first_id)?).ok()?.checked_mul(page_size)?;
        let first_page = self.window.get(start..)?.get(..page_size)?;
        self.leaf_pages = Header::decode(first_page).pages();
        let len = self.leaf_pages as usize * page_size;
        let bytes = self.window[start..].get(..len)?;
        let page = tx.shared().store.is_intact(id, bytes).then(|| Page::decode(id, self.window.slice_ref(bytes)));
        page?.ok()
    }

    /// Reads child `i` of this branch, with up to `following` later ones that are close to it. `None` if anything is
    /// wrong. The caller must then read the page in the usual way, which reports or corrects damage.
    pub(crate) fn read(&mut self, tx: &ReadTx, parent: &Page, i: usize, following: usize) -> Option<Page> {
        let page_size = tx.meta().page_size as usize;
        let pages_max = (WINDOW_BYTES_MAX / page_size) as u64;
        let guess = self.pages_to_read(parent, i, following, pages_max);
        self.fill(tx, parent.child(i), guess)?;
        self.buffered(tx, parent, i).or_else(|| {
            // The header is not checked yet, so its page count may be anything.
            let pages = Some(self.leaf_pages).filter(|pages| (guess + 1..=pages_max).contains(pages))?;
            self.fill(tx, parent.child(i), pages)?;
            self.buffered(tx, parent, i)
        })
    }

    fn fill(&mut self, tx: &ReadTx, first_id: u64, pages: u64) -> Option<()> {
        if self.has_failed {
            return None;
        }
        // Reuse the old window if no leaf refers to it any more. Its memory needs no zeroing, and is in the CPU cache.
        let buffer = std::mem::take(&mut self.window).try_into_mut().unwrap_or_else(|_| BytesMut::new());
        let window = tx.read_pages_into(buffer, first_id, pages).ok();
        self.has_failed = window.is_none();
        (self.first_id, self.window) = (first_id, window?);
        Some(())
    }

    /// The pages from child `i` to the likely end of the last one that is worth reading with it.
    fn pages_to_read(&self, parent: &Page, i: usize, following: usize, pages_max: u64) -> u64 {
        let (first, usual_pages) = (parent.child(i), self.leaf_pages.clamp(1, pages_max));
        let (mut last, mut last_pages) = (first, usual_pages);
        for (taken, next) in (i + 1..parent.count()).map(|i| parent.child(i)).enumerate() {
            let Some(distance) = next.checked_sub(last).filter(|it| (1..=2 * usual_pages + GAP_PAGES_MAX).contains(it))
            else {
                break;
            };
            if taken == following || next - first + usual_pages > pages_max {
                last_pages = distance.min(usual_pages + 1);
                break;
            }
            last = next;
        }
        last - first + last_pages
    }
}
