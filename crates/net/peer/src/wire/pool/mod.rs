//! The connections that all requests to other members share. [`state`] decides, and this module carries it out.
//!
//! An attempt to connect is a task of its own. So its connection serves later requests if the first one has given up.

mod state;

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use http::HeaderMap;
use http::header::CONNECTION;
use hyper::client::conn::http1::SendRequest;
use netio::TimeoutStream;
use nonpoison::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::connection::{self, DialError};
use super::http_client::RequestBody;
use super::url::PeerUrl;
use crate::config::Dialing;
use state::{Action, Closable, DialId, Open, State};
pub(crate) use state::{CONNECTIONS_MAX, Demand, Priority};

/// How long a handshake yields to those of raft's streams. The other end closes a silent connection after 5 s.
const YIELD_TIME_MAX: Duration = Duration::from_secs(3);

pub(super) enum Connection {
    /// HTTP begins with the first request. Otherwise a refusal of the certificate could arrive while nobody is told.
    New(TimeoutStream),
    Used(SendRequest<RequestBody>),
}

type Waiter = oneshot::Sender<Result<Loan, DialError>>;

impl Closable for Connection {
    fn is_closed(&self) -> bool {
        matches!(self, Connection::Used(sender) if sender.is_closed())
    }
}

impl Closable for Waiter {
    fn is_closed(&self) -> bool {
        oneshot::Sender::is_closed(self)
    }
}

/// The connections to all addresses.
pub(super) struct Pool {
    context: Arc<Context>,
    /// By whether they have TLS, and by their host and port.
    addresses: Mutex<HashMap<(bool, String), Arc<Address>>>,
}

struct Context {
    dialing: Dialing,
    /// Runs the connections. Without it, each one belongs to the runtime that has caused it.
    runtime: OnceLock<Handle>,
}

/// The connections to one address.
struct Address {
    context: Arc<Context>,
    url: PeerUrl,
    state: Mutex<State<Connection, Waiter>>,
    /// One for each stream that is being opened. Its sender is dropped when that ends.
    opening_streams: Mutex<Vec<watch::Receiver<()>>>,
}

/// The right to use a connection. When it is dropped, what is in `connection` goes back to the pool.
pub(super) struct Loan {
    pub connection: Option<Connection>,
    /// When the attempt to open the connection began.
    pub began: Instant,
    demand: Demand,
    address: Arc<Address>,
}

/// An attempt to connect. It fails if it is dropped before its end, which happens when its runtime ends.
struct Dial {
    id: Option<DialId>,
    address: Arc<Address>,
}

impl Pool {
    pub fn new(dialing: Dialing) -> Pool {
        Pool { context: Arc::new(Context { dialing, runtime: OnceLock::new() }), addresses: Mutex::default() }
    }

    /// Makes the current runtime run all later connections. Only the first call counts.
    pub fn bind_to_runtime(&self) {
        self.context.runtime.get_or_init(Handle::current);
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.context.spawn(task);
    }

    /// Waits for a connection.
    pub async fn borrow(&self, url: &PeerUrl, demand: Demand) -> Result<Loan, DialError> {
        let (waiter, loan) = oneshot::channel();
        let address = self.address(url);
        address.change(|state, now| state.enqueue(demand, waiter, now));
        loan.await.unwrap_or_else(|_| Err(aborted()))
    }

    /// Opens a connection that doesn't belong to the pool, for a stream or a snapshot. The pool's handshakes yield to it.
    pub async fn open_own(&self, url: &PeerUrl, write_timeout: Duration) -> Result<TimeoutStream, DialError> {
        let (address, (_is_opening, ended)) = (self.address(url), watch::channel(()));
        {
            let mut opening = address.opening_streams.lock();
            opening.retain(|other| other.has_changed().is_ok());
            opening.push(ended);
        }
        let dialing = &self.context.dialing;
        let open = || async move {
            let plain = connection::dial(url, dialing, write_timeout).await?;
            connection::secure(plain, url, dialing, write_timeout).await
        };
        // etcd gives up a silent handshake at this time. One that is only slow may still win here.
        let second = async {
            tokio::time::sleep(dialing.read_timeout).await;
            open().await
        };
        tokio::select! {
            biased;
            outcome = open() => outcome,
            Ok(stream) = second => Ok(stream),
        }
    }

