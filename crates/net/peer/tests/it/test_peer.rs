//! A transport with a thread and port of its own, and a host that records all events.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nonpoison::{Condvar, Mutex};
use peer::*;
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member};
use proto::raftpb::Message;
use socket2::{Domain, Socket, Type};
use state::Version;

/// Only a hanging test takes this long.
const TIMEOUT: Duration = Duration::from_secs(30);
pub const CLUSTER: u64 = 0xc1;

/// The recorded events.
#[derive(Default)]
pub struct Recorded {
    pub messages: Vec<Message>,
    pub proposals: Vec<Message>,
    pub unreachable: Vec<u64>,
    pub reports: Vec<(u64, bool)>,
    pub activity: BTreeMap<u64, bool>,
    pub shortcuts: BTreeMap<u64, bool>,
    pub process_ended: BTreeSet<u64>,
    pub removed_self: bool,
    /// Databases that were received completely, and the number of the others.
    pub saved: Vec<Vec<u8>>,
    pub cancelled: usize,
    pub sent_bytes: BTreeMap<u64, u64>,
    pub received_bytes: BTreeMap<u64, u64>,
    pub received_failures: usize,
    pub sent_failures: BTreeMap<u64, u64>,
}

#[derive(Default)]
pub struct TestHost {
    recorded: Mutex<Recorded>,
    changed: Condvar,
    pub removed: Mutex<BTreeSet<u64>>,
    pub members: Mutex<Arc<Vec<Member>>>,
    /// The number of messages that are refused.
    pub refused_messages: AtomicUsize,
    pub downgrade: AtomicBool,
}

impl TestHost {
    fn record<T>(&self, change: impl FnOnce(&mut Recorded) -> T) -> T {
        let outcome = change(&mut self.recorded.lock());
        self.changed.notify_all();
        outcome
    }

    /// Waits until `find` returns a value.
    #[track_caller]
    pub fn wait<T>(&self, what: &str, mut find: impl FnMut(&mut Recorded) -> Option<T>) -> T {
        let deadline = Instant::now() + TIMEOUT;
        let mut recorded = self.recorded.lock();
        loop {
            if let Some(found) = find(&mut recorded) {
                return found;
            }
            let left = deadline.checked_duration_since(Instant::now());
            let left = left.unwrap_or_else(|| panic!("waited in vain for: {what}"));
            recorded = self.changed.wait_timeout(recorded, left);
        }
    }

    #[track_caller]
    pub fn wait_connected(&self, peer: u64, connected: bool) {
        self.wait("a change of activity", |recorded| (recorded.activity.get(&peer) == Some(&connected)).then_some(()));
    }

    pub fn inspect<T>(&self, inspect: impl FnOnce(&mut Recorded) -> T) -> T {
        inspect(&mut self.recorded.lock())
    }
}

impl Observer for TestHost {
    fn sent_bytes(&self, to: u64, bytes: u64) {
        self.record(|recorded| *recorded.sent_bytes.entry(to).or_default() += bytes);
    }
    fn received_bytes(&self, from: u64, bytes: u64) {
        self.record(|recorded| *recorded.received_bytes.entry(from).or_default() += bytes);
    }
    fn received_failure(&self, _from: Sender<'_>) {
        self.record(|recorded| recorded.received_failures += 1);
    }
    fn sent_failures(&self, to: u64, messages: u64) {
        self.record(|recorded| *recorded.sent_failures.entry(to).or_default() += messages);
    }
}

pub struct TestSink {
    host: Arc<TestHost>,
    bytes: Vec<u8>,
    finished: bool,
}

impl SnapshotSink for TestSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes.extend_from_slice(bytes);
        if self.bytes.starts_with(b"disk full") {
            return Err(io::Error::other("no space left"));
        }
        Ok(())
    }
    fn finish(mut self: Box<Self>) -> io::Result<SnapshotGuard> {
        self.finished = true;
        let bytes = std::mem::take(&mut self.bytes);
        self.host.record(|recorded| recorded.saved.push(bytes));
        Ok(Box::new(()))
    }
}

impl Drop for TestSink {
    fn drop(&mut self) {
        if !self.finished {
            self.host.record(|recorded| recorded.cancelled += 1);
        }
    }
}

/// Implements `Host` for a shared `TestHost`.
pub struct HostHandle(pub Arc<TestHost>);

impl Host for HostHandle {
    fn report(&self, _: peer::ReportRequest) -> BoxFuture<Option<bytes::Bytes>> {
        self.facts(peer::WriteProof::Recent)
    }

