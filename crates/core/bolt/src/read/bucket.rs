//! Buckets of a read transaction, and search by key.

use std::borrow::Cow;
use std::sync::OnceLock;

use bytes::Bytes;

use super::{Cursor, ReadTx};
use crate::error::{Error, Result};
use crate::page::{BucketValue, DEPTH_MAX, Page};

/// The root of a bucket's tree.
#[derive(Clone, Debug)]
pub(crate) enum Root {
    Page(u64),
    /// The single leaf of an inline bucket.
    Inline(Page),
}

/// The branch above a leaf.
pub(super) struct LeafParent {
    pub page: Page,
    /// The position of the leaf in the branch.
    pub position: usize,
    /// The root has depth 0.
    pub depth: usize,
}

/// A bucket of a read transaction. Keeps the transaction open.
#[derive(Clone)]
pub struct Bucket {
    tx: ReadTx,
    root: Root,
    /// The root page, cached on first use because every search begins there.
    top: OnceLock<Page>,
    sequence: u64,
}

impl Bucket {
    pub(super) fn new(tx: ReadTx, root: Root, sequence: u64) -> Bucket {
        Bucket { tx, root, top: OnceLock::new(), sequence }
    }

    /// The value of `key`, as a slice of its page if possible. `None` if the key is absent or names a nested bucket.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let (leaf, i, found) = self.find(key)?;
        Ok((found && !leaf.is_bucket(i)).then(|| leaf.value_bytes(i)))
    }

    pub fn cursor(&self) -> Cursor {
        Cursor::new(self.tx.clone(), self.root.clone())
    }

    /// The nested bucket with this name.
    pub fn nested(&self, name: &[u8]) -> Result<Option<Bucket>> {
        let (leaf, i, found) = self.find(name)?;
        if !found || !leaf.is_bucket(i) {
            return Ok(None);
        }
        Bucket::open(&self.tx, leaf.id(), &leaf.value_bytes(i)).map(Some)
    }

    /// Opens the bucket in `value`, which was found on page `page_id`.
    pub(crate) fn open(tx: &ReadTx, page_id: u64, value: &Bytes) -> Result<Bucket> {
        let value = BucketValue::decode(page_id, value)?;
        let root = match value.inline {
            Some(image) => Root::Inline(BucketValue::inline_page(page_id, image)?),
            None => Root::Page(value.root),
        };
        Ok(Bucket::new(tx.clone(), root, value.sequence))
    }

    /// The sequence number that bbolt stores for users of the bucket. Always 0 in etcd.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    pub(crate) fn root(&self) -> &Root {
        &self.root
    }

    pub(crate) fn tx(&self) -> &ReadTx {
        &self.tx
    }

    /// The leaf that contains or would contain `key`, the first element at or after it, and whether it is equal.
    fn find(&self, key: &[u8]) -> Result<(Page, usize, bool)> {
        let (_, leaf) = self.leaf_for(key)?;
        let (i, found) = leaf.search(key);
        Ok((leaf, i, found))
    }

    pub(super) fn top(&self) -> Result<&Page> {
        match (&self.root, self.top.get()) {
            (Root::Inline(page), _) | (_, Some(page)) => Ok(page),
            (Root::Page(id), None) => {
                let page = self.tx.page(*id)?;
                Ok(self.top.get_or_init(|| page))
            }
        }
    }

    /// The page at this depth on the way to `key`, or the leaf if the way ends before.
    pub(super) fn branch_for(&self, key: &[u8], depth: usize) -> Result<Page> {
        let mut page = Cow::Borrowed(self.top()?);
        for _ in 0..depth {
            if !page.is_leaf() {
                page = Cow::Owned(self.tx.page(page.child(page.child_for(key)))?);
            }
        }
        Ok(page.into_owned())
    }

    /// The leaf that contains or would contain `key`, and its parent.
    pub(super) fn leaf_for(&self, key: &[u8]) -> Result<(Option<LeafParent>, Page)> {
        let top = self.top()?;
        if top.is_leaf() {
            return Ok((None, top.clone()));
        }
        // The root is borrowed, because clones would make all readers contend for its reference count.
        let mut parent = Cow::Borrowed(top);
        for depth in 0..DEPTH_MAX - 1 {
            let i = parent.child_for(key);
            let page = self.tx.page(parent.child(i))?;
            if page.is_leaf() {
                return Ok((Some(LeafParent { page: parent.into_owned(), position: i, depth }), page));
            }
            parent = Cow::Owned(page);
        }
        Err(Error::corrupt(parent.id(), "the tree is too deep"))
    }
}