    fn address(&self, url: &PeerUrl) -> Arc<Address> {
        let (mut addresses, key) = (self.addresses.lock(), (url.tls, url.authority.clone()));
        if let Some(known) = addresses.get(&key) {
            return known.clone();
        }
        // Requests, loans and attempts to connect each hold their address.
        addresses.retain(|_, known| Arc::strong_count(known) > 1 || !known.state.lock().is_unused(Instant::now()));
        let (context, url, state) = (self.context.clone(), url.clone(), Mutex::new(State::new()));
        addresses
            .entry(key)
            .or_insert(Arc::new(Address { context, url, state, opening_streams: Mutex::default() }))
            .clone()
    }
}

impl Context {
    /// Drops the task if there is no runtime any more.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(runtime) = self.runtime.get().cloned().or_else(|| Handle::try_current().ok()) {
            runtime.spawn(task);
        }
    }
}

impl Address {
    /// Changes the state, and does what follows from that. Loans and attempts take the lock when they are dropped, so they
    /// are made without it.
    fn change<T>(self: &Arc<Address>, change: impl FnOnce(&mut State<Connection, Waiter>, Instant) -> T) -> T {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let (outcome, actions) = (change(&mut state, now), state.actions(now));
        drop(state);
        for action in actions {
            match action {
                Action::Lend(waiter, demand, Open { connection, began }) => {
                    // If the request has just given up, the loan ends here.
                    drop(waiter.send(Ok(Loan { connection: Some(connection), began, demand, address: self.clone() })));
                }
                Action::Dial(id, at) => self.context.spawn(Dial { id: Some(id), address: self.clone() }.run(id, at)),
            }
        }
        outcome
    }

    async fn connect(&self, yields: bool) -> Result<TimeoutStream, DialError> {
        let dialing = &self.context.dialing;
        let plain = connection::dial(&self.url, dialing, dialing.write_timeout).await?;
        if yields && self.url.tls {
            let mut streams = self.opening_streams.lock().clone();
            let opened = join_all(streams.iter_mut().map(watch::Receiver::changed));
            // It goes on whether or not they have ended.
            let _late = tokio::time::timeout(YIELD_TIME_MAX, opened).await;
        }
        connection::secure(plain, &self.url, dialing, dialing.write_timeout).await
    }
}

impl Dial {
    async fn run(mut self, id: DialId, at: Instant) {
        // A timer would round the time up.
        if at > Instant::now() {
            tokio::time::sleep_until(at).await;
        }
        if !self.address.change(|state, now| state.begin_dial(id, now)) {
            self.id = None;
            return;
        }
        match self.address.connect(!id.is_for_renewal).await {
            Ok(stream) => {
                self.id = None;
                self.address.change(|state, now| state.dial_succeeded(id, Connection::New(stream), now));
            }
            Err(error) => self.fail(&error),
        }
    }

    fn fail(&mut self, error: &DialError) {
        let Some(id) = self.id.take() else { return };
        // Without a handshake, an attempt costs next to nothing, and needs no backoff.
        let is_handshake = matches!(error, DialError::Handshake(_));
        let waiters = self.address.change(|state, now| state.dial_failed(id, is_handshake, now));
        // A request may just have given up.
        waiters.into_iter().for_each(|waiter| drop(waiter.send(Err(error.clone()))));
    }
}

impl Drop for Dial {
    fn drop(&mut self) {
        if self.id.is_some() {
            self.fail(&aborted());
        }
    }
}

impl Loan {
    /// Records the response to the first request on a connection. With TLS 1.3, only a response shows that the other end has
    /// accepted the handshake.
    pub fn record_first_response(&self, response: Option<&HeaderMap>) {
        let mut state = self.address.state.lock();
        match response {
            Some(headers) => state.connection_works(headers.get(CONNECTION).is_none_or(|value| value != "close")),
            None if self.address.url.tls => state.back_off(self.began, Instant::now()),
            None => {}
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let reusable = self.connection.take().map(|connection| Open { connection, began: self.began });
        self.address.change(|state, now| state.release(self.demand, reusable, now));
    }
}

fn aborted() -> DialError {
    DialError::Connect(Arc::new(io::Error::other("the attempt to connect was aborted")))
}