    fn facts(&self, _: peer::WriteProof) -> BoxFuture<Option<bytes::Bytes>> {
        Box::pin(async { None })
    }
    fn receive(&self, messages: Vec<Message>) -> usize {
        let refused = self.0.refused_messages.load(Ordering::Relaxed).min(messages.len());
        let taken = messages.len() - refused;
        self.0.record(|recorded| recorded.messages.extend(messages.into_iter().take(taken)));
        refused
    }
    fn receive_proposals(&self, messages: Vec<Message>) -> usize {
        self.0.record(|recorded| recorded.proposals.extend(messages));
        0
    }
    fn unreachable(&self, peer: u64) {
        self.0.record(|recorded| recorded.unreachable.push(peer));
    }
    fn snapshot_report(&self, peer: u64, failed: bool) {
        self.0.record(|recorded| recorded.reports.push((peer, failed)));
    }
    fn activity(&self, peer: u64, connected: bool) {
        let before = self.0.record(|recorded| recorded.activity.insert(peer, connected));
        assert_ne!(before.unwrap_or(false), connected, "told once for each change");
    }
    fn shortcuts(&self, peer: u64, are_agreed: bool) {
        self.0.record(|recorded| recorded.shortcuts.insert(peer, are_agreed));
    }
    fn process_ended(&self, peer: u64) {
        self.0.record(|recorded| recorded.process_ended.insert(peer));
    }
    fn removed_self(&self) {
        self.0.record(|recorded| recorded.removed_self = true);
    }
    fn is_removed(&self, id: u64) -> bool {
        self.0.removed.lock().contains(&id)
    }
    fn members(&self) -> Arc<Vec<Member>> {
        self.0.members.lock().clone()
    }
    fn versions(&self) -> Versions {
        Versions { server: Version { major: 3, minor: 7, patch: 1 }, cluster: Some(Version::V3_5), storage: None }
    }
    fn receive_snapshot(&self, _message: &Message) -> io::Result<Box<dyn SnapshotSink>> {
        Ok(Box::new(TestSink { host: self.0.clone(), bytes: Vec::new(), finished: false }))
    }
    fn promote(&self, id: u64, token: Option<String>) -> BoxFuture<Result<Arc<Vec<Member>>, PromoteError>> {
        let members = self.members();
        Box::pin(async move {
            match id {
                1 => Err(PromoteError::NotFound),
                2 => Err(PromoteError::NotLearner),
                3 => Err(PromoteError::NotReady),
                4 => Err(PromoteError::TimedOut),
                5 if token.as_deref() != Some("secret") => Err(PromoteError::Failed("invalid token".to_owned())),
                _ => Ok(members),
            }
        })
    }
    fn lease_renew(&self, id: i64) -> BoxFuture<Result<i64, LeaseError>> {
        Box::pin(async move {
            match id {
                1 => Err(LeaseError::NotFound),
                2 => Err(LeaseError::TimedOut),
                3 => Err(LeaseError::NotPrimary),
                // A lease that waits for its revocation.
                0 => std::future::pending().await,
                _ => Ok(id * 10),
            }
        })
    }
    fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> BoxFuture<Result<LeaseTimeToLiveResponse, LeaseError>> {
        Box::pin(async move {
            match request.id {
                1 => Err(LeaseError::NotFound),
                3 => Err(LeaseError::NotPrimary),
                id => Ok(LeaseTimeToLiveResponse { id, ttl: 7, granted_ttl: 9, ..Default::default() }),
            }
        })
    }
    fn hash_kv(&self, revision: i64) -> BoxFuture<Result<HashKv, HashKvError>> {
        Box::pin(async move {
            match revision {
                1 => Err(HashKvError::Compacted),
                2 => Err(HashKvError::FutureRevision),
                hash_revision => Ok(HashKv { hash: 77, compact_revision: 1, hash_revision, current_revision: 9 }),
            }
        })
    }
    fn downgrade_enabled(&self) -> BoxFuture<Result<bool, proto::errors::ClientError>> {
        let enabled = self.0.downgrade.load(Ordering::Relaxed);
        Box::pin(async move { Ok(enabled) })
    }
}

/// A listener with a port below those that the system assigns to clients.
pub fn listen() -> (TcpListener, String) {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let base = 21_000 + (std::process::id() % 80) as u16 * 100;
    for _ in 0..2000 {
        let port = base + NEXT.fetch_add(1, Ordering::Relaxed) % 2000;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            listener.set_nonblocking(true).unwrap();
            return (listener, format!("http://127.0.0.1:{port}"));
        }
    }
    panic!("no free port");
}

