//! Seeded histories with damage that checksums can't correct. A store without the damage says what is right.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use disk::{Disk, MemDisk, Open};
use mvcc::{Bucket, DamagedFile, EntryId, LOST_VALUE, LoggedPut, Options, Salvaged, Store, SweepProgress};
use testkit::Rng;

const DB: &str = "/db";
const CHECKSUMS: &str = "/checksums";
const INDEX: &str = "/index";
const PAGE: usize = 4096;
const KEYS: u64 = 60;
const MARK_BYTES: usize = 12;

struct Put {
    key: Vec<u8>,
    logged: LoggedPut,
    revision: i64,
}

/// A stopped store.
struct History {
    disk: MemDisk,
    puts: Vec<Put>,
    values: BTreeMap<Vec<u8>, Bytes>,
}

fn open(disk: &MemDisk) -> mvcc::Result<Store> {
    let (checksums_path, index_path) = (Some(CHECKSUMS.into()), Some(INDEX.into()));
    let options = Options { checksums_path, index_path, cache_bytes: 0, ..Options::default() };
    let mut store = Store::open(Arc::new(disk.clone()), Path::new(DB), options)?;
    // A sweep meets damage in other places if it reads only what it drops. The seeds decide.
    store.set_hashed_bytes_max((!disk.operations().is_multiple_of(2)).then_some(0));
    Ok(store)
}

fn commit(store: &mut Store) {
    if let Some(job) = store.seal(u64::MAX) {
        store.committed(job.with_leases(|| Box::new(Vec::new)).run().unwrap());
    }
    store.publish();
}

fn next_entry(store: &Store) -> EntryId {
    EntryId { term: 1, index: store.applied().index + 1 }
}

fn put(store: &mut Store, key: &[u8], value: &[u8]) {
    let mut txn = store.begin(next_entry(store));
    txn.put(key, value, 0);
    txn.commit();
}

fn compact(store: &mut Store, revision: i64) -> mvcc::Result<()> {
    let mut txn = store.begin(next_entry(store));
    txn.compact(revision).unwrap();
    txn.commit();
    while store.sweep(7)? != SweepProgress::Idle {
        commit(store);
    }
    commit(store);
    Ok(())
}

fn history(seed: u64) -> History {
    let mut rng = Rng(seed);
    let mut history = History { disk: MemDisk::new(seed), puts: Vec::new(), values: BTreeMap::new() };
    let mut store = open(&history.disk).unwrap();
    for round in 0..120 {
        let entry = next_entry(&store);
        let mut txn = store.begin(entry);
        let first = rng.below(KEYS);
        for key in (first..=first + rng.below(2)).map(|number| format!("key/{}", number % KEYS).into_bytes()) {
            if rng.below(6) == 0 && history.values.remove(&key).is_some() {
                txn.delete_range(&key, b"", &mut |_| {});
                continue;
            }
            let mut value = format!("<value {:04}>", history.puts.len()).into_bytes();
            value.resize([20, 300, 300, 1500, 9000][rng.below(5) as usize], b'.');
            txn.put(&key, &value, 0);
            history.values.insert(key.clone(), value.clone().into());
            let logged = LoggedPut { index: entry.index, value: value.into(), lease: 0 };
            history.puts.push(Put { key, logged, revision: txn.revision() });
        }
        txn.commit();
        if round % 40 == 39 {
            commit(&mut store);
        }
    }
    history
}

