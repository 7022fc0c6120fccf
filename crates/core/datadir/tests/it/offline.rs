//! The tools that read, copy and convert the files of a stopped member.

use std::assert_matches;
use std::path::Path;

use datadir::restore::{
    BackupOptions, MigrateResult, Obstacle, OmittedEntries, ToolError, backup, convert_database, defragment, hash_kv,
    migrate, status,
};
use disk::{Disk, MemDisk};
use node::verdict;
use proto::etcdserverpb::DowngradeVersionTestRequest;
use proto::membershippb::{ClusterMemberAttrSetRequest, ClusterVersionSetRequest};
use proto::raftpb::EntryType;
use state::Version;
use wal::WalError;

use crate::crafted::*;
use crate::tools::{read, write};

/// The names of all buckets, and their pairs, in the order of the file.
fn content(disk: &MemDisk, path: &str) -> Vec<(String, Vec<[Vec<u8>; 2]>)> {
    let read_only = bolt::Options { read_only: true, ..bolt::Options::default() };
    let tx = bolt::Db::open(shared(disk), Path::new(path), read_only).unwrap().read();
    let of_bucket = |name: &[u8]| {
        let (mut cursor, mut pairs) = (tx.bucket(name).unwrap().unwrap().cursor(), Vec::new());
        let mut pair = cursor.first().unwrap();
        while let Some((key, value)) = pair {
            pairs.push([key.to_vec(), value.to_vec()]);
            pair = cursor.next().unwrap();
        }
        (String::from_utf8(name.to_vec()).unwrap(), pairs)
    };
    tx.buckets().unwrap().iter().map(|name| of_bucket(name)).collect()
}

fn keys_in(disk: &MemDisk, bucket: &str) -> Vec<String> {
    let pairs = content(disk, DB).into_iter().filter(|(name, _)| name == bucket).flat_map(|(_, pairs)| pairs);
    pairs.map(|[key, _]| String::from_utf8(key).unwrap()).collect()
}

fn at_cluster_version(history: History, version: &str) -> History {
    history.request(|request| request.cluster_version_set = Some(ClusterVersionSetRequest { ver: version.into() }))
}

#[test]
fn the_status_covers_all_names_and_pairs() {
    let disk = five_entries().put("c", "1").directory(6, 6);
    edit_database(&disk, |tx| tx.put(b"meta", "z".into(), "no version".into()).unwrap());
    disk.set_read_only(true);
    let content = content(&disk, DB);
    let bytes = content.iter().flat_map(|(name, pairs)| [name.as_bytes().to_vec(), pairs.concat().concat()]);
    let pairs = content.iter().map(|(_, pairs)| pairs.len() as u64).sum();
    let found = status(shared(&disk), Path::new(DB)).unwrap();
    assert_eq!((found.hash, found.total_pairs), (crc32c::crc32c(&Vec::from_iter(bytes).concat()), pairs));
    assert_eq!((found.total_keys, found.revision, found.version.as_str()), (2, 6, "3.7.0"));
}

#[test]
fn reading_tools_correct_one_wrong_byte_and_refuse_more() {
    let sound = five_entries().directory(5, 5);
    let hashes = |disk: &MemDisk| {
        disk.set_read_only(true);
        let path = Path::new(DB);
        (status(shared(disk), path).ok().map(|it| it.hash), hash_kv(shared(disk), path, 0).ok().map(|it| it.hash))
    };
    let [correctable, broken] = [1, 5].map(|bytes| {
        let disk = sound.fork(1);
        damage(&disk, DB, "needle", bytes);
        hashes(&disk)
    });
    assert_matches!(correctable, (Some(_), Some(_)));
    assert_eq!((correctable, broken), (hashes(&sound), (None, None)));
}

