//! Damage in a known leaf, and exactly what a salvage, a start and a sweep make of it.

#![expect(clippy::single_range_in_vec_init, reason = "these are lists of ranges")]

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, MemDisk, Open};

use super::*;
use crate::record::FieldLengths;
use crate::testing::*;
use crate::{DamagedFile, EntryId, HashRule, LOST_VALUE, LoggedPut, Options, Salvaged, Store, SweepProgress};

const PAGE: usize = 4096;
const KEYS: usize = 60;

/// About ten of them fill a leaf.
fn value(number: usize) -> Bytes {
    format!("{:.<300}", format!("<value {number:04}>")).into()
}

fn revision_of(number: usize) -> i64 {
    number as i64 + 2
}

fn keys(numbers: impl IntoIterator<Item = usize>) -> Vec<Bytes> {
    numbers.into_iter().map(|number| key(number).into()).collect()
}

/// Puts each key with its value and lease 7, in a revision of its own.
fn fill(store: &mut Store) {
    for number in 0..KEYS {
        apply(store, |txn| txn.put(&key(number), &value(number), 7));
    }
}

/// Leaves a compaction to be swept, which drops all values of [`fill`].
fn fill_and_drop(store: &mut Store) {
    fill(store);
    put_together(store, 0..KEYS, 1);
    compact_all(store);
}

/// The files of a store that has made one commit.
struct Stopped {
    disk: MemDisk,
    /// Where each value is in the database.
    offsets: BTreeMap<usize, usize>,
    hash: u32,
}

impl Stopped {
    fn after(write: impl FnOnce(&mut Store)) -> Stopped {
        let disk = MemDisk::new(1);
        let mut store = open(&disk, with_all_files());
        write(&mut store);
        commit(&mut store);
        let bytes = content(&disk, DB, store.image().size() as usize);
        let number_at = |offset: usize| {
            let digits = bytes[offset..].strip_prefix(b"<value ")?.get(..4)?;
            Some((std::str::from_utf8(digits).ok()?.parse().ok()?, offset))
        };
        let offsets = (0..bytes.len()).filter(|offset| bytes[*offset] == b'<').filter_map(number_at).collect();
        Stopped { disk, offsets, hash: store.image().hash(HashRule::File).unwrap() }
    }

    fn without_index(self) -> Stopped {
        self.disk.remove_file(Path::new(INDEX)).unwrap();
        self
    }

    /// The values in the leaf of this one.
    fn leaf(&self, number: usize) -> RangeInclusive<usize> {
        let is_in_leaf = |other: &usize| self.offsets[other] / PAGE == self.offsets[&number] / PAGE;
        let numbers = Vec::from_iter(self.offsets.keys().copied().filter(is_in_leaf));
        numbers[0]..=numbers[numbers.len() - 1]
    }

    fn overwrite(&self, offset: usize, bytes: &[u8]) {
        self.disk.open(Path::new(DB), Open::Write).unwrap().write_all_at(offset as u64, bytes).unwrap();
    }

    fn erase_leaf(&self, number: usize) -> RangeInclusive<usize> {
        self.overwrite(self.offsets[&number] / PAGE * PAGE, &[0; PAGE]);
        self.leaf(number)
    }

    fn smudge_value(&self, number: usize) {
        self.overwrite(self.offsets[&number] + 20, b"????");
    }

    fn damaged_file(&self) -> DamagedFile {
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        DamagedFile::open(&disk, Path::new(DB), Path::new(CHECKSUMS), Path::new(INDEX)).unwrap()
    }

    /// `log` gets the number of a key.
    fn salvage(&self, log: impl Fn(usize) -> Vec<LoggedPut>) -> (Salvaged, Store) {
        let puts_of = |name: &[u8]| (0..KEYS).find(|number| key(*number) == name).map_or(Vec::new(), &log);
        let target = MemDisk::new(2);
        let salvaged = self.damaged_file().copy_to(Arc::new(target.clone()), Path::new(DB), &puts_of).unwrap();
        (salvaged, open(&target, Options::default()))
    }

    fn assert_is_restored(&self, (salvaged, copy): (Salvaged, Store), rebuilt_pages: usize) {
        assert_eq!(format!("{salvaged:?}"), format!("{:?}", Salvaged { rebuilt_pages, ..Salvaged::default() }));
        assert_eq!(copy.image().hash(HashRule::File).unwrap(), self.hash);
    }
}

