//! A page in decoded form while it is being changed. It has no page id yet.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};

use crate::page::{BRANCH, BUCKET_VALUE, BucketValue, ELEMENT, HEADER, Header, LEAF, Page};

/// The fewest elements that a split leaves on a page.
const SPLIT_MIN: usize = 2;
/// A value of at least this many pages gets its own leaf, so that reading another value does not read and check it too.
const OWN_LEAF_PAGES_MIN: usize = 32;
/// The most elements on a page; 0xFFFF has a special meaning in free lists.
const ELEMENTS_MAX: usize = 0xFFFE;
/// The most bytes on a page, so that all offsets fit into 32 bits.
const SIZE_MAX: usize = u32::MAX as usize - (1 << 20);

/// A leaf element.
#[derive(Clone, Debug)]
pub(crate) struct LeafElement {
    pub(crate) flags: u32,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

/// A branch element.
#[derive(Clone, Debug)]
pub(crate) struct BranchElement {
    pub(crate) key: Bytes,
    pub(crate) child: u64,
}

/// The elements of one level, in any number. [`Node::split`] divides them into pages.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    Leaf(Vec<LeafElement>),
    Branch(Vec<BranchElement>),
}

impl LeafElement {
    pub(crate) fn of(page: &Page, i: usize) -> LeafElement {
        LeafElement { flags: page.flags(i), key: page.key_bytes(i), value: page.value_bytes(i) }
    }

    fn size(&self) -> usize {
        ELEMENT + self.key.len() + self.value.len()
    }
}

impl BranchElement {
    pub(crate) fn of(page: &Page, i: usize) -> BranchElement {
        BranchElement { key: page.key_bytes(i), child: page.child(i) }
    }

    fn size(&self) -> usize {
        ELEMENT + self.key.len()
    }
}

impl Node {
    pub(crate) fn leaf_of(pairs: &[(Bytes, Bytes)]) -> Node {
        Node::Leaf(pairs.iter().cloned().map(|(key, value)| LeafElement { flags: 0, key, value }).collect())
    }

