//! The continuous archive in a folder, with the three programs. `tests/faults/archive` has clusters and object storage.

use crate::programs;
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::time::{SystemTime, UNIX_EPOCH};
use testkit::ports::free_ports;
use testkit::server::TempServer;
use testkit::{TempDir, eventually};

const BUMP: i64 = 1_000_000_000;

/// A directory in which the commands run. The archive is its folder `archive`.
struct Site(TempDir);

impl Site {
    fn new(name: &str) -> Site {
        Site(TempDir::new(&format!("archive-{name}")))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn flag(&self, flag: &str, name: &str) -> String {
        format!("--{flag}={}", self.path(name).display())
    }

    /// A member whose data directory is `data`, on the ports from `port` on.
    fn server_at(&self, port: u16, data: &str, flags: &[&str]) -> TempServer {
        let data_dir = self.flag("data-dir", data);
        TempServer::start(&programs().join("etcd"), port, &[&[data_dir.as_str()], flags].concat())
            .expect("the server starts")
    }

    fn archiving_at(&self, port: u16, data: &str, flags: &[&str]) -> TempServer {
        self.server_at(port, data, &[&[self.flag("archive-to", "archive").as_str()], flags].concat())
    }

    fn archiving(&self, flags: &[&str]) -> TempServer {
        self.archiving_at(free_ports(2), "data", flags)
    }

    /// `line` is split at blanks.
    fn run(&self, line: &str) -> Output {
        let mut words = line.split(' ');
        let mut command = testkit::process::command(programs().join(words.next().expect("a program")));
        command.args(words).env_clear().current_dir(self.0.path()).output().expect("it runs")
    }

    fn succeeds(&self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn fails(&self, line: &str, reason: &str) {
        let output = self.run(line);
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && said.contains(reason), "{line}: {said}");
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.succeeds(&format!("{line} -w json"))).expect("it prints JSON")
    }

    fn ctl(&self, server: &TempServer, line: &str) -> String {
        self.succeeds(&format!("etcdctl --endpoints {} --command-timeout 60s {line}", server.address))
    }

    fn catch_up(&self, server: &TempServer) {
        self.ctl(server, "archive status --wait 60s");
    }

    fn objects(&self, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path("archive").join(folder)).into_iter().flatten().flatten();
        let mut paths: Vec<_> =
            entries.filter(|it| !it.file_name().as_encoded_bytes().starts_with(b".")).map(|it| it.path()).collect();
        paths.sort();
        paths
    }

    /// Restores a member for the ports from `port` on. Returns the output in JSON.
    fn restore(&self, data: &str, port: u16, flags: &str) -> Value {
        let peer = format!("http://127.0.0.1:{}", port + 1);
        let cluster = format!("--initial-cluster default={peer} --initial-advertise-peer-urls {peer}");
        self.json(format!("etcdutl archive restore archive --data-dir {data} {cluster} {flags}").trim())
    }
}

fn now() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is set");
    format!("{}.{:06}", now.as_secs(), now.subsec_micros())
}

fn flip(path: &PathBuf, at: usize) {
    let mut content = fs::read(path).expect("the object exists");
    content[at] ^= 1;
    fs::write(path, content).expect("it can be written");
}

#[test]
fn a_moment_is_restored_with_leases_and_users_and_a_higher_revision() {
    let site = Site::new("moment");
    let server = site.archiving(&[]);
    site.catch_up(&server);
    let lease = site.ctl(&server, "lease grant 9000").split(' ').nth(1).expect("an id").to_owned();
    for line in ["put a 1", &format!("put b 2 --lease {lease}"), "user add root:secret", "user grant-role root root"] {
        site.ctl(&server, line);
    }
    let moment = now();
    for line in ["del a", "user delete root", &format!("lease revoke {lease}"), "put c 3", "compaction 6"] {
        site.ctl(&server, line);
    }
    // A clean stop archives what is left.
    drop(server);

    let port = free_ports(2);
    let restored = site.restore("restored", port, &format!("--to-time {moment}"));
    assert_eq!(restored["restored"]["revision"], 3);
    let again = site.restore("again", port, "");
    assert!(
        Some(6 + BUMP) < restored["revision"].as_i64() && restored["revision"].as_i64() < again["revision"].as_i64()
    );
    let server = site.server_at(port, "restored", &[]);
    assert_eq!(site.ctl(&server, "get a z"), "a\n1\nb\n2\n");
    assert_eq!(site.ctl(&server, "user list"), "root\n");
    assert!(site.ctl(&server, &format!("lease timetolive {lease} --keys")).contains("keys([b])"));
    site.fails(&format!("etcdctl --endpoints {} get a --rev 3", server.address), "compacted");

    site.succeeds("etcdutl archive restore archive --snapshot-file plain.db --bump-revision 0");
    assert_eq!(site.json("etcdutl snapshot status plain.db")["revision"], 6);
    site.succeeds("etcdutl snapshot restore plain.db --data-dir from-file");
    site.fails("etcdutl archive restore archive --data-dir x --to-revision 7", "the newest is 6");
    site.fails("etcdutl archive restore archive --data-dir x --to-time 2020-01-01", "before the oldest full snapshot");
    site.fails("etcdutl archive restore archive --data-dir restored", "not empty");
    site.fails("etcdutl archive restore archive --data-dir x/../restored", "not empty");
    site.fails("etcdutl archive restore nowhere --data-dir x", "there is no archive");
    assert!(!site.path("x").exists(), "a failed restore leaves nothing behind");
}

