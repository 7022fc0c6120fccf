//! Compaction and defragmentation of a member that is short of space, or has a slow reader.

use std::time::Duration;

use disk::MemDisk;

use crate::common::{Member, start};
use crate::tools::read;

const SECOND: Duration = Duration::from_secs(1);

/// A member with this many values of 1000 bytes in its file, of which every third is deleted.
fn thinned(disk: &MemDisk, keys: usize) -> Member {
    let mut member = start(disk);
    for key in 0..keys {
        member.put(&key.to_string(), &"v".repeat(1000), 0).unwrap();
    }
    for key in (0..keys).step_by(3) {
        member.delete(&key.to_string()).unwrap();
    }
    member.wait(5 * SECOND);
    member
}

fn size(member: &Member) -> u64 {
    member.booted.reader.view().kv().size()
}

#[test]
fn a_compaction_that_rewrites_every_leaf_needs_little_room() {
    struct Peak(u64);
    impl node::Observer for Peak {
        fn swept(&mut self, _: mvcc::SweepProgress, _: u64, image: &mvcc::Image) {
            assert!(image.size() <= self.0, "the file has grown to {} bytes, beyond {}", image.size(), self.0);
        }
    }
    let mut member = thinned(&MemDisk::new(1), 4000);
    let before = size(&member);
    member.booted.applier.observe(Box::new(Peak(before + (1 << 20))));
    member.compact(member.revision(), true);
    member.wait(SECOND);
    let in_use = member.booted.reader.view().kv().size_in_use();
    assert!(in_use < before * 3 / 4, "{in_use} of {before} bytes are in use");
}

#[test]
fn a_defragmentation_erases_what_an_unfinished_compaction_drops() {
    const SECRET: &str = "a leaked secret";
    let count_in = |bytes: Vec<u8>| bytes.windows(SECRET.len()).filter(|part| *part == SECRET.as_bytes()).count();
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    for key in 0..1500 {
        let value = if key % 100 == 0 { SECRET.to_owned() } else { "v".repeat(key * 5) };
        member.put(&key.to_string(), &value, 0).unwrap();
    }
    member.wait(5 * SECOND);
    for key in (0..1500).step_by(100) {
        member.put(&key.to_string(), "encrypted", 0).unwrap();
    }
    member.compact(member.revision(), false);
    assert!(member.booted.applier.state().store().is_sweeping());
    assert!(count_in(read(&disk, "/data/member/snap/db")) >= 15);
    member.defragment(7);
    assert!(!member.replies.contains_key(&7));
    member.wait(10 * SECOND);
    assert!(member.replies[&7].is_ok());
    assert_eq!(count_in(read(&disk.fork(1).power_loss(), "/data/member/snap/db")), 0);
    assert_eq!(count_in(member.snapshot()), 0);
}

#[test]
fn a_sweep_makes_no_pauses_while_a_defragmentation_waits() {
    let is_still_sweeping = |defragments: bool| {
        let mut member = start(&MemDisk::new(1));
        for _ in 0..5000 {
            member.put("key", "value", 0).unwrap();
        }
        member.wait(5 * SECOND);
        member.compact(member.revision(), false);
        if defragments {
            member.defragment(7);
        }
        member.wait(SECOND / 40);
        member.booted.applier.state().store().is_sweeping()
    };
    assert_eq!([false, true].map(is_still_sweeping), [true, false]);
}

#[test]
fn a_defragmentation_is_answered_only_when_the_space_is_free() {
    const TICKET: u64 = 7;
    let mut member = thinned(&MemDisk::new(1), 600);
    let before = size(&member);
    let reader = member.booted.reader.view();
    member.compact(member.revision(), true);
    member.wait(SECOND);
    member.defragment(TICKET);
    member.wait(20 * SECOND);
    assert!(!member.replies.contains_key(&TICKET));
    drop(reader);
    member.wait(SECOND);
    assert!(member.replies[&TICKET].is_ok());
    assert!(size(&member) < before * 3 / 4, "{} of {before} bytes are left", size(&member));
}

#[test]
fn a_defragmentation_that_overlaps_another_includes_what_was_deleted_meanwhile() {
    let mut member = start(&MemDisk::new(1));
    for key in 0..3000 {
        member.put(&key.to_string(), &"v".repeat(100), 0).unwrap();
    }
    member.wait(5 * SECOND);
    // It holds the first defragmentation up after that has gone through the leaves.
    let reader = member.booted.reader.view();
    member.put("0", "", 0).unwrap();
    member.defragment(7);
    member.wait(SECOND);
    for key in (0..3000).step_by(5) {
        member.delete(&key.to_string()).unwrap();
    }
    member.compact(member.revision(), true);
    member.wait(SECOND);
    assert!(!member.replies.contains_key(&7));
    member.defragment(8);
    drop(reader);
    member.wait(SECOND);
    let after_both = size(&member);
    member.defragment(9);
    member.wait(SECOND);
    assert!([7, 8, 9].iter().all(|ticket| member.replies[ticket].is_ok()));
    assert!(after_both <= size(&member) * 21 / 20, "{after_both} bytes, and then {}", size(&member));
}

#[test]
fn an_interrupted_defragmentation_leaves_the_file_little_larger() {
    let disk = MemDisk::new(1);
    let mut member = start(&disk);
    for key in 0..6000 {
        member.put(&key.to_string(), &"v".repeat(600), 0).unwrap();
    }
    for key in (0..6000).step_by(10) {
        member.delete(&key.to_string()).unwrap();
    }
    member.wait(5 * SECOND);
    member.compact(member.revision(), true);
    member.wait(SECOND);
    let before = size(&member);
    let _reader = member.booted.reader.view();
    member.defragment(7);
    member.wait(SECOND);
    let after = size(&start(&disk.kill()));
    assert!((before + 1..before + (1 << 20)).contains(&after), "{before} bytes have become {after}");
}
