//! Finds the members of a new cluster through a URL. An operator has stored the number of members below it
//! (`_config/size`), each member writes its name and URLs there, and the oldest registrations form the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use http::Uri;
use netio::http1::{HttpClient, Timeouts};
use netio::{InvalidProxy, OutboundProxy, ProxyEnvironment, ProxyPolicy};
use tokio::time::sleep;

use crate::keys_client::{KEY_EXISTS, KeyResponse, KeysClient, KeysError, Node};

/// The delay doubles at most this often.
const BACKOFF_DOUBLINGS_MAX: u32 = 8;
/// The delay that is doubled after each failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that waits for other members is repeated after this time, so that a service that has vanished is noticed.
const WATCH_TIMEOUT: Duration = Duration::from_mins(1);

/// Why the members could not be found. The texts are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiscoveryError {
    /// A member registered an invalid URL.
    #[error("discovery: invalid URL")]
    InvalidUrl,
    #[error("discovery: size key is bad")]
    BadSizeKey,
    #[error("discovery: found duplicate id")]
    DuplicateId,
    #[error("discovery: found duplicate name")]
    DuplicateName,
    #[error("discovery: cluster is full")]
    FullCluster,
    #[error("discovery: bad discovery endpoint")]
    BadEndpoint,
    /// An error of the service, for example because it doesn't know the token.
    #[error("{0}")]
    Refused(KeysError),
    /// The discovery URL is invalid.
    #[error("{0}")]
    Url(String),
    #[error(transparent)]
    Proxy(#[from] InvalidProxy),
    #[error("{0}")]
    Tls(tls::SetupError),
}

/// A client of a discovery service.
pub struct Discovery {
    keys: KeysClient,
    /// Takes turns with `keys` after each failure.
    other_route: KeysClient,
    failures: u32,
}

/// The state of the URL's directory at one index.
struct Registrations {
    size: usize,
    /// Sorted by age, oldest first.
    members: Vec<Node>,
    index: u64,
}

impl Discovery {
    /// Checks the URL without connecting to it. If `proxy` is empty, the service is reached directly, as by etcd. If that
    /// fails, environment variables determine the proxy.
    pub fn new(url: &str, proxy: &str) -> Result<Discovery, DiscoveryError> {
        let policies = if proxy.is_empty() {
            [ProxyPolicy::Direct, ProxyPolicy::FromEnvironment(Box::new(ProxyEnvironment::from_process()))]
        } else {
            let proxy = OutboundProxy::parse(proxy)?;
            tracing::info!("proxy-url" = %proxy, "running proxy with discovery");
            [ProxyPolicy::Always(proxy.clone()), ProxyPolicy::Always(proxy)]
        };
        let bad = |why: String| DiscoveryError::Url(format!("{}: {why}", gotext::quote(url)));
        let uri: Uri = url.trim().parse().map_err(|why: http::uri::InvalidUri| bad(why.to_string()))?;
        if !matches!(uri.scheme_str(), Some("http" | "https")) || uri.host().is_none_or(str::is_empty) {
            return Err(bad("a discovery URL is http://HOST:PORT/DIRECTORY or https://HOST:PORT/DIRECTORY".to_owned()));
        }
        let connector = tls::Connector::new(&tls::Settings::default(), &[]).map_err(DiscoveryError::Tls)?;
        let timeouts = Timeouts { dial: Some(DIAL_TIMEOUT), ..Timeouts::default() };
        let [keys, other_route] =
            policies.map(|policy| KeysClient::new(&uri, HttpClient::new(connector.clone(), policy, timeouts)));
        Ok(Discovery { keys, other_route, failures: 0 })
    }

    /// Registers the member `id` with the value `own`, in the form `name=url,...`, and waits for the others. Returns
    /// all members in the form of `--initial-cluster`. Failed requests are repeated without end, after 2, 4, 8 ... 256
    /// seconds.
    pub async fn join(mut self, id: u64, own: &str) -> Result<String, DiscoveryError> {
        let id = format!("{id:x}");
        // If the cluster is full, this member must not register.
        self.registrations(Some(&id)).await?;
        self.register(&id, own).await?;
        self.wait(Some(&id)).await
    }

