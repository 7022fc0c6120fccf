//! Replays the log of a real etcd here and compares the resulting database with etcd's.
//!
//! `QUORATE_ETCD_3_4` to `QUORATE_ETCD_3_7` contain the paths of the programs (the newest releases from 3.5 on), with
//! `etcdctl` in the same directories. `reference.sh` lets each of them create the data directory of a single member.
//! Below 3.6 the v2 tree of each snapshot file is compared too. Without any program, the test is skipped.

use crate::common;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use crate::common::Machine;
use disk::{Disk, Open, RealDisk};
use state::{ResponseMode, Version};

type Pairs = BTreeMap<(String, Vec<u8>), Vec<u8>>;

fn pairs(disk: Arc<dyn Disk>, db: &Path) -> Pairs {
    let options = bolt::Options { read_only: true, ..Default::default() };
    let tx = bolt::Db::open(disk, db, options).unwrap().read();
    let mut all = Pairs::new();
    for name in tx.buckets().unwrap() {
        let mut cursor = tx.bucket(&name).unwrap().unwrap().cursor();
        let mut pair = cursor.first().unwrap();
        while let Some((key, value)) = pair {
            all.insert((String::from_utf8(name.to_vec()).unwrap(), key.to_vec()), value.to_vec());
            pair = cursor.next().unwrap();
        }
    }
    all
}

/// The v2 JSON of each snapshot file, by index.
fn snapshots(dir: &Path) -> BTreeMap<u64, Vec<u8>> {
    let dir = dir.join("member/snap");
    let files = wal::SnapFiles::new(Arc::new(RealDisk), &dir);
    let names = RealDisk.list(&dir).unwrap().into_iter().filter(|name| name.ends_with(".snap"));
    let read = names.map(|name| files.read(&dir.join(name)).unwrap());
    read.map(|snapshot| (snapshot.metadata.unwrap().index, snapshot.data.to_vec())).collect()
}

/// A tree without the counters of reads and watchers and without remaining TTLs in events, which differ between
/// members.
fn tree(json: &[u8]) -> String {
    let text = String::from_utf8(json.to_vec()).unwrap().replace(",\"ttl\":1", "");
    let (tree, stats) = text.split_once(",\"Stats\":").unwrap();
    let own = ["gets", "watchers"];
    let counters: Vec<_> = stats.split(',').filter(|c| !own.iter().any(|word| c.contains(word))).collect();
    format!("{tree}{counters:?}")
}

#[test]
fn logs_of_etcd_give_the_databases_of_etcd() {
    let named = (4..=7).filter_map(|minor| std::env::var_os(format!("QUORATE_ETCD_3_{minor}")));
    let programs: Vec<PathBuf> = named.map(PathBuf::from).filter(|program| counts(program)).collect();
    if programs.is_empty() {
        return testkit::skip("replaying the logs of etcd needs one of QUORATE_ETCD_3_4 to QUORATE_ETCD_3_7");
    }
    let home = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("etcd-logs-{}", std::process::id()));
    std::fs::create_dir_all(&home).unwrap();
    for (at, program) in programs.iter().enumerate() {
        let dir = home.join(at.to_string());
        make(program, &dir);
        compare(&dir);
    }
    std::fs::remove_dir_all(&home).unwrap();
}

/// Whether the program applies entries by the current rules. 3.5 before 3.5.31 does not: it loses the learner flag of
/// members.
fn counts(program: &Path) -> bool {
    let output = Command::new(program).arg("--version").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let patch = text.lines().next().unwrap().strip_prefix("etcd Version: 3.5.");
    patch.is_none_or(|patch| patch.parse::<u32>().unwrap() >= 31)
}

