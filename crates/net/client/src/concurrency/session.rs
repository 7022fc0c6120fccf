//! A lease that is kept alive in the background.

use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::client::Client;
use crate::error::Error;
use crate::method::methods;

/// In seconds.
const DEFAULT_TTL: i64 = 60;

/// The lease of a client that takes part in locks and elections. Dropping the session stops the renewals;
/// [`Session::close`] also revokes the lease.
pub struct Session {
    client: Client,
    lease: i64,
    lost: watch::Receiver<bool>,
    renewals: JoinHandle<()>,
}

impl Session {
    /// Grants a lease of `ttl` seconds and keeps it alive. As in etcd's client library, zero or less means a minute.
    /// Servers would grant their minimum TTL instead, which a short interruption would exceed.
    pub async fn open(client: &Client, ttl: i64) -> Result<Session, Error> {
        let ttl = if ttl > 0 { ttl } else { DEFAULT_TTL };
        let granted = client.call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl, id: 0 }).await?;
        let (tell, lost) = watch::channel(false);
        let mut keep_alive = client.keep_alive(granted.id);
        let renewals = tokio::spawn(async move {
            while let Ok(Some(_)) = keep_alive.next().await {}
            tell.send_replace(true);
        });
        Ok(Session { client: client.clone(), lease: granted.id, lost, renewals })
    }

    /// The lease of this session.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Waits until the lease has expired.
    pub async fn lost(&self) {
        // An error means that the renewals have ended, so the lease expires as well.
        let mut lost = self.lost.clone();
        let _ended = lost.wait_for(|lost| *lost).await;
    }

    /// Revokes the lease, which deletes the keys of the session.
    pub async fn close(self) -> Result<(), Error> {
        self.renewals.abort();
        self.client.call(&methods::LEASE_REVOKE, LeaseRevokeRequest { id: self.lease }).await.map(drop)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.renewals.abort();
    }
}
