use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use testkit::events::{Events, happened_if};

use super::*;

/// A value of 256 bytes without a lease.
const LENGTHS: FieldLengths = FieldLengths(256 << 4);

fn put(revision: i64, created: i64, version: i64) -> Change {
    Change { revision: Revision::first_of(revision), created, version, lengths: LENGTHS }
}

#[test]
fn generations_count_versions_and_end_with_a_tombstone() {
    let mut index = Index::default();
    index.put(b"a", Revision::first_of(2), LENGTHS);
    index.put(b"a", Revision { main: 3, sub: 1 }, LENGTHS);
    index.tombstone(b"a", Revision::first_of(5));
    let (meta, _) = index.put(b"a", Revision::first_of(7), LENGTHS);
    assert_eq!(meta, KeyMeta { create_revision: 7, revision: Revision::first_of(7), version: 1, lengths: LENGTHS });
    let at = |revision| index.meta_at(b"a", revision).map(|m| (m.create_revision, m.revision.main, m.version));
    assert_eq!(at(1), None);
    assert_eq!(at(2), Some((2, 2, 1)));
    assert_eq!(at(4), Some((2, 3, 2)));
    assert_eq!(at(5), None);
    assert_eq!(at(6), None);
    assert_eq!(at(9), Some((7, 7, 1)));
}

#[test]
fn compaction_keeps_the_newest_and_a_tombstone_at_its_revision() {
    let mut index = Index::default();
    for revision in 2..=4 {
        index.put(b"a", Revision::first_of(revision), LENGTHS);
    }
    index.tombstone(b"a", Revision::first_of(5));
    index.put(b"b", Revision::first_of(6), LENGTHS);
    let changes = |index: &Index, key: &[u8]| index.get(key).map(|e| e.changes().collect::<Vec<_>>());

    let mut at_three = index.clone();
    assert_eq!(at_three.compact_slice(3, b"", 100), None);
    let left = changes(&at_three, b"a").unwrap();
    assert_eq!(left[..2], [put(3, 2, 2), put(4, 2, 3)]);

    let mut at_five = index.clone();
    assert_eq!(at_five.compact_slice(5, b"", 1), Some(b"a".to_vec()));
    assert_eq!(at_five.compact_slice(5, b"a", 1), Some(b"b".to_vec()));
    assert_eq!(changes(&at_five, b"a").unwrap(), [Change { lengths: FieldLengths::default(), ..put(5, 2, 0) }]);
    assert_eq!(at_five.compact_slice(6, b"", 1), Some(b"a".to_vec()));
    assert_eq!(changes(&at_five, b"a"), None);
    // the older snapshot is unchanged
    assert_eq!(changes(&index, b"a").unwrap().len(), 4);
}

/// Histories of one run and of many agree with a plain list through compactions.
#[test]
fn entries_agree_with_a_list() {
    let events = Events::count();
    let mut rng = SmallRng::seed_from_u64(3);
    for round in 0..60 {
        let key = vec![b'k'; rng.random_range(0..700)];
        let mut index = Index::default();
        let mut list: Vec<Change> = Vec::new();
        let mut main = 1;
        for _ in 0..rng.random_range(1..if round % 10 == 0 { 900 } else { 150 }) {
            main += rng.random_range(1..1000);
            let revision = Revision { main, sub: rng.random_range(0..3) };
            let lengths = FieldLengths::new(rng.random_range(0..3000), *[0, 7, i64::MAX].choose(&mut rng).unwrap());
            let last = list.last().copied().filter(|last| !last.is_tombstone());
            match last {
                Some(last) if rng.random_bool(0.2) => {
                    index.tombstone(&key, revision);
                    list.push(Change { revision, created: last.created, version: 0, lengths: FieldLengths::default() });
                }
                Some(last) => {
                    index.put(&key, revision, lengths);
                    list.push(Change { revision, created: last.created, version: last.version + 1, lengths });
                }
                None => {
                    index.put(&key, revision, lengths);
                    list.push(Change { revision, created: main, version: 1, lengths });
                }
            }
            if rng.random_bool(if round % 10 == 0 { 0.004 } else { 0.05 }) {
                let at = rng.random_range(1..main + 2);
                index.compact_slice(at, b"", 10);
                let before = list.len();
                compact(&mut list, at);
                happened_if(list.len() < before, "compacted changes");
            }
            check(&index, &key, &list, main);
        }
    }
    events.require(&["compacted changes", "one run", "many runs"]);
}

fn compact(list: &mut Vec<Change>, at: i64) {
    let older = list.iter().filter(|change| change.revision.main <= at).count();
    if let Some(newest) = older.checked_sub(1) {
        let keep = !list[newest].is_tombstone() || list[newest].revision.main == at;
        list.drain(..if keep { newest } else { older });
    }
}

