//! Applies sorted changes to a tree by copy-on-write: changed pages and their ancestors get new ids.
//!
//! A single pass from the root passes each child its part of the changes, merges shrunk children with their neighbours,
//! splits those that are too large, assigns page ids, and returns the new elements for the level above. Pages of the
//! old tree are never modified; their ids are collected in [`TreeEditor::freed`].

use bytes::Bytes;

use super::commit::{CommitPhase, OnPhase};
use super::node::{BranchElement, LeafElement, Node};
use super::{FreeList, WriteTx};
use crate::error::{Error, Result};
use crate::page::{BUCKET_VALUE, BucketValue, DEPTH_MAX, Page};
use crate::page_store::PageStore;

/// The fill level of pages that are rewritten because elements were removed. etcd's defragmentation uses the same.
pub(crate) const PACKED_FILL_PERCENT: u8 = 90;

/// The change of one key. The changes of a tree are sorted by key. Only `Move` may have the same key as another
/// change.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Put(Bytes),
    Delete,
    /// The key is the name of a bucket.
    Bucket(BucketChange),
    /// Rewrites the page with this id, which is on the path to the key.
    Move(u64),
    /// Rewrites the leaf of the key as if it had lost elements, so that it is merged with such neighbours.
    Repack,
}

/// The change of a bucket.
#[derive(Clone, Debug)]
pub(crate) struct BucketChange {
    /// First delete an existing bucket of this name with its contents.
    pub(crate) delete_original: bool,
    /// Whether the bucket exists afterwards. Creates it if necessary.
    pub(crate) exists: bool,
    pub(crate) fill_percent: u8,
    pub(crate) changes: Vec<(Bytes, Change)>,
}

type Changes = [(Bytes, Change)];

/// Creates the pages of one commit.
pub(crate) struct TreeEditor<'a> {
    store: &'a PageStore,
    /// Upper bound for pages of the old state.
    old_high_water: u64,
    pub(crate) high_water: u64,
    free: &'a mut FreeList,
    /// Runs allocated from the free list, to be returned if the commit fails.
    pub(crate) allocated: Vec<(u64, u64)>,
    /// Pages that are unreachable in the new state.
    pub(crate) freed: Vec<u64>,
    /// Page images to write, in order of creation.
    pub(crate) images: Vec<(u64, Bytes)>,
    on_phase: OnPhase<'a>,
    /// The substitute content of unreadable leaves.
    stand_ins: &'a [Page],
    ascending_bucket: Option<&'a [u8]>,
    /// Whether that bucket is being edited.
    is_ascending: bool,
}

/// A child of a branch that is being edited.
enum EditedChild {
    Unchanged(BranchElement),
    /// `has_shrunk` is set if elements were removed. Only then may a child be merged with a neighbour.
    Changed {
        node: Node,
        has_shrunk: bool,
    },
}

impl EditedChild {
    fn shrunk(&self) -> Option<&Node> {
        match self {
            EditedChild::Changed { node, has_shrunk: true } => Some(node),
            _ => None,
        }
    }
}

/// A tree after its changes.
enum EditedTree {
    /// The id of its root page.
    Page(u64),
    /// A single node without a page id yet.
    Node(Node),
}

