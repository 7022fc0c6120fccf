//! What a store reports about its unwritten changes and its file, and what its transactions may write.

use std::panic::{AssertUnwindSafe, catch_unwind};

use disk::MemDisk;
use proto::raftpb::ConfState;

use super::load::REVISION_MAX;
use super::*;
use crate::Revision;
use crate::testing::*;

#[test]
fn pending_writes_are_counted_until_their_commit_is_taken() {
    let counts = |store: &Store| {
        let (pending, image) = (store.pending(), store.image());
        assert_eq!(pending.bytes, image.unwritten_bytes());
        assert!(pending.bytes >= image.unwritten_data_bytes() as usize + 32 * pending.changes);
        (pending.changes, pending.entries, pending.jobs, image.unwritten_data_bytes() as usize)
    };
    let (mut store, record_bytes) = (new_store(), RECORD_HEAD_BYTES + 200);
    put_together(&mut store, 0..3, 200);
    apply(&mut store, |txn| txn.put_raw(Bucket::Lease, b"key", b"value"));
    apply(&mut store, |txn| txn.delete_raw(Bucket::Lease, b"gone"));
    let data_bytes = 3 * record_bytes + "key".len() + "value".len() + "gone".len();
    assert_eq!(counts(&store), (5, 3, 0, data_bytes));

    let job = store.seal(3).unwrap();
    let data_bytes = data_bytes + "consistent_index".len() + "term".len() + 2 * 8;
    assert_eq!(counts(&store), (0, 0, 1, data_bytes));
    put_each(&mut store, [0], 200);
    assert_eq!(counts(&store), (1, 1, 1, data_bytes + record_bytes));
    store.committed(job.run().unwrap());
    assert_eq!(counts(&store), (1, 1, 0, record_bytes));
    commit(&mut store);
    assert_eq!(store.pending(), PendingWrites::default());
}

#[test]
fn swept_records_are_changes_without_data() {
    let mut store = new_store();
    put_each(&mut store, [0; 4], 200);
    compact_all(&mut store);
    commit(&mut store);
    store.sweep(100).unwrap();
    assert_eq!((store.pending().changes, store.image().unwritten_data_bytes()), (3, 0));
}

#[test]
fn a_store_is_full_only_above_its_limit() {
    let pending = |overlay_bytes_max| {
        let mut store = open(&MemDisk::new(1), Options { overlay_bytes_max, ..Options::default() });
        put(&mut store, b"key", b"value");
        store.pending()
    };
    let bytes = pending(0).bytes;
    assert_eq!([bytes - 1, bytes, bytes + 1].map(|limit| pending(limit).full), [true, false, false]);
}

#[test]
fn only_keys_and_leases_are_data() {
    for bucket in Bucket::ALL.into_iter().filter(|bucket| *bucket != Bucket::Key) {
        let mut store = new_store();
        put(&mut store, b"key", b"value");
        assert!(store.has_only_data_changes());
        apply(&mut store, |txn| txn.put_raw(bucket, b"key", b"value"));
        assert_eq!(store.has_only_data_changes(), bucket == Bucket::Lease, "{bucket:?}");
    }
}

#[test]
fn any_kind_of_change_needs_a_commit_before_the_file_is_a_snapshot() {
    let changes: [fn(&mut Store); 2] = [|store| apply(store, |_| ()), |store| store.migrate_storage(Some("3.6.0"))];
    for change in changes {
        let mut store = new_store();
        assert!(store.snapshot().is_some() && store.seal(u64::MAX).is_none());
        change(&mut store);
        assert!(store.snapshot().is_none());
        let job = store.seal(u64::MAX).unwrap();
        assert!(store.snapshot().is_none());
        store.committed(job.run().unwrap());
        let snapshot = store.snapshot().unwrap();
        let size = store.image().size();
        assert_eq!((snapshot.len(), snapshot.stream().remaining(), snapshot.is_empty()), (size, size, false));
        assert!(store.seal(u64::MAX).is_none());
    }
}

#[test]
fn a_commit_writes_no_zero_and_no_term_for_etcd_3_4() {
    for (write_term, entries, expected) in
        [(true, 0, [false, false]), (true, 1, [true, true]), (false, 1, [true, false])]
    {
        let mut store = open(&MemDisk::new(1), Options { write_term, ..Options::default() });
        put_each(&mut store, 0..entries, 1);
        commit(&mut store);
        let has = |key: MetaKey| store.image().get(Bucket::Meta, key.bytes()).unwrap().is_some();
        assert_eq!([MetaKey::ConsistentIndex, MetaKey::Term].map(has), expected);
    }
}

