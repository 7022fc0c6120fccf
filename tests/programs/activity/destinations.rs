//! Destinations of the audit log, also those that stall or fail.

use super::{PATIENT, Setup, metric, parse, status, verify};
use crate::common::{Server, get, put, until};
use nonpoison::Mutex;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use testkit::ports::free_ports;
use tonic::Code;

/// Collects what a source yields, on a thread.
fn collect(mut next: impl FnMut() -> Option<Vec<u8>> + Send + 'static) -> Arc<Mutex<Vec<u8>>> {
    let text = Arc::new(Mutex::new(Vec::new()));
    let shared = text.clone();
    std::thread::spawn(move || std::iter::from_fn(&mut next).for_each(|line| shared.lock().extend(line)));
    text
}

async fn until_stopped(text: &Mutex<Vec<u8>>) -> Vec<u8> {
    let has_stopped =
        |text: &Vec<u8>| String::from_utf8_lossy(&text[text.len().saturating_sub(300)..]).contains("\"stop\"");
    until("the last line", async || Some(text.lock().clone()).filter(has_stopped)).await
}

async fn until_error(server: &Server, has_error: bool) {
    until("the state of the log", async || (status(server, 0).await.error.is_empty() != has_error).then_some(())).await;
}

#[tokio::test]
async fn a_stalled_destination_stops_no_call_and_lost_lines_are_counted() {
    let setup = Setup::new("rules: [{level: Request, kinds: [write]}]", &["--unsafe-no-fsync"]);
    let pipe = setup.path("logs/audit.log");
    std::fs::create_dir_all(setup.path("logs")).expect("a directory");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("mkfifo runs").success());
    let server = setup.start().await;
    let mut kv = server.kv().await;
    const PUTS: i64 = 320;
    for n in 0..PUTS {
        // Already the first line is too large for the pipe.
        put(&mut kv, "large", vec![b'v'; if n == 0 { 1 << 20 } else { 45_000 }])
            .await
            .expect("nobody reads the pipe, and yet");
    }
    let stalled = status(&server, 0).await;
    assert!(stalled.lost_lines > 0, "{stalled:?}");
    assert_eq!(stalled.error, "the destination does not keep up");
    assert_eq!(metric(&server, "quorate_audit_lost_lines_total"), stalled.lost_lines as f64);
    assert_eq!(metric(&server, "quorate_audit_late_lines_total"), (PUTS - stalled.lost_lines) as f64);
    assert_eq!(metric(&server, "quorate_audit_failing"), 1.0);
    let mut lines = BufReader::new(std::fs::File::open(&pipe).expect("the pipe")).split(b'\n');
    let text = collect(move || lines.next()?.ok().map(|line| [line, vec![b'\n']].concat()));
    until("an empty queue", async || (metric(&server, "quorate_audit_queued_bytes") == 0.0).then_some(())).await;
    until_error(&server, false).await;
    server.stop();
    let report = verify(&until_stopped(&text).await);
    let findings: Vec<_> = report.findings.iter().map(|finding| finding.text.clone()).collect();
    assert_eq!(findings, [format!("the member could not write {} lines", stalled.lost_lines)]);
    assert_eq!(report.intact_lines as i64, PUTS - stalled.lost_lines + 3, "with start, lost and stop");
}

#[tokio::test]
async fn changes_stop_while_syslog_is_down_if_the_policy_says_so() {
    let policy =
        "onFailure: StopWrites\nrules: [{level: None, prefixes: [free/]}, {level: Metadata, kinds: [read, write]}]";
    let mut setup = Setup::new(&format!("{PATIENT}{policy}"), &[]);
    let (socket, away) = (setup.path("log.sock"), setup.path("away.sock"));
    let daemon = UnixDatagram::bind(&socket).expect("a socket");
    let text = collect(move || {
        let mut message = vec![0; 8192];
        let length = daemon.recv(&mut message).ok()?;
        Some([&message[..length], b"\n"].concat())
    });
    setup.flags[0] = format!("--audit-log=syslog:{}", socket.display());
    let server = setup.start().await;
    let mut kv = server.kv().await;
    put(&mut kv, "before", Vec::new()).await.expect("put");
    std::fs::rename(&socket, &away).expect("moved");
    let unlogged = put(&mut kv, "during", Vec::new()).await.expect_err("no acknowledgement without a line");
    assert_eq!(unlogged.message(), "etcdserver: the audit log cannot be written; the change has been applied");
    let refused = put(&mut kv, "refused", Vec::new()).await.expect_err("refused");
    let expected = (Code::Unavailable, "etcdserver: the audit log cannot be written, so changes are refused");
    assert_eq!((refused.code(), refused.message()), expected);
    assert_eq!((get(&mut kv, "during").await.count, get(&mut kv, "refused").await.count), (1, 0));
    put(&mut kv, "free/a", Vec::new()).await.expect("needs no line");
    assert_eq!(status(&server, 0).await.error, "no such file or directory");
    assert_eq!(metric(&server, "quorate_audit_refused_writes_total"), 1.0);
    std::fs::rename(&away, &socket).expect("moved");
    until_error(&server, false).await;
    put(&mut kv, "after", Vec::new()).await.expect("put");
    let header = format!("<86>etcd-audit[{}]: ", server.pid());
    server.stop();
    let text = String::from_utf8(until_stopped(&text).await).expect("text");
    assert!(text.lines().all(|line| line.starts_with(&header)), "{text}");
    let text = text.replace(&header, "").into_bytes();
    assert_eq!(verify(&text).findings, []);
    let puts = parse(&text).into_iter().filter(|line| line["method"] == "Put");
    let puts: Vec<_> =
        puts.map(|line| format!("{} {}", line["keys"][0]["key"], line["code"]).replace('"', "")).collect();
    assert_eq!(puts, ["before OK", "during OK", "refused Unavailable", "after OK"]);
}

#[tokio::test]
async fn a_moved_file_is_replaced_and_a_second_writer_is_refused() {
    let setup = Setup::new(PATIENT, &[]);
    let server = setup.start().await;
    let mut second = setup.spawn("m2.etcd", free_ports(2));
    assert_eq!(second.ended().await.code(), Some(1));
    assert!(second.log().contains("audit.log: another process writes it"), "{}", second.log());
    std::fs::rename(setup.path("logs/audit.log"), setup.path("logs/a.log")).expect("moved");
    put(&mut server.kv().await, "moved", Vec::new()).await.expect("put");
    assert_eq!(parse(&super::read(&setup.path("logs/audit.log")))[0]["keys"][0]["key"], "moved");
    assert_eq!(verify(&setup.text()).findings, []);
}

#[tokio::test]
async fn an_invalid_policy_prevents_the_start() {
    let setup = Setup::new("rules:\n- level: None\n  user: [ann]\n", &[]);
    let mut server = setup.spawn("m1.etcd", free_ports(2));
    assert_eq!(server.ended().await.code(), Some(1));
    assert!(server.log().contains("policy.yml: rules[0]: unknown field `user`"), "{}", server.log());
    assert!(!setup.path("m1.etcd").exists());
}

#[tokio::test]
async fn a_rotated_file_that_is_cut_off_does_not_prevent_the_start() {
    let setup = Setup::new(PATIENT, &[]);
    std::fs::create_dir_all(setup.path("logs")).expect("a directory");
    std::fs::write(setup.path("logs/audit.log.1.gz"), b"\x1f\x8b\x08").expect("written");
    setup.start().await.stop();
    assert_eq!(parse(&setup.text())[0]["seq"], 1);
}
