//! Relays before the ports of members, which can cut one member off, or delay responses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The time that a slow link takes for a byte: 40 Mbit/s.
const BYTE_TIME: Duration = Duration::from_nanos(200);

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Traffic {
    #[default]
    Flows,
    /// All traffic of the member with this peer port and ID waits.
    CutOff(u16, u64),
    ResponsesWait,
    Slow,
}

#[derive(Clone, Default)]
pub struct Links(Arc<watch::Sender<Traffic>>);

impl Links {
    /// Returns the URL that leads to this port.
    pub async fn relay(&self, port: u16) -> String {
        format!("http://{}", self.relay_at("127.0.0.1:0", port).await)
    }

    pub async fn relay_at(&self, address: &str, port: u16) -> SocketAddr {
        let listener = TcpListener::bind(address).await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let links = self.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(links.clone().serve(near, port));
            }
        });
        address
    }

    pub fn set(&self, traffic: Traffic) {
        self.0.send_replace(traffic);
    }

    async fn serve(self, near: TcpStream, port: u16) -> std::io::Result<()> {
        let far = TcpStream::connect(("127.0.0.1", port)).await?;
        near.set_nodelay(true).and(far.set_nodelay(true))?;
        let mut head = [0; 2048];
        let length = near.peek(&mut head).await?;
        let head = String::from_utf8_lossy(&head[..length]).to_lowercase();
        let copy = async |mut from: OwnedReadHalf, mut to: OwnedWriteHalf, is_response: bool| {
            let is_open = |traffic: &Traffic| match *traffic {
                Traffic::Flows | Traffic::Slow => true,
                Traffic::CutOff(cut, id) => cut != port && !head.contains(&format!("server-from: {id:x}")),
                Traffic::ResponsesWait => !is_response,
            };
            let mut buffer = vec![0; 64 << 10];
            while let length @ 1.. = from.read(&mut buffer).await? {
                let is_slow = self.0.subscribe().wait_for(is_open).await.is_ok_and(|it| *it == Traffic::Slow);
                if is_slow {
                    tokio::time::sleep(BYTE_TIME * length as u32).await;
                }
                to.write_all(&buffer[..length]).await?;
            }
            Ok(())
        };
        let ((from_near, to_near), (from_far, to_far)) = (near.into_split(), far.into_split());
        tokio::select! {
            ended = copy(from_near, to_far, false) => ended,
            ended = copy(from_far, to_near, true) => ended,
        }
    }
}
