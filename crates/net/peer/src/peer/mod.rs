//! A peer with its URLs, queues and tasks.

/// Logs a line with the IDs of this member and of the peer. The kind of a stream stands before them, as in etcd.
macro_rules! log_link {
    ($level:ident, $peer:expr, $kind_field:literal: $kind:expr, $($rest:tt)+) => {{
        let (local, remote) = $peer.ids();
        tracing::$level!($kind_field = $kind.name(), "local-member-id" = local, "remote-peer-id" = remote, $($rest)+)
    }};
    ($level:ident, $peer:expr, $($rest:tt)+) => {{
        let (local, remote) = $peer.ids();
        tracing::$level!("local-member-id" = local, "remote-peer-id" = remote, $($rest)+)
    }};
}

mod activity;
mod pipeline;
mod pipeline_queue;
mod probe;
mod snapshot;
mod snapshot_pieces;
mod stream_queue;
mod stream_reader;
mod stream_writer;
mod urls;

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use nonpoison::{Mutex, MutexGuard};
use proto::peer::Program;
use proto::raftpb::{Message, MessageType};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

use crate::codec::clear_local_fields;
use crate::listener::SharedTask;
use crate::transport::{TransportContext, log_panic};
use activity::Activity;
pub(crate) use activity::{ActivityChange, Direction, StreamKind};
use pipeline_queue::PipelineQueue;
pub(crate) use snapshot::SnapshotReport;
use stream_queue::{QueueFull, StreamQueue};
pub(crate) use stream_writer::StreamWriter;
pub(crate) use urls::Urls;

/// Concurrent POST requests to a peer.
const PIPELINE_WORKERS: usize = 4;

/// Another member, or a sender that is in no member list yet (a "remote"). A remote gets its messages by POST requests
/// only.
pub(crate) struct Peer {
    pub id: u64,
    shared: Arc<TransportContext>,
    member: AtomicBool,
    urls: Mutex<Urls>,
    activity: Mutex<Activity>,
    append: Mutex<StreamQueue>,
    message: Mutex<StreamQueue>,
    pipeline: PipelineQueue,
    /// Notified when the peer connects or gets other URLs, so that stream readers retry immediately.
    contacted: Notify,
    /// Ends the snapshot that is being sent.
    end_snapshot: Mutex<Option<oneshot::Sender<()>>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Peer {
    /// Creates a remote. Must be called on the transport's runtime.
    pub fn remote(shared: &Arc<TransportContext>, id: u64, urls: Urls) -> Arc<Peer> {
        let limits = &shared.config.limits;
        let stream_queue = || Mutex::new(StreamQueue::new(limits.stream_messages_max, limits.stream_bytes_max));
        let peer = Arc::new(Peer {
            id,
            shared: shared.clone(),
            member: AtomicBool::new(false),
            urls: Mutex::new(urls),
            activity: Mutex::default(),
            append: stream_queue(),
            message: stream_queue(),
            pipeline: PipelineQueue::new(limits.pipeline_messages_max, limits.pipeline_bytes_max),
            contacted: Notify::new(),
            end_snapshot: Mutex::default(),
            tasks: Mutex::default(),
        });
        for _ in 0..PIPELINE_WORKERS {
            peer.spawn(pipeline::run_worker(peer.clone()));
        }
        log_link!(info, peer, "started HTTP pipelining with remote peer");
        peer
    }

    /// Makes a remote a member: starts its stream readers and probes.
    pub fn become_member(self: &Arc<Peer>) {
        if self.member.swap(true, Ordering::Relaxed) {
            return;
        }
        let remote_peer_id = format!("{:x}", self.id);
        tracing::info!("remote-peer-id" = remote_peer_id, "starting remote peer");
        for kind in StreamKind::ALL {
            // The writer has no task. It exists as soon as the peer opens the stream.
            log_link!(info, self, "started stream writer with remote peer");
            self.spawn(stream_reader::run(self.clone(), kind));
            log_link!(info, self, "stream-reader-type": kind, "started stream reader with remote peer");
        }
        self.spawn(probe::probe(self.clone()));
        tracing::info!("remote-peer-id" = remote_peer_id, "started remote peer");
        log_link!(info, self, "remote-peer-urls" = ?self.urls().to_strings(), "added remote peer");
        if self.active_since().is_some() {
            self.shared.host.activity(self.id, true);
        }
    }

    pub fn is_member(&self) -> bool {
        self.member.load(Ordering::Relaxed)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while let Some(ended) = tasks.try_join_next() {
            log_panic(ended);
        }
        tasks.spawn(task);
    }

    /// Closes all connections to the peer.
    pub fn stop(&self) {
        let remote_peer_id = format!("{:x}", self.id);
        if self.is_member() {
            tracing::info!("remote-peer-id" = remote_peer_id, "stopping remote peer");
        }
        self.tasks.lock().abort_all();
        if self.is_member() {
            StreamKind::ALL.into_iter().for_each(|kind| self.stop_streams(kind));
        }
        log_link!(info, self, "stopped HTTP pipelining with remote peer");
        let change = self.activity.lock().clear();
        self.report_change(change, &"this member has ended the connections");
        if self.is_member() {
            tracing::info!("remote-peer-id" = remote_peer_id, "stopped remote peer");
        }
    }

    /// Logs that the peer has left the member list and its connections are closed.
    pub fn log_removed(&self) {
        let (local_member_id, removed_remote_peer_id) = self.ids();
        tracing::info!(
            "local-member-id" = local_member_id,
            "removed-remote-peer-id" = removed_remote_peer_id,
            "removed remote peer"
        );
    }

    /// Closes the outgoing stream of one kind. The reader's task is already aborted.
    fn stop_streams(&self, kind: StreamKind) {
        let remote_peer_id = format!("{:x}", self.id);
        if self.stream_queue(kind).close() {
            log_link!(warn, self, "stream-writer-type": kind, "closed TCP streaming connection with remote peer");
        }
        tracing::info!(
            "stream-writer-type" = kind.name(),
            "remote-peer-id" = remote_peer_id,
            "stopped TCP streaming connection with remote peer"
        );
        log_link!(info, self, "stream-reader-type": kind, "stopped stream reader with remote peer");
    }

    pub fn urls(&self) -> MutexGuard<'_, Urls> {
        self.urls.lock()
    }

