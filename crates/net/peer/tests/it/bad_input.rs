//! Invalid requests to a transport, and invalid responses of its peers.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use prost::Message as _;
use proto::raftpb::{Entry, Message, MessageType};

use super::test_peer::*;

/// Builds a request with valid headers. `overrides` replaces some of them, or removes them if the value is empty.
fn request(method: &str, path: &str, overrides: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let cluster = format!("{CLUSTER:x}");
    let usual = [
        ("Host", "x"),
        ("X-Server-From", "2"),
        ("X-Server-Version", "3.5.1"),
        ("X-Min-Cluster-Version", "3.0.0"),
        ("X-Etcd-Cluster-ID", cluster.as_str()),
        ("X-Raft-To", "1"),
        ("Connection", "close"),
    ];
    let mut text = format!("{method} {path} HTTP/1.1\r\nContent-Length: {}\r\n", body.len());
    let replaced = |name| overrides.iter().any(|(overrides, _)| *overrides == name);
    for (name, value) in usual.iter().filter(|(name, _)| !replaced(*name)).chain(overrides) {
        if !value.is_empty() {
            text += &format!("{name}: {value}\r\n");
        }
    }
    let mut bytes = (text + "\r\n").into_bytes();
    bytes.extend_from_slice(body);
    bytes
}

#[track_caller]
fn check(
    peer: &TestPeer,
    method: &str,
    path: &str,
    overrides: &[(&str, &str)],
    body: &[u8],
    status: u16,
    text: &str,
) -> String {
    let response = peer.send_raw(&request(method, path, overrides, body));
    assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{path} {overrides:?}: {response}");
    let (head, got) = response.split_once("\r\n\r\n").unwrap();
    assert_eq!(got, text, "{path} {overrides:?}");
    head.to_ascii_lowercase()
}

#[test]
fn stream_requests_are_refused_with_the_responses_of_etcd() {
    let peer = TestPeer::start(1);
    peer.transport.set_members(&[member(1, &peer.url)]);
    peer.host.removed.lock().insert(9);
    let stream = |path: &str, overrides: &[(&str, &str)], status, text: &str| {
        let head = check(&peer, "GET", path, overrides, b"", status, &format!("{text}\n"));
        assert!(head.contains("x-etcd-cluster-id: c1") && head.contains("x-server-version: 3.7.1"), "{head}");
        assert!(head.contains("content-type: text/plain; charset=utf-8"), "{head}");
    };
    let path = "/raft/stream/msgapp/2";
    stream(path, &[("X-Server-Version", "")], 412, "incompatible version");
    stream(path, &[("X-Server-Version", "2.3.8")], 412, "incompatible version");
    stream(path, &[("X-Min-Cluster-Version", "3.8.0")], 412, "incompatible version");
    stream(path, &[("X-Etcd-Cluster-ID", "c2")], 412, "cluster ID mismatch");
    stream(path, &[("X-Etcd-Cluster-ID", "")], 412, "cluster ID mismatch");
    stream("/raft/stream/other/2", &[], 404, "invalid path");
    stream("/raft/stream/msgapp/2/3", &[], 404, "invalid path");
    stream("/raft/stream/msgapp/xyz", &[], 404, "invalid from");
    stream("/raft/stream/message/9", &[], 410, "removed member");
    stream("/raft/stream/message/2", &[], 404, "error sender not found");
    // etcd drops the connection here.
    let response = peer.send_raw(&request("GET", path, &[("X-Server-Version", "three")], b""));
    assert!(response.starts_with("HTTP/1.1 400"), "{response}");
    let (_listener, unresponsive) = listen();
    peer.transport.set_members(&[member(1, &peer.url), member(2, &unresponsive)]);
    peer.wait_for_commands();
    stream(path, &[("X-Raft-To", "7")], 412, "to field mismatch");
    stream(path, &[("X-Raft-To", "")], 412, "to field mismatch");
}