fn content(disk: &MemDisk) -> Vec<u8> {
    let file = disk.open(Path::new(DB), Open::Read).unwrap();
    let mut bytes = vec![0; (file.len().unwrap() as usize).min(400 * PAGE)];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

fn overwrite(disk: &MemDisk, offset: usize, bytes: &[u8]) {
    let file = disk.open(Path::new(DB), Open::Write).unwrap();
    file.write_all_at(offset as u64, bytes).and_then(|()| file.sync_data()).unwrap();
}

impl History {
    fn is_live(&self, put: &Put) -> bool {
        self.values.get(&put.key) == Some(&put.logged.value)
    }

    /// The newest obsolete put is often in the last leaf.
    fn obsolete(&self, seed: u64) -> &Put {
        let obsolete: Vec<&Put> = self.puts.iter().rev().filter(|put| !self.is_live(put)).collect();
        obsolete[if seed.is_multiple_of(4) { 0 } else { Rng(seed).below(obsolete.len() as u64) as usize }]
    }

    /// A copy in which four bytes of each of these values are wrong.
    fn smudged(&self, puts: &[&Put], has_index: bool) -> MemDisk {
        let disk = self.copy(has_index);
        for (offset, _) in content(&disk)
            .windows(MARK_BYTES)
            .enumerate()
            .filter(|(_, found)| found[0] == b'<' && puts.iter().any(|put| put.logged.value.starts_with(found)))
        {
            // Where a page ends, each of its parts must have more than one wrong byte.
            overwrite(&disk, offset + if (offset + 1) % PAGE > PAGE - 4 { 5 } else { 1 }, b"????");
        }
        disk
    }

    fn copy(&self, has_index: bool) -> MemDisk {
        let disk = self.disk.fork(1);
        if !has_index {
            disk.remove_file(Path::new(INDEX)).unwrap();
        }
        disk
    }

    fn assert_values(&self, store: &Store) {
        for key in (0..KEYS).map(|number| format!("key/{number}").into_bytes()) {
            assert_eq!(store.image().get_kv(&key, 0).unwrap().map(|kv| kv.value).as_ref(), self.values.get(&key));
        }
    }

    fn salvage(&self, disk: &MemDisk, has_log: bool) -> (Salvaged, Store) {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let file = DamagedFile::open(&disk, Path::new(DB), Path::new(CHECKSUMS), Path::new(INDEX)).unwrap();
        let puts_of = |key: &[u8]| {
            self.puts.iter().filter(|put| has_log && put.key == key).map(|put| put.logged.clone()).collect()
        };
        let salvaged = file.copy_to(disk.clone(), Path::new("/new"), &puts_of).unwrap();
        (salvaged, Store::open(disk, Path::new("/new"), Options::default()).unwrap())
    }
}

fn assert_can_be_copied(store: &Store) {
    let mut chunks = store.snapshot().unwrap().stream();
    while let Some(chunk) = chunks.next_chunk().unwrap() {
        assert!(!chunk.windows(4).any(|bytes| bytes == b"????"), "the snapshot has the damaged value");
    }
}

#[test]
fn damage_in_an_obsolete_value_stops_nothing() {
    for seed in 1..=24 {
        let history = history(seed);
        let damaged = history.obsolete(seed);
        let disk = history.smudged(&[damaged], seed % 3 == 0);
        let (mut store, mut sound) = (open(&disk).unwrap(), open(&history.copy(true)).unwrap());
        assert!(store.image().get_kv(&damaged.key, damaged.revision).unwrap_err().is_damage(), "seed {seed}");
        for store in [&mut store, &mut sound] {
            put(store, b"later", b"yes");
            if seed % 8 < 4 {
                commit(store);
            }
            // This one keeps the damaged record, so it may fail.
            let outcome = compact(store, damaged.revision);
            assert!(outcome.is_ok() || outcome.unwrap_err().is_damage());
        }
        let (digest, right) = (store.digest(), sound.digest());
        assert!(digest.swept_revision != right.swept_revision || digest == right, "seed {seed}");
        for store in [&mut store, &mut sound] {
            compact(store, store.image().revision()).unwrap();
        }
        assert_eq!((store.digest(), store.image().damage()), (sound.digest(), None), "seed {seed}");
        history.assert_values(&store);
        assert_can_be_copied(&store);
        let size = store.stats().size;
        while let Some(shrunk) = store.shrink_step(64).map(|job| job.run(None).unwrap()) {
            if store.shrunk(shrunk) == mvcc::ShrinkProgress::Done {
                break;
            }
        }
        assert!(store.stats().size < size && store.check().unwrap().is_ok(), "seed {seed}");

        let disk = disk.power_loss();
        drop(disk.remove_file(Path::new(INDEX)));
        let store = open(&disk).unwrap();
        history.assert_values(&store);
        assert_eq!((store.digest(), store.is_verified()), (sound.digest(), true), "seed {seed}");
    }
}

#[test]
fn a_start_without_a_key_index_passes_any_number_of_damaged_values() {
    for seed in 1..=6 {
        let mut history = history(seed);
        // The sum that proves the keys must follow a compaction too.
        compact(&mut open(&history.disk).unwrap(), 30).unwrap();
        let obsolete: Vec<&Put> = history.puts.iter().filter(|put| !history.is_live(put)).collect();
        let disk = history.smudged(&obsolete, false);
        let (mut store, mut sound) = (open(&disk).unwrap(), open(&history.copy(true)).unwrap());
        assert_eq!(store.image().revision(), sound.image().revision(), "seed {seed}");
        for put in history.puts.iter().filter(|put| put.revision >= 30) {
            let [found, right] = [&store, &sound].map(|store| store.image().get_kv(&put.key, put.revision));
            assert!(found.map_or_else(|error| error.is_damage(), |kv| kv == right.unwrap()), "seed {seed}");
        }
        for store in [&mut store, &mut sound] {
            history.values.keys().for_each(|key| put(store, key, b"new"));
            // This one keeps damaged records, so it may fail.
            assert!(compact(store, 80).err().is_none_or(|error| error.is_damage()));
            commit(store);
        }
        history.values.values_mut().for_each(|value| *value = Bytes::from_static(b"new"));

        // Some of the damaged pages may be gone by now.
        let disk = disk.power_loss();
        drop(disk.remove_file(Path::new(INDEX)));
        let mut store = open(&disk).unwrap();
        // The start resumes that compaction, which may fail again.
        while store.sweep(7).is_ok_and(|progress| progress != SweepProgress::Idle) {
            commit(&mut store);
        }
        for store in [&mut store, &mut sound] {
            compact(store, store.image().revision()).unwrap();
        }
        history.assert_values(&store);
        assert!(store.check().unwrap().is_ok(), "seed {seed}");
        assert_eq!(store.digest(), sound.digest(), "seed {seed}");
    }
}

#[test]
fn a_start_without_a_key_index_believes_no_damaged_byte_outside_of_values() {
    let history = history(3);
    let sound = open(&history.copy(true)).unwrap();
    let (bytes, mut rng, mut refusals) = (content(&history.disk), Rng(3), 0);
    let names = bytes.windows(4).enumerate().filter(|(_, found)| found == b"key/");
    for (name, _) in names.step_by(3) {
        // From the key in the bucket to the numbers of the record, or among the elements of the page.
        let offset = if rng.below(4) == 0 { name / PAGE * PAGE + 8 } else { name - 20 } + rng.below(36) as usize;
        let disk = history.copy(false);
        overwrite(&disk, offset, &[bytes[offset] ^ 1, bytes[offset + 1] ^ 1]);
        let Ok(store) = open(&disk) else {
            refusals += 1;
            continue;
        };
        assert_eq!(store.digest(), sound.digest(), "offset {offset}");
        for put in &history.puts {
            assert_eq!(store.image().key_meta(&put.key), sound.image().key_meta(&put.key), "offset {offset}");
        }
    }
    assert!(refusals > 10, "{refusals}");
}

#[test]
fn several_damaged_pages_cost_none_of_their_other_records() {
    for seed in 1..=8 {
        let history = history(seed);
        // So far apart that no two of them share a leaf.
        let obsolete = history.puts.iter().filter(|put| !history.is_live(put));
        let damaged: Vec<&Put> = obsolete.step_by(20).collect();
        assert!(damaged.len() > 3);
        let (salvaged, store) = history.salvage(&history.smudged(&damaged, true), false);
        assert_eq!(salvaged.lost_puts.len(), damaged.len(), "seed {seed}");
        history.assert_values(&store);

        let mut store = open(&history.smudged(&damaged, seed % 2 == 0)).unwrap();
        let mut sound = open(&history.copy(true)).unwrap();
        for store in [&mut store, &mut sound] {
            compact(store, store.image().revision()).unwrap();
        }
        history.assert_values(&store);
        assert_can_be_copied(&store);
        assert_eq!(store.digest(), sound.digest(), "seed {seed}");
    }
}

#[test]
fn a_damaged_live_value_stops_the_sweep_until_it_is_overwritten() {
    let mut failures = 0;
    for seed in 1..=6 {
        let mut history = history(seed);
        let live = history.puts.iter().find(|put| history.is_live(put)).unwrap();
        let (mut store, key) = (open(&history.smudged(&[live], seed % 2 == 0)).unwrap(), live.key.clone());
        let revision = store.image().revision();
        failures += usize::from(compact(&mut store, revision).is_err());
        assert!(store.image().get_kv(&key, 0).unwrap_err().is_damage());
        put(&mut store, &key, b"new");
        history.values.insert(key, Bytes::from_static(b"new"));
        compact(&mut store, revision + 1).unwrap();
        history.assert_values(&store);
        assert_can_be_copied(&store);
    }
    assert!(failures > 0);
}

#[test]
fn the_digest_is_never_wrong_while_several_pages_are_swept() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk).unwrap();
    (0..90).for_each(|number| put(&mut store, b"key", format!("<value {number:04}>{:1000}", "").as_bytes()));
    commit(&mut store);
    drop(store);
    let mut sound = open(&disk.fork(1)).unwrap();
    for mark in [b"<value 0010>", b"<value 0014>", b"<value 0060>"] {
        let offset = content(&disk).windows(MARK_BYTES).position(|found| found == mark).unwrap();
        overwrite(&disk, offset / PAGE * PAGE, &[0; PAGE]);
    }
    for (revision, is_comparable) in [(40, false), (91, true)] {
        let mut store = open(&disk).unwrap();
        compact(&mut store, revision).and_then(|()| compact(&mut sound, revision)).unwrap();
        assert_eq!(store.image().hash_of_compaction(revision), None);
        drop(store);
        let store = open(&disk).unwrap();
        assert_eq!(store.digest().swept_revision.is_some(), is_comparable);
        assert!(!is_comparable || (store.digest() == sound.digest() && store.check().unwrap().is_ok()));
    }
}

