//! The commands that read a member's database or a snapshot file: by any path, and without a change beside it.

use std::collections::BTreeMap;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use crate::common::{Server, etcdctl};

const VALUE: &str = "pay-1000-to-alice";
const DB: &str = "m/member/snap/db";
const FLAGS: [&str; 1] = ["--backend-batch-interval=1ms"];

/// Runs the words in this directory, as a shell would. Returns whether they succeeded, and all output.
fn etcdutl(dir: &Path, words: &str) -> (bool, String) {
    let mut command = testkit::process::command(env!("CARGO_BIN_EXE_etcdutl"));
    let output = command.args(words.split(' ')).current_dir(dir).env("PWD", dir).output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn succeeds(dir: &Path, words: &str) -> String {
    let (is_success, output) = etcdutl(dir, words);
    assert!(is_success, "{words}: {output}");
    output
}

/// A member in `m` whose database has [`VALUE`], and its snapshot in `backup/db`.
async fn member(root: &Path) -> Server {
    let server = Server::start(&root.join("m"), &FLAGS).await;
    etcdctl(server.port, &["put", "account", &format!("{VALUE}{}", ".".repeat(9000))]).expect("a put");
    // Later keys then get pages of their own.
    for _ in 0..5 {
        etcdctl(server.port, &["put", "filler", &".".repeat(9000)]).expect("a put");
    }
    std::fs::create_dir(root.join("backup")).expect("a directory");
    etcdctl(server.port, &["snapshot", "save", &root.join("backup/db").to_string_lossy()]).expect("a snapshot");
    server
}

fn offsets(file: &Path, text: &str) -> Vec<usize> {
    let bytes = std::fs::read(file).expect("readable");
    bytes.windows(text.len()).enumerate().filter(|(_, part)| *part == text.as_bytes()).map(|(at, _)| at).collect()
}

fn overwrite_value(file: &Path, wrong: &str) {
    let writable = std::fs::File::options().write(true).open(file).expect("writable");
    let places = offsets(file, VALUE);
    assert!(!places.is_empty());
    places.into_iter().for_each(|at| writable.write_all_at(wrong.as_bytes(), at as u64).expect("written"));
}

/// The times of the last changes of all files and directories.
fn changes(path: &Path) -> BTreeMap<PathBuf, (i64, i64)> {
    let found = std::fs::metadata(path).expect("a file");
    let below = std::fs::read_dir(path).into_iter().flatten().flat_map(|entry| changes(&entry.expect("a name").path()));
    below.chain([(path.to_owned(), (found.ctime(), found.ctime_nsec()))]).collect()
}

#[tokio::test]
async fn a_command_that_reads_changes_nothing() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    member(root).await.stop();
    for foreign in ["backup/checksums", "m/member/snap/checksums"] {
        std::fs::write(root.join(foreign), "0123  db\n").expect("written");
    }
    let sources = || [changes(&root.join("m")), changes(&root.join("backup"))];
    let before = sources();
    for words in [
        "hashkv backup/db",
        "hashkv m/member/snap/db",
        "snapshot status backup/db",
        "snapshot status m/member/snap/db",
        "snapshot restore backup/db --data-dir first",
        "snapshot restore m/member/snap/db --skip-hash-check --data-dir second",
        "verify --data-dir m",
        "verify --data-dir backup/db",
        "backup --data-dir m --backup-dir third --with-v3",
        "recover m --dry-run",
    ] {
        succeeds(root, words);
        assert_eq!(sources(), before, "{words}");
    }
    for words in ["defrag --data-dir m", "migrate --data-dir m --target-version 3.6"] {
        succeeds(root, words);
        assert_eq!(std::fs::read(root.join("m/member/snap/checksums")).expect("readable"), b"0123  db\n", "{words}");
        assert!(succeeds(root, "verify --data-dir m").contains("checksums good"), "{words}");
    }
}

