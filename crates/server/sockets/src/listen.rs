//! TCP and Unix sockets behind one interface: binding the configured URLs, and accepting.

use super::tcp;
use config::{Url, go_io_text};
use netio::Accepted;
use nonpoison::Mutex;
use socket2::{Domain, SockAddr, Socket, Type};
use std::collections::BTreeSet;
use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use telemetry::logging;
use tokio::sync::Semaphore;

/// The pause after a failed accept, which is mostly due to a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// File descriptors reserved for the member's own files.
const OWN_FDS: u64 = 150;

/// Why a URL can't be bound.
#[derive(Debug, thiserror::Error)]
#[error("listen {network} {address}: {what}")]
pub struct ListenError {
    network: &'static str,
    address: String,
    what: String,
}

/// The process may open too few files to serve.
#[derive(Debug, thiserror::Error)]
#[error("the limit of open files is {0}, and must be above {OWN_FDS}")]
pub struct FileLimitError(u64);

/// A bound socket, not yet on a runtime.
pub enum Bound {
    Tcp(TcpListener),
    Unix(UnixListener, SocketFile),
}

/// The file of a Unix socket, removed on drop.
pub struct SocketFile(PathBuf);

/// A listener on a runtime.
pub enum Listening {
    Tcp(tokio::net::TcpListener),
    Unix(tokio::net::UnixListener, SocketFile),
}

/// Binds a URL.
pub fn bind(url: &Url, reuse_port: bool) -> Result<Bound, ListenError> {
    match url.socket_path() {
        Some(path) => bind_unix(Path::new(&path)),
        None => bind_tcp(&url.authority, reuse_port),
    }
}

fn bind_tcp(address: &str, reuse_port: bool) -> Result<Bound, ListenError> {
    let failed = |what: String| ListenError { network: "tcp", address: address.to_owned(), what };
    // As in Go, an empty port is any free one.
    let with_port = if address.ends_with(':') { &format!("{address}0") } else { address };
    let at = resolve(with_port).map_err(|failure| failed(go_io_text(&failure)))?;
    let bound = tcp::listen(at, tcp::Options { reuse_port, ..tcp::Options::default() });
    bound.map(Bound::Tcp).map_err(|failure| failed(format!("bind: {}", go_io_text(&failure))))
}

/// The first IPv4 address, or else the first address. `localhost` resolves without a hosts file, as in an empty
/// container.
fn resolve(address: &str) -> io::Result<SocketAddr> {
    let all: Vec<SocketAddr> = match (address.to_socket_addrs(), address.strip_prefix("localhost:")) {
        (Err(_), Some(port)) => format!("127.0.0.1:{port}").to_socket_addrs()?.collect(),
        (found, _) => found?.collect(),
    };
    let found = all.iter().find(|at| at.is_ipv4()).or(all.first());
    found.copied().ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such host"))
}

fn bind_unix(path: &Path) -> Result<Bound, ListenError> {
    let failed = |failure: io::Error| ListenError {
        network: "unix",
        address: path.display().to_string(),
        what: format!("bind: {}", go_io_text(&failure)),
    };
    static OWN_PATHS: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    let mut own_paths = OWN_PATHS.lock();
    // A killed process may leave its socket behind. That of a running process, and any other file, stays and causes an error.
    // If this process names a path twice, the later listener gets it, as in etcd.
    if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket())
        && (own_paths.contains(path) || !has_listener(path).map_err(failed)?)
    {
        std::fs::remove_file(path).map_err(failed)?;
    }
    let listener = UnixListener::bind(path).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    own_paths.insert(path.to_owned());
    Ok(Bound::Unix(listener, SocketFile(path.to_owned())))
}

/// Does not wait for a listener whose queue is full.
fn has_listener(path: &Path) -> io::Result<bool> {
    let probe = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    probe.set_nonblocking(true)?;
    Ok(probe.connect(&SockAddr::unix(path)?).err().is_none_or(|error| error.kind() == io::ErrorKind::WouldBlock))
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // It may have been removed already.
        let _gone = std::fs::remove_file(&self.0);
    }
}

/// Each other member needs about eight connections.
const PEER_CONNECTIONS_MIN: usize = 64;

/// The maximum number of connections of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// The limit of the process.
    pub files: usize,
    /// The share of clients if all other listeners are full.
    pub clients: usize,
    pub metrics: usize,
    pub peers: usize,
    /// Peer connections whose TLS handshake is not complete.
    pub peer_handshakes: usize,
}

impl ConnectionLimits {
    /// Lowers the limits so that all listeners together have at most `connections`, but leaves enough for other
    /// members.
    pub fn at_most(self, connections: u64) -> ConnectionLimits {
        let lowered = ConnectionLimits::of(connections.saturating_add(OWN_FDS).min(self.files as u64));
        ConnectionLimits {
            peers: lowered.peers.max(self.peers.min(PEER_CONNECTIONS_MIN)),
            peer_handshakes: lowered.peer_handshakes.max(self.peer_handshakes.min(PEER_CONNECTIONS_MIN)),
            ..lowered
        }
    }

