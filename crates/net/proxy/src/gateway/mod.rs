//! The gateway: forwards each TCP connection to an available endpoint.
//!
//! If an endpoint can't be reached, it becomes inactive, and the connection goes to the next one. Inactive endpoints
//! are retried every [`Options::retry_delay`], and also for a new connection if no active endpoint is left. So a
//! cluster that comes back serves the first connection.

mod relay;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nonpoison::Mutex;
use tokio::net::{TcpListener, TcpStream};

use self::relay::Relay;

/// The timeout for connecting to an endpoint.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay after a failed accept, which is usually due to a lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The weight 0 counts as one share, because RFC 2782 gives it a very small chance beside other weights.
const SHARES_PER_WEIGHT: i64 = 100;

/// A destination of connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// `host:port`
    pub address: String,
    /// Endpoints with a lower number are preferred.
    pub priority: u16,
    /// Its share of the connections among the active endpoints of the same priority.
    pub weight: u16,
}

#[derive(Clone, Debug)]
pub struct Options {
    pub endpoints: Vec<Endpoint>,
    /// The interval at which inactive endpoints are retried.
    pub retry_delay: Duration,
}

struct Backend {
    endpoint: Endpoint,
    inactive: AtomicBool,
}

/// The endpoints and their state.
struct LoadBalancer {
    backends: Vec<Backend>,
    /// For each backend, how far it is behind its share of the connections.
    credits: Mutex<Vec<i64>>,
}

