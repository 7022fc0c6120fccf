//! Reads what is intact in a damaged tree, and uses the checksums to verify reconstructions of the damaged pages.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use crc32c::{crc32c, crc32c_combine};

use super::{Bucket, ReadTx, Root};
use crate::checksums::{PageSum, UNKNOWN_ROOT, rewind};
use crate::error::{Error, Result};
use crate::page::{DEPTH_MAX, HEADER, Header, Page};
use crate::write::Node;

/// A page of a tree that can't be read.
#[derive(Clone, Debug)]
pub struct UnreadablePage {
    pub id: u64,
    /// The page ID that read errors report. It may be an overflow page.
    pub failing_id: u64,
    /// The keys below it are at least `low`, and less than `high`.
    pub low: Option<Bytes>,
    pub high: Option<Bytes>,
    /// False if it may be a branch.
    pub is_leaf: bool,
    pub(crate) sum: PageSum,
    /// The damaged content of the page, if it can be decoded as a leaf.
    unchecked: Option<Page>,
    depth: usize,
}

impl UnreadablePage {
    /// The pairs decoded from the damaged bytes. Any of them may be wrong or missing.
    pub fn unchecked_pairs(&self) -> Vec<(Bytes, Bytes)> {
        self.unchecked.iter().flat_map(pairs_of).collect()
    }

    /// Whether the checksums prove that the page was a leaf with exactly these pairs.
    pub fn had(&self, tx: &ReadTx, pairs: &[(Bytes, Bytes)]) -> bool {
        let store = &tx.shared().store;
        if store.checksums.is_none() || pairs.len() >= usize::from(u16::MAX) {
            return false;
        }
        let node = Node::leaf_of(pairs);
        // Older releases of bbolt add a page to a leaf that fills its pages exactly.
        [node.size().div_ceil(store.page_size), node.size() / store.page_size + 1]
            .into_iter()
            .any(|pages| store.is_intact(self.id, &node.encode(self.id, pages as u32 - 1, pages * store.page_size)))
    }

    /// For each unchecked pair, the CRC-32C that its value must have had if all else in the page is right.
    pub fn implied_crcs(&self, tx: &ReadTx) -> Vec<u32> {
        let store = &tx.shared().store;
        let (Some(page), Some(checksums)) = (&self.unchecked, &store.checksums) else { return Vec::new() };
        let sums = checksums.of_range(self.id..self.id + page.header().pages());
        let right = sums.iter().fold(0, |whole, sum| crc32c_combine(whole, sum.crc32c(), store.page_size));
        let (mut syndrome, mut position) = (right ^ crc32c(page.bytes()), page.bytes().len());
        let mut crcs = Vec::new();
        for value in (0..page.count()).rev().filter(|i| !page.is_bucket(*i)).map(|i| page.value_range(i)) {
            // A value can only end after the next one if its element is damaged.
            let Some(distance) = position.checked_sub(value.end) else { return Vec::new() };
            (syndrome, position) = (rewind(syndrome, distance), value.end);
            crcs.push(crc32c(&page.bytes()[value]) ^ syndrome);
        }
        crcs.reverse();
        crcs
    }

    /// False once the page has become free.
    pub fn is_in_use(&self, tx: &ReadTx) -> bool {
        tx.checksum(self.id) == self.sum
    }
}

impl Bucket {
    /// Passes each reachable pair to `visit`, in key order. Returns the unreadable pages, also in key order. It
    /// bypasses the cache, and fails only if `visit` does.
    pub fn salvage<E>(
        &self,
        visit: &mut dyn FnMut(Bytes, Bytes) -> std::result::Result<(), E>,
    ) -> std::result::Result<Vec<UnreadablePage>, E> {
        let mut unreadable = Vec::new();
        let mut pending = match self.root() {
            Root::Inline(page) => {
                return pairs_of(page).try_for_each(|(key, value)| visit(key, value)).map(|()| unreadable);
            }
            Root::Page(id) => vec![Subtree { id: *id, low: None, high: None, depth: 1 }],
        };
        let (mut branches, mut leaf_depth) = (BTreeSet::new(), None);
        while let Some(subtree) = pending.pop() {
            match subtree.read(self.tx(), &mut branches) {
                Ok(page) if page.is_leaf() => {
                    leaf_depth = Some(subtree.depth);
                    pairs_of(&page).try_for_each(|(key, value)| visit(key, value))?;
                }
                Ok(page) => pending.extend((0..page.count()).rev().map(|i| subtree.child(&page, i))),
                Err(error) => unreadable.push(subtree.into_unreadable(self.tx(), &error)),
            }
        }
        for page in &mut unreadable {
            // All leaves have the same depth.
            page.is_leaf = leaf_depth.map_or(page.unchecked.is_some(), |depth| depth == page.depth);
        }
        Ok(unreadable)
    }
}