#[test]
fn a_salvage_loses_only_the_damaged_value_and_not_even_that_with_the_log() {
    for seed in 1..=12 {
        let history = history(seed);
        let damaged = &history.puts[Rng(seed).below(history.puts.len() as u64) as usize];
        let (salvaged, store) = history.salvage(&history.smudged(&[damaged], seed % 2 == 0), false);
        assert_eq!(salvaged.lost_puts, [(Bytes::from(damaged.key.clone()), damaged.revision)], "seed {seed}");
        for put in &history.puts {
            let value = if std::ptr::eq(put, damaged) { LOST_VALUE } else { &put.logged.value };
            assert_eq!(store.image().get_kv(&put.key, put.revision).unwrap().unwrap().value, value);
        }
        let several = [damaged, &history.puts[3], &history.puts[4]];
        let (salvaged, store) = history.salvage(&history.smudged(&several, seed % 2 == 0), true);
        assert!(salvaged.lost_puts.is_empty() && salvaged.lost_revisions.is_empty(), "seed {seed}: {salvaged:?}");
        history.assert_values(&store);
    }
}

#[test]
fn a_salvage_after_the_loss_of_any_page_has_no_wrong_value_that_it_does_not_report() {
    let history = history(1);
    let sound = open(&history.copy(true)).unwrap();
    let (mut named, mut unnamed, mut older_commits) = (0, 0, 0);
    for page in 2..sound.stats().size as usize / PAGE {
        let is_branch = content(&history.disk)[page * PAGE + 8] == 1;
        let (has_index, has_log) = (page % 3 != 0, page % 3 == 1);
        let disk = history.copy(has_index);
        overwrite(&disk, page * PAGE, &[0; PAGE]);
        let (salvaged, store) = history.salvage(&disk, has_log);
        let is_whole = salvaged.lost_puts.is_empty() && salvaged.lost_revisions.is_empty();
        assert!(is_whole || !(has_log || is_branch), "page {page}: {salvaged:?}");
        assert!(salvaged.lost_revisions.is_empty() || !has_index, "page {page}");
        let is_older = store.applied() < sound.applied();
        let at = if is_older { store.image().revision() } else { 0 };
        for key in (0..KEYS).map(|number| Bytes::from(format!("key/{number}"))) {
            let (found, right) = (store.image().get_kv(&key, 0).unwrap(), sound.image().get_kv(&key, at).unwrap());
            let is_reported = match (&found, &right) {
                (Some(found), _) if found.value == LOST_VALUE => {
                    salvaged.lost_puts.contains(&(key, found.mod_revision))
                }
                (Some(_), _) => salvaged.doubtful_keys.contains(&key),
                (None, Some(right)) => salvaged.lost_revisions.iter().any(|lost| lost.contains(&right.mod_revision)),
                (None, None) => true,
            };
            assert!(found == right || is_reported, "page {page}: {found:?} in place of {right:?}");
        }
        named += salvaged.lost_puts.len();
        unnamed += salvaged.lost_revisions.len();
        older_commits += usize::from(is_older);
    }
    assert!(named > 0 && unnamed > 0 && older_commits == 1, "{named} {unnamed} {older_commits}");
}

