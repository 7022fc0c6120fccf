//! TCP listeners with the defaults of Go's library: an unspecified address accepts IPv4 and IPv6, whatever
//! `net.ipv6.bindv6only` says, and keep-alive probes detect peers that are gone.

use netio::{KEEPALIVE_IDLE, KEEPALIVE_INTERVAL};
use os::tcp::ListenOptions;
use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::time::Duration;

/// The most unsent bytes that the kernel buffers for a client that does not read. It would otherwise hold megabytes,
/// which no budget counts.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// Options of a listener.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub reuse_port: bool,
    pub keepalive_idle: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options { reuse_port: false, keepalive_idle: KEEPALIVE_IDLE }
    }
}

impl Options {
    /// Go's defaults, which the gateway of etcd keeps.
    pub fn of_gateway() -> Options {
        Options { keepalive_idle: KEEPALIVE_INTERVAL, ..Options::default() }
    }
}

/// Binds a non-blocking listener.
pub fn listen(at: SocketAddr, options: Options) -> io::Result<TcpListener> {
    let all = SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), at.port());
    // This fails without IPv6, or if another process has the port in one of the families.
    let both = if at.ip().is_unspecified() { open(all, options, true).ok() } else { None };
    both.map_or_else(|| open(at, options, false), Ok)
}

fn open(at: SocketAddr, options: Options, both_families: bool) -> io::Result<TcpListener> {
    let keep_alive = netio::keep_alive_after(options.keepalive_idle);
    let reuse_port = options.reuse_port;
    os::tcp::listen(at, ListenOptions { reuse_port, both_families, keep_alive, unsent_bytes_max: UNSENT_BYTES_MAX })
}

#[cfg(test)]
mod tests {
    use super::*;
    use netio::canonical;
    use std::net::{TcpStream, ToSocketAddrs};

    fn opened(at: &str) -> TcpListener {
        let at = at.to_socket_addrs().expect("an address").next().expect("one");
        let listener = listen(at, Options::default()).expect("a free port");
        listener.set_nonblocking(false).expect("it blocks");
        listener
    }

    #[test]
    fn an_unspecified_address_accepts_ipv4_and_ipv6() {
        for at in ["0.0.0.0:0", "[::]:0"] {
            let listener = opened(at);
            let port = listener.local_addr().expect("bound").port();
            for to in ["127.0.0.1", "::1"] {
                let _client = TcpStream::connect((to, port)).expect(to);
                let (_, remote) = listener.accept().expect("it came");
                assert_eq!(canonical(remote).ip().to_string(), to, "{at}");
            }
        }
        let one = opened("127.0.0.1:0").local_addr().expect("bound");
        assert!(one.is_ipv4());
    }

    #[test]
    fn accepted_connections_inherit_the_keep_alive_options() {
        let listener = opened("127.0.0.1:0");
        let _client = TcpStream::connect(listener.local_addr().expect("bound")).expect("connected");
        let (stream, _) = listener.accept().expect("it came");
        let socket = socket2::SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(30));
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), Duration::from_secs(15));
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 9);
    }
}
