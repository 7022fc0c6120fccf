//! More connections than the member has descriptors.

use crate::common::{Server, http, put, until};
use crate::wire::{
    DATA, END_HEADERS, END_STREAM, GET_A, HEADERS, SETTINGS, connect, frame, head, head_of, message, reads,
};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use std::io::Write;
use std::net::TcpStream;
use testkit::TempDir;
use tokio::net::TcpSocket;

const FILES: usize = 300;
/// etcd keeps this many descriptors from its clients.
const RESERVE_OF_ETCD: usize = 150;

/// A connection from 127.0.0.2 with a watch that the server has confirmed.
async fn watch(port: u16) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 2], 0).into()).expect("bound");
    let connected = socket.connect(([127, 0, 0, 1], port).into()).await.expect("connected");
    let mut connection = connected.into_std().expect("a socket");
    connection.set_nonblocking(false).and(connection.set_read_timeout(Some(testkit::WAIT_TIMEOUT))).expect("set");
    let create = RequestUnion::CreateRequest(WatchCreateRequest { key: "w".into(), ..Default::default() });
    let parts = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, 0, &[]),
        frame(HEADERS, END_HEADERS, 1, &head_of("/etcdserverpb.Watch/Watch", &[])),
        frame(DATA, 0, 1, &message(&WatchRequest { request_union: Some(create) })),
    ];
    connection.write_all(&parts.concat()).expect("sent");
    assert!(reads(&mut connection, DATA, 1), "the watch is created");
    connection
}

#[tokio::test]
async fn a_client_that_leaks_watches_displaces_only_its_own() {
    let scratch = TempDir::new("leaked-connections");
    let server = Server::start_with_files(&scratch.path().join("m1.etcd"), FILES).await;
    let mut idle = connect(&server);
    let mut leaked = Vec::new();
    for _ in 0..FILES - RESERVE_OF_ETCD {
        leaked.push(watch(server.port).await);
    }
    let none_closed = "quorate_overload_closed_connections_total 0\n";
    assert!(http(server.port, "GET", "/metrics").1.contains(none_closed), "as many fit as in etcd");

    for _ in 0..FILES {
        leaked.push(watch(server.port).await);
    }
    server.writes(r#""caller-name":"127.0.0.2","its-connections""#).await;
    assert!(!http(server.port, "GET", "/metrics").1.contains(none_closed));
    assert_eq!(http(server.port, "GET", "/health").0, 200);
    put(&mut server.kv().await, "w", vec![]).await.expect("a new client is served");
    assert!(reads(leaked.last_mut().expect("a watch"), DATA, 1), "the newest watch gets the event");
    let range = [frame(HEADERS, END_HEADERS, 1, &head()), frame(DATA, END_STREAM, 1, &GET_A)];
    idle.write_all(&range.concat()).expect("sent");
    assert!(reads(&mut idle, DATA, 1), "the oldest connection is still open");

    // Peers are not kept out, and the member keeps descriptors for its files.
    let _peers = Vec::from_iter((0..15).map(|_| TcpStream::connect(("127.0.0.1", server.port + 1)).expect("a peer")));
    assert_eq!(http(server.port + 1, "GET", "/version").0, 200);
    let open = || std::fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("a process").count();
    until("the reserve", async || (open() <= FILES - 64).then_some(())).await;
    server.stop();
}
