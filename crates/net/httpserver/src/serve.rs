//! Serves one HTTP/2 connection, with all its calls, in one task.
//!
//! The protocol is in the crate `http2`; this module does the I/O, polls calls and runs timers. Responses that are
//! ready at the same time are sent in one write.

use crate::ConnectionState;
use crate::call::Call;
use crate::control::{Control, Signals};
use crate::request_body::{BodyChannel, IncomingBody};
use crate::wakeups::{SlotWaker, Wakeups};
use bytes::BytesMut;
use fnv::FnvHashMap;
use http::header::EXPECT;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, Version};
use http_body::Body;
use http2::{Config, Connection, ErrorCode, Event, Request};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The initial size of the read buffer. It doubles whenever a read fills it.
const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 64 << 10;
/// The most slices in one vectored write.
const SLICES_MAX: usize = 32;
/// With this much unwritten output, nothing more is read. Flow control does not bound the heads of responses, resets and
/// window updates, so only this stops a client that asks and never reads.
const UNWRITTEN_BYTES_MAX: usize = 1 << 20;
/// The memory limit for requests that wait because the backlog is full. Further requests are refused.
const HELD_BYTES_MAX: usize = 32 << 20;
/// The memory overhead of a waiting request.
const HELD_REQUEST_BYTES: usize = 4 << 10;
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
    /// All at once, or in small parts that must not be delayed.
    Buffered,
    /// Incrementally, as events occur.
    Events,
    /// Incrementally, by reading from the store.
    Paged,
}

pub trait ResponseBody: Body<Data = bytes::Bytes> + Send + Unpin {
    fn kind(&self) -> ResponseKind;
}

/// Handles the calls of a connection.
pub trait Service: Sized {
    type Body: ResponseBody;
    type Response: Future<Output = Result<http::Response<Self::Body>, Infallible>> + Send + Unpin;
    /// Lives as long as the call.
    type Guard: Send;

    /// Whether a request for this path may wait while the client does not read its responses.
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

struct Slot<S: Service> {
    flag: Arc<SlotWaker>,
    waker: Waker,
    call: Option<Call<S>>,
}

/// A request that waits until the client has read earlier responses.
struct HeldRequest {
    request: Box<Request>,
    /// Data that arrived after the head.
    rest: Vec<u8>,
}

impl HeldRequest {
    fn bytes(&self) -> usize {
        HELD_REQUEST_BYTES + self.request.body.len() + self.rest.len()
    }
}

struct Driver<'a, S: Service> {
    peer: &'a Arc<ConnectionState>,
    service: S,
    connection: Connection,
    input: BytesMut,
    read_bytes: usize,
    slots: Vec<Slot<S>>,
    free: Vec<usize>,
    /// The slot of each stream's call.
    calls: FnvHashMap<u32, usize>,
    /// By stream, and so in the order of their arrival.
    held: BTreeMap<u32, HeldRequest>,
    held_bytes: usize,
    wakeups: Arc<Wakeups>,
    woken: Vec<usize>,
    control: Arc<SlotWaker>,
    control_waker: Waker,
    error: Option<http2::ConnectionError>,
    is_stopping: bool,
}

/// The slot number of the control future.
const CONTROL: usize = usize::MAX;

impl<'a, S: Service> Driver<'a, S> {
    fn new(options: ConnectionOptions, peer: &'a Arc<ConnectionState>, service: S, is_vectored: bool) -> Self {
        let config = Config {
            // An unreachable limit is not announced, because some clients would try to reach it.
            streams_max: Some(options.streams_max).filter(|max| !matches!(max, 0 | &u32::MAX)),
            ping_interval_min: options.client_ping_interval_min,
            copies_all: !is_vectored,
            ..Config::default()
        };
        let wakeups = Arc::<Wakeups>::default();
        let control = SlotWaker::new(wakeups.clone(), CONTROL);
        Driver {
            peer,
            service,
            connection: Connection::new(config, Instant::now()),
            input: BytesMut::new(),
            read_bytes: READ_BYTES_MIN,
            slots: Vec::new(),
            free: Vec::new(),
            calls: FnvHashMap::default(),
            held: BTreeMap::new(),
            held_bytes: 0,
            // Polls the control future for the first time.
            woken: vec![CONTROL],
            control_waker: control.clone().into(),
            control,
            wakeups,
            error: None,
            is_stopping: false,
        }
    }

