//! Finds the address at which other machines reach this one.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

/// The source address of the default route. Connecting a UDP socket consults the routing table but sends nothing.
pub fn default_host() -> Option<IpAddr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((Ipv4Addr::new(203, 0, 113, 1), 9)).ok()?;
    let address = socket.local_addr().ok()?.ip();
    (!address.is_loopback() && !address.is_unspecified()).then_some(address)
}
