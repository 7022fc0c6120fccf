//! The state of a connection that its calls, its keepalive and the connection limiter share.

use memory_budget::{Account, CallerId, Ledger};
use nonpoison::Mutex;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot};

/// How long a client may leave a response unread before its connection counts as idle.
const WRITE_STALL_MAX: Duration = Duration::from_secs(10);

/// The interval at which a connection is checked while the process stops.
const GRACE_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Time for calls that send nothing large when the process stops.
const GRACE_PERIOD: Duration = Duration::from_millis(500);
/// When the process stops, a transfer that pauses for this long is given up.
const TRANSFER_PAUSE_MAX: Duration = Duration::from_secs(2);
/// A write of this size is part of a transfer. Only these read the clock.
const TRANSFER_BYTES_MIN: usize = 4 << 10;

/// The origin of the timestamps in this module.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

fn now_millis() -> u64 {
    u64::try_from(EPOCH.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// The activity on one client connection.
#[derive(Debug)]
pub struct ConnectionState {
    pub remote: Option<SocketAddr>,
    pub account: Account,
    /// Whether the connection uses HTTP/2.
    is_http2: AtomicBool,
    /// The requests and WebSocket messages that have arrived.
    requests: AtomicU64,
    /// The number of calls in progress.
    calls: AtomicUsize,
    /// The number of mutating calls that have no response yet.
    writes: AtomicUsize,
    /// The time of the last read, in milliseconds since [`EPOCH`].
    last_read_millis: AtomicU64,
    /// The time at which writing blocked, in milliseconds since [`EPOCH`]; 0 if it is not blocked.
    blocked_since_millis: AtomicU64,
    /// The time of the last write of a transfer, in milliseconds since [`EPOCH`]; 0 if there was none.
    last_transfer_millis: AtomicU64,
    /// Resolves when the upgraded (WebSocket) connection has ended.
    upgraded: Mutex<Option<oneshot::Receiver<()>>>,
    is_upgraded: AtomicBool,
    /// Notified when the connection limiter needs room for a new connection.
    eviction: Notify,
}

/// Counts a call as in progress until it is dropped.
pub struct ActiveCall(pub(crate) Arc<ConnectionState>);

impl Drop for ActiveCall {
    fn drop(&mut self) {
        self.0.end_call();
    }
}

impl ConnectionState {
    /// A connection without a budget.
    pub fn new(remote: Option<SocketAddr>) -> Arc<ConnectionState> {
        ConnectionState::in_ledger(remote, &Ledger::new(None))
    }

    pub fn in_ledger(remote: Option<SocketAddr>, ledger: &Arc<Ledger>) -> Arc<ConnectionState> {
        let peer = ConnectionState {
            remote,
            account: ledger.open(CallerId::of_address(remote)),
            is_http2: false.into(),
            requests: 0.into(),
            calls: 0.into(),
            writes: 0.into(),
            last_read_millis: 0.into(),
            blocked_since_millis: 0.into(),
            last_transfer_millis: 0.into(),
            upgraded: Mutex::default(),
            is_upgraded: false.into(),
            eviction: Notify::new(),
        };
        peer.record_read();
        Arc::new(peer)
    }

    pub(crate) fn set_http2(&self) {
        self.is_http2.store(true, Ordering::Relaxed);
    }

    pub fn is_http2(&self) -> bool {
        self.is_http2.load(Ordering::Relaxed)
    }

    pub(crate) fn record_read(&self) {
        self.last_read_millis.store(now_millis(), Ordering::Relaxed);
    }

    /// Records whether a write made progress or blocked. Only the connection's task calls this.
    pub(crate) fn record_write_attempt(&self, written: &Poll<io::Result<usize>>) {
        if let Poll::Ready(Ok(TRANSFER_BYTES_MIN..)) = written {
            self.last_transfer_millis.store(now_millis().max(1), Ordering::Relaxed);
        }
        let made_progress = written.is_ready();
        let waits = self.blocked_since_millis.load(Ordering::Relaxed) != 0;
        if made_progress == waits {
            self.blocked_since_millis.store(if made_progress { 0 } else { now_millis().max(1) }, Ordering::Relaxed);
        }
    }

    /// Whether writing is blocked because the client does not read.
    pub(crate) fn is_write_blocked(&self) -> bool {
        self.blocked_since_millis.load(Ordering::Relaxed) != 0
    }

    /// Whether the client is still reading the rest of a response whose call has ended.
    fn is_sending_response(&self) -> bool {
        let since = self.blocked_since_millis.load(Ordering::Relaxed);
        since != 0
            && now_millis().saturating_sub(since) < u64::try_from(WRITE_STALL_MAX.as_millis()).unwrap_or(u64::MAX)
    }

    /// The time of the last read, or of the accept if there was none.
    pub fn last_read(&self) -> tokio::time::Instant {
        (*EPOCH + Duration::from_millis(self.last_read_millis.load(Ordering::Relaxed))).into()
    }

    /// When the client last sent something or took a part of a transfer. Only for comparisons.
    pub fn last_activity(&self) -> u64 {
        self.last_read_millis.load(Ordering::Relaxed).max(self.last_transfer_millis.load(Ordering::Relaxed))
    }

    /// Marks the connection as upgraded to WebSocket. It counts as open until the returned sender is dropped, and must
    /// end if the sender is closed.
    pub fn hold_open(&self) -> oneshot::Sender<()> {
        let (held, end) = oneshot::channel();
        *self.upgraded.lock() = Some(end);
        self.is_upgraded.store(true, Ordering::Relaxed);
        held
    }

    /// Resolves when the upgraded connection has ended, or immediately if there was no upgrade.
    pub async fn upgrade_ended(&self) {
        let end = self.upgraded.lock().take();
        if let Some(end) = end {
            // Nothing is ever sent.
            let _released = end.await;
        }
    }

    pub fn begin_call(&self) {
        self.note_request();
        self.calls.fetch_add(1, Ordering::Relaxed);
    }

    /// Begins a call that ends when the returned guard is dropped.
    pub fn start_call(self: &Arc<Self>) -> ActiveCall {
        self.begin_call();
        ActiveCall(self.clone())
    }

    /// A request, or a message of a WebSocket, has arrived. Only the connection's thread calls this.
    pub fn note_request(&self) {
        self.requests.store(self.requests() + 1, Ordering::Relaxed);
    }

    pub(crate) fn requests(&self) -> u64 {
        self.requests.load(Ordering::Relaxed)
    }

    pub fn has_received_request(&self) -> bool {
        self.requests() > 0
    }

    /// Whether what arrives belongs to no call yet: it is the head of a request, or a message of a WebSocket.
    pub(crate) fn awaits_request(&self) -> bool {
        self.is_idle() || self.is_upgraded.load(Ordering::Relaxed)
    }

    /// Whether the connection can be closed without losing a request or a response.
    pub fn is_evictable(&self) -> bool {
        self.is_idle() && !self.is_sending_response() && !self.is_upgraded.load(Ordering::Relaxed)
    }

    /// Asks the connection to close if it is still evictable.
    pub fn request_eviction(&self) {
        self.eviction.notify_waiters();
    }

    /// Resolves when eviction is requested while the connection is evictable.
    pub async fn evicted(&self) {
        loop {
            self.eviction.notified().await;
            if self.is_evictable() {
                return;
            }
        }
    }

    pub fn begin_write(&self) {
        self.writes.fetch_add(1, Ordering::Relaxed);
    }

    pub fn end_write(&self) {
        self.writes.fetch_sub(1, Ordering::Relaxed);
    }

    pub fn end_call(&self) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether no call is in progress.
    pub fn is_idle(&self) -> bool {
        self.calls.load(Ordering::Relaxed) == 0
    }

    /// Resolves when the connection has used up its time after the process was asked to stop. Transfers that make
    /// progress and writes, whose outcome matters, get all of `timeout`.
    pub async fn grace_period(&self, timeout: Duration) {
        let (asked, mut has_transferred) = (Instant::now(), false);
        let is_recent = |time: &AtomicU64| match time.load(Ordering::Relaxed) {
            0 => false,
            millis => Duration::from_millis(now_millis().saturating_sub(millis)) < TRANSFER_PAUSE_MAX,
        };
        while asked.elapsed() < timeout {
            tokio::time::sleep(GRACE_CHECK_INTERVAL).await;
            let is_writing = is_recent(&self.last_transfer_millis);
            has_transferred |= is_writing;
            // The end of a transfer lies in the kernel's buffer. A client that still reads it sends window updates.
            let is_transferring = is_writing || has_transferred && is_recent(&self.last_read_millis);
            // A client that leaves its responses unread does not wait for more, and the writes may not even have begun.
            let awaits_write = self.has_pending_writes() && self.account.may_respond();
            // `hyper` closes idle HTTP/1 connections by itself.
            let is_idle = self.is_http2() && self.is_idle();
            if !is_transferring && !awaits_write && (is_idle || asked.elapsed() >= GRACE_PERIOD) {
                return;
            }
        }
    }

    /// Whether the client is waiting for the result of a mutating call.
    pub fn has_pending_writes(&self) -> bool {
        self.writes.load(Ordering::Relaxed) > 0
    }
}
