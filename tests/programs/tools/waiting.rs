//! Commands that wait: for a lock, for a leadership, or for an endpoint that does not respond. When the wait ends, they
//! print the same as etcd's tools.

use crate::programs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, Output, Stdio};
use testkit::ports::free_ports;
use testkit::server::TempServer;
use testkit::{eventually, skip};

const SIGTERM: i32 = 15;

fn server() -> TempServer {
    // Passwords that are cheap to check, so that logins are fast.
    TempServer::start(&programs().join("etcd"), free_ports(2), &["--bcrypt-cost=4"]).expect("the server starts")
}

fn etcdctl(endpoints: &str, words: &[&str]) -> Command {
    let mut command = testkit::process::command(programs().join("etcdctl"));
    command.env_clear().args(["--endpoints", endpoints]).args(words).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn run(endpoints: &str, words: &[&str]) -> Output {
    etcdctl(endpoints, words).output().expect("it runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The number of keys with a prefix.
fn queue(server: &TempServer, prefix: &str) -> usize {
    text(&run(&server.address, &["get", "--prefix", "--keys-only", prefix]).stdout).matches(prefix).count()
}

fn terminate(child: &Child) {
    let sent = Command::new("kill").args(["-TERM", &child.id().to_string()]).status();
    assert!(sent.expect("kill runs").success());
}

#[test]
fn cancelled_waits_leave_no_lock_or_leadership() {
    let server = server();
    for (first, second) in [
        (&["lock", "q/a"][..], &["lock", "q/a"][..]),
        (&["lock", "q/b"], &["lock", "q/b", "--", "echo", "job"]),
        (&["elect", "q/c", "one"], &["elect", "q/c", "two"]),
    ] {
        let name = format!("{}/", first[1]);
        let holder = etcdctl(&server.address, first).spawn().expect("it starts");
        eventually("the first has it", || queue(&server, &name) == 1);
        let waiting = etcdctl(&server.address, second).spawn().expect("it starts");
        eventually("the second waits", || queue(&server, &name) == 2);
        terminate(&waiting);
        let ended = waiting.wait_with_output().expect("it ends");
        assert_eq!(
            (ended.status.code(), text(&ended.stdout), text(&ended.stderr)),
            (Some(1), String::new(), "Error: context canceled\n".to_owned()),
            "{second:?}"
        );
        assert_eq!(queue(&server, &name), 1, "its place in the queue is free");
        terminate(&holder);
        assert!(holder.wait_with_output().expect("it ends").status.success());
    }
}

#[test]
fn a_lock_that_is_lost_while_its_command_runs_is_an_error() {
    let server = server();
    let folder = testkit::TempDir::new("lost-lock");
    let end = folder.path().join("end");
    let job = format!("echo ${{ETCD_LOCK_KEY#job/}}; until [ -e {} ]; do /bin/sleep 0.05; done", end.display());
    let mut holder =
        etcdctl(&server.address, &["lock", "--ttl=3", "job", "/bin/sh", "--", "-c", &job]).spawn().expect("it starts");
    let first_line = |output: &mut dyn BufRead| output.lines().next().expect("a line").expect("text");
    let lease = first_line(&mut BufReader::new(holder.stdout.take().expect("a pipe")));
    assert!(run(&server.address, &["lease", "revoke", &lease]).status.success());
    let mut errors = BufReader::new(holder.stderr.take().expect("a pipe"));
    assert!(first_line(&mut errors).contains("the lock was lost"));
    std::fs::write(end, "").expect("written");
    assert_eq!(holder.wait().expect("it ends").code(), Some(1));
}

#[test]
fn a_server_stops_on_a_signal_during_its_start() {
    let folder = testkit::TempDir::new("signals");
    let port = free_ports(2);
    for turn in 0..8 {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut server = testkit::process::command(programs().join("etcd"));
        server.env_clear().arg("--data-dir").arg(folder.path().join(turn.to_string()));
        server.args(["--listen-client-urls", &url(port), "--advertise-client-urls", &url(port)]);
        server.args(["--listen-peer-urls", &url(port + 1), "--initial-advertise-peer-urls", &url(port + 1)]);
        server.args(["--initial-cluster", &format!("default={}", url(port + 1))]);
        let mut server = server.stderr(Stdio::piped()).spawn().expect("it starts");
        let mut log = BufReader::new(server.stderr.take().expect("piped")).lines().map_while(Result::ok);
        assert!(log.any(|line| line.contains("published local member to cluster")));
        terminate(&server);
        assert!(log.any(|line| line.contains("closed etcd server")), "it ends in order");
        assert_eq!(server.wait().expect("it ends").signal(), Some(SIGTERM));
    }
}

/// The kernel discards signals to process 1 that have no handler. The exit codes are etcd's.
#[test]
fn signals_end_the_first_process_of_a_container() {
    let container = |program: &str, words: &[&str]| {
        let mut command = testkit::process::command("unshare");
        command.args(["--pid", "--fork", "--mount-proc", "--kill-child"]).arg(programs().join(program)).args(words);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    if !container("etcdctl", &["version"]).status().is_ok_and(|status| status.success()) {
        skip("signals to process 1, without the right to make a PID namespace");
        return;
    }
    let server = server();
    let endpoint = ["--endpoints", &server.address];
    assert!(run(&server.address, &["put", "k", "v"]).status.success());
    let folder = testkit::TempDir::new("first-process");
    let (alone, held) = (folder.path().display().to_string(), server.data_dir().display().to_string());
    let port = free_ports(3);
    let [client, peer, other] = [0, 1, 2].map(|offset| format!("http://127.0.0.1:{}", port + offset));
    let peers = format!("--initial-cluster=default={peer},other={other}");
    let urls = [
        ["--listen-client-urls", &client, "--advertise-client-urls", &client],
        ["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer],
    ]
    .concat();
    let waits_for_peers = [&["--data-dir", &alone, &peers][..], &urls].concat();
    let waits_for_lock = [&["--data-dir", &held][..], &urls].concat();
    // A member that waits for its peers ends in order, where etcd just ends.
    for (program, words, sign, code) in [
        ("etcdctl", &[&endpoint[..], &["watch", "k", "--rev=1"]].concat(), "PUT", 2),
        ("etcdctl", &[&endpoint[..], &["lock", "a"]].concat(), "a/", 0),
        ("etcdctl", &[&endpoint[..], &["elect", "b", "me"]].concat(), "b/", 0),
        ("etcd", &waits_for_peers, "serving peer traffic", 0),
        ("etcd", &waits_for_lock, "starting an etcd server", 2),
    ] {
        for signal in ["INT", "TERM"] {
            let mut child = container(program, words).spawn().expect("it starts");
            let from: Box<dyn std::io::Read> = match program {
                "etcd" => Box::new(child.stderr.take().expect("piped")),
                _ => Box::new(child.stdout.take().expect("piped")),
            };
            let mut lines = BufReader::new(from).lines().map_while(Result::ok);
            assert!(lines.any(|line| line.contains(sign)), "{words:?}");
            let children = format!("/proc/{0}/task/{0}/children", child.id());
            let first = std::fs::read_to_string(children).expect("readable");
            let sent = Command::new("kill").args([&format!("-{signal}"), first.trim()]).status();
            assert!(sent.expect("kill runs").success());
            // It may still have something to say.
            lines.for_each(drop);
            assert_eq!(child.wait().expect("it ends").code(), Some(code), "{words:?} {signal}");
        }
    }
}

#[test]
fn reachable_endpoints_are_shown_despite_an_unreachable_one() {
    let server = server();
    for words in ["user add root:pw", "user grant-role root root", "auth enable"] {
        let done = run(&server.address, &words.split(' ').collect::<Vec<_>>());
        assert!(done.status.success(), "{words}: {}", text(&done.stderr));
    }
    let both = format!("127.0.0.1:9,{}", server.address);
    for command in ["status", "hashkv", "health"] {
        let shown = run(&both, &["--user=root:pw", "endpoint", command]);
        assert_eq!(shown.status.code(), Some(1), "{command}");
        let (out, err) = (text(&shown.stdout), text(&shown.stderr));
        assert!(out.starts_with(&server.address) && out.lines().count() == 1, "{command}: {out}");
        assert!(err.contains("127.0.0.1:9") && err.contains("context deadline exceeded"), "{command}: {err}");
    }
    let refused = run(&both.replace("127.0.0.1:9,", ""), &["--user=root:wrong", "endpoint", "status"]);
    assert_eq!(refused.status.code(), Some(2));
}