    /// Divides the file descriptors among the listeners, so that a full one takes none from the others or from the
    /// member's own files.
    fn of(files: u64) -> ConnectionLimits {
        let [files, rest] = [files, files.saturating_sub(OWN_FDS)].map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let share = |parts: usize, max: usize| (rest / parts).clamp(1, max);
        let metrics = share(16, 256);
        let peers = share(8, 1024);
        let peer_handshakes = share(8, 512);
        let clients = rest.saturating_sub(metrics + peers + peer_handshakes).max(1);
        ConnectionLimits { files, clients, metrics, peers, peer_handshakes }
    }

    /// Raises the limit of open files to its maximum, and divides it.
    pub fn measure() -> Result<ConnectionLimits, FileLimitError> {
        os::process::raise_open_files_limit();
        let files = os::process::open_files_limit();
        if files <= OWN_FDS {
            return Err(FileLimitError(files));
        }
        Ok(ConnectionLimits::of(files))
    }
}

/// The connection limit of a process that is not a member and has no other listeners.
pub fn connections_max() -> Result<Arc<Semaphore>, FileLimitError> {
    ConnectionLimits::measure().map(|limits| Arc::new(Semaphore::new(limits.clients.min(Semaphore::MAX_PERMITS))))
}

impl Bound {
    /// Registers it with the runtime of this thread.
    pub fn listen(self) -> io::Result<Listening> {
        Ok(match self {
            Bound::Tcp(listener) => Listening::Tcp(tokio::net::TcpListener::from_std(listener)?),
            Bound::Unix(listener, file) => Listening::Unix(tokio::net::UnixListener::from_std(listener)?, file),
        })
    }
}

impl Listening {
    /// Waits for the next connection, which is not bound to this runtime.
    pub async fn next(&self) -> Accepted {
        loop {
            match self.accept().await {
                Ok(accepted) => return accepted,
                Err(failure) => {
                    logging::warn("failed to accept a connection", &[("error", failure.to_string().into())]);
                    // There is no event for free file descriptors.
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Listening::Tcp(listener) => listener.accept().await?.0.into_std().map(Accepted::Tcp),
            Listening::Unix(listener, _) => listener.accept().await?.0.into_std().map(Accepted::Unix),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_reported_with_gos_text() {
        let Ok(Bound::Tcp(held)) = bind_tcp("127.0.0.1:0", false) else { panic!("no port to be had") };
        let address = held.local_addr().expect("bound").to_string();
        let failure = bind_tcp(&address, false).err().expect("in use");
        assert_eq!(failure.to_string(), format!("listen tcp {address}: bind: address already in use"));
    }

    #[test]
    fn an_empty_port_is_any_free_one() {
        assert!(bind_tcp("127.0.0.1:", false).is_ok());
    }

    #[test]
    fn file_descriptors_are_divided_among_the_listeners() {
        let shares = |files| {
            let ConnectionLimits { clients, metrics, peers, peer_handshakes, .. } = ConnectionLimits::of(files);
            [clients, metrics, peers, peer_handshakes]
        };
        assert_eq!(shares(151), [1, 1, 1, 1]);
        assert_eq!(shares(1024), [602, 54, 109, 109]);
        assert_eq!(shares(65_536), [63_594, 256, 1024, 512]);
        for files in [200, 1024, 4096, 1 << 20] {
            assert_eq!(shares(files).iter().sum::<usize>() as u64, files - OWN_FDS);
        }
    }

    #[test]
    fn little_memory_leaves_connections_for_other_members() {
        let limits = ConnectionLimits::of(65_536).at_most(80);
        assert_eq!([limits.clients, limits.peers, limits.peer_handshakes], [55, 64, 64]);
        assert_eq!(ConnectionLimits::of(200).at_most(80), ConnectionLimits::of(200));
    }

    #[test]
    fn a_port_can_be_shared_if_both_listeners_allow_it() {
        let Ok(Bound::Tcp(held)) = bind_tcp("127.0.0.1:0", true) else { panic!("no port to be had") };
        let address = held.local_addr().expect("bound").to_string();
        assert!(bind_tcp(&address, true).is_ok());
    }

    #[test]
    fn only_a_stale_unix_socket_is_replaced_and_removed_on_drop() {
        let path = std::env::temp_dir().join(format!("quorate-socket-{}", std::process::id()));
        let foreign = UnixListener::bind(&path).expect("bound");
        let second = bind_unix(&path).err().expect("in use");
        assert_eq!(second.what, "bind: address already in use");
        std::os::unix::net::UnixStream::connect(&path).expect("the first still listens");
        drop(foreign);
        let bound = bind_unix(&path).expect("the stale one is replaced");
        let again = bind_unix(&path).expect("our own is replaced");
        drop((bound, again));
        assert!(!path.exists());
        std::fs::write(&path, "a file").expect("written");
        assert!(bind_unix(&path).is_err());
        std::fs::remove_file(&path).expect("it stayed");
    }
}