    /// Replaces the URLs. Returns whether they have changed.
    pub fn update_urls(&self, urls: Urls) -> bool {
        let changed = self.urls().update(urls);
        if changed {
            self.contacted.notify_waiters();
        }
        changed
    }

    pub fn active_since(&self) -> Option<Instant> {
        self.activity.lock().since()
    }

    /// Queues a message: an append for the append stream, others for the message stream. Appends also use the message
    /// stream if theirs is closed. If both are closed, the message is posted. [`Peer::write_streams`] must follow.
    pub fn send(&self, mut message: Message) -> Result<(), QueueFull> {
        clear_local_fields(&mut message);
        let append = message.msg_type == MessageType::MsgApp as i32;
        if append {
            let mut stream_queue = self.append.lock();
            if stream_queue.is_open() {
                return stream_queue.push(message);
            }
        }
        let mut stream_queue = self.message.lock();
        let is_bound = message.msg_type == MessageType::MsgProp as i32 && message.term != 0;
        if is_bound && !stream_queue.takes_bound_proposals() {
            // Its sender may propose it again, so it must not reach a program that ignores its term.
            self.shared.observer.sent_failures(self.id, 1);
            return Ok(());
        }
        if stream_queue.is_open() {
            return stream_queue.push(message);
        }
        drop(stream_queue);
        self.pipeline.push(message)
    }

    /// Writes the queued messages on this thread, as far as the sockets take them at once.
    pub fn write_streams(&self) {
        for kind in StreamKind::ALL {
            let idle_writer = self.stream_queue(kind).take_idle_writer();
            if let Some((connection, waker)) = idle_writer {
                connection.poll_or_wake(waker);
            }
        }
    }

    /// Reports that messages were dropped because a queue is full. `kind` is the type of one of them.
    pub fn report_dropped(&self, kind: i32, messages: usize) {
        tracing::warn!(
            "message-type" = MessageType::try_from(kind).map_or("", |kind| kind.as_str_name()),
            "local-member-id" = %self.local_id(),
            "remote-peer-id" = %format!("{:x}", self.id),
            "remote-peer-active" = self.active_since().is_some(),
            messages,
            "dropped internal Raft message since sending buffer is full"
        );
        self.report_lost(messages);
    }

    fn stream_queue(&self, kind: StreamKind) -> MutexGuard<'_, StreamQueue> {
        match kind {
            StreamKind::Append => self.append.lock(),
            StreamKind::Message => self.message.lock(),
        }
    }

    /// Reports that messages were lost.
    fn report_lost(&self, messages: usize) {
        self.shared.observer.sent_failures(self.id, messages as u64);
        self.shared.host.unreachable(self.id);
    }

    /// Reports what the headers of its request or response show about the peer.
    pub fn report_seen(&self, headers: &http::HeaderMap) {
        if let Some((program, version)) = crate::wire::headers::seen(headers) {
            self.shared.host.seen(self.id, program, version);
        }
    }

    /// Accepts a stream that the peer has opened.
    pub fn open_stream(
        self: &Arc<Peer>,
        kind: StreamKind,
        connection: Weak<SharedTask>,
        program: Program,
    ) -> StreamWriter {
        self.contacted.notify_waiters();
        StreamWriter::attach(self.clone(), kind, connection, program)
    }

    /// Call it with the stream's queue locked, so that the reports keep their order.
    fn report_stream(&self, kind: StreamKind, opened_by: Option<Program>) {
        if kind == StreamKind::Message {
            self.shared.host.stream(self.id, opened_by);
        }
    }

    fn record_stream(&self, direction: Direction, kind: StreamKind, open: bool, reason: &dyn Display) {
        let change = self.activity.lock().set_stream(direction, kind, open);
        self.report_change(change, reason);
    }

    fn record_post(&self, outcome: Result<(), &dyn Display>) {
        let change = self.activity.lock().set_post_result(outcome.is_ok());
        self.report_change(change, outcome.err().unwrap_or(&""));
    }

    fn report_change(&self, change: Option<ActivityChange>, reason: &dyn Display) {
        if let Some(change) = change {
            let connected = change == ActivityChange::Connected;
            self.shared.observer.connected(self.id, connected);
            if self.is_member() {
                self.shared.host.activity(self.id, connected);
            }
        }
        let Some(is_active) = self.activity.lock().active_change(self.is_member()) else { return };
        let peer_id = format!("{:x}", self.id);
        match is_active {
            true => tracing::info!("peer-id" = %peer_id, "peer became active"),
            false => {
                tracing::warn!("peer-id" = %peer_id, error = %reason, "peer became inactive (message send to peer failed)")
            }
        }
        self.shared.observer.activity(self.id, is_active);
    }

    fn local_id(&self) -> String {
        format!("{:x}", self.shared.config.identity.member)
    }

    /// The IDs of this member and the peer, as log messages contain them.
    fn ids(&self) -> (String, String) {
        (self.local_id(), format!("{:x}", self.id))
    }
}
