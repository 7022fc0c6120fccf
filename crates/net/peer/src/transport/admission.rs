//! Asks other members whether the addition of a member was accepted. It uses only requests that etcd answers too.

use std::time::Duration;

use futures_util::future::select_ok;

use super::Transport;
use crate::client::{PeerClient, RequestError};

impl Transport {
    /// Whether the cluster has accepted the addition of this member, by the first peer that has applied all committed
    /// entries. `None` if none answers. Must run on the transport's thread.
    pub async fn has_admitted(&self, id: u64, timeout: Duration) -> Option<bool> {
        let client = self.client();
        // A member that is still catching up has the present members only as remotes.
        let urls = self.shared.all_urls();
        if urls.is_empty() {
            return None;
        }
        let attempts = urls.iter().map(|url| Box::pin(self.ask_admission(&client, url, id, timeout)));
        select_ok(attempts).await.ok().map(|(is_admitted, _others)| is_admitted)
    }

    async fn ask_admission(
        &self,
        client: &PeerClient,
        url: &str,
        id: u64,
        timeout: Duration,
    ) -> Result<bool, RequestError> {
        let identity = &self.shared.config.identity;
        let members = client.current_members(url, identity.cluster, timeout).await?;
        // In this order, or a removal between the two requests would be missed.
        Ok(members.iter().any(|member| member.id == id) || client.has_removed(url, identity, id, timeout).await?)
    }
}
