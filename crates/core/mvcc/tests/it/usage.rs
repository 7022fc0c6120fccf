//! Usage by prefix equals a full count, through random operations, dropped transactions, compactions, crashes, clean
//! restarts and received snapshots. `QUORATE_OPERATIONS` sets their number.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, MemDisk, Open};
use mvcc::{EntryId, Options, Store, Usage, UsageQuery, UsageRows};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

const ROUNDS: usize = 40;

#[test]
fn usage_equals_a_full_count() {
    let operations = std::env::var("QUORATE_OPERATIONS").map_or(60_000, |text| text.parse().unwrap());
    let disk = MemDisk::new(1);
    let (rng, store) = (SmallRng::seed_from_u64(1), open(&disk));
    let mut run = Run { rng, disk, store, values: BTreeMap::new(), writes: Vec::new() };
    for round in 0..ROUNDS {
        let mut done = 0;
        while done < operations / ROUNDS {
            done += run.entry();
        }
        run.check();
        match round % 5 {
            0 => run.compact(),
            1 => run.restart(),
            2 => run.receive_snapshot(),
            3 => run.compact(),
            _ => run.crash(),
        }
        run.check();
    }
    assert!(run.values.len() > 2000, "only {} keys: the index has too few levels", run.values.len());
}

fn open(disk: &MemDisk) -> Store {
    let options = Options { index_path: Some("/index".into()), index_changes_min: 0, ..Options::default() };
    Store::open(Arc::new(disk.clone()), Path::new("/db"), options).unwrap()
}

struct Run {
    rng: SmallRng,
    disk: MemDisk,
    store: Store,
    /// The length of each key's value.
    values: BTreeMap<Vec<u8>, usize>,
    /// Revision and key of each change after the last compaction.
    writes: Vec<(i64, Vec<u8>)>,
}

impl Run {
    /// Large and small prefixes, prefixes of one key, a few hot keys, and odd names.
    fn key(&mut self) -> Vec<u8> {
        let [a, b, c] = [4, 30, 300].map(|end| self.rng.random_range(0..end));
        match self.rng.random_range(0..20) {
            0..8 => format!("/r/{a}/{}/{c}", b % 3).into_bytes(),
            8..12 => format!("/own/{a}{c}/x").into_bytes(),
            12..15 => format!("t{a}/{b}/{}", c % 20).into_bytes(),
            15 => format!("flat{c}").into_bytes(),
            16 => format!("/hot/{a}").into_bytes(),
            17 => format!("/long/{b}/{}", "x".repeat(600)).into_bytes(),
            _ => (0..=b % 6).map(|_| *b"\0/a\xff".choose(&mut self.rng).unwrap()).collect(),
        }
    }

    fn next_entry(&self) -> EntryId {
        EntryId { term: 1, index: self.store.applied().index + 1 }
    }

    /// Applies one transaction, or drops it. Returns the number of its operations.
    fn entry(&mut self) -> usize {
        let keys: Vec<_> = (0..self.rng.random_range(1..6)).map(|_| self.key()).collect();
        let (is_kept, entry) = (self.rng.random_bool(0.95), self.next_entry());
        let revision = self.store.image().revision() + 1;
        let mut txn = self.store.begin(entry);
        for key in &keys {
            if self.rng.random_bool(0.75) {
                let len = *[0, 1, 7, 40, 300].choose(&mut self.rng).unwrap();
                txn.put(key, &vec![b'v'; len], *[0, 7].choose(&mut self.rng).unwrap());
                if is_kept {
                    self.values.insert(key.clone(), len);
                    self.writes.push((revision, key.clone()));
                }
                continue;
            }
            let cut = if self.rng.random_bool(0.02) && key.len() > 3 { 2 } else { 0 };
            let start = &key[..key.len() - cut];
            let end = [start, if cut == 0 { b"\0" } else { b"5" }].concat();
            txn.delete_range(start, &end, &mut |_| ());
            let gone = self.values.range(start.to_vec()..end).map(|(key, _)| key.clone());
            for key in gone.filter(|_| is_kept).collect::<Vec<_>>() {
                self.values.remove(&key);
                self.writes.push((revision, key));
            }
        }
        if is_kept {
            txn.commit();
        }
        keys.len()
    }

