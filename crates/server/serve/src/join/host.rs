//! Gives the procedures of `datadir::joining` the server's clock, log and clients.

use super::Join;
use client::{Client, Code, methods};
use config::Url;
use datadir::joining::Joiner;
use datadir::joining::procedure::{Addresses, Asked, CallError, Host, Progress};
use proto::errors::ClientError;
use proto::etcdserverpb::{AuthStatusRequest, Member, MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest};
use std::time::Duration;
use telemetry::logging;

impl Host for Join {
    type Connection = Client;

    fn joiner(&self) -> &Joiner {
        &self.joiner
    }

    fn is_own_url(&self, peer_url: &str) -> bool {
        discovery::find_url(&self.joiner.peer_urls, peer_url).is_some()
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    async fn ask(&self, addresses: Addresses<'_>) -> Vec<Asked<Client>> {
        match addresses {
            Addresses::OfJoin => self.ask_urls(&self.config.automation.join_urls).await,
            Addresses::Urls(urls) => {
                let urls: Vec<Url> = urls.iter().filter_map(|url| usertext::parse_url(url).ok()).collect();
                self.ask_urls(&urls).await
            }
        }
    }

    async fn may_have_auth(&self, via: &Client) -> Result<bool, CallError> {
        match self.timed(via).call(&methods::AUTH_STATUS, AuthStatusRequest {}).await {
            // etcd 3.4 does not tell.
            Err(error) if error.code() == Code::Unimplemented => Ok(true),
            status => Ok(status.map_err(call_error)?.enabled),
        }
    }

    async fn remove_member(&self, via: &Client, id: u64) -> Result<(), CallError> {
        self.timed(via).call(&methods::MEMBER_REMOVE, MemberRemoveRequest { id }).await.map(drop).map_err(call_error)
    }

    async fn add_member(&self, via: &Client, is_learner: bool) -> Result<(u64, Vec<Member>), CallError> {
        let request = MemberAddRequest { peer_urls: self.joiner.peer_urls.clone(), is_learner };
        let added = self.timed(via).call(&methods::MEMBER_ADD, request).await.map_err(call_error)?;
        Ok((added.member.unwrap_or_default().id, added.members))
    }

    async fn promote_member(&self, via: &Client, id: u64) -> Result<(), CallError> {
        self.timed(via).call(&methods::MEMBER_PROMOTE, MemberPromoteRequest { id }).await.map(drop).map_err(call_error)
    }

    fn log_wait(&self, message: &'static str, reason: &str) {
        self.wait_log.lock().note(message, reason);
    }

    fn log_progress(&self, progress: Progress<'_>) {
        let hex = |id: u64| format!("{id:x}").into();
        match progress {
            Progress::Founding(founding) => {
                let names: Vec<String> = founding.0.iter().map(|founder| founder.name.clone()).collect();
                logging::info(
                    "founding a cluster",
                    &[("cluster-id", hex(founding.cluster_id())), ("members", names.into())],
                );
            }
            Progress::RemovedEarlier { id } => {
                let message = "removed the member with this name and these peer URLs, since its data is not here";
                logging::warn(message, &[("removed-member-id", hex(id))]);
            }
            Progress::Added { cluster_id, id, is_learner } => {
                let message = if is_learner { "joined as a learner" } else { "took back its place as a voter" };
                logging::info(message, &[("cluster-id", hex(cluster_id)), ("local-member-id", hex(id))]);
            }
            Progress::Promoted => logging::info("became a voter, since it has caught up and a place was free", &[]),
        }
    }
}

pub(super) fn call_error(error: client::Error) -> CallError {
    if is_denial(&error) { CallError::Denied(error.to_string()) } else { CallError::Failed(error.to_string()) }
}

pub(super) fn is_denial(error: &client::Error) -> bool {
    use ClientError::{AuthFailed, PermissionDenied, UserEmpty, UserNotFound};
    matches!(error.known(), Some(AuthFailed | PermissionDenied | UserEmpty | UserNotFound))
}
