//! The task of an HTTP/2 connection: reads and writes, begins and polls calls, and keeps them within the connection's
//! share of memory. Without room, new calls wait and streams produce only what can be sent. If that is not enough, or
//! others need the memory, calls are dropped.

use crate::ConnectionState;
use crate::call::Call;
use crate::control::{Control, ProbeTimer, Signals};
use crate::held::HeldRequests;
use crate::memory::Memory;
use crate::request_body::{BodyChannel, IncomingBody};
use crate::serve::{ConnectionOptions, Service};
use crate::wakeups::{SlotWaker, Wakeups};
use bytes::BytesMut;
use fnv::FnvHashMap;
use http::header::EXPECT;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, Version};
use http2::{Config, Connection, ErrorCode, Event, Request};
use memory_budget::{Account, Claim, Exhausted, SMALL_BYTES, STALL_TIME};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

/// The initial size of the read buffer. It doubles whenever a read fills it.
pub(crate) const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 64 << 10;
/// The most slices in one vectored write.
const SLICES_MAX: usize = 32;
/// With this much unwritten output, nothing more is read. Flow control does not bound the heads of responses, resets and
/// window updates, so only this stops a client that asks and never reads.
const UNWRITTEN_BYTES_MAX: usize = 1 << 20;
/// The same limit while the account is overdrawn. Response data alone never reaches it.
const UNWRITTEN_BYTES_OVERDRAWN: usize = 192 << 10;
/// The most for the heads of all streams, however large the budget is.
const STREAMS_BYTES_MAX: usize = 256 << 20;
/// About the memory of a call in progress, without its head and its data.
const CALL_BYTES: usize = 3 << 10;
/// A piece of a stream never ends its call, since the client may be about to read it. A larger part may.
const PIECE_BYTES_MAX: usize = 192 << 10;
/// One claim ends at most one in this many stalled calls, because the first ones may free enough memory.
const CLAIMED_PART: usize = 4;

struct Slot<S: Service> {
    flag: Arc<SlotWaker>,
    waker: Waker,
    call: Option<Call<S>>,
}

pub(crate) struct Driver<'a, S: Service> {
    peer: &'a Arc<ConnectionState>,
    service: S,
    connection: Connection,
    input: BytesMut,
    read_bytes: usize,
    slots: Vec<Slot<S>>,
    free: Vec<usize>,
    /// The slot of each stream's call.
    calls: FnvHashMap<u32, usize>,
    held: HeldRequests,
    /// The stream of the one call that runs although there is no memory for it, so that the connection always makes
    /// progress.
    admitted_alone: Option<u32>,
    /// Resolves when held requests can begin.
    room: Option<Pin<Box<dyn Future<Output = ()> + Send + 'a>>>,
    memory: Memory,
    probe_timer: ProbeTimer,
    needs_flush: bool,
    wakeups: Arc<Wakeups>,
    woken: Vec<usize>,
    control: Arc<SlotWaker>,
    control_waker: Waker,
    pub error: Option<http2::ConnectionError>,
    pub is_stopping: bool,
}

/// The slot number of the control future.
const CONTROL: usize = usize::MAX;

impl<'a, S: Service> Driver<'a, S> {
    pub fn new(options: ConnectionOptions, peer: &'a Arc<ConnectionState>, service: S, is_vectored: bool) -> Self {
        let config = Config {
            // An unreachable limit is not announced, because some clients would try to reach it.
            streams_max: Some(options.streams_max).filter(|max| !matches!(max, 0 | &u32::MAX)),
            streams_bytes_max: STREAMS_BYTES_MAX,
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
            held: HeldRequests::new(&peer.account),
            admitted_alone: None,
            room: None,
            memory: Memory::new(&peer.account),
            probe_timer: ProbeTimer::default(),
            needs_flush: false,
            // Polls the control future for the first time.
            woken: vec![CONTROL],
            control_waker: control.clone().into(),
            control,
            wakeups,
            error: None,
            is_stopping: false,
        }
    }

