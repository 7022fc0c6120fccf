//! The peer protocol: the thread that serves it and connects to the other members.
//!
//! `host` answers requests of peers; `corruption` compares their data with this member's.

pub mod corruption;
mod host;

use crate::clients::listen::Dispatcher;
use ::peer::{Config, Dialing, Identity, Limits, Transport, TransportTask};
use datadir::boot::BootedMember;
use host::Host;
pub use host::Running;
use member::inbox::Inbox;
use member::monitor::v2_stats::V2Stats;
use member::replies::{ReplyBatch, deliver_batches};
use proto::raftpb::Message;
use runtime::{failed, fatal};
use sockets::listen::Listening;
use state::Version;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use telemetry::metrics::Metrics;
use tokio::sync::mpsc;

/// Blocking threads, which read and write databases.
const BLOCKING_MAX: usize = 32;

/// What the transport needs of this member. All of it exists before the member's threads.
pub struct PeerSetup<'a> {
    pub booted: &'a BootedMember,
    pub version: Version,
    pub is_forced_new: bool,
    pub peer_urls: Vec<String>,
    pub dialing: Dialing,
    /// For listeners with `https` URLs.
    pub acceptor: Option<tls::Acceptor>,
    pub connections_max: usize,
    pub inbox: Inbox,
    pub metrics: Arc<Metrics>,
    pub v2_stats: Option<Arc<V2Stats>>,
}

/// The transport, before its thread starts.
pub struct PreparedTransport {
    pub transport: Transport,
    task: TransportTask,
    running: Arc<OnceLock<Running>>,
}

/// The thread of the peer protocol.
pub struct PeerThread {
    transport: Transport,
    thread: JoinHandle<()>,
}

/// Creates the transport with the members that are known now.
pub fn prepare(setup: PeerSetup<'_>) -> PreparedTransport {
    let BootedMember { member_id, cluster_id, reader, remotes, snapshot_receiver: arrivals, .. } = setup.booted;
    let identity =
        Identity { member: *member_id, cluster: *cluster_id, version: setup.version, peer_urls: setup.peer_urls };
    let running = Arc::new(OnceLock::new());
    let host = Host {
        listing_keys: Arc::default(),
        running: running.clone(),
        inbox: setup.inbox,
        reader: reader.clone(),
        version: setup.version,
        arrivals: arrivals.clone(),
        removal_reported: AtomicBool::new(false),
        former_members: setup.is_forced_new.then(|| reader.view().members().iter().map(|member| member.id).collect()),
        v2_stats: setup.v2_stats,
    };
    let observer = setup.metrics.peers.observer(*member_id);
    let limits = Limits { connections_max: setup.connections_max, ..Limits::default() };
    let config = Config { identity, dialing: setup.dialing, limits, acceptor: setup.acceptor };
    let (transport, task) = Transport::new(config, Arc::new(host), Arc::new(observer));
    transport.set_members(&reader.view().members().to_proto());
    for member in remotes.iter().filter(|member| member.id != *member_id) {
        transport.add_remote(member.id, member.peer_urls.clone());
    }
    PreparedTransport { transport, task, running }
}

impl PreparedTransport {
    /// Starts the thread. `batches` deliver the replies to requests of peers.
    pub fn start(self, parts: Running, batches: Vec<mpsc::UnboundedReceiver<ReplyBatch>>) -> io::Result<PeerThread> {
        let PreparedTransport { transport, task, running } = self;
        transport.spawn(Box::pin(parts.doctor.clone().run(parts.handle.clone())));
        transport.spawn(Box::pin(parts.autopilot.clone().run(parts.handle.clone())));
        // The cell is empty, since only this function sets it and consumes `self`.
        drop(running.set(parts));
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().max_blocking_threads(BLOCKING_MAX).thread_name("peer-disk").build()?;
        let thread = runtime::spawn("peers", move || {
            runtime.block_on(async {
                // Without these tasks the member would lose its peers, or the peers their replies.
                for batches in batches {
                    let delivering = tokio::spawn(deliver_batches(batches));
                    tokio::spawn(async move {
                        fatal("the delivery of responses to peers has failed", &failed(delivering).await)
                    });
                }
                if let Err(failure) = tokio::spawn(task.run()).await {
                    fatal("the peer protocol has failed", &failure);
                }
            });
            // The transfers in progress are no longer needed.
            runtime.shutdown_background();
        })?;
        Ok(PeerThread { transport, thread })
    }
}

impl PeerThread {
    /// Serves connections that arrive on the peer URLs.
    pub fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Ends all connections and the thread.
    pub fn stop(self) {
        self.transport.stop();
        if self.thread.join().is_err() {
            fatal("a thread has failed", &"the peer protocol");
        }
    }
}

/// Accepts connections of a peer URL forever.
pub async fn accept(listener: Listening, secured: bool, transport: Transport, dispatcher: Dispatcher) {
    loop {
        let socket = dispatcher.next_other(&listener).await;
        match secured {
            true => transport.serve_secured(socket),
            false => transport.serve(socket),
        }
    }
}

/// The index of the snapshot in a message; 0 if it has none.
fn snapshot_index(message: &Message) -> u64 {
    let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
    metadata.map_or(0, |metadata| metadata.index)
}
