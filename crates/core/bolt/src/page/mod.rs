//! A page of the tree with its elements (docs/formats/bolt.md, "Pages").
//!
//! Invariant: a [`Page`] is a valid branch or leaf, and all elements with their keys and values are inside its bytes.
//! This is checked once after reading, so that accessors need no checks for indexes below [`Page::count`].

mod bucket_value;
mod header;
mod meta;
#[cfg(test)]
mod tests;
mod validate;

use std::ops::Range;

use bytes::Bytes;

pub(crate) use bucket_value::BucketValue;
pub(crate) use header::{
    BRANCH, BUCKET_HEADER, BUCKET_VALUE, ELEMENT, FREE_LIST, HEADER, Header, LEAF, META, u16_at, u32_at, u64_at,
};
pub(crate) use meta::{META_LEN, Meta, Metas, NO_FREE_LIST, PAGE_SIZE_MAX, PAGE_SIZE_MIN, SEALED_LEN, STAMPED_LEN};

/// The greatest valid height of a tree. A tree of 2^64 bytes has fewer levels.
pub(crate) const DEPTH_MAX: usize = 64;
/// Size above which a page is considered large.
const LARGE_PAGE_BYTES: usize = 64 << 10;

/// A valid branch or leaf page with its overflow pages.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    id: u64,
    bytes: Bytes,
}

impl Page {
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(crate) fn header(&self) -> Header {
        Header::decode(&self.bytes)
    }

    pub(crate) fn is_leaf(&self) -> bool {
        u16_at(&self.bytes, 8) == LEAF
    }

    /// The number of elements.
    pub(crate) fn count(&self) -> usize {
        usize::from(u16_at(&self.bytes, 10))
    }

    /// The offset of the key's position within an element. The length of the key follows.
    fn position_offset(&self) -> usize {
        if self.is_leaf() { 4 } else { 0 }
    }

    #[inline]
    fn key_range(&self, i: usize) -> (usize, usize) {
        key_range(&self.bytes, self.position_offset(), i)
    }

    #[inline]
    pub(crate) fn key(&self, i: usize) -> &[u8] {
        let (start, len) = self.key_range(i);
        &self.bytes[start..start + len]
    }

    #[inline]
    pub(crate) fn key_bytes(&self, i: usize) -> Bytes {
        let (start, len) = self.key_range(i);
        self.bytes.slice(start..start + len)
    }

    /// The value of a leaf element. Small values on a large page are copied, so that they do not keep the whole page
    /// in memory; others are slices of the page.
    #[inline]
    pub(crate) fn value_bytes(&self, i: usize) -> Bytes {
        debug_assert!(self.is_leaf(), "page {} is a branch", self.id);
        let range = self.value_range(i);
        if self.bytes.len() > LARGE_PAGE_BYTES && range.len() < self.bytes.len() / 4 {
            return Bytes::copy_from_slice(&self.bytes[range]);
        }
        self.bytes.slice(range)
    }

    /// The position of a leaf element's value in [`Page::bytes`].
    #[inline]
    pub(crate) fn value_range(&self, i: usize) -> Range<usize> {
        let (start, len) = self.key_range(i);
        start + len..start + len + u32_at(&self.bytes, HEADER + i * ELEMENT + 12) as usize
    }

    /// The flags of a leaf element.
    pub(crate) fn flags(&self, i: usize) -> u32 {
        u32_at(&self.bytes, HEADER + i * ELEMENT)
    }

    #[inline]
    pub(crate) fn is_bucket(&self, i: usize) -> bool {
        self.is_leaf() && self.flags(i) & BUCKET_VALUE != 0
    }

    /// The child of a branch element.
    pub(crate) fn child(&self, i: usize) -> u64 {
        u64_at(&self.bytes, HEADER + i * ELEMENT + 8)
    }

    /// The first element whose key is greater than or equal to `key`, and whether it is equal.
    pub(crate) fn search(&self, key: &[u8]) -> (usize, bool) {
        // the innermost loop of every read, so loop-invariant values are computed in advance
        let (bytes, offset) = (&self.bytes[..], self.position_offset());
        let (mut low, mut high) = (0, self.count());
        while low < high {
            let middle = (low + high) / 2;
            let (start, len) = key_range(bytes, offset, middle);
            match compare_keys(&bytes[start..start + len], key) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Greater => high = middle,
                std::cmp::Ordering::Equal => return (middle, true),
            }
        }
        (low, false)
    }

    /// Like [`Page::search`] for a key that is greater than those before `first`, and often the next one.
    pub(crate) fn search_from(&self, first: usize, key: &[u8]) -> (usize, bool) {
        match (first < self.count()).then(|| self.key(first).cmp(key)) {
            Some(std::cmp::Ordering::Less) => self.search(key),
            order => (first, order.is_some_and(|order| order.is_eq())),
        }
    }

    /// Whether the key is between the first and the last key of this page, inclusive.
    pub(crate) fn spans(&self, key: &[u8]) -> bool {
        let count = self.count();
        count > 0 && self.key(0) <= key && key <= self.key(count - 1)
    }

    /// The branch element that leads to `key`: the last one with a smaller or equal key, or else the first.
    pub(crate) fn child_for(&self, key: &[u8]) -> usize {
        match self.search(key) {
            (i, true) => i,
            (i, false) => i.saturating_sub(1),
        }
    }
}

/// The order of the bytes. Revisions and lease IDs begin with a big-endian number, which mostly decides it without a call.
#[inline]
fn compare_keys(a: &[u8], b: &[u8]) -> std::cmp::Ordering {
    match (a.first_chunk(), b.first_chunk()) {
        (Some(a), Some(b)) if a != b => u64::from_be_bytes(*a).cmp(&u64::from_be_bytes(*b)),
        _ => a.cmp(b),
    }
}

/// The offset and length of an element's key.
#[inline]
fn key_range(bytes: &[u8], offset: usize, i: usize) -> (usize, usize) {
    let at = HEADER + i * ELEMENT;
    let range = u64_at(bytes, at + offset);
    (at + range as u32 as usize, (range >> 32) as usize)
}
