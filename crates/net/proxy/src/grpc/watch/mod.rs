//! Watches: all watches of one caller share one stream to a member, and those of the same keys share one watch on it.
//!
//! `coalescer` decides which watches the member has, `member_stream` keeps the stream open, and `client_stream` handles the
//! requests of clients. The stream has the credentials of its caller, so the cluster checks the permissions.

mod arriving;
mod client_stream;
mod coalescer;
mod fragments;
mod group;
mod member_stream;
mod pieces;
mod queue;

use std::collections::HashMap;
use std::sync::Arc;

use nonpoison::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use self::coalescer::Coalescer;
use super::call::Caller;
use super::metrics::Metrics;
use super::namespace::Namespace;
use super::upstream::Upstream;

pub use client_stream::serve;

/// All watches of clients.
pub struct WatchProxy {
    callers: Mutex<HashMap<Caller, Served>>,
    upstream: Arc<Upstream>,
    namespace: Namespace,
    metrics: Arc<Metrics>,
}

/// A caller that has streams.
struct Served {
    watches: Arc<CallerWatches>,
    client_streams: usize,
    task: AbortHandle,
}

/// The watches of one caller.
struct CallerWatches {
    proxy: Arc<WatchProxy>,
    caller: Caller,
    coalescer: Mutex<Coalescer>,
    /// Notified when the coalescer may have requests.
    changed: Notify,
}

impl WatchProxy {
    pub fn new(upstream: Arc<Upstream>, namespace: Namespace, metrics: Arc<Metrics>) -> Arc<WatchProxy> {
        Arc::new(WatchProxy { callers: Mutex::default(), upstream, namespace, metrics })
    }

    /// Each call needs one of [`WatchProxy::leave`].
    fn enter(self: &Arc<Self>, caller: Caller) -> Arc<CallerWatches> {
        let mut callers = self.callers.lock();
        let served = callers.entry(caller.clone()).or_insert_with(|| {
            let watches =
                CallerWatches { proxy: self.clone(), caller, coalescer: Mutex::default(), changed: Notify::new() };
            let watches = Arc::new(watches);
            Served {
                task: tokio::spawn(member_stream::run(watches.clone())).abort_handle(),
                watches,
                client_streams: 0,
            }
        });
        served.client_streams += 1;
        served.watches.clone()
    }

    fn leave(&self, caller: &Caller) {
        let mut callers = self.callers.lock();
        let Some(served) = callers.get_mut(caller) else { return };
        served.client_streams -= 1;
        if served.client_streams == 0 {
            served.task.abort();
            callers.remove(caller);
        }
    }
}

impl CallerWatches {
    fn with<T>(&self, work: impl FnOnce(&mut Coalescer) -> T) -> T {
        let mut coalescer = self.coalescer.lock();
        let coalesced_before = coalescer.coalesced_watchers();
        let result = work(&mut coalescer);
        self.proxy.metrics.change_coalesced_watchers(coalesced_before, coalescer.coalesced_watchers());
        self.proxy.metrics.add_coalesced_events(std::mem::take(&mut coalescer.coalesced_events));
        result
    }

    /// For the tasks of clients.
    fn change<T>(&self, work: impl FnOnce(&mut Coalescer) -> T) -> T {
        let result = self.with(work);
        self.changed.notify_one();
        result
    }
}
