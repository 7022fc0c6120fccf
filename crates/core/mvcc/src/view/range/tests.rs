//! What a range holds in memory, and how it is read in parts.

use super::*;
use crate::Store;
use crate::testing::*;

/// Key `n` is put in revision `n + 2`.
fn store_with(keys: usize) -> Store {
    let mut store = new_store();
    put_each(&mut store, 0..keys, 10);
    store
}

#[test]
fn a_long_range_is_copied_from_the_index_in_slices() {
    let store = store_with(1000);
    for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
        let query = RangeQuery { sort_order, min_mod_revision: 12, max_mod_revision: 991, ..all_keys() };
        let (mut range, mut found, mut slices) = (store.image().range(&query).unwrap(), Vec::new(), Vec::new());
        while let Some(kv) = range.next_kv().unwrap() {
            found.push(kv.key);
            slices.extend((range.position == 1).then(|| range.slice.len()));
        }
        if sort_order == SortOrder::Descend {
            found.reverse();
        }
        assert_eq!(found, Vec::from_iter((10..990).map(key)));
        assert!((4..=100).contains(&slices.len()), "{slices:?}");
    }
}

#[test]
fn a_slice_of_long_keys_is_short() {
    let mut store = new_store();
    (0..50).for_each(|byte| put(&mut store, &[byte + 1; 16 << 10], b""));
    let mut range = store.image().range(&all_keys()).unwrap();
    assert!((1..=16).contains(&range.slice.len()), "{}", range.slice.len());
    assert_eq!(range.next_fields(usize::MAX).unwrap().len(), 50);
}

#[test]
fn an_uncounted_range_stops_at_the_first_key_beyond_its_limit() {
    let store = store_with(10);
    for (limit, uncounted, count, more) in [(3, true, 4, true), (3, false, 10, true), (10, true, 10, false)] {
        let range = store.image().range(&RangeQuery { limit, uncounted, ..all_keys() }).unwrap();
        assert_eq!((range.len() as i64, range.count(), range.more()), (limit, count, more));
    }
}

#[test]
fn a_range_tells_the_revision_that_it_reads_from_that_of_the_store() {
    let store = store_with(10);
    for (revision, read, is_empty) in [(0, 11, false), (5, 5, false), (1, 1, true)] {
        let range = store.image().range(&RangeQuery { revision, ..all_keys() }).unwrap();
        assert_eq!((range.read_revision(), range.revision(), range.is_empty()), (read, 11, is_empty));
    }
}

#[test]
fn fields_end_with_the_first_one_that_exceeds_their_bytes() {
    let store = store_with(10);
    for keys_only in [KeysOnly::No, KeysOnly::FromIndex, KeysOnly::FromRecords] {
        let range = || store.image().range(&RangeQuery { keys_only, ..all_keys() }).unwrap();
        let field_bytes = range().encoded_len() / 10;
        for (bytes_max, count) in [(0, 1), (3 * field_bytes - 1, 3), (3 * field_bytes, 4), (usize::MAX, 10)] {
            let mut fields = range().next_fields(bytes_max).unwrap();
            for left in (1..=count).rev() {
                assert_eq!((fields.len(), fields.is_empty()), (left, false), "{keys_only:?}, {bytes_max} bytes");
                assert_eq!(fields.next_field().map(<[u8]>::len), Some(field_bytes));
            }
            assert!(fields.is_empty() && fields.next_field().is_none());
        }
    }
}

#[test]
fn the_keys_can_be_another_field_of_a_message() {
    let store = store_with(1);
    for number in [1, 6, 15] {
        let mut range = store.image().range(&all_keys()).unwrap();
        range.set_field(number);
        let mut bytes = range.next_fields(usize::MAX).unwrap().bytes().clone();
        let expected = (u32::from(number), prost::encoding::WireType::LengthDelimited);
        assert_eq!(prost::encoding::decode_key(&mut bytes).unwrap(), expected);
    }
}

#[test]
fn a_range_moves_to_a_newer_view_only_if_that_has_its_revision() {
    let mut store = store_with(100);
    let mut range = store.image().snapshot().range(&all_keys()).unwrap();
    for (compacted, moves) in [(101, true), (102, false)] {
        put_together(&mut store, 0..100, 20);
        compact(&mut store, compacted);
        sweep(&mut store);
        assert_eq!(range.move_to(&store.image().snapshot()), moves);
        assert_eq!((range.revision(), range.read_revision()), (102, 101));
    }
    let value_lens = std::iter::from_fn(|| range.next_kv().unwrap()).map(|kv| kv.value.len());
    assert_eq!(Vec::from_iter(value_lens), [10; 100]);
}

#[test]
fn sorted_values_stay_in_memory_only_if_that_was_reserved() {
    let store = store_with(5);
    for (sort_memory_bytes, held) in [(0, 0), (1 << 20, 5)] {
        let query = RangeQuery { sort_target: SortTarget::Value, sort_memory_bytes, ..all_keys() };
        assert_eq!(store.image().range(&query).unwrap().held.len(), held);
    }
}

#[test]
fn a_record_that_is_missing_or_of_another_length_than_the_index_says_is_damage() {
    let store = store_with(1);
    let mut range = store.image().range(&all_keys()).unwrap();
    let found = range.next_found().unwrap();
    assert!(range.read_found(&found).is_ok());
    for wrong in
        [FoundKey { record_len: found.record_len + 1, ..found }, FoundKey { revision: Revision::first_of(3), ..found }]
    {
        assert!(range.read_found(&wrong).unwrap_err().is_damage());
    }
}
