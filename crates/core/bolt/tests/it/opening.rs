//! The ways to create and open a file, and what each of them reads.

use std::assert_matches;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use bolt::{Error, FreePages, Options};
use disk::{Disk, Fault, MemDisk, Operation};

use crate::common::image::*;
use crate::common::scenario::dump;
use crate::common::spy::{Kind, Spy};
use crate::common::{PATH, assert_sound, open, options};

#[test]
fn a_new_file_has_four_pages_and_the_given_mode() {
    let disk = MemDisk::new(0);
    let db = open(&disk, &Options { mode: 0o640, ..options(2048) }).unwrap();
    let headers: Vec<_> = dump(&disk).chunks(2048).map(|page| (number(page, 0, 8), number(page, 8, 8))).collect();
    assert_eq!(headers, [(0, 0x04), (1, 0x04), (2, 0x10), (3, 0x02)]);
    assert_eq!((db.stats().txid, db.stats().size, db.stats().file_len), (1, 8192, 8192));
    assert_eq!(disk.metadata(Path::new(PATH)).unwrap().mode, 0o640);
}

#[test]
fn no_file_is_created_with_an_impossible_page_size() {
    for page_size in [0, 512, 3000, 32 << 20] {
        let disk = MemDisk::new(0);
        assert_eq!(error_of(open(&disk, &options(page_size))), "invalid database: impossible page size");
        assert_eq!(disk.operations(), 0);
    }
}

#[test]
fn an_existing_database_is_never_replaced() {
    let spy = Spy::new(Image::of_depth(1).disk());
    spy.fail(|access| access.kind == Kind::Open && access.is_of_database());
    assert_eq!(error_of(spy.open_db(uncached())), "open the database: injected");
    let db = open(&spy.disk, &Options { replace_empty: true, ..uncached() }).unwrap();
    assert_eq!(walk(bucket(&db).cursor()).unwrap(), pairs(0..1, 5));
}

#[test]
fn only_a_reader_gets_the_previous_commit() {
    let disk = Image::of_depth(1).disk();
    let txid = |read_only, previous_commit| {
        open(&disk, &Options { read_only, previous_commit, ..uncached() }).map(|db| db.stats().txid)
    };
    for last in [2, 3] {
        change(&open(&disk, &uncached()).unwrap(), &pairs(last..last + 1, 5), &[]).unwrap();
        assert_eq!(
            [txid(true, true), txid(true, false), txid(false, true)].map(Result::unwrap),
            [last - 1, last, last]
        );
    }
    flip(&disk, 0, 20, 2);
    assert_eq!(error_of(txid(true, true)), "invalid database: no meta page of an earlier commit");
}

#[test]
fn only_a_reader_may_accept_a_file_that_lacks_its_end() {
    let disk = Image::of_two_branches(2, 2).disk();
    write_file(&disk, PATH, &dump(&disk)[..104 * PAGE - 1]);
    for (read_only, may_lack_pages) in [(false, false), (false, true), (true, false)] {
        let options = Options { read_only, may_lack_pages, ..uncached() };
        assert_eq!(error_of(open(&disk, &options)), "invalid database: the file is cut short");
    }
    let db = open(&disk, &Options { may_lack_pages: true, ..read_only(uncached()) }).unwrap();
    assert_eq!(bucket(&db).get(&key(20)).unwrap(), Some(pair(20, 50).1));
    assert_eq!(error_of(bucket(&db).get(&key(30))), "page 103: beyond the end of the file");
    assert_eq!(error_of(db.read().copy_to(&mut |_| Ok(()))), "page 103: beyond the end of the file");
}

#[test]
fn a_short_read_does_not_make_the_older_meta_page_the_newest() {
    let disk = Image::of_depth(1).disk();
    for after in 0..6 {
        disk.inject(Fault { operation: Operation::Read, after, times: 1, error: io::ErrorKind::UnexpectedEof });
        match open(&disk, &read_only(uncached())) {
            Ok(db) => assert_eq!(db.stats().txid, 1, "after {after} reads"),
            Err(error) => assert_matches!(error, Error::Io { .. }, "{error}"),
        }
        disk.clear_faults();
    }
}

