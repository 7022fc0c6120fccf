//! Cursors, buckets within a write transaction, and readers during writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::common::{assert_sound, content, open, options, seeds};
use bolt::{CommitPhase, Db, Options};
use bytes::Bytes;
use disk::{MemDisk, RealDisk};
use testkit::Rng;
use testkit::events::{Events, happened};

type Map = BTreeMap<Bytes, Bytes>;

fn key(n: u64) -> Bytes {
    Bytes::from(format!("{n:05}"))
}

/// Moves randomly and compares each step with the map.
fn walk(rng: &mut Rng, cursor: &mut bolt::Cursor, map: &Map) {
    let owned = |pair: Option<(&Bytes, &Bytes)>| pair.map(|(key, value)| (key.clone(), value.clone()));
    let mut at: Option<Bytes> = None;
    for _ in 0..60 {
        let (got, expected) = match (rng.below(9), &at) {
            (0, _) => (cursor.first(), owned(map.first_key_value())),
            (1, _) => (cursor.last(), owned(map.last_key_value())),
            (2, _) | (_, None) => {
                let target = key(rng.below(1000));
                (cursor.seek(&target), owned(map.range(target..).next()))
            }
            (_, Some(at)) => {
                let beyond = map.range::<Bytes, _>((std::ops::Bound::Excluded(at), std::ops::Bound::Unbounded)).next();
                (cursor.next(), owned(beyond))
            }
        };
        let got = got.unwrap();
        assert_eq!(got, expected);
        happened(if got.is_some() { "pair" } else { "end" });
        at = got.map(|(key, _)| key);
    }
}

#[test]
fn cursors_agree_with_a_map() {
    let events = Events::count();
    for seed in 0..seeds(20) {
        let mut rng = Rng(seed);
        let db = open(&MemDisk::new(seed), &options(1024)).unwrap();
        let mut map = Map::new();
        for _ in 0..6 {
            let mut tx = db.write().unwrap();
            tx.create_bucket_if_missing(b"b").unwrap();
            for _ in 0..rng.below(120) {
                let key = key(rng.below(1000));
                if rng.below(3) == 0 {
                    map.remove(&key);
                    tx.delete(b"b", key).unwrap();
                } else {
                    let value = Bytes::from(vec![rng.next_u64() as u8; rng.below(40) as usize]);
                    map.insert(key.clone(), value.clone());
                    tx.put(b"b", key, value).unwrap();
                }
            }
            tx.commit().unwrap();
            let bucket = db.read().bucket(b"b").unwrap().unwrap();
            walk(&mut rng, &mut bucket.cursor(), &map);
            walk(&mut rng, &mut bucket.cursor().with_readahead(), &map);
            for n in 0..1000 {
                assert_eq!(bucket.get(&key(n)).unwrap().as_ref(), map.get(&key(n)));
            }
        }
    }
    events.require(&["pair", "end"]);
}

#[test]
fn a_transaction_sees_its_own_buckets() {
    let db = open(&MemDisk::new(1), &options(4096)).unwrap();
    let mut tx = db.write().unwrap();
    for name in ["b", "a"] {
        tx.create_bucket_if_missing(name.as_bytes()).unwrap();
    }
    tx.put(b"a", key(1), key(2)).unwrap();
    tx.commit().unwrap();
    let mut tx = db.write().unwrap();
    tx.create_bucket_if_missing(b"c").unwrap();
    tx.delete_bucket(b"a").unwrap();
    assert_eq!(tx.buckets().unwrap(), ["b", "c"]);
    tx.create_bucket_if_missing(b"a").unwrap();
    tx.apply_sorted(b"c", [(key(1), Some(key(1))), (key(2), None)]).unwrap();
    tx.apply_sorted(b"c", [(key(1), None), (key(3), Some(key(3)))]).unwrap();
    tx.commit().unwrap();
    let reader = db.read();
    assert_eq!(reader.buckets().unwrap(), ["a", "b", "c"]);
    assert_eq!(reader.bucket(b"a").unwrap().unwrap().get(&key(1)).unwrap(), None, "a recreated bucket must be empty");
    assert_eq!(reader.bucket(b"c").unwrap().unwrap().cursor().first().unwrap(), Some((key(3), key(3))));
    assert_sound(&db, "at the end");
}

/// Each commit sets all keys to the same number. A reader that sees two different numbers is not isolated.
#[test]
fn concurrent_readers_see_one_state() {
    const KEYS: u64 = 400;
    let dir = tempfile::tempdir().unwrap();
    let options = Options { page_cache_bytes: 64 << 10, ..Options::default() };
    let db = Db::open(Arc::new(RealDisk), &dir.path().join("db"), options).unwrap();
    write_all(&db, 0, KEYS);
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let readers: Vec<_> = (0..2).map(|_| scope.spawn(|| read_until(&db, &stop))).collect();
        for round in 1..60 {
            write_all(&db, round, KEYS);
            db.shrink(40).unwrap();
        }
        stop.store(true, Ordering::Relaxed);
        for reader in readers {
            assert!(reader.join().unwrap() > 0);
        }
    });
    assert_sound(&db, "after the readers");
    let stats = db.stats();
    assert_eq!((stats.pins, stats.oldest_pin), (0, None));
    assert!(stats.cache_hits > 0 && stats.cache_misses > 0 && stats.cache_bytes <= 64 << 10);
}