fn no_log(_: usize) -> Vec<LoggedPut> {
    Vec::new()
}

fn logged(index: usize, value: Bytes) -> LoggedPut {
    LoggedPut { index: index as u64, value, lease: 7 }
}

#[test]
fn an_intact_file_is_copied_as_it_is() {
    let stopped = Stopped::after(fill);
    let file = stopped.damaged_file();
    assert_eq!(file.applied(), EntryId { term: 1, index: KEYS as u64 });
    assert_eq!((file.revision_min().unwrap(), file.is_verified()), (revision_of(KEYS - 1), true));
    stopped.assert_is_restored(stopped.salvage(no_log), 0);
}

#[test]
fn a_lost_leaf_is_reported_with_its_revisions_and_the_keys_that_they_may_have_changed() {
    for number in [25, KEYS - 1] {
        let stopped = Stopped::after(fill).without_index();
        let (first, last) = stopped.erase_leaf(number).into_inner();
        let (salvaged, copy) = stopped.salvage(no_log);
        let end = if last == KEYS - 1 { i64::MAX } else { revision_of(last) };
        assert_eq!(salvaged.lost_revisions, [revision_of(first)..=end]);
        assert_eq!(salvaged.doubtful_keys, keys(0..first));
        assert_eq!(stopped.damaged_file().revision_min().unwrap(), copy.image().revision());
    }
}

#[test]
fn a_revision_that_goes_on_after_a_lost_leaf_is_reported_too() {
    let in_one_revision = |store: &mut Store| {
        apply(store, |txn| Vec::from_iter((0..KEYS).map(|number| txn.put(&key(number), &value(number), 0))));
    };
    let stopped = Stopped::after(in_one_revision).without_index();
    let leaf = stopped.erase_leaf(25);
    let (salvaged, _) = stopped.salvage(no_log);
    assert_eq!(salvaged.lost_revisions, [2..=2]);
    assert_eq!(salvaged.doubtful_keys, keys((0..KEYS).filter(|number| !leaf.contains(number))));
}

#[test]
fn a_loss_within_the_compacted_history_puts_no_other_key_in_doubt() {
    let last = revision_of(*Stopped::after(fill).leaf(25).end());
    for (compacted, has_doubts) in [(last - 1, true), (last, false), (last + 1, false)] {
        let stopped = Stopped::after(|store| {
            fill(store);
            compact(store, compacted);
            sweep(store);
        });
        stopped.erase_leaf(25);
        let (salvaged, _) = stopped.without_index().salvage(no_log);
        assert_eq!(!salvaged.doubtful_keys.is_empty(), has_doubts, "compacted at {compacted}");
    }
}

#[test]
fn the_key_index_names_the_lost_puts_and_keeps_their_leases() {
    let stopped = Stopped::after(fill);
    let leaf = stopped.erase_leaf(25);
    let (salvaged, copy) = stopped.salvage(no_log);
    assert_eq!(salvaged.lost_puts, Vec::from_iter(leaf.map(|number| (key(number).into(), revision_of(number)))));
    let kv = copy.image().get_kv(&key(25), 0).unwrap().unwrap();
    assert_eq!((&kv.value[..], kv.lease, kv.mod_revision), (LOST_VALUE, 7, revision_of(25)));
}

#[test]
fn lost_leaves_come_back_from_the_applied_puts_of_the_right_length() {
    let stopped = Stopped::after(fill);
    stopped.erase_leaf(25);
    stopped.erase_leaf(KEYS - 1);
    let log = |number| {
        let (refused, unapplied) = (logged(number + 1, "short".into()), logged(KEYS + 1, value(99)));
        vec![logged(0, value(98)), logged(number + 1, value(number)), refused, unapplied]
    };
    stopped.assert_is_restored(stopped.salvage(log), 2);
}

#[test]
fn a_leaf_with_two_damaged_values_needs_the_most_similar_ones_of_the_log() {
    let stopped = Stopped::after(fill).without_index();
    let leaf = stopped.leaf(25);
    leaf.clone().take(2).for_each(|number| stopped.smudge_value(number));
    assert_eq!(stopped.salvage(no_log).0.suspected_keys, keys(leaf));
    let log = |number| [value(9999), value(number), value(8888)].map(|value| logged(1, value)).to_vec();
    stopped.assert_is_restored(stopped.salvage(log), 1);
}

