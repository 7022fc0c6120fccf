//! Finds the members of a new cluster: in `--initial-cluster`, in DNS or through a discovery service, v2 or v3.
//!
//! Only a member without a log does this; afterwards its log knows the members. [`initial_cluster`] reads the members
//! from flags or DNS and checks them, or registers with a discovery service and waits for the others. Starting or
//! joining the cluster is left to the caller. Nothing here contacts other members.

mod by_url;
mod registry;
mod srv;
#[cfg(test)]
mod tests;
mod urls;
mod verify;

pub use registry::{Registry, RegistryError};
pub use resolver::find_url;
pub use resolver::{LookupError, ResolvConf, SrvRecord, StubResolver};
pub use srv::SrvError;
pub use urls::{ResolveError, Resolved, UrlError, resolve_urls};

use std::collections::BTreeSet;
use std::pin::Pin;

use config::{Config, Discovery, InitialCluster, Url, V3Discovery, quote};
use datadir::boot::BootError;
use telemetry::logging;

/// The members at the first start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// By name, including this member.
    pub cluster: InitialCluster,
    /// The token that the IDs are derived from, together with the URLs: `--initial-cluster-token`, or that of the
    /// discovery service.
    pub token: String,
}

impl Bootstrap {
    /// This member's URLs as the other members know them. The IDs are derived from these, even if this member
    /// advertises an address and the others have a host name for it.
    pub fn own_urls(&self, config: &Config) -> Vec<String> {
        let own = self.cluster.get(&config.name).unwrap_or(&config.initial_advertise_peer_urls);
        own.iter().map(ToString::to_string).collect()
    }
}

/// Why the members could not be found. The text is the field `error` of the log message `discovery failed`.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    #[error("error setting up initial cluster: {0}")]
    ParseConfigured(String),
    #[error("{0}")]
    ParseRegistered(String),
    #[error("error setting up initial cluster: {}", srv::lines(.0))]
    Srv(Vec<SrvError>),
    #[error("error setting up initial cluster: cannot find local etcd member {} in SRV records", quote(.0))]
    NotInSrv(String),
    /// The members don't fit this member's name or URLs, or each other.
    #[error(transparent)]
    Members(#[from] BootError),
    #[error("failed to resolve {advertised} to match --initial-cluster={cluster} ({source})")]
    Unmatched { advertised: String, cluster: String, source: Box<UrlError> },
    #[error("discovery URL should not be set when joining existing initial cluster")]
    UrlForExisting,
    #[error("another member has registered with the discovery service under the name {}", quote(.0))]
    NameTaken(String),
    /// A proxy could not read the members from a discovery URL. The texts differ from those of a member.
    #[error(transparent)]
    Proxy(v2client::discovery::DiscoveryError),
    /// The discovery service refused this member. etcd logs lines of its own for this ([`log_refusal`]).
    #[error("failed to join discovery cluster ({0})")]
    Join(RegistryError),
    /// Like `Join`, for a service named by a URL.
    #[error("failed to join discovery cluster ({0})")]
    ByUrl(v2client::discovery::DiscoveryError),
}

impl DiscoveryError {
    /// Reports whether the cluster is complete already. This member can then still be a proxy for it.
    pub fn is_full(&self) -> bool {
        matches!(self, DiscoveryError::ByUrl(v2client::discovery::DiscoveryError::FullCluster))
    }
}

/// Boxed, so that the clients of the discovery services are not compiled again in each crate that awaits them.
type Search<'a, T> = Pin<Box<dyn Future<Output = Result<T, DiscoveryError>> + 'a>>;

/// Finds and checks the members at the first start.
pub fn initial_cluster<'a>(config: &'a Config, resolver: &'a StubResolver) -> Search<'a, Bootstrap> {
    Box::pin(async move { verify_and_join(config, resolver, configured(config, resolver).await?).await })
}

/// The peer URLs of a cluster that a proxy serves. The process need not be a member, and registers nowhere.
pub fn peer_urls<'a>(config: &'a Config, resolver: &'a StubResolver) -> Search<'a, Vec<String>> {
    Box::pin(async move {
        let cluster = match &config.discovery {
            Discovery::Url(service) => by_url::members(service).await?,
            Discovery::Srv(srv) => parse(&srv::members(config, srv, resolver).await?.join(","))?,
            Discovery::Static | Discovery::Registry(_) => parse(&config.initial_cluster)?,
        };
        let urls: BTreeSet<String> = cluster.values().flatten().map(ToString::to_string).collect();
        Ok(urls.into_iter().collect())
    })
}

