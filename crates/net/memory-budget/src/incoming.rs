//! The memory of a request or a handshake while it arrives.

use crate::{Account, Charge, SMALL_BYTES, Stall};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep};

/// Smaller requests are covered by the fixed charge of each call. Larger ones are charged in steps of this size.
const STEP_BYTES: usize = 4 << 10;
/// Many clients send the head of a small request a moment before its body. Waits up to this long are not reported to
/// the ledger, because all threads share its lock.
const SHORT_WAIT: Duration = Duration::from_secs(1);

/// The request is dropped, because its memory is lacking or is needed by others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the memory for requests is used up")]
pub struct Exhausted;

/// Room for a request of a known length. What arrives of it is charged besides, as an [`IncomingRequest`].
pub struct AnnouncedRequest(Charge);

impl AnnouncedRequest {
    pub fn new(room: Charge) -> AnnouncedRequest {
        // All threads share the gauge, and a small request has no room.
        if room.bytes() > 0 {
            room.account().ledger().announced.add(room.bytes());
        }
        AnnouncedRequest(room)
    }
}

impl Drop for AnnouncedRequest {
    fn drop(&mut self) {
        if self.0.bytes() > 0 {
            self.0.account().ledger().announced.remove(self.0.bytes());
        }
    }
}

impl Account {
    /// Runs the handshake of this connection, and charges its memory. An ordinary handshake stays within the
    /// connection's allowance, so its memory can't be claimed, however long it has to wait under load.
    pub async fn charge_handshake<T>(
        &self,
        held_bytes: impl Fn() -> usize,
        handshake: impl Future<Output = T>,
    ) -> Result<T, Exhausted> {
        let (mut handshake, mut incoming) = (std::pin::pin!(handshake), IncomingRequest::new(self));
        std::future::poll_fn(|context| match handshake.as_mut().poll(context) {
            Poll::Ready(outcome) => Poll::Ready(Ok(outcome)),
            Poll::Pending if held_bytes() <= SMALL_BYTES => Poll::Pending,
            Poll::Pending => {
                incoming.set_bytes(held_bytes())?;
                incoming.poll_claimed(context).map(Err)
            }
        })
        .await
    }
}

/// The charge for the bytes that have arrived. It can serve the requests of a stream, one after the other.
pub struct IncomingRequest {
    charge: Charge,
    /// With the bytes that had arrived when it began.
    stall: Option<(Stall, usize)>,
    short_wait: Option<Pin<Box<Sleep>>>,
}

impl IncomingRequest {
    pub fn new(account: &Account) -> IncomingRequest {
        IncomingRequest { charge: account.request(), stall: None, short_wait: None }
    }

    /// Sets the number of bytes that are held now.
    pub fn set_bytes(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let bytes = bytes - bytes % STEP_BYTES;
        if bytes >= SMALL_BYTES {
            self.short_wait = None;
        }
        if let Some((stall, before)) = &mut self.stall
            && bytes >= *before + SMALL_BYTES
        {
            stall.restart(Instant::now());
            *before = bytes;
        }
        if self.charge.try_set(bytes) { Ok(()) } else { Err(self.lose()) }
    }

    /// Call this while more of the request is awaited. Resolves if it must be dropped.
    pub fn poll_claimed(&mut self, context: &Context<'_>) -> Poll<Exhausted> {
        if self.stall.is_none() && self.charge.bytes() == 0 {
            let wait = self.short_wait.get_or_insert_with(|| Box::pin(tokio::time::sleep(SHORT_WAIT)));
            ready!(wait.as_mut().poll(&mut Context::from_waker(context.waker())));
        }
        let begin = || {
            let since = self.short_wait.take().map_or_else(Instant::now, |wait| wait.deadline() - SHORT_WAIT);
            (self.charge.account().stall(since), self.charge.bytes())
        };
        ready!(self.stall.get_or_insert_with(begin).0.poll_claim(context));
        Poll::Ready(self.lose())
    }

    /// Waits for more of the request, unless it must be dropped first.
    pub async fn wait_for<T>(&mut self, more: impl Future<Output = T>) -> Result<T, Exhausted> {
        let mut more = std::pin::pin!(more);
        std::future::poll_fn(|context| match more.as_mut().poll(context) {
            Poll::Ready(more) => Poll::Ready(Ok(more)),
            Poll::Pending => self.poll_claimed(context).map(Err),
        })
        .await
    }

    /// No more is awaited. The bytes stay charged.
    pub fn complete(&mut self) {
        (self.stall, self.short_wait) = (None, None);
    }

    fn lose(&mut self) -> Exhausted {
        self.complete();
        self.charge.set(0);
        self.charge.account().note_loss(1);
        Exhausted
    }
}
