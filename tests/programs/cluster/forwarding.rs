//! Lease renewals at a follower, which asks the leader.

use super::Cluster;
use crate::common::{http, until};
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use testkit::ports::free_ports;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Passes connections on to a port. They end when the task is aborted. Requests for renewals are held back until
/// `held_bytes` of them have arrived; the receiver counts these bytes.
async fn relay(from: u16, to: u16, held_bytes: usize) -> (JoinHandle<()>, watch::Receiver<usize>) {
    let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
    let (counter, renewal_bytes) = watch::channel(0);
    let task = tokio::spawn(async move {
        let mut open = JoinSet::new();
        while let Ok((near, _)) = listener.accept().await {
            open.spawn(relay_connection(near, to, held_bytes, counter.clone()));
        }
    });
    (task, renewal_bytes)
}

async fn relay_connection(
    mut near: TcpStream,
    to: u16,
    held_bytes: usize,
    counter: watch::Sender<usize>,
) -> std::io::Result<()> {
    let mut far = TcpStream::connect(("127.0.0.1", to)).await?;
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    let (mut from_near, mut to_near) = near.split();
    let (mut from_far, mut to_far) = far.split();
    let requests = async {
        let mut chunk = vec![0; 64 << 10];
        while let length @ 1.. = from_near.read(&mut chunk).await? {
            if chunk[..length].starts_with(b"POST /quorate/leases ") {
                counter.send_modify(|bytes| *bytes += length);
                drop(counter.subscribe().wait_for(|bytes| *bytes >= held_bytes).await);
            }
            to_far.write_all(&chunk[..length]).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = requests => ended,
        ended = tokio::io::copy(&mut from_far, &mut to_near) => ended.map(drop),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_overlap_avoid_a_silent_url_and_show_a_blocked_path_in_the_readiness() {
    const RENEWALS: i64 = 600;
    let mut cluster = Cluster::prepare("forwarding", 2, &[]);
    let hidden = free_ports(1);
    // A request for one lease has about 100 bytes. If renewals didn't overlap, the first one would time out.
    let (door, _) = relay(cluster.port(0) + 1, hidden, 300).await;
    cluster.start_with(0, "new", &cluster.names(2), &[&format!("--listen-peer-urls=http://127.0.0.1:{hidden}")]);
    cluster.start(1, "new", &cluster.names(2));
    cluster.serves(0).await;
    cluster.serves(1).await;
    cluster.move_leader(cluster.leader().await, cluster.id(0).await).await.expect("moved");
    let mut leases = cluster.leases(1).await;
    leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 1 }).await.expect("granted");

    let requests = tokio_stream::iter((1..=RENEWALS).map(|id| LeaseKeepAliveRequest { id }));
    let mut responses = leases.lease_keep_alive(requests).await.expect("a stream").into_inner();
    for id in 1..=RENEWALS {
        let response = responses.message().await.expect("no error").expect("a response");
        assert_eq!((response.id, response.ttl), (id, if id == 1 { 600 } else { 0 }));
    }
    assert!(responses.message().await.expect("no error").is_none());

    door.abort();
    let mut waiting = Vec::new();
    let readiness = || http(cluster.port(1), "GET", "/readyz");
    let is_named = |(status, body): &(u16, String)| *status == 503 && body.contains("can't be forwarded to the leader");
    let is_alive = || ["/health", "/livez"].iter().all(|path| http(cluster.port(1), "GET", path).0 == 200);
    // The member commits writes, so a liveness probe must not restart it. Raft may first lose a read with the relay's streams.
    until("the cause in the readiness, before and after the liveness probes pass", async || {
        // The relay's connections end a moment later, so the first renewals may still get through.
        let renewal = tokio_stream::iter([LeaseKeepAliveRequest { id: 1 }]);
        waiting.push(leases.lease_keep_alive(renewal).await.expect("a stream"));
        (is_named(&readiness()) && is_alive() && is_named(&readiness())).then_some(())
    })
    .await;
    let _door = relay(cluster.port(0) + 1, hidden, 0).await;
    until("readiness", async || (readiness().0 == 200).then_some(())).await;

    // The first of the leader's URLs passes everything but renewals.
    let silent = free_ports(1);
    let (_silent_door, held_bytes) = relay(silent, hidden, usize::MAX).await;
    let urls = [&format!("http://127.0.0.1:{silent}")[..], &format!("http://localhost:{hidden}")];
    cluster.update(1, cluster.id(0).await, &urls).await.expect("updated");
    for _ in 0..10 {
        let renewal = tokio_stream::iter([LeaseKeepAliveRequest { id: 1 }]);
        let mut responses = leases.lease_keep_alive(renewal).await.expect("a stream").into_inner();
        assert_eq!(responses.message().await.expect("no error").expect("a response").ttl, 600);
    }
    let held_bytes = *held_bytes.borrow();
    assert!(held_bytes < 500, "the URL that answers is not remembered: the silent one got {held_bytes} bytes");
}
