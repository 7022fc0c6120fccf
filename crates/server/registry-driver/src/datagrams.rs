//! A UDP socket that responds from the address that was asked. On a wildcard address, the system would choose the source by
//! its routes, and clients would drop the response.

use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use tokio::io::Interest;
use tokio::net::UdpSocket;

pub struct DatagramSocket {
    socket: UdpSocket,
    control: Vec<u8>,
}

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

pub fn bind(address: SocketAddr) -> io::Result<std::net::UdpSocket> {
    let socket = std::net::UdpSocket::bind(address)?;
    socket.set_nonblocking(true)?;
    match address.ip() {
        ip if !ip.is_unspecified() => {}
        IpAddr::V4(_) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
        IpAddr::V6(_) => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
    }
    Ok(socket)
}

impl DatagramSocket {
    pub fn new(socket: std::net::UdpSocket) -> io::Result<DatagramSocket> {
        Ok(DatagramSocket { socket: UdpSocket::from_std(socket)?, control: nix::cmsg_space!(nix::libc::in6_pktinfo) })
    }

    pub async fn readable(&self) -> io::Result<()> {
        self.socket.readable().await
    }

    /// Fails with `WouldBlock` if no datagram waits.
    pub fn try_receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
        let DatagramSocket { socket, control } = self;
        socket.try_io(Interest::READABLE, || {
            let mut parts = [IoSliceMut::new(buffer)];
            let message = recvmsg(socket.as_raw_fd(), &mut parts, Some(control), MsgFlags::empty())?;
            let source = message.address.ok_or(io::ErrorKind::InvalidData)?;
            Ok((message.bytes, Ends { source, destination: message.cmsgs()?.next() }))
        })
    }

    pub async fn respond(&self, response: &[u8], ends: &Ends) -> io::Result<usize> {
        // The routes still choose the interface.
        let (v4, v6);
        let control = match ends.destination {
            Some(ControlMessageOwned::Ipv4PacketInfo(asked)) => {
                v4 = nix::libc::in_pktinfo { ipi_ifindex: 0, ..asked };
                Some(ControlMessage::Ipv4PacketInfo(&v4))
            }
            Some(ControlMessageOwned::Ipv6PacketInfo(asked)) => {
                v6 = nix::libc::in6_pktinfo { ipi6_ifindex: 0, ..asked };
                Some(ControlMessage::Ipv6PacketInfo(&v6))
            }
            _ => None,
        };
        let parts = [IoSlice::new(response)];
        let send =
            || Ok(sendmsg(self.socket.as_raw_fd(), &parts, control.as_slice(), MsgFlags::empty(), Some(&ends.source))?);
        self.socket.async_io(Interest::WRITABLE, send).await
    }
}
