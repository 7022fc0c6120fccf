//! Which clusters of one a member with `--join` may give up.

use datadir::boot::BootOptions;
use datadir::joining::unused::is_unused;
use disk::MemDisk;

use crate::common::{Member, config, options};
use crate::crafted::{History, SMALL_SEGMENTS, dir, empty_dir, shared};

fn started(disk: &MemDisk, token: &str) -> Member {
    let (initial_cluster_token, wal_segment_bytes) = (token.to_owned(), SMALL_SEGMENTS.segment_bytes);
    Member::start(BootOptions { initial_cluster_token, wal_segment_bytes, ..options(shared(disk), config()) }).unwrap()
}

#[test]
fn only_a_cluster_with_the_default_token_or_that_of_the_flags_is_given_up() {
    for (founded_with, expected) in [("etcd-cluster", true), ("flags", true), ("random", false)] {
        let disk = MemDisk::new(1);
        let member = started(&disk, founded_with);
        assert_eq!(is_unused(&disk, &dir(), &member.booted.reader.view(), "flags"), expected, "{founded_with}");
    }
}

#[test]
fn both_the_state_and_the_log_must_be_without_any_use() {
    let disk = MemDisk::new(1);
    let mut member = started(&disk, "etcd-cluster");
    let alone = || History::founded_by(&[1]);
    let grant = proto::etcdserverpb::LeaseGrantRequest { id: 7, ttl: 9 };
    let role = proto::etcdserverpb::AuthRoleAddRequest { name: "r".into() };
    for (history, expected) in [
        (alone(), true),
        (alone().put("a", "1"), false),
        (alone().request(|request| request.lease_grant = Some(grant)), false),
        (alone().request(|request| request.auth_role_add = Some(role)), false),
        (History::founded_by(&[1, 2]), false),
    ] {
        let view = history.write_database(&empty_dir()).reader().view();
        assert_eq!(is_unused(&disk, &dir(), &view, ""), expected, "{:?}", history.entries);
    }
    member.delete("nothing").unwrap();
    assert!(!is_unused(&disk, &dir(), &member.booted.reader.view(), ""));
}