#[test]
fn readers_get_a_new_commit_at_once_unless_that_shows_unpublished_entries() {
    let mut store = new_store();
    for (is_published, index_in_file) in [(true, 1), (false, 1)] {
        put(&mut store, b"key", b"value");
        if is_published {
            store.publish();
        }
        let job = store.seal(u64::MAX).unwrap();
        store.committed(job.run().unwrap());
        let view = store.reader().view();
        assert_eq!((view.revision(), view.committed_file().last().index), (2, index_in_file));
    }
}

#[test]
fn each_commit_that_a_view_holds_is_an_open_reader() {
    let mut store = new_store();
    let views = [(); 2].map(|()| {
        let view = store.reader().view();
        commit(&mut store);
        view
    });
    assert_eq!(store.image().open_readers(), 3);
    drop(views);
    assert_eq!(store.image().open_readers(), 1);
}

#[test]
fn free_pages_count_for_the_size_but_hardly_for_the_quota() {
    const MIB: u64 = 1 << 20;
    let mut store = with_free_pages(&MemDisk::new(1), Options::default(), 2 << 20);
    let (image, stats) = (store.image(), store.stats());
    let (size, in_use, free) = (image.size(), image.size_in_use(), image.layers.file.free_bytes());
    assert!(free > 2 * MIB && stats.pending_pages > 0, "{stats:?}");
    assert_eq!(in_use + free + stats.pending_pages * stats.page_size, size);
    assert_eq!(
        (image.size_without_defragmentation(), image.expected_size(), image.needed_size()),
        (size, size, in_use + MIB)
    );

    put_each(&mut store, [0], 1 << 20);
    assert_eq!(store.image().expected_size(), size, "the value fits into the free pages");
    put_each(&mut store, [1], 3 << 19);
    let image = store.image();
    assert_eq!(image.expected_size(), size + image.unwritten_data_bytes() - free);
}

#[test]
fn room_that_a_defragmentation_borrows_does_not_count_until_it_is_abandoned() {
    let mut store = new_store();
    let size = store.image().size();
    let sizes = |image: &Image| [image.size_without_defragmentation(), image.expected_size(), image.needed_size()];
    store.image.borrowed_bytes = 4096;
    assert_eq!(sizes(store.image()), [size - 4096; 3]);
    store.abandon_shrinking();
    assert_eq!(sizes(store.image()), [size; 3]);
    let running = store.shrink_step(1);
    assert!(running.is_some() && store.shrink_step(1).is_none());
}

#[test]
fn the_memory_of_the_cache_and_of_the_index_is_reported() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, Options::default());
    put_together(&mut store, 0..100, 3000);
    commit(&mut store);
    drop(store);
    for (cache_bytes, expected) in [(100_000, 50_000..=100_000), (10 << 20, 300_000..=600_000)] {
        let store = open(&disk, Options { cache_bytes, ..Options::default() });
        let image = store.image();
        assert!((0..100).all(|number| image.get_kv(&key(number), 0).unwrap().is_some()));
        assert!(expected.contains(&image.cache_bytes()), "{} of {cache_bytes}", image.cache_bytes());
        assert!((100 * 10..100 * 50).contains(&image.index_bytes()), "{}", image.index_bytes());
    }
}

#[test]
fn a_transaction_reads_its_own_changes() {
    let mut store = new_store();
    apply(&mut store, |txn| {
        txn.put(b"key", b"value", 7);
        txn.put_raw(Bucket::Lease, b"id", b"lease");
        txn.set_conf_state(&ConfState { voters: vec![1], ..ConfState::default() });
        let meta = txn.key_meta(b"key").unwrap();
        assert_eq!((meta.mod_revision(), meta.value_len(), meta.has_lease()), (2, 5, true));
        assert_eq!(txn.range(&all_keys()).unwrap().next_kv().unwrap(), txn.get_kv(b"key").unwrap());
        assert_eq!(txn.get(Bucket::Lease, b"id").unwrap().unwrap(), "lease");
        assert_eq!(txn.scan(Bucket::Lease, b"", None).count(), 1);
        assert_eq!(txn.get(Bucket::Meta, b"confState").unwrap().unwrap(), r#"{"voters":[1],"auto_leave":false}"#);
        let record = txn.get(Bucket::Key, &Revision::first_of(2).to_bytes()).unwrap().unwrap();
        assert_eq!(crate::record::decode(record).unwrap().value, "value");
        assert_eq!(txn.get(Bucket::Key, b"no revision").unwrap(), None);
    });
}

#[test]
fn a_transaction_cannot_write_what_the_store_maintains() {
    for (bucket, key, is_allowed) in [
        (Bucket::Key, "any", false),
        (Bucket::Meta, "consistent_index", false),
        (Bucket::Meta, "finishedCompactRev", false),
        (Bucket::Meta, "storageVersion", true),
        (Bucket::Cluster, "term", true),
    ] {
        let mut store = new_store();
        let write = AssertUnwindSafe(|| apply(&mut store, |txn| txn.delete_raw(bucket, key.as_bytes())));
        assert_eq!(catch_unwind(write).is_ok(), is_allowed, "{key} in {bucket:?}");
    }
}

#[test]
fn offline_edits_of_raw_pairs_reach_the_file() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, Options::default());
    apply(&mut store, |txn| txn.put_raw(Bucket::Members, b"old", b"1"));
    commit(&mut store);
    store.offline().delete_raw(Bucket::Members, b"old");
    store.offline().put_raw(Bucket::Members, b"new", b"2");
    commit(&mut store);
    let store = open(&disk.power_loss(), Options::default());
    let pairs = store.image().scan(Bucket::Members, b"", None).map(Result::unwrap);
    assert_eq!(Vec::from_iter(pairs), [("new".into(), "2".into())]);
}