#[test]
fn wrong_puts_in_the_log_do_not_hide_the_one_that_repairs_a_leaf() {
    let stopped = Stopped::after(fill).without_index();
    stopped.smudge_value(25);
    let log = |number| vec![logged(1, value(if number == 25 { 25 } else { 9999 }))];
    stopped.assert_is_restored(stopped.salvage(log), 1);
}

#[test]
fn a_damaged_record_whose_numbers_fit_no_key_is_reported_by_its_revision() {
    let stopped = Stopped::after(fill).without_index();
    stopped.smudge_value(25);
    // The version precedes the tag and the length of the value.
    stopped.overwrite(stopped.offsets[&25] - 4, &[9]);
    let (salvaged, copy) = stopped.salvage(no_log);
    assert_eq!((salvaged.lost_puts, salvaged.lost_revisions), (vec![], vec![revision_of(25)..=revision_of(25)]));
    assert_eq!(copy.image().live_keys(), KEYS as i64 - 1);
}

#[test]
fn without_checksums_a_record_that_has_no_valid_form_is_left_out() {
    let stopped = Stopped::after(fill).without_index();
    stopped.disk.remove_file(Path::new(CHECKSUMS)).unwrap();
    stopped.overwrite(stopped.offsets[&25] - RECORD_HEAD_BYTES, &[0xff]);
    assert!(!stopped.damaged_file().is_verified());
    let (salvaged, copy) = stopped.salvage(no_log);
    assert_eq!(salvaged.lost_revisions, [revision_of(25)..=revision_of(25)]);
    assert_eq!(copy.image().live_keys(), KEYS as i64 - 1);
}

#[test]
fn another_bucket_keeps_its_readable_pairs_and_is_reported() {
    let stopped = Stopped::after(|store| {
        apply(store, |txn| (0..KEYS).for_each(|number| txn.put_raw(Bucket::Lease, &key(number), &value(number))));
    });
    let lost = stopped.erase_leaf(25).count();
    let (salvaged, copy) = stopped.salvage(no_log);
    assert_eq!(salvaged.incomplete_buckets, ["lease"]);
    assert!(salvaged.lacks(Bucket::Lease) && !salvaged.lacks(Bucket::Meta));
    assert_eq!(copy.image().scan(Bucket::Lease, b"", None).count(), KEYS - lost);
}

#[test]
fn the_records_of_a_hole_are_in_order_only_within_its_revisions() {
    let stopped = Stopped::after(fill);
    stopped.smudge_value(25);
    let store = open(&stopped.disk, with_all_files());
    let hole = read_around_holes(&store.db.read(), |_, _| Ok(())).unwrap().remove(0);
    assert!(hole.is_in_order());
    let too_short = Revision::default()..Revision::first_of(revision_of(*stopped.leaf(25).end()));
    assert!(!Hole { revisions: too_short, ..hole }.is_in_order());
}

#[test]
fn a_start_takes_the_revision_from_the_index_unless_the_lost_last_leaf_is_the_only_one() {
    let stopped = Stopped::after(fill);
    for number in [KEYS - 1, 0] {
        stopped.erase_leaf(number);
        assert_eq!(open(&stopped.disk, with_all_files()).image().revision(), revision_of(KEYS - 1));
    }
    let stopped = Stopped::after(|store| (0..8).for_each(|number| put(store, &key(number), &value(number))));
    stopped.erase_leaf(0);
    assert!(try_open(&stopped.disk, with_all_files()).is_err_and(|error| error.is_damage()));
}

#[test]
fn a_sweep_waits_for_a_commit_after_each_lost_leaf_and_ends_with_the_right_sums() {
    for (lost, hashes) in [(&[][..], true), (&[25], true), (&[25], false), (&[5, 25, 45], true), (&[5, 25], false)] {
        let stopped = Stopped::after(fill_and_drop);
        let mut sound = open(&stopped.disk.fork(1), with_all_files());
        sweep(&mut sound);
        for number in lost {
            stopped.erase_leaf(*number);
        }
        let (mut store, mut commits) = (open(&stopped.disk, with_all_files()), 0);
        store.set_hashed_bytes_max((!hashes).then_some(0));
        while store.sweep(7).unwrap() != SweepProgress::Idle {
            if store.sweep_awaits_commit() {
                let swept = store.swept_records();
                assert_eq!((store.sweep(7).unwrap(), store.swept_records()), (SweepProgress::More, swept));
                commit(&mut store);
                commits += 1;
            }
        }
        assert_eq!((commits, store.swept_records()), (lost.len(), KEYS as u64), "{lost:?}");
        assert_eq!((store.note, store.digest()), (sound.note, sound.digest()), "{lost:?}");
    }
}

