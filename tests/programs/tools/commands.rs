//! `etcdctl` and `etcdutl` with real servers: mirrors, checks, shell completion, and reading of data directories.

use crate::programs;
use std::assert_matches;
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Instant;
use testkit::ports::free_ports;
use testkit::server::TempServer;
use testkit::{WAIT_TIMEOUT, eventually, skip};

fn server(words: &[&str]) -> TempServer {
    TempServer::start(&programs().join("etcd"), free_ports(2), words).expect("the server starts")
}

fn program(name: &str, words: &[&str]) -> Command {
    let mut command = testkit::process::command(programs().join(name));
    command.args(words).env_clear();
    command
}

fn run(name: &str, words: &[&str]) -> Output {
    program(name, words).output().expect("it runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the output of a command that must succeed.
fn ctl(server: &TempServer, words: &[&str]) -> String {
    let output = run("etcdctl", &[&["--endpoints", &server.address][..], words].concat());
    assert!(output.status.success(), "{words:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

fn keys(server: &TempServer) -> String {
    ctl(server, &["get", "", "--prefix"]).replace('\n', " ")
}

/// A background process; killed when dropped.
struct Background(Child);

impl Background {
    fn start(words: &[&str]) -> Background {
        Background(program("etcdctl", words).stdout(Stdio::null()).spawn().expect("it starts"))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // Both fail only if the process has ended already.
        let _ended = self.0.kill();
        let _reaped = self.0.wait();
    }
}

#[test]
fn a_mirror_resumes_and_deletes_removed_keys() {
    let (source, destination) = (server(&[]), server(&[]));
    for (key, value) in [("app/a", "1"), ("app/b", "2"), ("other", "3")] {
        ctl(&source, &["put", key, value]);
    }
    ctl(&destination, &["put", "copy/stray", "x"]);
    ctl(&destination, &["put", "mine", "x"]);
    let words = ["make-mirror", "--prefix=app/", "--dest-prefix=copy/", "--checkpoint=zz", "--max-txn-ops=3"];
    let words = [&["--endpoints", source.address.as_str()][..], &words, &[destination.address.as_str()]].concat();
    let copied = || ctl(&destination, &["get", "", "--prefix", "--limit=0"]);
    let holds = |wanted: &str| keys(&destination).split("zz {").next() == Some(wanted);
    {
        let _mirror = Background::start(&words);
        eventually("the copy", || holds("copy/a 1 copy/b 2 copy/stray x mine x "));
        // One revision with more changes than a transaction at the destination may have.
        let txn = (0..7).map(|n| format!("put app/t{n} v{n}\n")).collect::<String>();
        let mut child = program("etcdctl", &["--endpoints", &source.address, "txn"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .expect("it starts");
        child.stdin.take().expect("piped").write_all(format!("\n{txn}\n\n").as_bytes()).expect("sent");
        assert!(child.wait().expect("it ends").success());
        ctl(&source, &["del", "app/a"]);
        eventually("the changes", || copied().contains("copy/t6") && !copied().contains("copy/a\n"));
    }
    // Keys change while no mirror is running.
    ctl(&source, &["del", "--range", "app/t0", "app/t9"]);
    ctl(&source, &["put", "app/c", "4"]);
    {
        let _mirror = Background::start(&words);
        eventually("what was missed", || holds("copy/b 2 copy/c 4 copy/stray x mine x "));
        assert!(!copied().contains("copy/t"), "it was deleted in between");
    }
    // The old revisions are compacted.
    ctl(&source, &["del", "app/b"]);
    let revision = ctl(&source, &["put", "app/d", "5", "-w", "fields"]);
    let revision =
        revision.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision").to_owned();
    ctl(&source, &["compaction", &revision]);
    let output = run("etcdctl", &words);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("required revision has been compacted; use --reconcile"), "{output:?}");
    let again = [&words[..], &["--reconcile"]].concat();
    {
        let _mirror = Background::start(&again);
        eventually("the reconciled copy", || holds("copy/c 4 copy/d 5 mine x "));
        ctl(&source, &["put", "app/e", "6"]);
        eventually("what follows", || holds("copy/c 4 copy/d 5 copy/e 6 mine x "));
    }
    // A checkpoint of another mirror is not overwritten.
    ctl(&destination, &["put", "zz", "mine"]);
    let output = run("etcdctl", &again);
    let errors = text(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains("is not a checkpoint of a mirror"), "{errors}");
}

#[test]
fn a_mirror_waits_for_its_destination() {
    let source = server(&[]);
    let port = free_ports(2);
    let first = TempServer::start(&programs().join("etcd"), port, &[]).expect("the server starts");
    ctl(&source, &["put", "a", "1"]);
    let mut mirror = Background::start(&["--endpoints", &source.address, "make-mirror", &first.address]);
    eventually("the copy", || keys(&first) == "a 1 ");
    drop(first);
    ctl(&source, &["put", "b", "2"]);
    // The destination restarts with an empty directory: only later changes are copied.
    let second = TempServer::start(&programs().join("etcd"), port, &[]).expect("the server starts");
    eventually("what was waited with", || keys(&second) == "b 2 ");
    assert!(mirror.0.try_wait().expect("asked").is_none(), "it goes on");
}

#[test]
fn a_lock_is_held_until_its_command_has_ended() {
    let server = server(&[]);
    let scratch = testkit::TempDir::new("lock");
    let file = scratch.path().join("said");
    // A child of the command does the work and continues after the signal.
    let work = format!("sh -c 'echo begins; read go < {0}.go; echo ends' >> {0}; exit 3", file.display());
    let go = format!("{}.go", file.display());
    assert!(Command::new("mkfifo").arg(&go).status().expect("mkfifo runs").success());
    let lock =
        |work: &str| program("etcdctl", &["--endpoints", &server.address, "lock", "g", "--", "sh", "-c", work]).spawn();
    let mut first = lock(&work).expect("it starts");
    let written = || std::fs::read_to_string(&file).unwrap_or_default();
    eventually("the first has the lock", || written() == "begins\n");
    let mut second = lock(&format!("echo second >> {}", file.display())).expect("it starts");
    eventually("the second waits", || keys(&server).matches("g/").count() == 2);
    let signalled = Command::new("kill").args(["-TERM", &first.id().to_string()]).status();
    assert!(signalled.expect("kill runs").success());
    std::fs::write(&go, "go\n").expect("the file is created");
    assert_eq!(first.wait().expect("it ends").code(), Some(3));
    assert!(second.wait().expect("it ends").success());
    assert_eq!(written(), "begins\nends\nsecond\n");
}

#[test]
fn check_perf_reports_a_result() {
    let server = server(&[]);
    let endpoint = ["--endpoints", server.address.as_str()];
    let output = run(
        "etcdctl",
        &[&endpoint[..], &["check", "perf", "--duration=2s", "--auto-compact", "--auto-defrag"]].concat(),
    );
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    let lines: Vec<&str> = out.lines().collect();
    // Whether the performance is sufficient depends on the machine.
    assert_matches!(output.status.code(), Some(0 | 1), "{err}");
    let good = output.status.success();
    assert_eq!(lines.len(), 8, "{out}");
    assert!(lines[0].starts_with("Compacting with revision ") && lines[1].starts_with("Compacted with revision "));
    assert_eq!(
        lines[2..4],
        [format!("Defragmenting \"{}\"", server.address), format!("Defragmented \"{}\"", server.address)]
    );
    assert!(lines[4].contains("hroughput ") && lines[4].ends_with(" writes/s"), "{out}");
    assert!(lines[5].contains("lowest request took ") && lines[6].contains("tddev "), "{out}");
    assert_eq!(lines[7], if good { "PASS" } else { "FAIL" });
    assert!(err.contains("2 / 2 [") && err.contains("] 100.00% "), "{err}");
    assert_eq!(keys(&server), "", "nothing is left");

    let output = run("etcdctl", &[&endpoint[..], &["check", "datascale"]].concat());
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success(), "{out}{err}");
    assert!(out.starts_with(
        "Start data scale check for work load [10000 key-value pairs, 1024 bytes per key-value, 50 concurrent clients].\n\
         PASS: Approximate system memory used : "
    ));
    assert!(out.ends_with(" MB.\n") && err.contains("10000 / 10000 ["), "{out}{err}");
    assert_eq!(keys(&server), "", "nothing is left");
}

#[test]
fn a_large_range_is_streamed() {
    let server = server(&[]);
    let value = "v".repeat(100_000);
    for key in 0..40 {
        ctl(&server, &["put", &format!("k{key:02}"), &value]);
    }
    let whole = ctl(&server, &["get", "k", "--prefix"]);
    assert_eq!(ctl(&server, &["get", "k", "--prefix", "--stream"]), whole);
    assert_eq!(
        ctl(&server, &["get", "k", "--prefix", "--stream", "--print-value-only"]),
        format!("{value}\n").repeat(40)
    );
    let json = |stream: &[&str]| ctl(&server, &[&["get", "k", "--prefix", "-w", "json"], stream].concat());
    assert_eq!(json(&["--stream"]), json(&[]));
    // The reader may close the pipe early.
    let mut command = program("etcdctl", &["--endpoints", &server.address, "get", "k", "--prefix", "--stream"]);
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("it ends");
    let ended = (output.status.code(), output.status.signal());
    assert!(ended == (Some(141), None) && output.stderr.is_empty(), "{output:?}");
}

/// The completion of a line by bash.
fn completed_by_bash(line: &str) -> String {
    let (program, ask, function) = if line.starts_with("etcd ") {
        ("etcd", "__completion", "_etcd")
    } else {
        ("etcdctl", "completion", "_etcdctl_complete")
    };
    let script = format!(
        "source <({program} {ask} bash)\nCOMP_LINE={line:?}; COMP_POINT=${{#COMP_LINE}}\n\
         read -r -a COMP_WORDS <<<\"$(sed 's/\\([=:]\\)/ \\1 /g' <<<\"$COMP_LINE\")\"\n\
         [[ $COMP_LINE == *' ' || $COMP_LINE == *= ]] && COMP_WORDS+=('')\nCOMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))\n\
         {function} 2>/dev/null; echo \"${{COMPREPLY[*]}}\""
    );
    let path = format!("{}:/usr/bin:/bin", programs().display());
    let output = Command::new("bash").args(["-c", &script]).env_clear().env("PATH", path).output().expect("bash runs");
    text(&output.stdout).trim_end().to_owned()
}

#[test]
fn shells_complete() {
    assert_eq!(completed_by_bash("etcdctl end"), "endpoint");
    assert_eq!(completed_by_bash("etcdctl endpoint "), "hashkv health status");
    assert_eq!(completed_by_bash("etcdctl --endpoints=127.0.0.1:2379,h:1 get --write-out=j"), "json");
    assert_eq!(completed_by_bash("etcdctl get --write-out="), "simple json fields table protobuf");
    assert_eq!(completed_by_bash("etcdctl get --write-out "), "simple json fields table protobuf");
    assert_eq!(completed_by_bash("etcdctl get --sort-by VE"), "VERSION");
    assert_eq!(completed_by_bash("etcdctl nonsense "), "");
    assert_eq!(completed_by_bash("etcdctl get --cacert /etc/hostn"), "/etc/hostname");
    assert_eq!(completed_by_bash("etcd g"), "gateway grpc-proxy");
    assert_eq!(completed_by_bash("etcd --log-f"), "--log-format");
    assert_eq!(completed_by_bash("etcd --log-format "), "json console");
    assert_eq!(completed_by_bash("etcd --log-format=c"), "console");
    assert_eq!(completed_by_bash("etcd gateway s"), "start");
    assert_eq!(completed_by_bash("etcd gateway start --l"), "--listen-addr");
    let fish = |line: &str| {
        let script = format!("etcdctl completion fish | source; complete -C {line:?}");
        let path = format!("{}:/usr/bin:/bin", programs().display());
        let folder = std::env::temp_dir();
        Command::new("fish").args(["-c", &script]).env_clear().env("PATH", path).env("HOME", folder).output().ok()
    };
    for (line, wanted) in [
        ("etcdctl end", "endpoint\tShows the health, status or hash of each endpoint\n"),
        ("etcdctl get --write-out=j", "--write-out=json\tone line of JSON for each response\n"),
        ("etcdctl get --cacert /etc/hostn", "/etc/hostname\n"),
    ] {
        let Some(output) = fish(line) else {
            skip("completion by fish, which is not installed");
            break;
        };
        assert_eq!(text(&output.stdout), wanted, "{}", text(&output.stderr));
    }
    // Each script is valid for its shell.
    for (shell, check) in [("bash", &["-n"][..]), ("zsh", &["-n"]), ("fish", &["--no-execute"])] {
        let script = run("etcdctl", &["completion", shell]).stdout;
        let child = Command::new(shell).args(check).arg("/dev/stdin").stdin(Stdio::piped()).spawn();
        let Ok(mut child) = child else {
            skip(&format!("the completion script of {shell}, which is not installed"));
            continue;
        };
        child.stdin.take().expect("piped").write_all(&script).expect("sent");
        assert!(child.wait().expect("it ends").success(), "{shell}");
    }
}

#[test]
fn data_directories_are_inspected_and_migrated() {
    let folder = std::env::temp_dir().join(format!("quorate-verify-{}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("a folder");
    let data = folder.join("data");
    {
        let mut server = server(&["--data-dir", data.to_str().expect("text"), "--snapshot-count", "20"]);
        for n in 0..50 {
            ctl(&server, &["put", &format!("k{}", n % 9), &n.to_string()]);
        }
        ctl(&server, &["del", "k3"]);
        ctl(&server, &["compaction", "30", "--physical"]);
        let (code, output) = verify(&data, &[]);
        assert!(code == Some(0) && output.contains("a member runs on the database"), "{output}");
        server.stop();
    }
    let (code, output) = verify(&data, &[]);
    assert_eq!(code, Some(0), "{output}");
    assert!(output.contains("keys      good    8 keys in "), "{output}");
    for subject in ["log ", "snapshots ", "pages ", "meta "] {
        assert!(output.lines().any(|line| line.starts_with(subject) && line.contains(" good ")), "{subject}: {output}");
    }
    let (code, output) = verify(&data, &["-w", "json"]);
    let list: serde_json::Value = serde_json::from_str(&output).expect("JSON");
    assert!(code == Some(0) && list.as_array().is_some_and(|list| list.len() >= 5), "{output}");
    // One byte in the middle of a log record, and one in a key of the database.
    let log = newest(&data.join("member/wal"), ".wal");
    damaged(&log, 200, || {
        let (code, output) = verify(&data, &[]);
        assert!(code == Some(1) && output.contains("log       problem "), "{output}");
    });
    let db = data.join("member/snap/db");
    let whole = std::fs::read(&db).expect("readable");
    // Some of the records are in free pages.
    let records = whole.windows(4).enumerate().filter(|(_, part)| *part == b"\x0a\x02k5");
    let found = records.filter(|(at, _)| {
        let mut code = None;
        damaged(&db, at + 3, || code = verify(&data, &[]).0);
        code == Some(1)
    });
    assert!(found.count() > 0);
    assert_eq!(verify(&data, &[]).0, Some(0), "it is as it was");
    migrates(&data);
    std::fs::remove_dir_all(&folder).expect("removed");
}

fn migrates(data: &Path) {
    let data = data.to_str().expect("text");
    let migrate = |target: &str| {
        let output = run("etcdutl", &["migrate", "--data-dir", data, "--target-version", target]);
        (output.status.code(), text(&output.stderr))
    };
    let version = || {
        let db = format!("{data}/member/snap/db");
        text(&run("etcdutl", &["snapshot", "status", &db]).stdout)
            .trim_end_matches('\n')
            .rsplit(", ")
            .next()
            .map(str::to_owned)
    };
    let (code, output) = migrate("3.7");
    assert!(code == Some(0) && output.contains("storage version up-to-date"), "{output}");
    let (code, output) = migrate("3.5");
    assert!(
        code == Some(0) && output.contains("updated storage version") && version().as_deref() == Some(""),
        "{output} {:?}",
        version()
    );
    let (code, output) = migrate("3.6");
    assert!(code == Some(0) && version().as_deref() == Some("3.6.0"), "{output}");
    let (code, output) = migrate("3.8");
    assert!(code == Some(1) && output.contains("there is no storage version 3.8.0"), "{output}");
}

fn verify(data: &Path, words: &[&str]) -> (Option<i32>, String) {
    let output = run("etcdutl", &[&["verify", "--data-dir", data.to_str().expect("text")], words].concat());
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

fn newest(folder: &Path, suffix: &str) -> PathBuf {
    let names = std::fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    names.filter(|path| path.to_string_lossy().ends_with(suffix)).max().expect("a file")
}

/// Runs a function while one byte of a file is changed.
fn damaged(file: &Path, at: usize, work: impl FnOnce()) {
    let whole = std::fs::read(file).expect("readable");
    let mut bad = whole.clone();
    bad[at] ^= 0x55;
    std::fs::write(file, &bad).expect("written");
    work();
    std::fs::write(file, &whole).expect("written");
}

#[test]
fn usage_and_limits_are_shown() {
    let server = server(&[]);
    ctl(&server, &["limit", "set", "quota", "a/", "--keys=4", "--bytes", "1 kB"]);
    ctl(&server, &["limit", "set", "user", "*", "--writes-per-second=5000"]);
    ctl(&server, &["put", "a/x/1", &"v".repeat(95)]);
    assert_eq!(
        ctl(&server, &["limit", "list"]),
        "KIND   NAME  LIMIT                   USED\n\
         quota  a/    bytes=1kB keys=4        25% of 4 keys, 10% of 1.0 kB\n\
         user   *     writes-per-second=5000\n"
    );
    let table = ctl(&server, &["usage", "a/"]);
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().take(3).collect()).collect();
    assert_eq!(rows, [["PREFIX", "KEYS", "SIZE"], ["a/", "1", "100"], ["a/x/", "1", "100"]]);
    let json = ctl(&server, &["usage", "a/", "--depth=0", "-w", "json"]);
    for field in [r#""prefix":"a/""#, r#""bytes":100,"#, r#""quota_bytes":1000,"#, r#""prefixes":[]"#] {
        assert!(json.contains(field), "{field} in {json}");
    }
    ctl(&server, &["limit", "remove", "quota", "a/"]);
    assert!(!ctl(&server, &["usage", "a/"]).contains("QUOTA"));
}

#[test]
fn a_limit_keeps_the_values_that_are_not_given() {
    let server = server(&[]);
    let stored = || ctl(&server, &["get", "/quorate/limits/users/ann", "--print-value-only"]);
    let set = |flag| {
        program(
            "etcdctl",
            &["--endpoints", &server.address, "--command-timeout=60s", "limit", "set", "user", "ann", flag],
        )
    };
    // No limit holds up the change of a limit.
    ctl(&server, &["limit", "set", "user", "*", "--writes-per-second=0.0001", "--reads-per-second=0.0001"]);
    let flags = ["--connections=1", "--leases=2", "--watchers=3", "--reads-per-second=4", "--writes-per-second=5"];
    let at_once = flags.map(|flag| set(flag).stdout(Stdio::piped()).spawn().expect("it starts"));
    for child in at_once {
        assert_eq!(text(&child.wait_with_output().expect("it ends").stdout), "OK\n");
    }
    let fields = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
    let all = r#"{"connections":1,"leases":2,"reads_per_second":4,"watchers":3,"writes_per_second":5}"#;
    assert_eq!(fields(&stored()), fields(all));
    for flag in ["--connections=none", "--leases=none", "--reads-per-second=none", "--writes-per-second=none"] {
        assert!(set(flag).output().expect("it runs").status.success(), "{flag}");
    }
    for flag in ["--watchers=none", "--watchers="] {
        assert_eq!(set(flag).output().expect("it runs").status.code(), Some(1), "{flag}");
    }
    assert_eq!(stored(), "{\"watchers\":3}\n");
}

#[test]
fn top_prints_one_report_into_a_pipe() {
    let server = server(&["--warning-unary-request-duration=1ns"]);
    ctl(&server, &["put", "/apps/web/1", "v"]);
    let report = ctl(&server, &["top", "--interval=100ms"]);
    assert!(report.starts_with("1 member, last ") && !report.contains('\x1b'), "{report}");
    assert!(report.lines().any(|line| line.starts_with("127.0.0.1 ") && line.contains("Put /apps/web/1")), "{report}");
    let deadline = Instant::now() + WAIT_TIMEOUT;
    // On a stalled machine, the put may leave the window before the report.
    loop {
        ctl(&server, &["put", "/apps/web/1", "v"]);
        let report = ctl(&server, &["top", "--interval=100ms", "-w", "json"]);
        let report: serde_json::Value = serde_json::from_str(&report).expect("JSON");
        if report[0]["prefixes"][0]["name"] == "/apps/web/" {
            return assert_eq!(report[0]["callers"][0]["name"], "127.0.0.1");
        }
        assert!(Instant::now() < deadline, "{report}");
    }
}
