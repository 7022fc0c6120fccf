//! Asks each address of some client URLs what runs there.

use super::waiting::OFFER_PATH;
use super::{Join, read_password};
use crate::ConfigError;
use autopilot::stored::{self, SettingKeys};
use client::{Client, Credentials, methods};
use config::Url;
use datadir::joining::{Answer, ClusterView, Survey};
use futures_util::future::join_all;
use proto::errors::ClientError;
use proto::etcdserverpb::{MemberListRequest, RangeRequest, StatusRequest, StatusResponse};
use proto::quoratepb::AutopilotStatusRequest;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::time::{Instant, timeout};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Why an address gives no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum AskError {
    #[error(transparent)]
    Tls(#[from] tls::SetupError),
    #[error(transparent)]
    Password(#[from] ConfigError),
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error("{0}")]
    Connect(String),
    #[error("no response; a member serves no clients until it has found a majority")]
    Timeout,
    #[error("something else than a member answers")]
    NotMember,
    #[error("is it a client URL? {0}")]
    NotGrpc(String),
}

/// One address of a URL.
pub(super) struct Target {
    pub address: String,
    ip: Option<IpAddr>,
    tls: Option<tls::Settings>,
}

impl Target {
    pub fn connector(&self, protocols: &[&[u8]]) -> Result<Option<tls::Connector>, tls::SetupError> {
        self.tls.as_ref().map(|tls| tls::Connector::new(tls, protocols)).transpose()
    }
}

struct Asked {
    address: String,
    ip: Option<IpAddr>,
    answer: Answer,
    client: Option<Client>,
}

/// A survey, and the client of each address that a member has answered at.
pub(super) struct Found {
    pub survey: Survey,
    clients: Vec<Option<Client>>,
}

impl Found {
    /// [`Survey::cluster`], with the cluster's ID and a client of the member that has answered.
    pub fn cluster(&self) -> Option<(u64, &ClusterView, &Client)> {
        let (position, view) = self.survey.cluster()?;
        let (_, Answer::Member { cluster_id, .. }) = self.survey.answers[position] else { return None };
        Some((cluster_id, view, self.clients[position].as_ref()?))
    }
}

impl Join {
    /// `turn` rotates the addresses, so that a member which refuses a change is not asked for ever.
    pub(super) async fn survey(&self, urls: &[Url], turn: usize) -> Found {
        let mut asked: Vec<Asked> =
            join_all(urls.iter().map(|url| self.ask_url(url))).await.into_iter().flatten().collect();
        let first = turn.checked_rem(asked.len()).unwrap_or(0);
        asked.rotate_left(first);
        let (answers, clients) = asked.into_iter().map(|asked| ((asked.address, asked.answer), asked.client)).unzip();
        Found { survey: Survey { answers, ..Survey::default() }, clients }
    }

    /// For an answer that needs no other member.
    pub(super) fn answer_timeout(&self) -> Duration {
        Duration::from_secs(1) + self.config.election_timeout
    }

    pub(super) fn timed(&self, client: &Client) -> Client {
        client.until(Some(Instant::now() + self.config.request_timeout()))
    }

    /// The IP addresses of this member's own host names.
    pub(super) async fn own_addresses(&self) -> Vec<IpAddr> {
        let urls = self.config.advertise_client_urls.iter().chain(&self.config.initial_advertise_peer_urls);
        let resolved = join_all(urls.map(|url| self.targets(url))).await;
        let addresses: BTreeSet<IpAddr> =
            resolved.into_iter().flatten().flatten().filter_map(|target| target.ip).collect();
        addresses.into_iter().collect()
    }

    /// All addresses that a URL stands for.
    pub(super) async fn targets(&self, url: &Url) -> std::io::Result<Vec<Target>> {
        let tls = |server_name: &str| {
            url.is_tls().then(|| tls::Settings { server_name: server_name.to_owned(), ..self.tls.clone() })
        };
        if url.socket_path().is_some() {
            return Ok(vec![Target { address: url.to_string(), ip: None, tls: tls("") }]);
        }
        let found = timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(&url.authority)).await??;
        let target = |socket: SocketAddr| Target {
            address: format!("{}://{socket}", url.scheme),
            ip: Some(socket.ip()),
            tls: tls(url.host()),
        };
        Ok(found.collect::<BTreeSet<_>>().into_iter().map(target).collect())
    }

    /// A client that logs in as root if the member asks for that.
    pub(super) fn client_of(&self, target: &Target) -> Result<Client, AskError> {
        let password = self.config.automation.root_password_file.as_deref().map(read_password).transpose()?;
        let config = client::Config {
            endpoints: vec![target.address.clone()],
            tls: target.connector(&[b"h2"])?,
            credentials: password.map(|password| Credentials { user: "root".to_owned(), password }),
            ..client::Config::default()
        };
        Ok(Client::new(config)?)
    }

    async fn ask_url(&self, url: &Url) -> Vec<Asked> {
        let targets = match self.targets(url).await {
            Ok(targets) => targets,
            Err(why) => {
                return vec![Asked {
                    address: url.to_string(),
                    ip: None,
                    answer: Answer::Nothing(why.to_string()),
                    client: None,
                }];
            }
        };
        let mut asked = join_all(targets.into_iter().map(|target| self.ask(target))).await;
        let second_addresses: Vec<IpAddr> = asked.iter().filter_map(|one| second_address(one, &asked)).collect();
        asked.retain(|one| one.ip.is_none_or(|ip| !second_addresses.contains(&ip)));
        asked
    }

    async fn ask(&self, target: Target) -> Asked {
        let (answer, client) =
            self.answer_of(&target).await.unwrap_or_else(|why| (Answer::Nothing(why.to_string()), None));
        Asked { address: target.address, ip: target.ip, answer, client }
    }

    async fn answer_of(&self, target: &Target) -> Result<(Answer, Option<Client>), AskError> {
        let for_http1 = target.connector(&[])?;
        let page =
            timeout(self.answer_timeout(), client::http1::page(&target.address, OFFER_PATH, for_http1.as_ref())).await;
        match page.map_err(|_| AskError::Timeout)? {
            Ok(page) if page.status().is_success() => {
                let offer = serde_json::from_slice(page.body()).map_err(|_| AskError::NotMember)?;
                return Ok((Answer::Empty(offer), None));
            }
            Err(fault) if !fault.sent => return Err(AskError::Connect(fault.text)),
            // A listener that is only for gRPC closes the connection.
            Ok(_) | Err(_) => {}
        }
        let client = self.client_of(target)?;
        match ask_member(&self.timed(&client)).await {
            Ok(answer) => Ok((self.with_own_url_spelling(answer), Some(client))),
            Err(error) if is_denial(&error) => Ok((Answer::Denied(error.to_string()), None)),
            Err(client::Error::DeadlineExceeded { cause: Some(cause) }) => Err(AskError::NotGrpc(cause)),
            Err(error) => Err(error.into()),
        }
    }

    /// The joiner must recognize an earlier member at its address, however the cluster spells that.
    fn with_own_url_spelling(&self, mut answer: Answer) -> Answer {
        if let Answer::Member { read: Ok(cluster), .. } = &mut answer {
            for url in cluster.members.iter_mut().flat_map(|member| &mut member.peer_urls) {
                if let Some(own) = discovery::find_url(&self.joiner.peer_urls, url) {
                    url.clone_from(own);
                }
            }
        }
        answer
    }
}

