//! Snapshots of a transaction, and copies of a file to which another process commits.

use std::path::Path;

use bolt::{Damage, LiveCopy, Options, ReadTx};
use disk::{Disk, MemDisk, Open};

use crate::common::image::*;
use crate::common::scenario::dump;
use crate::common::spy::{Access, Kind, Spy};
use crate::common::{PATH, assert_sound, content, open, options};

pub fn snapshot(tx: &ReadTx) -> bolt::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    tx.copy_to(&mut |chunk| {
        bytes.extend_from_slice(chunk);
        Ok(())
    })?;
    Ok(bytes)
}

struct Stamps;

impl bolt::Journal for Stamps {
    fn record(&self, _: &bolt::PlannedCommit<'_>) -> u32 {
        7
    }
}

#[test]
fn a_snapshot_has_its_own_meta_pages_and_the_used_pages_of_the_file() {
    let disk = Image::of_two_branches(2, 2).up_to(3000).disk();
    let db = open(&disk, &checked()).unwrap();
    db.set_journal(std::sync::Arc::new(Stamps));
    (5..7).for_each(|n| assert!(change(&db, &pairs(n..n + 1, 5), &[]).is_ok()));
    let (mut stream, mut chunks) = (db.read().stream(), Vec::new());
    assert_eq!((stream.len(), stream.is_empty()), (3000 * 1024, false));
    while let Some(chunk) = stream.next_chunk().unwrap() {
        chunks.push(chunk);
        assert_eq!(stream.remaining() as usize, 3000 * PAGE - chunks.iter().map(|chunk| chunk.len()).sum::<usize>());
    }
    assert!(stream.remaining() == 0 && chunks.iter().all(|chunk| chunk.len() <= 1 << 20));
    let (sent, file, stats) = (chunks[2..].concat(), dump(&disk), db.stats());
    let pages = sent.chunks(PAGE).zip(file[2 * PAGE..].chunks(PAGE));
    let (zeroed, used): (Vec<_>, Vec<_>) = pages.partition(|(sent, _)| sent.iter().all(|byte| *byte == 0));
    assert_eq!(zeroed.len() as u64, stats.free_pages + stats.pending_pages);
    assert!(used.iter().all(|(sent, stored)| sent == stored));
    // The id of the page, the transaction, and the stamp with the seal.
    let fields = |meta: &[u8]| [0, 64, 80].map(|at| number(meta, at, 8));
    assert_eq!([fields(&chunks[0]), fields(&chunks[1])], [[0, 3, 0], [1, 2, 0]]);
    // Its newest meta page is not the one to which transaction 3 is written.
    let restored = MemDisk::new(0);
    write_file(&restored, PATH, &chunks.concat());
    open(&restored, &checked()).unwrap().save_checksums("note".into()).unwrap();
    assert_eq!(lock(&restored, checked()).unwrap().note(), Some("note".into()));
}

#[test]
fn a_snapshot_has_no_damaged_page() {
    let disk = Image::of_two_branches(2, 2).sealed_disk();
    let tx = open(&disk, &checked()).unwrap().read();
    let sound = snapshot(&tx).unwrap();
    flip(&disk, 103, 60, 1);
    assert!(snapshot(&tx).unwrap() == sound);
    flip(&disk, 103, 61, 1);
    assert_eq!(error_of(snapshot(&tx)), "page 103: it differs from its checksum");
}

#[test]
fn a_page_that_is_reused_while_a_snapshot_reads_it_is_no_damage() {
    let spy = Spy::new(Image::of_depth(1).sealed_disk());
    let db = spy.open_db(checked()).unwrap();
    change(&db, &pairs(1..2, 500), &[]).unwrap();
    let (tx, writer, before) = (db.read(), db.clone(), dump(&spy.disk));
    spy.once_after(0, Access::is_read, move || {
        (2..6).for_each(|n| assert!(change(&writer, &pairs(n..n + 1, 5), &[]).is_ok()));
        Ok(())
    });
    let bytes = snapshot(&tx).unwrap();
    assert!(bytes[2 * PAGE..4 * PAGE] != before[2 * PAGE..4 * PAGE], "the replaced pages were not reused");
    assert_eq!(tx.damage(), None);
}

/// A source that each round opens anew, and its copy.
struct Copying {
    source: Spy,
    target: MemDisk,
    copy: LiveCopy,
}

