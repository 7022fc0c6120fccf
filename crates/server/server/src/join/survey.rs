//! Asks each address of some client URLs what runs there.

use super::waiting::OFFER_PATH;
use super::{Join, read_password};
use autopilot::stored::{self, Stored};
use client::{Client, Credentials, methods};
use config::Url;
use futures_util::future::join_all;
use node::joining::{Answer, ClusterView, Survey};
use proto::errors::ClientError;
use proto::etcdserverpb::{MemberListRequest, RangeRequest, StatusRequest};
use proto::quoratepb::AutopilotStatusRequest;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

struct Asked {
    address: String,
    is_ipv6: bool,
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
        Found { survey: Survey { answers, founded: Vec::new() }, clients }
    }

    /// For an answer that needs no other member.
    pub(super) fn answer_timeout(&self) -> Duration {
        Duration::from_secs(1) + self.config.election_timeout
    }

    pub(super) fn timed(&self, client: &Client) -> Client {
        client.until(Some(Instant::now() + self.config.request_timeout()))
    }

    async fn ask_url(&self, url: &Url) -> Vec<Asked> {
        if url.socket_path().is_some() {
            return vec![self.ask(url, None).await];
        }
        let found = timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(&url.authority)).await;
        let addresses: BTreeSet<SocketAddr> = match found.unwrap_or_else(|late| Err(late.into())) {
            Ok(addresses) => addresses.collect(),
            Err(error) => {
                let answer = Answer::Nothing(error.to_string());
                return vec![Asked { address: url.to_string(), is_ipv6: false, answer, client: None }];
            }
        };
        let mut asked = join_all(addresses.into_iter().map(|address| self.ask(url, Some(address)))).await;
        // Names such as `localhost` have addresses of both families, and members often listen on one.
        let answering = asked.iter().filter(|asked| !matches!(asked.answer, Answer::Nothing(_)));
        let families: Vec<bool> = answering.map(|asked| asked.is_ipv6).collect();
        asked.retain(|asked| families.is_empty() || families.contains(&asked.is_ipv6));
        asked
    }

    async fn ask(&self, url: &Url, socket: Option<SocketAddr>) -> Asked {
        let address = socket.map_or_else(|| url.to_string(), |socket| format!("{}://{socket}", url.scheme));
        let server_name = socket.map_or("", |_| url.host()).to_owned();
        let tls = url.is_tls().then(|| tls::Settings { server_name, ..self.tls.clone() });
        let (answer, client) = self.answer_of(&address, tls).await.unwrap_or_else(|why| (Answer::Nothing(why), None));
        Asked { address, is_ipv6: socket.is_some_and(|socket| socket.is_ipv6()), answer, client }
    }

    async fn answer_of(&self, address: &str, tls: Option<tls::Settings>) -> Result<(Answer, Option<Client>), String> {
        let connector = |protocols: &[&[u8]]| {
            tls.as_ref().map(|tls| tls::Connector::new(tls, protocols)).transpose().map_err(|error| error.to_string())
        };
        let for_http1 = connector(&[])?;
        let page = timeout(self.answer_timeout(), client::http1::page(address, OFFER_PATH, for_http1.as_ref())).await;
        match page.map_err(|_| "no response; a member serves no clients until it has found a majority")? {
            Ok(page) if page.status().is_success() => {
                let offer = serde_json::from_slice(page.body()).map_err(|_| "something else than a member answers")?;
                return Ok((Answer::Empty(offer), None));
            }
            Err(fault) if !fault.sent => return Err(fault.text),
            // A listener that is only for gRPC closes the connection.
            Ok(_) | Err(_) => {}
        }
        let password = self.config.upkeep.root_password_file.as_deref().map(read_password).transpose()?;
        let config = client::Config {
            endpoints: vec![address.to_owned()],
            tls: connector(&[b"h2"])?,
            credentials: password.map(|password| Credentials { user: "root".to_owned(), password }),
            ..client::Config::default()
        };
        let client = Client::new(config).map_err(|error| error.to_string())?;
        match ask_member(&self.timed(&client)).await {
            Ok(answer) => Ok((answer, Some(client))),
            Err(error) if is_denial(&error) => Ok((Answer::Denied(error.to_string()), None)),
            Err(client::Error::DeadlineExceeded { cause: Some(cause) }) => Err(format!("is it a client URL? {cause}")),
            Err(error) => Err(error.to_string()),
        }
    }
}

async fn ask_member(client: &Client) -> Result<Answer, client::Error> {
    let status = client.call(&methods::STATUS, StatusRequest {}).await?;
    let read = match (status.leader, status.is_learner) {
        (0, _) => Err("it has no leader".to_owned()),
        (_, true) => Err("it is a learner".to_owned()),
        _ => match read_cluster(client).await {
            Err(error) if is_denial(&error) => return Err(error),
            read => read.unwrap_or_else(|error| Err(error.to_string())),
        },
    };
    Ok(Answer::Member { cluster_id: status.header.unwrap_or_default().cluster_id, read })
}

/// The range comes first, because it makes the list linearizable also in etcd 3.4.
async fn read_cluster(client: &Client) -> Result<Result<ClusterView, String>, client::Error> {
    let range = RangeRequest { key: stored::PREFIX.into(), range_end: stored::PREFIX_END.into(), ..Default::default() };
    let keys = client.call(&methods::RANGE, range).await?;
    let stored = Stored::read(&keys.kvs, keys.header.unwrap_or_default().cluster_id);
    let members = client.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await?.members;
    if members.is_empty() || members.iter().any(|member| member.peer_urls.is_empty()) {
        return Ok(Err("it is a proxy, which hides the members".to_owned()));
    }
    // Members of etcd have no such call.
    let status = client.call(&methods::AUTOPILOT_STATUS, AutopilotStatusRequest {}).await.unwrap_or_default();
    Ok(stored.map(|stored| ClusterView { members, stored, dead: autopilot::dead_members(&status) }))
}

pub(super) fn is_denial(error: &client::Error) -> bool {
    use ClientError::{AuthFailed, PermissionDenied, UserEmpty, UserNotFound};
    matches!(error.known(), Some(AuthFailed | PermissionDenied | UserEmpty | UserNotFound))
}
