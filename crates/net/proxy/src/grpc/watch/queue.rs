//! The responses that wait for the client of a watch stream. Their events are charged to its account.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::Stream;
use ledger::{Account, Charge, SMALL_BYTES};
use prost::Message;
use proto::etcdserverpb::WatchResponse;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::pieces::Pieces;

/// With so many bytes a queue is full, however much memory is free.
const BYTES_MAX: usize = 16 << 20;
/// The charge follows in such steps, so that small events rarely touch the ledger.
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
    /// The queues of a group share the bytes of an event, so each pays for its part.
    own_bytes: usize,
}

/// Counts in its queue until it is dropped.
struct QueuedEvents(Arc<QueueMemory>, Size);

/// A queue for so many responses.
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

    /// Queues all of these responses or none. So many queues share their events.
    pub fn try_send_events(&self, responses: Vec<WatchResponse>, sharers: usize) -> Result<(), TrySendError<()>> {
        let permits = self.sender.try_reserve_many(responses.len())?;
        if !self.memory.has_room(BYTES_MAX) {
            return Err(TrySendError::Full(()));
        }
        for (permit, response) in permits.zip(responses) {
            let bytes = response.encoded_len();
            let events = self.memory.add(Size { bytes, own_bytes: bytes / sharers });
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

    pub fn is_half_empty(&self) -> bool {
        self.sender.capacity() * 2 > self.sender.max_capacity() && self.memory.has_room(BYTES_MAX / 2)
    }

    /// Resolves when the queue has been half empty, or the client is gone.
    pub async fn half_empty(&self) {
        drop(self.sender.reserve_many(self.sender.max_capacity() / 2).await);
        loop {
            let shrunk = self.memory.shrunk.notified();
            if self.memory.has_room(BYTES_MAX / 2) {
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
    fn lock(&self) -> MutexGuard<'_, (Size, Charge)> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A short queue always has room, so a client that reads makes progress.
    fn has_room(&self, bytes_max: usize) -> bool {
        let bytes = self.lock().0.bytes;
        bytes <= SMALL_BYTES || bytes < bytes_max && self.account.has_room()
    }

    fn change(&self, size: Size, apply: fn(usize, usize) -> usize) {
        let (total, charge) = &mut *self.lock();
        *total = Size { bytes: apply(total.bytes, size.bytes), own_bytes: apply(total.own_bytes, size.own_bytes) };
        charge.set(total.own_bytes - total.own_bytes % STEP_BYTES);
    }

    fn add(self: &Arc<Self>, size: Size) -> QueuedEvents {
        self.change(size, std::ops::Add::add);
        QueuedEvents(self.clone(), size)
    }
}

impl Drop for QueuedEvents {
    fn drop(&mut self) {
        self.0.change(self.1, std::ops::Sub::sub);
        self.0.shrunk.notify_waiters();
    }
}