/// A URL at which connections are refused. The port stays reserved while the socket exists.
pub fn refusing_url() -> (OwnedFd, String) {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    (socket.into(), format!("http://{address}"))
}

pub fn member(id: u64, url: &str) -> Member {
    Member { id, name: format!("m{id}"), peer_urls: vec![url.to_owned()], ..Member::default() }
}

/// A member with a transport.
pub struct TestPeer {
    pub id: u64,
    pub url: String,
    pub transport: Transport,
    pub host: Arc<TestHost>,
    thread: Option<JoinHandle<()>>,
}

impl TestPeer {
    pub fn start(id: u64) -> TestPeer {
        TestPeer::start_with(id, CLUSTER, |_| {})
    }

    pub fn start_with(id: u64, cluster: u64, adjust: impl FnOnce(&mut Config)) -> TestPeer {
        let (listener, url) = listen();
        TestPeer::start_on(listener, url, id, cluster, adjust)
    }

    pub fn start_on(
        listener: TcpListener,
        url: String,
        id: u64,
        cluster: u64,
        adjust: impl FnOnce(&mut Config),
    ) -> TestPeer {
        let version = Version { major: 3, minor: 7, patch: 1 };
        let identity = Identity { member: id, cluster, version, peer_urls: vec![url.clone()] };
        let mut config = Config::new(identity, Duration::from_secs(1));
        adjust(&mut config);
        let has_tls = config.acceptor.is_some();
        let host = Arc::new(TestHost::default());
        let (transport, running) = Transport::new(config, Arc::new(HostHandle(host.clone())), host.clone());
        let accepting = transport.clone();
        transport.spawn(Box::pin(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let socket = netio::Accepted::Tcp(stream.into_std().unwrap());
                if has_tls { accepting.serve_secured(socket) } else { accepting.serve(socket) }
            }
        }));
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(running.run());
        });
        TestPeer { id, url, transport, host, thread: Some(thread) }
    }

    /// Starts members that are connected with each other.
    pub fn cluster(ids: &[u64]) -> Vec<TestPeer> {
        let peers: Vec<TestPeer> = ids.iter().map(|id| TestPeer::start(*id)).collect();
        TestPeer::introduce(&peers);
        for (peer, other) in peers.iter().flat_map(|peer| peers.iter().map(move |other| (peer, other))) {
            if peer.id != other.id {
                peer.host.wait_connected(other.id, true);
                peer.wait_streams(other);
            }
        }
        peers
    }

    pub fn introduce(peers: &[TestPeer]) {
        let members: Vec<Member> = peers.iter().map(|peer| member(peer.id, &peer.url)).collect();
        for peer in peers {
            *peer.host.members.lock() = Arc::new(members.clone());
            peer.transport.set_members(&members);
        }
    }

    /// Waits until both streams to `other` are open.
    fn wait_streams(&self, other: &TestPeer) {
        let heartbeat = |index| Message { msg_type: 8, from: self.id, to: other.id, index, ..Message::default() };
        self.transport.send(vec![heartbeat(1)]);
        other.host.wait("a first heartbeat", |recorded| {
            recorded.messages.iter().any(|message| message.from == self.id).then_some(())
        });
    }

    /// Waits until the transport has executed all previous commands.
    pub fn wait_for_commands(&self) {
        let (sender, receiver) = std::sync::mpsc::channel();
        self.transport.spawn(Box::pin(async move { sender.send(()).unwrap() }));
        receiver.recv_timeout(TIMEOUT).unwrap();
    }

    pub fn address(&self) -> &str {
        self.url.strip_prefix("http://").unwrap()
    }

    /// Sends bytes on a new connection, and returns everything that the other end sends until it closes the connection.
    pub fn send_raw(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(self.address()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        // The other end may close the connection early.
        let _cut = stream.write_all(bytes);
        let mut response = Vec::new();
        let _reset = stream.read_to_end(&mut response);
        String::from_utf8_lossy(&response).into_owned()
    }
}

impl Drop for TestPeer {
    fn drop(&mut self) {
        self.transport.stop();
        if let Some(thread) = self.thread.take() {
            let ended = thread.join();
            assert!(ended.is_ok() || std::thread::panicking(), "the transport's thread panicked");
        }
    }
}

/// Runs a future on a runtime of its own.
pub fn block_on<T>(request: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(request)
}
