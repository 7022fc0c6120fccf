//! Reads leaves without the middle of their large values, which a start does not need.

use std::ops::Range;

use bytes::Bytes;

use crate::error::Result;
use crate::page::{BUCKET_VALUE, ELEMENT, HEADER, Header, LEAF, Page, u32_at};
use crate::page_store::{PageStore, Source};

/// Shorter values are cheaper to read than to skip.
const LARGE_VALUE_BYTES: usize = 16 << 10;
/// The parts of a large value that are read.
const HEAD_BYTES: usize = 1024;
const TAIL_BYTES: usize = 64;

/// A pair that [`crate::LockedFile::scan`] has found.
pub struct ScannedPair<'a> {
    pub(super) store: &'a PageStore,
    pub(super) high_water: u64,
    pub(super) leaf: &'a SparsePage,
    pub(super) element: usize,
}

impl ScannedPair<'_> {
    pub fn key(&self) -> &[u8] {
        self.leaf.page.key(self.element)
    }

    /// The value, and the range in it that may not have been read. The bytes in that range are meaningless.
    pub fn sparse_value(&self) -> (Bytes, Option<Range<usize>>) {
        let value = self.leaf.page.value_bytes(self.element);
        let gap = gap_in_value(value.len()).filter(|_| self.leaf.has_gaps);
        (value, gap)
    }

    /// The whole value. Reads it from the file if a part is missing.
    pub fn read_value(&self) -> Result<Bytes> {
        if let (value, None) = self.sparse_value() {
            return Ok(value);
        }
        Ok(self.store.read_page(self.leaf.page.id(), self.high_water)?.value_bytes(self.element))
    }
}

/// A page with all its keys and buckets. It must never reach the cache.
pub(super) struct SparsePage {
    pub(super) page: Page,
    has_gaps: bool,
}

impl SparsePage {
    pub(super) fn whole(page: Page) -> SparsePage {
        SparsePage { page, has_gaps: false }
    }

    pub(super) fn read(store: &PageStore, id: u64, high_water: u64) -> Result<SparsePage> {
        let mut has_gaps = false;
        let bytes = store.read_with_gaps(Source::System, id, high_water, |first, len| {
            let gaps = gaps_in_page(first, len).unwrap_or_default();
            has_gaps = !gaps.is_empty();
            gaps
        })?;
        Ok(SparsePage { page: Page::decode(id, bytes)?, has_gaps })
    }
}

fn gap_in_value(len: usize) -> Option<Range<usize>> {
    (len >= LARGE_VALUE_BYTES).then(|| HEAD_BYTES..len - TAIL_BYTES)
}

/// The ranges to skip in a page of `len` bytes that begins with `first`, which is not validated yet. `None` unless it
/// is a leaf whose pairs follow each other.
fn gaps_in_page(first: &[u8], len: usize) -> Option<Vec<Range<usize>>> {
    let header = Header::decode(first);
    let elements_end = HEADER + usize::from(header.count) * ELEMENT;
    if header.flags != LEAF || elements_end > first.len() {
        return None;
    }
    let (mut gaps, mut end) = (Vec::new(), elements_end);
    for at in (HEADER..elements_end).step_by(ELEMENT) {
        let [position, key_len, value_len] = [4, 8, 12].map(|field| u32_at(first, at + field) as usize);
        let value = at.checked_add(position).filter(|key| *key >= end)?.checked_add(key_len)?;
        end = value.checked_add(value_len).filter(|end| *end <= len)?;
        if u32_at(first, at) & BUCKET_VALUE == 0 {
            gaps.extend(gap_in_value(value_len).map(|gap| value + gap.start..value + gap.end));
        }
    }
    Some(gaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_with_overlapping_or_overlong_pairs_is_read_as_a_whole() {
        let node = crate::write::Node::leaf_of(&["a", "b"].map(|key| (key.into(), vec![1; 20_000].into())));
        let (sound, len) = (node.encode(9, 0, node.size()), node.size());
        let values = [49, 20_050];
        assert_eq!(
            gaps_in_page(&sound, len),
            Some(values.map(|at| at + HEAD_BYTES..at + 20_000 - TAIL_BYTES).to_vec())
        );
        assert_eq!(gaps_in_page(&sound, len - 1), None);
        // The kind of the page, and the position of each key.
        for at in [8, 20, 36] {
            let mut page = sound.to_vec();
            page[at] -= 1;
            assert_eq!(gaps_in_page(&page, len), None, "offset {at}");
        }
    }
}
