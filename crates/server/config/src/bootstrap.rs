//! Checks that etcd makes only at the start, on values that need more than a type.

use std::time::Duration;

use gotext::Url;

use super::number;
use super::{AutoCompaction, Config, ConfigError, parse_duration};

/// Why a start failed. The text is the field `error` of the log message `discovery failed`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

/// The TLS cipher suites that Go knows by name. Other names are refused as unknown, these as unavailable.
const CIPHER_SUITES: [&str; 26] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_AES_128_GCM_SHA256",
    "TLS_AES_256_GCM_SHA384",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_FALLBACK_SCSV",
];

/// Runs the checks that etcd makes at the start, in its order, before any directory is created.
pub fn check_start(config: &Config) -> Result<(), StartError> {
    cipher_suites(&config.client_tls.protocol)?;
    let first_tls = |urls: &'_ [Url]| urls.iter().find(|url| url.is_tls()).cloned();
    let generates_certificate = |auto: bool| match (auto, config.self_signed_cert_validity) {
        (true, 0) => Err(StartError("selfSignedCertValidity is invalid,it should be greater than 0".into())),
        (generates, _) => Ok(generates),
    };
    let (lacks_peer_cert, lacks_client_cert) = (config.peer_tls.has_no_cert(), config.client_tls.has_no_cert());
    let lacks_peer_cert = lacks_peer_cert && !generates_certificate(lacks_peer_cert && config.peer_auto_tls)?;
    let lacks_client_cert = lacks_client_cert && !generates_certificate(lacks_client_cert && config.auto_tls)?;
    if let Some(url) = first_tls(&config.listen_peer_urls).filter(|_| lacks_peer_cert) {
        return Err(StartError(no_certificate(&url)));
    }
    let clients = first_tls(&config.listen_client_urls).or_else(|| first_tls(&config.listen_client_http_urls));
    if let Some(url) = clients.filter(|_| lacks_client_cert) {
        let text = "TLS key/cert (--cert-file, --key-file) must be provided for client url";
        return Err(StartError(format!("{text} {url} with HTTPS scheme")));
    }
    http_urls(config)?;
    if lacks_client_cert && first_tls(&config.listen_metrics_urls).is_some() {
        let text = "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";
        return Err(StartError(text.to_owned()));
    }
    if let Some(url) = first_tls(&config.console.urls).filter(|_| lacks_client_cert) {
        return Err(StartError(no_certificate(&url)));
    }
    config.auto_compaction().map(drop).map_err(|error| StartError(error.to_string()))
}

fn no_certificate(url: &Url) -> String {
    format!("cannot listen on TLS for {}: KeyFile and CertFile are not presented", url.authority)
}

fn cipher_suites(options: &tls::ProtocolOptions) -> Result<(), StartError> {
    if let Some(name) = options.cipher_suites.iter().find(|name| !CIPHER_SUITES.contains(&&*tls::full_suite_name(name)))
    {
        return Err(StartError(format!("unexpected TLS cipher suite {}", number::quote(name))));
    }
    options.check().map_err(|error| StartError(error.to_string()))
}

fn http_urls(config: &Config) -> Result<(), StartError> {
    match config.listen_client_http_urls.iter().find(|url| config.listen_client_urls.contains(url)) {
        Some(url) => {
            let text = "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url";
            Err(StartError(format!("{text} {url}")))
        }
        None => Ok(()),
    }
}

/// Parses the retention. A plain number means hours or revisions; anything else is a duration, which counts as
/// nanoseconds in revision mode, as in etcd.
pub fn auto_compaction(mode: &str, retention: &str) -> Result<AutoCompaction, ConfigError> {
    let plain = retention.parse::<u64>().ok();
    let plain = if retention.is_empty() { Some(0) } else { plain };
    let value = match (plain, mode) {
        (Some(hours), "periodic") => i64::try_from(hours).ok().and_then(|h| h.checked_mul(3_600_000_000_000)),
        (Some(revisions), _) => i64::try_from(revisions).ok(),
        (None, _) => Some(parse_duration(retention).map_err(|why| ConfigError::Retention(why.to_string()))?),
    };
    let value =
        value.ok_or_else(|| ConfigError::Retention(format!("time: invalid duration {}", number::quote(retention))))?;
    Ok(match (u64::try_from(value), mode) {
        (Ok(0) | Err(_), _) => AutoCompaction::Off,
        (Ok(nanos), "periodic") => AutoCompaction::Periodic(Duration::from_nanos(nanos)),
        (Ok(_), _) => AutoCompaction::Revision(value),
    })
}
