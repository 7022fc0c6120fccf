//! Limits the connections of clients to the file descriptors that the server itself doesn't need. Beyond the limit, the
//! caller with the most connections loses one: an idle one if it has any, and otherwise the one that has been silent
//! longest. So a client that leaks connections displaces its own.

use crate::ConnectionState;
use memory_budget::CallerId;
use nonpoison::Mutex;
use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

/// The number of descriptors that stay free for the files and connections that the server opens.
const RESERVE: usize = 64;
/// How long a count of the open descriptors is used.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);
/// A younger connection stays, so that new ones don't displace each other before they are served.
const AGE_MIN: Duration = Duration::from_millis(500);
/// How long a connection may take to close before the choice is made again.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(50);
/// One in this many connections is closed in advance, so that a flood does not cause a search for each new connection.
const AHEAD: usize = 1024;
/// If a listener's queue has not been empty for this long, connections arrive faster than others can be closed. New
/// connections from the address with the most are then refused, so that other clients don't wait behind them.
const QUEUED_MAX: Duration = Duration::from_secs(2);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The number of descriptors that the process has open; `None` if that can't be found out.
pub type CountFiles = Box<dyn Fn() -> Option<usize> + Send + Sync>;

/// There are too many connections.
pub struct Excess {
    /// The caller with the most connections, and how many it holds.
    pub caller: CallerId,
    pub held: usize,
    pub limit: usize,
    /// The number of connections that have just begun to close.
    pub closed: u64,
    /// Whether it is the first for a while, so that it should be logged.
    pub is_first: bool,
}

impl Excess {
    pub const WARNING: &str = "too many connections; closing some of the caller with the most";
}

/// The connections of some listeners.
pub struct ConnectionLimiter {
    /// The limit if the descriptors are not counted.
    share: usize,
    /// The process's limit of descriptors, if these connections may use all that are free.
    files: Option<(usize, CountFiles)>,
    connections: Mutex<Connections>,
    has_closed: Notify,
    report: Box<dyn Fn(Excess) + Send + Sync>,
}

#[derive(Default)]
struct Connections {
    next: u64,
    open: HashMap<u64, Connection>,
    /// The other descriptors of the process, and when they were counted.
    others: Option<(usize, Instant)>,
    logged_at: Option<Instant>,
    /// The address that lost a connection most recently.
    last_evicted_address: Option<CallerId>,
}

struct Connection {
    peer: Arc<ConnectionState>,
    /// `None` while it waits for room.
    admitted_at: Option<Instant>,
    is_closing: bool,
}

/// Counts as a connection until it is dropped.
pub struct Slot {
    limiter: Arc<ConnectionLimiter>,
    number: u64,
}

impl ConnectionLimiter {
    pub fn new(
        share: usize,
        files: Option<(usize, CountFiles)>,
        report: impl Fn(Excess) + Send + Sync + 'static,
    ) -> Arc<ConnectionLimiter> {
        let (connections, has_closed) = Default::default();
        Arc::new(ConnectionLimiter { share, files, connections, has_closed, report: Box::new(report) })
    }

