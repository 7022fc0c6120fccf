//! HTTP/1 clients that close their sending side after the request, as `nc -N` does, and still expect the response.
//! `hyper` takes that for the end of the client and drops the response, so [`HalfClosed`] reports the end of the input
//! only after the response was sent. There are two exceptions: a response without an end, such as a watch, and a call
//! that waits for other clients end with the client.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use hyper::service::Service;
use nonpoison::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use httpserver::ConnectionState;
use member::caller_gone::CallerGone;
use web::gateway;

/// How long a call that waits for other clients may continue after its own client has closed its sending side. A client
/// that waits for a lock and then leaves must not get the lock.
const WAITING_CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Shared by a connection and its service.
#[derive(Default)]
struct PendingAnswer {
    /// A request has arrived, and its response was not sent completely.
    answer: AtomicBool,
    /// The client has closed its sending side. If it has closed both, that looks the same.
    end: CallerGone,
    /// Wakes the task that reads the connection.
    reader: Mutex<Option<Waker>>,
}

impl PendingAnswer {
    fn settle(&self) {
        self.answer.store(false, Ordering::Relaxed);
        if let Some(reader) = self.reader.lock().take() {
            reader.wake();
        }
    }
}

/// A connection that delays the end of its input.
pub struct HalfClosed<S> {
    stream: S,
    peer: Arc<ConnectionState>,
    pending: Arc<PendingAnswer>,
    has_ended: bool,
}

/// The body of a request. If a handler waits for more of it after the client has closed its sending side, the
/// connection must report the end, or the handler would wait forever.
pub struct Http1Body {
    body: Incoming,
    pending: Arc<PendingAnswer>,
}

impl Body for Http1Body {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.body).poll_frame(context);
        // `hyper` has returned everything that arrived before the end.
        if polled.is_pending() && this.pending.end.is_set() {
            this.pending.settle();
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The service of such a connection.
pub struct HalfClosedService<D> {
    routes: D,
    pending: Arc<PendingAnswer>,
}

/// Wraps a connection and its service.
pub fn keep_half_open<S, D>(stream: S, routes: D, peer: Arc<ConnectionState>) -> (HalfClosed<S>, HalfClosedService<D>) {
    let pending = Arc::new(PendingAnswer::default());
    (HalfClosed { stream, peer, pending: pending.clone(), has_ended: false }, HalfClosedService { routes, pending })
}

impl<D, B> Service<http::Request<Incoming>> for HalfClosedService<D>
where
    D: Service<http::Request<Http1Body>, Response = http::Response<B>>,
    D::Future: Send + 'static,
    D::Error: Send,
    B: Body + Send,
{
    type Response = D::Response;
    type Error = D::Error;
    type Future = Pin<Box<dyn Future<Output = Result<D::Response, D::Error>> + Send>>;

    fn call(&self, request: http::Request<Incoming>) -> Self::Future {
        self.pending.answer.store(true, Ordering::Relaxed);
        let pending = self.pending.clone();
        let waits = gateway::waits_for_others(request.uri().path());
        let response = self.routes.call(request.map(|body| Http1Body { body, pending: pending.clone() }));
        Box::pin(async move {
            let mut response = std::pin::pin!(pending.end.scope(response));
            let early =
                if waits { tokio::time::timeout(WAITING_CALL_TIMEOUT, response.as_mut()).await.ok() } else { None };
            let answer = match early {
                Some(answer) => answer,
                None => {
                    if waits {
                        pending.settle();
                    }
                    response.await
                }
            };
            let is_endless = |answer: &D::Response| {
                answer.body().size_hint().exact().is_none() && answer.extensions().get::<web::Finite>().is_none()
            };
            if answer.as_ref().is_ok_and(is_endless) {
                pending.settle();
            }
            answer
        })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HalfClosed<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.has_ended {
            let before = buffer.filled().len();
            std::task::ready!(Pin::new(&mut this.stream).poll_read(context, buffer))?;
            this.has_ended = buffer.filled().len() == before && buffer.remaining() > 0;
            if this.has_ended {
                this.pending.end.note();
            }
        }
        if this.has_ended && this.pending.answer.load(Ordering::Relaxed) {
            *this.pending.reader.lock() = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HalfClosed<S> {
    netio::forward_writes!();

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        std::task::ready!(Pin::new(&mut this.stream).poll_flush(context))?;
        // `hyper` flushes when it has nothing left to write, and a call is in progress until its whole response was
        // taken.
        if this.pending.answer.load(Ordering::Relaxed) && this.peer.is_idle() {
            this.pending.settle();
        }
        Poll::Ready(Ok(()))
    }
}
