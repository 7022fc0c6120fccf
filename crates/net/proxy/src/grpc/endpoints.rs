//! Keeps the members up to date with DNS, and with the cluster's member list.

use std::time::Duration;

use bytes::Bytes;
use memory_budget::Account;
use nonpoison::{Mutex, MutexGuard};
use prost::Message;
use proto::calls::Method;
use proto::etcdserverpb::MemberListResponse;
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::call::{Call, Caller, malformed_response};
use super::upstream::Upstream;

const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// A caller whose credentials the proxy can use to list the members. With authentication, only users may do that, and
/// the proxy has no user of its own. So it asks on behalf of a caller that has been active since the last time. Each
/// token is used only once, so that the proxy doesn't keep it alive after its client has gone.
#[derive(Default)]
pub struct RecentCaller(Mutex<Option<Caller>>);

impl RecentCaller {
    /// A member has just accepted the caller's token.
    pub fn note_call(&self, caller: Caller) {
        if caller.token().is_some() {
            *self.lock() = Some(caller);
        }
    }

    /// A stream may outlive its token, so it is the second choice.
    pub fn note_stream(&self, caller: &Caller) {
        if caller.token().is_some() {
            self.lock().get_or_insert_with(|| caller.clone());
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Caller>> {
        self.0.lock()
    }
}

/// Never ends. `account` pays for the member lists.
pub async fn follow(upstream: &Upstream, mut endpoints: Vec<String>, sync: Option<(Duration, Account)>) {
    let mut synced_at = Instant::now();
    loop {
        let until_sync = sync.as_ref().map(|(interval, _)| interval.saturating_sub(synced_at.elapsed()));
        sleep(until_sync.unwrap_or(Duration::MAX).min(LOOKUP_INTERVAL)).await;
        let mut wanted = endpoints.clone();
        if let Some((_, account)) = sync.as_ref().filter(|(interval, _)| synced_at.elapsed() >= *interval) {
            match voters_urls(upstream, account).await {
                Ok(urls) if urls.is_empty() => {}
                Ok(urls) => wanted = urls,
                Err(error) => tracing::warn!(error = error.message(), "failed to get the endpoints from the members"),
            }
            synced_at = Instant::now();
        }
        match upstream.members.set_endpoints(&wanted).await {
            Ok(()) if wanted == endpoints => {}
            Ok(()) => {
                endpoints = wanted;
                tracing::info!(?endpoints, "synced endpoints with the members of the cluster");
            }
            Err(error) => tracing::warn!(%error, "ignored the member list, because an endpoint is invalid"),
        }
    }
}

async fn voters_urls(upstream: &Upstream, account: &Account) -> Result<Vec<String>, Status> {
    let call = Call {
        method: Method::MemberList,
        metadata: upstream.recent_caller.lock().take().unwrap_or_default().metadata(),
        message: Bytes::new(),
        deadline: Some(Instant::now() + LIST_TIMEOUT),
        account: account.clone(),
    };
    let list = MemberListResponse::decode(upstream.call(&call).await?).map_err(malformed_response)?;
    let voters = list.members.into_iter().filter(|member| !member.is_learner);
    let mut urls: Vec<String> = voters.flat_map(|member| member.client_urls).collect();
    urls.sort();
    Ok(urls)
}
