//! Listings, changes, usage and hashes of a state, against lists and sums that the tests make themselves.

use disk::MemDisk;
use rand::rngs::SmallRng;
use rand::seq::index::sample;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::index::{KeyRange, Usage};
use crate::revision::RecordKey;
use crate::testing::*;
use crate::{Bucket, Options, Store};

const KEYS: usize = 6;

/// The number of a key, and its put or deletion.
type Written = (usize, RecordKey);

/// Compacts a random history at each of its revisions. `check` gets each state, and the changes that it must still have.
fn at_each_compaction(check: impl Fn(&Image, &[Written])) {
    for sweeps in [false, true] {
        let (mut rng, mut store, mut left) = (SmallRng::seed_from_u64(2), new_store(), Vec::<Written>::new());
        for main in 2..22 {
            let count = rng.random_range(1..4);
            apply(&mut store, |txn| {
                for (sub, number) in (0..).zip(sample(&mut rng, KEYS, count)) {
                    let tombstone = rng.random_bool(0.4) && txn.delete_range(&key(number), b"", &mut |_| {}) == 1;
                    if !tombstone {
                        txn.put(&key(number), b"value", 0);
                    }
                    left.push((number, RecordKey { revision: Revision { main, sub }, tombstone }));
                }
            });
        }
        check(store.image(), &left);
        for at in 2..22 {
            compact(&mut store, at);
            if sweeps {
                sweep(&mut store);
            }
            let all = left.clone();
            left.retain(|(number, record)| {
                let main = record.revision.main;
                let is_replaced = all.iter().any(|(n, it)| n == number && (main + 1..=at).contains(&it.revision.main));
                main >= at || !(is_replaced || record.tombstone)
            });
            check(store.image(), &left);
        }
    }
}

/// Newest first: the main revision, and whether it is a put.
fn changes_of(left: &[Written], number: usize) -> Vec<(i64, bool)> {
    left.iter().rev().filter(|(n, _)| *n == number).map(|(_, it)| (it.revision.main, !it.tombstone)).collect()
}

#[test]
fn the_changes_of_a_key_reach_back_to_its_state_at_the_compaction() {
    at_each_compaction(|image, left| {
        for (number, at) in (0..KEYS).flat_map(|number| [12, 21].map(|at| (number, at))) {
            let name = key(number);
            let found = image.changes(&name, at).map(|change| (change.revision, change.put.is_some()));
            let expected = changes_of(left, number).into_iter().filter(|(main, _)| *main <= at);
            assert_eq!(Vec::from_iter(found.take(30)), Vec::from_iter(expected), "key {number} at {at} in {image:?}");
        }
    });
}

#[test]
fn a_listing_has_the_present_keys_and_the_deleted_ones_whose_values_are_left() {
    at_each_compaction(|image, left| {
        let (mut present, mut deleted) = (Vec::new(), Vec::new());
        for number in 1..KEYS - 1 {
            match changes_of(left, number)[..] {
                [(main, true), ..] => present.push((key(number), main)),
                [(main, false), (before, _), ..] => deleted.push((key(number), main, before)),
                _ => {}
            }
        }
        let (start, end) = (key(1), key(KEYS - 1));
        let keys = image.keys(&start, &end).map(|(key, meta)| (key.to_vec(), meta.mod_revision()));
        assert_eq!(Vec::from_iter(keys), present, "{image:?}");
        let deletions = image.deletions(&start, &end);
        let deletions =
            deletions.filter_map(|(key, it)| it.map(|(main, meta)| (key.to_vec(), main, meta.mod_revision())));
        assert_eq!(Vec::from_iter(deletions), deleted, "{image:?}");
    });
}

