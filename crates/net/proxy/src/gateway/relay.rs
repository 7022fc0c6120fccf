//! Passes the bytes of two TCP connections to each other.
//!
//! They go through a pipe, which halves the CPU time of large responses. A connection has a pipe only while it has bytes
//! in it, so an idle one takes no further memory or file descriptors.

use std::io::{self, ErrorKind};
use std::time::Duration;

use nonpoison::Mutex;
use os::pipe::Pipe;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::SetOnce;

/// The most empty pipes that are kept for later use. Each takes the file descriptors of one connection.
const SPARE_PIPES_MAX: usize = 2;
/// The bytes that are copied at a time, where a pipe can't be used.
const COPIED_BYTES_MAX: usize = 8 << 10;
/// How long one side may be silent after the other has ended. Otherwise a member that hangs would keep the connections of all
/// clients that have given up.
const SILENCE_AFTER_END_MAX: Duration = Duration::from_secs(10);

/// Relays any number of connections.
#[derive(Default)]
pub(super) struct Relay {
    spare_pipes: Mutex<Vec<Pipe>>,
}

impl Relay {
    /// Returns when both connections have ended, or one has failed.
    pub async fn run(&self, one: &mut TcpStream, other: &mut TcpStream) -> io::Result<()> {
        let ((from_one, to_one), (from_other, to_other)) = (one.split(), other.split());
        let end = SetOnce::new();
        tokio::try_join!(self.one_way(from_one, to_other, &end), self.one_way(from_other, to_one, &end)).map(drop)
    }

    /// The direction that ends first sets `end`.
    async fn one_way(&self, from: ReadHalf<'_>, mut to: WriteHalf<'_>, end: &SetOnce<()>) -> io::Result<()> {
        loop {
            let silence_after_end = async {
                end.wait().await;
                tokio::time::sleep(SILENCE_AFTER_END_MAX).await;
            };
            tokio::select! {
                biased;
                readable = from.readable() => readable?,
                () = silence_after_end => return Err(ErrorKind::TimedOut.into()),
            }
            if self.pass_through_pipe(from.as_ref(), to.as_ref()).await? {
                continue;
            }
            // Only a read tells the end from TCP's urgent data, at which a pipe stops too. It also keeps open connections
            // working while new ones use up all file descriptors.
            let mut bytes = Vec::with_capacity(COPIED_BYTES_MAX);
            match from.try_read_buf(&mut bytes) {
                Ok(0) => {
                    let _was_set = end.set(());
                    return to.shutdown().await;
                }
                Ok(_) => to.write_all(&bytes).await?,
                Err(error) => ignore_would_block(error)?,
            }
        }
    }

    /// Passes on what has arrived. Returns false if that is nothing, or if no pipe can be used.
    async fn pass_through_pipe(&self, from: &TcpStream, to: &TcpStream) -> io::Result<bool> {
        let spare = self.spare_pipes.lock().pop();
        let Ok(mut pipe) = spare.map_or_else(Pipe::new, Ok) else { return Ok(false) };
        match pipe.fill(from) {
            // Some sandboxes can't connect a socket to a pipe, or forbid it.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied
                ) => {}
            filled => filled.or_else(ignore_would_block)?,
        }
        let has_bytes = !pipe.is_empty();
        // After an error the pipe is dropped, so that no other connection gets the rest of its content.
        while !pipe.is_empty() {
            to.async_io(Interest::WRITABLE, || pipe.drain(to)).await?;
        }
        let mut spare_pipes = self.spare_pipes.lock();
        if spare_pipes.len() < SPARE_PIPES_MAX {
            spare_pipes.push(pipe);
        }
        Ok(has_bytes)
    }
}

fn ignore_would_block(error: io::Error) -> io::Result<()> {
    if error.kind() == ErrorKind::WouldBlock { Ok(()) } else { Err(error) }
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

    /// The paused clock advances only while all tasks wait.
    #[tokio::test(start_paused = true)]
    async fn a_silent_server_loses_its_connection_only_after_the_client_has_left() {
        let (client, _server, mut relaying) = relayed(&Arc::default()).await;
        assert!(tokio::time::timeout(100 * SILENCE_AFTER_END_MAX, &mut relaying).await.is_err());
        drop(client);
        assert_eq!(relaying.await.unwrap().unwrap_err().kind(), ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn bytes_after_an_urgent_one_arrive_also_before_the_end() {
        let (mut client, mut server, _) = relayed(&Arc::default()).await;
        // Only the last byte is urgent, and a receiver that doesn't ask for it never sees it.
        socket2::SockRef::from(&client).send_out_of_band(b"ab!").unwrap();
        client.write_all(b"cd").await.unwrap();
        let mut received = [0; 4];
        server.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"abcd");
        socket2::SockRef::from(&client).send_out_of_band(b"e!").unwrap();
        assert_eq!(transfer(&mut client, &mut server, b"f").await, b"ef");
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
