//! Runs etcd and Quorate in turn on one data directory, in both directions, with v3 and v2 keys. Restores snapshots of
//! each with the tools of the other, also into a cluster with members of both.

use super::arguments::{Arguments, option, port, reference, suite};
use e2e::BoxError;
use e2e::cluster::restore::{self, ReleaseTools};
use e2e::upgrade::{self, Programs};
use e2e::v2::tree::{Tree, ask, index};
use e2e::workload::{self, Contents};
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::TempDir;
use testkit::server::ServerConfig;

const STEPS: usize = 600;
/// The changes to the v2 keys in each turn; `#` stands for its number.
const V2_CHANGES: [(&str, &str, &str); 11] = [
    ("PUT", "/turn-#/file", "value=first"),
    ("PUT", "/turn-#/file", "value=%22%3C%26%3E%5C%0A%E2%82%AC"),
    ("PUT", "/turn-#/file", "value=third&prevExist=true&ttl=100000"),
    ("PUT", "/turn-#/file", "refresh=true&prevExist=true&ttl=200000"),
    ("PUT", "/turn-#/folder", "dir=true&ttl=100000"),
    ("PUT", "/turn-#/folder/_hidden", "value=x"),
    ("PUT", "/_hidden/#", "value=x"),
    ("POST", "/queue", "value=in+order"),
    ("PUT", "/turn-#/gone/below", "value=x"),
    ("DELETE", "/turn-#/gone?recursive=true", ""),
    ("PUT", "/turn-#/empty", "value="),
];

/// The programs of one release.
struct Release {
    name: String,
    folder: PathBuf,
    /// Flags for each start.
    flags: Vec<String>,
}

impl Release {
    /// The program that restores snapshots: releases before 3.5 have no `etcdutl`.
    fn restorer(&self) -> PathBuf {
        let utl = self.folder.join("etcdutl");
        if utl.exists() { utl } else { self.folder.join("etcdctl") }
    }
}

/// The tests with one reference.
struct Interchange<'a> {
    scratch: &'a Path,
    ours: Release,
    reference: Release,
    has_v2: bool,
    bbolt: Option<&'a Path>,
    port: u16,
    seed: u64,
    passed: usize,
}

