//! Shrinks the file step by step between commits.
//!
//! A step locates the last pages of the file in the trees and rewrites them with an ordinary commit. The free list
//! allocates the lowest pages first, so the copies are closer to the start. When no reader needs the old copies any
//! more, a later step publishes a lower high-water mark, and another one writes the same to the second meta page; only
//! then is the file truncated. So both meta pages always describe a complete state.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::commit::{commit_with_writer, release};
use super::plan::{CommitOptions, stored_free_list};
use super::tree_editor::{BucketChange, Change};
use super::{FreeList, WriteTx};
use crate::db::{Shared, Writer};
use crate::error::{During, Error, Result};
use crate::page::{DEPTH_MAX, Page};
use crate::read::{ReadTx, Root};

/// The result of one step of shrinking.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShrinkResult {
    /// The number of pages moved towards the start.
    pub moved: u64,
    /// High-water mark times page size after the step.
    pub new_size: u64,
    /// Bytes at the end of the file that nothing needs any more. Later steps truncate them.
    pub excess: u64,
    /// Whether the step changed nothing and another one would not help now: there is no free space in front, or a
    /// reader needs the remaining pages.
    pub done: bool,
    /// The transaction id of the reader that prevents pages from being freed.
    pub blocked_by_txid: Option<u64>,
}

/// Pages with more overflow pages than this are not moved.
const RUN_PAGES_MAX: u64 = 1 << 16;
/// A step truncates at most this many times its budget. A disk that is told to discard gigabytes at once serves no
/// sync of the log for seconds.
const TRUNCATED_PER_MOVED: u64 = 4;

/// The page moves of one step.
#[derive(Default)]
struct Moves {
    /// By bucket; `None` is the tree of buckets itself.
    by_bucket: BTreeMap<Option<Bytes>, Vec<(Bytes, Change)>>,
    pages: u64,
    /// The lowest moved page. All copies must be below it.
    lowest: u64,
}

impl WriteTx {
    /// Performs one step of shrinking, in place of the changes of this transaction.
    pub(crate) fn shrink(mut self, budget_pages: u64) -> Result<ShrinkResult> {
        let shared = self.shared().clone();
        let Some(mut writer) = self.writer.take() else { return Err(Error::WriterBusy) };
        let outcome = shrink_step(self, &shared, &mut writer, budget_pages);
        shared.return_writer(writer);
        outcome
    }
}

fn shrink_step(tx: WriteTx, shared: &Shared, writer: &mut Writer, budget_pages: u64) -> Result<ShrinkResult> {
    release(shared, writer, tx.base.txid());
    let base = *tx.base.meta();
    failpoint::hit!("defragBeforeCopy");
    let moved = move_tail(&tx, writer, budget_pages)?;
    // the transaction's own pin would keep the last pages in use
    drop(tx);
    let unused = unused_pages(shared, writer);
    let truncated = unused.min(budget_pages.max(1).saturating_mul(TRUNCATED_PER_MOVED));
    if truncated > 0 {
        truncate_file(shared, writer, truncated)?;
    }
    if truncated < unused {
        // A file system with a journal would collect the parts, and discard them all at once.
        shared.store.file.sync_data().during("sync the length of the database")?;
    }
    let published = shared.published();
    Ok(ShrinkResult {
        moved,
        new_size: published.meta.size(),
        excess: (unused - truncated) * shared.store.page_size as u64,
        done: published.meta.txid == base.txid && truncated == 0,
        blocked_by_txid: if writer.free.pending_pages() > 0 { published.pins.keys().next().copied() } else { None },
    })
}

/// Commits as many moves as possible, or else a lower high-water mark, or the same one in the other meta page.
fn move_tail(tx: &WriteTx, writer: &mut Writer, budget_pages: u64) -> Result<u64> {
    let base = *tx.base.meta();
    let force = writer.metas.high_water_max() != Some(base.high_water);
    let mut budget = budget_pages;
    loop {
        let moves = find_moves(&tx.base, &writer.free, budget)?;
        let (pages, lowest) = (moves.pages, moves.lowest);
        let ids_below = (pages > 0).then_some(lowest);
        let options = CommitOptions { changes: moves.into_changes(), trim: true, force, ids_below, note: None };
        let commit = commit_with_writer(tx, writer, &options, &mut |_| {})?;
        if commit.txid != base.txid || pages == 0 {
            return Ok(pages);
        }
        // the copies did not fit in front; fewer may
        budget /= 4;
    }
}

/// The number of written pages after the last one that a meta page or a reader needs.
fn unused_pages(shared: &Shared, writer: &Writer) -> u64 {
    let Some(metas_end) = writer.metas.high_water_max() else { return 0 };
    let readers_end = shared.published().pins.values().map(|pins| pins.high_water).max();
    writer.written_end.saturating_sub(metas_end.max(readers_end.unwrap_or(0)))
}

