//! The file in which a member remembers that its data differs from that of others.

use std::io::ErrorKind;

use disk::{Disk, Fault, MemDisk, Operation};
use node::verdict::{self, Keeper, Verdict};
use proto::quoratepb::IntegrityFacts;

use crate::crafted::*;
use crate::tools::{read, write};

const FILE: &str = "/data/member/differs";

fn agreeing() -> IntegrityFacts {
    IntegrityFacts { id: 1, ..IntegrityFacts::default() }
}

fn disputed() -> IntegrityFacts {
    IntegrityFacts { disputed: true, differing_ids: vec![2], ..agreeing() }
}

/// Returns whether the file needed an update.
fn follow(keeper: &mut Keeper, disk: &MemDisk, own: &IntegrityFacts) -> bool {
    keeper.next_update(own).map(|update| keeper.note_stored(update.run(disk).unwrap())).is_some()
}

#[test]
fn the_file_follows_the_verdict_and_is_written_only_when_that_changes() {
    let disk = empty_dir();
    let mut keeper = Keeper::resume(&disk, &dir(), &agreeing());
    let steps = [(agreeing(), false), (disputed(), true), (disputed(), false), (agreeing(), true), (agreeing(), false)];
    for (own, is_updated) in steps {
        assert_eq!(follow(&mut keeper, &disk, &own), is_updated);
        assert_eq!(verdict::read(&disk, &dir()).into_facts(1), own);
        assert!(Keeper::resume(&disk, &dir(), &own).next_update(&own).is_none(), "after a restart");
    }
    follow(&mut keeper, &disk, &disputed());
    assert_eq!(verdict::read(&disk.power_loss(), &dir()), Verdict::Differs(Box::new(disputed())));
}

#[test]
fn a_file_that_cannot_be_read_keeps_the_doubt_until_a_comparison_ends_it() {
    let lost = IntegrityFacts { verdict_lost: true, ..agreeing() };
    let mut changed = verdict::encode(&disputed());
    changed[1] ^= 2;
    for content in [&[][..], &[0; 4], &changed] {
        let disk = empty_dir();
        write(&disk, FILE, content);
        assert_eq!(verdict::read(&disk, &dir()), Verdict::Unreadable);
        assert_eq!(verdict::read(&disk, &dir()).into_facts(1), lost);
        let mut keeper = Keeper::resume(&disk, &dir(), &lost);
        assert!(!follow(&mut keeper, &disk, &lost) && read(&disk, FILE) == content);
        assert!(follow(&mut keeper, &disk, &agreeing()));
        assert_eq!(verdict::read(&disk, &dir()), Verdict::None);
    }
    let of_another_member = Verdict::Differs(Box::new(IntegrityFacts { id: 3, ..disputed() }));
    assert_eq!(of_another_member.into_facts(1), lost);
}

#[test]
fn errors_of_the_disk_do_not_pass_for_an_absent_file() {
    let disk = empty_dir();
    store_verdict(&disk, &[2]);
    let fail_once = |operation| disk.inject(Fault { operation, after: 0, times: 1, error: ErrorKind::Other });
    fail_once(Operation::Read);
    assert_eq!(verdict::read(&disk, &dir()), Verdict::Unreadable);
    fail_once(Operation::Read);
    let keeper = Keeper::resume(&disk, &dir(), &agreeing());
    fail_once(Operation::Name);
    assert!(keeper.next_update(&agreeing()).unwrap().run(&disk).is_err());
}

#[test]
fn a_replacement_of_the_database_ends_the_verdict_whether_or_not_its_file_is_gone() {
    let disk = empty_dir();
    let (mut keeper, mut own) = (Keeper::resume(&disk, &dir(), &agreeing()), disputed());
    for is_written_again in [false, true] {
        keeper.note_replacement(&mut own);
        if is_written_again {
            store_verdict(&disk, &[2]);
        }
        assert!(own == agreeing() && follow(&mut keeper, &disk, &own));
        assert!(!disk.exists(FILE.as_ref()).unwrap());
    }
}
