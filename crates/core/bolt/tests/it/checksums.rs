//! The file of checksums (docs/formats/checksums.md), and the damage that it finds.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bolt::{Damage, Db, Options, Origin};
use bytes::{Buf, Bytes};
use disk::{Disk, MemDisk};
use testkit::Rng;

use crate::common::image::*;
use crate::common::scenario::dump;
use crate::common::spy::{Access, Kind, Spy};
use crate::common::{Model, PATH, assert_sound, open, random_changes, seeds};

const FIRST_LINE: &[u8] = b"quorate checksums 1\n";

struct Record {
    seal: u32,
    txid: u64,
    note: Vec<u8>,
    sums: Vec<(u64, u64)>,
}

fn records(disk: &MemDisk) -> Vec<Record> {
    let file = read_file(disk, CHECKSUMS);
    let (mut rest, mut crc, mut records) = (file.strip_prefix(FIRST_LINE).unwrap(), 0, Vec::new());
    while !rest.is_empty() {
        let (content_bytes, expected_crc) = (rest.get_u32_le() as usize, rest.get_u32_le());
        let mut content = rest.split_off(..content_bytes).unwrap();
        crc = crc32c::crc32c_append(crc, content);
        assert_eq!(crc, expected_crc);
        let (seal, txid, note_bytes) = (content.get_u32_le(), content.get_u64_le(), content.get_u32_le() as usize);
        let (note, mut sums) = (content.split_off(..note_bytes).unwrap().to_vec(), Vec::<(u64, u64)>::new());
        while !content.is_empty() {
            let (first, count) = (content.get_u64_le(), content.get_u64_le());
            assert!(sums.last().is_none_or(|(id, _)| id + 1 != first), "a run is split before page {first}");
            sums.extend((first..first + count).map(|id| (id, content.get_u64_le())));
        }
        records.push(Record { seal, txid, note, sums });
    }
    records
}

fn commit_note(db: &Db, note: impl Into<Bytes>) -> bolt::Commit {
    let mut tx = db.write().unwrap();
    tx.set_note(note.into());
    tx.commit().unwrap()
}

/// `None` if a start would not use the checksums.
fn note_at_start(disk: &MemDisk) -> Option<Bytes> {
    lock(&disk.fork(0).kill(), read_only(checked())).unwrap().note()
}

fn origin(disk: &MemDisk) -> Origin {
    Origin::of(disk, Path::new(PATH), Path::new(CHECKSUMS))
}

fn is_of_checksums(access: &Access) -> bool {
    !access.is_of_database()
}

#[test]
fn the_records_have_exactly_the_checksums_of_the_pages_in_use() {
    for seed in 0..seeds(3) {
        let (disk, mut rng, mut model) = (MemDisk::new(seed), Rng(seed), Model::new());
        let options = Options { freelist_sync: seed == 1, ..checked() };
        let (mut db, mut seals) = (open(&disk, &options).unwrap(), BTreeMap::new());
        for round in 0..15_u8 {
            match rng.below(6) {
                0 => {
                    drop(db);
                    db = open(&disk, &options).unwrap();
                }
                1 => db.save_checksums(Bytes::new()).unwrap(),
                2 => assert!(db.shrink(20).is_ok()),
                _ => {}
            }
            let mut tx = db.write().unwrap();
            random_changes(&mut rng, &mut tx, &mut model, PAGE as u64, 300);
            tx.set_note(vec![round].into());
            let txid = tx.commit().unwrap().txid;
            let (file, records, free) = (dump(&disk), records(&disk), db.free_pages().unwrap().ids);
            let (last, seal) = (records.last().unwrap(), number(newest_meta(&file), 84, 4) as u32);
            assert_eq!((last.seal, last.txid, &last.note[..]), (seal, txid, &[round][..]));
            assert_eq!(seals.insert(seal, txid), None, "two commits have one seal");
            let mut found: BTreeMap<u64, u64> = records.iter().flat_map(|record| record.sums.clone()).collect();
            found.retain(|_, sum| *sum != 0);
            let sum = |page| (u64::from(crc32c::crc32c(page)) << 32) + u64::from(crc32fast::hash(page));
            let pages = (0..).zip(file[..db.stats().size as usize].chunks(PAGE)).skip(2);
            let expected = pages.filter(|(id, _)| !free.contains(id)).map(|(id, page)| (id, sum(page))).collect();
            assert!(found == expected, "seed {seed}, round {round}");
            assert!(records[0].sums.iter().all(|(_, sum)| *sum != 0), "the first record has only pages in use");
        }
    }
}