    /// Waits for a listener's next connection. `drained_at` is when its queue was last empty.
    pub async fn next<T>(&self, accept: impl Future<Output = T>, drained_at: &mut Instant) -> T {
        tokio::task::consume_budget().await;
        // Unconstrained, because otherwise a yield to the runtime would look like an empty queue.
        let mut accept = pin!(tokio::task::unconstrained(accept));
        if let Poll::Ready(socket) = accept.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return socket;
        }
        let socket = tokio::select! {
            socket = accept => socket,
            never = self.keep_reserve() => match never {},
        };
        *drained_at = Instant::now();
        socket
    }

    /// Counts a connection that was accepted, and waits until it is within the limit.
    pub async fn admit(self: &Arc<Self>, peer: &Arc<ConnectionState>) -> Slot {
        let slot = {
            let mut connections = self.connections.lock();
            let number = connections.next;
            connections.next += 1;
            let connection = Connection { peer: peer.clone(), admitted_at: None, is_closing: false };
            connections.open.insert(number, connection);
            Slot { limiter: self.clone(), number }
        };
        self.make_room(RESERVE).await;
        self.connections
            .lock()
            .open
            .entry(slot.number)
            .and_modify(|connection| connection.admitted_at = Some(Instant::now()));
        slot
    }

    /// Whether a new connection should be refused because it would only keep a long queue waiting while it displaces
    /// another connection from the same address.
    pub fn refuses(&self, peer: &ConnectionState, drained_at: Instant) -> bool {
        if drained_at.elapsed() < QUEUED_MAX
            || self.connections.lock().last_evicted_address.as_ref() != Some(peer.account.address())
        {
            return false;
        }
        let limit = self.limit(RESERVE);
        self.connections.lock().open.len() >= limit
    }

    /// Counts a connection that another listener has accepted. It may use half of the reserve, so it rarely waits.
    pub async fn admit_other(&self) {
        self.connections.lock().others.iter_mut().for_each(|(others, _)| *others += 1);
        self.make_room(RESERVE / 2).await;
    }

    /// Restores the reserve when the server has used some of it.
    async fn keep_reserve(&self) -> Infallible {
        while self.is_near_limit(&self.connections.lock()) {
            sleep(COUNT_INTERVAL).await;
            self.make_room(RESERVE).await;
        }
        std::future::pending().await
    }

    pub fn peers(&self) -> Vec<Arc<ConnectionState>> {
        self.connections.lock().open.values().map(|connection| connection.peer.clone()).collect()
    }

    /// Far from the limit, nothing needs to be counted.
    fn is_near_limit(&self, connections: &Connections) -> bool {
        connections.open.len() > self.share - (self.share / 2).min(1024)
    }

    async fn make_room(&self, reserve: usize) {
        loop {
            let has_closed = self.has_closed.notified();
            if !self.close_excess(reserve) {
                return;
            }
            let _either = timeout(CLOSE_TIMEOUT, has_closed).await;
        }
    }

    /// Returns whether there are too many connections.
    fn close_excess(&self, reserve: usize) -> bool {
        if !self.is_near_limit(&self.connections.lock()) {
            return false;
        }
        let limit = self.limit(reserve);
        let mut connections = self.connections.lock();
        let excess = connections.open.len().saturating_sub(limit);
        if excess == 0 {
            return false;
        }
        let (caller, held) = connections.busiest_caller();
        let closed = connections.close_some(&caller, excess + limit / AHEAD);
        let is_first = connections.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if is_first {
            connections.logged_at = Some(Instant::now());
        }
        drop(connections);
        (self.report)(Excess { caller, held, limit, closed, is_first });
        true
    }

    fn limit(&self, reserve: usize) -> usize {
        let Some((files, count)) = &self.files else { return self.share };
        if self.connections.lock().others.is_none_or(|(_, at)| at.elapsed() >= COUNT_INTERVAL) {
            // Without the lock, for which threads would wait. A connection that closes meanwhile counts as another file.
            let (all, mut connections) = (count(), self.connections.lock());
            connections.others = all.map(|all| (all.saturating_sub(connections.open.len()), Instant::now()));
        }
        self.connections.lock().others.map_or(self.share, |(others, _)| files.saturating_sub(others + reserve))
    }
}

impl Connection {
    fn may_close(&self, now: Instant) -> bool {
        self.admitted_at.is_some_and(|at| now - at >= AGE_MIN)
    }
}

impl Connections {
    /// With its number of connections. Among equals, one that has an idle connection.
    fn busiest_caller(&self) -> (CallerId, usize) {
        let (mut counts, now) = (HashMap::<CallerId, (usize, bool)>::new(), Instant::now());
        for connection in self.open.values() {
            let (count, has_idle) = counts.entry(connection.peer.account.caller()).or_default();
            *count += 1;
            *has_idle |= connection.may_close(now) && connection.peer.is_evictable();
        }
        counts
            .into_iter()
            .max_by_key(|(_, rank)| *rank)
            .map_or((CallerId::Local, 0), |(caller, (count, _))| (caller, count))
    }

