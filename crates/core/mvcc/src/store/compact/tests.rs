//! The size of a sweep's slices, its pauses, and what it leaves.

use disk::MemDisk;

use super::*;
use crate::Options;
use crate::testing::*;

const RECORD_BYTES: usize = RECORD_HEAD_BYTES + 1000;

/// A compaction that drops every other one of 120 records, beginning with the first.
fn every_other_dropped(hashes: bool) -> Store {
    let mut store = new_store();
    store.set_hashed_bytes_max((!hashes).then_some(0));
    put_each(&mut store, (0..120).map(|number| number / 2), 1000);
    compact_all(&mut store);
    store
}

#[test]
fn a_slice_stays_within_its_records_and_bytes_and_always_makes_progress() {
    for (hashes, records_max, bytes_max, deleted_max) in [
        (false, 6, usize::MAX, 6),
        (false, 100, 4 * RECORD_BYTES, 4),
        (false, 0, 0, SLICE_RECORDS_MIN as u64),
        // For the hash, it also reads the records that stay.
        (true, 6, usize::MAX, 3),
        (true, 100, 4 * RECORD_BYTES, 2),
        (true, 0, 0, SLICE_RECORDS_MIN as u64),
    ] {
        let (mut store, mut slices) = (every_other_dropped(hashes), Vec::new());
        while store.is_sweeping() {
            let before = store.swept_records();
            store.sweep_within(records_max, bytes_max).unwrap();
            slices.extend(Some(store.swept_records() - before).filter(|records| *records > 0));
        }
        let case = format!("{hashes}, {records_max}, {bytes_max}: {slices:?}");
        assert_eq!(store.swept_records(), 60, "{case}");
        assert!(slices.iter().all(|deleted| *deleted <= deleted_max), "{case}");
        assert!(slices.len() as u64 <= 2 * 60 / deleted_max, "{case}");
    }
}

#[test]
fn a_sweep_goes_through_several_groups_of_revisions() {
    let keys = dropped::GROUP_REVISIONS as usize + 100;
    for hashes in [true, false] {
        let mut store = new_store();
        store.set_hashed_bytes_max((!hashes).then_some(0));
        put_each(&mut store, (0..2 * keys).map(|number| number / 2), 1);
        let revision = store.image().revision();
        let hash = store.image().hash_kv(revision, crate::HashRule::V3_7).unwrap().hash;
        compact_all(&mut store);
        sweep(&mut store);
        assert_eq!(store.image().hash_of_compaction(revision).map(|it| it.hash), hashes.then_some(hash));
        let left = store.image().layers.records(Revision::default(), Revision::first_of(revision + 1));
        assert!(left.map(|record| record.unwrap().0.revision.main).eq((3..=revision).step_by(2)));
    }
}

#[test]
fn the_index_is_compacted_right_after_the_last_record() {
    let mut store = every_other_dropped(true);
    assert_eq!(store.next_sweep_stage(), SweepStage::Records);
    assert_eq!(store.sweep(1000).unwrap(), SweepProgress::More);
    assert_eq!((store.swept_records(), store.next_sweep_stage()), (60, SweepStage::Index { revision: 121 }));
    assert_eq!(store.sweep(1000).unwrap(), SweepProgress::Finished { revision: 121 });
    assert_eq!(store.next_sweep_stage(), SweepStage::Records);
}

#[test]
fn a_compaction_counts_as_swept_while_later_ones_wait() {
    let mut store = new_store();
    put_each(&mut store, [0; 10], 1);
    let swept = |store: &Store| [4, 5, 6, 9].map(|revision| store.has_swept(revision));
    assert_eq!(swept(&store), [true; 4]);
    compact(&mut store, 5);
    compact(&mut store, 9);
    assert_eq!(swept(&store), [false; 4]);
    while store.sweep(100).unwrap() == SweepProgress::More {}
    assert_eq!(swept(&store), [true, true, false, false]);
    sweep(&mut store);
    assert_eq!(swept(&store), [true; 4]);
}

#[test]
fn the_hashes_of_the_last_ten_compactions_are_remembered() {
    let (mut store, mut hashes) = (new_store(), Vec::new());
    put_each(&mut store, [0; 20], 1);
    for revision in 2..16 {
        let before = store.image().hash_kv(revision, crate::HashRule::V3_7).unwrap();
        hashes.push(HashKv { current_revision: 0, ..before });
        compact(&mut store, revision);
        sweep(&mut store);
        assert_eq!(store.image().compaction_hashes(), &hashes[hashes.len().saturating_sub(10)..]);
        assert_eq!(store.image().hash_of_compaction(revision).as_ref(), hashes.last());
    }
}

