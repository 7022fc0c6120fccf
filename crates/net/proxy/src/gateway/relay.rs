//! Passes the bytes of two TCP connections to each other.
//!
//! They go through a pipe, which halves the CPU time of large responses. A connection has a pipe only while it has bytes
//! in it, so an idle one takes no further memory or file descriptors.

use std::io;

use nonpoison::Mutex;
use os::pipe::Pipe;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};

/// The most empty pipes that are kept for later use.
const SPARE_PIPES_MAX: usize = 16;
/// The bytes that are copied at a time if there is no pipe.
const COPIED_BYTES_MAX: usize = 8 << 10;

/// Relays any number of connections.
#[derive(Default)]
pub(super) struct Relay {
    spare_pipes: Mutex<Vec<Pipe>>,
}

impl Relay {
    /// Returns when both connections have ended, or one has failed.
    pub async fn run(&self, one: &mut TcpStream, other: &mut TcpStream) -> io::Result<()> {
        let ((from_one, to_one), (from_other, to_other)) = (one.split(), other.split());
        tokio::try_join!(self.one_way(from_one, to_other), self.one_way(from_other, to_one)).map(drop)
    }

    async fn one_way(&self, from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        loop {
            from.readable().await?;
            let spare = self.spare_pipes.lock().pop();
            let passed = match spare.map_or_else(Pipe::new, Ok) {
                Ok(pipe) => self.pass_through(pipe, from.as_ref(), to.as_ref()).await,
                // Open connections must keep working while new ones use up all file descriptors.
                Err(_) => copy(&from, &mut to).await,
            };
            match passed {
                Ok(Passed::End) => return to.shutdown().await,
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Ok(Passed::Bytes) | Err(_) => {}
            }
        }
    }

    /// Passes on what has arrived. Fails with `WouldBlock` if that is nothing.
    async fn pass_through(&self, mut pipe: Pipe, from: &TcpStream, to: &TcpStream) -> io::Result<Passed> {
        let filled = from.try_io(Interest::READABLE, || pipe.fill(from));
        let passed = if pipe.is_empty() { Passed::End } else { Passed::Bytes };
        // After an error the pipe is dropped, so that no other connection gets the rest of its content.
        while !pipe.is_empty() {
            to.async_io(Interest::WRITABLE, || pipe.drain(to)).await?;
        }
        let mut spare_pipes = self.spare_pipes.lock();
        if spare_pipes.len() < SPARE_PIPES_MAX {
            spare_pipes.push(pipe);
        }
        filled.map(|()| passed)
    }
}

enum Passed {
    Bytes,
    End,
}

/// Like [`Relay::pass_through`], without a pipe.
async fn copy(from: &ReadHalf<'_>, to: &mut WriteHalf<'_>) -> io::Result<Passed> {
    let mut bytes = Vec::with_capacity(COPIED_BYTES_MAX);
    if from.try_read_buf(&mut bytes)? == 0 {
        return Ok(Passed::End);
    }
    to.write_all(&bytes).await.map(|()| Passed::Bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use super::*;

    async fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connected = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (connected, listener.accept().await.unwrap().0)
    }

    /// A client, a server, and the task between them.
    async fn relayed(relay: &Arc<Relay>) -> (TcpStream, TcpStream, JoinHandle<io::Result<()>>) {
        let ((client, mut one), (mut other, server), relay) = (connection().await, connection().await, relay.clone());
        (client, server, tokio::spawn(async move { relay.run(&mut one, &mut other).await }))
    }

    fn bytes(seed: usize, len: usize) -> Vec<u8> {
        Vec::from_iter((0..len).map(|at| (at % 251 + at / 4096 + seed) as u8))
    }

    /// Sends the bytes and the end, and returns what arrives.
    async fn transfer(from: &mut TcpStream, to: &mut TcpStream, bytes: &[u8]) -> Vec<u8> {
        let mut received = Vec::new();
        let send = async {
            from.write_all(bytes).await?;
            from.shutdown().await
        };
        tokio::try_join!(send, to.read_to_end(&mut received)).unwrap();
        received
    }

    #[tokio::test]
    async fn each_connection_gets_its_own_bytes_also_after_one_direction_has_ended() {
        let relay = Arc::default();
        let exchange = async |(seed, len)| {
            let (mut client, mut server, relaying) = relayed(&relay).await;
            let (request, response) = (bytes(seed, len), bytes(seed + 100, 2 * len));
            assert!(transfer(&mut client, &mut server, &request).await == request);
            assert!(transfer(&mut server, &mut client, &response).await == response);
            relaying.await.unwrap().unwrap();
        };
        futures_util::future::join_all([0, 1, 5000, 3 << 20, 5 << 20].into_iter().enumerate().map(exchange)).await;
    }

    #[tokio::test]
    async fn bytes_that_a_client_has_left_unread_reach_no_other_client() {
        let relay = Arc::<Relay>::default();
        let (client, mut server, relaying) = relayed(&relay).await;
        let endless = tokio::spawn(async move { tokio::io::copy(&mut tokio::io::repeat(7), &mut server).await });
        client.readable().await.unwrap();
        // Between two turns of the relay's task, its only pipe is missing only if the client takes no more.
        while !relay.spare_pipes.lock().is_empty() {
            tokio::task::yield_now().await;
        }
        let (mut second_client, mut second_server, _) = relayed(&relay).await;
        assert_eq!(transfer(&mut second_server, &mut second_client, b"beside").await, b"beside");
        drop(client);
        assert!(relaying.await.unwrap().is_err() && endless.await.unwrap().is_err());
        assert!(relay.spare_pipes.lock().iter().all(Pipe::is_empty));
        assert_eq!(transfer(&mut second_client, &mut second_server, b"after").await, b"after");
    }
}
