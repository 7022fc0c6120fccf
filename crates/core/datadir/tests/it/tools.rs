//! The offline tools: a member's snapshot can be restored into a directory that starts, and damage and mistakes are
//! refused with etcd's messages.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::common::*;
use datadir::boot::InitialMember;
use datadir::restore::{
    BackupOptions, Bump, Finding, MigrateResult, Obstacle, RestoreOptions, Severity, ToolError, VerifyOptions, backup,
    defragment, hash_kv, migrate, restore, status, verify,
};
use disk::{Disk, MemDisk, Open};
use mvcc::HashRule;
use node::{Config, Event, Proposal, ProposalKind};
use proto::etcdserverpb::{DowngradeVersionTestRequest, InternalRaftRequest};
use sha2::{Digest, Sha256};
use state::Version;

pub fn write(disk: &MemDisk, path: &str, bytes: &[u8]) {
    let file = disk.open(Path::new(path), Open::Create { mode: 0o600 }).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(0, bytes).unwrap();
    file.sync_all().unwrap();
}

pub fn read(disk: &MemDisk, path: &str) -> Vec<u8> {
    let file = disk.open(Path::new(path), Open::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(0, &mut bytes).unwrap();
    bytes
}

/// A member with some history, and at `/snapshot` the file that `snapshot save` would create.
fn with_snapshot(disk: &MemDisk) -> Member {
    let mut member = start(disk);
    member.grant(9, 500).unwrap();
    for n in 0..30 {
        member.put(&format!("k{}", n % 7), &n.to_string(), if n == 29 { 9 } else { 0 }).unwrap();
    }
    member.delete("k3").unwrap();
    member.compact(20, true);
    member.wait(Duration::from_secs(2));
    let mut bytes = member.snapshot();
    let checksum = Sha256::digest(&bytes);
    bytes.extend_from_slice(&checksum);
    write(disk, "/snapshot", &bytes);
    member
}

fn restoring(disk: &MemDisk, data_dir: &str) -> RestoreOptions {
    let peer_urls = vec!["http://localhost:2380".to_owned()];
    RestoreOptions {
        disk: Arc::new(disk.clone()),
        snapshot: "/snapshot".into(),
        data_dir: data_dir.into(),
        wal_dir: None,
        name: "default".into(),
        initial_cluster: vec![InitialMember { name: "default".into(), peer_urls: peer_urls.clone() }],
        initial_cluster_token: "etcd-cluster".into(),
        peer_urls,
        skip_hash_check: false,
        bump: Bump::None,
    }
}

fn start_in(disk: &MemDisk, data_dir: &str) -> Member {
    let options = datadir::boot::BootOptions { data_dir: data_dir.into(), ..options(Arc::new(disk.clone()), config()) };
    Member::start(options).unwrap()
}

#[test]
fn a_snapshot_restores_and_goes_on() {
    let disk = MemDisk::new(1);
    let member = with_snapshot(&disk);
    let (revision, hash) = {
        let view = member.booted.reader.view();
        (view.revision(), view.hash_kv(0, HashRule::V3_7).unwrap().hash)
    };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let told = status(shared.clone(), Path::new("/snapshot")).unwrap();
    assert_eq!((told.revision, told.total_keys, told.version.as_str()), (revision, 6, "3.7.0"));
    assert_eq!(hash_kv(shared, Path::new("/snapshot"), 0).unwrap().hash, hash);

    // reading the file has not changed it, so its checksum is still valid
    restore(&restoring(&disk, "/restored")).unwrap();
    let mut restored = start_in(&disk, "/restored");
    assert_eq!(restored.revision(), revision);
    assert_eq!(restored.get("k1").as_deref(), Some("29"));
    assert_eq!(restored.booted.reader.view().hash_kv(0, HashRule::V3_7).unwrap().hash, hash);
    assert_eq!(restored.booted.reader.view().leases().len(), 1);
    restored.put("more", "x", 0).unwrap();
    restored.stop();
    assert_eq!(start_in(&disk, "/restored").get("more").as_deref(), Some("x"));
}

#[test]
fn an_interrupted_restore_starts_whole_or_not_at_all_and_can_be_repeated() {
    let disk = MemDisk::new(3);
    with_snapshot(&disk).stop();
    let mut refusals = 0;
    for operations in 0.. {
        let cut = disk.fork(operations);
        cut.cut_after(operations);
        let has_finished = restore(&restoring(&cut, "/restored")).is_ok();
        let left = cut.kill();
        if left.exists(Path::new("/restored/member")).unwrap() {
            match Member::start(datadir::boot::BootOptions {
                data_dir: "/restored".into(),
                ..options(Arc::new(left.clone()), config())
            }) {
                Ok(member) => assert_eq!(member.get("k1").as_deref(), Some("29"), "after {operations}"),
                Err(error) => {
                    assert!(error.to_string().contains("has not finished"), "after {operations}: {error}");
                    refusals += 1;
                    restore(&restoring(&left, "/restored")).unwrap();
                    assert_eq!(start_in(&left, "/restored").get("k1").as_deref(), Some("29"));
                }
            }
        }
        if has_finished {
            break;
        }
    }
    assert!(refusals > 10, "{refusals}");
}

#[test]
fn a_repeated_restore_leaves_the_log_of_another_member_alone() {
    let disk = MemDisk::new(3);
    with_snapshot(&disk).stop();
    let with_log = |disk: &MemDisk, dir| RestoreOptions { wal_dir: Some("/log".into()), ..restoring(disk, dir) };
    let interrupted = |operations| {
        let cut = disk.fork(operations);
        cut.cut_after(operations);
        restore(&with_log(&cut, "/first")).expect_err("it is interrupted");
        cut.kill()
    };
    let left = (0..).map(interrupted).find(|left| left.exists(Path::new("/first/member")).unwrap()).unwrap();
    restore(&with_log(&left, "/second")).unwrap();
    assert_eq!(restore(&with_log(&left, "/first")).unwrap_err().to_string(), r#"wal-dir "/log" exists"#);
}

#[test]
fn the_revision_can_be_raised() {
    let disk = MemDisk::new(2);
    let revision = with_snapshot(&disk).revision();
    let options = RestoreOptions { bump: Bump::By(1000), ..restoring(&disk, "/restored") };
    restore(&options).unwrap();
    let mut restored = start_in(&disk, "/restored");
    restored.wait(Duration::from_secs(1));
    assert_eq!(restored.revision(), revision + 1000);
    assert_eq!(restored.booted.reader.view().compact_revision(), revision + 1000);
    assert_eq!(restored.get("k1").as_deref(), Some("29"));
}

/// Sets a key of the v2 API in the format of 3.4 and 3.5.
pub fn set_v2(member: &mut Member, path: &str, value: &str) {
    let ticket = member.booted.ids.next();
    let request = proto::etcdserverpb::V2Request {
        id: ticket,
        method: "PUT".into(),
        path: path.into(),
        val: value.into(),
        ..Default::default()
    };
    let data = state::v2::encode_request(&request).into();
    member.handle(Event::Propose(Proposal { ticket, data, kind: ProposalKind::Client }));
}

#[test]
fn a_backup_begins_a_cluster_of_its_own() {
    let disk = MemDisk::new(10);
    let often = Config { snapshot_count: 10, ..config() };
    let mut member = Member::start(options(Arc::new(disk.clone()), often)).unwrap();
    for n in 0..25 {
        set_v2(&mut member, &format!("/1/k{n}"), "v");
    }
    member.put("v3", "w", 0).unwrap();
    let copy_to = |dir: &str, with_v3| {
        backup(&BackupOptions {
            disk: Arc::new(disk.clone()),
            data_dir: "/data".into(),
            wal_dir: None,
            backup_dir: dir.into(),
            backup_wal_dir: None,
            with_v3,
            may_be_empty: false,
            bump_revision: 1000,
            node_id: 7,
            cluster_id: 8,
        })
    };
    copy_to("/without", false).unwrap();
    assert_matches!(copy_to("/with", true), Err(ToolError::Locked { .. }), "the member is running");
    member.stop();
    copy_to("/with", true).unwrap();
    assert!(copy_to("/with", true).is_err(), "existing files must not be overwritten");
    for (dir, v3) in [("/without", None), ("/with", Some("w"))] {
        let options = options(Arc::new(disk.clone()), config());
        let options = datadir::boot::BootOptions { data_dir: dir.into(), force_new_cluster: true, ..options };
        let mut copy = Member::start(options).unwrap();
        copy.wait(Duration::from_secs(6));
        assert_eq!(copy.booted.reader.view().v2().value("/1/k24"), Some("v"), "{dir}");
        assert_eq!(copy.get("v3").as_deref(), v3, "{dir}");
        // The database of the running member may lack the put.
        assert!((1001..=1002).contains(&copy.revision()), "{dir}");
        assert_eq!(copy.booted.reader.view().compact_revision(), copy.revision(), "{dir}");
        copy.put("more", "x", 0).unwrap();
        copy.stop();
    }
}

#[test]
fn a_restore_accepts_and_keeps_what_quorate_has_left_beside_a_deleted_member() {
    use wal::layout::{NAMES, Owner, Parent, UNFINISHED_RESTORE};
    let disk = MemDisk::new(3);
    with_snapshot(&disk).stop();
    disk.remove_dir_all(Path::new("/data/member")).unwrap();
    let (own, of_etcd): (Vec<_>, Vec<_>) = NAMES
        .iter()
        .filter(|name| name.parent == Parent::DataDir && **name != UNFINISHED_RESTORE)
        .partition(|name| name.owner == Owner::Quorate);
    let path_of = |name: &&wal::layout::Name| match name.text.ends_with('*') {
        true => format!("/data/{}/db", name.with(7)),
        false => format!("/data/{}", name.text),
    };
    let leftovers: Vec<String> = own.iter().map(path_of).collect();
    for path in &leftovers {
        disk.create_dir_all(Path::new(path).parent().unwrap(), 0o700).unwrap();
        write(&disk, path, b"kept");
    }
    for path in of_etcd.iter().map(path_of).chain(["/data/notes".to_owned()]) {
        write(&disk, &path, b"foreign");
        assert_matches!(restore(&restoring(&disk, "/data")), Err(ToolError::DataDirNotEmpty { .. }), "{path}");
        disk.remove_file(Path::new(&path)).unwrap();
    }
    let failed = datadir::restore::restore_with(&restoring(&disk, "/data"), |_| Err(ToolError::NoChecksum));
    assert_matches!(failed, Err(ToolError::NoChecksum));
    restore(&restoring(&disk, "/data")).unwrap();
    assert!(leftovers.iter().all(|path| read(&disk, path) == b"kept"));
    assert_eq!(start(&disk).get("k1").as_deref(), Some("29"));
}

#[test]
fn mistakes_and_damage_are_refused() {
    let disk = MemDisk::new(3);
    drop(with_snapshot(&disk));
    let refusal = |options: &RestoreOptions| restore(options).unwrap_err().to_string();
    assert_eq!(refusal(&restoring(&disk, "/data")), "data-dir \"/data\" not empty or could not be read");
    let options = RestoreOptions { name: "x".into(), ..restoring(&disk, "/r1") };
    assert_eq!(refusal(&options), "couldn't find local name \"x\" in the initial cluster configuration");
    let whole = read(&disk, "/snapshot");
    let mut damaged = whole.clone();
    damaged[5000] ^= 1;
    write(&disk, "/snapshot", &damaged);
    assert!(refusal(&restoring(&disk, "/r2")).starts_with("expected sha256 ["));
    // a database copied from a data directory has no checksum
    write(&disk, "/snapshot", &whole[..whole.len() - 32]);
    assert_eq!(refusal(&restoring(&disk, "/r3")), "snapshot missing hash but --skip-hash-check=false");
    let options = RestoreOptions { skip_hash_check: true, ..restoring(&disk, "/r4") };
    restore(&options).unwrap();
    write(&disk, "/snapshot", &whole[..100]);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let text = status(shared.clone(), Path::new("/snapshot")).unwrap_err().to_string();
    assert!(text.starts_with("invalid database: /snapshot: the file is cut short; use an intact"), "{text}");
    assert_eq!(
        status(shared, Path::new("/nothing")).unwrap_err().to_string(),
        "stat /nothing: no such file or directory"
    );
}

/// A tool must never create a new database in place of an incomplete file, because later ones would accept it.
#[test]
fn what_is_no_whole_database_is_refused_by_name() {
    const DB: &str = "/data/member/snap/db";
    let disk = MemDisk::new(8);
    with_snapshot(&disk).stop();
    let whole = read(&disk, "/snapshot");
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let (snapshot, data) = (Path::new("/snapshot"), Path::new("/data"));
    let advice = "use an intact snapshot, or replace the member if the rest of its cluster is healthy";
    let damages: [(&[u8], String); 5] = [
        (b"", format!("the file is empty; {advice}")),
        (&whole[..32], format!("no valid meta page; {advice}")),
        (&whole[..whole.len() / 8192 * 4096], format!("the file is cut short; {advice}")),
        (&whole[..whole.len() / 2 + 77], format!("the file is cut short; {advice}")),
        (b"\x1f\x8b\x08\0 and so on", "the file is compressed with gzip, unpack it first".to_owned()),
    ];
    for (bytes, why) in damages {
        write(&disk, "/snapshot", bytes);
        write(&disk, DB, bytes);
        let skipping = RestoreOptions { skip_hash_check: true, ..restoring(&disk, "/restored") };
        let refusals = [
            ("/snapshot", status(shared.clone(), snapshot).err()),
            ("/snapshot", hash_kv(shared.clone(), snapshot, 0).err()),
            ("/snapshot", restore(&restoring(&disk, "/restored")).err()),
            ("/snapshot", restore(&skipping).err()),
            (DB, defragment(shared.clone(), data, |_| {}).err()),
            (DB, migrate(shared.clone(), data, Version::V3_6, true).err()),
        ];
        for (path, refusal) in refusals {
            assert_eq!(refusal.unwrap().to_string(), format!("invalid database: {path}: {why}"));
        }
        assert!(problems(&disk, "/data").iter().any(|finding| finding.text.contains("invalid database")));
        assert!(read(&disk, "/snapshot") == bytes && read(&disk, DB) == bytes, "the files must not change");
        assert!(!disk.exists(Path::new("/restored")).unwrap());
    }
}

/// The message mentions `--wal-dir`, because the option may have been forgotten.
#[test]
fn a_log_in_another_place_is_asked_for() {
    let disk = MemDisk::new(9);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    with_snapshot(&disk).stop();
    disk.rename(Path::new("/data/member/wal"), Path::new("/fast")).unwrap();
    let told = problems(&disk, "/data");
    assert!(told.len() == 1 && told[0].text.ends_with("specify it with --wal-dir"), "{told:?}");
    let refusal = migrate(shared, Path::new("/data"), Version::V3_5, false).unwrap_err();
    assert_matches!(refusal, ToolError::NoLog { .. }, "{refusal}");
}

#[test]
fn only_an_unlocked_database_is_defragmented() {
    let disk = MemDisk::new(4);
    let mut member = start(&disk);
    for n in 0..500 {
        member.put(&format!("k{n}"), &"v".repeat(4000), 0).unwrap();
    }
    member.compact(member.revision(), true);
    member.wait(Duration::from_secs(3));
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let held = defragment(shared.clone(), Path::new("/data"), |_| {}).unwrap_err().to_string();
    assert_eq!(held, "another process holds /data/member/snap/db");
    member.stop();
    let (_, after) = defragment(shared, Path::new("/data"), |_| {}).unwrap();
    assert_eq!(read(&disk, "/data/member/snap/db").len() as u64, after.bytes);
    assert_eq!(start(&disk).get("k7").map(|value| value.len()), Some(4000));
}

#[test]
fn directories_that_would_lose_something_are_refused() {
    let disk = MemDisk::new(5);
    let mut member = start(&disk);
    member.put("k", "v", 0).unwrap();
    member.wait(Duration::from_secs(1));
    let again = Member::start(options(Arc::new(disk.clone()), config())).err().unwrap().to_string();
    assert!(again.contains("another process holds /data/member/"), "{again}");
    member.stop();
    let other = disk.fork(1);
    other.remove_dir_all(Path::new("/data/member/wal")).unwrap();
    let refusal = Member::start(options(Arc::new(other), config())).err().unwrap().to_string();
    assert!(refusal.contains("but no write-ahead log in /data/member/wal"), "{refusal}");
    let node = Config { name: "other".into(), ..config() };
    let mut wrong = options(Arc::new(MemDisk::new(6)), node);
    wrong.initial_cluster[0].name = "someone".into();
    let refusal = Member::start(wrong).err().unwrap().to_string();
    assert_eq!(refusal, "couldn't find local name \"other\" in the initial cluster configuration");
}

#[test]
fn a_log_that_lost_its_end_is_refused() {
    const LOG: &str = "/data/member/wal/0000000000000000-0000000000000000.wal";
    let disk = MemDisk::new(7);
    let options =
        || datadir::boot::BootOptions { wal_segment_bytes: 1 << 20, ..options(Arc::new(disk.clone()), config()) };
    Member::start(options()).unwrap().stop();
    let before = read(&disk, LOG);
    let mut member = Member::start(options()).unwrap();
    member.put("k", "v", 0).unwrap();
    member.stop();
    write(&disk, LOG, &before);
    let refusal = Member::start(options()).err().unwrap().to_string();
    assert!(refusal.contains("the log is truncated"), "{refusal}");
}

fn findings(disk: &MemDisk, data_dir: &str) -> Vec<Finding> {
    let options = VerifyOptions { disk: Arc::new(disk.clone()), data_dir: data_dir.into(), wal_dir: None };
    verify(&options, &mut |_| {}).unwrap()
}

fn problems(disk: &MemDisk, data_dir: &str) -> Vec<Finding> {
    findings(disk, data_dir).into_iter().filter(|finding| finding.severity == Severity::Problem).collect()
}

#[test]
fn a_directory_is_verified_and_damage_found_where_it_is() {
    let disk = MemDisk::new(6);
    let mut member = with_snapshot(&disk);
    member.grant(10, 500).unwrap();
    member.put("on-lease", "x", 10).unwrap();
    member.stop();
    restore(&restoring(&disk, "/restored")).unwrap();
    let bumped = RestoreOptions { bump: Bump::By(1000), ..restoring(&disk, "/bumped") };
    restore(&bumped).unwrap();
    for dir in ["/data", "/restored", "/bumped"] {
        assert_eq!(problems(&disk, dir), [], "{dir}");
        let subjects: Vec<_> = findings(&disk, dir).into_iter().map(|finding| finding.subject).collect();
        for subject in ["log", "snapshots", "pages", "keys", "meta"] {
            assert!(subjects.contains(&subject), "{dir}: {subjects:?}");
        }
    }
    // each file is valid, but they do not match
    let db = read(&disk, "/restored/member/snap/db");
    let own = read(&disk, "/data/member/snap/db");
    write(&disk, "/restored/member/snap/db", &own);
    let told = problems(&disk, "/restored");
    assert!(told.len() == 1 && told[0].subject == "meta" && told[0].text.contains("but the log ends at 1"), "{told:?}");
    // Changes the key in a record; its page stays valid. Some of the matches are in free pages.
    for subject in ["checksums", "keys"] {
        let records = own.windows(4).enumerate().filter(|(_, part)| *part == b"\x0a\x02k1");
        let found = records.filter(|(at, _)| {
            let mut damaged = own.clone();
            damaged[at + 3] = b'9';
            write(&disk, "/data/member/snap/db", &damaged);
            let told = problems(&disk, "/data");
            assert!(told.iter().all(|finding| finding.subject == subject), "{told:?}");
            !told.is_empty()
        });
        assert!(found.count() > 1);
        // Without checksums, it still notices that the records contradict each other.
        write(&disk, "/data/member/checksums", b"");
    }
    write(&disk, "/restored/member/snap/db", &db[..2 * 4096 + 100]);
    assert!(problems(&disk, "/restored").iter().any(|finding| finding.subject == "pages"));
    let nothing = VerifyOptions { disk: Arc::new(disk), data_dir: "/nothing".into(), wal_dir: None };
    assert_matches!(verify(&nothing, &mut |_| {}), Err(ToolError::NoFile { .. }));
}

/// A restored cluster decides its own version, so that an older release starts after a migration.
#[test]
fn an_older_release_starts_on_a_restored_directory() {
    let disk = MemDisk::new(8);
    with_snapshot(&disk).stop();
    restore(&restoring(&disk, "/restored")).unwrap();
    let down = migrate(Arc::new(disk.clone()), Path::new("/restored"), Version::V3_6, false).unwrap();
    assert_eq!(down, MigrateResult::Done { from: Version::V3_7, forced: None, cluster: None });
    let older = options(Arc::new(disk.clone()), Config { compat: Version::V3_6, ..config() });
    let restored = Member::start(datadir::boot::BootOptions { data_dir: "/restored".into(), ..older }).unwrap();
    assert_eq!(restored.get("k1").as_deref(), Some("29"));
}

#[test]
fn storage_goes_down_only_past_a_log_that_allows_it() {
    let disk = MemDisk::new(7);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let data = Path::new("/data");
    let version = || status(shared.clone(), Path::new("/data/member/snap/db")).unwrap().version;
    let mut member = start(&disk);
    assert!(migrate(shared.clone(), data, Version::V3_6, false).is_err(), "the member is running");
    member.put("a", "1", 0).unwrap();
    member.wait(Duration::from_secs(5));
    member.stop();
    assert_eq!(version(), "3.7.0");
    assert_eq!(migrate(shared.clone(), data, Version::V3_7, false).unwrap(), MigrateResult::Unneeded);
    // the log contains the cluster version 3.7, which does not prevent a downgrade
    let done = |from, forced, cluster| MigrateResult::Done { from, forced, cluster };
    let down = migrate(shared.clone(), data, Version::V3_5, false).unwrap();
    assert_eq!(down, done(Version::V3_7, None, Some(Version::V3_7)));
    assert_eq!(version(), "");
    let up = done(Version::V3_5, None, None);
    assert_eq!(migrate(shared.clone(), data, Version::V3_7, false).unwrap(), up);

    let mut member = start(&disk);
    let downgrade_version_test = Some(DowngradeVersionTestRequest { ver: "3.7.0".into() });
    member.propose(InternalRaftRequest { downgrade_version_test, ..Default::default() });
    member.wait(Duration::from_secs(1));
    member.stop();
    let refused = migrate(shared.clone(), data, Version::V3_5, false).unwrap_err();
    assert_matches!(refused, ToolError::LogTooNew { needs: Version::V3_7, target: Version::V3_5 }, "{refused}");
    assert_eq!(version(), "3.7.0");
    let forced = done(Version::V3_7, Some(Obstacle::LogNeeds(Version::V3_7)), Some(Version::V3_7));
    assert_eq!(migrate(shared.clone(), data, Version::V3_5, true).unwrap(), forced);
    assert_eq!(version(), "");
    assert_eq!(migrate(shared.clone(), data, Version::V3_6, false).unwrap(), up);
    assert_eq!(version(), "3.6.0");
    assert_eq!(problems(&disk, "/data"), []);
    let unknown: Version = "3.9.0".parse().unwrap();
    assert_matches!(migrate(shared.clone(), data, unknown, false), Err(ToolError::NoSuchTarget { .. }));
    assert_eq!(
        migrate(shared.clone(), data, unknown, true).unwrap(),
        done(Version::V3_6, Some(Obstacle::UnknownTarget), None)
    );
    assert_eq!(version(), "3.9.0");
}

#[test]
fn the_log_of_another_member_is_noticed() {
    let disk = MemDisk::new(11);
    with_snapshot(&disk).stop();
    let member = |name: &str| InitialMember { name: name.into(), peer_urls: vec![format!("http://{name}:2380")] };
    for name in ["a", "b"] {
        let (dir, initial_cluster) = (format!("/{name}"), vec![member("a"), member("b")]);
        let peer_urls = member(name).peer_urls;
        restore(&RestoreOptions { name: name.into(), initial_cluster, peer_urls, ..restoring(&disk, &dir) }).unwrap();
        drop(start_in(&disk, &dir));
        assert_eq!(problems(&disk, &dir), []);
    }
    disk.remove_dir_all(Path::new("/a/member/wal")).unwrap();
    disk.rename(Path::new("/b/member/wal"), Path::new("/a/member/wal")).unwrap();
    let told = problems(&disk, "/a");
    assert!(told.len() == 1 && told[0].text.contains("but the database is that of member"), "{told:?}");
}