#[test]
fn the_revision_can_be_raised_as_far_as_a_start_accepts() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, Options::default());
    for by in [-1, 0, REVISION_MAX, i64::MAX] {
        assert!(store.offline().bump_revision(by, false).is_err(), "by {by}");
    }
    assert_eq!(store.offline().bump_revision(1, false).unwrap(), 2);
    assert_eq!(store.offline().bump_revision(REVISION_MAX - 2, false).unwrap(), REVISION_MAX);
    commit(&mut store);
    assert_eq!(open(&disk.fork(1).kill(), Options::default()).image().revision(), REVISION_MAX);
    put(&mut store, b"key", b"value");
    commit(&mut store);
    assert!(try_open(&disk.kill(), Options::default()).is_err_and(|error| error.is_damage()));
}

#[test]
fn a_read_only_store_shares_its_file_and_never_changes_it() {
    let (disk, read_only) = (MemDisk::new(1), Options { read_only: true, ..Options::default() });
    assert!(try_open(&disk, read_only.clone()).is_err(), "there is no file");
    let mut store = open(&disk, Options::default());
    apply(&mut store, |txn| [b"a", b"b"].map(|key| txn.put(key, b"value", 7)));
    commit(&mut store);
    drop(store);
    let operations = disk.operations();
    for mut store in [open(&disk, read_only.clone()), open(&disk, read_only)] {
        assert_eq!(store.image().live_keys(), 2);
        assert_eq!(store.take_lease_attachments(), [("a".into(), 7), ("b".into(), 7)]);
        put(&mut store, b"c", b"value");
        assert!(store.seal(u64::MAX).is_none() && store.shrink_step(1).is_none());
    }
    assert_eq!(disk.operations(), operations);
}

#[test]
fn a_start_drops_from_a_loaded_index_what_was_swept_after_its_base() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, with_all_files());
    put_together(&mut store, 0..5, 1);
    delete(&mut store, &key(0), &key(3));
    put_each(&mut store, [4], 1);
    compact_all(&mut store);
    assert_eq!((store.image().index_len(), store.image().live_keys()), (5, 2));
    sweep(&mut store);
    commit(&mut store);
    let started = open(&disk.kill(), with_all_files());
    assert!(started.has_loaded_index());
    assert_eq!((started.image().index_len(), started.image().index_bytes()), (2, store.image().index_bytes()));
}

#[test]
fn a_scrub_goes_through_the_file_in_steps() {
    let mut store = open(&MemDisk::new(1), with_all_files());
    put_together(&mut store, 0..10, 3000);
    commit(&mut store);
    let image = store.image();
    let offsets = std::iter::successors(Some(0), |offset| image.scrub(*offset, 8192).unwrap());
    assert_eq!(Vec::from_iter(offsets.take(100)), Vec::from_iter((0..image.size()).step_by(8192)));
}

#[test]
fn a_prefetch_reports_its_cost_and_saves_the_wait() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk, uncached());
    put_each(&mut store, 0..30, 3000);
    commit(&mut store);
    disk.empty_cache();
    let record = crate::revision::RecordKey { revision: Revision::first_of(15), tombstone: false };
    let file = &store.image().layers.file;
    assert!(file.would_wait_for(record));
    assert!(file.prefetch([(record, 3000)].into_iter()) >= 3000);
    assert!(!file.would_wait_for(record));
}