#[test]
fn unknown_paths_and_methods_are_refused() {
    let peer = TestPeer::start(1);
    for path in ["/", "/health", "/metrics", "/raft/", "/raft/streams", "/v3/kv/put", "/members/x"] {
        check(&peer, "GET", path, &[], b"", 404, "404 page not found\n");
    }
    for path in ["/raft", "/raft/snapshot", "/leases", "/leases/internal", "/members/promote/1"] {
        let head = check(&peer, "GET", path, &[], b"", 405, "Method Not Allowed\n");
        assert!(head.contains("allow: post"), "{head}");
    }
    for path in ["/raft/stream/msgapp/2", "/members", "/members/hashkv", "/version", "/downgrade/enabled"] {
        let head = check(&peer, "POST", path, &[], b"", 405, "Method Not Allowed\n");
        assert!(head.contains("allow: get"), "{head}");
    }
    check(&peer, "POST", "/members/promote/xyz", &[], b"", 404, "member xyz not found in cluster\n");
    check(&peer, "POST", "/leases", &[], b"\xff", 400, "error unmarshalling request\n");
    check(&peer, "POST", "/leases/internal", &[], b"", 400, "error unmarshalling request\n");
    check(&peer, "GET", "/members/hashkv", &[], b"{", 400, "error unmarshalling request\n");
    let response = peer.send_raw(&request("POST", "/leases", &[], &[0; 70_000]));
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
}

#[test]
fn messages_are_refused_with_the_responses_of_etcd() {
    let peer = TestPeer::start(1);
    let valid = Message { msg_type: MessageType::MsgVote.into(), from: 2, to: 1, term: 5, ..Message::default() };
    let post = |message: &Message, overrides: &[(&str, &str)], status, text: &str| {
        check(&peer, "POST", "/raft", overrides, &message.encode_to_vec(), status, text)
    };
    let head = post(&valid, &[], 204, "");
    assert!(head.contains("x-etcd-cluster-id: c1"), "{head}");
    post(&valid, &[("X-Etcd-Cluster-ID", "1")], 412, "cluster ID mismatch\n");
    post(&valid, &[("X-Server-Version", "2.0.0")], 412, "incompatible version\n");
    check(&peer, "POST", "/raft", &[], b"\xff\xff\xff", 400, "error unmarshalling raft message\n");
    let refused = "error processing raft message\n";
    post(&Message { to: 7, ..valid.clone() }, &[], 500, refused);
    post(&Message { from: 3, ..valid.clone() }, &[], 500, refused);
    post(&Message { from: 0, ..valid.clone() }, &[], 500, refused);
    post(&Message { msg_type: MessageType::MsgSnap.into(), ..valid.clone() }, &[], 500, refused);
    // etcd accepts and ignores these.
    for msg_type in [0, 1, 10, 11, 12, 19, 23, 24, 1000, -1] {
        post(&Message { msg_type, ..valid.clone() }, &[], 204, "");
    }
    let entry = |index| Entry { term: 5, index, ..Entry::default() };
    let gap = Message { msg_type: MessageType::MsgApp.into(), entries: vec![entry(1), entry(3)], ..valid.clone() };
    post(&gap, &[], 204, "");
    peer.host.removed.lock().insert(2);
    post(&valid, &[], 500, refused);
    peer.host.inspect(|recorded| assert_eq!(recorded.messages, [valid]));
}

#[test]
fn a_body_above_the_limit_is_refused() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.limits.body_bytes_max = 1 << 20);
    let response = peer.send_raw(&request("POST", "/raft", &[], &vec![0; 2 << 20]));
    assert!(response.is_empty() || response.contains("error reading raft message"), "{response}");
    peer.host.inspect(|recorded| assert!(recorded.messages.is_empty()));
}

