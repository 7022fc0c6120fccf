//! Pending replies by ticket, delivered once per client thread and batch.
//!
//! A caller registers before it sends its request, so no reply can arrive too early. Dropping the [`PendingReply`]
//! removes the registration. Replies are grouped by client thread and sent as one [`ReplyBatch`], because waking
//! another thread costs a system call.

use fnv::FnvHashMap;
use node::{NodeResponse, Ticket};
use nonpoison::{Mutex, MutexGuard};
use state::ApplyError;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};

/// A thread takes this many consecutive tickets at a time. They belong to the same shard, so threads rarely contend for
/// one.
pub(crate) const TICKETS_AT_ONCE: u64 = 64;
const SHARDS: usize = 64;

/// The reply to a request.
pub enum Reply {
    /// The entry was applied.
    Applied(Result<state::ApplyResponse, ApplyError>),
    /// The node answered without an entry.
    Node(NodeResponse),
    /// A linearizable read can take its view.
    ReadReady,
    /// The v2 tree has created a watcher, or refused to.
    Watching(Result<state::v2::WatchHandle, state::v2::V2Error>),
    /// The database, to be streamed.
    Snapshot(mvcc::SnapshotSource),
    /// The same with the snapshot that belongs to it.
    Donation(Box<proto::raftpb::Snapshot>, mvcc::SnapshotSource),
}

/// Replies for the callers on one client thread.
pub type ReplyBatch = Vec<(oneshot::Sender<Reply>, Reply)>;

struct Waiter {
    handle: usize,
    sender: oneshot::Sender<Reply>,
}

/// All pending replies of the process.
pub struct PendingReplies {
    /// Tickets come from this process, so their hash need not withstand an attacker.
    shards: [Mutex<FnvHashMap<Ticket, Waiter>>; SHARDS],
    /// One for each client thread.
    threads: Vec<mpsc::UnboundedSender<ReplyBatch>>,
    /// No more replies will come.
    closed: AtomicBool,
}

/// The registration of one caller and, as a future, its reply; `None` if the process ends first.
pub struct PendingReply<'a> {
    registry: &'a PendingReplies,
    ticket: Ticket,
    receiver: oneshot::Receiver<Reply>,
    /// The reply has arrived, which removed the registration.
    answered: bool,
}

impl PendingReplies {
    /// The registry, and for each thread the receiver of its batches.
    pub fn new(threads: usize) -> (Arc<PendingReplies>, Vec<mpsc::UnboundedReceiver<ReplyBatch>>) {
        let (senders, receivers) = (0..threads).map(|_| mpsc::unbounded_channel()).unzip();
        let shards = std::array::from_fn(|_| Mutex::default());
        (Arc::new(PendingReplies { shards, threads: senders, closed: AtomicBool::new(false) }), receivers)
    }

    fn shard(&self, ticket: Ticket) -> MutexGuard<'_, FnvHashMap<Ticket, Waiter>> {
        self.shards[(ticket / TICKETS_AT_ONCE % SHARDS as u64) as usize].lock()
    }

    fn take(&self, ticket: Ticket) -> Option<Waiter> {
        self.shard(ticket).remove(&ticket)
    }

    /// Resolves all pending replies, and all that are registered later, to `None`.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        for shard in &self.shards {
            let registry = std::mem::take(&mut *shard.lock());
            drop(registry);
        }
    }

    /// Registers a caller on the client thread with this number.
    pub fn wait(&self, handle: usize, ticket: Ticket) -> PendingReply<'_> {
        let (sender, receiver) = oneshot::channel();
        // `close` sets the flag before it locks the shards, so under this lock no registration is missed.
        let mut shard = self.shard(ticket);
        if !self.closed.load(Ordering::SeqCst) {
            shard.insert(ticket, Waiter { handle, sender });
        }
        drop(shard);
        PendingReply { registry: self, ticket, receiver, answered: false }
    }

    /// Delivers replies to their callers. Replies without a caller are dropped: entries of other members have none
    /// here, and a caller may have given up.
    pub fn deliver(&self, replies: impl IntoIterator<Item = (Ticket, Reply)>) {
        let mut batches: Vec<ReplyBatch> = self.threads.iter().map(|_| ReplyBatch::new()).collect();
        for (ticket, reply) in replies {
            if let Some(waiter) = self.take(ticket) {
                batches[waiter.handle].push((waiter.sender, reply));
            }
        }
        for (handle, batch) in self.threads.iter().zip(batches) {
            if !batch.is_empty() {
                // The receiver is gone only if its thread has stopped, together with its callers.
                let _stopped = handle.send(batch);
            }
        }
    }

    /// The number of pending replies.
    pub fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Future for PendingReply<'_> {
    type Output = Option<Reply>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Reply>> {
        let answer = ready!(Pin::new(&mut self.receiver).poll(context)).ok();
        self.answered = true;
        Poll::Ready(answer)
    }
}

impl Drop for PendingReply<'_> {
    fn drop(&mut self) {
        if !self.answered {
            drop(self.registry.take(self.ticket));
        }
    }
}

/// Delivers the batches of one client thread to its callers, on that thread, until the registry is dropped.
pub async fn deliver_batches(mut batches: mpsc::UnboundedReceiver<ReplyBatch>) {
    while let Some(batch) = batches.recv().await {
        for (sender, reply) in batch {
            // The caller may have given up.
            let _gone = sender.send(reply);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_reply_reaches_only_its_caller() {
        let (registry, mut ends) = PendingReplies::new(2);
        let (first, second) = (registry.wait(0, 17), registry.wait(1, 33));
        registry.deliver([(33, Reply::ReadReady), (99, Reply::ReadReady)]);
        let batch = ends[1].recv().await.expect("a batch for the second thread");
        assert_eq!(batch.len(), 1);
        for (sender, reply) in batch {
            assert!(sender.send(reply).is_ok(), "the caller waits");
        }
        assert!(matches!(second.await, Some(Reply::ReadReady)));
        assert_eq!(registry.len(), 1);
        drop(first);
        assert!(registry.is_empty());
    }

    #[tokio::test]
    async fn replies_after_the_end_resolve_to_none() {
        let (registry, _ends) = PendingReplies::new(1);
        let before = registry.wait(0, 1);
        registry.close();
        assert!(before.await.is_none());
        assert!(registry.wait(0, 2).await.is_none());
        assert!(registry.is_empty());
    }
}