/// Accepts and forwards connections until the future is dropped.
pub async fn serve(listener: TcpListener, options: Options) {
    let balancer = Arc::new(LoadBalancer::new(options.endpoints));
    let relay = Arc::<Relay>::default();
    let accept = async {
        loop {
            match listener.accept().await {
                Ok((incoming, _)) => drop(tokio::spawn(forward(balancer.clone(), relay.clone(), incoming))),
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    };
    tokio::join!(accept, balancer.retry_inactive(options.retry_delay));
}

async fn forward(balancer: Arc<LoadBalancer>, relay: Arc<Relay>, mut incoming: TcpStream) {
    let Some(mut outgoing) = balancer.connect().await else { return };
    // Nagle's algorithm would delay small messages.
    let configured = incoming.set_nodelay(true).and_then(|()| outgoing.set_nodelay(true));
    if configured.is_ok() {
        // After an error, both connections are closed, so both sides notice it.
        let _ended = relay.run(&mut incoming, &mut outgoing).await;
    }
}

impl LoadBalancer {
    fn new(endpoints: Vec<Endpoint>) -> LoadBalancer {
        let credits = Mutex::new(vec![0; endpoints.len()]);
        let backends = endpoints.into_iter().map(|endpoint| Backend { endpoint, inactive: AtomicBool::new(false) });
        LoadBalancer { backends: backends.collect(), credits }
    }

    /// Connects to the first endpoint that accepts.
    async fn connect(&self) -> Option<TcpStream> {
        for at in self.order() {
            match self.backends[at].dial().await {
                Ok(stream) => {
                    self.backends[at].activate();
                    return Some(stream);
                }
                Err(error) => self.backends[at].deactivate(&error),
            }
        }
        None
    }

    /// The indexes of the endpoints in the order of attempts: active ones first, then by priority. Equal ones take
    /// turns by their weights (smooth weighted round robin).
    fn order(&self) -> Vec<usize> {
        let rank = |backend: &Backend| (backend.inactive.load(Ordering::Relaxed), backend.endpoint.priority);
        let ranks: Vec<(bool, u16)> = self.backends.iter().map(rank).collect();
        let Some(best) = ranks.iter().min() else { return Vec::new() };
        let mut credits = self.credits.lock();
        let mut all_shares = 0;
        for at in (0..ranks.len()).filter(|at| ranks[*at] == *best) {
            let shares = (i64::from(self.backends[at].endpoint.weight) * SHARES_PER_WEIGHT).max(1);
            credits[at] += shares;
            all_shares += shares;
        }
        let mut order: Vec<usize> = (0..ranks.len()).collect();
        order.sort_by_key(|at| (ranks[*at], -credits[*at]));
        credits[order[0]] -= all_shares;
        order
    }

    /// Retries inactive endpoints periodically.
    async fn retry_inactive(&self, retry_delay: Duration) {
        loop {
            tokio::time::sleep(retry_delay).await;
            for backend in self.backends.iter().filter(|backend| backend.inactive.load(Ordering::Relaxed)) {
                if backend.dial().await.is_ok() {
                    backend.activate();
                }
            }
        }
    }
}

impl Backend {
    async fn dial(&self) -> io::Result<TcpStream> {
        let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "i/o timeout");
        let connected = tokio::time::timeout(DIAL_TIMEOUT, netio::connect_tcp(&self.endpoint.address, None)).await;
        let stream = connected.map_err(timed_out)?.map_err(|error| error.cause)?;
        os::tcp::keep_alive(&stream, netio::keep_alive_after(netio::KEEPALIVE_INTERVAL))?;
        Ok(stream)
    }

    fn deactivate(&self, error: &io::Error) {
        if !self.inactive.swap(true, Ordering::Relaxed) {
            tracing::warn!(address = self.endpoint.address, %error, "deactivated endpoint");
        }
    }

    fn activate(&self) {
        if self.inactive.swap(false, Ordering::Relaxed) {
            tracing::info!(address = self.endpoint.address, "activated endpoint");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Sends one letter on every connection.
    async fn serve_letter(listener: TcpListener, letter: u8) {
        while let Ok((mut stream, _)) = listener.accept().await {
            // If the client has disconnected, its test has already failed.
            let _gone = stream.write_all(&[letter]).await;
        }
    }

    async fn first_letter(gateway: &str) -> Option<char> {
        let mut stream = TcpStream::connect(gateway).await.expect("the gateway accepts");
        let mut letter = [0];
        stream.read_exact(&mut letter).await.ok().map(|_| letter[0].into())
    }

    async fn listener() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound").to_string();
        (listener, address)
    }

    fn endpoint(address: &str, priority: u16) -> Endpoint {
        Endpoint { address: address.to_owned(), priority, weight: 0 }
    }

    #[tokio::test]
    async fn failed_endpoints_are_avoided_and_retried() {
        let ((a, address_a), (b, address_b), (incoming, gateway)) =
            (listener().await, listener().await, listener().await);
        let endpoints = vec![endpoint(&address_a, 0), endpoint(&address_b, 0)];
        // Longer than the test, so endpoints are only retried if no active one is left.
        let options = Options { endpoints, retry_delay: Duration::from_hours(1) };
        let serving = tokio::spawn(serve(incoming, options));
        let (first, second) = (tokio::spawn(serve_letter(a, b'a')), tokio::spawn(serve_letter(b, b'b')));
        let mut seen = vec![first_letter(&gateway).await, first_letter(&gateway).await];
        seen.sort();
        assert_eq!(seen, [Some('a'), Some('b')], "connections take turns");
        first.abort();
        assert!(first.await.is_err());
        for _ in 0..4 {
            assert_eq!(first_letter(&gateway).await, Some('b'));
        }
        second.abort();
        assert!(second.await.is_err());
        assert_eq!(first_letter(&gateway).await, None, "no endpoint accepts");
        let again = tokio::spawn(serve_letter(TcpListener::bind(&address_a).await.expect("its port is free"), b'a'));
        assert_eq!(first_letter(&gateway).await, Some('a'));
        again.abort();
        serving.abort();
    }

    #[tokio::test]
    async fn lower_priorities_come_first() {
        let balancer = LoadBalancer::new(vec![endpoint("x:1", 2), endpoint("y:1", 1), endpoint("z:1", 1)]);
        assert_eq!(
            (balancer.order(), balancer.order(), balancer.order()),
            (vec![1, 2, 0], vec![2, 1, 0], vec![1, 2, 0])
        );
        balancer.backends[1].inactive.store(true, Ordering::Relaxed);
        assert_eq!(balancer.order(), [2, 0, 1]);
    }

    #[test]
    fn weights_divide_the_connections_of_the_best_priority() {
        let records = [(1, 3), (1, 1), (1, 0), (2, 50)];
        let endpoints = records.map(|(priority, weight)| Endpoint { weight, ..endpoint("x:1", priority) });
        let balancer = LoadBalancer::new(endpoints.to_vec());
        let chosen = |connections: usize| {
            let mut counts = [0; 4];
            (0..connections).for_each(|_| counts[balancer.order()[0]] += 1);
            counts
        };
        assert_eq!(chosen(401), [300, 100, 1, 0]);
        balancer.backends[0].inactive.store(true, Ordering::Relaxed);
        assert_eq!(chosen(101), [0, 100, 1, 0]);
    }
}
