//! Opens TCP connections to a host name or address. Like Go's dialer, it tries the next address if one doesn't respond
//! quickly. A hanging name lookup doesn't delay others.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time after which the next address is tried in parallel.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);
/// The idle time after which TCP keepalive probes start.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// The interval of the probes, and how many can be lost before the connection is closed.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 9;

static LOOKUPS: Lookups = Lookups::new(|authority| authority.to_socket_addrs().map(Iterator::collect));

/// Connects to `host:port`. If there is a local address, only remote addresses of its family are used.
pub(super) async fn tcp(authority: &str, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let mut addresses = match authority.parse() {
        Ok(address) => vec![address],
        Err(_) => LOOKUPS.resolve(authority).await?,
    };
    if let Some(local) = local {
        addresses.retain(|address| address.is_ipv4() == local.is_ipv4());
        if addresses.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::AddrNotAvailable,
                format!("no address of the same family as {local}"),
            ));
        }
    }
    connect_first(addresses, local).await
}

/// Connects to the first address that responds.
async fn connect_first(addresses: Vec<SocketAddr>, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let mut addresses = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "no such host");
    loop {
        match addresses.next() {
            Some(address) => drop(attempts.spawn(connect(address, local))),
            None if attempts.is_empty() => return Err(last_error),
            None => {}
        }
        match timeout(FALLBACK_DELAY, attempts.join_next()).await {
            Ok(Some(Ok(Ok(stream)))) => return Ok(stream),
            Ok(Some(Ok(Err(error)))) => last_error = error,
            Ok(Some(Err(error))) => last_error = io::Error::other(error),
            Ok(None) | Err(_) => {}
        }
    }
}

async fn connect(address: SocketAddr, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(local) = local {
        socket.bind(SocketAddr::new(local, 0))?;
    }
    let stream = socket.connect(address).await?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&stream, KEEPALIVE_PROBES)?;
    Ok(stream)
}

type LookupResult = Result<Vec<SocketAddr>, Arc<io::Error>>;
type LookupReceiver = watch::Receiver<Option<LookupResult>>;

/// Host name lookups by the system's resolver. A lookup blocks a thread, possibly for longer than its callers wait.
/// Concurrent lookups of the same name therefore share one thread.
struct Lookups {
    resolver: fn(&str) -> io::Result<Vec<SocketAddr>>,
    in_flight: Mutex<BTreeMap<String, LookupReceiver>>,
}

/// A lookup that other callers can join until it is dropped.
struct InFlightLookup {
    lookups: &'static Lookups,
    authority: String,
}

impl Drop for InFlightLookup {
    fn drop(&mut self) {
        self.lookups.lock().remove(&self.authority);
    }
}

impl Lookups {
    const fn new(resolver: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Lookups {
        Lookups { resolver, in_flight: Mutex::new(BTreeMap::new()) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, LookupReceiver>> {
        self.in_flight.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the addresses of `host:port`.
    async fn resolve(&'static self, authority: &str) -> io::Result<Vec<SocketAddr>> {
        let mut receiver = self.join(authority);
        let result = receiver.wait_for(Option::is_some).await.map_err(io::Error::other)?;
        match result.as_ref() {
            Some(Ok(addresses)) => Ok(addresses.clone()),
            Some(Err(error)) => Err(io::Error::new(error.kind(), error.clone())),
            None => Err(io::Error::other("invariant: the result is present")),
        }
    }

    /// Joins the current lookup of a name, or starts one.
    fn join(&'static self, authority: &str) -> LookupReceiver {
        let mut in_flight = self.lock();
        if let Some(receiver) = in_flight.get(authority) {
            return receiver.clone();
        }
        let (sender, receiver) = watch::channel(None);
        in_flight.insert(authority.to_owned(), receiver.clone());
        let lookup = InFlightLookup { lookups: self, authority: authority.to_owned() };
        tokio::task::spawn_blocking(move || {
            let result = (self.resolver)(&lookup.authority).map_err(Arc::new);
            drop(lookup);
            sender.send_replace(Some(result));
        });
        receiver
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use rustix::net;

    use super::*;

    #[tokio::test]
    async fn a_hanging_lookup_does_not_delay_others() {
        static HANGING: AtomicUsize = AtomicUsize::new(0);
        static END: Barrier = Barrier::new(2);
        static LOOKUPS: Lookups = Lookups::new(|name| {
            if name == "hangs:1" {
                HANGING.fetch_add(1, Ordering::Relaxed);
                END.wait();
            }
            Ok(vec!["127.0.0.1:1".parse().unwrap()])
        });
        let waiting: Vec<LookupReceiver> = (0..1000).map(|_| LOOKUPS.join("hangs:1")).collect();
        assert_eq!(LOOKUPS.resolve("other:1").await.unwrap().len(), 1);
        assert_eq!(LOOKUPS.lock().len(), 1);
        END.wait();
        for mut receiver in waiting {
            assert!(receiver.wait_for(Option::is_some).await.is_ok());
        }
        assert_eq!(HANGING.load(Ordering::Relaxed), 1);
        assert_eq!(LOOKUPS.lock().len(), 0);
    }

    /// A listener with a full backlog, so that further connections get no response.
    fn unresponsive_listener() -> (TcpListener, std::net::TcpStream) {
        let socket = net::socket(net::AddressFamily::INET, net::SocketType::STREAM, None).unwrap();
        net::bind(&socket, &"127.0.0.1:0".parse::<SocketAddr>().unwrap()).unwrap();
        net::listen(&socket, 0).unwrap();
        let listener = TcpListener::from(socket);
        let first = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (listener, first)
    }

    #[tokio::test]
    async fn an_unresponsive_address_does_not_delay_others() {
        let (unresponsive, _first) = unresponsive_listener();
        let (good, refused) = (TcpListener::bind("127.0.0.1:0").unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let addresses = [&unresponsive, &refused, &good].map(|listener| listener.local_addr().unwrap());
        drop(refused);
        let stream = connect_first(addresses.to_vec(), None).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[2]);
        assert_eq!(sockopt::tcp_keepidle(&stream), Ok(KEEPALIVE_IDLE));
        let error = connect_first(vec![addresses[1]], None).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
