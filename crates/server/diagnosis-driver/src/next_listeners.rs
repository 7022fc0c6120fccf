//! Whether the next start could bind its addresses.

use crate::next_start::{check_creatable, unusable};
use config::{Config, Url};
use os::errno::EADDRINUSE;
use os::tcp::count_listeners;
use proto::quoratepb::UnusableFile;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use tokio::net::TcpSocket;

const PEER_FLAG: &str = "--listen-peer-urls";

/// The first listener of `next` that could not be bound once the process with the settings `running` has ended.
pub fn unusable_listener(next: &Config, running: &Config) -> Option<UnusableFile> {
    let (wanted, held) = (listeners(next), listeners(running));
    wanted.iter().enumerate().find_map(|(position, (flag, url))| {
        if let Some(path) = url.socket_path() {
            return unusable(flag, Path::new(&path), check_socket_file(Path::new(&path)));
        }
        if url.port().is_some_and(|port| !port.is_empty() && port.parse::<u16>().is_err()) {
            return unusable(flag, Path::new(&url.authority), Err(io::Error::other("invalid port")));
        }
        let address = address_of(url)?;
        let overlaps = |other: &Url| address_of(other).is_some_and(|other| overlap(address, other));
        // `http` and `https` of one flag share a listener.
        let is_rival = |(of, other): &(&str, &Url)| overlaps(other) && (of != flag || other.authority != url.authority);
        let own = BTreeSet::from_iter(held.iter().filter(|(_, it)| overlaps(it)).map(|(_, it)| &it.authority));
        // While this process has the port on one address, binding it can't tell whether it is free on all others.
        let is_widened = address.ip().is_unspecified() && !own.is_empty() && !own.contains(&url.authority);
        let is_taken = (wanted != held && wanted[..position].iter().any(is_rival))
            || (is_widened && count_listeners(address.port()) > own.len());
        let outcome = if is_taken && !next.socket_reuse_port {
            Err(io::Error::from_raw_os_error(EADDRINUSE))
        } else {
            // This process will free its port. But a listener keeps an address that the machine has lost.
            let port = if own.is_empty() { address.port() } else { 0 };
            check_address(SocketAddr::new(address.ip(), port), next.socket_reuse_port)
        };
        unusable(flag, Path::new(&url.authority), outcome)
    })
}

pub fn has_client_tls(config: &Config) -> bool {
    listeners(config).iter().any(|(flag, url)| *flag != PEER_FLAG && url.is_tls())
}

fn listeners(config: &Config) -> Vec<(&'static str, &Url)> {
    let lists = [
        (PEER_FLAG, &config.listen_peer_urls),
        ("--listen-client-urls", &config.listen_client_urls),
        ("--listen-client-http-urls", &config.listen_client_http_urls),
        ("--listen-metrics-urls", &config.listen_metrics_urls),
        ("--listen-console-urls", &config.console.urls),
    ];
    lists.into_iter().flat_map(|(flag, urls)| urls.iter().map(move |url| (flag, url))).collect()
}

fn address_of(url: &Url) -> Option<SocketAddr> {
    let host: IpAddr = if url.host() == "localhost" { Ipv4Addr::LOCALHOST.into() } else { url.host().parse().ok()? };
    url.socket_path().is_none().then_some(SocketAddr::new(host, url.port()?.parse().ok()?))
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let share_host = one.ip() == other.ip() || one.ip().is_unspecified() || other.ip().is_unspecified();
    share_host && one.port() == other.port() && one.port() != 0
}

/// The socket does not listen, so it is in nobody's way.
fn check_address(address: SocketAddr, reuses_port: bool) -> io::Result<()> {
    // A wildcard falls back to IPv4 on a machine without IPv6.
    let address = if address.ip().is_unspecified() { (Ipv4Addr::UNSPECIFIED, address.port()).into() } else { address };
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(reuses_port)?;
    socket.bind(address)
}

fn check_socket_file(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.file_type().is_socket() => Ok(()),
        Ok(_) => Err(io::Error::from_raw_os_error(EADDRINUSE)),
        Err(_) => check_creatable(path),
    }
}