/// Removes the last `pages` written pages.
fn truncate_file(shared: &Shared, writer: &mut Writer, pages: u64) -> Result<()> {
    let end = writer.written_end - pages;
    let len = end * shared.store.page_size as u64;
    failpoint::hit!("defragBeforeRename");
    shared.store.file.set_len(len).during("cut the database")?;
    writer.file_len = len;
    writer.written_end = end;
    shared.published().counters.file_len = len;
    Ok(())
}

/// Selects pages from the end of the file, limited by the budget and the free space in front.
fn find_moves(base: &ReadTx, free: &FreeList, budget: u64) -> Result<Moves> {
    let mut moves = Moves::default();
    if budget == 0 {
        return Ok(moves);
    }
    let trees = Trees::of(base)?;
    let mut pending = free.pending_ids();
    pending.extend(stored_free_list(&base.shared().store, base.meta())?);
    pending.sort_unstable();
    let mut available = free.clone();
    let mut end = base.meta().high_water;
    while moves.pages < budget && end > 2 {
        let last = end - 1;
        if free.is_free(last) || pending.binary_search(&last).is_ok() {
            end = last;
            continue;
        }
        let Some(found) = trees.page_ending_at(last)? else { break };
        if !found.fits_before(&mut available) {
            break;
        }
        end = found.id;
        moves.add(found);
    }
    Ok(moves)
}

impl Moves {
    fn add(&mut self, found: PageLocation) {
        self.pages += found.pages;
        self.lowest = found.id;
        self.by_bucket.entry(found.bucket).or_default().push((found.key, Change::Move(found.id)));
    }

    fn into_changes(self) -> Vec<(Bytes, Change)> {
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
struct PageLocation {
    id: u64,
    pages: u64,
    /// The number of levels above it, including those of the tree of buckets.
    ancestors: u64,
    bucket: Option<Bytes>,
    key: Bytes,
}

impl PageLocation {
    /// Allocates space for copies of the page and its ancestors. Returns false if there is not enough in front of the
    /// page.
    fn fits_before(&self, available: &mut FreeList) -> bool {
        let mut take = |pages| available.allocate(pages).is_some_and(|id| id < self.id);
        take(self.pages) && (0..self.ancestors).all(|_| take(1))
    }
}

/// The trees of a state that can be found by name: the tree of buckets and the top-level buckets.
struct Trees<'a> {
    base: &'a ReadTx,
    /// Name and root page.
    roots: Vec<(Option<Bytes>, u64)>,
    /// The height of the tree of buckets.
    top_depth: u64,
}

impl<'a> Trees<'a> {
    fn of(base: &'a ReadTx) -> Result<Trees<'a>> {
        let mut roots = vec![(None, base.meta().root)];
        for name in base.buckets()? {
            if let Some(bucket) = base.bucket(&name)?
                && let Root::Page(id) = bucket.root()
            {
                roots.push((Some(name), *id));
            }
        }
        let mut trees = Trees { base, roots, top_depth: 1 };
        let mut page = base.page(base.meta().root)?;
        while !page.is_leaf() && trees.top_depth < DEPTH_MAX as u64 {
            page = base.page(page.child(0))?;
            trees.top_depth += 1;
        }
        Ok(trees)
    }

    /// The page whose last overflow page is `last`. `None` if it belongs to a nested bucket or to none.
    fn page_ending_at(&self, last: u64) -> Result<Option<PageLocation>> {
        // The first page of the run is unknown. A page that looks like a header may be user data, so it has to be
        // found in a tree.
        let lowest = last.saturating_sub(RUN_PAGES_MAX).max(2);
        for id in (lowest..=last).rev() {
            let header = self.base.shared().store.read_header(id)?;
            if header.id != id || header.pages() != last - id + 1 {
                continue;
            }
            match self.base.shared().store.read_page(id, self.base.meta().high_water) {
                Ok(page) => {
                    if let Some(found) = self.locate(&page)? {
                        return Ok(Some(found));
                    }
                }
                Err(Error::Corrupt { .. }) => {}
                Err(other) => return Err(other),
            }
        }
        Ok(None)
    }

    fn locate(&self, page: &Page) -> Result<Option<PageLocation>> {
        let key = if page.count() == 0 { Bytes::new() } else { page.key_bytes(0) };
        for (bucket, root) in &self.roots {
            if let Some(depth) = self.depth_of(page.id(), *root, &key)? {
                let ancestors = depth + if bucket.is_some() { self.top_depth } else { 0 };
                // a tree with one empty page has no keys, so any key leads to it
                let pages = page.header().pages();
                return Ok(Some(PageLocation { id: page.id(), pages, ancestors, bucket: bucket.clone(), key }));
            }
        }
        Ok(None)
    }

    /// The number of levels between `root` and page `id` on the path to `key`; `None` if the page is not on it.
    fn depth_of(&self, id: u64, root: u64, key: &[u8]) -> Result<Option<u64>> {
        let mut at = root;
        for depth in 0..DEPTH_MAX as u64 {
            if at == id {
                return Ok(Some(depth));
            }
            let page = self.base.page(at)?;
            if page.is_leaf() {
                break;
            }
            at = page.child(page.child_for(key));
        }
        Ok(None)
    }
}
