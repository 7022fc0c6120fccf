//! Goes through all leaves in the order of their keys, and rewrites those whose content fits into fewer pages.

use bytes::Bytes;

use super::Budget;
use crate::db::Writer;
use crate::error::{Error, Result};
use crate::page::{DEPTH_MAX, Page};
use crate::read::{ReadTx, Root};
use crate::write::tree_editor::{BucketChange, Change, PACKED_FILL_PERCENT};
use crate::write::{Node, WriteTx};

/// The minimum number of leaves in a step, however large they are. The last leaf of a step is also the first leaf of
/// the next.
const LEAVES_MIN: usize = 4;
/// Leaves are rewritten if that saves at least one in this many of their pages.
const PAGES_PER_SAVED_PAGE: u64 = 32;

/// Where repacking continues: at the leaf that contains `key`, in the first bucket whose name is not before `bucket`.
#[derive(Clone, Debug, Default)]
pub(super) struct Position {
    bucket: Vec<u8>,
    key: Vec<u8>,
}

/// Consecutive leaves of one branch.
struct Run {
    leaves: Vec<Page>,
    /// A key of the leaf with which the next run begins; `None` at the end of the bucket.
    next: Option<Vec<u8>>,
}

/// Returns the next position, or `None` after the last bucket.
pub(super) fn step(tx: &WriteTx, writer: &mut Writer, from: &Position, budget: Budget) -> Result<Option<Position>> {
    let Some((name, root)) = next_tree(&tx.base, &from.bucket)? else { return Ok(None) };
    let first_key = if name == from.bucket { &from.key[..] } else { &[] };
    let mut pages_max = budget.pages;
    let next = loop {
        let (changes, next) = find_changes(&tx.base, root, first_key, pages_max)?;
        let is_packed = changes.is_empty();
        let change = BucketChange { delete_original: false, exists: true, fill_percent: PACKED_FILL_PERCENT, changes };
        pages_max /= 2;
        if is_packed
            || tx.rewrite(writer, vec![(name.clone(), Change::Bucket(change))], 0..0, budget)?
            || pages_max == 0
        {
            break next;
        }
    };
    Ok(Some(match next {
        Some(key) => Position { bucket: name.to_vec(), key },
        None => Position { bucket: [&name[..], &[0]].concat(), key: Vec::new() },
    }))
}

/// The name and the root of the first bucket from this name on that has pages of its own.
fn next_tree(base: &ReadTx, from: &[u8]) -> Result<Option<(Bytes, u64)>> {
    for name in base.buckets()?.into_iter().filter(|name| &name[..] >= from) {
        if let Some(bucket) = base.bucket(&name)?
            && let Root::Page(root) = bucket.root()
        {
            return Ok(Some((name, *root)));
        }
    }
    Ok(None)
}

type Changes = Vec<(Bytes, Change)>;

/// Reads about `pages_max` pages from the leaf of `key` on. Also returns the key with which to go on.
fn find_changes(base: &ReadTx, root: u64, key: &[u8], pages_max: u64) -> Result<(Changes, Option<Vec<u8>>)> {
    let mut changes = Vec::new();
    let mut pages_left = pages_max.max(1);
    let mut next = Some(key.to_vec());
    while let Some(key) = next.take_if(|_| pages_left > 0) {
        let run = Run::read(base, root, &key, pages_left)?;
        if run.is_worth_repacking(base.meta().page_size as usize) {
            changes.extend(run.leaves.iter().map(|leaf| (Bytes::copy_from_slice(leaf.key(0)), Change::Repack)));
        }
        pages_left = pages_left.saturating_sub(run.pages().max(1));
        // The next key is greater unless the tree is damaged. This check prevents an endless loop.
        next = run.next.filter(|next| *next > key);
    }
    if !changes.is_sorted_by_key(|(key, _)| key) {
        return Err(Error::corrupt(root, "the leaves of its tree are out of order"));
    }
    Ok((changes, next))
}

impl Run {
    fn read(base: &ReadTx, root: u64, key: &[u8], pages_max: u64) -> Result<Run> {
        let mut run = Run { leaves: Vec::new(), next: None };
        let mut branch = base.page(root)?;
        if branch.is_leaf() {
            return Ok(run);
        }
        for _ in 0..DEPTH_MAX {
            let i = branch.child_for(key);
            let child = base.page(branch.child(i))?;
            if child.is_leaf() {
                return run.read_leaves(base, &branch, i, pages_max).map(|()| run);
            }
            if i + 1 < branch.count() {
                run.next = Some(branch.key(i + 1).to_vec());
            }
            branch = child;
        }
        Err(Error::corrupt(root, "the tree is too deep"))
    }

    /// Bypasses the page cache, so that the pages that clients read are not evicted.
    fn read_leaves(&mut self, base: &ReadTx, branch: &Page, first: usize, pages_max: u64) -> Result<()> {
        let mut pages = 0;
        for id in (first..branch.count()).map(|i| branch.child(i)) {
            if pages >= pages_max && self.leaves.len() >= LEAVES_MIN {
                self.next = self.leaves.last().map(|leaf| leaf.key(leaf.count() - 1).to_vec());
                break;
            }
            let leaf = base.shared().store.read_page(id, base.meta().high_water)?;
            if leaf.is_leaf() && leaf.count() > 0 {
                pages += leaf.header().pages();
                self.leaves.push(leaf);
            }
        }
        Ok(())
    }

    fn pages(&self) -> u64 {
        self.leaves.iter().map(|leaf| leaf.header().pages()).sum()
    }

    fn is_worth_repacking(&self, page_size: usize) -> bool {
        let mut all = Node::Leaf(Vec::new());
        for leaf in &self.leaves {
            all.append(Node::of(leaf));
        }
        let pieces = all.split(page_size, PACKED_FILL_PERCENT);
        let packed: u64 = pieces.iter().map(|piece| piece.size().div_ceil(page_size) as u64).sum();
        packed < self.pages() && (self.pages() - packed) * PAGES_PER_SAVED_PAGE >= self.pages()
    }
}
