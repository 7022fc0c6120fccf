use super::*;
use crate::write::{BranchElement, LeafElement, Node};

fn leaf() -> Vec<u8> {
    let item = |key: &'static str, len: usize, flags| LeafElement {
        flags,
        key: Bytes::from(key),
        value: Bytes::from(vec![7; len]),
    };
    let items = vec![item("a", 0, 0), item("b", 300, 0), item("bucket", 16, BUCKET_VALUE), item("c", 5, 0)];
    Node::Leaf(items).encode(9, 0, 512).to_vec()
}

fn branch() -> Vec<u8> {
    let entry = |key: &'static str, child| BranchElement { key: Bytes::from(key), child };
    Node::Branch(vec![entry("a", 4), entry("m", 5), entry("z", 6)]).encode(9, 0, 512).to_vec()
}

#[test]
fn leaves_are_decoded_as_encoded() {
    let page = Page::decode(9, Bytes::from(leaf())).unwrap();
    assert!(page.is_leaf() && page.count() == 4);
    assert_eq!((page.key(1), page.value_bytes(1).len()), (&b"b"[..], 300));
    assert!(page.is_bucket(2) && !page.is_bucket(3));
    assert_eq!((page.search(b"bu"), page.search(b"c"), page.search(b"d")), ((2, false), (3, true), (4, false)));
}

#[test]
fn small_values_do_not_keep_large_pages_in_memory() {
    let item = |key: &'static str, len: usize| {
        let (key, value) = (Bytes::from(key), Bytes::from(vec![7; len]));
        LeafElement { flags: 0, key, value }
    };
    let page = |large| {
        let node = Node::Leaf(vec![item("a", 100), item("b", large)]);
        Page::decode(9, node.encode(9, 0, node.size())).unwrap()
    };
    for (large, kept) in [(1000, [true, true]), (1 << 20, [false, true])] {
        let page = page(large);
        let inside = |i| page.bytes().as_ptr_range().contains(&page.value_bytes(i).as_ptr());
        assert_eq!([inside(0), inside(1)], kept, "beside {large} bytes");
        assert!(page.value_bytes(0) == vec![7; 100]);
    }
}

#[test]
fn child_for_finds_the_last_child_at_or_before_a_key() {
    let page = Page::decode(9, Bytes::from(branch())).unwrap();
    let child = |key: &[u8]| page.child(page.child_for(key));
    assert_eq!([child(b"A"), child(b"a"), child(b"l"), child(b"m"), child(b"zz")], [4, 4, 4, 5, 6]);
}

#[test]
fn impossible_pages_are_refused() {
    let refused = |at: usize, new: &[u8]| {
        let mut bytes = leaf();
        bytes[at..at + new.len()].copy_from_slice(new);
        Page::decode(9, Bytes::from(bytes)).err().map(|error| error.to_string())
    };
    assert_eq!(refused(0, &[8]).as_deref(), Some("page 9: its header names page 8"));
    assert_eq!(refused(8, &[4]).as_deref(), Some("page 9: flags 0x4 are neither branch nor leaf"));
    assert_eq!(refused(10, &[0xff, 0xff]).as_deref(), Some("page 9: 65535 elements do not fit"));
    assert_eq!(refused(20, &[0xff; 4]).as_deref(), Some("page 9: element 0 lies outside of the page"));
    assert_eq!(refused(24, &[0; 4]).as_deref(), Some("page 9: element 0 has an empty key"));
    assert_eq!(refused(16 + 2 * 16 + 12, &[15]).as_deref(), Some("page 9: element 2: a bucket of 15 bytes"));
    assert_eq!(refused(80, b"b").as_deref(), Some("page 9: its keys 0 and 1 are out of order"));
    assert!(Page::decode(9, Bytes::from(vec![0; 15])).is_err());
}

/// If a page can be decoded, all accessors must work.
#[test]
fn mutated_pages_are_refused_or_readable() {
    let mut rng = testkit::Rng(1);
    let mut readable = 0;
    for round in 0..20_000 {
        let mut bytes = if round % 2 == 0 { leaf() } else { branch() };
        for _ in 0..1 + rng.below_usize(3) {
            let at = rng.below_usize(if round % 3 == 0 { 512 } else { 96 });
            bytes[at] =
                if rng.below_usize(2) == 0 { rng.below_usize(256) as u8 } else { bytes[at] ^ 1 << rng.below_usize(8) };
        }
        bytes.truncate(512 - if rng.below_usize(8) == 0 { rng.below_usize(512) } else { 0 });
        let Ok(page) = Page::decode(9, Bytes::from(bytes)) else { continue };
        readable += 1;
        for i in 0..page.count() {
            assert_eq!(page.search(page.key(i)), (i, true));
            if page.is_leaf() {
                let value = page.value_bytes(i);
                if let Ok(BucketValue { inline: Some(image), .. }) = BucketValue::decode(9, &value) {
                    BucketValue::inline_page(9, image).ok();
                }
            } else {
                page.child(page.child_for(page.key(i)));
            }
        }
    }
    assert!(readable > 1000, "{readable} of the mutated pages are readable");
}