    /// Waits until other members have formed the cluster, without registering. Returns them in the form of
    /// `--initial-cluster`.
    pub async fn cluster(mut self) -> Result<String, DiscoveryError> {
        self.wait(None).await
    }

    async fn register(&mut self, id: &str, own: &str) -> Result<(), DiscoveryError> {
        // A request without a response may have succeeded.
        let mut may_have_succeeded = false;
        loop {
            match self.keys.create(id, own).await {
                Ok(_) => return Ok(()),
                Err(KeysError::Refused { code: KEY_EXISTS, .. }) => {
                    let is_own =
                        async |keys: &KeysClient| keys.get(id).await.is_ok_and(|found| found.node.value == own);
                    let is_registered = may_have_succeeded && is_own(&self.keys).await;
                    return if is_registered { Ok(()) } else { Err(DiscoveryError::DuplicateId) };
                }
                Err(KeysError::Unavailable(why)) => {
                    may_have_succeeded = true;
                    self.back_off("register member itself", id, &why).await;
                }
                Err(other) => return Err(refused(other)),
            }
        }
    }

    /// Waits until there are enough members.
    async fn wait(&mut self, own: Option<&str>) -> Result<String, DiscoveryError> {
        let mut known = BTreeSet::new();
        loop {
            let registrations = self.registrations(own).await?;
            let has_new = self.log_new_members(&registrations, own, &mut known);
            // The server that has responded may not have applied this member's own registration yet.
            let has_own = own.is_none_or(|own| registrations.members.iter().any(|member| member.name() == own));
            if registrations.members.len() >= registrations.size && has_own {
                let found = registrations.size;
                tracing::info!(
                    "discovery-url" = self.keys.origin(),
                    "found-peers" = found,
                    "found all needed peers from discovery server"
                );
                return initial_cluster(&registrations);
            }
            if has_new {
                tracing::info!(
                    "discovery-url" = self.keys.origin(),
                    "found-peers" = registrations.members.len(),
                    "needed-peers" = registrations.size.saturating_sub(registrations.members.len()),
                    "found peers from discovery server; waiting for more"
                );
            } else {
                // Prevents a busy loop if the service ends every wait immediately.
                sleep(RETRY_DELAY).await;
            }
            if let Err(why) = self.keys.wait_for_change(registrations.index + 1, WATCH_TIMEOUT).await {
                self.back_off("waiting for other nodes", "", &why.to_string()).await;
            }
        }
    }

    /// Logs the members that are not in `known`. Returns whether there are any.
    fn log_new_members(&self, registrations: &Registrations, own: Option<&str>, known: &mut BTreeSet<String>) -> bool {
        let mut has_new = false;
        for member in registrations.members.iter().take(registrations.size) {
            let name = member.name();
            if !known.insert(name.to_owned()) {
                continue;
            }
            has_new = true;
            let url = self.keys.origin();
            if own == Some(name) {
                tracing::info!("discovery-url" = url, "self" = name, "found self from discovery server");
            } else {
                tracing::info!("discovery-url" = url, peer = name, "found peer from discovery server");
            }
        }
        has_new
    }

    /// Reads size and members. Fails if the member `own` can no longer be one of them.
    async fn registrations(&mut self, own: Option<&str>) -> Result<Registrations, DiscoveryError> {
        loop {
            let Some(size) = self.read("_config/size").await? else { continue };
            let size = parse_size(&size.node.value)?;
            let Some(found) = self.read("").await? else { continue };
            self.failures = 0;
            let mut members = found.node.nodes;
            members.retain(|member| member.name() != "_config");
            members.sort_by_key(|member| member.created_index);
            let position = members.iter().position(|member| Some(member.name()) == own).unwrap_or(members.len());
            if own.is_some() && position >= size {
                return Err(DiscoveryError::FullCluster);
            }
            return Ok(Registrations { size, members, index: found.index });
        }
    }

