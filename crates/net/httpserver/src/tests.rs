//! Tests with clients that send raw frames and do not read. Everything runs on one thread, so the server is idle once
//! its counters stop changing.

use super::*;
use bytes::Bytes;
use http::HeaderValue;
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt, Full};
use http2::PREFACE;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, duplex, split};
use tokio::task::{LocalSet, spawn_local, yield_now};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_HEADERS: u8 = 4;
const END_STREAM: u8 = 1;
/// The number of rounds without a change after which the server counts as idle.
const QUIET_ROUNDS: usize = 200;
const BUDGET: u64 = 64 << 20;
/// What a single connection may hold: half of seven eighths.
const SHARE: usize = 28 << 20;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = (payload.len() as u32).to_be_bytes()[1..].to_vec();
    bytes.extend([kind, flags]);
    bytes.extend(stream.to_be_bytes());
    bytes.extend(payload);
    bytes
}

fn get(stream: u32, path: &str) -> Vec<u8> {
    let head = [&[0x82, 0x86, 0x04, path.len() as u8], path.as_bytes()].concat();
    frame(HEADERS, END_HEADERS | END_STREAM, stream, &head)
}

fn post(stream: u32, path: &str, body: &[u8]) -> Vec<u8> {
    let mut head = get(stream, path);
    head[4] = END_HEADERS;
    [head, frame(DATA, END_STREAM, stream, body)].concat()
}

fn reset(stream: u32) -> Vec<u8> {
    frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())
}

struct TestBody(Full<Bytes>);

impl Body for TestBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

impl ResponseBody for TestBody {
    fn kind(&self) -> ResponseKind {
        ResponseKind::Whole
    }
}

/// Reads the request and then sends a response of a fixed size.
struct TestService {
    response_bytes: usize,
    begun: Arc<AtomicUsize>,
    gate: Arc<Gate>,
}

/// Holds up the calls of `/gated` until it has a permit for them, and counts how often they are polled meanwhile.
struct Gate {
    semaphore: tokio::sync::Semaphore,
    polls: AtomicUsize,
}

impl Gate {
    fn shut() -> Arc<Gate> {
        Arc::new(Gate { semaphore: tokio::sync::Semaphore::new(0), polls: AtomicUsize::new(0) })
    }

    async fn pass(&self) {
        let mut acquire = std::pin::pin!(self.semaphore.acquire());
        let counted = std::future::poll_fn(|context| {
            self.polls.fetch_add(1, Ordering::Relaxed);
            acquire.as_mut().poll(context)
        });
        counted.await.expect("it is open").forget();
    }
}

impl Service for TestService {
    type Body = TestBody;
    type Response = Pin<Box<dyn Future<Output = Result<http::Response<TestBody>, Infallible>> + Send>>;
    type Guard = ();

    fn may_wait(&self, path: &str) -> bool {
        path != "/urgent"
    }

    fn call(&self, request: http::Request<IncomingBody>, _: Option<HeaderValue>) -> CallParts<TestService> {
        let (begun, bytes) = (self.begun.clone(), vec![7; self.response_bytes]);
        let gate = (request.uri() == "/gated").then(|| self.gate.clone());
        let response = Box::pin(async move {
            if let Some(gate) = gate {
                gate.pass().await;
            }
            let _read = request.into_body().collect().await;
            begun.fetch_add(1, Ordering::Relaxed);
            Ok(http::Response::new(TestBody(Full::new(bytes.into()))))
        });
        CallParts { response, deadline: None, guard: () }
    }
}

/// A server and its client.
struct Fixture {
    gate: Arc<Gate>,
    begun: Arc<AtomicUsize>,
    peer: Arc<ConnectionState>,
    /// How many frames of each kind the client has read, and the bytes of data in them.
    read: Rc<RefCell<BTreeMap<u8, usize>>>,
    data_bytes: Rc<Cell<usize>>,
    reading: Option<ReadHalf<DuplexStream>>,
    sent_bytes: Rc<Cell<usize>>,
    requests: tokio::sync::mpsc::UnboundedSender<Vec<u8>>,
}

const OPTIONS: ConnectionOptions = ConnectionOptions {
    streams_max: 0,
    ping_interval: None,
    ping_timeout: Duration::MAX,
    client_ping_interval_min: Duration::ZERO,
};

impl Fixture {
    fn start(response_bytes: usize, settings: &[u8]) -> Fixture {
        let (client, server) = duplex(64 << 10);
        let ledger = memory_budget::Ledger::new(Some(BUDGET));
        let (peer, begun) = (ConnectionState::in_ledger(None, &ledger), Arc::new(AtomicUsize::new(0)));
        spawn_local(async move { ledger.reclaim(drop).await });
        let gate = Gate::shut();
        let (state, service) = (peer.clone(), TestService { response_bytes, begun: begun.clone(), gate: gate.clone() });
        spawn_local(async move { serve(server, OPTIONS, &state, pending(), service).await });
        let (reading, mut writing) = split(client);
        let (requests, mut queue) = tokio::sync::mpsc::unbounded_channel::<Vec<u8>>();
        let sent_bytes = Rc::new(Cell::new(0));
        let sent = sent_bytes.clone();
        spawn_local(async move {
            while let Some(bytes) = queue.recv().await {
                writing.write_all(&bytes).await.expect("connected");
                sent.set(sent.get() + bytes.len());
            }
        });
        let fixture = Fixture {
            gate,
            begun,
            peer,
            read: Rc::default(),
            data_bytes: Rc::default(),
            reading: Some(reading),
            sent_bytes,
            requests,
        };
        fixture.send([PREFACE.to_vec(), frame(SETTINGS, 0, 0, settings)].concat());
        fixture
    }