#[test]
fn random_bytes_change_nothing() {
    let peer = TestPeer::start(1);
    let mut rng = testkit::Rng(1);
    for round in 0..60 {
        let noise: Vec<u8> = (0..rng.below(600)).map(|_| rng.next_u64() as u8).collect();
        let bytes = match round % 3 {
            0 => noise,
            1 => request("POST", "/raft", &[], &noise),
            _ => request("POST", "/raft/snapshot", &[], &noise),
        };
        let mut stream = TcpStream::connect(peer.address()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let _cut = stream.write_all(&bytes).and_then(|()| stream.shutdown(std::net::Shutdown::Write));
        let mut response = Vec::new();
        let _reset = stream.read_to_end(&mut response);
    }
    peer.host.inspect(|recorded| assert!(recorded.messages.iter().all(|m| m.to == 1) && recorded.saved.is_empty()));
    check(
        &peer,
        "GET",
        "/version",
        &[],
        b"",
        200,
        r#"{"etcdserver":"3.7.1","etcdcluster":"3.5.0","storage":"unknown"}"#,
    );
}

#[test]
fn silent_connections_are_limited_and_closed() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.limits.connections_per_address_max = 3);
    let mut silent: Vec<TcpStream> = (0..3).map(|_| TcpStream::connect(peer.address()).unwrap()).collect();
    for stream in &mut silent {
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        stream.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\nGET /ver").unwrap();
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
    }
    // The limit is reached.
    assert_eq!(peer.send_raw(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n"), "");
    // The others time out, because their second request is incomplete.
    for stream in &mut silent {
        let mut rest = Vec::new();
        let _reset = stream.read_to_end(&mut rest);
    }
    check(&peer, "GET", "/members", &[], b"", 200, "[]\n");
}

/// A peer with scripted responses.
fn scripted_peer(response: impl Fn(&str) -> Vec<u8> + Send + 'static) -> String {
    let (listener, url) = listen();
    listener.set_nonblocking(false).unwrap();
    std::thread::spawn(move || {
        // The thread ends with the process.
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut head = Vec::new();
            let mut byte = [0];
            while !head.ends_with(b"\r\n\r\n") && stream.read_exact(&mut byte).is_ok() {
                head.push(byte[0]);
            }
            let _cut = stream.write_all(&response(&String::from_utf8_lossy(&head)));
            // Keeps the connection open until the other end closes it.
            std::thread::spawn(move || stream.read_to_end(&mut Vec::new()));
        }
    });
    url
}

fn chunked(version: &str, body: &[u8]) -> Vec<u8> {
    let version = if version.is_empty() { String::new() } else { format!("X-Server-Version: {version}\r\n") };
    let mut bytes =
        format!("HTTP/1.1 200 OK\r\n{version}Transfer-Encoding: chunked\r\n\r\n{:x}\r\n", body.len()).into_bytes();
    bytes.extend_from_slice(body);
    bytes.extend_from_slice(b"\r\n");
    bytes
}

fn framed(message: &Message) -> Vec<u8> {
    let encoded = message.encode_to_vec();
    let mut bytes = (encoded.len() as u64).to_be_bytes().to_vec();
    bytes.extend_from_slice(&encoded);
    bytes
}

#[test]
fn messages_with_forged_senders_are_dropped() {
    let peer = TestPeer::start(1);
    let valid = Message { msg_type: MessageType::MsgHeartbeat.into(), from: 2, to: 1, term: 5, ..Message::default() };
    let mut body = Vec::new();
    body.extend(framed(&Message { from: 3, ..valid.clone() }));
    body.extend(framed(&Message { to: 3, ..valid.clone() }));
    body.extend(framed(&Message { msg_type: 0, ..valid.clone() }));
    body.extend(framed(&Message { msg_type: 99, ..valid.clone() }));
    body.extend(framed(&Message { msg_type: MessageType::MsgSnap.into(), ..valid.clone() }));
    body.extend(framed(&valid));
    body.extend(u64::MAX.to_be_bytes());
    let url = scripted_peer(move |head| {
        if head.contains("/raft/stream/message/") {
            chunked("3.4.23", &body)
        } else {
            b"HTTP/1.1 404 Not Found\r\n\r\n".to_vec()
        }
    });
    peer.transport.set_members(&[member(2, &url)]);
    peer.host.wait("the message", |recorded| (!recorded.messages.is_empty()).then_some(()));
    peer.host.wait("the refusals", |recorded| (recorded.received_failures >= 6).then_some(()));
    peer.host.inspect(|recorded| assert!(recorded.messages.iter().all(|message| *message == valid)));
}

