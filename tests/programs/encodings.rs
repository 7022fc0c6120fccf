//! Unusual clients: with compressed messages, and with other content types.

use crate::common::Server;
use crate::proxies::Proxy;
use crate::wire::{
    DATA, END_HEADERS, END_STREAM, HEADERS, connect_to, frame, head_as, head_of, message, next_frame, reads,
};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use prost::Message;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, MemberListRequest, MemberListResponse, RangeRequest, RangeResponse,
    RangeStreamResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use testkit::TempDir;

/// A compressed message with its prefix.
fn packed(plain: &impl Message) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(&plain.encode_to_vec()).expect("packed");
    let bytes = packed.finish().expect("packed");
    [&[1], &(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()
}

/// Sends one compressed message and reads one.
fn ask<M: Message + Default>(connection: &mut TcpStream, stream: u32, path: &str, request: &impl Message) -> M {
    let head = head_of(path, &[("grpc-encoding", "gzip")]);
    connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
    connection.write_all(&frame(DATA, 0, stream, &packed(request))).expect("sent");
    if !path.ends_with("Watch") {
        connection.write_all(&frame(DATA, END_STREAM, stream, &[])).expect("sent");
    }
    let mut answer = Vec::new();
    loop {
        let (kind, id, payload) = next_frame(connection).expect("a frame in time");
        if (kind, id) == (DATA, stream) {
            answer.extend(payload);
        }
        if let Some(([flag, length @ ..], rest)) = answer.split_first_chunk::<5>()
            && rest.len() == u32::from_be_bytes(*length) as usize
        {
            assert_eq!(*flag, 1, "{path} is answered as it is asked");
            let mut plain = Vec::new();
            GzDecoder::new(rest).read_to_end(&mut plain).expect("unpacked");
            return M::decode(&plain[..]).expect("a message");
        }
    }
}

#[tokio::test]
async fn compressed_requests_are_supported() {
    let scratch = TempDir::new("gzip");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    crate::common::put(&mut server.kv().await, "a", vec![7; 100_000]).await.expect("put");
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    for port in [server.port, proxy.port] {
        let mut connection = connect_to(port);
        connection.set_read_timeout(Some(Duration::from_mins(1))).expect("set");
        let range = RangeRequest { key: "a".into(), ..Default::default() };
        let found: RangeResponse = ask(&mut connection, 1, "/etcdserverpb.KV/Range", &range);
        assert_eq!((found.count, found.kvs[0].value.len()), (1, 100_000));
        let found: RangeStreamResponse = ask(&mut connection, 3, "/etcdserverpb.KV/RangeStream", &range);
        assert_eq!(found.range_response.map(|found| found.count), Some(1));
        let renewal = LeaseKeepAliveRequest { id: 5 };
        let renewed: LeaseKeepAliveResponse = ask(&mut connection, 5, "/etcdserverpb.Lease/LeaseKeepAlive", &renewal);
        assert_eq!(renewed.id, 5);
        let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let created: WatchResponse = ask(&mut connection, 7, "/etcdserverpb.Watch/Watch", &create);
        assert!(created.created);
        let list = MemberListRequest { linearizable: false };
        let list: MemberListResponse = ask(&mut connection, 9, "/etcdserverpb.Cluster/MemberList", &list);
        assert_eq!(list.members.len(), 1);
    }
    server.stop();
}

#[tokio::test]
async fn the_content_type_may_have_a_suffix() {
    let scratch = TempDir::new("named");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut connection = connect_to(server.port);
    connection.set_read_timeout(Some(Duration::from_mins(1))).expect("set");
    let range = message(&RangeRequest { key: "a".into(), ..Default::default() });
    let kinds = ["application/grpc+proto", "application/grpc;charset=utf-8", "application/grpc+json"];
    for (kind, stream) in kinds.into_iter().zip((1..).step_by(2)) {
        let head = head_as(kind, "/etcdserverpb.KV/Range", &[("grpc-encoding", "")]);
        connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
        connection.write_all(&frame(DATA, END_STREAM, stream, &range)).expect("sent");
        assert!(reads(&mut connection, DATA, stream), "{kind}");
    }
    server.stop();
}

#[tokio::test]
async fn a_streamed_range_can_be_sorted() {
    let scratch = TempDir::new("sorted");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut kv = server.kv().await;
    for key in (0..30).rev() {
        crate::common::put(&mut kv, &format!("k{key:02}"), vec![7; 10]).await.expect("put");
    }
    let by = |sort_order, sort_target| RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        sort_order,
        sort_target,
        ..Default::default()
    };
    // By the revision of the last change.
    let (none, ascending, modified) = (0, 1, 3);
    let whole = kv.range(by(none, modified)).await.expect("an answer").into_inner();
    assert!(whole.kvs.len() == 30 && whole.kvs.is_sorted_by_key(|kv| kv.mod_revision));
    let mut parts = kv.range_stream(by(none, modified)).await.expect("accepted").into_inner();
    let part = parts.message().await.expect("no error").and_then(|part| part.range_response);
    assert_eq!(part, Some(whole));
    assert!(parts.message().await.expect("no error").is_none());
    let refused = kv.range_stream(by(ascending, modified)).await.expect_err("an order that is asked for");
    assert_eq!(refused.message(), "RangeStream does not support custom sort orders");
    server.stop();
}
