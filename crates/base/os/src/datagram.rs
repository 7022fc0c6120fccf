//! UDP that responds from the address that was asked. On a wildcard address, the system would choose the source by its routes,
//! and clients would drop the response.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;

use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};

/// The two ends of a request.
pub struct Ends {
    source: SockaddrStorage,
    /// `None` unless the socket has a wildcard address.
    destination: Option<ControlMessageOwned>,
}

impl Ends {
    pub fn source_address(&self) -> Option<IpAddr> {
        let v4 = self.source.as_sockaddr_in().map(|source| source.ip().into());
        v4.or_else(|| Some(self.source.as_sockaddr_in6()?.ip().into()))
    }
}

/// Binds a non-blocking socket.
pub fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    match address.ip() {
        ip if !ip.is_unspecified() => {}
        IpAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
        IpAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
    }
    Ok(socket)
}

/// The room in which the system reports the destination of a request. It is kept, so that a request allocates nothing.
pub struct ControlBuffer(Vec<u8>);

impl Default for ControlBuffer {
    fn default() -> ControlBuffer {
        ControlBuffer(nix::cmsg_space!(libc::in6_pktinfo))
    }
}

/// Fails with `WouldBlock` if no datagram waits.
pub fn receive(socket: &impl AsRawFd, buffer: &mut [u8], control: &mut ControlBuffer) -> io::Result<(usize, Ends)> {
    let mut parts = [IoSliceMut::new(buffer)];
    let message = recvmsg(socket.as_raw_fd(), &mut parts, Some(&mut control.0), MsgFlags::empty())?;
    let source = message.address.ok_or(io::ErrorKind::InvalidData)?;
    Ok((message.bytes, Ends { source, destination: message.cmsgs()?.next() }))
}

pub fn respond(socket: &impl AsRawFd, response: &[u8], ends: &Ends) -> io::Result<usize> {
    // The routes still choose the interface.
    let (v4, v6);
    let control = match ends.destination {
        Some(ControlMessageOwned::Ipv4PacketInfo(asked)) => {
            v4 = libc::in_pktinfo { ipi_ifindex: 0, ..asked };
            Some(ControlMessage::Ipv4PacketInfo(&v4))
        }
        Some(ControlMessageOwned::Ipv6PacketInfo(asked)) => {
            v6 = libc::in6_pktinfo { ipi6_ifindex: 0, ..asked };
            Some(ControlMessage::Ipv6PacketInfo(&v6))
        }
        _ => None,
    };
    let parts = [IoSlice::new(response)];
    Ok(sendmsg(socket.as_raw_fd(), &parts, control.as_slice(), MsgFlags::empty(), Some(&ends.source))?)
}
