//! Reads the first byte of a socket without consuming it.

use std::io;

use os::tcp::peek_byte;
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::Peek;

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