#[test]
fn streams_of_unknown_versions_are_refused() {
    for version in ["", "2.0.0", "nonsense"] {
        let peer = TestPeer::start(1);
        let (requested, receiver) = std::sync::mpsc::channel();
        let url = scripted_peer(move |_| {
            let _gone = requested.send(());
            chunked(version, b"\0\0\0\0\0\0\0\x02\x08\x08")
        });
        peer.transport.set_members(&[member(2, &url)]);
        for _ in 0..4 {
            receiver.recv_timeout(Duration::from_secs(20)).unwrap();
        }
        peer.host.inspect(|recorded| assert!(!recorded.activity.contains_key(&2), "{version}"));
    }
}

fn is_timeout(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut)
}

/// With the default timeout of five seconds, these streams would stay open.
#[test]
fn a_silent_stream_is_reopened_after_the_read_timeout() {
    const LINK_HEARTBEAT: &[u8] = b"A\r\n\0\0\0\0\0\0\0\x02\x08\x08\r\n";
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.dialing.read_timeout = Duration::from_millis(200));
    let (listener, url) = listen();
    listener.set_nonblocking(false).unwrap();
    let (opened, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        // The thread ends with the process.
        for stream in listener.incoming() {
            let (mut stream, opened) = (stream.unwrap(), opened.clone());
            std::thread::spawn(move || {
                let mut head = [0; 4096];
                let read = stream.read(&mut head).unwrap();
                if !head[..read].starts_with(b"GET /raft/stream/message/") {
                    return;
                }
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\nX-Server-Version: 3.5.1\r\nTransfer-Encoding: chunked\r\n\r\n")
                    .unwrap();
                let _gone = opened.send(());
                stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
                // Sends a heartbeat every second until the other end closes the stream.
                while stream.write_all(LINK_HEARTBEAT).is_ok()
                    && stream.read(&mut head).is_err_and(|error| is_timeout(&error))
                {}
            });
        }
    });
    peer.transport.set_members(&[member(2, &url)]);
    for _ in 0..3 {
        receiver.recv_timeout(Duration::from_secs(20)).unwrap();
    }
}

#[test]
fn status_410_reports_the_removal_of_this_member() {
    let peer = TestPeer::start(1);
    let url = scripted_peer(|_| b"HTTP/1.1 410 Gone\r\nContent-Length: 15\r\n\r\nremoved member\n".to_vec());
    peer.transport.set_members(&[member(2, &url)]);
    peer.host.wait("the end", |recorded| recorded.removed_self.then_some(()));
}

#[test]
fn unknown_senders_are_limited() {
    let peer = TestPeer::start_with(1, CLUSTER, |config| config.limits.remotes_max = 2);
    let vote = |from| Message { msg_type: MessageType::MsgVote.into(), from, to: 1, term: 5, ..Message::default() };
    let (_reserved, refusing) = refusing_url();
    for from in 2..40u64 {
        let id = format!("{from:x}");
        let overrides = [("X-Server-From", id.as_str()), ("X-PeerURLs", refusing.as_str())];
        check(&peer, "POST", "/raft", &overrides, &vote(from).encode_to_vec(), 204, "");
    }
    peer.transport.send((2..40).map(|to| Message { to, from: 1, ..vote(1) }).collect());
    // The last sender is known but unreachable. Earlier ones were removed, so messages to them are ignored.
    peer.host.wait("a failed post", |recorded| recorded.unreachable.contains(&39).then_some(()));
    peer.host.inspect(|recorded| assert!(!recorded.unreachable.contains(&5), "{:?}", recorded.unreachable));
}
