//! The transport: a handle for other threads, and the task that executes its commands.

mod admission;
mod inbox;
mod peers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::{Duration, Instant};

use netio::Accepted;
use nonpoison::Mutex;
use proto::etcdserverpb::Member;
use proto::raftpb::Message;
use state::Version;

use crate::client::PeerClient;
use crate::config::Config;
use crate::host::{BoxFuture, Host, SnapshotSource};
use crate::listener::{self, ConnectionLimiter, Transfer};
use crate::observer::Observer;
use crate::peer::Peer;
use crate::wire::HttpClient;
pub(crate) use inbox::memory_bytes;
use inbox::{Command, Inbox};
pub(crate) use peers::deliver;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The time in which connections can send queued messages before they are closed.
const DRAIN_TIME: Duration = Duration::from_millis(50);

/// Messages up to this size are written by the thread that sends them, which takes less time than a thread switch.
const DIRECT_BYTES_MAX: usize = 32 << 10;

/// The peers by ID.
type Peers = BTreeMap<u64, Arc<Peer>>;

/// A handle for sending messages to other members. It can be cloned and used on any thread, and no method blocks.
#[derive(Clone)]
pub struct Transport {
    shared: Arc<TransportContext>,
}

/// The transport's work. It must run on a current-thread runtime with I/O and time enabled, on a thread of its own.
#[must_use = "the transport does nothing unless this task runs"]
pub struct TransportTask {
    shared: Arc<TransportContext>,
}

/// The state shared by all tasks of the transport.
pub(crate) struct TransportContext {
    pub config: Config,
    pub host: Arc<dyn Host>,
    pub observer: Arc<dyn Observer>,
    pub http_client: HttpClient,
    peers: Mutex<Peers>,
    inbox: Inbox,
    /// Limits for concurrent snapshots in each direction.
    pub send_permits: Arc<Semaphore>,
    pub receive_permits: Arc<Semaphore>,
    pub transfer: Mutex<Option<Transfer>>,
    pub connection_limiter: Mutex<ConnectionLimiter>,
    /// The total size of the request bodies that are being read.
    pub bodies_bytes: AtomicUsize,
}

/// Receives the versions of other members, by ID.
pub type VersionsCallback = Box<dyn FnOnce(Vec<(u64, Option<Version>)>) + Send>;

/// The connection status of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub id: u64,
    /// The start of the current connection. `None` if the peer is disconnected.
    pub active_since: Option<Instant>,
}

impl Transport {
    /// Creates a transport without peers. Commands wait until [`TransportTask::run`].
    pub fn new(config: Config, host: Arc<dyn Host>, observer: Arc<dyn Observer>) -> (Transport, TransportTask) {
        let http_client = HttpClient::new(config.dialing.clone());
        let inbox = Inbox::new(&config.limits);
        let snapshots = || Arc::new(Semaphore::new(config.limits.snapshots_max));
        let (send_permits, receive_permits) = (snapshots(), snapshots());
        let shared = Arc::new(TransportContext {
            config,
            host,
            observer,
            http_client,
            peers: Mutex::default(),
            inbox,
            send_permits,
            receive_permits,
            transfer: Mutex::default(),
            connection_limiter: Mutex::default(),
            bodies_bytes: AtomicUsize::new(0),
        });
        (Transport { shared: shared.clone() }, TransportTask { shared })
    }

    /// Sends each message to the member in its `to` field. Ignores messages to 0 and to this member, and drops those to
    /// unknown members. Reports lost messages with [`Host::unreachable`]. Of several accepting `MsgAppResp` messages to
    /// one member, only the last is sent. Snapshots must be sent with [`Transport::send_snapshot`].
    pub fn send(&self, messages: Vec<Message>) {
        // They must not overtake other messages, or the member list that has their receiver.
        if self.shared.inbox.is_idle() && messages.iter().map(memory_bytes).sum::<usize>() <= DIRECT_BYTES_MAX {
            self.shared.dispatch(messages);
            self.shared.write_streams();
        } else if !messages.is_empty() {
            self.shared.inbox.push_messages(messages);
        }
    }