#[test]
fn a_deletion_is_listed_until_a_compaction_reaches_it() {
    let mut store = new_store();
    apply(&mut store, |txn| [txn.put(b"gone", b"value", 7), txn.put(b"kept", b"", 0)]);
    delete(&mut store, b"gone", b"");
    for (compacted, gone) in [(2, Some((3, 5, true))), (3, None)] {
        compact(&mut store, compacted);
        let listed = store.image().deletions(b"a", b"z");
        let listed = listed.map(|(key, it)| (key, it.map(|(main, meta)| (main, meta.value_len(), meta.has_lease()))));
        assert_eq!(Vec::from_iter(listed), [(&b"gone"[..], gone), (b"kept", None)]);
    }
    assert!(!store.image().key_meta(b"kept").unwrap().has_lease());
}

#[test]
fn the_first_changes_of_a_range_are_as_many_whole_revisions_as_fit() {
    let (start, end) = (key(1), key(KEYS));
    let bounds = KeyRange::new(&start, &end).bounds();
    at_each_compaction(|image, left| {
        let oldest = image.compact_revision().max(1);
        for (from, changes_max) in
            [oldest, oldest + 1, 21].into_iter().flat_map(|from| [1, 2, 5, 99].map(|n| (from, n)))
        {
            let wanted = left.iter().filter(|(number, record)| *number >= 1 && record.revision.main >= from);
            let mut expected = Vec::from_iter(wanted.map(|(_, record)| *record));
            let to = expected.get(changes_max).map_or(21, |excess| excess.revision.main - 1);
            expected.retain(|record| record.revision.main <= to);
            let found = image.first_changes(bounds, from, changes_max, KEYS);
            assert_eq!(found, Some((expected, to)), "{changes_max} from {from} in {image:?}");
        }
    });
}

#[test]
fn the_search_for_changes_gives_up_after_too_many_keys() {
    let mut store = new_store();
    put_each(&mut store, 0..10, 1);
    let succeeds = |keys_max| store.image().first_changes(KeyRange::new(b"\0", b"\0").bounds(), 1, 99, keys_max);
    assert_eq!([1, 9, 10, 11].map(|keys_max| succeeds(keys_max).is_some()), [false, false, true, true]);
}

#[test]
fn each_leaf_is_charged_to_the_first_event_that_reads_it() {
    let mut store = new_store();
    put_each(&mut store, 0..40, 300);
    commit(&mut store);
    let records = (2..42).map(|main| RecordKey { revision: Revision::first_of(main), tombstone: false });
    let mut charges = Vec::from_iter(store.image().events_of(records.collect()).map(|event| event.unwrap().1));
    assert_eq!(charges.len(), 40);
    charges.retain(|bytes| *bytes > 0);
    assert!(charges.len() <= 8 && (40 * 300..=8 * 4096).contains(&charges.iter().sum::<usize>()), "{charges:?}");
}

#[test]
fn events_that_are_not_written_yet_need_no_read() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, uncached());
    put_each(&mut store, 0..40, 300);
    commit(&mut store);
    put_each(&mut store, 0..3, 300);
    let view = store.image().snapshot();
    assert_eq!(bytes_read_by(&disk, || assert_eq!(view.events(42).unwrap().count(), 3)), 0);
    assert!(bytes_read_by(&disk, || assert_eq!(view.events(41).unwrap().count(), 4)) > 0);
}

#[test]
fn history_is_what_a_compaction_would_drop() {
    let mut store = new_store();
    for (key, value_len) in [("/a/x", 10), ("/a/x", 20), ("/a/x", 30), ("/b/z", 70), ("/c/y", 5), ("0", 2), ("0", 2)] {
        put(&mut store, key.as_bytes(), &vec![0; value_len]);
    }
    delete(&mut store, b"/b/z", b"");
    let bytes = |bytes| Usage { bytes, ..Usage::default() };
    // A deletion counts with its key.
    let (a, b) = (bytes(4 + 10 + 4 + 20), bytes(4 + 70 + 4));
    let rows = vec![("/b/".into(), b), ("/a/".into(), a)];
    let image = store.image();
    assert_eq!(image.history_by_level(b"/", 1, 2), UsageRows { total: a + b, rows: rows.clone(), more: false });
    assert_eq!(image.history_by_level(b"/", 1, 1), UsageRows { total: a + b, rows: rows[..1].to_vec(), more: true });
    assert_eq!(image.history_by_level(b"/a/", 1, 2), UsageRows { total: a, ..UsageRows::default() });
    assert_eq!(image.history_by_level(b"", 0, 2).total, a + b + bytes(1 + 2));
}