#[tokio::test]
async fn a_command_that_reads_only_the_database_says_if_the_log_has_more() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    member(root).await.stop();
    let commands = |db: &str| ["snapshot status", "hashkv", "verify --data-dir"].map(|words| format!("{words} {db}"));
    let is_silent = |words: &String| !succeeds(root, words).contains("etcdutl recover");
    assert!(commands(DB).iter().all(is_silent));

    let server = Server::start(&root.join("m"), &["--backend-batch-interval=1h"]).await;
    etcdctl(server.port, &["put", "last", "acknowledged"]).expect("a put");
    server.kill();
    for words in commands(DB) {
        let output = succeeds(root, &words);
        assert!(output.contains("has writes that the database lacks; `etcdutl recover m`"), "{words}: {output}");
    }
    assert!(!is_silent(&"verify --data-dir m".to_owned()));
    assert!(succeeds(&root.join("m/member/snap"), "hashkv db").contains("/m` also reads the log"));
    assert!(commands("backup/db").iter().all(is_silent));
    succeeds(root, "recover m --data-dir recovered --yes");
    assert!(!offsets(&root.join("recovered/member/snap/db"), "acknowledged").is_empty());

    std::fs::rename(root.join("m/member"), root.join("copy")).expect("renamed");
    assert!(succeeds(root, "hashkv copy/snap/db").contains("once copy is DIR/member"));
    std::fs::rename(root.join("copy/wal"), root.join("log")).expect("renamed");
    assert!(succeeds(root, "hashkv copy/snap/db").contains("--source-wal-dir"));
}

#[tokio::test]
async fn a_restore_of_a_crashed_member_loses_no_write_of_its_log() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    member(root).await.stop();
    let server = Server::start(&root.join("m"), &["--backend-batch-interval=1h"]).await;
    etcdctl(server.port, &["put", "last", "acknowledged"]).expect("a put");
    server.kill();
    assert!(offsets(&root.join(DB), "acknowledged").is_empty());

    let alone = succeeds(root, &format!("snapshot restore {DB} --skip-hash-check --data-dir alone"));
    assert!(alone.contains("applied the log beside the database"), "{alone}");

    let of_two = "--name a --initial-cluster a=http://a:1,b=http://b:1 --initial-advertise-peer-urls http://a:1";
    let (is_success, refusal) = etcdutl(root, &format!("snapshot restore {DB} --skip-hash-check {of_two}"));
    assert!(!is_success && !root.join("a.etcd").exists(), "{refusal}");
    let advised = refusal.lines().find_map(|line| line.strip_prefix("  etcdutl ")).expect("a command");
    succeeds(root, &format!("{advised} --yes"));
    assert!(etcdutl(root, &format!("{advised} --yes")).1.contains("recovered.db exists"));
    succeeds(root, &format!("snapshot restore recovered.db {of_two}"));
    assert!(!offsets(&root.join("a.etcd/member/snap/db"), "acknowledged").is_empty());

    let restored = Server::start(&root.join("alone"), &[]).await;
    assert_eq!(etcdctl(restored.port, &["get", "last"]).expect("a get"), "last\nacknowledged\n");
}

#[tokio::test]
async fn the_checks_refuse_a_snapshot_file_that_the_restore_refuses() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    member(root).await.stop();
    assert!(succeeds(root, "verify --data-dir backup/db").contains("hash      good"));
    let whole = std::fs::read(root.join("backup/db")).expect("readable");
    std::fs::write(root.join("cut.db"), &whole[..whole.len() - 1]).expect("written");
    std::fs::write(root.join("changed.db"), &whole).expect("written");
    overwrite_value(&root.join("changed.db"), "pay-9000-to-alice");
    for file in ["cut.db", "changed.db"] {
        assert!(!etcdutl(root, &format!("snapshot restore {file}")).0);
        for command in ["snapshot status", "verify --data-dir"] {
            let (is_success, output) = etcdutl(root, &format!("{command} {file}"));
            assert!(!is_success && output.contains(&format!("the snapshot file {file} is damaged")), "{output}");
        }
    }
    // What is left behind the pages of a member's database means nothing.
    std::fs::copy(root.join("changed.db"), root.join(DB)).expect("copied");
    succeeds(root, &format!("snapshot status {DB}"));
}

