//! Clusters with etcd as leader, and a minimal follower behind a transport. The variables `QUORATE_ETCD_3_4` and
//! `QUORATE_ETCD_3_5` contain the paths of the programs. For 3.4, `/usr/bin/etcd` is the default.

use std::assert_matches;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use peer::{CallError, Dialing, HashKvError, LeaseError, PeerClient, PromoteError, SnapshotSource};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, LeaseTimeToLiveRequest, PutRequest, RequestHeader};
use proto::raftpb::{Entry, Message, MessageType};
use sha1::{Digest, Sha1};
use state::Version;

use super::test_peer::*;

const TIMEOUT: Duration = Duration::from_secs(10);
const TOKEN: &str = "peer-test";

fn first_eight_bytes(digest: Sha1) -> u64 {
    let digest = digest.finalize();
    digest[..8].iter().fold(0, |id, byte| id << 8 | u64::from(*byte))
}

fn member_id(url: &str) -> u64 {
    first_eight_bytes(Sha1::new().chain_update(url).chain_update(TOKEN))
}

fn cluster_id(mut members: Vec<u64>) -> u64 {
    members.sort_unstable();
    first_eight_bytes(members.iter().fold(Sha1::new(), |digest, id| digest.chain_update(id.to_be_bytes())))
}

/// A running etcd, which is killed when this is dropped.
struct EtcdProcess {
    child: Child,
    client: String,
    dir: tempfile::TempDir,
}

impl Drop for EtcdProcess {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.child.kill();
        let _status = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            println!("{}", lines[lines.len().saturating_sub(30)..].join("\n"));
        }
    }
}

