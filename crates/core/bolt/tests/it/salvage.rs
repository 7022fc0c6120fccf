//! Reading around damaged pages, and replacing them.

use std::assert_matches;
use std::convert::Infallible;
use std::io;
use std::ops::Range;

use bolt::{Bucket, Db, Error, Options, UnreadablePage};
use disk::MemDisk;

use crate::common::image::*;
use crate::common::scenario::dump;
use crate::common::spy::{Access, Spy};
use crate::common::{PATH, assert_sound, open};
use crate::copies::snapshot;

fn salvage(bucket: &Bucket) -> (Vec<Pair>, Vec<UnreadablePage>) {
    let mut found = Vec::new();
    let mut visit = |key, value| {
        found.push((key, value));
        Ok::<(), Infallible>(())
    };
    let Ok(unreadable) = bucket.salvage(&mut visit);
    (found, unreadable)
}

fn only_unreadable(db: &Db) -> UnreadablePage {
    let [page] = salvage(&bucket(db)).1.try_into().unwrap();
    page
}

fn unreadable_ids(image: &Image) -> Vec<u64> {
    salvage(&bucket(&image.open_read_only())).1.iter().map(|page| page.id).collect()
}

/// The pairs of these leaves of [`Image::of_two_branches`].
fn pairs_of(leaves: impl Iterator<Item = u64>) -> Vec<Pair> {
    leaves.flat_map(|n| pairs(10 * n..10 * n + 2, 50)).collect()
}

/// Opens the image with checksums, and then gives the page two wrong bytes.
fn damaged(image: &Image, id: u64, offset: usize) -> (MemDisk, Db) {
    let disk = image.sealed_disk();
    let db = open(&disk, &checked()).unwrap();
    flip(&disk, id, offset, 2);
    (disk, db)
}

#[test]
fn an_unreadable_page_hides_only_the_keys_within_its_bounds() {
    let cases = [(ROOT, 0..6), (4, 0..3), (5, 3..6)].into_iter().chain((0..6).map(|n| (100 + n, n..n + 1)));
    for (id, hidden) in cases {
        // In the header, and in the padding.
        for offset in [0, 1000] {
            let (_, db) = damaged(&Image::of_two_branches(3, 3), id, offset);
            assert_eq!(salvage(&bucket(&db)).0, pairs_of((0..6).filter(|n| !hidden.contains(n))), "page {id}");
            let page = only_unreadable(&db);
            assert_eq!((page.id, page.failing_id, page.is_leaf), (id, id, id >= 100));
            let bound = |leaf: u64| (1..6).contains(&leaf).then(|| key(10 * leaf));
            assert_eq!((&page.low, &page.high), (&bound(hidden.start), &bound(hidden.end)), "page {id}");
            let is_spelled = page.is_leaf && offset > 0;
            assert_eq!(page.unchecked_pairs(), pairs_of(hidden.clone().filter(|_| is_spelled)), "page {id}");
        }
    }
}

#[test]
fn without_a_readable_leaf_only_what_looks_like_one_counts_as_one() {
    let is_leaf = |offset| only_unreadable(&damaged(&Image::of_depth(2), 4, offset).1).is_leaf;
    assert_eq!([0, 1000].map(is_leaf), [false, true]);
}

#[test]
fn without_checksums_a_page_in_the_wrong_place_is_unreadable() {
    let with = |id, keys: Range<u64>| unreadable_ids(&Image::of_two_branches(2, 2).leaf(id, &pairs(keys, 5)));
    assert!(with(101, 10..20).is_empty() && with(102, 20..30).is_empty() && with(102, 0..0).is_empty());
    assert_eq!(
        [with(100, 8..11), with(101, 9..12), with(101, 18..21), with(102, 19..22)],
        [[100], [101], [101], [102]]
    );
    assert!(unreadable_ids(&Image::of_two_branches(2, 2).branch(4, &[(1, 100), (10, 101)])).is_empty());
    assert_eq!(unreadable_ids(&Image::of_depth(3).branch(4, &[(0, ROOT)])), [ROOT]);
    assert_eq!(unreadable_ids(&Image::of_depth(3).branch(4, &[(0, 1)])), [1]);
    assert!(unreadable_ids(&Image::of_depth(64)).is_empty());
    assert_eq!(unreadable_ids(&Image::of_depth(65)), [67]);
}

