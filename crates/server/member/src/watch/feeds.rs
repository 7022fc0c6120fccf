//! Delivers published batches of events to the client threads that they concern, over one bounded feed per thread. A
//! thread that falls behind misses batches and is notified of that, even if no other batch follows; its hub then reads
//! the missing events from history.

use mvcc::EventBatch;
use mvcc::watch::{Quiet, Route, Router};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Notify;
use tokio::sync::mpsc::{self, error::TrySendError};

/// Batches that may be queued for one hub.
const BATCHES_MAX: usize = 256;
/// While the feeds together hold more, only a hub that has taken all its batches gets another.
const QUEUED_BYTES_MAX: usize = 16 << 20;

/// The applier's ends.
pub struct Feeds {
    feeds: Vec<Feed>,
    router: Router,
    /// Kept to reuse its allocation.
    deliveries: Vec<(usize, Quiet)>,
    queued_bytes: Arc<AtomicUsize>,
}

/// A batch, counted once for as long as any feed has it.
struct Queued {
    batch: Arc<EventBatch>,
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

struct Feed {
    batches: mpsc::Sender<(Quiet, Arc<Queued>)>,
    missed: Arc<Notify>,
}

/// A hub's end.
pub struct FeedEnd {
    route: Route,
    batches: mpsc::Receiver<(Quiet, Arc<Queued>)>,
    missed: Arc<Notify>,
}

/// A batch, and the revisions before it that did not concern the thread.
pub type Delivery = (Quiet, Arc<EventBatch>);

/// One feed per thread.
pub fn feeds(threads: usize) -> (Feeds, Vec<FeedEnd>) {
    let router = Router::default();
    let feed = || {
        let (sender, receiver) = mpsc::channel(BATCHES_MAX);
        let missed = Arc::new(Notify::new());
        let feed = Feed { batches: sender, missed: missed.clone() };
        (feed, FeedEnd { route: router.add_route(), batches: receiver, missed })
    };
    let (feeds, ends) = (0..threads).map(|_| feed()).unzip();
    (Feeds { feeds, router, deliveries: Vec::new(), queued_bytes: Arc::default() }, ends)
}

impl Feeds {
    /// Sends a published batch without waiting.
    pub fn feed(&mut self, batch: Arc<EventBatch>) {
        self.router.route(&batch, &mut self.deliveries);
        if self.deliveries.is_empty() {
            return;
        }
        let bytes = batch.events.iter().map(|event| size_of_val(event) + event.record.len()).sum();
        let is_full = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed) > QUEUED_BYTES_MAX;
        let queued = Arc::new(Queued { batch, bytes, total: self.queued_bytes.clone() });
        for (thread, quiet) in self.deliveries.drain(..) {
            let feed = &self.feeds[thread];
            let is_behind = is_full && feed.batches.capacity() < BATCHES_MAX;
            // If it is closed, the thread has stopped, and its watches with it.
            if is_behind || matches!(feed.batches.try_send((quiet, queued.clone())), Err(TrySendError::Full(_))) {
                feed.missed.notify_one();
            }
        }
    }

    /// For the changes in an installed snapshot, which come in no batch.
    pub fn notify_missed(&self) {
        self.feeds.iter().for_each(|feed| feed.missed.notify_one());
    }
}

impl FeedEnd {
    /// `None` once the applier has ended.
    pub async fn next(&mut self) -> Option<Delivery> {
        self.batches.recv().await.map(|(quiet, queued)| (quiet, queued.batch.clone()))
    }

    /// `None` if no batch is queued.
    pub fn try_next(&mut self) -> Option<Delivery> {
        self.batches.try_recv().ok().map(|(quiet, queued)| (quiet, queued.batch.clone()))
    }

    /// The thread gets only the batches that it has asked for here.
    pub fn route(&self) -> Route {
        self.route.clone()
    }

    /// Notified when a batch was lost.
    pub fn missed(&self) -> Arc<Notify> {
        self.missed.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::testing::Machine;

    #[tokio::test]
    async fn a_thread_that_falls_behind_is_notified() {
        let mut machine = Machine::empty();
        let (mut feeds, mut ends) = feeds(1);
        let mut end = ends.remove(0);
        let missed = end.missed();
        feeds.feed(machine.put("first"));
        end.next().await.expect("nothing is known of the revisions before the first batch");
        feeds.feed(machine.put("before anyone listened"));
        let _interest = end.route().watch(b"", b"\0");
        for number in 0..BATCHES_MAX {
            feeds.feed(machine.put(&format!("{number}")));
        }
        let quiet = tokio::time::timeout(std::time::Duration::ZERO, missed.notified()).await;
        assert!(quiet.is_err(), "nothing was lost yet");
        feeds.feed(machine.put("lost"));
        missed.notified().await;
        for number in 0..BATCHES_MAX {
            let (_, batch) = end.next().await.expect("a batch");
            assert_eq!(batch.events[0].kv.key, number.to_string());
        }
        drop(feeds);
        assert!(end.next().await.is_none());
    }

    #[tokio::test]
    async fn large_batches_are_kept_only_for_a_thread_that_keeps_up() {
        let mut machine = Machine::empty();
        let (mut feeds, mut ends) = feeds(2);
        let _interests: Vec<_> = ends.iter().map(|end| end.route().watch(b"", b"\0")).collect();
        let key = "k".repeat(1 << 20);
        for _ in 0..40 {
            let batch = machine.put(&key);
            feeds.feed(batch.clone());
            assert!(Arc::ptr_eq(&ends[0].next().await.expect("a batch").1, &batch));
        }
        ends[1].missed().notified().await;
        assert_eq!(ends[1].batches.len(), QUEUED_BYTES_MAX / key.len());
        drop(ends);
        assert_eq!(feeds.queued_bytes.load(Ordering::Relaxed), 0);
    }
}