impl<'a> TreeEditor<'a> {
    /// New pages are appended from `high_water` on.
    pub(crate) fn new(
        tx: &'a WriteTx,
        high_water: u64,
        free: &'a mut FreeList,
        on_phase: OnPhase<'a>,
    ) -> TreeEditor<'a> {
        TreeEditor {
            store: &tx.shared().store,
            old_high_water: tx.base.meta().high_water,
            high_water,
            free,
            allocated: Vec::new(),
            freed: Vec::new(),
            images: Vec::new(),
            on_phase,
            stand_ins: &tx.stand_ins,
            ascending_bucket: tx.ascending_bucket,
            is_ascending: false,
        }
    }

    /// Applies changes to the tree of buckets. Returns its new root page.
    pub(crate) fn edit_top(&mut self, root: u64, changes: &Changes) -> Result<u64> {
        let page = self.load(root)?;
        match self.edit_tree(&page, changes, 50)? {
            None => Ok(root),
            Some(EditedTree::Page(id)) => Ok(id),
            Some(EditedTree::Node(node)) => self.spill(node),
        }
    }

    fn load(&self, id: u64) -> Result<Page> {
        self.store.page(id, self.old_high_water).or_else(|error| self.stand_in(id).cloned().ok_or(error))
    }

    fn stand_in(&self, id: u64) -> Option<&Page> {
        self.stand_ins.iter().find(|page| page.id() == id)
    }

    /// Applies changes to the tree below `root`; `None` if nothing changes.
    fn edit_tree(&mut self, root: &Page, changes: &Changes, fill: u8) -> Result<Option<EditedTree>> {
        let Some(mut node) = self.edit_page(root, changes, fill, 1)? else { return Ok(None) };
        loop {
            if let Node::Branch(entries) = &node {
                match entries.as_slice() {
                    [] => node = Node::Leaf(Vec::new()),
                    [only] => return Ok(Some(EditedTree::Page(only.child))),
                    _ => {}
                }
            }
            let mut pieces = node.split(self.store.page_size, fill);
            if pieces.len() == 1 {
                return Ok(pieces.pop().map(EditedTree::Node));
            }
            node = Node::Branch(self.spill_all(pieces)?);
        }
    }

    /// Applies changes below `page`. Returns its elements, which may not fit into one page, or `None` if nothing
    /// changes.
    fn edit_page(&mut self, page: &Page, changes: &Changes, fill: u8, depth: usize) -> Result<Option<Node>> {
        if depth > DEPTH_MAX {
            return Err(Error::corrupt(page.id(), "the tree is too deep"));
        }
        let moved =
            page.id() != 0 && changes.iter().any(|(_, change)| matches!(change, Change::Move(id) if *id == page.id()));
        let edited =
            if page.is_leaf() { self.edit_leaf(page, changes)? } else { self.edit_branch(page, changes, fill, depth)? };
        let edited =
            if moved || self.stand_in(page.id()).is_some() { edited.or_else(|| Some(Node::of(page))) } else { edited };
        if edited.is_some() {
            self.free_page(page);
        }
        Ok(edited)
    }

    fn free_page(&mut self, page: &Page) {
        // inline pages have no id
        if page.id() != 0 {
            self.freed.extend(page.id()..page.id() + page.header().pages());
        }
    }

    fn edit_leaf(&mut self, page: &Page, changes: &Changes) -> Result<Option<Node>> {
        let mut items = Vec::with_capacity(page.count() + changes.len());
        let mut changed = false;
        let mut i = 0;
        for (key, change) in changes {
            let (at, found) = page.search_from(i, key);
            items.extend((i..at).map(|i| LeafElement::of(page, i)));
            i = at;
            let is_bucket = found && page.is_bucket(i);
            if matches!(change, Change::Bucket(_)) {
                self.is_ascending = self.ascending_bucket == Some(&key[..]);
            }
            let new = match change {
                Change::Move(_) => continue,
                Change::Repack => {
                    changed = true;
                    continue;
                }
                Change::Put(_) | Change::Delete if is_bucket => return Err(Error::IncompatibleValue),
                Change::Put(value) => Some(LeafElement { flags: 0, key: key.clone(), value: value.clone() }),
                Change::Delete => None,
                Change::Bucket(_) if found && !is_bucket => return Err(Error::IncompatibleValue),
                Change::Bucket(bucket) => {
                    match self.edit_bucket(page.id(), found.then(|| page.value_bytes(i)), bucket)? {
                        BucketOutcome::Unchanged => continue,
                        BucketOutcome::Deleted => None,
                        BucketOutcome::Value(value) => {
                            Some(LeafElement { flags: BUCKET_VALUE, key: key.clone(), value })
                        }
                    }
                }
            };
            changed |= found || new.is_some();
            items.extend(new);
            i += usize::from(found);
        }
        if !changed {
            return Ok(None);
        }
        items.extend((i..page.count()).map(|i| LeafElement::of(page, i)));
        Ok(Some(Node::Leaf(items)))
    }

    fn edit_bucket(&mut self, page_id: u64, old: Option<Bytes>, change: &BucketChange) -> Result<BucketOutcome> {
        let mut old = old.map(|value| BucketValue::decode(page_id, &value)).transpose()?;
        let dropped = change.delete_original && old.is_some();
        if change.delete_original
            && let Some(value) = old.take()
        {
            self.free_bucket(page_id, &value, 1)?;
        }
        if !change.exists && old.is_none() {
            return Ok(if dropped { BucketOutcome::Deleted } else { BucketOutcome::Unchanged });
        }
        let sequence = old.as_ref().map_or(0, |value| value.sequence);
        let is_new = old.is_none();
        let root = match &old {
            None => empty_leaf()?,
            Some(BucketValue { inline: Some(image), .. }) => BucketValue::inline_page(page_id, image.clone())?,
            Some(value) => self.load(value.root)?,
        };
        match self.edit_tree(&root, &change.changes, change.fill_percent)? {
            None if is_new => Ok(BucketOutcome::Value(Node::Leaf(Vec::new()).inline_value(0))),
            None => Ok(BucketOutcome::Unchanged),
            Some(EditedTree::Page(id)) => Ok(BucketOutcome::Value(BucketValue::encode_root(id, sequence))),
            Some(EditedTree::Node(node)) if self.fits_inline(&node) => {
                Ok(BucketOutcome::Value(node.inline_value(sequence)))
            }
            Some(EditedTree::Node(node)) => {
                let id = self.spill(node)?;
                Ok(BucketOutcome::Value(BucketValue::encode_root(id, sequence)))
            }
        }
    }

    /// A bucket can be stored inline if it is one leaf without nested buckets and not larger than a quarter of a page.
    fn fits_inline(&self, node: &Node) -> bool {
        let no_buckets = matches!(node, Node::Leaf(items) if items.iter().all(|item| item.flags & BUCKET_VALUE == 0));
        no_buckets && node.size() <= self.store.page_size / 4
    }

    /// Frees all pages of a bucket and its nested buckets.
    fn free_bucket(&mut self, page_id: u64, value: &BucketValue, depth: usize) -> Result<()> {
        match &value.inline {
            Some(image) => self.free_tree(&BucketValue::inline_page(page_id, image.clone())?, depth),
            None => {
                let root = self.load(value.root)?;
                self.free_tree(&root, depth)
            }
        }
    }

    fn free_tree(&mut self, page: &Page, depth: usize) -> Result<()> {
        if depth > DEPTH_MAX {
            return Err(Error::corrupt(page.id(), "the tree is too deep"));
        }
        if self.freed.len() as u64 > self.old_high_water {
            return Err(Error::corrupt(page.id(), "a bucket has more pages than the file"));
        }
        self.free_page(page);
        for i in 0..page.count() {
            if !page.is_leaf() {
                let child = self.load(page.child(i))?;
                self.free_tree(&child, depth + 1)?;
            } else if page.is_bucket(i) {
                let value = BucketValue::decode(page.id(), &page.value_bytes(i))?;
                self.free_bucket(page.id(), &value, depth + 1)?;
            }
        }
        Ok(())
    }

    fn edit_branch(&mut self, page: &Page, changes: &Changes, fill: u8, depth: usize) -> Result<Option<Node>> {
        let mut children: Vec<EditedChild> = Vec::with_capacity(page.count() + 1);
        let mut changed = false;
        let mut rest = changes;
        let first = changes.first().map_or(0, |(key, _)| page.child_for(key));
        children.extend((0..first).map(|i| EditedChild::Unchanged(BranchElement::of(page, i))));
        for i in first..page.count() {
            let own = if rest.is_empty() || i + 1 == page.count() {
                std::mem::take(&mut rest)
            } else {
                let end = page.key(i + 1);
                let (own, others) = rest.split_at(rest.partition_point(|(key, _)| **key < *end));
                rest = others;
                own
            };
            let edited = if own.is_empty() {
                None
            } else {
                match self.load(page.child(i)) {
                    Ok(child) => self.edit_page(&child, own, fill, depth + 1)?.map(|node| (child.count(), node)),
                    Err(error) if error.is_corruption() && self.can_append_after(page, i, own) => {
                        self.push_child(&mut children, EditedChild::Unchanged(BranchElement::of(page, i)))?;
                        self.edit_leaf(&empty_leaf()?, own)?.map(|node| (0, node))
                    }
                    Err(error) => return Err(error),
                }
            };
            changed |= edited.is_some();
            let child = match edited {
                None => EditedChild::Unchanged(BranchElement::of(page, i)),
                Some((old_len, node)) => {
                    let is_repacked = matches!(own.first(), Some((_, Change::Repack)));
                    EditedChild::Changed { has_shrunk: is_repacked || node.len() < old_len, node }
                }
            };
            self.push_child(&mut children, child)?;
        }
        if !changed {
            return Ok(None);
        }
        self.spill_children(children, fill, depth).map(Some)
    }

    /// Whether these changes can go to a new leaf after the unreadable child `i`. A neighbour shows that it is a leaf.
    fn can_append_after(&self, branch: &Page, i: usize, changes: &Changes) -> bool {
        let is_leaf = |i| self.load(branch.child(i)).is_ok_and(|page| page.is_leaf());
        self.is_ascending
            && changes.iter().all(|(_, change)| matches!(change, Change::Put(_)))
            && (0..i).rev().any(is_leaf)
    }

    /// Appends a child. Merges it with the previous one if that saves space.
    fn push_child(&mut self, children: &mut Vec<EditedChild>, child: EditedChild) -> Result<()> {
        if matches!(&child, EditedChild::Changed { node, .. } if node.is_empty()) {
            return Ok(());
        }
        let join = children.last().is_some_and(|before| self.should_merge(before, &child));
        let Some(before) = (if join { children.pop() } else { None }) else {
            children.push(child);
            return Ok(());
        };
        (self.on_phase)(CommitPhase::Rebalance);
        let mut node = self.load_child(before)?;
        let next = self.load_child(child)?;
        if !node.append(next) {
            return Err(Error::corrupt(0, "neighbours of one level are a branch and a leaf"));
        }
        (self.on_phase)(CommitPhase::Spill);
        children.push(EditedChild::Changed { node, has_shrunk: true });
        Ok(())
    }

    /// Neighbours that have both shrunk are written anyway, so deletions leave full pages at no cost. Any other neighbour is
    /// only rewritten for a sparse child, or to save a page, and never if it is unreadable.
    fn should_merge(&self, before: &EditedChild, after: &EditedChild) -> bool {
        let (shrunk, other) = match (before.shrunk(), after.shrunk()) {
            (Some(_), Some(_)) => return true,
            (None, None) => return false,
            (Some(node), None) => (node, after),
            (None, Some(node)) => (node, before),
        };
        let page_size = self.store.page_size;
        let is_sparse = shrunk.is_sparse(page_size);
        if !is_sparse && shrunk.size() > page_size / 2 {
            return false;
        }
        let is_worth = |other: &Node| {
            (is_sparse && !other.has_only_large_values(page_size)) || shrunk.size() + other.size() <= page_size
        };
        match other {
            EditedChild::Changed { node, .. } => is_worth(node),
            EditedChild::Unchanged(entry) => match self.load(entry.child) {
                Ok(page) => is_worth(&Node::of(&page)),
                // The merge reports a failure of the disk.
                Err(error) => !error.is_corruption(),
            },
        }
    }

    fn load_child(&mut self, child: EditedChild) -> Result<Node> {
        match child {
            EditedChild::Changed { node, .. } => Ok(node),
            EditedChild::Unchanged(entry) => {
                let page = self.load(entry.child)?;
                self.free_page(&page);
                Ok(Node::of(&page))
            }
        }
    }

    fn spill_children(&mut self, mut children: Vec<EditedChild>, fill: u8, depth: usize) -> Result<Node> {
        // a root with a single changed child is replaced by that child
        if depth == 1 && children.len() == 1 && matches!(children[0], EditedChild::Changed { .. }) {
            let only = children.remove(0);
            return self.load_child(only);
        }
        let mut entries = Vec::with_capacity(children.len());
        for child in children {
            match child {
                EditedChild::Unchanged(entry) => entries.push(entry),
                EditedChild::Changed { node, has_shrunk } => {
                    let fill = if has_shrunk { fill.max(PACKED_FILL_PERCENT) } else { fill };
                    entries.extend(self.spill_all(node.split(self.store.page_size, fill))?)
                }
            }
        }
        Ok(Node::Branch(entries))
    }

    fn spill_all(&mut self, pieces: Vec<Node>) -> Result<Vec<BranchElement>> {
        let mut entries = Vec::with_capacity(pieces.len());
        for piece in pieces {
            // splitting leaves no piece empty
            let Some(key) = piece.first_key().cloned() else { continue };
            entries.push(BranchElement { key, child: self.spill(piece)? });
        }
        Ok(entries)
    }

    /// Assigns a page to a node that fits into it, and encodes it.
    fn spill(&mut self, node: Node) -> Result<u64> {
        let page_size = self.store.page_size;
        let pages = node.size().div_ceil(page_size) as u64;
        let id = self.allocate(pages);
        let image = node.encode(id, (pages - 1) as u32, pages as usize * page_size);
        self.images.push((id, image));
        Ok(id)
    }

    /// The number of pages in the free list.
    pub(crate) fn free_and_pending(&self) -> u64 {
        self.free.free_pages() + self.free.pending_pages()
    }

    /// Allocates a run of pages from the free list, or else at the end of the file.
    pub(crate) fn allocate(&mut self, pages: u64) -> u64 {
        if let Some(id) = self.free.allocate(pages) {
            self.allocated.push((id, pages));
            return id;
        }
        let id = self.high_water;
        self.high_water += pages;
        id
    }
}

enum BucketOutcome {
    Unchanged,
    Deleted,
    Value(Bytes),
}

/// The root of a bucket that does not exist yet.
fn empty_leaf() -> Result<Page> {
    Page::decode(0, Node::Leaf(Vec::new()).inline_value(0).slice(crate::page::BUCKET_HEADER..))
}
