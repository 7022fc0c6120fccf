//! Reads the first byte of a socket without consuming it.

use std::io;
use std::os::fd::AsFd;

use rustix::net::{RecvFlags, recv};
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::Peek;

/// Returns the next byte, or `None` at the end.
fn peek_byte(socket: impl AsFd) -> io::Result<Option<u8>> {
    let mut byte = [0; 1];
    let (len, _) = recv(socket, &mut byte[..], RecvFlags::PEEK)?;
    Ok(byte[..len].first().copied())
}

impl Peek for TcpStream {
    async fn first_byte(&self) -> io::Result<Option<u8>> {
        self.async_io(Interest::READABLE, || peek_byte(self)).await
    }
}

impl Peek for UnixStream {
    async fn first_byte(&self) -> io::Result<Option<u8>> {
        self.async_io(Interest::READABLE, || peek_byte(self)).await
    }
}
