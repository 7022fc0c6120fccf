//! The responses that wait for the client of a watch stream. Their events are charged to its account.

use std::ops::{Add, Sub};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use memory_budget::{Account, Charge, SMALL_BYTES};
use nonpoison::Mutex;
use prost::Message;
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::pieces::Pieces;

/// The charge changes in steps of this size, so that small events rarely touch the ledger.
const STEP_BYTES: usize = 4 << 10;

pub type WatchResult = Result<WatchResponse, Status>;

/// Clones fill the same queue.
#[derive(Clone)]
pub struct ResponseSender {
    sender: mpsc::Sender<Queued>,
    memory: Arc<QueueMemory>,
}

/// A place in a queue.
pub struct Place(mpsc::OwnedPermit<Queued>);

pub struct Queued {
    pub response: WatchResult,
    events: Option<QueuedEvents>,
}

struct QueueMemory {
    account: Account,
    totals: Mutex<(Size, Charge)>,
    shrunk: Notify,
}

#[derive(Clone, Copy, Default)]
struct Size {
    bytes: usize,
    /// What the queue pays for.
    own_bytes: usize,
}

/// Counts in its queue until it is dropped.
struct QueuedEvents {
    queue: Arc<QueueMemory>,
    size: Size,
    shared: Arc<SharedEvents>,
    /// Its place among the holders.
    index: usize,
}

/// The keys and values of a member's response, which the queues of a group share. The first queue that still holds them
/// is charged for all. So they are charged only once, and in the end to the slowest client.
pub struct SharedEvents {
    size: Size,
    holders: Mutex<Holders>,
}

#[derive(Default)]
struct Holders {
    queues: Vec<Option<Arc<QueueMemory>>>,
    /// The index of the first queue that still holds the events, or the number of queues if none does.
    payer: usize,
}

/// Creates a queue for `capacity` responses.
pub fn channel(capacity: usize, account: &Account) -> (ResponseSender, impl Stream<Item = Queued> + use<>) {
    let (sender, receiver) = mpsc::channel(capacity);
    let totals = Mutex::new((Size::default(), account.buffer()));
    let memory = Arc::new(QueueMemory { account: account.clone(), totals, shrunk: Notify::new() });
    (ResponseSender { sender, memory }, ReceiverStream::new(receiver))
}

impl ResponseSender {
    pub fn account(&self) -> &Account {
        &self.memory.account
    }

    pub fn capacity(&self) -> usize {
        self.sender.max_capacity()
    }

    /// Resolves when the client is gone.
    pub async fn closed(&self) {
        self.sender.closed().await;
    }

    /// Waits for a place. `None` if the client is gone.
    pub async fn reserve(&self) -> Option<Place> {
        self.sender.clone().reserve_owned().await.ok().map(Place)
    }

    /// `None` if there is no place, or the client is gone.
    pub fn try_reserve(&self) -> Option<Place> {
        self.sender.clone().try_reserve_owned().ok().map(Place)
    }

    /// Queues all of these responses or none.
    pub fn try_send_events(
        &self,
        responses: Vec<WatchResponse>,
        shared: &Arc<SharedEvents>,
    ) -> Result<(), TrySendError<()>> {
        let permits = self.sender.try_reserve_many(responses.len())?;
        if !self.memory.has_room() {
            return Err(TrySendError::Full(()));
        }
        for (permit, response) in permits.zip(responses) {
            let size =
                Size { bytes: response.encoded_len(), own_bytes: response.events.capacity() * size_of::<Event>() };
            self.memory.change(size, Add::add);
            let events = QueuedEvents {
                queue: self.memory.clone(),
                size,
                shared: shared.clone(),
                index: shared.hold(&self.memory),
            };
            permit.send(Queued { response: Ok(response), events: Some(events) });
        }
        Ok(())
    }

    /// Ends the client's stream, even if the queue is full.
    pub fn close(&self, status: Status) {
        if let Err(TrySendError::Full(last)) = self.sender.try_send(Queued { response: Err(status), events: None }) {
            let sender = self.sender.clone();
            // If the client never reads, the task ends with the connection.
            drop(tokio::spawn(async move { sender.send(last).await.is_ok() }));
        }
    }

