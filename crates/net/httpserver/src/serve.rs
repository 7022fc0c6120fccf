//! Serves one HTTP/2 connection, with all its calls, in one task.
//!
//! The protocol is in the crate `http2`; `driver` does the I/O, polls calls and runs timers. Responses that are ready at
//! the same time are sent in one write.

use crate::ConnectionState;
use crate::control::Signals;
use crate::driver::{Driver, READ_BYTES_MIN};
use crate::request_body::IncomingBody;
use bytes::BytesMut;
use http::HeaderValue;
use http_body::Body;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// How long the socket stays open after a protocol error, so that the client can read the GOAWAY frame.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

/// How connections are served.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionOptions {
    /// The maximum number of concurrent calls; 0 for no limit.
    pub streams_max: u32,
    /// The interval at which silent clients are pinged; `None` for never.
    pub ping_interval: Option<Duration>,
    /// How long a client may take to answer a ping.
    pub ping_timeout: Duration,
    /// The minimum interval of the client's pings; zero for no limit.
    pub client_ping_interval_min: Duration,
}

/// How a response is produced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseKind {
    /// It is in memory already.
    Whole,
    /// Part by part, when the connection asks for one.
    Incremental,
    /// In parts whose memory the call has reserved.
    Reserved,
}

pub trait ResponseBody: Body<Data = bytes::Bytes> + Send + Unpin {
    fn kind(&self) -> ResponseKind;

    /// Ends the body if only constant trailers are left of it. As a frame, they would have to be built for each call.
    fn take_constant_trailers(&mut self) -> Option<&'static http::HeaderMap> {
        None
    }
}

/// Handles the calls of a connection.
pub trait Service: Sized {
    type Body: ResponseBody;
    type Response: Future<Output = Result<http::Response<Self::Body>, Infallible>> + Send + Unpin;
    /// Lives as long as the call.
    type Guard: Send;

    /// Whether a request for this path may wait for memory. It must not be one that waits for later requests.
    fn may_wait(&self, path: &str) -> bool;

    /// Starts a call. `authority` is not validated.
    fn call(&self, request: http::Request<IncomingBody>, authority: Option<HeaderValue>) -> CallParts<Self>;
}

/// A call that has begun.
pub struct CallParts<S: Service> {
    pub response: S::Response,
    pub deadline: Option<tokio::time::Instant>,
    pub guard: S::Guard,
}

/// Serves a connection until it ends. Once `stop` resolves, the client is asked to send no more requests, and those that
/// it has sent are served. It is then up to the client to close the connection, so the caller sets a time limit
/// ([`ConnectionState::grace_period`]).
pub async fn serve<T, S>(
    mut stream: T,
    options: ConnectionOptions,
    peer: &Arc<ConnectionState>,
    stop: impl Future<Output = ()>,
    service: S,
) -> io::Result<()>
where
    T: AsyncRead + AsyncWrite + Unpin,
    S: Service,
{
    peer.set_http2();
    let signals = Signals::default();
    let mut control = pin!(crate::control::watch(&signals, options, peer, stop));
    let mut driver = Driver::new(options, peer, service, stream.is_write_vectored());
    let ended = poll_fn(|context| driver.poll(&mut stream, &signals, control.as_mut(), context)).await;
    let (error, is_stopping) = (driver.error.take(), driver.is_stopping);
    drop(driver);
    ended?;
    stream.shutdown().await?;
    if error.is_none() && !is_stopping {
        return Ok(());
    }
    // Data that arrives at a closed socket resets the connection, and the client loses what it has not read yet.
    let mut buffer = BytesMut::with_capacity(READ_BYTES_MIN);
    let rest = async {
        while let Ok(1..) = stream.read_buf(&mut buffer).await {
            buffer.clear();
        }
    };
    let Some(error) = error else {
        rest.await;
        return Ok(());
    };
    let _either = tokio::time::timeout(LINGER_TIMEOUT, rest).await;
    Err(io::Error::other(error))
}