/// A silent address, if it is known to belong to a machine that has answered in the other address family. Members often
/// listen on one family only. Any other silent address may be a member with data.
fn second_address(silent: &Asked, all: &[Asked]) -> Option<IpAddr> {
    let ip = silent.ip.filter(|_| matches!(silent.answer, Answer::Nothing(_)))?;
    let is_same_machine = |other: &Asked| match (other.ip, &other.answer) {
        (Some(other_ip), Answer::Empty(offer)) if other_ip.is_ipv6() != ip.is_ipv6() => {
            offer.own_addresses.contains(&ip) || (ip.is_loopback() && other_ip.is_loopback())
        }
        _ => false,
    };
    all.iter().any(is_same_machine).then_some(ip)
}

async fn ask_member(client: &Client) -> Result<Answer, client::Error> {
    let status = client.call(&methods::STATUS, StatusRequest {}).await?;
    let read = match read_cluster(client, &status).await {
        Err(NoView::Call(error)) if is_denial(&error) => return Err(error),
        read => read.map_err(|why| why.to_string()),
    };
    let header = status.header.unwrap_or_default();
    Ok(Answer::Member { cluster_id: header.cluster_id, member_id: header.member_id, read })
}

/// Why a member gives no view of its cluster.
#[derive(Debug, thiserror::Error)]
enum NoView {
    #[error("it has no leader")]
    NoLeader,
    #[error("it is a learner")]
    Learner,
    #[error("it is a proxy, which hides the members")]
    Proxy,
    #[error("{0}")]
    Settings(String),
    #[error(transparent)]
    Call(#[from] client::Error),
}

/// The range comes first, because it makes the list linearizable also in etcd 3.4.
async fn read_cluster(client: &Client, status: &StatusResponse) -> Result<ClusterView, NoView> {
    let leader = status.leader;
    if leader == 0 {
        return Err(NoView::NoLeader);
    }
    if status.is_learner {
        return Err(NoView::Learner);
    }
    let range = RangeRequest { key: stored::PREFIX.into(), range_end: stored::PREFIX_END.into(), ..Default::default() };
    let keys = client.call(&methods::RANGE, range).await?;
    let header = keys.header.unwrap_or_default();
    let resolved = SettingKeys::of_range(header.cluster_id, header.revision, &keys.kvs).resolve(None);
    let members = client.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await?.members;
    if members.is_empty() || members.iter().any(|member| member.peer_urls.is_empty()) {
        return Err(NoView::Proxy);
    }
    // Members of etcd have no such call.
    let status = client.call(&methods::AUTOPILOT_STATUS, AutopilotStatusRequest {}).await.unwrap_or_default();
    Ok(ClusterView::new(members, resolved.map_err(NoView::Settings)?.stored, leader, &status))
}

pub(super) fn is_denial(error: &client::Error) -> bool {
    use ClientError::{AuthFailed, PermissionDenied, UserEmpty, UserNotFound};
    matches!(error.known(), Some(AuthFailed | PermissionDenied | UserEmpty | UserNotFound))
}
