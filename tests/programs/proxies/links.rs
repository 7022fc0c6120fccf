//! Relays before the peer ports of members, which can cut one member off from the others.

use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The peer port and the ID of the member that is cut off.
type Cut = Option<(u16, u64)>;

#[derive(Clone, Default)]
pub struct Links(Arc<watch::Sender<Cut>>);

impl Links {
    /// Returns the URL that leads to this peer port.
    pub async fn relay(&self, port: u16) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let links = self.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                tokio::spawn(links.clone().serve(near, port));
            }
        });
        url
    }

    /// The traffic of that member waits.
    pub fn cut(&self, member: Cut) {
        self.0.send_replace(member);
    }

    async fn serve(self, near: TcpStream, port: u16) -> std::io::Result<()> {
        let far = TcpStream::connect(("127.0.0.1", port)).await?;
        near.set_nodelay(true).and(far.set_nodelay(true))?;
        let mut head = [0; 2048];
        let length = near.peek(&mut head).await?;
        let head = String::from_utf8_lossy(&head[..length]).to_lowercase();
        let is_open =
            |cut: &Cut| cut.is_none_or(|(cut, id)| cut != port && !head.contains(&format!("server-from: {id:x}")));
        let copy = async |mut from: OwnedReadHalf, mut to: OwnedWriteHalf| {
            let mut buffer = vec![0; 64 << 10];
            while let length @ 1.. = from.read(&mut buffer).await? {
                drop(self.0.subscribe().wait_for(is_open).await);
                to.write_all(&buffer[..length]).await?;
            }
            Ok(())
        };
        let ((from_near, to_near), (from_far, to_far)) = (near.into_split(), far.into_split());
        tokio::select! {
            ended = copy(from_near, to_far) => ended,
            ended = copy(from_far, to_near) => ended,
        }
    }
}