#[test]
fn a_slow_copy_survives_three_commits() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = Db::open(Arc::new(RealDisk), &path, options(4096)).unwrap();
    for round in 0..20 {
        write_all(&db, 4 * round, 100);
        let (expected, mut bytes) = (content(&db.read()).unwrap(), std::fs::read(&path).unwrap());
        (1..=3).for_each(|later| write_all(&db, 4 * round + later, 100));
        bytes.splice(2 * 4096.., std::fs::read(&path).unwrap().split_off(2 * 4096));
        let copy = dir.path().join("copy");
        std::fs::write(&copy, bytes).unwrap();
        let copy = Db::open(Arc::new(RealDisk), &copy, options(4096)).unwrap();
        assert_eq!(content(&copy.read()).unwrap(), expected);
    }
}

fn write_all(db: &Db, round: u64, keys: u64) {
    let mut tx = db.write().unwrap();
    tx.create_bucket_if_missing(b"b").unwrap();
    for n in 0..keys {
        // value lengths differ between rounds, so that pages are split and merged
        let value = format!("{round:0width$}", width = 4 + (round * 37 % 200) as usize);
        tx.put(b"b", key(n), Bytes::from(value)).unwrap();
    }
    tx.commit().unwrap();
}

fn read_until(db: &Db, stop: &AtomicBool) -> u64 {
    let mut reads = 0;
    while !stop.load(Ordering::Relaxed) {
        let bucket = db.read().bucket(b"b").unwrap().unwrap();
        let mut cursor = bucket.cursor();
        let mut at = cursor.first().unwrap();
        let expected = at.as_ref().map(|(_, value)| value.clone());
        while let Some((_, value)) = at {
            assert_eq!(Some(value), expected);
            at = cursor.next().unwrap();
        }
        reads += 1;
    }
    reads
}

#[test]
fn sequential_lookups_find_keys_after_any_previous_key() {
    // A single commit places leaves consecutively in the file; many small ones scatter them.
    for (seed, commits) in (0..seeds(3)).flat_map(|seed| [(seed, 1), (seed, 50)]) {
        let mut rng = Rng(seed);
        let disk = MemDisk::new(seed);
        let db = open(&disk, &Options { page_cache_bytes: 0, ..options(1024) }).unwrap();
        let value = |n: u64| if n.is_multiple_of(100) { Bytes::from(vec![n as u8; 3000]) } else { key(n * 7) };
        for commit in 0..commits {
            let mut tx = db.write().unwrap();
            tx.create_bucket_if_missing(b"b").unwrap();
            for n in (0..3000).filter(|n| n % 3 != 1 && n * 7919 % commits == commit) {
                tx.put(b"b", key(n), value(n)).unwrap();
            }
            tx.commit().unwrap();
        }
        let bucket = db.read().bucket(b"b").unwrap().unwrap();
        let walks = [bucket.cursor(), bucket.cursor().with_readahead()].map(|mut cursor| {
            let (before, mut all) = (disk.counters().reads, Vec::from_iter(cursor.first().unwrap()));
            while let Some(pair) = cursor.next().unwrap() {
                all.push(pair);
            }
            (all, disk.counters().reads - before)
        });
        assert!(walks[0].0 == walks[1].0 && walks[0].0.len() == 2000);
        assert!(commits > 1 || walks[1].1 < walks[0].1 / 2, "{} and {} reads", walks[0].1, walks[1].1);
        let (mut reads, mut bytes) = (Vec::new(), Vec::new());
        for mut lookup in [bolt::SequentialLookup::default(), bolt::SequentialLookup::with_readahead()] {
            // jumps occasionally, otherwise advances by up to a few leaves
            for (jumps_each, step_max) in [(4, 1), (3000, 20)] {
                let (mut at, before) = (0, disk.counters());
                for _ in 0..3000 {
                    let jumps = rng.below(jumps_each) == 0;
                    at = if jumps { rng.below(3100) } else { (at + 1 + rng.below(step_max)) % 3100 };
                    let expected = (at < 3000 && at % 3 != 1).then(|| value(at));
                    assert_eq!(bucket.get_sequential(&key(at), &mut lookup).unwrap(), expected);
                }
                reads.push(disk.counters().reads - before.reads);
                bytes.push(disk.counters().bytes_read - before.bytes_read);
            }
        }
        assert!(commits > 1 || reads[3] < reads[1] / 2, "consecutive leaves must be read together: {reads:?}");
        assert!(bytes[3] < bytes[1] * 3 / 2, "too many unused bytes were read: {bytes:?}");
    }
}

#[test]
fn phases_of_a_commit_are_reported() {
    let db = open(&MemDisk::new(1), &options(1024)).unwrap();
    let phases_of = |change: &dyn Fn(u64) -> Option<Bytes>| {
        let mut tx = db.write().unwrap();
        tx.create_bucket_if_missing(b"b").unwrap();
        tx.apply_sorted(b"b", (0..3000).map(|n| (key(n), change(n)))).unwrap();
        let mut phases = Vec::new();
        tx.commit_with_phases(&mut |phase| phases.push(phase)).unwrap();
        phases
    };
    assert_eq!(phases_of(&|n| Some(key(n))), [CommitPhase::Spill, CommitPhase::Write, CommitPhase::Done]);
    let phases = phases_of(&|n| (n % 50 == 0).then(|| key(n)));
    assert!(phases.contains(&CommitPhase::Rebalance), "pages became sparse: {phases:?}");
    assert_eq!(phases[phases.len() - 3..], [CommitPhase::Spill, CommitPhase::Write, CommitPhase::Done]);
}
