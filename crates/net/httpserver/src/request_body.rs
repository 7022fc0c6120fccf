//! The body of a request.

use crate::wakeups::SlotWaker;
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use nonpoison::Mutex;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

/// The client has cancelled the request, or the connection is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the request was cancelled")]
pub struct Cancelled;

/// The body of a request. Data that arrived with the head is read without synchronisation.
pub struct IncomingBody {
    /// The data that arrived with the head.
    first: Bytes,
    /// `None` if `first` is the whole body.
    rest: Option<Arc<BodyChannel>>,
}

impl IncomingBody {
    pub(crate) fn new(first: Bytes, rest: Option<Arc<BodyChannel>>) -> IncomingBody {
        IncomingBody { first, rest }
    }
}

impl Drop for IncomingBody {
    fn drop(&mut self) {
        if let Some(rest) = &self.rest {
            let mut state = rest.state.lock();
            state.is_dropped = true;
            let unread = state.parts.drain(..).map(|part| part.len()).sum::<usize>();
            state.consumed += unread;
        }
    }
}

impl Body for IncomingBody {
    type Data = Bytes;
    type Error = Cancelled;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Cancelled>>> {
        let this = self.get_mut();
        if !this.first.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.first)))));
        }
        this.rest.as_ref().map_or(Poll::Ready(None), |rest| rest.poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_empty() && self.rest.as_ref().is_none_or(|rest| rest.state.lock().is_read())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.rest {
            None => SizeHint::with_exact(self.first.len() as u64),
            Some(_) => SizeHint::default(),
        }
    }
}

/// Passes the rest of a body from the connection's task to the reader.
pub(crate) struct BodyChannel {
    state: Mutex<BodyBuffer>,
    /// Wakes the connection, so that the client may send more.
    call: Arc<SlotWaker>,
}

#[derive(Default)]
struct BodyBuffer {
    parts: VecDeque<Bytes>,
    trailers: Option<HeaderMap>,
    end: Option<Result<(), Cancelled>>,
    /// Bytes that were read but not yet returned to the flow-control window.
    consumed: usize,
    reader: Option<Waker>,
    is_dropped: bool,
}

impl BodyBuffer {
    fn is_read(&self) -> bool {
        self.parts.is_empty() && self.trailers.is_none() && self.end == Some(Ok(()))
    }
}

impl BodyChannel {
    pub fn new(call: Arc<SlotWaker>) -> Arc<BodyChannel> {
        Arc::new(BodyChannel { state: Mutex::default(), call })
    }

    fn update(&self, update: impl FnOnce(&mut BodyBuffer)) {
        let mut state = self.state.lock();
        update(&mut state);
        let reader = state.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    pub fn push(&self, data: Bytes, is_last: bool) {
        self.update(|state| {
            if state.is_dropped {
                state.consumed += data.len();
            } else if !data.is_empty() {
                state.parts.push_back(data);
            }
            state.end = state.end.or(is_last.then_some(Ok(())));
        });
    }

    pub fn end(&self, trailers: HeaderMap) {
        self.update(|state| (state.trailers, state.end) = (Some(trailers), Some(Ok(()))));
    }

    pub fn cancel(&self) {
        self.update(|state| state.end = Some(Err(Cancelled)));
    }

    /// The number of bytes read since the previous call.
    pub fn take_consumed(&self) -> usize {
        std::mem::take(&mut self.state.lock().consumed)
    }

    fn poll_frame(&self, context: &Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Cancelled>>> {
        let mut state = self.state.lock();
        if let Some(part) = state.parts.pop_front() {
            state.consumed += part.len();
            let is_empty = state.parts.is_empty();
            drop(state);
            if is_empty {
                self.call.wake_by_ref();
            }
            return Poll::Ready(Some(Ok(Frame::data(part))));
        }
        if let Some(trailers) = state.trailers.take() {
            return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
        }
        match state.end {
            Some(end) => Poll::Ready(end.err().map(Err)),
            None => {
                state.reader = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}
