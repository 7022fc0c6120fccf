//! Delivers published batches of events to the client threads that they concern, over one bounded feed per thread. A
//! thread that falls behind gets only the keys of the further batches, after those in its feed. Its hub then reads their
//! events from history.

use mvcc::watch::{Missed, QuietRange, Route, Router};
use mvcc::{EventBatch, View};
use nonpoison::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Notify;
use tokio::sync::mpsc;

/// Batches that may be queued for one hub.
pub(super) const BATCHES_MAX: usize = 256;
/// While the feeds together hold more, only a hub that has taken all its batches gets another.
const QUEUED_BYTES_MAX: usize = 16 << 20;

/// The applier's ends.
pub struct Feeds {
    feeds: Vec<Feed>,
    router: Router,
    /// Kept to reuse its allocation.
    deliveries: Vec<(usize, QuietRange)>,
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
    batches: mpsc::Sender<(QuietRange, Arc<Queued>)>,
    overflow: Arc<Overflow>,
    signals: Arc<Signals>,
}

/// What happens to the store besides batches.
#[derive(Default)]
pub struct Signals {
    /// A snapshot was installed.
    pub installed: Notify,
    pub compacted: Notify,
}

/// While this is not empty, no batch is added to the feed. So its content follows all batches in the feed.
#[derive(Default)]
struct Overflow {
    missed: Mutex<Option<Missed>>,
    begun: Notify,
}

/// A hub's end.
pub struct FeedEnd {
    route: Route,
    batches: mpsc::Receiver<(QuietRange, Arc<Queued>)>,
    overflow: Arc<Overflow>,
    signals: Arc<Signals>,
}

pub enum Delivery {
    /// A batch, and the revisions before it that did not concern the thread.
    Batch(QuietRange, Arc<EventBatch>),
    Missed(Missed),
}

/// One feed per thread.
pub fn feeds(threads: usize) -> (Feeds, Vec<FeedEnd>) {
    let router = Router::default();
    let feed = || {
        let (sender, receiver) = mpsc::channel(BATCHES_MAX);
        let (overflow, signals) = (Arc::<Overflow>::default(), Arc::<Signals>::default());
        let feed = Feed { batches: sender, overflow: overflow.clone(), signals: signals.clone() };
        (feed, FeedEnd { route: router.add_route(), batches: receiver, overflow, signals })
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
            let mut missed = feed.overflow.missed.lock();
            if let Some(missed) = &mut *missed {
                missed.add(quiet, &queued.batch);
            } else if is_behind || feed.batches.try_send((quiet, queued.clone())).is_err() {
                *missed = Some(Missed::new(quiet, &queued.batch));
                feed.overflow.begun.notify_one();
            }
        }
    }

    /// For the changes in an installed snapshot, which come in no batch.
    pub fn notify_installed(&self) {
        self.feeds.iter().for_each(|feed| feed.signals.installed.notify_one());
    }

    /// See [`Router::note_compaction`].
    pub fn note_compaction(&mut self, view: &View) {
        if self.router.note_compaction(view) {
            self.feeds.iter().for_each(|feed| feed.signals.compacted.notify_one());
        }
    }
}

impl FeedEnd {
    /// `None` once the applier has ended.
    pub async fn next(&mut self) -> Option<Delivery> {
        loop {
            if let Some(missed) = self.take_missed() {
                return Some(missed);
            }
            tokio::select! {
                biased;
                batch = self.batches.recv() => return batch.map(delivery),
                () = self.overflow.begun.notified() => {}
            }
        }
    }

    fn take_missed(&mut self) -> Option<Delivery> {
        self.overflow.missed.lock().take_if(|_| self.batches.is_empty()).map(Delivery::Missed)
    }

    /// `None` if nothing is queued.
    pub fn try_next(&mut self) -> Option<Delivery> {
        self.take_missed().or_else(|| self.batches.try_recv().ok().map(delivery))
    }

    /// The thread gets only the batches that it has asked for here.
    pub fn route(&self) -> Route {
        self.route.clone()
    }

    pub fn signals(&self) -> Arc<Signals> {
        self.signals.clone()
    }
}

fn delivery((quiet, queued): (QuietRange, Arc<Queued>)) -> Delivery {
    Delivery::Batch(quiet, queued.batch.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::testing::Machine;

    async fn next_batch(end: &mut FeedEnd) -> Arc<EventBatch> {
        match end.next().await {
            Some(Delivery::Batch(_, batch)) => batch,
            _ => panic!("no batch"),
        }
    }

    #[tokio::test]
    async fn a_thread_that_falls_behind_is_notified() {
        let mut machine = Machine::empty();
        let (mut feeds, mut ends) = feeds(1);
        let mut end = ends.remove(0);
        feeds.feed(machine.put("first"));
        end.next().await.expect("nothing is known of the revisions before the first batch");
        feeds.feed(machine.put("before anyone listened"));
        let _interest = end.route().watch(b"", b"\0");
        for number in 0..BATCHES_MAX {
            feeds.feed(machine.put(&format!("{number}")));
        }
        assert!(end.overflow.missed.lock().is_none(), "nothing was lost yet");
        for number in 0..BATCHES_MAX {
            feeds.feed(machine.put("lost"));
            assert_eq!(next_batch(&mut end).await.events[0].kv.key, number.to_string());
        }
        assert!(matches!(end.next().await, Some(Delivery::Missed(_))));
        feeds.feed(machine.put("later"));
        assert_eq!(next_batch(&mut end).await.events[0].kv.key, "later");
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
            assert!(Arc::ptr_eq(&next_batch(&mut ends[0]).await, &batch));
        }
        assert!(ends[1].overflow.missed.lock().is_some());
        assert_eq!(ends[1].batches.len(), QUEUED_BYTES_MAX / key.len());
        drop(ends);
        assert_eq!(feeds.queued_bytes.load(Ordering::Relaxed), 0);
    }
}
