//! The memory budget, fair shares, and the limits under `/quorate/limits/`.

mod connections;
mod holdings;
mod limits;
mod memory;

use crate::auth::{Caller, add, enable, login};
use crate::common::{Server, http, until};
use crate::wire::{DATA, END_HEADERS, END_STREAM, HEADERS, NO_WINDOW, connect_with, frame, head_of, message};
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::kv_client::KvClient;
use futures_util::future::try_join_all;
use proto::authpb::permission::Type;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;
use std::io::Write;
use std::net::TcpStream;
use testkit::TempDir;
use tonic::Status;
use tonic::transport::Channel;

const TOO_MANY: &str = "etcdserver: too many requests";

/// A client with the token of a user, or without one.
#[derive(Clone)]
struct User {
    kv: KvClient<Channel>,
    caller: Caller,
}

impl User {
    async fn of(server: &Server, caller: Caller) -> User {
        User { kv: server.kv().await, caller }
    }

    async fn put(&self, key: &str, value: &str) -> Result<(), Status> {
        self.kv.clone().put(self.caller.ask(put_request(key, value))).await.map(drop)
    }

    async fn range(&self, key: &str, range_end: &str) -> Result<RangeResponse, Status> {
        self.kv.clone().range(self.caller.ask(range_request(key, range_end))).await.map(tonic::Response::into_inner)
    }

    async fn delete(&self, key: &str, range_end: &str) -> Result<i64, Status> {
        let deleted = self.kv.clone().delete_range(self.caller.ask(delete_request(key, range_end))).await?;
        Ok(deleted.into_inner().deleted)
    }

    async fn txn(&self, ops: impl IntoIterator<Item = Request>) -> Result<TxnResponse, Status> {
        self.kv.clone().txn(self.caller.ask(txn_request(ops))).await.map(tonic::Response::into_inner)
    }

    async fn limit(&self, name: &str, value: &str) {
        self.put(&format!("/quorate/limits/{name}"), value).await.expect("a valid limit");
    }

    /// Sends a call this many times on a connection that reads no response.
    fn stall(&self, server: &Server, method: &str, request: &impl prost::Message, calls: u32) -> TcpStream {
        let mut connection = connect_with(server.port, &NO_WINDOW);
        let token: Vec<_> = self.caller.0.iter().map(|token| ("token", token.as_str())).collect();
        let head = head_of(&format!("/etcdserverpb.KV/{method}"), &token);
        for stream in (1..2 * calls).step_by(2) {
            connection.write_all(&frame(HEADERS, END_HEADERS, stream, &head)).expect("sent");
            connection.write_all(&frame(DATA, END_STREAM, stream, &message(request))).expect("sent");
        }
        connection
    }
}

fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..Default::default() }
}

fn range_request(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), range_end: range_end.to_owned().into(), ..Default::default() }
}

fn delete_request(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.to_owned().into(), range_end: range_end.to_owned().into(), prev_kv: false }
}

fn txn_request(ops: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = ops.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..Default::default() }
}

/// Turns authentication on. Returns root, ann, who may access all keys, and bob, who may access those from `b` to `l`.
async fn users(server: &Server) -> [User; 3] {
    let (root, mut auth) = (enable(server).await, AuthClient::new(server.channel().await));
    add(&mut auth, &root, "ann", Type::Readwrite, ("\0", "\0")).await;
    add(&mut auth, &root, "bob", Type::Readwrite, ("b", "l")).await;
    let user =
        async |name: &str| User::of(server, login(server, name, &format!("{name}-pw")).await.expect("a login")).await;
    [User::of(server, root).await, user("ann").await, user("bob").await]
}

async fn start(name: &str, flags: &[&str]) -> (Server, TempDir) {
    let scratch = TempDir::new(&format!("overload-{name}"));
    (Server::start(&scratch.path().join("m1.etcd"), &[&["--bcrypt-cost=4"], flags].concat()).await, scratch)
}

/// The value of `quorate_overload_NAME`.
fn metric(server: &Server, name: &str) -> f64 {
    let (page, series) = (http(server.port, "GET", "/metrics").1, format!("quorate_overload_{name} "));
    page.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).expect(&series)
}

async fn metric_becomes(server: &Server, name: &str, is_wanted: impl Fn(f64) -> bool) {
    until(name, async || is_wanted(metric(server, name)).then_some(())).await;
}

#[track_caller]
fn text_of<T: std::fmt::Debug>(outcome: Result<T, Status>) -> String {
    outcome.expect_err("a refusal").message().to_owned()
}

#[tokio::test]
async fn only_a_caller_that_is_not_alone_waits_for_its_share() {
    let (server, _scratch) = start("share", &["--fair-share-requests=4"]).await;
    let [_, ann, bob] = users(&server).await;
    let flood = async |user: &User| try_join_all((0..20).map(|_| user.put("k", "v"))).await.expect("all succeed");
    flood(&ann).await;
    assert_eq!(metric(&server, "share_waits_total"), 0.0);
    let mut puts = 20;
    until("a wait", async || {
        tokio::join!(flood(&ann), flood(&bob));
        puts += 40;
        (metric(&server, "share_waits_total") > 0.0).then_some(())
    })
    .await;
    assert_eq!(ann.range("k", "").await.expect("a range").kvs[0].version, puts);
    assert_eq!(metric(&server, "waiting_requests"), 0.0);
    server.stop();
}
