//! Delivers published batches of events to the watch hubs, over one bounded feed per client thread. A thread that falls
//! behind misses batches and is notified of that, even if no other batch follows; its hub then reads the missing events
//! from history. A thread without listeners is not woken at all.

use mvcc::EventBatch;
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
    listeners: Listeners,
    batches: mpsc::Sender<Arc<Queued>>,
    missed: Arc<Notify>,
}

/// A hub's end.
pub struct FeedEnd {
    listeners: Listeners,
    batches: mpsc::Receiver<Arc<Queued>>,
    missed: Arc<Notify>,
}

/// Counts the listeners of a client thread: watch streams, and locks and elections that wait.
///
/// To miss nothing, register first and take a view afterwards. A batch that was not fed, since there was no listener
/// yet, was published before that view.
#[derive(Clone, Debug, Default)]
pub struct Listeners(Arc<AtomicUsize>);

/// A registered listener, until it is dropped.
#[derive(Debug)]
pub struct Listener(Listeners);

impl Listeners {
    pub fn add(&self) -> Listener {
        self.0.fetch_add(1, Ordering::SeqCst);
        Listener(self.clone())
    }

    fn is_empty(&self) -> bool {
        self.0.load(Ordering::SeqCst) == 0
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// One feed per thread.
pub fn feeds(threads: usize) -> (Feeds, Vec<FeedEnd>) {
    let feed = || {
        let (sender, receiver) = mpsc::channel(BATCHES_MAX);
        let (missed, listeners) = (Arc::new(Notify::new()), Listeners::default());
        let feed = Feed { listeners: listeners.clone(), batches: sender, missed: missed.clone() };
        (feed, FeedEnd { listeners, batches: receiver, missed })
    };
    let (feeds, ends) = (0..threads).map(|_| feed()).unzip();
    (Feeds { feeds, queued_bytes: Arc::default() }, ends)
}

impl Feeds {
    /// Sends a published batch to every hub that has listeners, without waiting.
    pub fn feed(&self, batch: Arc<EventBatch>) {
        let mut listening = self.feeds.iter().filter(|feed| !feed.listeners.is_empty()).peekable();
        if listening.peek().is_none() {
            return;
        }
        let bytes = batch.events.iter().map(|event| size_of_val(event) + event.record.len()).sum();
        let is_full = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed) > QUEUED_BYTES_MAX;
        let queued = Arc::new(Queued { batch, bytes, total: self.queued_bytes.clone() });
        for feed in listening {
            let is_behind = is_full && feed.batches.capacity() < BATCHES_MAX;
            // If it is closed, the thread has stopped, and its watches with it.
            if is_behind || matches!(feed.batches.try_send(queued.clone()), Err(TrySendError::Full(_))) {
                feed.missed.notify_one();
            }
        }
    }
}

impl FeedEnd {
    /// The next batch; `None` once the applier has ended.
    pub async fn next(&mut self) -> Option<Arc<EventBatch>> {
        Some(self.batches.recv().await?.batch.clone())
    }

    /// The listeners of this thread. Nothing is fed while there are none.
    pub fn listeners(&self) -> Listeners {
        self.listeners.clone()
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
        let (feeds, mut ends) = feeds(1);
        let mut end = ends.remove(0);
        let missed = end.missed();
        feeds.feed(machine.put("before anyone listened"));
        let _listener = end.listeners().add();
        for number in 0..BATCHES_MAX {
            feeds.feed(machine.put(&format!("{number}")));
        }
        let quiet = tokio::time::timeout(std::time::Duration::ZERO, missed.notified()).await;
        assert!(quiet.is_err(), "nothing was lost yet");
        feeds.feed(machine.put("lost"));
        missed.notified().await;
        for number in 0..BATCHES_MAX {
            let batch = end.next().await.expect("a batch");
            assert_eq!(batch.events[0].kv.key, number.to_string());
        }
        drop(feeds);
        assert!(end.next().await.is_none());
    }

    #[tokio::test]
    async fn large_batches_are_kept_only_for_a_thread_that_keeps_up() {
        let mut machine = Machine::empty();
        let (feeds, mut ends) = feeds(2);
        let _listeners: Vec<Listener> = ends.iter().map(|end| end.listeners().add()).collect();
        let key = "k".repeat(1 << 20);
        for _ in 0..40 {
            let batch = machine.put(&key);
            feeds.feed(batch.clone());
            assert!(Arc::ptr_eq(&ends[0].next().await.expect("a batch"), &batch));
        }
        ends[1].missed().notified().await;
        assert_eq!(ends[1].batches.len(), QUEUED_BYTES_MAX / key.len());
        drop(ends);
        assert_eq!(feeds.queued_bytes.load(Ordering::Relaxed), 0);
    }
}
