//! Opens connections to a host name, address or path. Like Go's dialer, it tries the next address if one doesn't
//! respond quickly. A hanging name lookup doesn't delay others.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use gotext::{io_error_text, strip_port};
use nonpoison::Mutex;
use os::tcp::KeepAlive;
use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::timeout;

/// The time after which the next address is tried in parallel.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);
/// The idle time after which TCP keepalive probes start.
pub const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// The interval of the probes, and how many can be lost before the connection is closed.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
const KEEPALIVE_PROBES: u32 = 9;

static LOOKUPS: Lookups = Lookups::new(look_up);

/// The system's resolver also knows the zones of IPv6 addresses by name, but only without brackets and URL escapes.
fn look_up(authority: &str) -> io::Result<Vec<SocketAddr>> {
    let bracketed = authority.strip_prefix('[').and_then(|rest| rest.split_once("]:"));
    match bracketed.and_then(|(host, port)| Some((host.replacen("%25", "%", 1), port.parse::<u16>().ok()?))) {
        Some(address) => address.to_socket_addrs().map(Iterator::collect),
        None => authority.to_socket_addrs().map(Iterator::collect),
    }
}

/// Why no connection was opened. The text is that of Go's library.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct DialError {
    text: String,
    /// The error of the system, for callers that name the address themselves.
    pub cause: io::Error,
}

impl DialError {
    /// A failure of a proxy. Its cause has the whole text, so that no caller blames the destination.
    pub fn of_proxy(text: String) -> DialError {
        DialError { cause: io::Error::other(text.as_str()), text }
    }
}

/// Connects to a Unix socket.
pub async fn connect_unix(path: &str) -> Result<UnixStream, DialError> {
    let failed = |cause| DialError { text: format!("dial unix {path}: connect: {}", io_error_text(&cause)), cause };
    UnixStream::connect(path).await.map_err(failed)
}

/// Connects to `host:port`. If there is a local address, only remote addresses of its family are used.
pub async fn connect_tcp(authority: &str, local: Option<IpAddr>) -> Result<TcpStream, DialError> {
    let unknown =
        |cause| DialError { text: format!("dial tcp: lookup {}: no such host", strip_port(authority)), cause };
    let mut addresses = match authority.parse::<SocketAddr>() {
        // Like Go, connects to the unspecified address by IPv4, too: the host may lack IPv6, or the server may listen
        // on IPv4 only.
        Ok(any) if any.ip() == Ipv6Addr::UNSPECIFIED => vec![any, (Ipv4Addr::UNSPECIFIED, any.port()).into()],
        Ok(address) => vec![address],
        Err(_) => LOOKUPS.resolve(authority).await.map_err(unknown)?,
    };
    if let Some(local) = local {
        addresses.retain(|address| address.is_ipv4() == local.is_ipv4());
        if addresses.is_empty() {
            let text = format!("no address of the same family as {local}");
            return Err(DialError { cause: io::Error::new(io::ErrorKind::AddrNotAvailable, text.as_str()), text });
        }
    }
    connect_first(addresses, local).await.map_err(|failures| match failures.into_iter().next() {
        Some((address, cause)) => {
            DialError { text: format!("dial tcp {address}: connect: {}", io_error_text(&cause)), cause }
        }
        None => unknown(io::Error::new(io::ErrorKind::NotFound, "no such host")),
    })
}

/// Returns the addresses of `host:port`.
pub async fn resolve(authority: &str) -> io::Result<Vec<SocketAddr>> {
    match authority.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => LOOKUPS.resolve(authority).await,
    }
}

/// Connects to the first address that responds. Fails with all failures, the earliest first.
pub async fn connect_first(
    addresses: Vec<SocketAddr>,
    local: Option<IpAddr>,
) -> Result<TcpStream, Vec<(SocketAddr, io::Error)>> {
    let mut addresses = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut failures = Vec::new();
    loop {
        if let Some(address) = addresses.next() {
            attempts.push(async move { connect(address, local).await.map_err(|error| (address, error)) });
        }
        match timeout(FALLBACK_DELAY, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(failure))) => failures.push(failure),
            Ok(None) => return Err(failures),
            Err(_slow) => {}
        }
    }
}

/// Go's probes for a peer that is gone. They start after the connection was idle for `idle`.
pub fn keep_alive_after(idle: Duration) -> KeepAlive {
    KeepAlive { idle, interval: KEEPALIVE_INTERVAL, probes: KEEPALIVE_PROBES }
}

async fn connect(address: SocketAddr, local: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(local) = local {
        socket.bind(SocketAddr::new(local, 0))?;
    }
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    os::tcp::keep_alive(&stream, keep_alive_after(KEEPALIVE_IDLE))?;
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
        self.lookups.in_flight.lock().remove(&self.authority);
    }
}

impl Lookups {
    const fn new(resolver: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Lookups {
        Lookups { resolver, in_flight: Mutex::new(BTreeMap::new()) }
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
        let mut in_flight = self.in_flight.lock();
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
        assert_eq!(LOOKUPS.in_flight.lock().len(), 1);
        END.wait();
        for mut receiver in waiting {
            assert!(receiver.wait_for(Option::is_some).await.is_ok());
        }
        assert_eq!(HANGING.load(Ordering::Relaxed), 1);
        assert_eq!(LOOKUPS.in_flight.lock().len(), 0);
    }

    /// A listener with a full backlog, so that further connections get no response.
    fn unresponsive_listener() -> (TcpListener, std::net::TcpStream) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(0).unwrap().into_std().unwrap();
        let first = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (listener, first)
    }

    #[tokio::test]
    async fn an_unresponsive_address_does_not_delay_others() {
        let (unresponsive, _first) = unresponsive_listener();
        let good = TcpListener::bind("127.0.0.1:0").unwrap();
        let refused = TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [&unresponsive, &refused, &good].map(|listener| listener.local_addr().unwrap());
        drop(refused);
        let stream = connect_first(addresses.to_vec(), None).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), addresses[2]);
        assert_eq!(socket2::SockRef::from(&stream).tcp_keepalive_time().unwrap(), KEEPALIVE_IDLE);
        let error = connect_tcp(&addresses[1].to_string(), None).await.unwrap_err();
        assert_eq!(error.cause.kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(error.to_string(), format!("dial tcp {}: connect: connection refused", addresses[1]));
    }

    #[test]
    fn the_zone_of_an_address_may_be_the_name_of_an_interface() {
        for authority in ["[fe80::1%lo]:7", "[fe80::1%25lo]:7"] {
            assert_eq!(look_up(authority).unwrap(), ["[fe80::1%1]:7".parse().unwrap()]);
        }
    }
}