#[test]
fn a_sweep_replaces_a_leaf_that_is_known_to_be_damaged_even_if_the_cache_has_it() {
    let stopped = Stopped::after(fill);
    let mut store = open(&stopped.disk, Options { cache_bytes: 1 << 20, ..with_all_files() });
    assert!((0..KEYS).all(|number| store.image().get_kv(&key(number), 0).is_ok()));
    stopped.erase_leaf(25);
    assert!(store.image().scrub(0, 1 << 20).is_err() && store.image().damage().is_some());
    put_together(&mut store, 0..KEYS, 1);
    compact_all(&mut store);
    while store.sweep(100).unwrap() != SweepProgress::Idle {
        commit(&mut store);
    }
    assert!(store.image().damage().is_none() && store.check().unwrap().is_ok());
}

#[test]
fn without_checksums_a_sweep_fails_at_a_lost_leaf() {
    let stopped = Stopped::after(fill_and_drop);
    stopped.erase_leaf(25);
    let mut store = open(&stopped.disk, Options { checksums_path: None, ..with_all_files() });
    assert!(store.sweep(1000).unwrap_err().is_damage());
    assert!(!store.is_sweeping());
}

#[test]
fn a_sweep_passes_a_lost_leaf_of_which_it_drops_nothing() {
    for hashes in [true, false] {
        let stopped = Stopped::after(|store| {
            fill(store);
            put_together(store, [0, KEYS - 1], 1);
        });
        stopped.erase_leaf(25);
        let mut store = open(&stopped.disk, with_all_files());
        store.set_hashed_bytes_max((!hashes).then_some(0));
        compact_all(&mut store);
        sweep(&mut store);
        assert_eq!((store.swept_records(), store.image().compaction_hashes().len()), (2, 0));
        assert!(store.image().get_kv(&key(25), 0).unwrap_err().is_damage());
    }
}

fn change(main: i64, created: i64, version: i64) -> Change {
    Change { revision: Revision::first_of(main), created, version, lengths: FieldLengths::default() }
}

fn fit_among(others: &[Change], put: Change, finished: i64) -> Fit {
    let mut index = Index::default();
    others.iter().for_each(|change| index.load(b"key", *change));
    fit(&index, b"key", put, finished)
}

#[test]
fn a_put_fits_into_its_gap_only_with_the_right_version_and_creation_revision() {
    let history =
        [change(2, 2, 1), change(4, 2, 2), change(6, 2, 3), change(8, 2, 0), change(10, 10, 1), change(12, 10, 2)];
    for (position, put) in history.into_iter().enumerate().filter(|(_, change)| !change.is_tombstone()) {
        let others = [&history[..position], &history[position + 1..]].concat();
        let expected = if position == history.len() - 1 { Fit::Newest } else { Fit::Superseded };
        assert!(fit_among(&others, put, -1) == expected, "{put:?}");
        for wrong in [Change { version: put.version + 1, ..put }, Change { created: put.created - 1, ..put }] {
            assert!(fit_among(&others, wrong, 100) == Fit::None, "{wrong:?}");
        }
    }
}

#[test]
fn only_a_compaction_explains_a_put_that_neither_creates_its_key_nor_follows_a_change() {
    for (others, put, finished, expected) in [
        (vec![], change(5, 5, 1), -1, Fit::Newest),
        (vec![], change(5, 5, 2), -1, Fit::None),
        (vec![], change(5, 2, 1), -1, Fit::None),
        (vec![], change(5, 2, 3), 4, Fit::None),
        (vec![], change(5, 2, 3), 5, Fit::Newest),
        (vec![change(7, 2, 4)], change(5, 2, 3), 5, Fit::Superseded),
        (vec![change(7, 2, 5)], change(5, 2, 3), 5, Fit::None),
    ] {
        assert!(fit_among(&others, put, finished) == expected, "{put:?} with {others:?} after {finished}");
    }
}