#[test]
fn with_checksums_one_wrong_byte_of_a_meta_page_is_repaired() {
    for offset in [16, 35, 64, 79] {
        let disk = Image::of_depth(1).sealed_disk();
        let sound = dump(&disk);
        flip(&disk, 1, offset, 1);
        assert_eq!(open(&disk, &read_only(uncached())).unwrap().stats().txid, 0);
        assert_eq!(open(&disk, &checked()).unwrap().stats().txid, 1);
        assert!(dump(&disk) == sound, "offset {offset}");
    }
}

#[test]
fn a_meta_page_that_changes_while_the_file_is_opened_is_refused() {
    let disk = Image::of_depth(1).disk();
    let file = lock(&disk, uncached()).unwrap();
    flip(&disk, 1, 20, 2);
    assert_eq!(error_of(file.scan(BUCKET, &mut |_| {})), "invalid database: a meta page has changed under the reader");
}

#[test]
fn known_free_pages_save_the_walk() {
    let spy = Spy::new(Image::of_two_branches(2, 2).up_to(106).sealed_disk());
    let free = spy.open_db(checked()).unwrap().free_pages().unwrap();
    assert_eq!(free.ids, Vec::from_iter((6..100).chain(104..106)));
    let file = lock(&spy, checked()).unwrap();
    assert_eq!(file.free_pages_by_checksums().unwrap().as_ref(), Some(&free));
    let (db, accesses) = spy.record(|| file.resume(&free).unwrap());
    assert!(
        accesses.pages(Kind::Read).iter().all(|(id, pages)| id + pages <= ROOT),
        "it reads the bucket: {accesses:?}"
    );
    assert_eq!((db.stats().free_pages, db.stats().in_use), (96, 10 * PAGE as u64));
    assert_sound(&db, "resumed");
    drop(db);
    let (_, accesses) = spy.record(|| lock(&spy, read_only(checked())).unwrap().resume(&free).unwrap());
    assert_eq!(accesses.changes(), []);
}

#[test]
fn the_free_pages_of_another_commit_are_refused() {
    let [disk, other] = [5, 6].map(|len| Image::new().elements(TOP, &[inline_bucket(BUCKET, &[plain(pair(0, len))])]));
    let [disk, other] = [disk, other].map(|image| image.up_to(5).disk());
    let free = open(&disk, &uncached()).unwrap().free_pages().unwrap();
    let matches = |disk, ids: &[u64]| {
        let free = FreePages { ids: ids.to_vec(), ..free.clone() };
        lock(disk, uncached()).unwrap().matches(&free).unwrap()
    };
    assert_eq!([[3, 4], [1, 3], [3, 5]].map(|ids| matches(&disk, &ids)), [true, false, false]);
    assert!(!matches(&other, &free.ids), "the meta pages are the same, but not the buckets");
    assert_eq!(lock(&disk, checked()).unwrap().free_pages_by_checksums().unwrap(), None);
    let error = error_of(lock(&other, uncached()).unwrap().resume(&free));
    assert_eq!(error, "invalid database: the free pages belong to another commit");
}

/// The pairs that a scan of this bucket gets, and whether the file then opens.
fn scan(image: &Image, name: &[u8]) -> (Vec<Pair>, bool) {
    let mut found = Vec::new();
    let outcome = lock(&image.disk(), uncached()).unwrap().scan(name, &mut |pair| {
        found.push((pair.key().to_vec().into(), pair.read_value().unwrap()));
    });
    (found, outcome.is_ok())
}