    fn send(&self, bytes: Vec<u8>) {
        self.requests.send(bytes).expect("the client runs");
    }

    /// From now on the client reads, and enlarges the window of the connection by what it has read.
    fn read(&mut self) {
        let mut reading = self.reading.take().expect("it did not read before");
        let (read, data_bytes, requests) = (self.read.clone(), self.data_bytes.clone(), self.requests.clone());
        spawn_local(async move {
            loop {
                let mut header = [0; 9];
                if reading.read_exact(&mut header).await.is_err() {
                    return;
                }
                let [a, b, c, kind, ..] = header;
                let length = u32::from_be_bytes([0, a, b, c]);
                reading.read_exact(&mut vec![0; length as usize]).await.expect("a whole frame");
                *read.borrow_mut().entry(kind).or_default() += 1;
                if kind == DATA && length > 0 {
                    data_bytes.set(data_bytes.get() + length as usize);
                    requests.send(frame(WINDOW_UPDATE, 0, 0, &length.to_be_bytes())).expect("the client runs");
                }
            }
        });
    }

    fn frames(&self, kind: u8) -> usize {
        self.read.borrow().get(&kind).copied().unwrap_or_default()
    }

    /// Resolves when the server is idle.
    async fn rest(&self) {
        let state = || (self.begun(), self.sent_bytes.get(), self.data_bytes.get(), self.read.borrow().clone());
        let (mut quiet, mut last) = (0, state());
        while quiet < QUIET_ROUNDS {
            yield_now().await;
            let now = state();
            quiet = if now == last { quiet + 1 } else { 0 };
            last = now;
        }
    }

    fn begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }
}

