//! Asks each address of some client URLs what runs there.

use super::host::{call_error, is_denial};
use super::waiting::OFFER_PATH;
use super::{Join, read_password};
use crate::ConfigError;
use client::{Client, Credentials, methods};
use config::Url;
use datadir::joining::Answer;
use datadir::joining::procedure::{Asked, CallError, MemberCalls, ask_member};
use futures_util::future::join_all;
use proto::etcdserverpb::{Member, MemberListRequest, RangeRequest, RangeResponse, StatusRequest};
use proto::quoratepb::{AutopilotStatusRequest, AutopilotStatusResponse};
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

/// What was asked at one IP address, or without one.
type AskedAt = (Option<IpAddr>, Asked<Client>);

impl Join {
    pub(super) async fn ask_urls(&self, urls: &[Url]) -> Vec<Asked<Client>> {
        join_all(urls.iter().map(|url| self.ask_url(url))).await.into_iter().flatten().collect()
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

    async fn ask_url(&self, url: &Url) -> Vec<Asked<Client>> {
        let targets = match self.targets(url).await {
            Ok(targets) => targets,
            Err(why) => {
                return vec![Asked {
                    address: url.to_string(),
                    answer: Answer::Nothing(why.to_string()),
                    connection: None,
                }];
            }
        };
        let mut asked = join_all(targets.into_iter().map(|target| self.ask_target(target))).await;
        let second_addresses: Vec<IpAddr> = asked.iter().filter_map(|one| second_address(one, &asked)).collect();
        asked.retain(|(ip, _)| ip.is_none_or(|ip| !second_addresses.contains(&ip)));
        asked.into_iter().map(|(_, asked)| asked).collect()
    }

    async fn ask_target(&self, target: Target) -> AskedAt {
        let (answer, connection) =
            self.answer_of(&target).await.unwrap_or_else(|why| (Answer::Nothing(why.to_string()), None));
        (target.ip, Asked { address: target.address, answer, connection })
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
        let timed = Calls(self.timed(&client));
        match timed.0.call(&methods::STATUS, StatusRequest {}).await {
            Ok(status) => Ok((self.with_own_url_spelling(ask_member(&timed, status).await), Some(client))),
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
fn second_address((ip, silent): &AskedAt, all: &[AskedAt]) -> Option<IpAddr> {
    let ip = ip.filter(|_| matches!(silent.answer, Answer::Nothing(_)))?;
    let is_same_machine = |(other_ip, other): &AskedAt| match (other_ip, &other.answer) {
        (Some(other_ip), Answer::Empty(offer)) if other_ip.is_ipv6() != ip.is_ipv6() => {
            offer.own_addresses.contains(&ip) || (ip.is_loopback() && other_ip.is_loopback())
        }
        _ => false,
    };
    all.iter().any(is_same_machine).then_some(ip)
}

struct Calls(Client);

impl MemberCalls for Calls {
    async fn range(&self, key: &'static [u8], end: &'static [u8]) -> Result<RangeResponse, CallError> {
        let range = RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        self.0.call(&methods::RANGE, range).await.map_err(call_error)
    }

    async fn members(&self) -> Result<Vec<Member>, CallError> {
        let list = self.0.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await;
        Ok(list.map_err(call_error)?.members)
    }

    async fn autopilot_status(&self) -> Result<AutopilotStatusResponse, CallError> {
        self.0.call(&methods::AUTOPILOT_STATUS, AutopilotStatusRequest {}).await.map_err(call_error)
    }
}