    fn poll<T: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        stream: &mut T,
        signals: &Signals,
        mut control: Pin<&mut impl Future<Output = ()>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        self.wakeups.begin(context);
        loop {
            while let Some(event) = self.connection.next_event() {
                self.handle(event);
            }
            self.poll_woken(signals, control.as_mut());
            if self.connection.has_events() {
                continue;
            }
            let is_written = self.poll_write(stream, context)?.is_ready();
            if is_written && self.connection.is_finished() {
                return Poll::Ready(Ok(()));
            }
            if self.connection.has_events() {
                continue;
            }
            if self.poll_read(stream, context)?.is_pending() && self.wakeups.try_park() {
                return Poll::Pending;
            }
        }
    }

    fn poll_woken(&mut self, signals: &Signals, mut control: Pin<&mut impl Future<Output = ()>>) {
        let mut woken = std::mem::take(&mut self.woken);
        if woken.is_empty() {
            self.wakeups.take(&mut woken);
        }
        for slot in woken.drain(..) {
            if slot != CONTROL {
                self.poll_call(slot);
                continue;
            }
            self.control.reset();
            // The future never resolves; it is dropped with the connection.
            let _pending = control.as_mut().poll(&mut Context::from_waker(&self.control_waker));
            match signals.take() {
                Control::None => {}
                Control::Ping => self.connection.ping(),
                Control::Stop => {
                    self.is_stopping = true;
                    self.connection.shut_down();
                }
                Control::Close => self.connection.close(ErrorCode::NO_ERROR, ""),
            }
        }
        self.woken = woken;
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Request(request) => self.admit(request),
            Event::OversizedRequest { stream } => {
                let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
                self.connection.send_head(stream, status, &HeaderMap::new(), true);
            }
            Event::Data { stream, data, is_complete } => match self.request_body(stream) {
                Some(body) => {
                    body.push(data, is_complete);
                    let consumed = body.take_consumed();
                    self.connection.release(stream, consumed);
                }
                None => {
                    self.connection.release(stream, data.len());
                    self.hold_data(stream, &data, is_complete);
                }
            },
            Event::Trailers { stream, trailers } => match self.request_body(stream) {
                Some(body) => body.end(trailers),
                None => self.hold_data(stream, &[], true),
            },
            Event::Reset { stream, .. } => {
                self.peer.backlog.remove(stream);
                if let Some(slot) = self.calls.remove(&stream) {
                    self.end_call(slot);
                } else if let Some(held) = self.held.remove(&stream) {
                    self.held_bytes -= held.bytes();
                }
                self.release_held();
            }
            Event::Drained { stream } => {
                self.peer.backlog.remove(stream);
                if let Some(slot) = self.calls.get(&stream).copied() {
                    if let Some(call) = &mut self.slots[slot].call {
                        call.drained();
                    }
                    self.poll_call(slot);
                }
                self.release_held();
            }
        }
    }

    fn request_body(&self, stream: u32) -> Option<Arc<BodyChannel>> {
        self.slots[*self.calls.get(&stream)?].call.as_ref()?.request.clone()
    }

    /// Starts a call, or queues the request if the backlog is full.
    fn admit(&mut self, request: Box<Request>) {
        let stream = request.stream;
        self.connection.release(stream, request.body.len());
        let backlog = &self.peer.backlog;
        let waits = (backlog.is_full() || !self.held.is_empty())
            && (self.service.may_wait(request.head.path.path()) || backlog.is_overfull());
        if !waits {
            return self.begin(*request);
        }
        let held = HeldRequest { request, rest: Vec::new() };
        self.held_bytes += held.bytes();
        self.held.insert(stream, held);
        self.check_held(stream);
    }

    /// Adds data to a request that waits.
    fn hold_data(&mut self, stream: u32, data: &[u8], is_complete: bool) {
        if let Some(held) = self.held.get_mut(&stream) {
            held.rest.extend_from_slice(data);
            held.request.is_complete = is_complete;
            self.held_bytes += data.len();
            self.check_held(stream);
        }
    }

    /// Refuses a request if too many wait.
    fn check_held(&mut self, stream: u32) {
        if self.held_bytes > HELD_BYTES_MAX
            && let Some(held) = self.held.remove(&stream)
        {
            self.held_bytes -= held.bytes();
            // This code tells the client that the request was not processed and can be retried.
            self.connection.reset(stream, ErrorCode::REFUSED_STREAM);
        }
    }

    /// Begins calls that have waited, if the client has read enough.
    fn release_held(&mut self) {
        while !self.peer.backlog.is_full()
            && let Some((_, held)) = self.held.pop_first()
        {
            self.held_bytes -= held.bytes();
            let HeldRequest { mut request, rest } = held;
            if !rest.is_empty() {
                request.body = [&request.body[..], &rest].concat().into();
            }
            self.begin(*request);
        }
    }

    fn begin(&mut self, request: Request) {
        let Request { stream, head, body, is_complete } = request;
        let slot = self.free.pop().unwrap_or_else(|| {
            let flag = SlotWaker::new(self.wakeups.clone(), self.slots.len());
            self.slots.push(Slot { waker: flag.clone().into(), flag, call: None });
            self.slots.len() - 1
        });
        let is_continue = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"100-continue");
        if !is_complete && head.headers.get(EXPECT).is_some_and(is_continue) {
            self.connection.send_continue(stream);
        }
        let channel = (!is_complete).then(|| BodyChannel::new(self.slots[slot].flag.clone()));
        let mut request = http::Request::new(IncomingBody::new(body, channel.clone()));
        *request.method_mut() = head.method;
        *request.uri_mut() = Uri::from(head.path);
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = head.headers;
        let parts = self.service.call(request, head.authority);
        self.slots[slot].call = Some(Call::new(stream, parts, channel));
        self.calls.insert(stream, slot);
        self.poll_call(slot);
    }

    fn poll_call(&mut self, slot: usize) {
        let Slot { flag, waker, call } = &mut self.slots[slot];
        let Some(active) = call else { return };
        flag.reset();
        let stream = active.stream;
        let is_done = active.poll(&mut self.connection, self.peer, &mut Context::from_waker(waker)).is_ready();
        if let Some(body) = &active.request {
            let consumed = body.take_consumed();
            if consumed > 0 {
                self.connection.release(stream, consumed);
            }
        }
        if is_done {
            self.calls.remove(&stream);
            self.end_call(slot);
        }
    }

    fn end_call(&mut self, slot: usize) {
        let Some(call) = self.slots[slot].call.take() else { return };
        if let Some(body) = &call.request {
            // Another task may still read it.
            body.cancel();
            let (stream, consumed) = (call.stream, body.take_consumed());
            drop(call);
            self.connection.release(stream, consumed);
        }
        self.free.push(slot);
    }

    fn poll_write<T: AsyncWrite + Unpin>(&mut self, stream: &mut T, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut has_written = false;
        loop {
            let output = self.connection.output();
            if output.is_empty() {
                break;
            }
            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let written = match output.slices(&mut slices) {
                1 => Pin::new(&mut *stream).poll_write(context, output.first()),
                count => Pin::new(&mut *stream).poll_write_vectored(context, &slices[..count]),
            };
            self.peer.record_write_attempt(&written);
            match written? {
                Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(written) => output.advance(written),
                Poll::Pending => return Poll::Pending,
            }
            has_written = true;
        }
        if has_written { Pin::new(stream).poll_flush(context) } else { Poll::Ready(Ok(())) }
    }

    fn poll_read<T: AsyncRead + Unpin>(&mut self, stream: &mut T, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The write that waits for the client wakes this task.
        if self.connection.is_closing() || self.connection.unwritten_bytes() > UNWRITTEN_BYTES_MAX {
            return Poll::Pending;
        }
        self.input.reserve(self.read_bytes);
        let before = self.input.len();
        let read = match pin!(stream.read_buf(&mut self.input)).poll(context) {
            Poll::Ready(read) => read?,
            Poll::Pending => {
                if self.input.is_empty() && self.input.capacity() > READ_BYTES_MIN {
                    // Idle connections keep no large buffers.
                    self.input = BytesMut::new();
                    self.read_bytes = READ_BYTES_MIN;
                }
                return Poll::Pending;
            }
        };
        if read == 0 {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        if self.input.len() - before >= self.read_bytes {
            self.read_bytes = (self.read_bytes * 2).min(READ_BYTES_MAX);
        }
        self.peer.record_read();
        if let Err(error) = self.connection.receive(&mut self.input, Instant::now()) {
            self.error = Some(error);
            self.calls.clear();
            self.slots.clear();
            self.free.clear();
            self.held.clear();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: Service> Drop for Driver<'_, S> {
    fn drop(&mut self) {
        // Tasks that read a request learn that it has ended.
        for body in self.slots.iter().filter_map(|slot| slot.call.as_ref()?.request.as_ref()) {
            body.cancel();
        }
    }
}