    /// Closes up to `count` connections of a caller. Returns how many of them were not closing already.
    fn close_some(&mut self, caller: &CallerId, count: usize) -> u64 {
        let now = Instant::now();
        let may_close = |one: &&mut Connection| one.peer.account.caller() == *caller && one.may_close(now);
        let mut candidates: Vec<&mut Connection> = self.open.values_mut().filter(may_close).collect();
        // Cached, since other threads change these values meanwhile.
        candidates.sort_by_cached_key(|Connection { peer, is_closing, .. }| {
            let loss = (!peer.is_evictable(), peer.has_received_request(), peer.has_pending_writes());
            (!is_closing, loss, peer.last_activity())
        });
        let mut closed = 0;
        for connection in candidates.into_iter().take(count) {
            self.last_evicted_address = Some(connection.peer.account.address().clone());
            // An idle client is told first, so that it loses no request.
            if connection.peer.is_evictable() && !connection.is_closing {
                connection.peer.request_eviction();
            } else {
                connection.peer.account.disconnect();
            }
            closed += u64::from(!std::mem::replace(&mut connection.is_closing, true));
        }
        closed
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.limiter.connections.lock().open.remove(&self.number);
        self.limiter.has_closed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use tokio::task::JoinHandle;

    /// Opens a connection that ends when it is asked to. `open` counts the descriptors.
    async fn connect(
        limiter: &Arc<ConnectionLimiter>,
        host: u8,
        is_busy: bool,
        open: &Arc<AtomicUsize>,
    ) -> JoinHandle<()> {
        let (peer, open) = (ConnectionState::new(Some(([10, 0, 0, host], 1).into())), Descriptor::of(open));
        if is_busy {
            peer.begin_call();
        }
        let (slot, served) = (limiter.admit(&peer).await, peer.clone());
        let task = tokio::spawn(async move {
            let _held = (open, slot);
            served.evicted().await;
        });
        peer.account.set_task(task.abort_handle());
        task
    }

    struct Descriptor(Arc<AtomicUsize>);

    impl Descriptor {
        fn of(open: &Arc<AtomicUsize>) -> Descriptor {
            open.fetch_add(1, SeqCst);
            Descriptor(open.clone())
        }
    }

    impl Drop for Descriptor {
        fn drop(&mut self) {
            self.0.fetch_sub(1, SeqCst);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_caller_with_the_most_connections_loses_and_its_idle_ones_first() {
        let (limiter, open) = (ConnectionLimiter::new(5, None, drop), Arc::default());
        let mut tasks = Vec::new();
        for (host, is_busy) in [(1, false), (2, true), (2, true), (2, false), (2, true)] {
            tasks.push(connect(&limiter, host, is_busy, &open).await);
        }
        let ended = |tasks: &[JoinHandle<()>]| Vec::from_iter((0..5).filter(|index| tasks[*index].is_finished()));
        assert_eq!(ended(&tasks), [0; 0]);
        tasks.push(connect(&limiter, 3, false, &open).await);
        assert_eq!(ended(&tasks), [3]);
        for _ in 0..20 {
            tasks.push(connect(&limiter, 2, true, &open).await);
        }
        assert!(!tasks[0].is_finished() && !tasks[5].is_finished(), "the idle connections of others stay");
        assert_eq!(open.load(SeqCst), 5);
        let peer = |host: u8| ConnectionState::new(Some(([10, 0, 0, host], 1).into()));
        assert!(!limiter.refuses(&peer(2), Instant::now()), "a short queue is waited for");
        let refuses = |host: u8| limiter.refuses(&peer(host), Instant::now() - QUEUED_MAX);
        assert_eq!([1, 2, 4].map(refuses), [false, true, false]);
        tasks[0].abort();
        assert!(tasks.swap_remove(0).await.is_err() && !refuses(2), "a free place is for anybody");
    }

    #[tokio::test(start_paused = true)]
    async fn clients_use_the_free_descriptors_and_give_them_back() {
        let open = Arc::new(AtomicUsize::new(10));
        let counted = open.clone();
        let files = (RESERVE + 110, Box::new(move || Some(counted.load(SeqCst))) as CountFiles);
        let limiter = ConnectionLimiter::new(20, Some(files), drop);
        for _ in 0..120 {
            connect(&limiter, 1, true, &open).await;
        }
        assert_eq!((limiter.connections.lock().open.len(), open.load(SeqCst)), (100, 110));

        let mut others = Vec::new();
        for _ in 0..RESERVE {
            others.push(Descriptor::of(&open));
            limiter.admit_other().await;
            assert!(open.load(SeqCst) <= 110 + RESERVE / 2);
        }
        others.push(Descriptor::of(&open));
        assert!(timeout(8 * AGE_MIN, limiter.keep_reserve()).await.is_err());
        assert_eq!((limiter.connections.lock().open.len(), open.load(SeqCst)), (100 - others.len(), 110));
    }
}