    /// A leaf that has an empty bucket for each name.
    pub(crate) fn of_empty_buckets(names: &[&'static [u8]]) -> Node {
        let value = Node::Leaf(Vec::new()).inline_value(0);
        let element = |name| LeafElement { flags: BUCKET_VALUE, key: Bytes::from_static(name), value: value.clone() };
        Node::Leaf(BTreeSet::from_iter(names.iter().copied()).into_iter().map(element).collect())
    }

    pub(crate) fn of(page: &Page) -> Node {
        if page.is_leaf() {
            Node::Leaf((0..page.count()).map(|i| LeafElement::of(page, i)).collect())
        } else {
            Node::Branch((0..page.count()).map(|i| BranchElement::of(page, i)).collect())
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Node::Leaf(items) => items.len(),
            Node::Branch(entries) => entries.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The size of the encoded page.
    pub(crate) fn size(&self) -> usize {
        HEADER
            + match self {
                Node::Leaf(items) => items.iter().map(LeafElement::size).sum::<usize>(),
                Node::Branch(entries) => entries.iter().map(BranchElement::size).sum(),
            }
    }

    /// Whether the node should be merged with a neighbour after elements were removed.
    pub(crate) fn is_sparse(&self, page_size: usize) -> bool {
        self.size() <= page_size / 4 || matches!(self, Node::Branch(entries) if entries.len() < 2)
    }

    /// Whether it is a leaf of large values, which [`Node::split`] would separate from any neighbour again.
    pub(crate) fn has_only_large_values(&self, page_size: usize) -> bool {
        matches!(self, Node::Leaf(items) if items.iter().all(|item| item.size() >= OWN_LEAF_PAGES_MIN * page_size))
    }

    /// Appends the elements of the next node. Returns false without a change if one is a branch and the other a leaf.
    pub(crate) fn append(&mut self, next: Node) -> bool {
        match (self, next) {
            (Node::Leaf(items), Node::Leaf(next)) => items.extend(next),
            (Node::Branch(entries), Node::Branch(next)) => entries.extend(next),
            _ => return false,
        }
        true
    }

    /// Divides the node into pieces that fit into a page. All except the last are filled to `fill_percent`. A page
    /// with an element larger than itself has at most one other element, and overflow pages.
    pub(crate) fn split(self, page_size: usize, fill_percent: u8) -> Vec<Node> {
        let threshold = page_size * usize::from(fill_percent.clamp(10, 100)) / 100;
        match self {
            Node::Leaf(items) => {
                let groups = separate_large(items, OWN_LEAF_PAGES_MIN * page_size).into_iter();
                let split = |group| split_elements(group, LeafElement::size, page_size, threshold);
                groups.flat_map(split).map(Node::Leaf).collect()
            }
            Node::Branch(entries) => split_elements(entries, BranchElement::size, page_size, threshold)
                .into_iter()
                .map(Node::Branch)
                .collect(),
        }
    }

    /// The first key; `None` if the node is empty.
    pub(crate) fn first_key(&self) -> Option<&Bytes> {
        match self {
            Node::Leaf(items) => items.first().map(|item| &item.key),
            Node::Branch(entries) => entries.first().map(|entry| &entry.key),
        }
    }

    /// The encoded page with this id, zero-padded to `len` bytes.
    pub(crate) fn encode(&self, id: u64, overflow: u32, len: usize) -> Bytes {
        let mut page = Vec::with_capacity(len);
        self.encode_into(&mut page, id, overflow);
        assert!(page.len() <= len, "page {id} would be cut from {} bytes to {len}", page.len());
        page.resize(len, 0);
        page.into()
    }

    /// The value of a bucket that is stored inline, and consists of this leaf.
    pub(crate) fn inline_value(&self, sequence: u64) -> Bytes {
        let mut value = BucketValue::encode_root(0, sequence).to_vec();
        self.encode_into(&mut value, 0, 0);
        value.into()
    }

    pub(crate) fn encode_into(&self, page: &mut Vec<u8>, id: u64, overflow: u32) {
        assert!(self.len() <= ELEMENTS_MAX, "{} elements on a page", self.len());
        let flags = if matches!(self, Node::Leaf(_)) { LEAF } else { BRANCH };
        Header { id, flags, count: self.len() as u16, overflow }.encode(page);
        // offset from an element to its data: the remaining elements and the data of the earlier ones
        let mut distance = self.len() * ELEMENT;
        match self {
            Node::Leaf(items) => {
                for item in items {
                    page.put_u32_le(item.flags);
                    page.put_u32_le(distance as u32);
                    page.put_u32_le(item.key.len() as u32);
                    page.put_u32_le(item.value.len() as u32);
                    distance = distance + item.key.len() + item.value.len() - ELEMENT;
                }
                for item in items {
                    page.put_slice(&item.key);
                    page.put_slice(&item.value);
                }
            }
            Node::Branch(entries) => {
                for entry in entries {
                    page.put_u32_le(distance as u32);
                    page.put_u32_le(entry.key.len() as u32);
                    page.put_u64_le(entry.child);
                    distance = distance + entry.key.len() - ELEMENT;
                }
                for entry in entries {
                    page.put_slice(&entry.key);
                }
            }
        }
    }
}

/// Divides the elements into groups, in which each one of at least `large_bytes` is alone.
fn separate_large(items: Vec<LeafElement>, large_bytes: usize) -> Vec<Vec<LeafElement>> {
    let is_small = |item: &LeafElement| item.size() < large_bytes;
    if items.iter().all(is_small) {
        return vec![items];
    }
    items.chunk_by(|first, second| is_small(first) && is_small(second)).map(<[_]>::to_vec).collect()
}

fn split_elements<T>(elements: Vec<T>, size: fn(&T) -> usize, page_size: usize, threshold: usize) -> Vec<Vec<T>> {
    let sizes: Vec<usize> = elements.iter().map(size).collect();
    let mut rest_size: usize = sizes.iter().sum();
    let mut rest = elements.into_iter();
    let mut done = 0;
    let mut pieces = Vec::new();
    loop {
        let len = piece_len(&sizes[done..], rest_size, page_size, threshold);
        pieces.push(rest.by_ref().take(len).collect());
        rest_size -= sizes[done..done + len].iter().sum::<usize>();
        done += len;
        if done == sizes.len() {
            return pieces;
        }
    }
}

/// The number of elements for the next page, given their sizes and the total `sum`.
fn piece_len(sizes: &[usize], sum: usize, page_size: usize, threshold: usize) -> usize {
    let fits = sizes.len() <= SPLIT_MIN * 2 || HEADER + sum <= page_size;
    if fits && sizes.len() <= ELEMENTS_MAX && sum <= SIZE_MAX {
        return sizes.len();
    }
    // both sides of a split keep the minimum number of elements
    let mut piece_size = HEADER;
    for (i, size) in sizes.iter().enumerate() {
        let full = piece_size + size > threshold && i >= SPLIT_MIN;
        let last_chance = i + SPLIT_MIN >= sizes.len() && i > 0;
        if full || last_chance || i == ELEMENTS_MAX || (i > 0 && piece_size + size > SIZE_MAX) {
            return i;
        }
        piece_size += size;
    }
    sizes.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The smallest element that gets a leaf of its own.
    const LARGE: usize = OWN_LEAF_PAGES_MIN * 1024;

    fn leaf(sizes: &[usize]) -> Node {
        let item = |(i, size): (usize, &usize)| LeafElement {
            flags: 0,
            key: Bytes::from(format!("{i:06}")),
            value: Bytes::from(vec![1; size - ELEMENT - 6]),
        };
        Node::Leaf(sizes.iter().enumerate().map(item).collect())
    }

    fn split(sizes: &[usize], fill_percent: u8) -> Vec<usize> {
        leaf(sizes).split(1024, fill_percent).iter().map(Node::len).collect()
    }

    #[test]
    fn a_node_that_fits_is_not_split() {
        assert_eq!(split(&[], 50), [0]);
        assert_eq!(split(&[100; 10], 50), [10]);
        assert_eq!(split(&[500; 4], 50), [4], "up to four elements are never split");
    }

    #[test]
    fn pages_are_filled_to_the_fill_percentage() {
        assert_eq!(split(&[100; 23], 50), [4, 4, 4, 4, 7]);
        assert_eq!(split(&[100; 23], 90), [9, 9, 5]);
    }

    #[test]
    fn each_page_has_at_least_two_elements() {
        assert_eq!(split(&[900; 7], 50), [2, 2, 3]);
        assert_eq!(split(&[30, 30, 30, 30, 30, 5000], 90), [4, 2]);
        assert_eq!(split(&[5000, 30, 30, 30, 30, 30], 90), [2, 4]);
    }

    #[test]
    fn a_large_value_has_a_leaf_of_its_own() {
        assert_eq!(split(&[30, 30, 2 * LARGE, 2 * LARGE, 30], 90), [2, 1, 1, 1]);
    }

    #[test]
    fn size_is_the_encoded_length() {
        for node in [leaf(&[50, 30, 100]), Node::Branch(vec![BranchElement { key: Bytes::from("abc"), child: 3 }])] {
            let mut image = Vec::new();
            node.encode_into(&mut image, 5, 0);
            assert_eq!(image.len(), node.size());
        }
    }

    #[test]
    fn limits_of_a_split_are_inclusive() {
        assert_eq!(split(&[200, 200, 200, 200, 208], 50), [5]);
        assert_eq!(split(&[200, 200, 200, 200, 209], 50), [2, 3]);
        assert_eq!(split(&[100, 100, 296, 100, 500, 100], 50), [3, 3]);
        assert_eq!(split(&[100, 100, 297, 100, 500, 100], 50), [2, 4]);
        assert_eq!(split(&[30, LARGE - 1, 30], 50), [3]);
        assert_eq!(split(&[30, LARGE, 30], 50), [1, 1, 1]);
        assert_eq!(split(&[30, LARGE - 1, 2 * LARGE], 50), [2, 1]);
    }

    #[test]
    fn the_fill_percentage_is_between_10_and_100() {
        assert_eq!(split(&[25; 43], 0), [3, 40]);
        assert_eq!(split(&[25; 43], 255), [40, 3]);
    }

    #[test]
    fn counts_and_offsets_fit_into_their_fields() {
        let first_piece = |sizes: &[usize]| piece_len(sizes, sizes.iter().sum(), 16 << 20, 16 << 20);
        assert_eq!([0xFFFE, 0xFFFF, 0x10001].map(|count| first_piece(&vec![17; count])), [0xFFFE, 0xFFFD, 0xFFFE]);
        let half = u32::MAX as usize / 2;
        assert_eq!(first_piece(&[half, half / 2]), 2);
        assert_eq!(first_piece(&[half, half]), 1);
        let room = SIZE_MAX - HEADER - half;
        assert_eq!([room, room + 1, half].map(|second| first_piece(&[half, second, 30, 30, 30])), [2, 1, 1]);
    }

    fn branch(keys: &[usize]) -> Node {
        Node::Branch(keys.iter().map(|len| BranchElement { key: vec![1; *len].into(), child: 3 }).collect())
    }

    #[test]
    fn a_quarter_of_a_page_or_a_single_child_is_sparse() {
        let nodes =
            [leaf(&[240]), leaf(&[241]), branch(&[900]), branch(&[104, 104]), branch(&[104, 105]), branch(&[99; 3])];
        assert_eq!(nodes.map(|node| node.is_sparse(1024)), [true, false, true, true, false, false]);
    }

    #[test]
    fn only_a_leaf_of_large_values_stays_apart() {
        let nodes = [leaf(&[LARGE]), leaf(&[LARGE - 1]), leaf(&[2 * LARGE, 30]), branch(&[LARGE])];
        assert_eq!(nodes.map(|node| node.has_only_large_values(1024)), [true, false, false, false]);
    }
}