#[test]
fn compactions_are_merged_only_when_their_queue_is_full() {
    let mut sweeper = Sweeper::new(-1, -1);
    let at = |revision| Compaction { revision, previous: revision - 1, remember: true, present_bytes: 0 };
    (1..=PENDING_COMPACTIONS_MAX as i64).for_each(|revision| sweeper.push(at(revision)));
    assert!(sweeper.waiting.iter().all(|it| it.remember && it.previous == it.revision - 1));
    sweeper.push(at(PENDING_COMPACTIONS_MAX as i64 + 1));
    let first = sweeper.waiting[0];
    assert_eq!(
        (sweeper.waiting.len(), first.previous, first.revision, first.remember),
        (PENDING_COMPACTIONS_MAX, 0, 2, false)
    );
    assert!(sweeper.waiting.iter().skip(1).all(|it| it.remember && it.previous == it.revision - 1));
}

#[test]
fn the_present_keys_at_a_compaction_decide_whether_it_leaves_a_hash() {
    const PRESENT_BYTES: u64 = 10 * (5 + 100 + RECORD_OVERHEAD_BYTES);
    for (bytes_max, has_hash) in [(PRESENT_BYTES, true), (PRESENT_BYTES - 1, false)] {
        let mut store = new_store();
        store.set_hashed_bytes_max(Some(bytes_max));
        (0..3).for_each(|_| put_together(&mut store, 0..10, 100));
        compact(&mut store, 4);
        // Members differ in how many entries they apply before they sweep.
        put_together(&mut store, 10..20, 100);
        store.publish();
        sweep(&mut store);
        assert_eq!(store.reader().view().hash_of_compaction(4).is_some(), has_hash);
    }
}

#[test]
fn a_hash_is_ambiguous_if_no_key_exists_after_a_compaction() {
    for (has_earlier_compaction, deleted_end) in [(true, key(2)), (true, key(1)), (false, key(2))] {
        let mut store = new_store();
        put_together(&mut store, 0..2, 1);
        if has_earlier_compaction {
            compact(&mut store, 2);
        }
        delete(&mut store, &key(0), &deleted_end);
        let before = store.image().hash_kv(3, crate::HashRule::V3_7).unwrap();
        compact(&mut store, 3);
        sweep(&mut store);
        let after = store.image().hash_of_compaction(3).unwrap();
        let expected = has_earlier_compaction && deleted_end == key(2);
        assert_eq!([before.hash != after.hash, before.is_ambiguous, after.is_ambiguous], [expected; 3]);
        assert_eq!(store.image().hash_kv(0, crate::HashRule::V3_7).unwrap().is_ambiguous, deleted_end == key(2));
    }
}

#[test]
fn a_commit_knows_the_records_of_the_sweeps_that_end_in_it() {
    let mut store = new_store();
    put_each(&mut store, [0; 20], 1);
    for (revisions, records) in [([5, 9], 7), ([11, 14], 5)] {
        revisions.into_iter().for_each(|revision| compact(&mut store, revision));
        sweep(&mut store);
        assert_eq!(store.image.layers.live.compacted_records, records);
        commit(&mut store);
    }
}

#[test]
fn a_deleted_record_is_expected_to_copy_at_most_one_leaf_of_others() {
    for (hashes, keys, value_len) in [(true, 5, 1000), (true, 20, 1000), (true, 5, 10_000), (false, 40, 200)] {
        let mut store = new_store();
        store.set_hashed_bytes_max((!hashes).then_some(0));
        put_each(&mut store, (0..3).chain(0..keys), value_len);
        compact_all(&mut store);
        commit(&mut store);
        sweep(&mut store);
        let (copied_bytes, leaf_bytes) =
            (store.image.layers.live.copied_bytes, LEAF_BYTES_MIN.max(RECORD_HEAD_BYTES + value_len));
        assert!(
            (leaf_bytes / 2..=3 * leaf_bytes).contains(&copied_bytes),
            "{copied_bytes} for {keys} of {value_len} bytes"
        );
    }
}

#[test]
fn a_sweep_pauses_later_if_the_file_has_room_or_writes_are_heavy() {
    let pauses_after = |store: &mut Store, copied_bytes: usize| {
        store.image.layers.live.copied_bytes = copied_bytes;
        store.has_swept_enough()
    };
    let delete_a_record = |store: &mut Store| {
        put_each(store, [0, 0], 1);
        compact_all(store);
        sweep(store);
    };
    let mut store = new_store();
    assert!(!pauses_after(&mut store, 1 << 30), "no commit would follow");
    delete_a_record(&mut store);
    assert!(!pauses_after(&mut store, GROWTH_BYTES_MAX / 2) && pauses_after(&mut store, GROWTH_BYTES_MAX));
    put_each(&mut store, [1], GROWTH_BYTES_MAX);
    let written = store.image().unwritten_data_bytes() as usize;
    assert!(!pauses_after(&mut store, written) && pauses_after(&mut store, 10 * written));

    let mut store = with_free_pages(&MemDisk::new(1), Options::default(), 4 * GROWTH_BYTES_MAX);
    delete_a_record(&mut store);
    let free = store.image.layers.file.free_bytes() as usize;
    assert!(!pauses_after(&mut store, GROWTH_BYTES_MAX) && pauses_after(&mut store, free));
}