#[test]
fn a_note_lasts_until_the_next_one() {
    let disk = Image::of_depth(1).disk();
    let db = open(&disk, &checked()).unwrap();
    assert_eq!((db.note(), note_at_start(&disk)), (Some(Bytes::new()), None));
    db.save_checksums("saved".into()).unwrap();
    assert_eq!((db.stats().txid, note_at_start(&disk)), (1, Some("saved".into())));
    assert_eq!([commit_note(&db, "new").txid, commit_note(&db, "new").txid], [2, 2], "only a new note is a change");
    change(&db, &pairs(1..2, 5), &[]).unwrap();
    assert_eq!((db.note(), note_at_start(&disk)), (Some("new".into()), Some("new".into())));
    let mut tx = db.write().unwrap();
    tx.put(BUCKET, key(2), key(2)).unwrap();
    tx.set_note("last".into());
    tx.commit().unwrap();
    drop(db);
    let previous = Options { previous_commit: true, ..read_only(checked()) };
    assert_eq!(open(&disk, &previous).unwrap().note(), Some("new".into()));
    let db = open(&disk, &uncached()).unwrap();
    assert_eq!((commit_note(&db, "unused").txid, db.note()), (4, None));
}

#[test]
fn saving_the_checksums_again_gives_the_commit_a_new_seal() {
    let disk = Image::of_depth(1).sealed_disk();
    let old = read_file(&disk, CHECKSUMS);
    let db = open(&disk, &checked()).unwrap();
    db.save_checksums("new".into()).unwrap();
    assert!(db.read().scrub_commit());
    db.save_checksums("newer".into()).unwrap();
    assert_eq!(note_at_start(&disk), Some("newer".into()));
    write_file(&disk, CHECKSUMS, &old);
    assert_eq!(note_at_start(&disk), None, "the old note must not pass for the new one");
}

#[test]
fn the_file_stays_small_by_rare_rewrites_that_keep_the_previous_commit() {
    let disk = Image::of_depth(1).sealed_disk();
    let (db, previous) = (open(&disk, &checked()).unwrap(), Options { previous_commit: true, ..read_only(checked()) });
    let (mut len, mut rewrites) = (0, 0);
    for round in 0..60 {
        commit_note(&db, vec![round; 100_000]);
        let len_before = std::mem::replace(&mut len, read_file(&disk, CHECKSUMS).len());
        assert!(len <= 3 << 20, "{len} bytes");
        if len < len_before {
            rewrites += 1;
            assert!(open(&disk.fork(0).kill(), &previous).unwrap().note().unwrap() == vec![round - 1; 100_000]);
        }
    }
    assert!((1..=15).contains(&rewrites), "{rewrites}");
}

#[test]
fn a_failure_of_the_file_stops_no_commit_and_is_retried_after_a_pause() {
    let spy = Spy::new(Image::of_depth(1).sealed_disk());
    let db = spy.open_db(checked()).unwrap();
    let mut n = 0;
    let mut is_sealed = || {
        n += 1;
        change(&db, &pairs(n..n + 1, 0), &[]).unwrap();
        number(newest_meta(&dump(&spy.disk)), 84, 4) != 0
    };
    spy.fail(|access| is_of_checksums(access) && access.kind == Kind::Write);
    // The first of these fails to append, and a later one to rewrite.
    assert!((0..120).all(|_| !is_sealed()));
    assert!(!spy.disk.exists(Path::new("checksums.tmp")).unwrap());
    spy.fail(|_| false);
    let commits = (1..=120).find(|_| is_sealed());
    assert!(commits.is_some_and(|commits| commits > 1), "{commits:?}");
    assert!(note_at_start(&spy.disk).is_some());
    assert_sound(&db, "after the failures");
}