impl EtcdProcess {
    /// Starts the member `name` of a cluster with these names and URLs.
    fn start(binary: &Path, name: &str, cluster: &[(&str, &str)], more: &[&str]) -> EtcdProcess {
        let dir = tempfile::tempdir().unwrap();
        let (held, client) = listen();
        drop(held);
        let log = std::fs::File::create(dir.path().join("log")).unwrap();
        let peer_url = cluster.iter().find(|(other, _)| *other == name).unwrap().1;
        let initial: Vec<String> = cluster.iter().map(|(name, url)| format!("{name}={url}")).collect();
        let child = testkit::process::command(binary)
            .args(["--name", name, "--data-dir"])
            .arg(dir.path().join("data"))
            .args(["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url])
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--initial-cluster", &initial.join(",")])
            .args(["--initial-cluster-token", TOKEN, "--initial-cluster-state", "new"])
            .args(more)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        EtcdProcess { child, client, dir }
    }

    /// Sends a request to the JSON gateway, and repeats it until the member has joined the cluster and responds.
    fn post(&self, path: &str, json: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            match self.try_post(path, json) {
                Ok(response) if response.starts_with("HTTP/1.1 200") => return response,
                other if Instant::now() > deadline => panic!("{path} {json}: {other:?}"),
                _ => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }

    fn try_post(&self, path: &str, json: &str) -> std::io::Result<String> {
        let mut stream = TcpStream::connect(self.client.strip_prefix("http://").unwrap())?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        write!(
            stream,
            "POST {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{json}",
            json.len()
        )?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }
}

/// Grants all votes and accepts all entries. If `empty`, it rejects entries until it has received a snapshot.
fn run_follower(peer: &TestPeer, mut empty: bool, stop: &AtomicBool) {
    let mut next = 0;
    while !stop.load(Ordering::Relaxed) {
        let new = peer.host.inspect(|recorded| recorded.messages[next..].to_vec());
        next += new.len();
        for message in &new {
            empty &= message.msg_type != MessageType::MsgSnap as i32;
            peer.transport.send(Vec::from_iter(response(message, empty)));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
}

fn response(message: &Message, empty: bool) -> Option<Message> {
    let to = Message { to: message.from, from: message.to, term: message.term, ..Message::default() };
    Some(match MessageType::try_from(message.msg_type).unwrap() {
        MessageType::MsgPreVote => Message { msg_type: MessageType::MsgPreVoteResp.into(), ..to },
        MessageType::MsgVote => Message { msg_type: MessageType::MsgVoteResp.into(), ..to },
        MessageType::MsgHeartbeat => {
            Message { msg_type: MessageType::MsgHeartbeatResp.into(), context: message.context.clone(), ..to }
        }
        MessageType::MsgApp if empty => {
            Message { msg_type: MessageType::MsgAppResp.into(), index: message.index, reject: true, ..to }
        }
        MessageType::MsgSnap => {
            Message { msg_type: MessageType::MsgAppResp.into(), index: snapshot_index(message), ..to }
        }
        MessageType::MsgApp => {
            let index = message.index + message.entries.len() as u64;
            Message { msg_type: MessageType::MsgAppResp.into(), index, ..to }
        }
        _ => return None,
    })
}

fn snapshot_index(message: &Message) -> u64 {
    message.snapshot.clone().unwrap_or_default().metadata.unwrap_or_default().index
}

/// A put request, forwarded to the leader.
fn proposal(from: u64, to: u64) -> Message {
    let put = PutRequest { key: Bytes::from_static(b"ours"), value: Bytes::from_static(b"1"), ..Default::default() };
    let header = Some(RequestHeader { id: 4711, ..Default::default() });
    let data = InternalRaftRequest { header, put: Some(put), ..Default::default() }.encode_to_vec();
    let entries = vec![Entry { data: data.into(), ..Entry::default() }];
    Message { msg_type: MessageType::MsgProp.into(), from, to, entries, ..Message::default() }
}

/// Exchanges messages with a leader. It sends a put, accepts another one from this member, and then removes this
/// member.
fn exchange_messages_with(binary: &Path, version: Version) {
    let (held, etcd_url) = listen();
    let (listener, url) = listen();
    let (id, etcd_id) = (member_id(&url), member_id(&etcd_url));
    let peer = Arc::new(TestPeer::start_on(listener, url.clone(), id, cluster_id(vec![id, etcd_id]), |config| {
        config.identity.version = version;
    }));
    drop(held);
    let etcd = EtcdProcess::start(binary, "etcd", &[("etcd", &etcd_url), ("follower", &url)], &[]);
    peer.transport.set_members(&[member(id, &url), member(etcd_id, &etcd_url)]);
    let stop = Arc::new(AtomicBool::new(false));
    let follower = std::thread::spawn({
        let (peer, stop) = (peer.clone(), stop.clone());
        move || run_follower(&peer, false, &stop)
    });
    etcd.post("/v3/kv/put", r#"{"key":"dGhlaXJz","value":"MQ=="}"#);
    let has = |message: &Message, key: &[u8]| {
        message.entries.iter().any(|entry| entry.data.windows(key.len()).any(|window| window == key))
    };
    peer.host.wait("the put", |recorded| recorded.messages.iter().any(|m| has(m, b"theirs")).then_some(()));
    peer.host.wait("link heartbeats", |recorded| (recorded.received_bytes.get(&0)? > &0).then_some(()));
    peer.transport.send(vec![proposal(id, etcd_id)]);
    let index = peer.host.wait("the forwarded put", |recorded| {
        let put = recorded.messages.iter().find(|m| has(m, b"ours"))?;
        put.entries.last().map(|entry| entry.index)
    });
    peer.host.wait("its commit", |recorded| recorded.messages.iter().any(|m| m.commit >= index).then_some(()));
    let response = etcd.post("/v3/kv/range", r#"{"key":"b3Vycw=="}"#);
    assert!(response.contains(r#""value":"MQ==""#), "{response}");
    peer.host.inspect(|recorded| assert_eq!(recorded.activity.get(&etcd_id), Some(&true)));
    assert!(!peer.host.wait("a stream of etcd", |recorded| recorded.shortcuts.get(&etcd_id).copied()));
    let granted = etcd.post("/v3/lease/grant", r#"{"TTL":60,"ID":77}"#);
    assert!(granted.contains(r#""ID":"77""#), "{granted}");
    block_on(check_client(&etcd_url, etcd_id, cluster_id(vec![id, etcd_id]), version));
    let removed = etcd.post("/v3/cluster/member/remove", &format!(r#"{{"ID":"{id}"}}"#));
    assert!(removed.contains("\"members\""), "{removed}");
    peer.host.wait("the removal", |recorded| recorded.removed_self.then_some(()));
    stop.store(true, Ordering::Relaxed);
    follower.join().unwrap();
}

/// Checks the leader's responses to single requests.
async fn check_client(url: &str, leader: u64, cluster: u64, version: Version) {
    let fetcher = PeerClient::new(Dialing::new(Duration::from_secs(1)));
    let fetched = fetcher.members(url, TIMEOUT).await.unwrap();
    assert_eq!((fetched.cluster, fetched.members.len()), (cluster, 2));
    assert_eq!(fetcher.version(url, TIMEOUT).await.unwrap().server.minor_line(), version);
    assert!(!fetcher.downgrade_enabled(url, TIMEOUT).await.unwrap());
    let hash = fetcher.hash_kv(url, cluster, 3, TIMEOUT).await.unwrap();
    assert!(hash.hash != 0 && hash.current_revision == 3, "{hash:?}");
    // 3.4.23 doesn't respond to this request.
    if version >= Version::V3_5 {
        let future = fetcher.hash_kv(url, cluster, 1000, TIMEOUT).await.unwrap_err();
        assert_matches!(future, CallError::Refused(HashKvError::FutureRevision), "{future}");
    }
    // etcd answers a change of members before its raft knows that it was applied, and drops one that follows at once.
    let promote = async |id| match fetcher.promote(url, id, None, TIMEOUT).await.unwrap_err() {
        CallError::Failed(_) | CallError::Refused(PromoteError::TimedOut) => {
            fetcher.promote(url, id, None, TIMEOUT).await.unwrap_err()
        }
        refused @ CallError::Refused(_) => refused,
    };
    assert_matches!(promote(5).await, CallError::Refused(PromoteError::NotFound));
    assert_matches!(promote(leader).await, CallError::Refused(PromoteError::NotLearner));
    assert_eq!(fetcher.lease_renew(url, 77, TIMEOUT).await.unwrap(), 60);
    let unknown = fetcher.lease_renew(url, 78, TIMEOUT).await.unwrap_err();
    assert_matches!(unknown, CallError::Refused(LeaseError::NotFound), "{unknown}");
    // etcd gets these one by one, because it has no route for many leases.
    let mut renewals = tokio::task::JoinSet::new();
    for id in (0..200).map(|number| 77 + number % 2) {
        let (fetcher, url) = (fetcher.clone(), url.to_owned());
        renewals.spawn(async move { (id, fetcher.lease_renew(&url, id, TIMEOUT).await) });
    }
    for (id, renewed) in renewals.join_all().await {
        match (id, renewed) {
            (77, Ok(60)) | (78, Err(CallError::Refused(LeaseError::NotFound))) => {}
            (id, other) => panic!("{id}: {other:?}"),
        }
    }
    let request = |id| LeaseTimeToLiveRequest { id, keys: true };
    let time_to_live = fetcher.lease_time_to_live(url, request(77), TIMEOUT).await.unwrap();
    assert!((time_to_live.granted_ttl, time_to_live.id) == (60, 77) && time_to_live.ttl > 0, "{time_to_live:?}");
    let unknown = fetcher.lease_time_to_live(url, request(78), TIMEOUT).await.unwrap_err();
    assert_matches!(unknown, CallError::Refused(LeaseError::NotFound), "{unknown}");
}

/// The program from the environment variable, or the default.
fn binary(variable: &str, otherwise: Option<&str>) -> Option<std::path::PathBuf> {
    let named = std::env::var_os(variable).map(std::path::PathBuf::from);
    let found = named.or_else(|| otherwise.map(std::path::PathBuf::from)).filter(|path| path.exists());
    if found.is_none() {
        testkit::skip(&format!("the test with real etcd, because {variable} names no binary"));
    }
    found
}

#[test]
fn etcd_3_4_accepts_this_member() {
    if let Some(binary) = binary("QUORATE_ETCD_3_4", Some("/usr/bin/etcd")) {
        exchange_messages_with(&binary, Version::V3_4);
    }
}

#[test]
fn etcd_3_5_accepts_this_member() {
    if let Some(binary) = binary("QUORATE_ETCD_3_5", None) {
        exchange_messages_with(&binary, Version::V3_5);
    }
}

/// Two etcd members write many entries. The third member is a transport that starts empty, so it gets a snapshot.
fn receive_database_from(binary: &Path) {
    const REQUESTS_AHEAD: usize = 5400;
    const CALLERS: usize = 12;
    let ((held_a, url_a), (held_b, url_b), (listener, url)) = (listen(), listen(), listen());
    let cluster = [("a", url_a.as_str()), ("b", url_b.as_str()), ("follower", url.as_str())];
    drop((held_a, held_b));
    let processes = ["a", "b"].map(|name| EtcdProcess::start(binary, name, &cluster, &["--snapshot-count", "50"]));
    std::thread::scope(|scope| {
        for _ in 0..CALLERS {
            scope.spawn(|| {
                (0..REQUESTS_AHEAD / CALLERS).for_each(|_| drop(processes[0].post("/v3/kv/put", r#"{"key":"YQ=="}"#)))
            });
        }
    });
    let ids = cluster.map(|(_, url)| member_id(url));
    let peer = Arc::new(TestPeer::start_on(listener, url.clone(), ids[2], cluster_id(ids.to_vec()), |config| {
        config.identity.version = Version::V3_5;
    }));
    peer.transport.set_members(&[member(ids[0], &url_a), member(ids[1], &url_b), member(ids[2], &url)]);
    let stop = Arc::new(AtomicBool::new(false));
    let follower = std::thread::spawn({
        let (peer, stop) = (peer.clone(), stop.clone());
        move || run_follower(&peer, true, &stop)
    });
    let index = peer.host.wait("the snapshot", |recorded| {
        recorded.messages.iter().find(|m| m.msg_type == MessageType::MsgSnap as i32).map(snapshot_index)
    });
    assert!(index > REQUESTS_AHEAD as u64, "{index}");
    peer.host.inspect(|recorded| {
        let database = recorded.saved.first().unwrap();
        // The database has two meta pages, and its size is a multiple of the page size.
        assert_eq!(&database[16..20], 0xED0C_DAED_u32.to_le_bytes());
        assert_eq!((&database[4096 + 16..4096 + 20], database.len() % 4096), (&database[16..20], 0));
    });
    // The leader continues with the entries after the snapshot.
    processes[0].post("/v3/kv/put", r#"{"key":"dGhlaXJz","value":"MQ=="}"#);
    peer.host.wait("an append after the snapshot", |recorded| {
        recorded.messages.iter().any(|m| !m.entries.is_empty() && m.index >= index).then_some(())
    });
    stop.store(true, Ordering::Relaxed);
    follower.join().unwrap();
    drop(processes);
    send_database_to(binary, &peer, &cluster, &ids);
}

/// Returns the parts of a database in memory.
struct DatabaseParts(std::vec::IntoIter<Bytes>);

impl SnapshotSource for DatabaseParts {
    fn size(&self) -> u64 {
        self.0.as_slice().iter().map(|part| part.len() as u64).sum()
    }

    fn next_part(&mut self) -> std::io::Result<Option<Bytes>> {
        Ok(self.0.next())
    }
}

/// Member `b` starts again with an empty directory. This member acts as the leader and sends it the database.
fn send_database_to(binary: &Path, peer: &TestPeer, cluster: &[(&str, &str)], ids: &[u64]) {
    let mut members: Vec<_> = ids.iter().zip(cluster).map(|(id, (_, url))| member(*id, url)).collect();
    members.sort_by_key(|member| member.id);
    *peer.host.members.lock() = Arc::new(members);
    let (snapshot, database) = peer.host.inspect(|recorded| {
        let snapshot = recorded.messages.iter().find(|m| m.msg_type == MessageType::MsgSnap as i32).cloned();
        (snapshot.unwrap(), recorded.saved[0].clone())
    });
    let index = snapshot_index(&snapshot);
    let joiner = EtcdProcess::start(binary, "b", cluster, &["--initial-cluster-state", "existing"]);
    // A snapshot that is sent before the member listens would fail.
    let listening = || TcpStream::connect(cluster[1].1.strip_prefix("http://").unwrap()).is_ok();
    let deadline = Instant::now() + Duration::from_secs(30);
    while !listening() {
        assert!(Instant::now() < deadline, "etcd doesn't listen");
        std::thread::sleep(Duration::from_millis(20));
    }
    peer.host.inspect(|recorded| recorded.messages.clear());
    let parts: Vec<Bytes> = database.chunks(100_000).map(Bytes::copy_from_slice).collect();
    let message = Message { from: ids[2], to: ids[1], term: snapshot.term + 1, ..snapshot };
    let probe = probe_after(&message);
    peer.transport.send_snapshot(message, Box::new(DatabaseParts(parts.into_iter())));
    let report = peer.host.wait("the report", |recorded| recorded.reports.pop());
    assert_eq!(report, (ids[1], false));
    assert_eq!(acknowledged_index(peer, &probe), index);
    drop(joiner);
}

/// An append without entries, which a member accepts only if it has installed this snapshot.
fn probe_after(snapshot: &Message) -> Message {
    let metadata = snapshot.snapshot.clone().unwrap().metadata.unwrap();
    Message {
        msg_type: MessageType::MsgApp.into(),
        from: snapshot.from,
        to: snapshot.to,
        term: snapshot.term,
        index: metadata.index,
        log_term: metadata.term,
        ..Message::default()
    }
}

/// Waits until etcd acknowledges a snapshot, and returns the index in its answer.
///
/// etcd replaces its connections while it installs a snapshot, and can lose that answer. It then misses its leader,
/// and asks for a pre-vote. This member sends it the probe in return, because a real leader would ask again too.
fn acknowledged_index(peer: &TestPeer, probe: &Message) -> u64 {
    const PROBES_MAX: usize = 5;
    for _ in 0..=PROBES_MAX {
        let message = peer.host.wait("an answer or a pre-vote", |recorded| {
            let position = recorded.messages.iter().position(|m| m.from == probe.to)?;
            Some(recorded.messages.remove(position))
        });
        if message.msg_type == MessageType::MsgAppResp as i32 && !message.reject {
            return message.index;
        }
        peer.transport.send(vec![probe.clone()]);
    }
    panic!("etcd has not acknowledged the snapshot");
}

#[test]
fn databases_are_exchanged_with_etcd_3_5() {
    if let Some(binary) = binary("QUORATE_ETCD_3_5", None) {
        receive_database_from(&binary);
    }
}
