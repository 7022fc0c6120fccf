//! What a browser sends for a web page of another site, at every HTTP listener.

use crate::common::{Server, etcdctl, until};
use std::net::TcpStream;
use testkit::TempDir;
use testkit::http::Exchange;
use testkit::ports::free_ports;

const CROSS_SITE: &str = "Host: 127.0.0.1\r\nOrigin: https://other.example\r\nContent-Type: text/plain\r\n";
const IMAGE: &str = "Host: 127.0.0.1\r\nSec-Fetch-Site: cross-site\r\nSec-Fetch-Dest: image\r\n";
const REBOUND_WRITE: &str = "Host: other.example:1\r\nOrigin: http://other.example:1\r\n";
const REBOUND_READ: &str = "Host: other.example:1\r\nAccept-Language: en\r\n";
const PERSON: &str = "Host: localhost:1\r\nAccept-Language: en\r\nSec-Fetch-Site: none\r\n";
const PROGRAM: &str = "Host: other.example:1\r\n";

/// Returns the status, the origin that may see the response, and the body.
fn send(port: u16, target: &str, headers: &str, body: &str) -> (u16, Option<String>, String) {
    let mut exchange = Exchange::connect(&format!("127.0.0.1:{port}")).unwrap();
    let request = format!("{target} HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len());
    exchange.send(request.as_bytes()).unwrap();
    let status = exchange.head().unwrap();
    let allowed = exchange.header("access-control-allow-origin").map(str::to_owned);
    (status, allowed, String::from_utf8_lossy(&exchange.rest().unwrap()).into_owned())
}

fn assert_only_pages_are_refused(port: u16, target: &str) {
    for headers in [CROSS_SITE, IMAGE, REBOUND_WRITE, REBOUND_READ] {
        let (status, allowed, text) = send(port, target, headers, "");
        assert_eq!((status, allowed), (403, None), "{target} {headers}");
        assert!(text.contains("--cors"), "{text}");
    }
    for headers in [PERSON, PROGRAM] {
        let (status, allowed, text) = send(port, target, headers, "");
        assert_eq!((status, allowed), (200, None), "{target} {headers} {text}");
    }
}

/// Starts a process that is not a member, and waits until it listens at `port`.
async fn start(scratch: &TempDir, port: u16, words: &str) -> testkit::server::Server {
    let mut command = testkit::process::command(env!("CARGO_BIN_EXE_etcd"));
    command.current_dir(scratch.path()).args(words.split(' '));
    let process = testkit::server::Server::spawn(&mut command, &scratch.path().join(format!("{port}.log"))).unwrap();
    until("the listener", async || TcpStream::connect(("127.0.0.1", port)).ok()).await;
    process
}

#[tokio::test]
async fn a_member_refuses_them_on_every_port() {
    let (scratch, metrics) = (TempDir::new("pages"), free_ports(1));
    let flags = ["--enable-v2", "--enable-pprof", &format!("--listen-metrics-urls=http://127.0.0.1:{metrics}")];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    for path in ["/v2/keys/", "/debug/vars", "/debug/pprof/", "/metrics"] {
        assert_only_pages_are_refused(server.port, &format!("GET {path}"));
    }
    assert_only_pages_are_refused(metrics, "GET /metrics");
    assert_only_pages_are_refused(server.port + 1, "GET /members");

    etcdctl(server.port, &["put", "a", "kept"]).unwrap();
    let socket = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";
    for headers in [CROSS_SITE, REBOUND_WRITE] {
        assert_eq!(send(server.port, "POST /v3/kv/deleterange", headers, r#"{"key":"YQ=="}"#).0, 403);
        assert_eq!(send(server.port, "GET /v3/watch", &format!("{headers}{socket}"), "").0, 403);
    }
    assert_eq!(etcdctl(server.port, &["get", "a"]).unwrap(), "a\nkept\n");
}

#[tokio::test]
async fn the_flag_lets_a_page_in_but_not_at_the_peer_port() {
    for (cors, allowed) in [("--cors=https://other.example:443", "https://other.example"), ("--cors=*", "*")] {
        let scratch = TempDir::new("pages-allowed");
        let server = Server::start(&scratch.path().join("m1.etcd"), &[cors]).await;
        let (status, origin, _) = send(server.port, "POST /v3/kv/put", CROSS_SITE, r#"{"key":"YQ=="}"#);
        assert_eq!((status, origin.as_deref()), (200, Some(allowed)));
        assert_eq!(send(server.port + 1, "GET /members", CROSS_SITE, "").0, 403);
    }
}

#[tokio::test]
async fn proxies_and_the_discovery_service_refuse_them() {
    let scratch = TempDir::new("pages-proxies");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--enable-v2"]).await;
    let (url, port) = (server.url(), free_ports(4));

    let _grpc =
        start(&scratch, port, &format!("grpc-proxy start --endpoints={url} --listen-addr=127.0.0.1:{port}")).await;
    assert_only_pages_are_refused(port, "GET /metrics");
    let as_grpc = format!("{REBOUND_WRITE}Content-Type: application/grpc\r\n");
    assert_eq!(send(port, "POST /etcdserverpb.KV/Put", &as_grpc, "\0\0\0\0\x03\n\x01a").0, 403);

    let port = port + 1;
    let _discovery =
        start(&scratch, port, &format!("discovery start --endpoints={url} --listen-addr=127.0.0.1:{port}")).await;
    assert_only_pages_are_refused(port, "GET /new");

    let v2_proxy = |port: u16| {
        let cluster = format!("--initial-cluster=m1=http://127.0.0.1:{}", server.port + 1);
        format!("--proxy=on --data-dir={port} --listen-client-urls=http://127.0.0.1:{port} {cluster}")
    };
    let _closed = start(&scratch, port + 1, &v2_proxy(port + 1)).await;
    assert_only_pages_are_refused(port + 1, "GET /v2/keys/");
    // The member behind it has no such flag.
    let _open = start(&scratch, port + 2, &(v2_proxy(port + 2) + " --cors=https://other.example:443")).await;
    let (status, origin, _) = send(port + 2, "PUT /v2/keys/a?value=1", CROSS_SITE, "");
    assert_eq!((status, origin.as_deref()), (201, Some("https://other.example")));
}

#[tokio::test]
async fn a_member_that_waits_to_join_refuses_them() {
    let (scratch, port) = (TempDir::new("pages-waiting"), free_ports(3));
    let [client, peer, absent] = [0, 1, 2].map(|offset| format!("http://127.0.0.1:{}", port + offset));
    let urls = format!("--listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={peer}");
    let words = format!("--name=m1 {urls} --initial-advertise-peer-urls={peer} --join={absent}");
    let member = start(&scratch, port, &words).await;
    until("the first attempt", async || member.log().contains("waiting to join").then_some(())).await;
    assert_only_pages_are_refused(port, "GET /quorate/join");
    assert_eq!(send(port + 1, "GET /members", CROSS_SITE, "").0, 403);
}