#[test]
fn a_salvage_skips_nested_buckets_and_ends_with_the_first_error_of_its_visitor() {
    let elements = [plain(pair(0, 5)), inline_bucket(&key(1), &[]), plain(pair(2, 5))];
    for image in
        [Image::new().elements(ROOT, &elements), Image::new().elements(TOP, &[inline_bucket(BUCKET, &elements)])]
    {
        let bucket = bucket(&image.open_read_only());
        assert_eq!(salvage(&bucket).0, [pair(0, 5), pair(2, 5)]);
        assert_eq!(bucket.salvage(&mut |key, _| Err(key)).err(), Some(key(0)));
    }
}

/// Leaf 10 has three pages with these pairs, between free pages.
fn around(content: &[Pair]) -> Image {
    Image::of_leaves([(4, pairs(0..2, 400)), (10, content.to_vec()), (20, pairs(30..32, 400))])
}

#[test]
fn the_checksums_confirm_only_the_right_pairs() {
    let right = pairs(10..13, 900);
    let (_, db) = damaged(&around(&right), 12, 100);
    let (tx, page) = (db.read(), only_unreadable(&db));
    assert_eq!((page.id, page.failing_id), (10, 12));
    assert!(page.had(&tx, &right));
    assert!(!page.had(&tx, &page.unchecked_pairs()) && !page.had(&tx, &right[..2]) && !page.had(&tx, &[]));
    assert!(!page.had(&tx, &vec![pair(0, 0); 0xffff]), "no leaf has so many elements");
    let unchecked = around(&right).open_read_only().read();
    assert!(!page.had(&unchecked, &right) && page.implied_crcs(&unchecked).is_empty());
}

#[test]
fn a_leaf_that_fills_its_pages_may_have_had_one_more() {
    let right = [pair(10, 3 * PAGE - HEADER_BYTES - PAIR_BYTES)];
    for extra in [0, PAGE] {
        let leaf = [leaf_page(&right.clone().map(plain)), vec![0; extra]].concat();
        let (_, db) = damaged(&around(&right).page(10, leaf), 11, 0);
        assert!(only_unreadable(&db).had(&db.read(), &right), "with {extra} more bytes");
    }
}

#[test]
fn the_checksums_imply_the_crc_of_the_damaged_value() {
    let right = pairs(10..13, 900);
    let elements = [right.iter().cloned().map(plain).collect(), vec![inline_bucket(&key(13), &[])]].concat();
    for (i, (_, value)) in right.iter().enumerate() {
        let (_, db) = damaged(&around(&right).elements(10, &elements), 10, 500 + 904 * i);
        let page = only_unreadable(&db);
        let is_right: Vec<_> = page.unchecked_pairs().iter().map(|pair| right.contains(pair)).collect();
        assert_eq!(is_right, [0, 1, 2].map(|other| other != i));
        let crcs = page.implied_crcs(&db.read());
        assert_eq!((crcs.len(), crcs[i]), (3, crc32c::crc32c(value)));
    }
}

#[test]
fn an_overflow_count_that_reaches_a_free_page_is_not_believed() {
    let (disk, db) = damaged(&around(&pairs(10..13, 900)), 11, 0);
    assert_eq!(only_unreadable(&db).unchecked_pairs().len(), 3);
    disk.corrupt(PATH.as_ref(), 10 * PAGE as u64 + 12, 1).unwrap();
    assert_eq!(only_unreadable(&db).unchecked_pairs(), []);
}

fn for_salvage() -> Options {
    Options { may_lack_pages: true, ..read_only(checked()) }
}

#[test]
fn the_checksums_find_the_leaves_below_a_damaged_branch() {
    // Pages 50 and 51 are outdated, and the leaf of page 101 moves to a place with overflow pages.
    let image = Image::of_two_branches(2, 2).leaf(50, &pairs(0..1, 1500)).leaf(104, &pairs(10..12, 1500));
    let image = image.branch(4, &[(0, 100), (10, 104)]).leaf(107, &[]).branch(5, &[(20, 102), (30, 103), (40, 107)]);
    let disk = image.stored_free_list(6, &[]).sealed_disk();
    flip(&disk, 4, 20, 2);
    flip(&disk, 102, 20, 2);
    let mut found = Vec::new();
    let unreadable =
        open(&disk, &for_salvage()).unwrap().read().salvage_leaves(&mut |key, value| found.push((key, value)));
    assert_eq!(unreadable, Some(vec![4, 102]));
    assert_eq!(found, [pairs_of([0, 3].into_iter()), pairs(10..12, 1500)].concat());
    let tx = open(&disk, &read_only(uncached())).unwrap().read();
    assert!(tx.salvage_leaves(&mut |_, _| {}).is_none() && tx.salvage_buckets().is_none());
}