#[test]
fn a_scan_visits_only_the_pairs_of_its_top_level_bucket() {
    let nested = |name: &[u8]| inline_bucket(name, &[plain(pair(7, 20_000))]);
    let other = inline_bucket(b"other", &[plain(pair(9, 5)), nested(BUCKET)]);
    let image = Image::new().elements(TOP, &[plain(pair(8, 5)), bucket_at(BUCKET, 40), other]);
    let image = image.elements(40, &[plain(pair(0, 5)), nested(&key(1)), plain(pair(2, 5))]);
    assert_eq!(scan(&image, BUCKET), (vec![pair(0, 5), pair(2, 5)], true));
    assert_eq!(scan(&image, b"other"), (vec![pair(9, 5)], true));
    assert_eq!(scan(&image, &key(1)), (vec![], true));
    let file = lock(&image.disk(), read_only(uncached())).unwrap();
    assert!(matches!(file.scan(BUCKET, &mut |_| {}), Err(Error::ReadOnly)));
}

#[test]
fn a_scan_visits_nothing_after_the_first_damage() {
    assert_eq!(scan(&Image::of_two_branches(2, 2).patch(101, 0, &[0]), BUCKET), (pairs(0..2, 50), false));
}

/// Scans one leaf with values of these lengths. Returns the range that each value lacks, and the pages of the leaf that
/// were read, counted from 0.
fn scan_leaf(lens: &[usize], options: Options) -> (Vec<Option<std::ops::Range<usize>>>, BTreeSet<usize>) {
    let expected: Vec<_> = (0..).zip(lens).map(|(n, len)| pair(n, *len)).collect();
    let image = Image::new().leaf(ROOT, &expected);
    assert!(scan(&image, BUCKET) == (expected.clone(), true));
    let (spy, mut gaps) = (Spy::new(image.disk()), Vec::new());
    let file = lock(&spy, options).unwrap();
    let (_, accesses) = spy.record(|| {
        let mut visit = |pair: bolt::ScannedPair<'_>| {
            let ((value, gap), whole) = (pair.sparse_value(), &expected[gaps.len()].1);
            let std::ops::Range { start, end } = gap.clone().unwrap_or(0..0);
            assert!(value[..start] == whole[..start] && value[end..] == whole[end..], "{lens:?}");
            gaps.push(gap);
        };
        file.scan(BUCKET, &mut visit).unwrap()
    });
    let reads = accesses.pages(Kind::Read).into_iter().filter(|(id, _)| *id >= ROOT);
    let mut read = BTreeSet::new();
    for (id, pages) in reads {
        assert!(pages > 0 && (id..id + pages).all(|id| read.insert((id - ROOT) as usize)), "{accesses:?}");
    }
    (gaps, read)
}

#[test]
fn a_scan_skips_the_pages_in_the_middle_of_large_values() {
    // With the first length, the ends of the gaps pass the ends of pages.
    for first in [0, 3, 935, 936, 937, 999, 1000, 1001, 3000] {
        let lens = [first, 20_000, 2000, 100_000];
        let (mut end, mut skipped) = (HEADER_BYTES + 16 * lens.len(), Vec::new());
        let (gaps, read) = scan_leaf(&lens, uncached());
        assert!(gaps[3].as_ref().is_some_and(|gap| gap.len() >= 90_000), "{gaps:?}");
        for (len, gap) in lens.iter().zip(&gaps) {
            let start = end + key(0).len();
            skipped.extend(gap.iter().map(|gap| start + gap.start..start + gap.end));
            end = start + len;
        }
        let is_needed =
            |page: &usize| !skipped.iter().any(|gap| gap.start <= page * PAGE && (page + 1) * PAGE <= gap.end);
        let needed: BTreeSet<_> = (0..end.div_ceil(PAGE)).filter(is_needed).collect();
        assert_eq!(read, needed, "after a value of {first} bytes");
    }
}

#[test]
fn a_scan_reads_all_of_a_leaf_that_gets_checksums_or_has_too_many_elements() {
    let is_sparse = |elements: usize, options| {
        let (gaps, read) = scan_leaf(&[vec![20_000], vec![1; elements - 1]].concat(), options);
        assert_eq!(gaps[0].is_some(), read.len() < 20);
        gaps[0].is_some()
    };
    assert!(!is_sparse(1, checked()));
    assert!(is_sparse(63, uncached()), "the elements fill the first page");
    assert!(!is_sparse(64, uncached()));
}