#[test]
fn changing_tools_keep_checksums_and_a_verdict_but_create_none() {
    let tools: [fn(&MemDisk); 2] = [
        |disk| assert!(defragment(shared(disk), Path::new("/data"), |_| {}).is_ok()),
        |disk| assert!(migrate(shared(disk), Path::new("/data"), Version::V3_6, false).is_ok()),
    ];
    let sound = five_entries().directory(5, 5);
    for tool in tools {
        for (has_checksums, has_verdict) in [(true, false), (false, false), (false, true)] {
            let disk = sound.fork(1);
            if !has_checksums {
                disk.remove_file(&dir().checksums()).unwrap();
            }
            if has_verdict {
                store_verdict(&disk, &[2]);
            }
            tool(&disk);
            let is_own = datadir::boot::stale::origin(&disk, &dir()) == bolt::Origin::Own;
            assert_eq!([is_own, disk.exists(&dir().checksums()).unwrap()], [has_checksums || has_verdict; 2]);
            assert_eq!(verdict::read(&disk, &dir()).may_differ(), has_verdict);
        }
    }
}

#[test]
fn a_converted_database_has_only_the_keys_that_its_release_knows() {
    let sound = at_cluster_version(five_entries(), "3.7.0").directory(6, 6);
    for (target, version, meta) in [
        (Version::V3_4, "", &["consistent_index"][..]),
        (Version::V3_5, "", &["confState", "consistent_index", "term"]),
        (Version::V3_6, "3.6.0", &["confState", "consistent_index", "storageVersion", "term"]),
    ] {
        let disk = sound.fork(1);
        let len = convert_database(&shared(&disk), Path::new(DB), target).unwrap();
        let found = status(shared(&disk), Path::new(DB)).unwrap();
        assert_eq!((found.version.as_str(), found.total_size, found.total_keys), (version, len, 1));
        assert_eq!(keys_in(&disk, "meta"), meta);
        assert_eq!(keys_in(&disk, "cluster"), [""; 0]);
    }
}

#[test]
fn a_downgrade_names_a_higher_cluster_version_and_needs_force_without_a_log() {
    let down = |disk: &MemDisk, force| migrate(shared(disk), Path::new("/data"), Version::V3_6, force);
    let done = |forced, cluster| MigrateResult::Done { from: Version::V3_7, forced, cluster };
    let equal = at_cluster_version(five_entries(), "3.6.0");
    let equal =
        equal.request(|it| it.downgrade_version_test = Some(DowngradeVersionTestRequest { ver: "3.6.0".into() }));
    assert_eq!(down(&equal.directory(7, 7), false).unwrap(), done(None, None));

    let disk = at_cluster_version(five_entries(), "3.7.0").directory(6, 6);
    disk.remove_dir_all(dir().wal()).unwrap();
    assert_eq!(down(&disk, true).unwrap(), done(Some(Obstacle::LogNeeds(Version::V3_7)), Some(Version::V3_7)));

    let without_term = five_entries().of_release(Version::V3_4).directory(5, 5);
    assert_matches!(down(&without_term, true), Err(ToolError::NoStorageVersion));
}

fn backup_options(disk: &MemDisk, with_v3: bool) -> BackupOptions {
    BackupOptions {
        disk: shared(disk),
        data_dir: "/data".into(),
        wal_dir: None,
        backup_dir: "/copy".into(),
        backup_wal_dir: None,
        with_v3,
        may_be_empty: false,
        bump_revision: 0,
        node_id: 7,
        cluster_id: 8,
    }
}

fn back_up(disk: &MemDisk, with_v3: bool) -> Result<OmittedEntries, ToolError> {
    backup(&backup_options(disk, with_v3))
}

#[test]
fn a_backup_applies_the_log_before_it_raises_the_revision() {
    let disk = five_entries().directory(5, 2);
    backup(&BackupOptions { bump_revision: 1000, ..backup_options(&disk, true) }).unwrap();
    let copy = mvcc::Store::open(shared(&disk), Path::new("/copy/member/snap/db"), mvcc::Options::default()).unwrap();
    let image = copy.image();
    assert_eq!((image.revision(), image.applied().index), (1005, 5));
    assert_eq!(image.get_kv(b"b", 0).unwrap().unwrap().mod_revision, 3);
}

