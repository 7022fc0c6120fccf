//! The flags of the service registry: health checks, DNS, and copies for other programs.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use registry::export::{Export, Layout};
use registry::{Networks, ServiceFilter, dns};

use super::flags::settings::Settings;
use super::flags::{self, Flag};
use super::{Config, ConfigError, ProxyMode, ValueError};

/// What the word `private` stands for.
const PRIVATE: [&str; 9] = [
    "127.0.0.0/8",
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "100.64.0.0/10",
    "169.254.0.0/16",
    "::1",
    "fc00::/7",
    "fe80::/10",
];
const TTL_MAX: Duration = Duration::from_hours(24);
const OWN_PREFIX: &str = "/quorate/";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServicesConfig {
    pub checks: Option<ChecksConfig>,
    pub dns: Option<DnsConfig>,
    pub exports: Vec<Export>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChecksConfig {
    pub networks: Networks,
    /// Empty for the authorities of the system.
    pub trusted_ca: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsConfig {
    pub udp: Vec<SocketAddr>,
    pub tcp: Vec<SocketAddr>,
    pub options: dns::Options,
}

pub(super) fn config(s: &Settings) -> Result<ServicesConfig, ConfigError> {
    check_needs(s)?;
    let ttl = s.get(flags::DNS_TTL);
    if ttl > TTL_MAX || ttl.subsec_nanos() != 0 {
        return Err(ConfigError::breaks(flags::DNS_TTL, "must be whole seconds, and at most 24h"));
    }
    let ttl_secs = ttl.as_secs() as u32;
    Ok(ServicesConfig { checks: checks(s)?, dns: dns(s, ttl_secs)?, exports: exports(s, ttl_secs)? })
}

pub(super) fn check(config: &Config) -> Result<(), ConfigError> {
    if config.services != ServicesConfig::default() && config.proxy.mode != ProxyMode::Off {
        return Err(ConfigError::Contradiction(
            "the flags of the service registry need a member, and can't be used with --proxy",
        ));
    }
    Ok(())
}

fn words(s: &Settings, flag: Flag<Vec<String>>) -> Vec<&str> {
    s.get(flag).iter().map(|word| word.trim()).filter(|word| !word.is_empty()).collect()
}

/// Refuses flags that would have no effect.
fn check_needs(s: &Settings) -> Result<(), ConfigError> {
    let has = |flag| !words(s, flag).is_empty();
    let has_text = |flag: Flag<String>| !s.get(flag).is_empty();
    let differs = |flag: Flag<String>| s.get(flag) != flag.row().default;
    let (listens, shows, has_zones) =
        (has(flags::LISTEN_DNS_URLS), has(flags::DNS_SERVICES), has(flags::DNS_SKYDNS_ZONES));
    let (exports, exports_skydns) = (has(flags::EXPORT_SERVICES), has_text(flags::EXPORT_SKYDNS_PREFIX));
    let has_export_prefix = exports_skydns || has_text(flags::EXPORT_GRPC_PREFIX);
    let needs = [
        (listens, shows || has_zones, "--listen-dns-urls needs --dns-services or --dns-skydns-zones"),
        (shows, listens, "--dns-services needs --listen-dns-urls"),
        (has_zones, listens, "--dns-skydns-zones needs --listen-dns-urls"),
        (words(s, flags::DNS_UDP_NETWORKS) != ["private"], listens, "--dns-udp-networks needs --listen-dns-urls"),
        (differs(flags::DNS_DOMAIN), shows, "--dns-domain needs --dns-services"),
        (
            !s.get(flags::DNS_TTL).is_zero(),
            shows || exports_skydns,
            "--dns-ttl needs --dns-services or --export-skydns-prefix",
        ),
        (differs(flags::DNS_SKYDNS_PREFIX), has_zones, "--dns-skydns-prefix needs --dns-skydns-zones"),
        (exports, has_export_prefix, "--export-services needs --export-grpc-prefix or --export-skydns-prefix"),
        (has_export_prefix, exports, "--export-grpc-prefix and --export-skydns-prefix need --export-services"),
        (
            has_text(flags::SERVICE_CHECK_TRUSTED_CA_FILE),
            has(flags::SERVICE_CHECK_NETWORKS),
            "--service-check-trusted-ca-file needs --service-check-networks",
        ),
    ];
    ConfigError::check_needs(&needs)
}

fn checks(s: &Settings) -> Result<Option<ChecksConfig>, ConfigError> {
    let networks = match &words(s, flags::SERVICE_CHECK_NETWORKS)[..] {
        [] => return Ok(None),
        ["none"] => Networks::default(),
        words => Networks::parse(words).map_err(ConfigError::of(flags::SERVICE_CHECK_NETWORKS))?,
    };
    Ok(Some(ChecksConfig { networks, trusted_ca: s.get(flags::SERVICE_CHECK_TRUSTED_CA_FILE).into() }))
}

fn dns(s: &Settings, ttl_secs: u32) -> Result<Option<DnsConfig>, ConfigError> {
    let (mut udp, mut tcp) = (Vec::new(), Vec::new());
    for url in words(s, flags::LISTEN_DNS_URLS) {
        let wrong = || {
            let why = ValueError::IsNot(url.to_owned(), "dns://, udp:// or tcp:// with IP:PORT");
            ConfigError::of(flags::LISTEN_DNS_URLS)(why)
        };
        let (scheme, address) =
            url.split_once("://").filter(|(scheme, _)| ["dns", "udp", "tcp"].contains(scheme)).ok_or_else(wrong)?;
        let address: SocketAddr = address.replacen("localhost:", "127.0.0.1:", 1).parse().map_err(|_| wrong())?;
        udp.extend((scheme != "tcp" && !udp.contains(&address)).then_some(address));
        tcp.extend((scheme != "udp" && !tcp.contains(&address)).then_some(address));
    }
    if udp.is_empty() && tcp.is_empty() {
        return Ok(None);
    }
    let expand = |word| if word == "private" { PRIVATE.to_vec() } else { vec![word] };
    let udp_networks: Vec<&str> = words(s, flags::DNS_UDP_NETWORKS).into_iter().flat_map(expand).collect();
    let zones: Result<_, _> = words(s, flags::DNS_SKYDNS_ZONES).into_iter().map(dns::parse_domain).collect();
    let options = dns::Options {
        domain: dns::parse_domain(s.get(flags::DNS_DOMAIN)).map_err(ConfigError::of(flags::DNS_DOMAIN))?,
        services: ServiceFilter::parse(s.get(flags::DNS_SERVICES)).map_err(ConfigError::of(flags::DNS_SERVICES))?,
        ttl_secs,
        skydns_zones: zones.map_err(ConfigError::of(flags::DNS_SKYDNS_ZONES))?,
        skydns_prefix: prefix(s, flags::DNS_SKYDNS_PREFIX)?,
        own_addresses: own_addresses(s, udp.iter().chain(&tcp)),
        udp_networks: Networks::parse(&udp_networks).map_err(ConfigError::of(flags::DNS_UDP_NETWORKS))?,
    };
    Ok(Some(DnsConfig { udp, tcp, options }))
}

/// For a listener on all addresses, use the addresses at which clients reach the member.
fn own_addresses<'a>(s: &Settings, listeners: impl Iterator<Item = &'a SocketAddr>) -> BTreeSet<IpAddr> {
    let advertised = s.get(flags::ADVERTISE_CLIENT_URLS).iter();
    let advertised: Vec<SocketAddr> = advertised.filter_map(|url| url.authority.parse().ok()).collect();
    let addresses = listeners.flat_map(|own| if own.ip().is_unspecified() { advertised.clone() } else { vec![*own] });
    addresses.map(|address| address.ip()).filter(|address| !address.is_unspecified()).collect()
}

fn exports(s: &Settings, ttl_secs: u32) -> Result<Vec<Export>, ConfigError> {
    let services =
        ServiceFilter::parse(s.get(flags::EXPORT_SERVICES)).map_err(ConfigError::of(flags::EXPORT_SERVICES))?;
    let mut exports = Vec::<Export>::new();
    for (flag, layout) in
        [(flags::EXPORT_GRPC_PREFIX, Layout::Grpc), (flags::EXPORT_SKYDNS_PREFIX, Layout::SkyDns { ttl_secs })]
    {
        if s.get(flag).is_empty() {
            continue;
        }
        let prefix = prefix(s, flag)?;
        if exports.iter().any(|other| overlap(&other.prefix, &prefix)) {
            return Err(ConfigError::Contradiction("--export-grpc-prefix and --export-skydns-prefix must not overlap"));
        }
        exports.push(Export { layout, prefix, services: services.clone() });
    }
    Ok(exports)
}

fn prefix(s: &Settings, flag: Flag<String>) -> Result<String, ConfigError> {
    let prefix = format!("{}/", s.get(flag).trim_end_matches('/'));
    if overlap(&prefix, OWN_PREFIX) {
        Err(ConfigError::breaks(flag, format!("must not overlap {OWN_PREFIX}")))
    } else {
        Ok(prefix)
    }
}

fn overlap(one: &str, other: &str) -> bool {
    one.starts_with(other) || other.starts_with(one)
}