#[tokio::test]
async fn checksums_and_verdict_are_found_by_any_path() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    member(root).await.stop();
    std::fs::rename(root.join("m/member/snap"), root.join("elsewhere")).expect("renamed");
    symlink("../../elsewhere", root.join("m/member/snap")).expect("a link");
    symlink(DB, root.join("link")).expect("a link");
    symlink("m/member", root.join("member-link")).expect("a link");
    std::fs::write(root.join("m/member/differs"), "too damaged to be read").expect("written");
    let paths = [("", DB), ("", "link"), ("", "member-link/snap/db"), ("m/member", "snap/db"), ("m/member/snap", "db")];
    let restore = |dir: &str, path: &str| {
        let target = tempfile::tempdir().expect("a directory");
        let words = format!("snapshot restore {path} --skip-hash-check --data-dir {}", target.path().display());
        etcdutl(&root.join(dir), &words)
    };
    let verify = |dir: &str, path: &str| etcdutl(&root.join(dir), &format!("verify --data-dir {path}"));
    succeeds(root, "defrag --data-dir m");
    for (dir, path) in paths {
        let (restored, verified) = (restore(dir, path), verify(dir, path));
        assert!(restored.0 && restored.1.contains("the database may be wrong"), "{path}: {restored:?}");
        assert!(!verified.0 && verified.1.contains("verdict   problem"), "{path}: {verified:?}");
    }
    overwrite_value(&root.join(DB), "pay-9999-to-mallo");
    std::fs::create_dir(root.join("m/replaced-1")).expect("a directory");
    for (from, to) in [(DB, "m/replaced-1/db"), ("m/member/checksums", "m/replaced-1/checksums")] {
        std::fs::copy(root.join(from), root.join(to)).expect("copied");
    }
    for (dir, path) in paths.into_iter().chain([("m/replaced-1", "db")]) {
        for (is_success, output) in [restore(dir, path), verify(dir, path)] {
            assert!(!is_success && output.contains("differs from its checksum"), "{path}: {output}");
        }
    }
    std::fs::copy(root.join("backup/db"), root.join(DB)).expect("copied");
    let (is_success, output) = restore("", DB);
    assert!(is_success && !output.contains("may be wrong"), "the verdict is about another database: {output}");
}

#[tokio::test]
async fn the_database_of_a_busy_member_is_checked_and_corrected() {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    let server = member(root).await;
    let (port, is_done) = (server.port, AtomicBool::new(false));
    overwrite_value(&root.join(DB), "pay-9000-to-alice");
    let outputs: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                etcdctl(port, &["put", "busy", &".".repeat(50_000)]).expect("a put");
            }
        });
        let restore = |n| etcdutl(root, &format!("snapshot restore {DB} --skip-hash-check --data-dir new{n}"));
        let outputs = (0..5).map(|n| (restore(n), etcdutl(root, "verify --data-dir m"))).collect();
        is_done.store(true, Ordering::Relaxed);
        outputs
    });
    for (n, (restored, verified)) in outputs.into_iter().enumerate() {
        assert!(restored.0 && restored.1.contains("a member runs on this file"), "{restored:?}");
        let db = root.join(format!("new{n}/member/snap/db"));
        assert!(!offsets(&db, VALUE).is_empty() && offsets(&db, "pay-9000").is_empty());
        succeeds(root, &format!("verify --data-dir new{n}"));
        assert!(verified.1.contains("in one byte") && verified.1.contains("1 problems found"), "{verified:?}");
    }
}
