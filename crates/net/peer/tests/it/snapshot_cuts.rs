//! Snapshots over a link that breaks.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use bytes::Bytes;
use testkit::Rng;

use super::snapshot::{ScriptedSource, snapshot};
use super::test_peer::*;

/// Text with random names in it, which compresses about as well as the objects of Kubernetes do.
fn objects(bytes: usize) -> Vec<u8> {
    let (mut rng, mut text) = (Rng(1), Vec::new());
    while text.len() < bytes {
        let (name, uid) = (rng.below(1 << 30), rng.below(1 << 60));
        let object =
            format!(r#"{{"kind":"Pod","metadata":{{"name":"web-{name:x}","namespace":"shop","uid":"{uid:x}"}}}}"#);
        text.extend_from_slice(object.as_bytes());
    }
    text
}

/// What a link does to the connections that carry steps of a snapshot.
#[derive(Default)]
struct Faults {
    /// Bytes towards the receiver so far. The link breaks each time that they pass a multiple of [`CUT_EVERY`].
    bytes: AtomicUsize,
    /// Responses so far. Every other one is lost, but not the first.
    responses: AtomicUsize,
}

const CUT_EVERY: usize = 5 << 20;

/// Returns the URL of the link.
fn link_to(address: String, faults: Arc<Faults>) -> String {
    let (listener, url) = listen();
    listener.set_nonblocking(false).unwrap();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let (address, faults) = (address.clone(), faults.clone());
            thread::spawn(move || serve(&near, &address, &faults));
        }
    });
    url
}

fn serve(near: &TcpStream, address: &str, faults: &Faults) -> io::Result<()> {
    let mut method = [0];
    // Streams and probes are GET requests.
    if near.peek(&mut method)? == 0 || method != *b"P" {
        return Ok(());
    }
    let far = TcpStream::connect(address)?;
    let passes_request =
        |count: usize| faults.bytes.fetch_add(count, Ordering::Relaxed) % CUT_EVERY + count < CUT_EVERY;
    thread::scope(|threads| {
        threads.spawn(|| copy(near, &far, passes_request));
        copy(&far, near, |_| faults.responses.fetch_add(1, Ordering::Relaxed).is_multiple_of(2));
    });
    Ok(())
}

fn copy(mut from: &TcpStream, mut to: &TcpStream, passes: impl Fn(usize) -> bool) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer)
        && passes(count)
        && to.write_all(&buffer[..count]).is_ok()
    {}
    for socket in [from, to] {
        let _closed = socket.shutdown(Shutdown::Both);
    }
}

#[test]
fn a_snapshot_is_compressed_and_survives_cuts_and_lost_responses() {
    let (sender, receiver, faults) = (TestPeer::start(1), TestPeer::start(2), Arc::new(Faults::default()));
    sender.transport.set_members(&[member(2, &link_to(receiver.address().to_owned(), faults.clone()))]);
    let database = objects(24 << 20);
    let parts = database.chunks(100_000).map(|part| Ok(Some(Bytes::copy_from_slice(part)))).collect();
    sender.transport.send_snapshot(snapshot(1, 2), Box::new(ScriptedSource(parts)));
    let reports = sender.host.wait("the report", |recorded| recorded.reports.pop());
    assert_eq!(reports, (2, false));
    receiver.host.inspect(|recorded| {
        assert!(recorded.saved == [database.clone()] && recorded.cancelled == 0);
        assert_eq!(recorded.messages, [snapshot(1, 2)]);
    });
    let sent = faults.bytes.load(Ordering::Relaxed);
    assert!(sent > CUT_EVERY && sent < database.len() * 2 / 3, "{sent} bytes with all repetitions");
}

#[test]
fn a_piece_of_a_forgotten_transfer_is_refused() {
    let peer = TestPeer::start(1);
    let post = |path: &str| {
        let head = format!(
            "POST /quorate/snapshot/{path} HTTP/1.1\r\nHost: x\r\nX-Server-From: 2\r\nX-Server-Version: 3.7.0\r\n\
             X-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: {CLUSTER:x}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
        );
        peer.send_raw(head.as_bytes())["HTTP/1.1 ".len()..][..3].to_owned()
    };
    let steps = ["a/0", "a/begin", "a/1", "a/0", "a/0", "b/begin", "a/1", "a/end", "b/x", "b/end", "b/end"];
    assert_eq!(steps.map(post), ["409", "202", "409", "202", "202", "202", "409", "409", "404", "400", "400"]);
    peer.host.inspect(|recorded| assert!(recorded.saved.is_empty() && recorded.messages.is_empty()));
}
