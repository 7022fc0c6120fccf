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

/// The applier's ends.
pub struct Feeds(Vec<Feed>);

struct Feed {
    listeners: Listeners,
    batches: mpsc::Sender<Arc<EventBatch>>,
    missed: Arc<Notify>,
}

/// A hub's end.
pub struct FeedEnd {
    listeners: Listeners,
    batches: mpsc::Receiver<Arc<EventBatch>>,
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
    (Feeds(feeds), ends)
}

impl Feeds {
    /// Sends a published batch to every hub that has listeners, without waiting.
    pub fn feed(&self, batch: Arc<EventBatch>) {
        for feed in self.0.iter().filter(|feed| !feed.listeners.is_empty()) {
            match feed.batches.try_send(batch.clone()) {
                // If it is closed, the thread has stopped, and its watches with it.
                Ok(()) | Err(TrySendError::Closed(_)) => {}
                Err(TrySendError::Full(_)) => feed.missed.notify_one(),
            }
        }
    }
}

impl FeedEnd {
    /// The next batch; `None` once the applier has ended.
    pub async fn next(&mut self) -> Option<Arc<EventBatch>> {
        self.batches.recv().await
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
}
