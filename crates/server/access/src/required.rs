//! Holds the requests of clients while authentication is asked for, but not on yet. Nobody has a login in that time, so
//! everybody would be root.

use member::handle::MemberHandle;
use proto::calls::{Method, Privilege};
use proto::errors::ClientError;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Whether a call from `remote` must wait for [`authentication_on`].
///
/// Probes and `doctor` get their answers, so that they can say why authentication stays off. A login waits, because its
/// client would otherwise go on without a token.
pub fn must_wait(handle: &MemberHandle, remote: Option<SocketAddr>, method: Method) -> bool {
    is_held(handle, remote)
        && match method {
            Method::Status | Method::Diagnose => false,
            Method::Authenticate => true,
            _ => method.privilege() != Privilege::Open,
        }
}

/// Resolves once requests from `remote` may be served, usually at once. Fails if the member stops first, or if it
/// doesn't switch authentication on itself: then that may never happen.
pub async fn authentication_on(handle: &MemberHandle, remote: Option<SocketAddr>) -> Result<(), ClientError> {
    if !is_held(handle, remote) {
        return Ok(());
    }
    if !handle.enables_auth() {
        return Err(ClientError::AuthAwaited);
    }
    let guard = handle.guard();
    let mut changes = guard.epochs();
    while !guard.is_enabled() {
        tokio::select! {
            changed = changes.changed() => changed.map_err(|_| ClientError::Stopped)?,
            () = handle.stopped() => return Err(ClientError::Stopped),
        }
    }
    Ok(())
}

/// With a lone `ETCD_ENABLE_AUTH`, a script beside the member switches authentication on, so that script must get through.
fn is_held(handle: &MemberHandle, remote: Option<SocketAddr>) -> bool {
    handle.awaits_auth() && (handle.enables_auth() || remote.is_some_and(is_other_machine))
}

/// A script may call the member by its advertised address. Only the route to an address of this machine starts at that
/// address. Whether a socket can be bound to it proves nothing, because of `ip_nonlocal_bind`.
fn is_other_machine(mut remote: SocketAddr) -> bool {
    remote.set_ip(remote.ip().to_canonical());
    let any: IpAddr = if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // Connecting a UDP socket sends nothing.
    let source = || UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(remote).and(socket.local_addr()));
    !remote.ip().is_loopback() && !source().is_ok_and(|source| source.ip() == remote.ip())
}
