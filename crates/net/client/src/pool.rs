//! One connection per endpoint, each maintained by a background task, and a round-robin balancer.
//!
//! A call waits only while no endpoint is connected.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use nonpoison::Mutex;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tonic::transport::{Channel, Endpoint};

use crate::config::{Config, connector, target};
use crate::dial::{Dialer, with_port};
use crate::error::Error;
use crate::failure::{dial_text, is_of_handshake};
use crate::https_proxy;

/// The shortest interval of keep-alive pings. Servers close connections with more than one ping in five seconds; Go's
/// gRPC library has the same minimum.
const KEEPALIVE_MIN: Duration = Duration::from_secs(10);
/// The default timeout of keep-alive pings in Go's gRPC library.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// The flow-control window of a connection. It is much larger than that of a stream, so that responses which the caller
/// doesn't read don't block others.
const CONNECTION_WINDOW: u32 = 1 << 30;
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(3);
/// A connection that breaks earlier counts as a failed attempt, which increases the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// The state of the connection to an endpoint.
enum ConnectionState {
    Connecting,
    Live {
        channel: Channel,
        generation: u64,
    },
    /// The last attempt failed with this error. The next one follows after the backoff.
    Failed {
        text: String,
        is_in_handshake: bool,
    },
}

struct EndpointState {
    name: String,
    state: Mutex<ConnectionState>,
    /// Wakes the background task if a call found the connection broken.
    broken: Notify,
}

/// The state shared by the pool and its background tasks.
struct PoolState {
    endpoints: Vec<EndpointState>,
    /// Wakes calls that wait for a connection.
    changed: Notify,
}

/// A connection to an endpoint.
#[derive(Clone)]
pub struct Connection {
    pub channel: Channel,
    endpoint_index: usize,
    /// The number of this connection among those to the same endpoint.
    generation: u64,
}

impl Connection {
    /// The place of its endpoint in the client's list.
    pub fn endpoint_index(&self) -> usize {
        self.endpoint_index
    }
}

pub(crate) struct Pool {
    shared: Arc<PoolState>,
    dialers: Vec<Dialer>,
    cursor: AtomicUsize,
    tasks: Mutex<Vec<AbortHandle>>,
}

impl Pool {
    /// Parses the endpoints. The pool connects when the first call needs it.
    pub fn new(config: &Config, stream_window: u32) -> Result<Pool, Error> {
        if config.endpoints.is_empty() {
            return Err(Error::NoEndpoints);
        }
        let dialers =
            config.endpoints.iter().map(|name| dialer(name, config, stream_window)).collect::<Result<_, _>>()?;
        Ok(Pool::with_dialers(&config.endpoints, dialers))
    }

    /// Another pool for the same endpoints, which connects to `address` if there is one.
    pub fn duplicate(&self, config: &Config, address: Option<SocketAddr>) -> Pool {
        let mut dialers = self.dialers.clone();
        dialers.iter_mut().for_each(|dialer| dialer.target.chosen = address);
        Pool::with_dialers(&config.endpoints, dialers)
    }

    fn with_dialers(names: &[String], dialers: Vec<Dialer>) -> Pool {
        let endpoints = names.iter().map(|name| EndpointState {
            name: name.clone(),
            state: Mutex::new(ConnectionState::Connecting),
            broken: Notify::new(),
        });
        let shared = Arc::new(PoolState { endpoints: endpoints.collect(), changed: Notify::new() });
        Pool { shared, dialers, cursor: AtomicUsize::new(0), tasks: Mutex::default() }
    }

    pub fn len(&self) -> usize {
        self.shared.endpoints.len()
    }

    pub fn name(&self, connection: &Connection) -> &str {
        &self.shared.endpoints[connection.endpoint_index].name
    }

    pub fn first_name(&self) -> &str {
        &self.shared.endpoints[0].name
    }

    /// Returns the next connection. Waits if no endpoint is connected.
    pub async fn pick(&self) -> Connection {
        self.start();
        loop {
            let changed = self.shared.changed.notified();
            if let Some(connection) = self.try_pick() {
                return connection;
            }
            changed.await;
        }
    }

    fn try_pick(&self) -> Option<Connection> {
        let from = self.cursor.fetch_add(1, Ordering::Relaxed);
        (0..self.len()).find_map(|step| self.live((from + step) % self.len()))
    }

    /// The connections that are open now, in the order of their endpoints.
    pub fn all_live(&self) -> Vec<Connection> {
        (0..self.len()).filter_map(|index| self.live(index)).collect()
    }