    /// Checks the store during the sweep too.
    fn compact(&mut self) {
        let (at, entry) = (self.store.image().revision() - self.rng.random_range(0..100), self.next_entry());
        let mut txn = self.store.begin(entry);
        txn.compact(at).unwrap();
        txn.commit();
        self.writes.retain(|(revision, _)| *revision > at);
        self.commit();
        self.store.sweep(1000).unwrap();
        self.check();
        while self.store.is_sweeping() {
            self.store.sweep(10_000).unwrap();
            self.commit();
        }
    }

    fn commit(&mut self) {
        self.store.publish();
        if let Some(job) = self.store.seal(u64::MAX) {
            self.store.committed(job.with_leases(|| Box::new(Vec::new)).run().unwrap());
        }
    }

    fn reopen(&mut self, disk: MemDisk) {
        self.store = open(&disk);
        self.disk = disk;
    }

    /// A start from the key index file.
    fn restart(&mut self) {
        self.commit();
        self.reopen(self.disk.kill());
        assert!(self.store.has_loaded_index());
    }

    fn crash(&mut self) {
        self.commit();
        self.reopen(self.disk.power_loss());
    }

    fn receive_snapshot(&mut self) {
        self.commit();
        let (disk, mut chunks, mut offset) = (MemDisk::new(2), self.store.snapshot().unwrap().stream(), 0);
        let file = disk.open(Path::new("/db"), Open::Create { mode: 0o600 }).unwrap();
        while let Some(chunk) = chunks.next_chunk().unwrap() {
            file.write_all_at(offset, &chunk).unwrap();
            offset += chunk.len() as u64;
        }
        file.sync_all().unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        self.reopen(disk);
    }

    fn check(&mut self) {
        for case in 0..4 {
            let mut prefix = self.key();
            prefix.truncate(if case == 0 { 0 } else { self.rng.random_range(0..7) });
            let image = self.store.image();
            let age = *[0, 5, 300, i64::MAX].choose(&mut self.rng).unwrap();
            let query = UsageQuery {
                prefix: &prefix,
                depth: self.rng.random_range(0..5),
                rows_max: *[3, 50, 100_000].choose(&mut self.rng).unwrap(),
                writes_after: image.compact_revision().max(image.revision() - age),
            };
            let expected = self.count(&query);
            assert_eq!(image.usage_by_level(&query), expected, "{query:?}");
            assert_eq!(image.usage(&prefix), Usage { writes: 0, ..expected.total }, "{prefix:?}");
        }
    }

    /// Adds every key and every write to each of its rows.
    fn count(&self, query: &UsageQuery<'_>) -> UsageRows {
        let pairs =
            self.values.iter().map(|(key, len)| (key, Usage { keys: 1, bytes: (key.len() + len) as i64, writes: 0 }));
        let recent = self.writes.iter().filter(|(revision, _)| *revision > query.writes_after);
        let writes = recent.map(|(_, key)| (key, Usage { writes: 1, ..Usage::default() }));
        let (mut total, mut rows) = (Usage::default(), BTreeMap::<&[u8], Usage>::new());
        for (key, usage) in pairs.chain(writes).filter(|(key, _)| key.starts_with(query.prefix)) {
            total += usage;
            for level in mvcc::prefix::levels(key, query.prefix.len()).take(query.depth) {
                *rows.entry(level).or_default() += usage;
            }
        }
        let mut rows: Vec<_> = rows.into_iter().map(|(level, usage)| (Bytes::copy_from_slice(level), usage)).collect();
        rows.sort_by_key(|(_, usage)| Reverse(usage.bytes));
        let more = rows.len() > query.rows_max;
        rows.truncate(query.rows_max);
        UsageRows { total, rows, more }
    }
}
