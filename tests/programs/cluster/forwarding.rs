//! Lease renewals at a follower, which asks the leader.

use super::Cluster;
use crate::common::{http, until};
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use testkit::TempDir;
use testkit::ports::free_ports;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// Passes connections on to a port, and counts them. They end when the task is aborted.
async fn relay(from: u16, to: u16, connections: Arc<AtomicUsize>) -> JoinHandle<()> {
    let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
    tokio::spawn(async move {
        let mut open = JoinSet::new();
        while let Ok((mut near, _)) = listener.accept().await {
            connections.fetch_add(1, SeqCst);
            open.spawn(async move {
                let mut far = TcpStream::connect(("127.0.0.1", to)).await?;
                near.set_nodelay(true).and(far.set_nodelay(true))?;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_overlap_on_few_connections_and_a_blocked_path_fails_the_health_check() {
    const RENEWALS: i64 = 600;
    let (ports, hidden, connections) = (vec![free_ports(2), free_ports(2)], free_ports(1), Arc::default());
    let door = relay(ports[0] + 1, hidden, Arc::clone(&connections)).await;
    let scratch = TempDir::new("cluster-forwarding");
    let mut cluster = Cluster { scratch, flags: Vec::new(), ports, servers: vec![None, None] };
    cluster.start_with(0, "new", &cluster.names(2), &[&format!("--listen-peer-urls=http://127.0.0.1:{hidden}")]);
    cluster.start(1, "new", &cluster.names(2));
    cluster.serves(0).await;
    cluster.serves(1).await;
    cluster.move_leader(cluster.leader().await, cluster.id(0).await).await.expect("moved");
    let mut leases = cluster.leases(1).await;
    leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 1 }).await.expect("granted");

    let before = connections.load(SeqCst);
    let requests = tokio_stream::iter((1..=RENEWALS).map(|id| LeaseKeepAliveRequest { id }));
    let mut responses = leases.lease_keep_alive(requests).await.expect("a stream").into_inner();
    for id in 1..=RENEWALS {
        let response = responses.message().await.expect("no error").expect("a response");
        assert_eq!((response.id, response.ttl), (id, if id == 1 { 600 } else { 0 }));
    }
    assert!(responses.message().await.expect("no error").is_none());
    let opened = connections.load(SeqCst) - before;
    assert!(opened >= 8, "one renewal at a time needs one connection, and these took {opened}");

    door.abort();
    let renewal = tokio_stream::iter([LeaseKeepAliveRequest { id: 1 }]);
    let _waiting = leases.lease_keep_alive(renewal).await.expect("a stream");
    let health = || http(cluster.ports[1], "GET", "/health");
    let is_named = |(status, body): &(u16, String)| *status == 503 && body.contains("can't be forwarded to the leader");
    until("the cause in the health check", async || Some(health()).filter(is_named)).await;
    let _door = relay(cluster.ports[0] + 1, hidden, connections).await;
    until("health", async || (health().0 == 200).then_some(())).await;
}
