//! If a member receives a snapshot too slowly, the sender cancels it, so that the pages can be reused, and sends a
//! newer one.
//!
//! The sender runs in the process of this test, since its timeout cannot be configured. The receiver is the program.

use crate::common::{Server, http, put, until};
use client::rpc::etcdserverpb::cluster_client::ClusterClient;
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use config::{Config, Loaded, LogFormat, LogLevel, NoFiles};
use member::snapshots::SnapshotTimeout;
use proto::etcdserverpb::*;
use runtime::exit::Signal;
use serve::{Ended, serve_with};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use telemetry::logging::{self, Sinks};
use testkit::TempDir;
use testkit::ports::free_ports;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Channel;

/// More than fits into the buffers of the connection.
const VALUES: usize = 24;
const VALUE_BYTES: usize = 1 << 20;
/// Much less than the slow transfer takes, and much more than the fast one.
const TIMEOUT: SnapshotTimeout = SnapshotTimeout { base: Duration::from_secs(8), bytes_per_second_min: u64::MAX };
/// The slow transfer forwards a part of this size at a time, with a pause after each. Short messages are not delayed.
const PART: usize = 8 << 10;
const PAUSE: Duration = Duration::from_millis(10);
const UNDELAYED: usize = 256 << 10;

/// Forwards connections to `target`, slowly while `slow` is set.
pub async fn forward(listener: TcpListener, target: String, slow: Arc<AtomicBool>) {
    while let Ok((near, _)) = listener.accept().await {
        let (target, slow) = (target.clone(), slow.clone());
        tokio::spawn(async move {
            let Ok(far) = TcpStream::connect(target).await else { return };
            let ((mut near_read, mut near_write), (mut far_read, mut far_write)) =
                (near.into_split(), far.into_split());
            let there = async {
                let (mut part, mut carried) = (vec![0; PART], 0);
                while let Ok(length @ 1..) = near_read.read(&mut part).await {
                    if far_write.write_all(&part[..length]).await.is_err() {
                        return;
                    }
                    carried += length;
                    if carried > UNDELAYED && slow.load(Ordering::Relaxed) {
                        tokio::time::sleep(PAUSE).await;
                    }
                }
            };
            // If either direction ends, both do.
            tokio::select! {
                () = there => {}
                _ = copy(&mut far_read, &mut near_write) => {}
            }
        });
    }
}

fn sender(data: &Path, port: u16) -> Config {
    let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{}", port + 1));
    let words = [
        "--name=m0".to_owned(),
        format!("--data-dir={}", data.display()),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=m0={peer}"),
        // A new member needs a snapshot, since the log keeps too few entries.
        "--snapshot-count=4".to_owned(),
        "--snapshot-catchup-entries=4".to_owned(),
    ];
    match config::load(&words, &[], &mut NoFiles).1 {
        Ok(Loaded::Run(config, _)) => *config,
        other => panic!("{other:?}"),
    }
}

pub async fn connected(port: u16) -> Channel {
    until("a member that answers", async || {
        let channel = Channel::from_shared(format!("http://127.0.0.1:{port}")).expect("a URL").connect().await.ok()?;
        KvClient::new(channel.clone()).range(all("probe", false)).await.is_ok().then_some(channel)
    })
    .await
}

fn all(key: &str, serializable: bool) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), serializable, ..Default::default() }
}

pub async fn hash(channel: &Channel, revision: i64) -> u32 {
    let hash = MaintenanceClient::new(channel.clone()).hash_kv(HashKvRequest { revision }).await;
    hash.expect("a hash").into_inner().hash
}