/// Runs etcd in this directory.
fn make(program: &Path, dir: &Path) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/reference.sh");
    let ctl = program.with_file_name("etcdctl");
    let output =
        testkit::process::command("sh").arg(script).args([program, &ctl, dir]).arg(free_port()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// The first of two consecutive free ports.
fn free_port() -> String {
    let start = 27_000 + (std::process::id() % 1_000) as u16 * 4;
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let port = (start..start + 1_000).find(|port| is_free(*port) && is_free(port + 1));
    port.expect("one of a thousand is free").to_string()
}

fn compare(dir: &Path) {
    let disk = Arc::new(RealDisk);
    let contents = wal::read_all(&*disk, &dir.join("member/wal"), &Default::default()).unwrap();
    let theirs = pairs(disk, &dir.join("member/snap/db"));
    // 3.4 writes no term, and each of its members salts passwords differently. From 3.6 on, the storage version is
    // explicit.
    let meta = |key: &[u8]| theirs.get(&("meta".to_owned(), key.to_vec()));
    let is_3_4 = meta(b"term").is_none();
    let release = match meta(b"storageVersion") {
        Some(version) => std::str::from_utf8(version).unwrap().parse().unwrap(),
        None if is_3_4 => Version::V3_4,
        None => Version::V3_5,
    };
    let mut machine = Machine::new(release, ResponseMode::Full);
    let snapshots = snapshots(dir);
    for entry in contents.entries.into_iter().filter(|entry| entry.index <= contents.hard_state.commit) {
        let index = entry.index;
        machine.apply(entry);
        if let Some(theirs) = snapshots.get(&index).filter(|_| release < Version::V3_6) {
            let ours = machine.state.snapshot_json();
            assert_eq!(tree(&ours), tree(theirs), "{}: snapshot at {index}", dir.display());
        }
    }
    machine.digest();
    if release >= Version::V3_6 {
        machine.state.migrate_storage(release, Version::V3_0);
    }
    machine.commit();
    let ours = pairs(Arc::new(machine.disk.kill()), Path::new(common::DB));
    let mut differences = 0;
    for key in ours.keys().chain(theirs.keys().filter(|key| !ours.contains_key(*key))) {
        let (a, b) = (ours.get(key), theirs.get(key));
        // 3.4 stores the attributes that members publish only in the tree
        let is_member = is_3_4 && key.0 == "members" && a.is_some() && b.is_some();
        let may_differ = is_member || (is_3_4 && (key.0 == "authUsers" || key.1 == b"consistent_index"));
        if a != b && !may_differ {
            differences += 1;
            let show = |v: Option<&Vec<u8>>| v.map(|v| v.escape_ascii().to_string());
            println!("{} {}: ours {:?}, etcd's {:?}", key.0, key.1.escape_ascii(), show(a), show(b));
        }
    }
    assert_eq!(differences, 0, "{}", dir.display());
    go_on_from_theirs(dir, machine, is_3_4);
    assert!(ours.len() > 20, "{} holds too little to tell anything", dir.display());
}

/// Opens etcd's own file, replays the log like a restart, and continues. The result must be the same as with our own
/// file.
fn go_on_from_theirs(dir: &Path, mut ours: Machine, is_3_4: bool) {
    let mut theirs = Machine::new(ours.release, ResponseMode::Discard);
    theirs.log = ours.log.clone();
    let db = std::fs::read(dir.join("member/snap/db")).unwrap();
    let file = theirs.disk.open(Path::new(common::DB), Open::Write).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(0, &db).unwrap();
    theirs.reopen();
    let put = proto::etcdserverpb::PutRequest { key: "on".into(), ..Default::default() };
    let request = proto::etcdserverpb::InternalRaftRequest { put: Some(put), ..Default::default() };
    ours.request(request.clone());
    theirs.request(request);
    // only with 3.4 do passwords differ, and therefore the hash
    let digest = |machine: &mut Machine| match machine.digest() {
        text if is_3_4 => text.split_once(" rev ").unwrap().1.to_owned(),
        text => text,
    };
    assert_eq!(digest(&mut ours), digest(&mut theirs), "{}", dir.display());
}