fn check(index: &Index, key: &[u8], list: &[Change], main: i64) {
    let Some(entry) = index.get(key) else {
        assert!(list.is_empty());
        return;
    };
    happened_if(entry.overflow.is_none(), "one run");
    happened_if(list.len() > 300, "many runs");
    assert_eq!((entry.key(), entry.len()), (key, list.len()));
    assert_eq!(entry.changes().collect::<Vec<_>>(), list);
    for at in [0, main / 3, main / 2, main - 1, main, main + 1] {
        let expected = list.iter().rfind(|change| change.revision.main <= at);
        assert_eq!(entry.change_at(at).map(|c| c.revision), expected.map(|c| c.revision));
        assert!(entry.changes_since(at).eq(list.iter().copied().filter(|change| change.revision.main > at)));
        assert_eq!(entry.meta_at(at).map(|m| m.version), expected.map(|c| c.version).filter(|v| *v > 0));
    }
}

#[test]
fn a_plain_key_takes_little_memory() {
    let entry = OwnedHistory::new(b"/registry/pods/0001", put(1_000_000, 1_000_000, 1));
    assert!(entry.borrowed().inline.len() <= 1 + 19 + 1 + 4 + 2, "{entry:?}");
}

/// The lease of a node among 100,000 that are renewed in turn. The longest history must not overflow the stack when it is dropped.
#[test]
fn a_change_takes_little_memory_at_any_length() {
    let mut index = Index::default();
    for changes in 1..=300_000 {
        index.put(b"/registry/leases/node", Revision::first_of(100_000 * changes as i64), LENGTHS);
        assert!(index.memory_bytes() <= 80 + 10 * changes, "{} bytes for {changes} changes", index.memory_bytes());
    }
    assert_eq!(index.meta_at(b"/registry/leases/node", 250_000).map(|meta| meta.version), Some(2));
}

#[test]
fn changes_that_no_etcd_writes_are_held_too() {
    let mut index = Index::default();
    index.load(b"", put(i64::MAX - 1, 0, 1));
    index.load(b"", put(i64::MAX, 5, 1));
    index.load(b"k", put(4, 9, 7));
    index.load(b"k", put(9, 1, 3));
    assert_eq!(index.get(b"").unwrap().changes().collect::<Vec<_>>(), [put(i64::MAX - 1, 0, 1), put(i64::MAX, 5, 1)]);
    assert_eq!(index.get(b"k").unwrap().changes().collect::<Vec<_>>(), [put(4, 9, 7), put(9, 1, 3)]);
}

/// For each key, the revisions of its changes and whether they are puts.
type Model = BTreeMap<Vec<u8>, Vec<(i64, bool)>>;

fn random_key(rng: &mut SmallRng) -> Vec<u8> {
    let number = rng.random_range(0..20_000);
    // Some keys are prefixes of others, and some are too long to stand in a leaf.
    format!("{number}{}", "x".repeat(if number % 13 == 0 || number > 19_800 { 600 } else { 0 })).into_bytes()
}

fn assert_agrees(rng: &mut SmallRng, index: &Index, model: &Model, revisions: std::ops::RangeInclusive<i64>) {
    assert_eq!(index.len(), model.len());
    assert_eq!(index.memory_bytes(), index.from(b"").map(KeyHistory::memory_bytes).sum::<usize>());
    for _ in 0..8 {
        let (start, end, at) = (random_key(rng), random_key(rng), rng.random_range(revisions.clone()));
        let mut bound = |key| *[Bound::Included(key), Bound::Excluded(key), Bound::Unbounded].choose(rng).unwrap();
        let bounds: Bounds<'_> = (bound(&start[..]), bound(&end[..]));
        let expected: Vec<_> =
            model.iter().filter(|(key, _)| RangeBounds::<[u8]>::contains(&bounds, &key[..])).collect();
        let keys = expected.iter().map(|(key, _)| &key[..]);
        assert!(index.within(bounds, Direction::Forward).map(KeyHistory::key).eq(keys.clone()));
        assert!(index.within(bounds, Direction::Backward).map(KeyHistory::key).eq(keys.rev()));
        for at in [at, *revisions.end()] {
            let newest = expected.iter().filter_map(|(_, changes)| changes.iter().rfind(|(main, _)| *main <= at));
            assert_eq!(index.entries.count(bounds, at), newest.filter(|(_, is_put)| *is_put).count());
        }
        let found = |wanted| {
            let mut keys = BTreeSet::new();
            index.search(bounds, wanted, |entry| {
                keys.insert(entry.key());
                ControlFlow::<()>::Continue(())
            });
            keys
        };
        let (changed, compactable) = (found(Wanted::ChangedAfter(at)), found(Wanted::Compactable));
        for (key, changes) in &expected {
            assert!(changes.last().unwrap().0 <= at || changed.contains(&key[..]));
            assert!(matches!(changes[..], [(_, true)]) || compactable.contains(&key[..]));
        }
        if model.values().all(|changes| matches!(changes[..], [(_, true)])) {
            assert!(compactable.is_empty());
        }
        assert_eq!(index.get(&start).is_some(), model.contains_key(&start));
    }
}

