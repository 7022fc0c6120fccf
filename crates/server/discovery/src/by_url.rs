//! Discovery through a URL (`--discovery`), with etcd's log lines for failures.

use v2client::discovery::{Discovery, DiscoveryError as Refusal};

use super::{Bootstrap, DiscoveryError, own_entry, verify};
use config::{Config, InitialCluster, UrlDiscovery};
use telemetry::logging;

/// Registers this member and waits for the others.
pub(super) async fn join(config: &Config, service: &UrlDiscovery) -> Result<Bootstrap, DiscoveryError> {
    let urls: Vec<String> = config.initial_advertise_peer_urls.iter().map(ToString::to_string).collect();
    let id = node::member_id(&urls, &service.url, None);
    let discovery = Discovery::new(&service.url, &service.proxy).map_err(DiscoveryError::ByUrl)?;
    let members = discovery.join(id, &verify::show(&own_entry(config))).await.map_err(DiscoveryError::ByUrl)?;
    Ok(Bootstrap { cluster: read(&members)?, token: service.url.clone() })
}

/// The members registered under the URL. Registers nothing, because a proxy is not one of them.
pub(super) async fn members(service: &UrlDiscovery) -> Result<InitialCluster, DiscoveryError> {
    let discovery = Discovery::new(&service.url, &service.proxy).map_err(DiscoveryError::Proxy)?;
    read(&discovery.cluster().await.map_err(DiscoveryError::Proxy)?)
}

fn read(members: &str) -> Result<InitialCluster, DiscoveryError> {
    let cluster = usertext::parse_named_urls(members).map_err(DiscoveryError::ParseRegistered)?;
    verify::no_duplicates("discovery", &cluster)?;
    Ok(cluster)
}

/// Logs the lines with which etcd explains why a member could not register. The process then exits with code 1.
pub(super) fn log_refusal(config: &Config, service: &UrlDiscovery, refusal: &Refusal, failure: &DiscoveryError) {
    let token = ("discovery-token", logging::Value::from(&service.url));
    let error = ("error", refusal.to_string().into());
    match refusal {
        Refusal::DuplicateId => {
            let fields = [("name", (&config.name).into()), token, error];
            logging::warn("member has been registered with discovery service", &fields);
            let dir = config.data_dir.to_string_lossy().into_owned();
            logging::warn("but could not find valid cluster configuration", &[("data-dir", dir.into())]);
            logging::warn("check data dir if previous bootstrap succeeded", &[]);
            logging::warn("or use a new discovery token if previous bootstrap failed", &[]);
        }
        Refusal::DuplicateName => {
            logging::warn("member with duplicated name has already been registered", &[token, error]);
            logging::warn("cURL the discovery token URL for details", &[]);
            logging::warn("do not reuse discovery token; generate a new one to bootstrap a cluster", &[]);
        }
        _ => {
            let fields = [token, ("error", failure.to_string().into())];
            logging::warn("failed to bootstrap; discovery token was already used", &fields);
            logging::warn("do not reuse discovery token; generate a new one to bootstrap a cluster", &[]);
        }
    }
}
