//! Finds pages in the trees by their place in the file, and collects the changes that move them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::page::{DEPTH_MAX, Page};
use crate::read::{ReadTx, Root};
use crate::write::FreeList;
use crate::write::plan::stored_free_list;
use crate::write::tree_editor::{BucketChange, Change};

/// Pages with more overflow pages than this are not moved.
const RUN_PAGES_MAX: u64 = 1 << 16;

/// The page moves of one step.
#[derive(Default)]
pub(super) struct Moves {
    /// By bucket; `None` is the tree of buckets itself.
    by_bucket: BTreeMap<Option<Bytes>, Vec<(Bytes, Change)>>,
    /// The pages above the moved ones, which get copies too.
    ancestors: BTreeSet<u64>,
    pub pages: u64,
}

impl Moves {
    /// Allocates space for copies of the page and of its further ancestors. Returns false if there is not enough in
    /// front of the page.
    pub fn fits_before(&self, found: &PageLocation, available: &mut FreeList) -> bool {
        let mut take = |pages| available.allocate(pages).is_some_and(|id| id < found.id);
        take(found.pages) && found.ancestors.iter().all(|id| self.ancestors.contains(id) || take(1))
    }

    pub fn add(&mut self, found: PageLocation) {
        self.pages += found.pages;
        self.ancestors.extend(found.ancestors);
        self.by_bucket.entry(found.bucket).or_default().push((found.key, Change::Move(found.id)));
    }

    pub fn into_changes(self) -> Vec<(Bytes, Change)> {
        let mut top = Vec::new();
        for (bucket, mut moves) in self.by_bucket {
            moves.sort_by(|a, b| a.0.cmp(&b.0));
            match bucket {
                None => top.extend(moves),
                Some(name) => {
                    let change =
                        BucketChange { delete_original: false, exists: true, fill_percent: 100, changes: moves };
                    top.push((name, Change::Bucket(change)));
                }
            }
        }
        top.sort_by(|a, b| a.0.cmp(&b.0));
        top
    }
}

/// A page of a tree with its location.
pub(super) struct PageLocation {
    pub id: u64,
    pub pages: u64,
    /// The pages above it, including those of the tree of buckets.
    ancestors: Vec<u64>,
    bucket: Option<Bytes>,
    key: Bytes,
}

/// The trees of a state that can be found by name: the tree of buckets and the top-level buckets.
pub(super) struct Trees<'a> {
    base: &'a ReadTx,
    /// Name and root page.
    roots: Vec<(Option<Bytes>, u64)>,
}

impl<'a> Trees<'a> {
    pub fn of(base: &'a ReadTx) -> Result<Trees<'a>> {
        let mut roots = vec![(None, base.meta().root)];
        for name in base.buckets()? {
            if let Some(bucket) = base.bucket(&name)?
                && let Root::Page(id) = bucket.root()
            {
                roots.push((Some(name), *id));
            }
        }
        Ok(Trees { base, roots })
    }

    /// The page whose last overflow page is `last`. `None` if it belongs to a nested bucket or to none.
    pub fn page_ending_at(&self, last: u64) -> Result<Option<PageLocation>> {
        // The first page of the run is unknown. A page that looks like a header may be user data, so it has to be
        // found in a tree.
        let lowest = last.saturating_sub(RUN_PAGES_MAX).max(2);
        for id in (lowest..=last).rev() {
            let header = self.base.shared().store.read_header(id)?;
            if header.id != id || header.pages() != last - id + 1 {
                continue;
            }
            if let Some(found) = self.page_at(id)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// `None` if no page begins there, or if it belongs to a nested bucket or to none.
    pub fn page_at(&self, id: u64) -> Result<Option<PageLocation>> {
        match self.base.shared().store.read_page(id, self.base.meta().high_water) {
            Ok(page) => self.locate(&page),
            Err(Error::Corrupt { .. }) => Ok(None),
            Err(other) => Err(other),
        }
    }

    fn locate(&self, page: &Page) -> Result<Option<PageLocation>> {
        // a tree with one empty page has no keys, so any key leads to it
        let key = if page.count() == 0 { Bytes::new() } else { Bytes::copy_from_slice(page.key(0)) };
        let id = page.id();
        for (bucket, root) in &self.roots {
            let mut ancestors = self.path(*root, &key, Some(id))?;
            if ancestors.pop() == Some(id) {
                if let Some(name) = bucket {
                    ancestors.extend(self.path(self.base.meta().root, name, None)?);
                }
                return Ok(Some(PageLocation {
                    id,
                    pages: page.header().pages(),
                    ancestors,
                    bucket: bucket.clone(),
                    key,
                }));
            }
        }
        Ok(None)
    }

    /// The pages from `root` to the leaf of `key`, or to `last` if that comes first.
    fn path(&self, root: u64, key: &[u8], last: Option<u64>) -> Result<Vec<u64>> {
        let mut path = vec![root];
        let mut at = root;
        while Some(at) != last && path.len() < DEPTH_MAX {
            let page = self.base.page(at)?;
            if page.is_leaf() {
                break;
            }
            at = page.child(page.child_for(key));
            path.push(at);
        }
        Ok(path)
    }
}

/// The ascending ids of the pages that are neither free nor in a tree, and become free by themselves.
pub(super) fn retired_pages(base: &ReadTx, free: &FreeList) -> Result<Vec<u64>> {
    let mut ids = free.pending_ids();
    ids.extend(stored_free_list(&base.shared().store, base.meta())?);
    ids.sort_unstable();
    Ok(ids)
}