    /// Sends a `MsgSnap` with its database. If the transport has ended, [`Host::snapshot_report`] is called on the
    /// calling thread.
    pub fn send_snapshot(&self, message: Message, database: Box<dyn SnapshotSource>) {
        self.submit(Command::SendSnapshot { message: Box::new(message), database });
    }

    fn submit(&self, command: Command) {
        if let Err(rejected) = self.shared.inbox.push(command) {
            self.shared.discard(*rejected);
        }
    }

    /// Sets the member list. Connects to new members, and disconnects from those that are missing.
    pub fn set_members(&self, members: &[Member]) {
        self.submit(Command::SetMembers(members.to_vec()));
    }

    /// Adds the URLs of a member that is not in the member list yet. A joining member uses this for the members that it
    /// has found. Such a member gets its messages by POST requests only.
    pub fn add_remote(&self, id: u64, peer_urls: Vec<String>) {
        self.submit(Command::AddRemote { id, urls: peer_urls });
    }

    /// Serves a connection that was accepted at an `http` URL.
    pub fn serve(&self, socket: Accepted) {
        self.submit(Command::Serve { socket, secured: false });
    }

    /// Serves a connection that was accepted at an `https` URL.
    pub fn serve_secured(&self, socket: Accepted) {
        self.submit(Command::Serve { socket, secured: true });
    }

    /// Requests the versions of all other members. The version is `None` if a member doesn't respond within five
    /// seconds.
    pub fn request_versions(&self, done: VersionsCallback) {
        let shared = self.shared.clone();
        self.spawn(Box::pin(async move {
            done(shared.request_versions().await);
        }));
    }

    /// Runs a task on the transport's thread. It is aborted when the transport ends.
    pub fn spawn(&self, work: BoxFuture<()>) {
        self.submit(Command::Spawn(work));
    }

    /// A client for single requests, which shares the transport's connections. Its requests may come from any runtime.
    pub fn client(&self) -> PeerClient {
        PeerClient::with(self.shared.http_client.clone())
    }

    /// The connection status of all other members, sorted by ID.
    pub fn status(&self) -> Vec<PeerStatus> {
        self.shared.status()
    }

    /// Closes all connections and ends [`TransportTask::run`].
    pub fn stop(&self) {
        self.submit(Command::Stop);
    }
}

impl TransportTask {
    /// Executes commands until [`Transport::stop`].
    pub async fn run(self) {
        let shared = self.shared;
        shared.http_client.bind_to_runtime();
        let mut tasks = JoinSet::new();
        let mut unprocessed = Vec::new();
        'serving: loop {
            let pending = tokio::select! {
                pending = shared.inbox.recv() => pending,
                Some(ended) = tasks.join_next() => {
                    log_panic(ended);
                    continue;
                }
            };
            for (peer, messages) in pending.dropped {
                shared.observer.sent_failures(peer, messages);
                shared.host.unreachable(peer);
            }
            let mut commands = pending.commands.into_iter();
            while let Some(command) = commands.next() {
                match command {
                    Command::Send(messages) => shared.dispatch(messages),
                    Command::SendSnapshot { message, database } => shared.send_snapshot(*message, database),
                    Command::SetMembers(members) => shared.set_members(&members, &mut tasks),
                    Command::AddRemote { id, urls } => shared.add_remote(id, &urls),
                    Command::Serve { socket, secured } => {
                        drop(tasks.spawn(listener::serve(shared.clone(), socket, secured)));
                    }
                    Command::Spawn(work) => drop(tasks.spawn(work)),
                    Command::Stop => {
                        unprocessed.extend(commands);
                        break 'serving;
                    }
                }
            }
            shared.write_streams();
        }
        // Lets the streams send the last messages.
        shared.write_streams();
        tokio::time::sleep(DRAIN_TIME).await;
        // The peers stop first. Otherwise closed connections would be reported as lost.
        shared.stop_peers();
        tasks.shutdown().await;
        unprocessed.extend(shared.inbox.close());
        unprocessed.into_iter().for_each(|command| shared.discard(command));
    }
}

/// Logs the panic of a task. Other tasks continue.
pub(crate) fn log_panic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a task of the peer transport failed");
    }
}