#[test]
fn the_root_of_a_lost_bucket_is_unreadable() {
    let (found, unreadable) = salvage(&Image::of_depth(1).open_read_only().read().lost_bucket());
    let [page] = unreadable.try_into().unwrap();
    assert_eq!((found, page.low, page.high, page.is_leaf), (vec![], None, None, false));
}

/// Transaction 2 has put the key 0, and transaction 3 the key 1.
fn two_commits(page_size: u32, len: usize) -> MemDisk {
    let disk = MemDisk::new(0);
    let db = open(&disk, &Options { page_size, ..checked() }).unwrap();
    (0..2).for_each(|n| assert!(change(&db, &[pair(n, len)], &[]).is_ok()));
    disk
}

#[test]
fn lost_meta_pages_are_replaced_from_the_checksums() {
    for (page_size, lost) in [(1024, &[0, 1][..]), (4096, &[0, 1]), (4096, &[0]), (1024, &[1])] {
        let disk = two_commits(page_size, 3000);
        let size = open(&disk, &for_salvage()).unwrap().stats().size;
        lost.iter().for_each(|slot| flip(&disk, slot * u64::from(page_size) / PAGE as u64, 16, 8));
        for (previous_commit, txid) in [(false, 3), (true, 2)] {
            let tx = open(&disk, &Options { previous_commit, ..for_salvage() }).unwrap().read();
            assert_eq!(tx.txid(), txid);
            assert!(previous_commit || tx.size() == size);
            assert_eq!(tx.buckets().is_ok(), !lost.contains(&(txid % 2)), "only a meta page knows the root");
            let buckets = tx.salvage_buckets().unwrap();
            assert_eq!(buckets.keys().collect::<Vec<_>>(), [BUCKET]);
            assert!(salvage(&buckets[BUCKET]).0 == pairs(0..txid - 1, 3000), "{page_size}, {lost:?}");
        }
    }
}

#[test]
fn meta_pages_are_only_replaced_on_request_and_from_their_own_checksums() {
    let spy = Spy::new(two_commits(1024, 3000));
    spy.once_after(0, Access::is_read, || Err(io::Error::other("injected")));
    assert!(matches!(spy.open_db(for_salvage()), Err(Error::Io { .. })));
    let disk = spy.disk;
    flip(&disk, 1, 16, 8);
    assert_eq!(open(&disk, &read_only(checked())).unwrap().stats().txid, 2);
    // The page that remains has another seal than its record.
    flip(&disk, 0, 84, 4);
    assert_eq!(open(&disk, &for_salvage()).unwrap().stats().txid, 2);
    flip(&disk, 0, 16, 8);
    write_file(&disk, CHECKSUMS, &read_file(&Image::of_depth(2).sealed_disk(), CHECKSUMS));
    assert_eq!(error_of(open(&disk, &for_salvage())), "invalid database: no valid meta page");
}

/// Deletes a key, and lets these pairs stand in for the leaf.
fn replace(db: &Db, leaf: &UnreadablePage, remaining: &[Pair], deletion: u64) -> bolt::Result<bolt::Commit> {
    let mut tx = db.write()?;
    tx.stand_in_for(leaf, remaining)?;
    tx.delete(BUCKET, key(deletion))?;
    tx.commit()
}

#[test]
fn a_replaced_leaf_is_erased_and_no_damage_for_later_readers() {
    let content = pairs(10..13, 900);
    for offset in [0, 12, 2000] {
        let (disk, db) = damaged(&around(&content), 10, offset);
        let (old, leaf, before) = (db.read(), only_unreadable(&db), dump(&disk));
        assert!(change(&db, &[], &[11]).is_err());
        replace(&db, &leaf, &content[..1], 11).unwrap();
        assert_eq!(db.read().damage(), None);
        assert_sound(&db, "without the damaged leaf");
        let expected = [pairs(0..2, 400), pairs(10..11, 900), pairs(30..32, 400)].concat();
        assert!(walk(bucket(&db).cursor()).unwrap() == expected);
        let file = snapshot(&db.read()).unwrap();
        assert!(file[10 * PAGE..13 * PAGE] == [0; 3 * PAGE] && file[13 * PAGE..] == before[13 * PAGE..]);
        assert_eq!(error_of(snapshot(&old)), "page 10: it differs from its checksum");
        assert_eq!(db.read().damage(), None, "the file has no such page any more");
        flip(&disk, 20, 100, 2);
        assert_eq!(error_of(snapshot(&db.read())), "page 20: it differs from its checksum");
    }
}