pub fn command() -> clap::Command {
    suite("interchange", "Runs etcd and Quorate in turn on one data directory, and restores each other's snapshots")
        .arg(reference("Any releases, at least one").required(true))
        .args([option("bbolt", "FILE", "bbolt's program, which then checks each database"), port("22500")])
        .after_help("With 3.5 and 3.7, a directory is also upgraded, through 3.6 if that is given. Needs setpriv.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (ours, port) = (&arguments.our_folder()?, arguments.value("port")?);
    let references = arguments.references()?;
    let scratch = TempDir::new("interchange");
    let mut passed = 0;
    for reference in &references {
        let minor = reference.minor();
        // etcd 3.6 and later have no v2 API.
        let has_v2 = ["3.4", "3.5"].contains(&minor.as_str());
        let mut flags = vec!["--snapshot-count".to_owned(), "200".to_owned()];
        flags.extend(has_v2.then(|| "--enable-v2=true".to_owned()));
        let mut tests = Interchange {
            scratch: scratch.path(),
            ours: Release {
                name: "ours".into(),
                folder: ours.clone(),
                flags: [flags.clone(), vec!["--compat-version".into(), minor]].concat(),
            },
            reference: Release { name: reference.version.clone(), folder: reference.folder.clone(), flags },
            has_v2,
            bbolt: arguments.text("bbolt").map(Path::new),
            port,
            seed: 1,
            passed: 0,
        };
        tests.all().await?;
        passed += tests.passed;
    }
    let folder = |version: &str| references.iter().find(|one| one.version == version).map(|one| one.folder.as_path());
    if let (Some(v3_5), Some(v3_7)) = (folder("3.5"), folder("3.7")) {
        let programs = Programs { ours, v3_5, v3_6: folder("3.6"), v3_7 };
        for what in upgrade::run(&programs, scratch.path(), port).await? {
            println!("ok: {what}");
            passed += 1;
        }
    }
    println!("interchange: {passed} passed, 0 failed");
    Ok(0)
}

impl Interchange<'_> {
    async fn all(&mut self) -> Result<(), BoxError> {
        let theirs = self.data("from-reference");
        self.alternate(&theirs, [false, true, false, true, true, false]).await?;
        let own = self.data("from-ours");
        self.alternate(&own, [true, false, true, true, false, false]).await?;
        self.snapshots().await
    }

    fn data(&self, name: &str) -> PathBuf {
        self.scratch.join(format!("{name}-{}", self.reference.name.replace('.', "-")))
    }

    fn side(&self, ours: bool) -> &Release {
        if ours { &self.ours } else { &self.reference }
    }

    fn config(&self, ours: bool, data: &Path) -> ServerConfig {
        let side = self.side(ours);
        ServerConfig::new(side.folder.join("etcd"), data, self.port).with(side.flags.clone())
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn pass(&mut self, what: String) {
        self.passed += 1;
        println!("ok: {what}");
    }

    /// Starts both programs in turn on one directory. Each must show the state that the other left, and changes it.
    async fn alternate(&mut self, data: &Path, turns: [bool; 6]) -> Result<(), BoxError> {
        let mut left: Option<Contents> = None;
        let mut tree = None;
        let mut users_added = false;
        for (turn, ours) in turns.into_iter().enumerate() {
            let server = self.config(ours, data).start()?;
            let channel = workload::connect(self.url()).await?;
            let name =
                format!("turn {turn} of {}: {} on {}", self.reference.name, self.side(ours).name, data.display());
            if let Some(left) = &left {
                same(left, &workload::contents(&channel).await?, &name)?;
            }
            if self.has_v2 {
                tree = Some(self.v2_tree(turn, tree.as_ref()).map_err(|failure| format!("{name}: {failure}"))?);
            }
            if !users_added {
                workload::add_users(&channel).await?;
                users_added = true;
            }
            let users = workload::users(&channel).await?;
            if !users.contains("reader") || !users.contains("key/") {
                return Err(format!("{name}: users are {users}").into());
            }
            self.seed += 1;
            workload::run(&channel, self.seed, STEPS).await?;
            left = Some(workload::contents(&channel).await?);
            // Every second server is killed, so that the next one starts from the log.
            if turn % 2 == 0 {
                server.stop()?
            } else {
                server.kill()?
            }
            self.check_file(data)?;
            self.pass(name);
        }
        Ok(())
    }

    /// Checks that the v2 keys and their history are as the last server left them, changes them, and returns the new
    /// state.
    fn v2_tree(&self, turn: usize, left: Option<&(u64, Tree)>) -> Result<(u64, Tree), BoxError> {
        if let Some((newest, left)) = left
            && let Some(difference) = left.difference(&Tree::of(self.port, *newest)?)
        {
            return Err(format!("v2 keys and events were {difference}").into());
        }
        for (method, path, form) in V2_CHANGES {
            let answer = ask(self.port, method, &path.replace('#', &turn.to_string()), form)?;
            if answer.status >= 300 {
                let body = String::from_utf8_lossy(&answer.body);
                return Err(format!("{method} {path} {form}: {} {body}", answer.status).into());
            }
        }
        let newest = index(&ask(self.port, "PUT", "/last", "value=x")?);
        Ok((newest, Tree::of(self.port, newest)?))
    }

    fn check_file(&self, data: &Path) -> Result<(), BoxError> {
        let Some(bbolt) = self.bbolt else { return Ok(()) };
        let output = Command::new(bbolt).arg("check").arg(data.join("member/snap/db")).output()?;
        if output.status.success() {
            return Ok(());
        }
        Err(format!("bbolt check: {}", String::from_utf8_lossy(&output.stdout)).into())
    }

    /// Each program saves a snapshot. Both restore it and start with it.
    async fn snapshots(&mut self) -> Result<(), BoxError> {
        for from_ours in [false, true] {
            let data = self.data(if from_ours { "snap-ours" } else { "snap-reference" });
            let server = self.config(from_ours, &data).start()?;
            let channel = workload::connect(self.url()).await?;
            self.seed += 1;
            workload::run(&channel, self.seed, STEPS).await?;
            let left = workload::contents(&channel).await?;
            let file = data.with_extension("snapshot");
            workload::save_snapshot(&channel, &file).await?;
            server.stop()?;
            for restored_by_ours in [false, true] {
                let target = data.with_extension(format!("restored-{restored_by_ours}"));
                self.restore(restored_by_ours, &file, &target)?;
                for ours in [restored_by_ours, !restored_by_ours] {
                    let name = format!(
                        "snapshot of {} restored by {} started by {}",
                        self.side(from_ours).name,
                        self.side(restored_by_ours).name,
                        self.side(ours).name
                    );
                    let server = self.config(ours, &target).start()?;
                    let channel = workload::connect(self.url()).await?;
                    same(&left, &workload::contents(&channel).await?, &name)?;
                    server.stop()?;
                    self.check_file(&target)?;
                    self.pass(name);
                }
            }
            let (ours, theirs) = (self.tools(true), self.tools(false));
            let folder = data.with_extension("cluster");
            restore::run(&[&ours, &theirs, &ours], &file, &left, &folder, self.port + 10).await?;
            let from = self.side(from_ours).name.clone();
            self.pass(format!(
                "snapshot of {from} restored into two members of ours and one of {}",
                self.reference.name
            ));
        }
        Ok(())
    }

    fn tools(&self, ours: bool) -> ReleaseTools {
        let side = self.side(ours);
        // The contents are compared with their revision and their history, which etcd's tools keep by default.
        let restore_flags: &[&str] = if ours { &["--bump-revision=0"] } else { &[] };
        ReleaseTools {
            server: side.folder.join("etcd"),
            tool: side.restorer(),
            restore_flags,
            flags: side.flags.clone(),
        }
    }

    fn restore(&self, ours: bool, file: &Path, target: &Path) -> Result<(), BoxError> {
        let ReleaseTools { tool, restore_flags, .. } = self.tools(ours);
        let peer = format!("http://127.0.0.1:{}", self.port + 1);
        let output = Command::new(tool)
            .env("ETCDCTL_API", "3")
            .args(["snapshot", "restore"])
            .arg(file)
            .args(restore_flags)
            .arg("--data-dir")
            .arg(target)
            .args(["--initial-cluster", &format!("default={peer}"), "--initial-advertise-peer-urls", &peer])
            .output()?;
        if output.status.success() {
            return Ok(());
        }
        Err(format!("restore by {}: {}", self.side(ours).name, String::from_utf8_lossy(&output.stderr)).into())
    }
}

fn same(left: &Contents, found: &Contents, name: &str) -> Result<(), BoxError> {
    if left == found {
        return Ok(());
    }
    let keys: Vec<_> = left.keys.iter().zip(&found.keys).filter(|(a, b)| a != b).take(3).collect();
    Err(format!(
        "{name}: revision {} and {}, {} and {} keys, {} and {} leases, hash {:?} and {:?}, first differing keys {keys:?}",
        left.revision,
        found.revision,
        left.keys.len(),
        found.keys.len(),
        left.leases.len(),
        found.leases.len(),
        left.hash_kv,
        found.hash_kv
    )
    .into())
}