#[test]
fn a_backup_that_would_lack_all_keys_is_refused() {
    let deleted = five_entries().v2("PUT", "/1/k").v2("QGET", "/1/k").v2("DELETE", "/1/k");
    // The keys are only in the log, or only in the database.
    for (history, snapshot_index, applied) in [(five_entries(), 0, 1), (five_entries(), 5, 5), (deleted, 0, 8)] {
        let disk = empty_dir();
        history.write_log(&disk, snapshot_index, history.entries.len() as u64);
        let _running = history.up_to(applied).write_database(&disk);
        assert_matches!(back_up(&disk, false), Err(ToolError::OnlyV3Keys), "{snapshot_index} {applied}");
        assert!(!disk.exists(Path::new("/copy")).unwrap());
    }
    back_up(&History::founded_by(&[1]).directory(1, 1), false).expect("nothing is lost");
    back_up(&five_entries().v2("PUT", "/1/k").directory(6, 6), false).expect("there is a v2 key");
}

#[test]
fn a_backup_empties_the_entries_about_the_old_members() {
    let history = History::founded_by(&[1, 2, 3])
        .v2("PUT", "/0/members/1/attributes")
        .request(|request| request.cluster_member_attr_set = Some(ClusterMemberAttrSetRequest::default()))
        .put("a", "1")
        .v2("QGET", "/0/members/1/attributes")
        .v2("PUT", "/1/attributes")
        .v2("PUT", "/0/members/1/other");
    for (with_v3, emptied) in [(true, 5), (false, 6)] {
        let disk = history.directory(6, 6);
        assert_eq!(
            back_up(&disk, with_v3).unwrap(),
            OmittedEntries { conf_changes: 3, attributes: 2, v3: emptied - 5 }
        );
        let wal = Path::new("/copy/member/wal");
        let log = wal::read_all(&disk, wal, &Default::default()).unwrap();
        let is_empty =
            |entry: &proto::raftpb::Entry| entry.data.is_empty() && entry.entry_type() == EntryType::EntryNormal;
        assert!(log.entries[..emptied].iter().all(is_empty));
        assert_eq!(log.entries[emptied..], history.entries[emptied..]);
        assert_eq!((log.identity.node_id, log.identity.cluster_id, log.hard_state.commit), (7, 8, 9));
        assert_eq!(wal::valid_snapshot_records(&disk, wal).unwrap().len(), 1, "only the record at the beginning");

        let copy = content(&disk, "/copy/member/snap/db");
        let mut expected = content(&disk, DB);
        expected.retain(|(name, _)| !["members", "members_removed", "cluster"].contains(&name.as_str()));
        let only_the_index =
            vec![("meta".to_owned(), vec![[b"consistent_index".to_vec(), 9_u64.to_be_bytes().to_vec()]])];
        assert_eq!(copy, if with_v3 { expected } else { only_the_index });
    }
}

#[test]
fn a_backup_keeps_the_snapshot_and_what_others_have_put_into_its_target() {
    let disk = empty_dir();
    five_entries().v2("PUT", "/1/k").write_log(&disk, 4, 6);
    disk.create_dir_all(Path::new("/copy/member/wal"), 0o700).unwrap();
    write(&disk, "/copy/member/notes", b"kept");
    back_up(&disk, false).unwrap();
    assert_eq!(read(&disk, "/copy/member/notes"), b"kept");
    assert_eq!(wal::valid_snapshot_records(&disk, Path::new("/copy/member/wal")).unwrap().last().unwrap().index, 4);
    assert_matches!(back_up(&disk, true), Err(ToolError::Wal(WalError::Exists { .. })));

    // The same directory, as an interrupted backup leaves it.
    write(&disk, "/copy/unfinished-restore", b"");
    back_up(&disk, false).unwrap();
    assert_eq!(disk.list(Path::new("/copy")).unwrap(), ["member"]);
}

#[test]
fn a_backup_without_any_key_is_made_only_on_request() {
    let disk = five_entries().directory(5, 5);
    assert_matches!(back_up(&disk, false), Err(ToolError::OnlyV3Keys));
    backup(&BackupOptions { may_be_empty: true, ..backup_options(&disk, false) }).unwrap();
}