#[test]
fn a_salvage_gets_the_end_of_a_short_file_back_from_the_log() {
    let history = history(2);
    let disk = history.copy(true);
    let mut store = open(&disk).unwrap();
    // These commits move the list of buckets to free pages, which are not at the end.
    for _ in 0..4 {
        store.begin(next_entry(&store)).commit();
        commit(&mut store);
    }
    let size = store.stats().size;
    drop(store);
    disk.open(Path::new(DB), Open::Write).unwrap().set_len(size - 9 * PAGE as u64).unwrap();
    let (salvaged, store) = history.salvage(&disk, true);
    assert!(salvaged.rebuilt_pages > 0 && salvaged.lost_puts.is_empty(), "{salvaged:?}");
    history.assert_values(&store);
}

#[test]
fn a_salvage_needs_neither_the_meta_pages_nor_the_list_of_buckets() {
    for seed in 1..=8 {
        let history = history(seed);
        let mut sound = open(&history.disk).unwrap();
        // The free pages then have records that must not come back.
        compact(&mut sound, 60).unwrap();
        let (applied, revision) = (sound.applied(), sound.image().revision());
        drop(sound);
        let bytes = content(&history.disk);
        let lists = [0, 1].map(|meta| u64::from_le_bytes(*bytes[meta * PAGE + 32..].first_chunk().unwrap()) as usize);
        for pages in [&[0, 1][..], &lists, &[0, 1, lists[0], lists[1]], &[0, lists[1]], &[1, lists[0]]] {
            let case = format!("seed {seed}, pages {pages:?}");
            let disk = history.copy(seed % 2 == 0);
            pages.iter().for_each(|page| overwrite(&disk, page * PAGE, &[0; PAGE]));
            let (salvaged, store) = history.salvage(&disk, false);
            assert!(salvaged.lost_puts.is_empty() && salvaged.lost_revisions.is_empty(), "{case}: {salvaged:?}");
            assert_eq!(salvaged.lacks(Bucket::Auth), lists.iter().all(|list| pages.contains(list)), "{case}");
            assert_eq!((store.applied(), store.image().revision()), (applied, revision), "{case}");
            history.assert_values(&store);
        }
    }
}

