//! Bounds the memory of all requests that have arrived only in part. If they exceed the bound, the oldest are dropped:
//! a normal request takes moments, and a client that begins many without finishing them pushes out its own.

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http_body::{Body, Frame, SizeHint};
use proto::errors::ClientError;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tonic::Status;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The bound on all partial requests together, unless the largest request allowed is very large.
const BYTES_MAX: usize = 256 << 20;
/// At least this many requests of the largest size fit.
const LARGEST_MIN: usize = 16;
/// The cost of a call before any of its request has arrived.
const CALL_BYTES: usize = 8 << 10;

/// The partial requests of this member.
pub struct PartialRequests {
    bytes_max: usize,
    all: Mutex<All>,
}

#[derive(Default)]
struct All {
    next: u64,
    bytes: usize,
    /// By age.
    parts: BTreeMap<u64, Part>,
}

struct Part {
    bytes: usize,
    eviction: Arc<Eviction>,
}

#[derive(Default)]
struct Eviction {
    is_evicted: AtomicBool,
    waker: AtomicWaker,
}

/// A partial request. Dropping it frees its share.
pub struct PartialRequest {
    partial_requests: Arc<PartialRequests>,
    number: u64,
    eviction: Arc<Eviction>,
}

impl PartialRequests {
    /// `request_bytes_max` is the size of the largest request that the member accepts.
    pub fn new(request_bytes_max: usize) -> Arc<PartialRequests> {
        PartialRequests::within(BYTES_MAX.max(request_bytes_max.saturating_mul(LARGEST_MIN)))
    }

    fn within(bytes_max: usize) -> Arc<PartialRequests> {
        Arc::new(PartialRequests { bytes_max, all: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, All> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a request of which this many bytes have arrived.
    pub fn begin(self: &Arc<Self>, bytes: usize) -> PartialRequest {
        let mut all = self.lock();
        let (number, eviction) = (all.next, Arc::new(Eviction::default()));
        all.next += 1;
        all.bytes += CALL_BYTES;
        all.parts.insert(number, Part { bytes: CALL_BYTES, eviction: eviction.clone() });
        drop(all);
        let partial = PartialRequest { partial_requests: self.clone(), number, eviction };
        partial.set_received(bytes);
        partial
    }

    /// Wraps the body of a request that is read as a whole, and keeps it registered until it ends.
    pub fn hold<B>(self: &Arc<Self>, body: B) -> Held<B> {
        Held { body, bytes: 0, partial: None, partial_requests: self.clone() }
    }
}

impl All {
    fn remove(&mut self, number: u64) -> Option<Arc<Eviction>> {
        let Part { bytes, eviction, .. } = self.parts.remove(&number)?;
        self.bytes -= bytes;
        Some(eviction)
    }

    /// Drops the oldest requests until the others fit.
    fn evict_down_to(&mut self, bytes_max: usize) {
        while self.bytes > bytes_max
            && let Some((&number, _)) = self.parts.first_key_value()
            && let Some(eviction) = self.remove(number)
        {
            eviction.is_evicted.store(true, Ordering::Release);
            eviction.waker.wake();
        }
    }
}

impl PartialRequest {
    /// Updates the number of bytes that have arrived, and drops the oldest requests if the bound is exceeded.
    pub fn set_received(&self, bytes: usize) {
        let all = &mut *self.partial_requests.lock();
        let Some(part) = all.parts.get_mut(&self.number) else { return };
        let now = CALL_BYTES.saturating_add(bytes);
        all.bytes = all.bytes - std::mem::replace(&mut part.bytes, now) + now;
        all.evict_down_to(self.partial_requests.bytes_max);
    }

    /// Resolves with the status for the caller if this request was dropped.
    pub fn poll_evicted(&self, context: &mut Context<'_>) -> Poll<Status> {
        self.eviction.waker.register(context.waker());
        if self.eviction.is_evicted.load(Ordering::Acquire) { Poll::Ready(too_many_requests()) } else { Poll::Pending }
    }

    /// See [`PartialRequest::poll_evicted`].
    pub async fn evicted(&self) -> Status {
        poll_fn(|context| self.poll_evicted(context)).await
    }
}

impl Drop for PartialRequest {
    fn drop(&mut self) {
        self.partial_requests.lock().remove(self.number);
    }
}

fn too_many_requests() -> Status {
    member::failure::status(ClientError::RequestTooManyRequests)
}

/// See [`PartialRequests::hold`].
pub struct Held<B> {
    body: B,
    bytes: usize,
    partial: Option<PartialRequest>,
    partial_requests: Arc<PartialRequests>,
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for Held<B> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        if let Some(partial) = &this.partial
            && let Poll::Ready(status) = partial.poll_evicted(context)
        {
            return Poll::Ready(Some(Err(status.into())));
        }
        let polled = Pin::new(&mut this.body).poll_frame(context);
        if polled.is_pending() && this.partial.is_none() {
            let partial = this.partial_requests.begin(this.bytes);
            // This registers the waker. The request may also have been dropped at once.
            let evicted = partial.poll_evicted(context);
            this.partial = Some(partial);
            if let Poll::Ready(status) = evicted {
                return Poll::Ready(Some(Err(status.into())));
            }
        }
        let frame = ready!(polled);
        if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()).and_then(Frame::data_ref) {
            this.bytes += data.len();
            if let Some(partial) = &this.partial {
                partial.set_received(this.bytes);
            }
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::poll;
    use std::pin::pin;

    #[tokio::test]
    async fn the_oldest_requests_are_evicted_and_finished_ones_free_their_share() {
        let partial_requests = PartialRequests::within(4 * CALL_BYTES);
        let [old, finished, young] = [0, 1, 2].map(|_| partial_requests.begin(0));
        drop(finished);
        young.set_received(CALL_BYTES);
        let (mut old_evicted, mut young_evicted) = (pin!(old.evicted()), pin!(young.evicted()));
        assert!(poll!(&mut old_evicted).is_pending() && poll!(&mut young_evicted).is_pending(), "four requests fit");
        let _last = partial_requests.begin(CALL_BYTES);
        assert_eq!(old_evicted.await.message(), ClientError::RequestTooManyRequests.text());
        assert!(poll!(&mut young_evicted).is_pending());
        old.set_received(10 * CALL_BYTES);
        assert!(poll!(&mut young_evicted).is_pending(), "an evicted request evicts no others");
        let alone = partial_requests.begin(100 * CALL_BYTES);
        assert!(poll!(pin!(alone.evicted())).is_ready());
        let all = partial_requests.lock();
        assert_eq!((all.bytes, all.parts.len()), (0, 0));
    }
}