#[test]
fn past_keys_are_read_and_put_back() {
    let site = Site::new("past");
    let server = site.archiving(&[]);
    site.catch_up(&server);
    let lease = site.ctl(&server, "lease grant 9000").split(' ').nth(1).expect("an id").to_owned();
    for line in [
        "put p/a 1",
        "put p/b\x1b 2",
        &format!("put p/c 3 --lease {lease}"),
        "put q 4",
        "del p/ --prefix",
        "put p/a new",
    ] {
        site.ctl(&server, line);
    }
    site.catch_up(&server);
    assert_eq!(site.succeeds("etcdutl archive get archive p/a --at-revision 5"), "p/a\n1\n");
    assert_eq!(site.succeeds("etcdutl archive get archive p/ --prefix --print-value-only"), "new\n");
    assert_eq!(site.json("etcdutl archive get archive p/ --prefix --at-revision 5")["count"], 3);
    let changes = site.succeeds("etcdutl archive changes archive p/ --from-revision 3 --to-revision 6");
    let changes: Vec<_> = changes.lines().map(|line| line.split_once(' ').expect("a time").1).collect();
    assert_eq!(changes, ["4 PUT p/c 3", "6 DELETE p/a", r#"6 DELETE "p/b\x1b""#, "6 DELETE p/c"]);

    let dry = site.ctl(&server, "archive undelete archive p/ --at-revision 5");
    assert!(dry.starts_with("\"p/b\\x1b\"\nDry run: would put back 1 key from revision 5.\n"), "{dry}");
    assert_eq!(site.ctl(&server, "get p/ --prefix"), "p/a\nnew\n");
    site.ctl(&server, "archive undelete archive p/ --at-revision 5 --yes");
    assert_eq!(site.ctl(&server, "get p/ --prefix --print-value-only"), "new\n2\n");
    site.ctl(&server, "archive undelete archive p/ --at-revision 5 --yes --leased");
    assert_eq!(site.ctl(&server, "get p/ --prefix --print-value-only"), "new\n2\n3\n");
}

#[test]
fn an_encrypted_archive_needs_its_key_from_the_start() {
    let site = Site::new("key");
    site.succeeds("etcdutl archive keygen right");
    site.succeeds("etcdutl archive keygen wrong");
    site.fails("etcdutl archive keygen right", "never overwritten");
    let server = site.archiving(&[&site.flag("archive-key-file", "right")]);
    site.catch_up(&server);
    // Too short to be compressed.
    site.ctl(&server, "put k q8Zr1xWv");
    let status = || site.run(&format!("etcdctl --endpoints {} archive status", server.address));
    fs::rename(site.path("right"), site.path("moved")).unwrap();
    eventually("the lost key is reported", || {
        let Output { stdout, stderr, .. } = status();
        String::from_utf8_lossy(&[stdout, stderr].concat()).contains("cannot use the archive's key file")
    });
    fs::rename(site.path("moved"), site.path("right")).unwrap();
    eventually("the key is found again", || status().status.success());
    drop(server);
    for object in [site.objects("log"), site.objects("parts")].concat() {
        assert!(!fs::read(&object).unwrap().windows(8).any(|bytes| bytes == b"q8Zr1xWv"), "{object:?}");
    }
    assert_eq!(site.succeeds("etcdutl archive get archive k --key-file right"), "k\nq8Zr1xWv\n");
    site.fails("etcdutl archive list archive", "no key was given");
    site.fails("etcdutl archive list archive --key-file wrong", "but the key");
    let start =
        format!("etcd --data-dir data --archive-to archive --listen-peer-urls http://127.0.0.1:{}", free_ports(1));
    site.fails(&start, "no key was given");
    site.fails(&format!("{start} --archive-key-file wrong"), "but the key");
    site.fails(&format!("{start} --archive-key-file lost"), "no such file");
    site.fails(&format!("{start} --archive-key-command exit"), "it is empty");
}

#[test]
fn damage_is_found_and_an_older_snapshot_stands_in() {
    let site = Site::new("damage");
    let server = site.archiving(&["--archive-snapshot-interval=1s"]);
    site.catch_up(&server);
    site.ctl(&server, "put a 1");
    site.catch_up(&server);
    let count = site.objects("snapshots").len();
    eventually("another snapshot", || site.objects("snapshots").len() > count);
    site.ctl(&server, "put b 2");
    drop(server);
    assert!(site.succeeds("etcdutl archive verify archive").ends_with("The archive restores.\n"));

    let manifests = site.objects("snapshots");
    let newest = manifests[manifests.len() - 1].file_name().unwrap().display().to_string();
    let (part, piece) = (site.path(&format!("archive/parts/{newest}-00000000")), site.objects("log")[1].clone());
    for object in [&manifests[0], &part, &piece] {
        for at in [0, 5, fs::metadata(object).unwrap().len() as usize - 1] {
            flip(object, at);
            site.fails(
                "etcdutl archive verify archive",
                &format!("{} is damaged", object.file_name().unwrap().display()),
            );
            flip(object, at);
        }
    }
    fs::remove_file(part).unwrap();
    site.fails("etcdutl archive verify archive", "is missing");
    assert_eq!(site.succeeds("etcdutl archive get archive b"), "b\n2\n");
    // Intact objects under other names.
    let pieces = site.objects("log");
    for piece in &pieces[1..] {
        fs::copy(&pieces[0], piece).unwrap();
    }
    site.fails("etcdutl archive get archive b", "its checksum is wrong; the archive can be restored up to revision");
}

#[test]
fn a_restarted_member_goes_on_and_other_clusters_are_refused() {
    let (site, port) = (Site::new("clusters"), free_ports(2));
    for key in ["a", "b"] {
        let server = site.archiving_at(port, "data", &[]);
        site.ctl(&server, &format!("put {key} 1"));
        site.catch_up(&server);
    }
    let listed = site.json("etcdutl archive list archive");
    assert_eq!((listed["snapshots"].as_array().map(Vec::len), &listed["newest"]["revision"]), (Some(1), &json!(3)));
    let pieces = site.objects("log");
    // The first has the same URLs and token as the archived cluster, and so the same id.
    for (port, data, reason) in [(port, "recreated", "another history"), (free_ports(2), "other", "belongs to cluster")]
    {
        let server = site.archiving_at(port, data, &[]);
        (0..9).for_each(|_| drop(site.ctl(&server, "put c 1")));
        let status = format!("etcdctl --endpoints {} archive status", server.address);
        eventually(reason, || String::from_utf8_lossy(&site.run(&status).stderr).contains(reason));
        site.fails(&format!("{status} --wait 1ms"), reason);
    }
    assert_eq!(site.objects("log"), pieces);
}

#[test]
fn old_snapshots_expire_and_the_schedule_checks_the_rest() {
    let site = Site::new("expiry");
    let server =
        site.archiving(&["--archive-snapshot-interval=1s", "--archive-retention=2s", "--archive-verify-interval=2s"]);
    site.ctl(&server, "put a 1");
    site.catch_up(&server);
    let first = [site.objects("snapshots"), site.objects("parts"), site.objects("log")].map(|all| all[0].clone());
    eventually("the first snapshot is gone", || first.iter().all(|object| !object.exists()));
    let status = format!("etcdctl --endpoints {} archive status", server.address);
    eventually("a check has passed", || site.json(&status)["verified_time"].is_string());
    drop(server);
    site.succeeds("etcdutl archive verify archive");
    assert_eq!(site.succeeds("etcdutl archive get archive a"), "a\n1\n");
}

#[test]
fn waiting_and_a_revision_cover_the_users_that_follow_the_last_key() {
    let site = Site::new("users");
    let server = site.archiving(&[]);
    site.ctl(&server, "put a 1");
    site.catch_up(&server);
    site.ctl(&server, "role add late");
    site.catch_up(&server);
    let port = free_ports(2);
    site.restore("restored", port, "--to-revision 2");
    assert_eq!(site.ctl(&site.server_at(port, "restored", &[]), "role list"), "late\n");
}

#[test]
fn a_damaged_end_starts_a_new_chain_and_is_never_passed_over_silently() {
    let (site, port) = (Site::new("gap"), free_ports(2));
    for value in ["old", "new"] {
        let server = site.archiving_at(port, "data", &[]);
        site.catch_up(&server);
        site.ctl(&server, &format!("put a {value}"));
        drop(server);
        if value == "old" {
            // A writer cannot continue a damaged piece, and starts a new chain after it.
            let last = site.objects("log").len() + 1;
            fs::write(site.path(&format!("archive/log/{last:012}")), "damaged").unwrap();
        }
    }
    assert_eq!(site.succeeds("etcdutl archive get archive a"), "a\nnew\n");
    assert_eq!(site.json("etcdutl archive list archive")["snapshots"][0]["ends_in_gap"], true);
    fs::remove_file(&site.objects("snapshots")[1]).unwrap();
    site.fails("etcdutl archive get archive a", "can be restored up to revision 2");
    site.fails("etcdutl archive verify archive", "is damaged");
}

#[test]
fn changes_keep_their_times_through_an_outage_and_a_restart() {
    let (site, port) = (Site::new("times"), free_ports(2));
    site.catch_up(&site.archiving_at(port, "data", &[]));
    // A file in its place makes every request to the folder fail.
    fs::rename(site.path("archive/log"), site.path("away")).unwrap();
    fs::write(site.path("archive/log"), "").unwrap();
    let moments = ["1", "2"].map(|value| {
        site.ctl(&site.archiving_at(port, "data", &[]), &format!("put a {value}"));
        now()
    });
    fs::remove_file(site.path("archive/log")).unwrap();
    fs::rename(site.path("away"), site.path("archive/log")).unwrap();
    site.catch_up(&site.archiving_at(port, "data", &[]));
    let values = moments.map(|moment| site.succeeds(&format!("etcdutl archive get archive a --at-time {moment}")));
    assert_eq!(values, ["a\n1\n", "a\n2\n"]);
}

#[test]
fn recover_takes_an_archive_up_to_its_damaged_end() {
    let site = Site::new("recover");
    let server = site.archiving(&[]);
    site.catch_up(&server);
    site.ctl(&server, "put a kept");
    site.catch_up(&server);
    site.ctl(&server, "put a lost");
    drop(server);
    flip(site.objects("log").last().expect("a piece"), 10);
    let recover = "etcdutl recover --archive archive --yes --data-dir new --initial-cluster-token new";
    site.fails(&format!("{recover} --keep-snapshot new/kept.db"), "--keep-snapshot must be outside --data-dir");
    assert!(site.succeeds(recover).contains("ends with a damaged object"));
    assert_eq!(site.ctl(&site.server_at(free_ports(2), "new", &[]), "get a"), "a\nkept\n");
}

/// The second restore may begin with a backup from before the first.
#[test]
fn the_advised_raise_covers_the_whole_restored_revision() {
    let site = Site::new("advice");
    let server = site.archiving(&[]);
    site.ctl(&server, "put a 1");
    site.catch_up(&server);
    drop(server);
    for (command, revision) in [
        ("archive restore archive --data-dir first", 2 + 5 * BUMP),
        ("recover first --yes --data-dir second --initial-cluster-token new", 2 + 10 * BUMP),
    ] {
        let output = site.succeeds(&format!("etcdutl {command} --bump-revision {}", 5 * BUMP));
        assert!(output.contains(&format!("restore again, add --bump-revision {}.", revision + BUMP)), "{output}");
    }
}

#[test]
fn the_other_members_get_the_id_and_the_revision_of_a_recovered_one() {
    let site = Site::new("others");
    drop(site.server_at(free_ports(2), "data", &[]));
    let member = |name: &str, bump: i64| {
        let cluster = "--initial-cluster a=http://a:1,b=http://b:1";
        format!("--name {name} --data-dir {name}{bump} {cluster} --initial-advertise-peer-urls http://{name}:1")
    };
    for bump in [0, BUMP] {
        let recover = format!("etcdutl recover data --yes --keep-snapshot {bump}.db --bump-revision {bump}");
        let output = site.succeeds(&format!("{recover} {}", member("a", bump)));
        let advised = output.split('`').nth(1).expect("a command");
        site.succeeds(&format!("etcdutl {advised} {}", member("b", bump)));
        // The command refuses sources of different clusters, or with different revisions.
        assert_eq!(site.json(&format!("etcdutl recover a{bump} b{bump} --dry-run"))["revision"], 1 + bump);
    }
}

#[test]
fn members_of_a_cluster_are_restored_alike_and_never_with_the_old_id() {
    let (site, port) = (Site::new("ids"), free_ports(2));
    let server = site.archiving_at(port, "data", &[]);
    site.catch_up(&server);
    site.restore("alone", port, "");
    site.ctl(&server, "member add other --learner --peer-urls http://127.0.0.1:1");
    site.catch_up(&server);
    let peer = format!("http://127.0.0.1:{}", port + 1);
    let same = format!("--initial-cluster default={peer} --initial-advertise-peer-urls {peer}");
    site.fails(&format!("etcdutl archive restore archive --data-dir x {same}"), "set a new --initial-cluster-token");

    let of_two = |name: &str| {
        let cluster = "--initial-cluster a=http://a:1,b=http://b:1";
        format!("etcdutl archive restore archive --name {name} {cluster} --initial-advertise-peer-urls http://{name}:1")
    };
    site.fails(&format!("{} --to-time -1s", of_two("a")), "another moment for each member");
    for name in ["a", "b"] {
        let restored = site.json(&of_two(name));
        assert_eq!((&restored["revision"], &restored["next_bump_revision"]), (&json!(1 + BUMP), &json!(1 + 2 * BUMP)));
    }
    site.fails("etcdutl archive restore archive --data-dir x --to-time 2200-01-01", "is in the future");
    site.fails("etcdutl archive restore archive --data-dir x --mark-compacted=false", "marked as compacted");
    let mut in_no_zone = testkit::process::command(programs().join("etcdutl"));
    in_no_zone.args(["archive", "get", "archive", "k", "--at-time=2026-01-01 10:00"]).env("TZ", "Mars/Olympus");
    assert!(String::from_utf8_lossy(&in_no_zone.output().unwrap().stderr).contains("cannot be loaded"));
}

#[test]
fn status_looks_at_the_store() {
    let site = Site::new("proof");
    let server = site.archiving(&[]);
    site.ctl(&server, "put a 1");
    site.catch_up(&server);
    fs::remove_file(&site.objects("parts")[0]).unwrap();
    site.fails(&format!("etcdctl --endpoints {} archive status", server.address), "can't be restored to its end");
    site.catch_up(&server);
    assert_eq!(site.succeeds("etcdutl archive get archive a"), "a\n1\n");
}

#[test]
fn a_key_that_is_refused_does_not_stop_the_others() {
    let site = Site::new("refused");
    let server = site.archiving(&[]);
    site.catch_up(&server);
    for line in ["put p/a 1", "put p/b/c 2", "put p/d 3", "del p/ --prefix", "limit set quota p/b/ --keys=0"] {
        site.ctl(&server, line);
    }
    site.catch_up(&server);
    let undelete = format!("etcdctl --endpoints {} archive undelete archive p/ --at-revision 4 --yes", server.address);
    site.fails(&undelete, "Cannot put back p/b/c: ");
    assert_eq!(site.ctl(&server, "get p/ --prefix --print-value-only"), "1\n3\n");
}

#[test]
fn a_snapshot_file_is_written_for_the_release_that_reads_it() {
    let site = Site::new("releases");
    let server = site.archiving(&[]);
    site.ctl(&server, "put a 1");
    site.catch_up(&server);
    for (release, variable, tool) in [
        ("3.4", "QUORATE_ETCD_3_4", "etcdctl"),
        ("3.5", "QUORATE_ETCD_3_5", "etcdutl"),
        ("3.6", "QUORATE_ETCD_3_6", "etcdutl"),
    ] {
        site.succeeds(&format!("etcdutl archive restore archive --snapshot-file {release}.db --for-version {release}"));
        let Some(etcd) = std::env::var_os(variable).map(PathBuf::from) else {
            testkit::skip(&format!("{variable} is not set"));
            continue;
        };
        let (port, tool) = (free_ports(2), etcd.with_file_name(tool));
        let peer = format!("http://127.0.0.1:{}", port + 1);
        let cluster = format!("--initial-cluster default={peer} --initial-advertise-peer-urls {peer}");
        site.succeeds(&format!("{} snapshot restore {release}.db --data-dir {release} {cluster}", tool.display()));
        let restored = TempServer::start(&etcd, port, &[&site.flag("data-dir", release)]).expect("etcd starts");
        assert_eq!(site.ctl(&restored, "get a"), "a\n1\n", "{release}");
    }
}