impl ReadTx {
    /// The buckets in all intact leaves, by name, for a list of buckets that can't be read from its root. `None` without
    /// checksums. The database must be read-only, and have no nested buckets.
    pub fn salvage_buckets(&self) -> Option<BTreeMap<Bytes, Bucket>> {
        let mut buckets = BTreeMap::new();
        self.visit_leaves(&mut |leaf| {
            // A bucket that can't be opened is left out, like one in a lost page.
            let open = |i| Some((leaf.key_bytes(i), Bucket::open(self, leaf.id(), &leaf.value_bytes(i)).ok()?));
            buckets.extend((0..leaf.count()).filter(|i| leaf.is_bucket(*i)).filter_map(open));
        })?;
        Some(buckets)
    }

    /// A placeholder for a bucket that was not found. Its root is an unreadable page.
    pub fn lost_bucket(&self) -> Bucket {
        Bucket::new(self.clone(), Root::Page(UNKNOWN_ROOT), 0)
    }

    /// Passes the pairs of all leaves of all buckets to `visit`, in file order, including leaves below an unreadable
    /// branch. Returns the other used pages, except intact branches. Returns `None` without checksums, because only
    /// they distinguish used pages from outdated ones. The database must be read-only.
    pub fn salvage_leaves(&self, visit: &mut dyn FnMut(Bytes, Bytes)) -> Option<Vec<u64>> {
        self.visit_leaves(&mut |leaf| pairs_of(leaf).for_each(|(key, value)| visit(key, value)))
    }

    fn visit_leaves(&self, visit: &mut dyn FnMut(&Page)) -> Option<Vec<u64>> {
        assert!(self.shared().options.read_only, "pages that only older readers need would count as used");
        let store = &self.shared().store;
        store.checksums.as_ref()?;
        let (mut id, mut unreadable) = (2, Vec::new());
        while id < self.meta().high_water {
            let is_used = self.checksum(id) != PageSum::NONE && id != self.meta().free_list;
            match is_used.then(|| store.read_page(id, self.meta().high_water)) {
                Some(Ok(page)) => {
                    if page.is_leaf() {
                        visit(&page);
                    }
                    id += u64::from(page.header().overflow);
                }
                Some(Err(_)) => unreadable.push(id),
                None => {}
            }
            id += 1;
        }
        Some(unreadable)
    }

    pub(crate) fn checksum(&self, id: u64) -> PageSum {
        self.shared().store.checksums.as_ref().map_or(PageSum::NONE, |checksums| checksums.get(id))
    }

    fn read_unchecked(&self, id: u64) -> Option<Page> {
        let first = self.read_pages(id, 1).ok().filter(|bytes| bytes.len() >= HEADER)?;
        let header = Header::decode(&first);
        // A wrong count must not make this read the whole file.
        let is_used = |page| self.checksum(page) != PageSum::NONE;
        if header.id != id || !(id + 1..id + header.pages()).all(is_used) {
            return None;
        }
        Page::decode(id, self.read_pages(id, header.pages()).ok()?).ok().filter(Page::is_leaf)
    }
}

/// A page, with the key range and the depth that follow from its ancestors.
struct Subtree {
    id: u64,
    low: Option<Bytes>,
    high: Option<Bytes>,
    depth: usize,
}

impl Subtree {
    /// Without checksums, only the structure shows damage. `branches` keeps the walk from going in circles.
    fn read(&self, tx: &ReadTx, branches: &mut BTreeSet<u64>) -> Result<Page> {
        let page = tx.shared().store.read_page(self.id, tx.meta().high_water)?;
        let is_outside = page.count().checked_sub(1).is_some_and(|last| {
            self.low.as_deref().is_some_and(|low| page.key(0) < low)
                || self.high.as_deref().is_some_and(|high| page.key(last) >= high)
        });
        if is_outside || self.depth > DEPTH_MAX || !(page.is_leaf() || branches.insert(self.id)) {
            return Err(Error::corrupt(self.id, "it belongs to another place"));
        }
        Ok(page)
    }

    fn child(&self, branch: &Page, i: usize) -> Subtree {
        Subtree {
            id: branch.child(i),
            low: if i == 0 { self.low.clone() } else { Some(branch.key_bytes(i)) },
            high: if i + 1 < branch.count() { Some(branch.key_bytes(i + 1)) } else { self.high.clone() },
            depth: self.depth + 1,
        }
    }

    fn into_unreadable(self, tx: &ReadTx, error: &Error) -> UnreadablePage {
        let Subtree { id, low, high, depth } = self;
        let failing_id = if let Error::Corrupt { page, .. } = error { *page } else { id };
        let (sum, unchecked) = (tx.checksum(id), tx.read_unchecked(id));
        UnreadablePage { id, failing_id, low, high, is_leaf: false, sum, unchecked, depth }
    }
}

fn pairs_of(leaf: &Page) -> impl Iterator<Item = (Bytes, Bytes)> {
    (0..leaf.count()).filter(|i| !leaf.is_bucket(*i)).map(|i| (leaf.key_bytes(i), leaf.value_bytes(i)))
}