    fn live(&self, endpoint_index: usize) -> Option<Connection> {
        match &*self.shared.endpoints[endpoint_index].state.lock() {
            ConnectionState::Live { channel, generation } => {
                Some(Connection { channel: channel.clone(), endpoint_index, generation: *generation })
            }
            ConnectionState::Connecting | ConnectionState::Failed { .. } => None,
        }
    }

    /// Reports that a call found the connection broken, so that the pool opens a new one. Many calls may report the
    /// same connection; only the first report has an effect, and later ones leave the new connection alone.
    pub fn report_broken(&self, connection: &Connection) {
        let endpoint = &self.shared.endpoints[connection.endpoint_index];
        let mut state = endpoint.state.lock();
        if matches!(&*state, ConnectionState::Live { generation, .. } if *generation == connection.generation) {
            *state = ConnectionState::Connecting;
            endpoint.broken.notify_one();
        }
    }

    /// The error of the last attempt to connect, if an endpoint is unreachable.
    pub fn last_failure(&self) -> Option<String> {
        self.shared.endpoints.iter().find_map(|endpoint| match &*endpoint.state.lock() {
            ConnectionState::Failed { text, .. } => Some(format!("connection error: desc = \"{text}\"")),
            ConnectionState::Connecting | ConnectionState::Live { .. } => None,
        })
    }

    pub fn has_failed_handshake(&self) -> bool {
        let mut endpoints = self.shared.endpoints.iter();
        endpoints
            .any(|endpoint| matches!(*endpoint.state.lock(), ConnectionState::Failed { is_in_handshake: true, .. }))
    }

    fn start(&self) {
        let mut tasks = self.tasks.lock();
        if tasks.is_empty() {
            for (index, dialer) in self.dialers.iter().enumerate() {
                let task = tokio::spawn(keep_connected(self.shared.clone(), index, dialer.clone()));
                tasks.push(task.abort_handle());
            }
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        for task in self.tasks.lock().iter() {
            task.abort();
        }
    }
}

async fn keep_connected(shared: Arc<PoolState>, index: usize, dialer: Dialer) {
    let endpoint = &shared.endpoints[index];
    let (mut backoff, mut generation) = (BACKOFF_MIN, 0);
    loop {
        match dialer.connect().await {
            Ok((channel, mut status)) => {
                let connected_at = Instant::now();
                generation += 1;
                *endpoint.state.lock() = ConnectionState::Live { channel, generation };
                shared.changed.notify_waiters();
                tokio::select! {
                    () = endpoint.broken.notified() => {}
                    () = status.closed() => *endpoint.state.lock() = ConnectionState::Connecting,
                }
                if connected_at.elapsed() >= STABLE_AFTER {
                    backoff = BACKOFF_MIN;
                    continue;
                }
            }
            Err(error) => {
                let (text, is_in_handshake) = (dial_text(&dialer.target.address, &error), is_of_handshake(&error));
                *endpoint.state.lock() = ConnectionState::Failed { text, is_in_handshake };
                shared.changed.notify_waiters();
            }
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

fn dialer(name: &str, config: &Config, stream_window: u32) -> Result<Dialer, Error> {
    let bad = |error: &dyn std::fmt::Display| Error::BadEndpoint(format!("parse \"{name}\": {error}"));
    // As in Go, all endpoints are reached directly if the first one is.
    let first = target(&config.endpoints[0], config.tls.is_some())?;
    let is_direct = first.is_unix || !https_proxy::applies_to(&with_port(&first.address, first.is_tls));
    let target = target(name, config.tls.is_some())?;
    let endpoint = Endpoint::from_shared(target.uri.clone()).map_err(|error| bad(&error))?;
    let mut endpoint =
        endpoint.initial_connection_window_size(CONNECTION_WINDOW).initial_stream_window_size(stream_window);
    if !config.keepalive_time.is_zero() {
        endpoint = endpoint
            .http2_keep_alive_interval(config.keepalive_time.max(KEEPALIVE_MIN))
            .keep_alive_timeout(nonzero(config.keepalive_timeout).unwrap_or(KEEPALIVE_TIMEOUT))
            .keep_alive_while_idle(config.keepalive_while_idle);
    }
    let connector = match &config.tls {
        None if target.is_tls => Some(connector(&tls::Settings::default()).map_err(|error| bad(&error))?),
        configured => configured.clone(),
    };
    Ok(Dialer { endpoint, target, connector, connect_timeout: nonzero(config.dial_timeout), is_direct })
}

/// Returns `None` for zero, which means that there is no value.
fn nonzero(time: Duration) -> Option<Duration> {
    Some(time).filter(|time| !time.is_zero())
}
