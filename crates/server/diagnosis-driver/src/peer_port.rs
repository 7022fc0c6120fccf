//! Checks whether a client could connect to the peer port, where no permissions are checked.

use crate::Certificates;
use config::Url;
use std::net::IpAddr;
use tls::Acceptor;

/// Why a client could connect, for a member that listens for peers at `urls`. May block.
pub fn opening(certificates: &Certificates, urls: &[Url]) -> Option<String> {
    // Without TLS for clients, the operator trusts the network even with the passwords.
    let clients = certificates.of_clients.as_ref()?;
    urls.iter().find_map(|url| {
        match certificates.of_peers.as_ref().filter(|peers| url.is_tls() && peers.verifies_clients()) {
            Some(peers) => shared_authority(clients, peers),
            // A single member keeps the default URL, which no other machine reaches.
            None => (!is_local(url)).then(|| format!("{url} asks for no certificate")),
        }
    })
}

fn shared_authority(clients: &Acceptor, peers: &Acceptor) -> Option<String> {
    let authority = clients.authority_accepted_by(peers)?;
    Some(format!("both ports trust the CA '{}', and peers may have any name", authority.common_name()))
}

fn is_local(url: &Url) -> bool {
    let is_loopback = url.host().parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    is_loopback || url.host() == "localhost" || url.socket_path().is_some()
}
