//! The TCP gateway when it can't use pipes.

use super::Proxy;
use crate::common::until;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

const FILES_MAX: usize = 40;

#[tokio::test]
async fn an_open_connection_works_beside_a_stalled_one_when_all_file_descriptors_are_used() {
    let member = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut limited = testkit::process::command("sh");
    limited.args(["-c", &format!("ulimit -n {FILES_MAX}; exec \"$@\""), "sh", env!("CARGO_BIN_EXE_etcd")]);
    let gateway =
        Proxy::start_by(limited, "gateway", &["--endpoints", &member.local_addr().unwrap().to_string()]).await;
    // The first connection has only shown that the gateway listens.
    member.accept().unwrap().0.read_to_end(&mut Vec::new()).unwrap();
    let dial = || TcpStream::connect(("127.0.0.1", gateway.port)).unwrap();
    let [(mut client, mut server), (mut stalled, _unread)] = [(); 2].map(|()| (dial(), member.accept().unwrap().0));

    stalled.set_write_timeout(Some(Duration::from_millis(300))).unwrap();
    while stalled.write(&[0; 16 << 10]).is_ok() {}
    let mut idle = Vec::new();
    until("no room for a pipe", async || {
        idle.push(dial());
        let files = std::fs::read_dir(format!("/proc/{}/fd", gateway.child.id())).unwrap().count();
        (files + 2 > FILES_MAX).then_some(())
    })
    .await;

    let sent = Vec::from_iter((0..3_000_000_u32).map(|at| (at % 251) as u8));
    let mut received = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(|| server.write_all(&sent).and_then(|()| server.shutdown(Shutdown::Write)).unwrap());
        client.read_to_end(&mut received).unwrap();
    });
    assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
}

#[tokio::test]
async fn connections_work_in_a_sandbox_that_refuses_splice() {
    if std::process::Command::new("strace").arg("-V").output().is_err() {
        return testkit::skip("no strace for a sandbox (package strace)");
    }
    for error in ["EINVAL", "ENOSYS", "EPERM"] {
        let member = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sandbox = testkit::process::command("strace");
        sandbox.args(["-Dqqf", "-o/dev/null", "--trace=splice", &format!("--inject=splice:error={error}")]);
        sandbox.arg(env!("CARGO_BIN_EXE_etcd"));
        let gateway =
            Proxy::start_by(sandbox, "gateway", &["--endpoints", &member.local_addr().unwrap().to_string()]).await;
        // The first connection has only shown that the gateway listens.
        member.accept().unwrap().0.read_to_end(&mut Vec::new()).unwrap();
        let mut client = TcpStream::connect(("127.0.0.1", gateway.port)).unwrap();
        client.write_all(b"request").and_then(|()| client.shutdown(Shutdown::Write)).unwrap();
        assert_eq!(std::io::read_to_string(member.accept().unwrap().0).unwrap(), "request", "{error}");
    }
}
