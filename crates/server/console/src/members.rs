//! Calls to the client URLs of other members, on behalf of the console's user.

use super::Caller;
use client::Client;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use config::{Config, host_name};
use nonpoison::Mutex;
use proto::etcdserverpb::{StatusRequest, StatusResponse};
use state::members::Member;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Connections are dropped at this age, so that none is left soon after the last page has been closed.
const CONNECTION_AGE_MAX: Duration = Duration::from_mins(1);
/// How often a connection attempt is checked for a failure.
const DIAL_CHECK_INTERVAL: Duration = Duration::from_millis(20);

type Clients = Mutex<HashMap<String, Client>>;

/// The connections to other members, by URL.
pub struct Members {
    connector: tls::Connector,
    /// This member advertises an `https` client URL, so it sends no token over `http`.
    has_https: bool,
    clients: Arc<Clients>,
}

/// A member that has responded.
pub struct Reached {
    pub status: StatusResponse,
    pub maintenance: MaintenanceClient<Channel>,
}

impl Members {
    pub fn new(connector: tls::Connector, config: &Config) -> Members {
        let has_https = config.advertise_client_urls.iter().any(|url| url.scheme == "https");
        Members { connector, has_https, clients: Arc::default() }
    }

    /// Asks the member for its status at all its usable URLs. `timeout` includes connecting.
    pub async fn reach(
        &self,
        cluster_id: u64,
        member: &Member,
        caller: &Caller,
        timeout: Duration,
    ) -> Result<Reached, Status> {
        let mut urls = usable_urls(&member.client_urls);
        if urls.is_empty() {
            return Err(Status::unavailable("the member has not started yet"));
        }
        // The token is sent before the listener's identity is known, and a remote member's local URL would lead to a
        // different process.
        if !member.peer_urls.iter().all(|url| is_local(url)) {
            urls.retain(|url| !is_local(url));
        }
        if urls.is_empty() {
            return Err(Status::unavailable("the member's client URLs work only on its own machine"));
        }
        if self.has_https && caller.credentials().token().is_some() {
            urls.retain(|url| !url.starts_with("http:"));
        }
        if urls.is_empty() {
            return Err(Status::unavailable("the member advertises no https client URL"));
        }
        let attempts = urls.into_iter().map(|url| {
            Box::pin(async move {
                let reached = tokio::time::timeout(timeout, self.reach_at(url, (cluster_id, member.id), caller)).await;
                reached.unwrap_or_else(|_| Err(Status::unavailable(format!("{url} has not responded in {timeout:?}"))))
            })
        });
        futures_util::future::select_ok(attempts).await.map(|(reached, _others)| reached)
    }

    async fn reach_at(&self, url: &str, ids: (u64, u64), caller: &Caller) -> Result<Reached, Status> {
        let client = self.client(url)?;
        let failed = async {
            loop {
                tokio::time::sleep(DIAL_CHECK_INTERVAL).await;
                if let Some(failure) = client.last_failure() {
                    return failure;
                }
            }
        };
        let connection = tokio::select! {
            connection = client.connection() => connection,
            failure = failed => {
                // A new client connects at once, while this one would wait longer after each failure.
                self.clients.lock().remove(url);
                return Err(Status::unavailable(failure));
            }
        };
        let mut maintenance = MaintenanceClient::new(connection.channel);
        let status = maintenance.status(request(caller, StatusRequest {})).await?.into_inner();
        // A URL such as `http://localhost:2379` leads to another member on each machine.
        if status.header.as_ref().is_none_or(|header| (header.cluster_id, header.member_id) != ids) {
            return Err(Status::unavailable(format!("{url} leads to another member from here")));
        }
        Ok(Reached { status, maintenance })
    }

    fn client(&self, url: &str) -> Result<Client, Status> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(url) {
            return Ok(client.clone());
        }
        let (endpoints, tls) = (vec![url.to_owned()], Some(self.connector.clone()));
        let client = Client::new(client::Config { endpoints, tls, ..Default::default() });
        let client = client.map_err(|error| Status::unavailable(error.to_string()))?;
        clients.insert(url.to_owned(), client.clone());
        let (clients, url) = (self.clients.clone(), url.to_owned());
        tokio::spawn(async move {
            tokio::time::sleep(CONNECTION_AGE_MAX).await;
            clients.lock().remove(&url);
        });
        Ok(client)
    }
}

/// A token is sent without TLS only to a member that has no URL with it.
fn usable_urls(urls: &[String]) -> Vec<&str> {
    let is_tls = |url: &str| url.starts_with("https:");
    let has_tls = urls.iter().any(|url| is_tls(url));
    urls.iter().map(String::as_str).filter(|url| is_tls(url) || !has_tls).collect()
}

/// Whether a URL leads to the local machine, wherever it is used.
fn is_local(url: &str) -> bool {
    let Some((scheme, authority)) = url.split_once("://") else { return false };
    let host = host_name(authority);
    let is_local_address = host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback() || ip.is_unspecified());
    scheme.starts_with("unix") || host == "localhost" || is_local_address
}

/// A request with the caller's token. A caller without one gets an empty token: without any, the other member would
/// take the name in this member's certificate for the user.
pub fn request<T>(caller: &Caller, message: T) -> Request<T> {
    let credentials = caller.credentials();
    let token = credentials.token().map(|token| token.strip_prefix("Bearer ").unwrap_or(token));
    let token = token.and_then(|token| token.parse().ok()).unwrap_or(AsciiMetadataValue::from_static(""));
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token);
    request
}
