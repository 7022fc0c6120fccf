//! Keeps asking the addresses of `--join` which cluster they belong to.

use super::Join;
use super::survey::Target;
use autopilot_driver::AutopilotDriver;
use client::{Client, methods};
use datadir::joining::addresses::{AddressCheck, INTERVAL, Identity, Reply, UrlReplies};
use futures_util::future::join_all;
use http::StatusCode;
use member::driver::Phase;
use member::handle::MemberHandle;
use proto::etcdserverpb::StatusRequest;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::timeout;

/// The time in which a member that has become ready opens its client URLs. It must find itself among the addresses.
const LISTENING_AFTER: Duration = Duration::from_millis(50);

/// See [`Identity::process`]. The keys of a new hasher are random.
static PROCESS: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0));

/// The clients by address. They are kept, since each new one would log in.
type Clients = BTreeMap<String, Client>;

/// What this member tells at [`web::IDENTITY_PATH`].
pub(crate) fn identity_of(handle: &MemberHandle) -> Identity {
    Identity {
        cluster_id: handle.cluster_id(),
        member_id: handle.member_id(),
        leader: handle.status().get().leader,
        removed: handle.view().members().removed().collect(),
        process: *PROCESS,
    }
}

impl Join {
    /// Never ends.
    pub(super) async fn look_for_other_clusters(
        &self,
        handle: &MemberHandle,
        autopilot: &AutopilotDriver,
        mut phase: watch::Receiver<Phase>,
    ) {
        // An error means that the member has stopped, and then this task is dropped.
        drop(phase.wait_for(|phase| *phase != Phase::Starting).await);
        tokio::time::sleep(LISTENING_AFTER).await;
        let began = Instant::now();
        let mut check = AddressCheck::default();
        let mut clients = Clients::new();
        loop {
            let urls = &self.config.automation.join_urls;
            let asked = join_all(urls.iter().map(|url| self.identify_all(url, &clients))).await;
            let (replies, used): (Vec<UrlReplies>, Vec<Clients>) = asked.into_iter().unzip();
            clients = used.into_iter().flatten().collect();
            let members = handle.view().members().len();
            autopilot.note_other_cluster(check.update(&identity_of(handle), members, &replies, began.elapsed()));
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn identify_all(&self, url: &config::Url, known: &Clients) -> (UrlReplies, Clients) {
        let Ok(targets) = self.targets(url).await else { return (None, Clients::new()) };
        let asked =
            join_all(targets.iter().map(|target| timeout(self.answer_timeout(), self.identify(target, known)))).await;
        let mut replies = Vec::new();
        let mut clients = Clients::new();
        for (target, found) in targets.into_iter().zip(asked) {
            let (reply, client) = found.ok().flatten().unwrap_or((Reply::Silent, None));
            clients.extend(client.map(|client| (target.address.clone(), client)));
            replies.push((target.address, reply));
        }
        (Some(replies), clients)
    }

    async fn identify(&self, target: &Target, known: &Clients) -> Option<(Reply, Option<Client>)> {
        let connector = target.connector(&[]).ok()?;
        match client::http1::page(&target.address, web::IDENTITY_PATH, connector.as_ref()).await {
            Ok(page) if page.status().is_success() => {
                return Some((Reply::Member(serde_json::from_slice(page.body()).ok()?), None));
            }
            Ok(page) if page.status() == StatusCode::SERVICE_UNAVAILABLE => return Some((Reply::Empty, None)),
            Err(fault) if !fault.sent => return None,
            // etcd, or a listener that is only for gRPC.
            Ok(_) | Err(_) => {}
        }
        let client = known.get(&target.address).cloned().or_else(|| self.client_of(target).ok())?;
        let status = client.call(&methods::STATUS, StatusRequest {}).await.ok()?;
        let header = status.header?;
        let identity = Identity {
            cluster_id: header.cluster_id,
            member_id: header.member_id,
            leader: status.leader,
            ..Identity::default()
        };
        Some((Reply::Member(identity), Some(client)))
    }
}