    /// Resolves when the queue has been half empty, or the client is gone.
    pub async fn half_empty(&self) {
        drop(self.sender.reserve_many(self.sender.max_capacity() / 2).await);
        loop {
            let shrunk = self.memory.shrunk.notified();
            if self.memory.has_room() {
                return;
            }
            shrunk.await;
        }
    }
}

impl Queued {
    /// The events count in the queue until their last piece is taken.
    pub fn into_pieces(self) -> Result<impl Iterator<Item = Bytes>, Status> {
        Ok(Pieces::new(self.response?, self.events))
    }
}

impl Place {
    /// For a response without events.
    pub fn send(self, response: WatchResult) {
        self.0.send(Queued { response, events: None });
    }
}

impl QueueMemory {
    /// A short queue always has room, so a client that reads makes progress. Only the budget limits a long one, since a
    /// compaction can cancel a paused watcher.
    fn has_room(&self) -> bool {
        let bytes = self.totals.lock().0.bytes;
        bytes <= SMALL_BYTES || self.account.has_room()
    }

    fn change(&self, size: Size, apply: fn(usize, usize) -> usize) {
        let (total, charge) = &mut *self.totals.lock();
        *total = Size { bytes: apply(total.bytes, size.bytes), own_bytes: apply(total.own_bytes, size.own_bytes) };
        charge.set(total.own_bytes - total.own_bytes % STEP_BYTES);
    }
}

impl SharedEvents {
    pub fn of(response: &WatchResponse) -> Arc<SharedEvents> {
        Arc::new(SharedEvents { size: Size { bytes: 0, own_bytes: response.encoded_len() }, holders: Mutex::default() })
    }

    fn hold(&self, queue: &Arc<QueueMemory>) -> usize {
        let Holders { queues, payer } = &mut *self.holders.lock();
        if *payer == queues.len() {
            queue.change(self.size, Add::add);
        }
        queues.push(Some(queue.clone()));
        queues.len() - 1
    }

    fn release(&self, index: usize) {
        let Holders { queues, payer } = &mut *self.holders.lock();
        let Some(queue) = queues[index].take().filter(|_| index == *payer) else { return };
        *payer += queues[index..].iter().take_while(|queue| queue.is_none()).count();
        // In this order, so that nobody is granted the memory in between.
        if let Some(Some(next)) = queues.get(*payer) {
            next.change(self.size, Add::add);
        }
        queue.change(self.size, Sub::sub);
    }
}

impl Drop for QueuedEvents {
    fn drop(&mut self) {
        self.shared.release(self.index);
        self.queue.change(self.size, Sub::sub);
        self.queue.shrunk.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use memory_budget::{CallerId, Ledger};
    use proto::mvccpb::KeyValue;

    #[test]
    fn shared_events_are_charged_once_until_the_last_queue_drops_them() {
        const BYTES: usize = 1 << 20;
        let kv = Some(KeyValue { value: vec![0; BYTES].into(), ..KeyValue::default() });
        let response = WatchResponse { events: vec![Event { kv, ..Event::default() }], ..WatchResponse::default() };
        for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2], [0, 2, 1]] {
            let (ledgers, shared) = ([None; 3].map(Ledger::new), SharedEvents::of(&response));
            let mut queues = ledgers.each_ref().map(|ledger| {
                let (sender, receiver) = channel(1, &ledger.open(CallerId::Local));
                sender.try_send_events(vec![response.clone()], &shared).expect("room");
                Some(receiver)
            });
            for gone in order {
                queues[gone] = None;
                let payer = queues.iter().position(Option::is_some);
                let expected = [0, 1, 2].map(|index| if Some(index) == payer { BYTES } else { 0 });
                assert_eq!(ledgers.each_ref().map(|ledger| ledger.used_bytes()), expected, "{order:?}");
            }
        }
    }
}