impl Copying {
    fn new(source: MemDisk) -> Copying {
        Copying { source: Spy::new(source), target: MemDisk::new(0), copy: LiveCopy::default() }
    }

    /// Returns whether the copy is complete, and the pages that it has read of the source.
    fn round(&mut self) -> bolt::Result<(bool, Vec<u64>)> {
        let tx = self.source.open_db(read_only(checked()))?.read();
        let file = self.target.open(Path::new(PATH), Open::Create { mode: 0o600 }).unwrap();
        let (is_complete, accesses) = self.source.record(|| self.copy.advance(&tx, &*file));
        drop(file);
        if matches!(is_complete, Ok(true)) {
            let copy = open(&self.target, &read_only(uncached())).unwrap();
            assert_sound(&copy, "the copy");
            assert_eq!((copy.stats().txid, copy.stats().file_len), (tx.txid(), tx.size()));
            assert!(content(&copy.read()).unwrap() == content(&tx).unwrap());
        }
        Ok((is_complete?, accesses.pages(Kind::Read).into_iter().flat_map(|(id, pages)| id..id + pages).collect()))
    }
}

#[test]
fn each_round_copies_the_used_pages_that_it_lacks() {
    let mut copying =
        Copying::new(Image::of_leaves([(10, pairs(0..1, 5)), (20, pairs(10..11, 300_000))]).sealed_disk());
    assert_eq!(copying.round().unwrap(), (true, [2, 3, 10].into_iter().chain(20..314).collect()));
    assert_eq!(copying.round().unwrap(), (true, vec![]));
    change(&open(&copying.source.disk, &checked()).unwrap(), &pairs(1..2, 5), &[]).unwrap();
    assert_eq!(copying.round().unwrap(), (true, vec![4, 5, 6]));
    let db = open(&copying.source.disk, &checked()).unwrap();
    change(&db, &[], &[10]).unwrap();
    while !db.shrink(1000).unwrap().done {}
    drop(db);
    assert!(copying.round().unwrap().0);
    assert!(dump(&copying.target).len() < 10 * PAGE);
    assert_eq!(copying.copy.corrected(), None);
}

#[test]
fn a_page_that_differs_in_three_rounds_is_corrected_or_ends_the_copy() {
    for wrong_bytes in [1, 2] {
        let mut copying = Copying::new(Image::of_two_branches(2, 2).sealed_disk());
        flip(&copying.source.disk, 102, 60, wrong_bytes);
        assert_eq!(copying.round().unwrap(), (false, (2..6).chain(100..104).collect()));
        assert_eq!(copying.round().unwrap(), (false, vec![102]));
        if wrong_bytes == 1 {
            assert_eq!(copying.round().unwrap(), (true, vec![102]));
            assert_eq!(copying.copy.corrected(), Some(Damage { page: 102, is_corrected: true }));
        } else {
            assert_eq!(error_of(copying.round()), "page 102: it differs from its checksum");
        }
    }
}

#[test]
fn a_page_that_differs_from_ever_new_checksums_is_no_damage() {
    let mut copying = Copying::new(MemDisk::new(0));
    for len in 1..6 {
        copying.source = Spy::new(Image::new().leaf(ROOT, &pairs(0..1, len)).sealed_disk());
        flip(&copying.source.disk, ROOT, 60, 2);
        assert!(!copying.round().unwrap().0);
    }
    flip(&copying.source.disk, ROOT, 60, 2);
    assert_eq!(copying.round().unwrap(), (true, vec![ROOT]));
}

#[test]
fn a_live_copy_needs_checksums() {
    assert_eq!(
        error_of(Copying::new(Image::of_depth(1).disk()).round()),
        "invalid database: the file has no checksums"
    );
}

#[test]
fn pages_may_be_larger_than_the_chunks_of_a_copy() {
    let disk = MemDisk::new(0);
    let db = open(&disk, &Options { checksums: Some(CHECKSUMS.into()), ..options(512 << 10) }).unwrap();
    change(&db, &pairs(0..1, 5), &[]).unwrap();
    assert_eq!(snapshot(&db.read()).unwrap().len() as u64, db.stats().size);
    drop(db);
    assert!(Copying::new(disk).round().unwrap().0);
}