/// The largest window of the connection.
fn large_window() -> Vec<u8> {
    frame(WINDOW_UPDATE, 0, 0, &0x7fff_0000_u32.to_be_bytes())
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_fills_its_share_and_gets_all_responses_later() {
    const REQUESTS: usize = 6000;
    const RESPONSE_BYTES: usize = 10_000;
    LocalSet::new()
        .run_until(async {
            let mut fixture = Fixture::start(RESPONSE_BYTES, &[]);
            fixture.send(large_window());
            (0..REQUESTS as u32).for_each(|number| fixture.send(get(2 * number + 1, "/")));
            fixture.rest().await;
            // A call takes about 4 KiB besides its response.
            let fitting = SHARE / (RESPONSE_BYTES + 4400);
            assert!((fitting..fitting * 21 / 20).contains(&fixture.begun()), "{} calls", fixture.begun());
            assert!(!fixture.peer.account.may_respond());
            fixture.read();
            fixture.rest().await;
            assert_eq!((fixture.begun(), fixture.data_bytes.get()), (REQUESTS, REQUESTS * RESPONSE_BYTES));
            assert_eq!(fixture.peer.account.ledger().used_bytes(), 0);
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn few_large_responses_are_produced_for_a_client_that_never_reads() {
    LocalSet::new()
        .run_until(async {
            // Every stream has a window for all of its response.
            let fixture = Fixture::start(1 << 20, &[0, 4, 0x7f, 0xff, 0xff, 0xff]);
            fixture.send(large_window());
            (0..500).for_each(|number| fixture.send(get(2 * number + 1, "/")));
            fixture.rest().await;
            assert!((28..31).contains(&fixture.begun()), "{} calls", fixture.begun());
        })
        .await;
}

#[tokio::test]
async fn a_client_that_never_reads_heads_is_not_read_until_it_does() {
    const REQUESTS: u32 = 150_000;
    LocalSet::new()
        .run_until(async {
            let mut fixture = Fixture::start(0, &[]);
            fixture.send((0..REQUESTS).flat_map(|number| get(2 * number + 1, "/")).collect());
            fixture.rest().await;
            // A head takes ten bytes. The transport holds 64 KiB, and this many are read at a time.
            assert!(fixture.begun() < ((1 << 20) + (128 << 10)) / 10, "{} calls", fixture.begun());
            fixture.read();
            fixture.rest().await;
            assert_eq!(fixture.frames(HEADERS), REQUESTS as usize);
        })
        .await;
}

#[tokio::test]
async fn calls_that_end_together_are_polled_once_each() {
    const REQUESTS: usize = 4000;
    LocalSet::new()
        .run_until(async {
            let mut fixture = Fixture::start(0, &[]);
            fixture.read();
            fixture.send((0..REQUESTS as u32).flat_map(|number| get(2 * number + 1, "/gated")).collect());
            fixture.rest().await;
            fixture.gate.polls.store(0, Ordering::Relaxed);
            fixture.gate.semaphore.add_permits(REQUESTS);
            fixture.rest().await;
            assert_eq!((fixture.frames(HEADERS), fixture.gate.polls.load(Ordering::Relaxed)), (REQUESTS, REQUESTS));
        })
        .await;
}

/// A connection that has used up its share. Its client reads, but its streams have no window.
async fn full(response_bytes: usize) -> Fixture {
    let mut fixture = Fixture::start(response_bytes, &[0, 4, 0, 0, 0, 0]);
    fixture.read();
    let fitting = (SHARE / response_bytes) as u32;
    (0..fitting).for_each(|number| fixture.send(get(2 * number + 1, "/")));
    fixture.rest().await;
    assert!(!fixture.peer.account.may_respond());
    fixture
}

/// The first stream after those of [`full`].
const NEXT: u32 = 1001;

#[tokio::test(start_paused = true)]
async fn streams_that_are_not_read_give_way_only_to_a_call_that_waits() {
    LocalSet::new()
        .run_until(async {
            let fixture = full(1 << 20).await;
            let begun = fixture.begun();
            tokio::time::sleep(Duration::from_hours(1)).await;
            assert_eq!(fixture.frames(RST_STREAM), 0);
            fixture.send(get(NEXT, "/"));
            tokio::time::sleep(Duration::from_mins(1)).await;
            assert_eq!((fixture.begun(), fixture.frames(RST_STREAM)), (begun + 1, begun / 4));
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn pings_resets_and_urgent_calls_are_handled_while_thousands_wait() {
    const REQUESTS: u32 = 5000;
    LocalSet::new()
        .run_until(async {
            let fixture = full(1 << 20).await;
            let begun = fixture.begun();
            // More than the window of the connection.
            for number in 0..REQUESTS {
                fixture.send(post(NEXT + 2 * number, "/", &[7; 300]));
            }
            fixture.send(frame(PING, 0, 0, &[0; 8]));
            fixture.rest().await;
            assert_eq!((fixture.begun(), fixture.frames(PING), fixture.frames(GOAWAY)), (begun, 1, 0));
            fixture.send(post(NEXT + 2 * REQUESTS, "/urgent", &[7; 300]));
            fixture.rest().await;
            assert_eq!(fixture.begun(), begun + 1);
            // The client cancels requests that wait, and then half of those with a response.
            (0..REQUESTS - 10).for_each(|number| fixture.send(reset(NEXT + 2 * number)));
            fixture.rest().await;
            assert_eq!(fixture.begun(), begun + 1);
            (0..20).for_each(|number| fixture.send(reset(2 * number + 1)));
            fixture.rest().await;
            assert_eq!(fixture.begun(), begun + 11, "those that were not cancelled");
        })
        .await;
}

#[tokio::test]
async fn small_responses_without_a_window_do_not_hold_up_others() {
    const CALLS: usize = 3000;
    LocalSet::new()
        .run_until(async {
            let mut fixture = Fixture::start(10, &[0, 4, 0, 0, 0, 0]);
            fixture.read();
            (0..=CALLS as u32).for_each(|number| fixture.send(get(2 * number + 1, "/")));
            fixture.rest().await;
            assert_eq!(fixture.begun(), CALLS + 1);
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn idle_clients_are_pinged_and_unresponsive_ones_disconnected() {
    let options = ConnectionOptions {
        ping_interval: Some(Duration::from_secs(10)),
        ping_timeout: Duration::from_secs(3),
        ..OPTIONS
    };
    let (mut client, server) = duplex(1000);
    let peer = ConnectionState::new(None);
    let service = TestService { response_bytes: 0, begun: Arc::default(), gate: Gate::shut() };
    client.write_all(&[&PREFACE[..], &frame(SETTINGS, 0, 0, &[])].concat()).await.expect("connected");
    // The paused clock advances only when all tasks are idle.
    tokio::time::timeout(Duration::from_mins(1), serve(server, options, &peer, pending(), service))
        .await
        .expect("it ends")
        .expect("without an error");
    let mut read = Vec::new();
    client.read_to_end(&mut read).await.expect("read");
    let end = [frame(PING, 0, 0, &[0; 8]), frame(GOAWAY, 0, 0, &[0; 8])].concat();
    assert!(read.ends_with(&end), "{read:?}");
}

#[tokio::test(start_paused = true)]
async fn a_bandwidth_probe_that_waits_is_answered_on_a_silent_connection() {
    LocalSet::new()
        .run_until(async {
            let mut fixture = Fixture::start(0, &[]);
            fixture.read();
            fixture.send(frame(PING, 0, 0, &[2, 4, 16, 16, 9, 14, 7, 7]).repeat(2));
            fixture.rest().await;
            assert_eq!(fixture.frames(PING), 1);
            tokio::time::advance(Duration::from_mins(1)).await;
            fixture.rest().await;
            assert_eq!(fixture.frames(PING), 2);
        })
        .await;
}
