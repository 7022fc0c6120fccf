//! Calls that wait for a lock hold streams, of which a member may allow only a few on a connection.

use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use futures_util::future::join_all;
use proto::etcdserverpb::{LeaseGrantRequest, RangeRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use testkit::TempDir;
use testkit::ports::free_ports;

use super::Proxy;
use crate::common::{Server, until};

const WAITERS: i64 = 40;

#[tokio::test]
async fn more_waiters_than_a_connection_has_streams_get_a_lock_in_turn() {
    let scratch = TempDir::new("proxy-waiters");
    let mut server = Server::spawn_member(&scratch.path().join("m"), free_ports(2), &["--max-concurrent-streams=16"]);
    server.ready().await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let channel = proxy.channel().await;
    let is_first = std::cell::Cell::new(true);
    let hold = async |lease: i64| {
        let grant = LeaseGrantRequest { ttl: 600, id: lease };
        LeaseClient::new(server.channel().await).lease_grant(grant).await.expect("a lease");
        let mut locks = LockClient::new(channel.clone());
        let key = locks.lock(LockRequest { name: "l".into(), lease }).await.expect("the lock").into_inner().key;
        let queue = RangeRequest { key: "l/".into(), range_end: "l0".into(), ..Default::default() };
        let count = async || server.kv().await.range(queue.clone()).await.expect("the queue").into_inner().count;
        if is_first.replace(false) {
            until("all waiters", async || (count().await == WAITERS).then_some(())).await;
        }
        locks.unlock(UnlockRequest { key }).await.expect("a release");
    };
    join_all((1..=WAITERS).map(&hold)).await;
}