fn leaf_of(keys: &[Vec<u8>]) -> Node {
    Node::leaf_of(&keys.iter().map(|key| (Bytes::from(key.clone()), Bytes::from("value"))).collect::<Vec<_>>())
}

fn branch_of(keys: &[Vec<u8>]) -> Node {
    Node::Branch(keys.iter().map(|key| BranchElement { key: key.clone().into(), child: 4 }).collect())
}

#[test]
fn searches_agree_with_a_sorted_list() {
    let mut rng = testkit::Rng(1);
    // Keys are shorter and longer than the eight bytes that are compared at once, and often share them.
    let key = |rng: &mut testkit::Rng| -> Vec<u8> {
        (0..rng.pick(&[1, 7, 8, 9, 10])).map(|_| if rng.one_in(6) { 0xff } else { 0 }).collect()
    };
    for round in 0..100 {
        let keys: std::collections::BTreeSet<_> = (0..round % 20).map(|_| key(&mut rng)).collect();
        let keys = Vec::from_iter(keys);
        let node = if round % 2 == 0 { leaf_of(&keys) } else { branch_of(&keys) };
        let page = Page::decode(9, node.encode(9, 0, 1024)).unwrap();
        for key in (0..10).map(|_| key(&mut rng)).chain(keys.clone()) {
            let expected = (keys.iter().filter(|other| **other < key).count(), keys.contains(&key));
            assert_eq!(page.search(&key), expected, "{key:?} in {keys:?}");
            assert!((0..=expected.0).all(|first| page.search_from(first, &key) == expected), "{key:?} in {keys:?}");
            let is_inside = keys.iter().any(|other| *other <= key) && keys.iter().any(|other| *other >= key);
            assert_eq!(page.spans(&key), is_inside, "{key:?} in {keys:?}");
        }
    }
}

#[test]
fn the_data_of_each_element_must_lie_between_the_elements_and_the_end() {
    let keys = [b"aa".to_vec(), b"bbb".to_vec(), b"cccc".to_vec()];
    // With the offset of the key's position in an element. The key's length follows it.
    for (node, position_at) in [(leaf_of(&keys), 4), (branch_of(&keys), 0)] {
        let sound = node.encode(9, 0, node.size());
        let reason = |bytes: Bytes| Page::decode(9, bytes).err().map(|error| error.to_string()).unwrap_or_default();
        let outside = |i: usize| format!("page 9: element {i} lies outside of the page");
        assert_eq!([reason(sound.clone()), reason(sound.slice(..sound.len() - 1))], [String::new(), outside(2)]);
        assert_eq!(reason(sound.slice(..64)), outside(0));
        assert_eq!(reason(sound.slice(..63)), "page 9: 3 elements do not fit");
        for i in 0..3 {
            let with = |field: usize, value: usize| {
                let mut bytes = sound.to_vec();
                bytes[16 + 16 * i + position_at + field] = value as u8;
                reason(bytes.into())
            };
            assert_eq!(with(0, 16 * (3 - i) - 1), outside(i));
            assert_eq!(with(4, 100), outside(i));
            assert_eq!(with(4, 0), format!("page 9: element {i} has an empty key"));
        }
    }
}

#[test]
fn only_a_leaf_may_be_empty() {
    assert!(Page::decode(9, leaf_of(&[]).encode(9, 0, 16)).is_ok());
    let error = Page::decode(9, branch_of(&[]).encode(9, 0, 16)).unwrap_err();
    assert_eq!(error.to_string(), "page 9: a branch without children");
}

#[test]
fn only_the_lowest_flag_of_a_leaf_element_makes_a_bucket() {
    let element = |flags, key: &'static str, len| LeafElement { flags, key: key.into(), value: vec![0; len].into() };
    let node = Node::Leaf(vec![element(2, "a", 1), element(3, "b", 16), element(0, "c", 16), element(1, "d", 17)]);
    let page = Page::decode(9, node.encode(9, 0, 512)).unwrap();
    assert_eq!(
        [0, 1, 2, 3].map(|i| (page.flags(i), page.is_bucket(i))),
        [(2, false), (3, true), (0, false), (1, true)]
    );
    // In a branch, the same place has the position of the key, which is odd for the second element.
    assert!(!Page::decode(9, Bytes::from(branch())).unwrap().is_bucket(1));
    let is_decoded = |len| BucketValue::decode(9, &vec![1; len].into()).is_ok();
    assert_eq!([0, 15, 16, 17].map(is_decoded), [false, false, true, true]);
}