fn parse(text: &str) -> Result<InitialCluster, DiscoveryError> {
    usertext::parse_named_urls(text).map_err(DiscoveryError::ParseConfigured)
}

/// The members that flags or DNS name; only this member if there is a discovery service.
async fn configured(config: &Config, resolver: &StubResolver) -> Result<Bootstrap, DiscoveryError> {
    let token = config.initial_cluster_token.clone();
    match &config.discovery {
        Discovery::Static => Ok(Bootstrap { cluster: parse(&config.initial_cluster)?, token }),
        Discovery::Registry(settings) => Ok(Bootstrap { cluster: own_entry(config), token: settings.token.clone() }),
        Discovery::Url(service) => Ok(Bootstrap { cluster: own_entry(config), token: service.url.clone() }),
        Discovery::Srv(srv) => {
            let found = srv::members(config, srv, resolver).await?;
            let cluster = parse(&found.join(","))?;
            if !cluster.contains_key(&config.name) {
                return Err(DiscoveryError::NotInSrv(config.name.clone()));
            }
            Ok(Bootstrap { cluster, token })
        }
    }
}

/// Checks the members that [`configured`] found. For a new cluster with a discovery service, registers there and waits
/// for the others.
async fn verify_and_join(
    config: &Config,
    resolver: &StubResolver,
    found: Bootstrap,
) -> Result<Bootstrap, DiscoveryError> {
    if config.join_existing {
        if matches!(config.discovery, Discovery::Url(_)) {
            return Err(DiscoveryError::UrlForExisting);
        }
        verify::check_existing(config, &found.cluster)?;
        return Ok(found);
    }
    verify::check_new(config, &found.cluster, resolver).await?;
    match &config.discovery {
        Discovery::Registry(settings) => register(config, settings).await,
        Discovery::Url(service) => by_url::join(config, service).await,
        Discovery::Static | Discovery::Srv(_) => Ok(found),
    }
}

/// Logs the lines with which etcd reports that a discovery service refused this member. The process then exits with
/// code 1.
pub fn log_refusal(config: &Config, error: &DiscoveryError) {
    if let (Discovery::Url(service), DiscoveryError::ByUrl(refusal)) = (&config.discovery, error) {
        return by_url::log_refusal(config, service, refusal, error);
    }
    let Discovery::Registry(settings) = &config.discovery else { return };
    let fields = [
        ("discovery-token", (&settings.token).into()),
        ("discovery-endpoints", settings.endpoints.clone().into()),
        ("error", error.to_string().into()),
    ];
    logging::warn("failed to bootstrap; discovery token was already used", &fields);
    logging::warn("do not reuse discovery token; generate a new one to bootstrap a cluster", &[]);
}

fn own_entry(config: &Config) -> InitialCluster {
    [(config.name.clone(), config.initial_advertise_peer_urls.clone())].into()
}

async fn register(config: &Config, settings: &V3Discovery) -> Result<Bootstrap, DiscoveryError> {
    logging::info("Bootstrapping cluster using v3 discovery.", &[]);
    let urls = &config.initial_advertise_peer_urls;
    let texts: Vec<String> = urls.iter().map(ToString::to_string).collect();
    let member_id = node::member_id(&texts, &settings.token, None);
    let registry = Registry::new(settings, member_id).map_err(DiscoveryError::Join)?;
    let members = registry.join(&verify::show(&own_entry(config))).await.map_err(DiscoveryError::Join)?;
    let cluster = usertext::parse_named_urls(&members).map_err(DiscoveryError::ParseRegistered)?;
    verify::no_duplicates("discovery", &cluster)?;
    check_own_name(config, &cluster, urls)?;
    Ok(Bootstrap { cluster, token: settings.token.clone() })
}

/// Members that registered under the same name would be merged into one with the URLs of both.
fn check_own_name(config: &Config, cluster: &InitialCluster, own: &[Url]) -> Result<(), DiscoveryError> {
    if cluster.get(&config.name).is_some_and(|urls| urls.len() == own.len()) {
        return Ok(());
    }
    Err(DiscoveryError::NameTaken(config.name.clone()))
}