/// The sender's metric for this receiver; 0 if it does not exist yet.
pub fn figure(port: u16, name: &str, receiver: u64) -> u64 {
    let page = http(port, "GET", "/metrics").1;
    let series = format!("{name}{{To=\"{receiver:x}\"}} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&series));
    value.map_or(0, |value| value.parse().expect("a whole number"))
}

/// A server takes over the log, the panic hook and the signals of its process, so it can't run beside other tests.
#[test]
fn a_slow_snapshot_is_cancelled_and_a_newer_one_arrives() {
    let mut alone = testkit::process::command(std::env::current_exe().expect("this program"));
    let done = alone.args(["--exact", "snapshot_timeout::sender_and_receiver", "--ignored"]).output().expect("it runs");
    let (out, err) = (String::from_utf8_lossy(&done.stdout), String::from_utf8_lossy(&done.stderr));
    assert!(done.status.success() && out.contains("1 passed"), "{out}{err}");
}

#[tokio::test]
#[ignore = "the test above runs it in a process of its own"]
async fn sender_and_receiver() {
    let scratch = TempDir::new("timeout");
    let log = scratch.path().join("m0.log");
    let outputs = [log.to_string_lossy().into_owned()];
    logging::init(Sinks::open(&outputs, None).expect("a log"), LogLevel::Info, LogFormat::Json);
    let port = free_ports(2);
    let config = sender(&scratch.path().join("m0.etcd"), port);
    let sending = std::thread::spawn(move || serve_with(&config, TIMEOUT).map_err(|why| why.to_string()));
    let channel = connected(port).await;
    let mut kv = KvClient::new(channel.clone());
    // Random, so that the snapshot does not compress.
    let mut random = testkit::Rng(1);
    for number in 0..VALUES {
        let value = (0..VALUE_BYTES / 8).flat_map(|_| random.next_u64().to_le_bytes()).collect();
        put(&mut kv, &format!("large/{number}"), value).await.expect("put");
    }

    let (slow, own) = (Arc::new(AtomicBool::new(true)), free_ports(2));
    let listener = TcpListener::bind(("127.0.0.1", free_ports(2))).await.expect("a port");
    let advertised = format!("http://{}", listener.local_addr().expect("an address"));
    tokio::spawn(forward(listener, format!("127.0.0.1:{}", own + 1), slow.clone()));
    let add = MemberAddRequest { peer_urls: vec![advertised.clone()], is_learner: true };
    let added = ClusterClient::new(channel.clone()).member_add(add).await.expect("added").into_inner();
    let receiver_id = added.member.expect("the member").id;
    let cluster = format!("m0=http://127.0.0.1:{},m1={advertised}", port + 1);
    let data = scratch.path().join("m1.etcd");
    let flags = ["--name", "m1", "--initial-cluster", &cluster, "--initial-cluster-state", "existing"];
    let receiver =
        Server::spawn_member(&data, own, &[&flags[..], &["--initial-advertise-peer-urls", &advertised]].concat());

    // Written during the first transfer, and more than the log keeps.
    let count = |name| figure(port, name, receiver_id);
    until("a database on its way", async || (count("etcd_network_snapshot_send_inflights_total") == 1).then_some(()))
        .await;
    let mut revision = 0;
    for number in 0..20 {
        let done = put(&mut kv, &format!("newer/{number}"), b"v".to_vec()).await.expect("put");
        revision = done.header.expect("a header").revision;
    }
    until("the end of its time", async || (count("etcd_network_snapshot_send_failures") > 0).then_some(())).await;
    assert_eq!(count("etcd_network_snapshot_send_success"), 0);
    slow.store(false, Ordering::Relaxed);
    receiver.writes("\"failed to receive database snapshot\"").await;
    until("the newer database has arrived", async || {
        let mut kv = receiver.kv().await;
        let answer = kv.range(all("newer/19", true)).await.ok()?.into_inner();
        (answer.kvs.len() == 1).then_some(())
    })
    .await;
    assert_eq!(count("etcd_network_snapshot_send_success"), 1);
    let promote = MemberPromoteRequest { id: receiver_id };
    until("the receiver is a voter", async || ClusterClient::new(channel.clone()).member_promote(promote).await.ok())
        .await;
    until("the receiver knows that it is one", async || receiver.kv().await.range(all("probe", false)).await.ok())
        .await;
    assert_eq!(hash(&channel, revision).await, hash(&receiver.channel().await, revision).await);
    let text = std::fs::read_to_string(&log).expect("the log");
    let given_up =
        |line: &&str| line.contains("failed to send database snapshot") && line.contains("the receiver took too long");
    assert_eq!(text.lines().filter(given_up).count() as u64, count("etcd_network_snapshot_send_failures"), "{text}");
    let snap = std::fs::read_dir(data.join("member/snap")).expect("a folder");
    let names: Vec<String> = snap.map(|entry| entry.expect("a name").file_name().to_string_lossy().into()).collect();
    assert!(names.iter().all(|name| !name.starts_with("tmp")), "what was given up is gone: {names:?}");
    until("nothing is held any more", async || {
        http(port, "GET", "/metrics").1.contains("quorate_mvcc_oldest_view_age_seconds 0\n").then_some(())
    })
    .await;

    receiver.stop();
    let own = std::process::id().to_string();
    assert!(Command::new("kill").args(["-TERM", &own]).status().expect("kill runs").success());
    let ended = tokio::task::spawn_blocking(|| sending.join()).await.expect("joined").expect("no panic");
    assert_eq!(ended, Ok(Ended::By(Signal::Terminate)));
}