#[test]
fn a_stand_in_counts_only_while_a_change_leads_to_its_leaf() {
    let content = pairs(10..13, 900);
    let (disk, db) = damaged(&around(&content), 10, 100);
    let (leaf, before) = (only_unreadable(&db), dump(&disk));
    change(&db, &pairs(2..3, 5), &[]).unwrap();
    replace(&db, &leaf, &content[..1], 2).unwrap();
    assert!(dump(&disk)[10 * PAGE..13 * PAGE] == before[10 * PAGE..13 * PAGE]);
    assert!(leaf.is_in_use(&db.read()) && db.read().damage().is_some());
    replace(&db, &leaf, &content[..1], 11).unwrap();
    // Later commits reuse the page for other content.
    (0..20).find(|n| change(&db, &pairs(*n + 40..n + 41, 900), &[]).is_ok() && !leaf.is_in_use(&db.read())).unwrap();
    let expected = walk(bucket(&db).cursor()).unwrap();
    [9, 19, 39].into_iter().for_each(|n| assert_eq!(replace(&db, &leaf, &[], n).unwrap().pages, 0));
    assert!(walk(bucket(&db).cursor()).unwrap() == expected);
}

#[test]
fn other_damage_outlasts_the_replacement_of_a_leaf() {
    let (disk, db) = damaged(&Image::of_two_branches(3, 3), 100, 100);
    flip(&disk, 104, 100, 2);
    replace(&db, &salvage(&bucket(&db)).1[1], &[], 40).unwrap();
    assert_eq!(db.read().damage().map(|damage| damage.page), Some(100));
}

#[test]
fn a_replaced_leaf_frees_no_page_of_its_successor() {
    // Leaf 10 has two pages, and leaf 12 follows it below the other branch.
    let image = Image::of_two_branches(2, 2).subtree(4, [(100, pairs(0..2, 300)), (10, pairs(10..12, 900))]);
    let image = image.subtree(5, [(12, pairs(20..22, 300)), (103, pairs(30..32, 300))]);
    type Prepare = fn(&MemDisk, &Db);
    let successors: [(&str, Prepare); 4] = [
        ("sound", |_, _| {}),
        ("without its header", |disk, _| flip(disk, 12, 0, 2)),
        ("below a damaged branch", |disk, _| flip(disk, 5, 0, 2)),
        ("pending and without its header", |disk, db| {
            change(db, &pairs(20..21, 1), &[]).unwrap();
            flip(disk, 12, 0, 2);
        }),
    ];
    for (what, prepare) in successors {
        let (disk, db) = damaged(&image, 10, 12);
        prepare(&disk, &db);
        let (was_free, before) = (db.free_pages().unwrap().ids.contains(&12), dump(&disk));
        replace(&db, &salvage(&bucket(&db)).1[0], &pairs(10..11, 900), 11).unwrap();
        let free = db.free_pages().unwrap().ids;
        assert_eq!([10, 11, 12].map(|id| free.contains(&id)), [true, true, was_free], "{what}");
        assert!(dump(&disk)[12 * PAGE..13 * PAGE] == before[12 * PAGE..13 * PAGE], "{what}");
    }
}

#[test]
fn ascending_keys_get_a_new_leaf_after_an_unreadable_one() {
    let append = |db: &Db, ascending: &'static [u8], deletions: &[u64]| {
        let mut tx = db.write().unwrap();
        tx.set_ascending(ascending);
        tx.apply_sorted(BUCKET, pairs(70..73, 5).into_iter().map(|(key, value)| (key, Some(value)))).unwrap();
        deletions.iter().for_each(|n| tx.delete(BUCKET, key(*n)).unwrap());
        tx.commit()
    };
    let image = Image::of_two_branches(3, 3);
    let (disk, db) = damaged(&image, 105, 100);
    assert!(append(&db, b"other", &[]).is_err());
    assert!(append(&db, BUCKET, &[50]).is_err(), "the deletion would be lost");
    flip(&disk, 104, 100, 2);
    append(&db, BUCKET, &[]).unwrap();
    assert_eq!(leaves(&disk)[4..6], [(104, 2), (105, 2)]);
    assert_eq!(salvage(&bucket(&db)).0, [pairs_of(0..4), pairs(70..73, 5)].concat());
    assert!(append(&damaged(&image, 5, 100).1, BUCKET, &[]).is_err(), "a leaf can't follow a branch");
    let spy = Spy::new(image.disk());
    let db = spy.open_db(uncached()).unwrap();
    spy.fail_reads_of(105);
    assert_matches!(append(&db, BUCKET, &[]), Err(Error::Io { .. }), "the leaf may be sound");
}