#[test]
fn the_hash_of_a_database_covers_all_pairs_but_those_that_its_rule_skips() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, Options::default());
    store.migrate_storage(Some("3.6.0"));
    put(&mut store, b"old", b"value");
    commit(&mut store);
    drop(store);
    let db = bolt::Db::open(Arc::new(disk.clone()), DB.as_ref(), bolt::Options::default()).unwrap();
    let mut tx = db.write().unwrap();
    tx.create_bucket_if_missing(b"foreign").unwrap();
    ["a", "b"].into_iter().for_each(|key| tx.put(b"foreign", key.into(), "value".into()).unwrap());
    tx.commit().unwrap();
    drop(db);

    let mut store = open(&disk, Options::default());
    put(&mut store, b"new", b"value");
    apply(&mut store, |txn| txn.put_raw(Bucket::Lease, b"term", b"value"));
    compact(&mut store, 2);
    let unwritten = store.image().snapshot();
    commit(&mut store);
    let skipped = ["consistent_index", "term", "storageVersion"];
    for (rule, count) in [(HashRule::File, 0), (HashRule::V3_4, 1), (HashRule::V3_5, 2), (HashRule::V3_7, 3)] {
        let expected = crc32c::crc32c(&concatenated(&store, &skipped[..count]));
        assert_eq!([store.image(), &unwritten].map(|image| image.hash(rule).unwrap()), [expected; 2], "{rule:?}");
    }
}

/// The names and pairs of all buckets of the file, without these keys of `meta`.
fn concatenated(store: &Store, skipped: &[&str]) -> Vec<u8> {
    let (tx, mut bytes) = (store.image().layers.file.tx(), Vec::new());
    for name in tx.buckets().unwrap() {
        bytes.extend(&name);
        let mut cursor = tx.bucket(&name).unwrap().unwrap().cursor();
        let mut pair = cursor.first().unwrap();
        while let Some((key, value)) = pair {
            if name != "meta" || !skipped.iter().any(|skipped| key == *skipped) {
                bytes.extend([key, value].concat());
            }
            pair = cursor.next().unwrap();
        }
    }
    bytes
}

#[test]
fn all_releases_hash_the_compacted_revision_and_all_but_3_4_remember_that_hash() {
    let mut store = new_store();
    put_each(&mut store, [0; 5], 1);
    compact(&mut store, 4);
    sweep(&mut store);
    for (rule, previous) in [(HashRule::V3_4, 4), (HashRule::V3_5, -1), (HashRule::V3_7, -1), (HashRule::File, -1)] {
        let answer = |revision| store.image().hash_kv(revision, rule).ok().map(|hash| hash.compact_revision);
        assert_eq!([0, 3, 4, 5, 7].map(answer), [Some(4), None, Some(previous), Some(4), None], "{rule:?}");
    }
}

#[test]
fn a_read_is_the_same_in_a_newer_view_unless_a_new_compaction_has_passed_it() {
    let mut store = new_store();
    put_each(&mut store, [0; 5], 1);
    compact(&mut store, 3);
    let old = store.image().snapshot();
    put_each(&mut store, [0], 1);
    let longer = store.image().snapshot();
    compact(&mut store, 5);
    let compacted = store.image().snapshot();
    assert!(old.is_kept_in(&old, 4) && old.is_kept_in(&longer, 2) && !longer.is_kept_in(&old, 4));
    assert_eq!([4, 5, 6].map(|revision| old.is_kept_in(&compacted, revision)), [false, true, true]);
}