#[test]
fn the_record_of_an_interrupted_commit_is_overwritten() {
    let spy = Spy::new(Image::of_depth(1).sealed_disk());
    let db = spy.open_db(checked()).unwrap();
    commit_note(&db, "kept");
    spy.fail(|access| access.is_of_database() && access.kind == Kind::Sync);
    assert!(change(&db, &pairs(1..2, 5), &[]).is_err());
    drop(db);
    assert_eq!(note_at_start(&spy.disk), Some("kept".into()));
    change(&open(&spy.disk, &checked()).unwrap(), &pairs(2..3, 500), &[]).unwrap();
    assert_eq!(records(&spy.disk).iter().map(|record| record.txid).collect::<Vec<_>>(), [1, 2, 3]);
    assert_sound(&open(&spy.disk, &read_only(checked())).unwrap(), "after the next commit");
}

#[test]
fn one_failed_read_does_not_cost_a_start_its_checksums() {
    let spy = Spy::new(Image::of_depth(1).sealed_disk());
    spy.once_after(0, |access| is_of_checksums(access) && access.is_read(), || Err(io::Error::other("injected")));
    assert!(lock(&spy, checked()).unwrap().note().is_some());
}

#[test]
fn a_file_with_any_wrong_byte_is_ignored() {
    let disk = Image::of_depth(1).sealed_disk();
    commit_note(&open(&disk, &checked()).unwrap(), "note");
    for offset in 0..read_file(&disk, CHECKSUMS).len() as u64 {
        let disk = disk.fork(0);
        disk.corrupt(Path::new(CHECKSUMS), offset, 1).unwrap();
        assert_eq!(open(&disk, &read_only(checked())).unwrap().note(), None, "offset {offset}");
        assert_eq!(origin(&disk), Origin::Unknown, "offset {offset}");
    }
}

#[test]
fn the_origin_of_a_database_shows_in_its_seal() {
    let after = |event: &dyn Fn(&MemDisk)| {
        let disk = Image::of_depth(1).sealed_disk();
        event(&disk);
        (origin(&disk), origin(&disk).is_foreign())
    };
    let commit = |disk: &MemDisk, options| change(&open(disk, &options).unwrap(), &pairs(1..2, 5), &[]).unwrap().txid;
    assert_eq!(after(&|_| {}), (Origin::Own, false));
    assert_eq!(after(&|disk| assert_eq!(commit(disk, checked()), 2)), (Origin::Own, false));
    assert_eq!(after(&|disk| flip(disk, 1, 84, 1)), (Origin::Own, false));
    assert_eq!(after(&|disk| flip(disk, 1, 84, 2)), (Origin::OtherChecksums, true));
    assert_eq!(after(&|disk| assert_eq!(commit(disk, uncached()), 2)), (Origin::Unsealed, true));
    assert_eq!(after(&|disk| write_file(disk, PATH, &dump(&Image::of_depth(1).disk()))), (Origin::Unsealed, true));
    let replace_with_other = |disk: &MemDisk| {
        write_file(disk, PATH, &dump(&Image::of_depth(2).sealed_disk()));
        assert_eq!(note_at_start(disk), None);
    };
    assert_eq!(after(&replace_with_other), (Origin::OtherChecksums, true));
    let restore_old_copy = |disk: &MemDisk| {
        let old = dump(disk);
        commit(disk, checked());
        open(disk, &checked()).unwrap().save_checksums(Bytes::new()).unwrap();
        write_file(disk, PATH, &old);
    };
    assert_eq!(after(&restore_old_copy), (Origin::OtherChecksums, true));
    assert_eq!(after(&|disk| write_file(disk, CHECKSUMS, FIRST_LINE)), (Origin::Unknown, false));
    for path in [PATH, CHECKSUMS] {
        assert_eq!(after(&|disk| disk.remove_file(Path::new(path)).unwrap()), (Origin::Unknown, false));
    }
}