    pub fn poll<T: AsyncRead + AsyncWrite + Unpin>(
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
            if self.poll_woken(signals, control.as_mut()).is_pending() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.release_held();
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
            if self.poll_read(stream, context)?.is_pending()
                && self.poll_memory(is_written, context)?.is_pending()
                && self.probe_timer.poll(&mut self.connection, context).is_pending()
                && self.wakeups.try_park()
            {
                return Poll::Pending;
            }
        }
    }

    fn account(&self) -> &'a Account {
        &self.peer.account
    }

    /// Pending if the task has used up the budget that tokio gives it for one turn. The other calls would only be woken again
    /// then, and a backlog of them would take quadratic time.
    fn poll_woken(&mut self, signals: &Signals, mut control: Pin<&mut impl Future<Output = ()>>) -> Poll<()> {
        let mut woken = std::mem::take(&mut self.woken);
        if woken.is_empty() {
            self.wakeups.take(&mut woken);
        }
        let mut polled = 0;
        for slot in woken.iter().copied().take_while(|_| tokio::task::coop::has_budget_remaining()) {
            polled += 1;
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
        woken.drain(..polled);
        self.woken = woken;
        if self.woken.is_empty() { Poll::Ready(()) } else { Poll::Pending }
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
                self.end_call(stream);
                self.held.remove(stream);
            }
            Event::Drained { stream } => {
                if let Some(slot) = self.calls.get(&stream).copied() {
                    if let Some(call) = &mut self.slots[slot].call {
                        call.drained();
                    }
                    self.poll_call(slot);
                }
            }
        }
    }

    fn request_body(&self, stream: u32) -> Option<Arc<BodyChannel>> {
        self.slots[*self.calls.get(&stream)?].call.as_ref()?.request.clone()
    }

    /// Starts a call, or holds or refuses the request if there is no room.
    fn admit(&mut self, request: Box<Request>) {
        let stream = request.stream;
        self.connection.release(stream, request.body.len());
        if self.held.is_empty() && self.account().has_room() {
            return self.begin(*request);
        }
        let may_wait = self.service.may_wait(request.head.path.path());
        if may_wait && self.held.is_empty() && self.may_begin_alone() {
            self.admitted_alone = Some(stream);
            return self.begin(*request);
        }
        self.update_charge();
        if self.account().is_overdrawn() || may_wait && self.account().has_too_much_input() {
            self.refuse(stream);
        } else if may_wait {
            self.held.push(request);
        } else {
            self.begin(*request);
        }
    }

    fn may_begin_alone(&self) -> bool {
        self.admitted_alone.is_none() && !self.account().has_unread()
    }

    /// Adds data to a request that waits.
    fn hold_data(&mut self, stream: u32, data: &[u8], is_complete: bool) {
        if self.held.add_data(stream, data, is_complete) {
            self.memory.blocked_since = None;
            self.update_charge();
            if self.account().has_too_much_input() {
                self.held.remove(stream);
                self.refuse(stream);
            }
        }
    }

    /// The code tells the client that the request was not processed and can be retried.
    fn refuse(&mut self, stream: u32) {
        self.connection.reset(stream, ErrorCode::REFUSED_STREAM);
        self.account().note_loss(1);
    }

    /// Begins calls that have waited, as far as there is room.
    fn release_held(&mut self) {
        while !self.held.is_empty() {
            self.update_charge();
            let has_room = self.account().has_room();
            let Some(request) = (has_room || self.may_begin_alone()).then(|| self.held.pop_first()).flatten() else {
                return;
            };
            if !has_room {
                self.admitted_alone = Some(request.stream);
            }
            self.begin(request);
        }
    }

    #[inline]
    fn update_charge(&mut self) {
        let Driver { connection, calls, held, .. } = self;
        let other_bytes = connection.streams_bytes() + connection.unwritten_bytes() + calls.len() * CALL_BYTES;
        self.memory.update(connection.waiting_input_bytes() + held.bytes, other_bytes);
    }

    /// Resolves if memory has made more work: calls were dropped, or held ones can begin. Fails if the whole connection
    /// has to go.
    fn poll_memory(&mut self, is_written: bool, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.update_charge();
        let has_input = self.connection.waiting_input_bytes() > 2 * SMALL_BYTES;
        if has_input && self.account().has_too_much_input() {
            return Poll::Ready(Err(self.drop_connection()));
        }
        let awaits_client = has_input || !is_written || self.held.incomplete > 0;
        if let Poll::Ready(claim) = self.memory.poll_claim(awaits_client, context)
            && self.drop_stalled_calls(claim)?
        {
            return Poll::Ready(Ok(()));
        }
        // Without unread output, the end of a call wakes this task.
        if self.held.is_empty() || !self.account().has_unread() {
            self.room = None;
            return Poll::Pending;
        }
        let account = self.account();
        ready!(self.room.get_or_insert_with(|| Box::pin(account.wait_out_of_turn())).as_mut().poll(context));
        self.room = None;
        Poll::Ready(Ok(()))
    }

    /// Drops the calls that have been stalled longest. Returns whether there were any.
    fn drop_stalled_calls(&mut self, claim: Claim) -> io::Result<bool> {
        let now = tokio::time::Instant::now();
        let calls = self.slots.iter().filter_map(|slot| slot.call.as_ref());
        let mut waits: Vec<_> = calls.filter_map(|call| Some((call.unread?.since, call.stream))).collect();
        waits.sort_unstable();
        let oldest = waits.first().map(|(since, _)| *since).into_iter().chain(self.memory.blocked_since).min();
        self.memory.restart_stall(oldest.unwrap_or(now));
        if waits.is_empty() && claim == Claim::Others && oldest.is_some_and(|since| now >= since + STALL_TIME) {
            return Err(self.drop_connection());
        }
        let helps = |stream| claim == Claim::Others || self.connection.is_held_back(stream);
        waits.retain(|(since, stream)| now >= *since + STALL_TIME && helps(*stream));
        waits.truncate(waits.len().div_ceil(CLAIMED_PART));
        waits.iter().for_each(|(_, stream)| self.drop_call(*stream));
        Ok(!waits.is_empty())
    }

    /// After this code, clients open a watch again at the revision that they have reached.
    fn drop_call(&mut self, stream: u32) {
        self.connection.reset(stream, ErrorCode::INTERNAL_ERROR);
        self.end_call(stream);
        self.account().note_loss(1);
    }

    fn drop_connection(&self) -> io::Error {
        self.account().note_loss(self.calls.len().max(1) as u64);
        io::Error::other(Exhausted)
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
        self.update_charge();
    }

    fn poll_call(&mut self, slot: usize) {
        let Slot { flag, waker, call } = &mut self.slots[slot];
        let Some(active) = call else { return };
        flag.reset();
        let stream = active.stream;
        let is_done = active.poll(&mut self.connection, &self.peer.account, &mut Context::from_waker(waker)).is_ready();
        if let Some(body) = &active.request {
            let consumed = body.take_consumed();
            if consumed > 0 {
                self.connection.release(stream, consumed);
            }
        }
        if is_done {
            return self.end_call(stream);
        }
        let bytes = active.unread.map_or(0, |unread| unread.bytes);
        let before = std::mem::replace(&mut active.charged_bytes, bytes);
        if bytes != before {
            self.memory.replace_unread(before, bytes);
            self.update_charge();
            if bytes > before + PIECE_BYTES_MAX && self.account().is_overdrawn() {
                self.drop_call(stream);
            }
        }
    }

    fn end_call(&mut self, stream: u32) {
        let Some(slot) = self.calls.remove(&stream) else { return };
        let Some(call) = self.slots[slot].call.take() else { return };
        if call.charged_bytes > 0 {
            self.memory.replace_unread(call.charged_bytes, 0);
        }
        self.admitted_alone.take_if(|alone| *alone == stream);
        if let Some(body) = &call.request {
            // Another task may still read it.
            body.cancel();
            // A dropped body counts what it has not read as consumed.
            let body = body.clone();
            drop(call);
            self.connection.release(stream, body.take_consumed());
        }
        self.free.push(slot);
    }

    fn poll_write<T: AsyncWrite + Unpin>(&mut self, stream: &mut T, context: &mut Context<'_>) -> Poll<io::Result<()>> {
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
            self.needs_flush = true;
        }
        // TLS may hold the last bytes back while the socket is full.
        if self.needs_flush {
            ready!(Pin::new(stream).poll_flush(context))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// A connection that waits keeps no large buffer.
    #[inline]
    fn shrink_input(&mut self) {
        if self.input.is_empty() && self.input.capacity().max(self.read_bytes) > READ_BYTES_MIN {
            self.input = BytesMut::new();
            self.read_bytes = READ_BYTES_MIN;
        }
    }

    fn poll_read<T: AsyncRead + Unpin>(&mut self, stream: &mut T, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The write that waits for the client wakes this task.
        let unwritten = self.connection.unwritten_bytes();
        let is_ahead =
            unwritten > UNWRITTEN_BYTES_OVERDRAWN && (unwritten > UNWRITTEN_BYTES_MAX || self.account().is_overdrawn());
        if is_ahead || self.connection.is_closing() {
            self.shrink_input();
            return Poll::Pending;
        }
        self.input.reserve(self.read_bytes);
        let before = self.input.len();
        let read = match pin!(stream.read_buf(&mut self.input)).poll(context) {
            Poll::Ready(read) => read?,
            Poll::Pending => {
                self.shrink_input();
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
            Vec::from_iter(self.calls.keys().copied()).into_iter().for_each(|stream| self.end_call(stream));
            self.held = HeldRequests::new(self.account());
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