#[test]
fn a_salvage_without_the_list_of_buckets_notices_a_lost_deletion() {
    let disk = MemDisk::new(1);
    let mut store = open(&disk).unwrap();
    let keys: Vec<Vec<u8>> = (0..40).map(|number| format!("{number:0500}").into_bytes()).collect();
    keys.iter().for_each(|key| put(&mut store, key, b"value"));
    let mut txn = store.begin(next_entry(&store));
    txn.delete_range(b"0", b"1", &mut |_| {});
    txn.commit();
    commit(&mut store);
    drop(store);
    let bytes = content(&disk);
    let last_deletion = bytes.windows(500).rposition(|found| found == keys[39]).unwrap();
    let lists = [0, 1].map(|meta| u64::from_le_bytes(*bytes[meta * PAGE + 32..].first_chunk().unwrap()) as usize);
    for page in [0, 1, lists[0], lists[1], last_deletion / PAGE] {
        overwrite(&disk, page * PAGE, &[0; PAGE]);
    }
    let history = History { disk: disk.clone(), puts: Vec::new(), values: BTreeMap::new() };
    let (salvaged, _) = history.salvage(&disk, false);
    assert!(salvaged.doubtful_keys.contains(&keys[39].clone().into()), "{:?}", salvaged.lost_revisions);
}