#[test]
fn the_first_of_the_worst_damage_is_remembered() {
    let disk = Image::of_two_branches(2, 2).sealed_disk();
    let db = open(&disk, &checked()).unwrap();
    assert_eq!(db.read().damage(), None);
    let meet = |leaf: u64, bytes| {
        flip(&disk, 100 + leaf, 60, bytes);
        let value = bucket(&db).get(&key(10 * leaf)).ok().flatten();
        assert_eq!(value, (bytes == 1).then(|| pair(10 * leaf, 50).1));
        db.read().damage().unwrap().to_string()
    };
    assert_eq!([meet(0, 1), meet(1, 1)], ["page 100 differs from its checksum in one byte"; 2]);
    assert_eq!([meet(2, 2), meet(3, 2)], ["page 102 differs from its checksum"; 2]);
    bucket(&db).get(&key(0)).unwrap();
    assert_eq!(db.read().damage(), Some(Damage { page: 102, is_corrected: false }));
}

#[test]
fn a_page_that_is_right_at_the_second_read_is_no_damage() {
    let spy = Spy::new(Image::of_depth(1).sealed_disk());
    let (db, disk) = (spy.open_db(checked()).unwrap(), spy.disk.clone());
    let bucket = bucket(&db);
    flip(&disk, ROOT, 36, 2);
    spy.once_after(1, Access::is_read, move || {
        flip(&disk, ROOT, 36, 2);
        Ok(())
    });
    assert_eq!((bucket.get(&key(0)).unwrap(), db.read().damage()), (Some(pair(0, 5).1), None));
}

#[test]
fn a_scrub_reads_each_page_once_from_the_device() {
    let spy = Spy::new(Image::of_two_branches(2, 2).sealed_disk());
    let tx = spy.open_db(checked()).unwrap().read();
    flip(&spy.disk, 50, 0, 2);
    let scrub = |first: u64, bytes| {
        let (next, accesses) = spy.record(|| tx.scrub(first * PAGE as u64, bytes).unwrap());
        (next.map(|offset| offset / PAGE as u64), accesses.pages(Kind::DeviceRead))
    };
    assert_eq!(scrub(0, 1), (Some(1), vec![(0, 1)]));
    assert_eq!(scrub(1, 60 * 1024 + 1), (Some(62), vec![(1, 61)]));
    assert_eq!(scrub(62, 41 * 1024), (Some(103), vec![(62, 41)]));
    assert_eq!(scrub(103, 1024), (None, vec![(103, 1)]));
    assert_eq!(scrub(62, 1 << 20), (None, vec![(62, 42)]));
    assert_eq!(scrub(200, 1024).0, None, "the file may have shrunk since the last call");
    assert_eq!(tx.damage(), None, "a free page may have anything");
    flip(&spy.disk, 103, 500, 2);
    assert_eq!(error_of(tx.scrub(90 * 1024, 1 << 20)), "page 103: it differs from its checksum");
}

#[test]
fn a_scrub_notices_if_a_start_would_miss_the_commit() {
    for options in [uncached(), checked()] {
        let disk = Image::of_depth(1).disk();
        let db = open(&disk, &options).unwrap();
        let oldest = db.read();
        for txid in 2..5 {
            change(&db, &pairs(txid..txid + 1, 5), &[]).unwrap();
            // A wrong seal leaves the page valid.
            for (slot, offset, is_found) in [(txid % 2, 20, false), (txid % 2, 84, false), (1 - txid % 2, 20, true)] {
                flip(&disk, slot, offset, 1);
                assert_eq!(db.read().scrub_commit(), is_found, "commit {txid}, page {slot}, offset {offset}");
                flip(&disk, slot, offset, 1);
            }
            assert!(oldest.scrub_commit(), "a later commit will do");
        }
    }
}

#[test]
fn the_commit_after_a_scrub_replaces_lost_checksums() {
    let losses: [fn(&MemDisk); 3] = [
        |disk| disk.remove_file(Path::new(CHECKSUMS)).unwrap(),
        |disk| disk.corrupt(Path::new(CHECKSUMS), 40, 1).unwrap(),
        |disk| write_file(disk, CHECKSUMS, &read_file(&Image::new().leaf(ROOT, &[]).sealed_disk(), CHECKSUMS)),
    ];
    for lose in losses {
        let disk = Image::of_depth(1).sealed_disk();
        let db = open(&disk, &checked()).unwrap();
        assert!(db.read().scrub_commit());
        lose(&disk);
        assert!(!db.read().scrub_commit());
        commit_note(&db, "saved");
        assert!(db.read().scrub_commit());
        assert_eq!(note_at_start(&disk), Some("saved".into()));
    }
}