    /// Reads a key. If the service is unavailable, returns `None` after a delay.
    async fn read(&mut self, key: &str) -> Result<Option<KeyResponse>, DiscoveryError> {
        match self.keys.get(key).await {
            Ok(found) => Ok(Some(found)),
            Err(KeysError::Unavailable(why)) => {
                self.back_off("cluster status check", key, &why).await;
                Ok(None)
            }
            Err(other) => Err(refused(other)),
        }
    }

    async fn back_off(&mut self, step: &str, key: &str, why: &str) {
        self.failures = self.failures.saturating_add(1);
        let (url, path) = (self.keys.origin(), self.keys.path(key));
        tracing::warn!("discovery-url" = url, path, error = why, "failed to get from discovery server");
        let backoff = RETRY_DELAY * (1 << self.failures.min(BACKOFF_DOUBLINGS_MAX));
        tracing::info!(url, reason = step, ?backoff, "retry connecting to discovery service");
        std::mem::swap(&mut self.keys, &mut self.other_route);
        sleep(backoff).await;
    }
}

fn refused(error: KeysError) -> DiscoveryError {
    match error {
        KeysError::InvalidResponse => DiscoveryError::BadEndpoint,
        other => DiscoveryError::Refused(other),
    }
}

fn parse_size(text: &str) -> Result<usize, DiscoveryError> {
    let size = gotext::parse_int(text, 10).ok().and_then(|size| usize::try_from(size).ok());
    size.filter(|size| *size > 0).ok_or(DiscoveryError::BadSizeKey)
}

/// The members in the form of `--initial-cluster`. Fails if two have the same name, because they would be merged into
/// one with the URLs of both.
fn initial_cluster(registrations: &Registrations) -> Result<String, DiscoveryError> {
    let values: Vec<&str> =
        registrations.members.iter().take(registrations.size).map(|member| member.value.as_str()).collect();
    let cluster = values.join(",");
    let named = usertext::parse_named_urls(&cluster).map_err(|_| DiscoveryError::InvalidUrl)?;
    if named.len() == registrations.size { Ok(cluster) } else { Err(DiscoveryError::DuplicateName) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registrations(size: usize, values: &[&str]) -> Registrations {
        let node = |value: &&str| Node { value: (*value).to_owned(), ..Node::default() };
        Registrations { size, members: values.iter().map(node).collect(), index: 0 }
    }

    #[test]
    fn the_oldest_registrations_form_the_cluster() {
        let three = ["b=http://h:2", "a=http://h:1,a=http://h:9", "c=http://h:3"];
        assert_eq!(initial_cluster(&registrations(2, &three)).unwrap(), "b=http://h:2,a=http://h:1,a=http://h:9");
        let twice = ["a=http://h:1", "a=http://h:2"];
        assert_eq!(initial_cluster(&registrations(2, &twice)), Err(DiscoveryError::DuplicateName));
        for junk in ["a=nowhere", "a", "a=http://h:1/path"] {
            assert_eq!(initial_cluster(&registrations(1, &[junk])), Err(DiscoveryError::InvalidUrl), "{junk}");
        }
    }

    #[test]
    fn sizes_are_numbers_above_zero() {
        assert_eq!(parse_size("3"), Ok(3));
        for bad in ["", "0", "-1", "three", "3 ", "99999999999999999999"] {
            assert_eq!(parse_size(bad), Err(DiscoveryError::BadSizeKey), "{bad:?}");
        }
    }

    #[test]
    fn urls_are_checked_before_any_request() {
        for bad in ["", "x", "ftp://h/x", "http://", "http:///x", "http://a b/x"] {
            assert!(matches!(Discovery::new(bad, ""), Err(DiscoveryError::Url(_))), "{bad:?}");
        }
        assert!(matches!(Discovery::new("http://h/x", "ftp://p"), Err(DiscoveryError::Proxy(_))));
        let found = Discovery::new("https://me:secret@h:1//v2/keys/a/?x=y", "p:80").unwrap();
        assert_eq!((found.keys.origin(), found.keys.path("b").as_str()), ("https://h:1", "/v2/keys/a/b"));
    }
}