/// The tree grows to four levels and shrinks to nothing. Snapshots and bulk-loaded copies agree too.
#[test]
fn scans_and_counts_agree_with_a_map() {
    let mut rng = SmallRng::seed_from_u64(5);
    let (mut index, mut model, mut main, mut compacted) = (Index::default(), Model::new(), 1, 1);
    for round in 0..24 {
        let before = (index.clone(), model.clone(), compacted..=main);
        let (puts, deleted_part) = match round % 12 {
            0..5 => (3000, 0.01),
            5..11 => (20, 0.6),
            _ => (0, 1.0),
        };
        for _ in 0..puts {
            let key = random_key(&mut rng);
            main += 1;
            let (_, previous) = index.put(&key, Revision::first_of(main), LENGTHS);
            if rng.random_bool(0.1) {
                index.restore(&key, previous);
            } else {
                model.entry(key).or_default().push((main, true));
            }
        }
        for (key, changes) in &mut model {
            if changes.last().unwrap().1 && rng.random_bool(deleted_part) {
                main += 1;
                index.tombstone(key, Revision::first_of(main));
                changes.push((main, false));
            }
        }
        assert_agrees(&mut rng, &index, &model, compacted..=main);
        if round % 2 == 1 {
            main += 1;
            compacted = main;
            index.compact_slice(compacted, b"", usize::MAX);
            model.retain(|_, changes| changes.last().unwrap().1);
            model.values_mut().for_each(|changes| drop(changes.drain(..changes.len() - 1)));
        }
        if round % 7 == 0 {
            let mut sorted = TreeBuilder::default();
            assert!(index.from(b"").all(|entry| sorted.push(entry)));
            assert!(!index.from(b"").any(|entry| sorted.push(entry)));
            index = Index::of_sorted(sorted);
        }
        assert_agrees(&mut rng, &before.0, &before.1, before.2);
    }
    assert_eq!(index.len(), 0);
}

/// Puts in the revisions from 2 on.
fn history_of(key: &[u8], puts: i64) -> OwnedHistory {
    OwnedHistory::from_changes(key, (1..=puts).map(|version| put(version + 1, 2, version)))
}

#[test]
fn a_history_has_the_documented_layout() {
    let small = FieldLengths::new(3, 0);
    let changes = [
        Change { lengths: small, ..put(9, 5, 4) },
        Change { revision: Revision { main: 11, sub: 6 }, created: 5, version: 0, lengths: FieldLengths::default() },
        Change { lengths: small, ..put(12, 12, 1) },
    ];
    let history = OwnedHistory::from_changes(b"k", changes.into_iter());
    let expected: [&[u8]; 5] = [&[2, b'k'], &[9, 4, 9 - 5], &[0, 3 << 4], &[2 << 2 | 0b11, 6], &[1 << 2, 3 << 4]];
    assert_eq!(history.borrowed().inline, expected.concat());
}

#[test]
fn a_leaf_holds_only_a_small_part_of_a_long_key_or_history() {
    for (key_len, puts) in (1..2000).map(|key_len| (key_len, 1)).chain((1..100).chain([2000]).map(|puts| (1, puts))) {
        let key = vec![b'k'; key_len];
        let mut index = Index::default();
        for main in 2..puts + 2 {
            index.put(&key, Revision::first_of(main), LENGTHS);
        }
        let (appended, loaded) = (index.get(&key).unwrap(), history_of(&key, puts));
        assert!(appended.inline.len() <= 1500, "{key_len} bytes, {puts} puts");
        assert_eq!((appended.key(), appended.inline), (&key[..], loaded.borrowed().inline));
    }
}

#[test]
fn the_memory_of_a_history_includes_what_is_outside_of_its_leaf() {
    for (key_len, puts) in [(1, 1), (5000, 1), (1, 1000), (5000, 1000)] {
        let bytes = history_of(&vec![b'k'; key_len], puts as i64).borrowed().memory_bytes();
        assert!(
            (key_len + 3 * puts..=key_len + 10 * puts + 100).contains(&bytes),
            "{bytes} for {key_len} bytes, {puts} puts"
        );
    }
}

#[test]
fn a_compaction_at_any_revision_leaves_the_rest_of_a_history_of_several_runs() {
    let history = history_of(b"k", 100);
    let all = Vec::from_iter(history.borrowed().changes());
    for at in 3..=101 {
        let key_history::CompactOutcome::Shortened(rest) = history.borrowed().compacted(at) else { panic!("at {at}") };
        let (rest, expected) = (rest.borrowed(), &all[at as usize - 2..]);
        assert_eq!((rest.len(), rest.changes_after(at)), (expected.len(), expected.len() - 1));
        assert_eq!(Vec::from_iter(rest.changes()), expected);
        assert_eq!(Vec::from_iter(rest.changes_from_position(expected.len() / 2)), expected[expected.len() / 2..]);
    }
}

#[test]
#[should_panic(expected = "revisions of a key must grow")]
fn a_key_cannot_change_twice_at_one_position() {
    let mut index = Index::default();
    index.put(b"k", Revision::first_of(2), LENGTHS);
    index.tombstone(b"k", Revision::first_of(2));
}
