//! Finds members through DNS: the SRV records `_etcd-server-ssl._tcp` and `_etcd-server._tcp` of a domain.

use std::net::SocketAddr;

use resolver::{LookupError, SrvRecord, StubResolver};

use super::{DiscoveryError, urls};
use config::{Config, SrvDiscovery, Url};
use telemetry::logging::{self, Value};

/// Why the SRV records of one service name no member.
#[derive(Debug, thiserror::Error)]
pub enum SrvError {
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error("bootstrap at {url} from DNS for {service} has scheme mismatch with expected peer {expected}")]
    Scheme { url: String, service: String, expected: String },
    #[error("error querying DNS SRV records for _{service} {source}")]
    Query { service: String, source: Box<SrvError> },
}

pub(super) fn lines(errors: &[SrvError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// The members in the SRV records, each as `name=url`. This member has its own name, the others are numbered. One of
/// the two services is enough; if both fail, the error has the texts of both.
pub(super) async fn members(
    config: &Config,
    srv: &SrvDiscovery,
    resolver: &StubResolver,
) -> Result<Vec<String>, DiscoveryError> {
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for (kind, scheme) in [("etcd-server-ssl", "https"), ("etcd-server", "http")] {
        let suffix = if srv.service.is_empty() { String::new() } else { format!("-{}", srv.service) };
        let service = format!("{kind}{suffix}");
        let looked_up = members_of_service(config, srv, resolver, scheme, &service).await;
        let (mut parts, error) = match looked_up {
            Ok(parts) => (parts, None),
            Err(why) => (Vec::new(), Some(why)),
        };
        let mut fields = vec![
            ("service-scheme", Value::from(scheme)),
            ("service-name", (&service).into()),
            ("server-name", (&config.name).into()),
            ("discovery-srv", (&srv.domain).into()),
            ("advertise-peer-urls", Value::urls(&config.initial_advertise_peer_urls)),
            ("found-cluster", parts.clone().into()),
        ];
        fields.extend(error.as_ref().map(|why| ("error", why.to_string().into())));
        logging::info(&format!("get cluster for {kind} SRV"), &fields);
        found.append(&mut parts);
        errors.extend(error);
    }
    if !errors.is_empty() {
        logging::warn("failed to resolve during SRV discovery", &[("error", lines(&errors).into())]);
    }
    if found.is_empty() {
        return Err(DiscoveryError::Srv(errors));
    }
    for part in &found {
        logging::info("got bootstrap from DNS for etcd-server", &[("node", part.into())]);
    }
    Ok(found)
}

async fn members_of_service(
    config: &Config,
    srv: &SrvDiscovery,
    resolver: &StubResolver,
    scheme: &str,
    service: &str,
) -> Result<Vec<String>, SrvError> {
    let mut own: Vec<(SocketAddr, &Url)> = Vec::new();
    for url in config.initial_advertise_peer_urls.iter().filter(|url| url.socket_path().is_none()) {
        let found = urls::addresses(resolver, url).await?;
        own.extend(found.into_iter().map(|address| (address, url)));
    }
    let query_error = |why| SrvError::Query { service: service.to_owned(), source: Box::new(why) };
    let records = resolver.srv_records(&format!("_{service}._tcp.{}", srv.domain)).await;
    let records = records.map_err(|why| query_error(why.into()))?;
    let mut parts = Vec::new();
    let mut last_error = None;
    let mut next_number = 0;
    for record in records {
        let target = match target(resolver, &record, scheme).await {
            Ok(target) => target,
            Err(why) => {
                last_error = Some(why.into());
                continue;
            }
        };
        match own.iter().find(|(address, _)| target.addresses.contains(address)) {
            Some((_, expected)) if expected.scheme != scheme => {
                last_error = Some(SrvError::Scheme {
                    url: target.url,
                    service: service.to_owned(),
                    expected: expected.to_string(),
                });
            }
            Some(_) if !config.name.is_empty() => parts.push(format!("{}={}", config.name, target.url)),
            _ => {
                parts.push(format!("{next_number}={}", target.url));
                next_number += 1;
            }
        }
    }
    match last_error {
        Some(why) if parts.is_empty() => Err(query_error(why)),
        _ => Ok(parts),
    }
}

/// The target of an SRV record.
struct Target {
    url: String,
    addresses: Vec<SocketAddr>,
}

/// Resolves a record. Its target ends with a dot, which the URL omits.
async fn target(resolver: &StubResolver, record: &SrvRecord, scheme: &str) -> Result<Target, LookupError> {
    let found = resolver.addresses(&record.target).await?;
    let host = record.target.trim_end_matches('.');
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Ok(Target {
        url: format!("{scheme}://{host}:{}", record.port),
        addresses: found.into_iter().map(|ip| SocketAddr::new(ip, record.port)).collect(),
    })
}
