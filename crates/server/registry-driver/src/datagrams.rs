//! A UDP socket on tokio that responds from the address that was asked.

use os::datagram::{self, ControlBuffer, Ends};
use std::io;
use tokio::io::Interest;
use tokio::net::UdpSocket;

pub struct DatagramSocket {
    socket: UdpSocket,
    control: ControlBuffer,
}

impl DatagramSocket {
    /// Takes a socket from [`datagram::bind`].
    pub fn new(socket: std::net::UdpSocket) -> io::Result<DatagramSocket> {
        Ok(DatagramSocket { socket: UdpSocket::from_std(socket)?, control: ControlBuffer::default() })
    }

    pub async fn readable(&self) -> io::Result<()> {
        self.socket.readable().await
    }

    /// Fails with `WouldBlock` if no datagram waits.
    pub fn try_receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
        self.socket.try_io(Interest::READABLE, || datagram::receive(&self.socket, buffer, &mut self.control))
    }

    pub async fn respond(&self, response: &[u8], ends: &Ends) -> io::Result<usize> {
        self.socket.async_io(Interest::WRITABLE, || datagram::respond(&self.socket, response, ends)).await
    }
}
