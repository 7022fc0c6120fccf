//! Checks values against each other, in etcd's order and with its error texts, then for what this build does not
//! support.

use gotext::Url;

use super::flags::settings::Settings;
use super::flags::{self, Flag};
use super::load::{Failure, Notice, Severity};
use super::{Config, ConfigError, Discovery, PEER_TIMEOUT_MIN, ProxyMode, ValueError, format_duration, proxy};

/// etcd's longest election timeout.
const ELECTION_MS_MAX: u64 = 50_000;
const RECOMMENDED_REQUEST_BYTES: u64 = 10 * 1024 * 1024;
const RECOMMENDED_QUOTA_BYTES: i64 = 32 * 1024 * 1024 * 1024;
const ETCD_QUOTA_BYTES: i64 = 8 * 1024 * 1024 * 1024;
const SAMPLING_RATE_MAX: i64 = 1_000_000;

/// Runs all checks that are possible before the start.
pub fn check(s: &Settings, config: &Config, notices: &mut Vec<Notice>) -> Result<(), Failure> {
    warn_deprecated(s, notices);
    report_raised_timeouts(s, notices);
    endpoints(s)?;
    listeners(config, notices)?;
    discovery(s, config)?;
    warn_incomplete_credentials(s, config, notices);
    timing(s)?;
    if config.advertise_client_urls.is_empty() && !config.listen_client_urls.is_empty() && !proxy::may_be_proxy(s) {
        return Err(advertise_unset());
    }
    compaction_mode(&config.auto_compaction_mode)?;
    if config.name == "default" {
        let text = "it isn't recommended to use default name, please set a value for --name. Note that etcd might run into \
                    issue when multiple members have the same default name";
        notices.push(Notice::new(Severity::Warn, text));
    }
    tls_versions(s)?;
    tracing_rate(s)?;
    if s.get(flags::COMPACT_HASH_CHECK_TIME).is_zero() {
        let set = format_duration(s.signed_nanos(flags::COMPACT_HASH_CHECK_TIME).into());
        return Err(Failure::verify(format!("--compact-hash-check-time must be >0 (set to {set})")));
    }
    config.gates.check()?;
    warn_sizes(config, notices);
    Ok(())
}

fn warn_deprecated(s: &Settings, notices: &mut Vec<Notice>) {
    let lines = [
        (s.is_given(flags::MAX_SNAPSHOTS), "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
        (
            s.is_given(flags::V2_DEPRECATION),
            "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, ignoring user \
             input.",
        ),
    ];
    for (_, text) in lines.into_iter().filter(|(is_given, _)| *is_given) {
        notices.push(Notice::new(Severity::Warn, text));
    }
}

fn report_raised_timeouts(s: &Settings, notices: &mut Vec<Notice>) {
    let min = PEER_TIMEOUT_MIN.as_nanos() as i128;
    for flag in [flags::RAFT_READ_TIMEOUT, flags::RAFT_WRITE_TIMEOUT] {
        if s.get(flag) < PEER_TIMEOUT_MIN {
            let text = format!("{} increased to minimum value: {}", flag.name(), format_duration(min));
            notices.push(Notice::new(Severity::Info, text));
        }
    }
}

fn endpoints(s: &Settings) -> Result<(), ConfigError> {
    if s.get(flags::DISCOVERY_ENDPOINTS).iter().any(|endpoint| endpoint.trim().is_empty()) {
        return Err(ConfigError::breaks(flags::DISCOVERY_ENDPOINTS, "must not contain empty endpoints"));
    }
    Ok(())
}

fn listeners(config: &Config, notices: &mut Vec<Notice>) -> Result<(), ConfigError> {
    let check_bind = |urls: &[Url]| urls.iter().try_for_each(usertext::check_bind).map_err(ValueError::Url);
    check_bind(&config.listen_peer_urls)?;
    check_bind(&config.listen_client_urls)?;
    check_bind(&config.listen_client_http_urls)?;
    if config.listen_client_http_urls.is_empty() {
        let text = "Running http and grpc server on single port. This is not recommended for production.";
        notices.push(Notice::new(Severity::Warn, text));
    }
    check_bind(&config.listen_metrics_urls)?;
    super::console::check(config)?;
    super::services::check(config)?;
    super::automation::check(config)?;
    config.initial_advertise_peer_urls.iter().try_for_each(usertext::check_advertise).map_err(|why| {
        let urls = usertext::join_urls(&config.initial_advertise_peer_urls);
        ConfigError::breaks(flags::INITIAL_ADVERTISE_PEER_URLS, format!("\"{urls}\" must be \"host:port\" ({why})"))
    })?;
    config.advertise_client_urls.iter().try_for_each(usertext::check_advertise).map_err(|why| {
        let urls = usertext::join_urls(&config.advertise_client_urls);
        let rule = format!(
            "\"{urls}\" must be in the format \"host:port\", \"unix:/path/to/socket\" or \
             \"unixs:/path/to/socket\" ({why})"
        );
        ConfigError::breaks(flags::ADVERTISE_CLIENT_URLS, rule)
    })
}

fn discovery(s: &Settings, config: &Config) -> Result<(), ConfigError> {
    let (endpoints, token) = (!s.get(flags::DISCOVERY_ENDPOINTS).is_empty(), !s.get(flags::DISCOVERY_TOKEN).is_empty());
    let by_url = !s.get(flags::DISCOVERY).is_empty();
    let methods = [!config.initial_cluster.is_empty(), by_url, endpoints, !s.get(flags::DISCOVERY_SRV).is_empty()];
    if methods.into_iter().filter(|is_set| *is_set).count() > 1 {
        let service = if by_url { "discovery" } else { "discovery-endpoints" };
        return Err(ConfigError::SeveralBootstraps(service));
    }
    if endpoints != token {
        return Err(ConfigError::Incomplete("both --discovery-token and --discovery-endpoints must be set"));
    }
    if endpoints && config.proxy.mode != ProxyMode::Off {
        return Err(ConfigError::Contradiction(
            "a v2 proxy finds no cluster in a v3 discovery service; use --initial-cluster, --discovery or --discovery-srv",
        ));
    }
    Ok(())
}

/// Like etcd's client, ours does not authenticate with only a user or only a password.
fn warn_incomplete_credentials(s: &Settings, config: &Config, notices: &mut Vec<Notice>) {
    let is_given = !s.get(flags::DISCOVERY_USER).is_empty() || !s.get(flags::DISCOVERY_PASSWORD).is_empty();
    if is_given && matches!(&config.discovery, Discovery::Registry(service) if service.credentials.is_none()) {
        let text = "the discovery service is used without a login: it needs both a user and a password";
        notices.push(Notice::new(Severity::Warn, text));
    }
}

fn timing(s: &Settings) -> Result<(), ConfigError> {
    for flag in [flags::HEARTBEAT_INTERVAL, flags::ELECTION_TIMEOUT] {
        if s.get(flag) == 0 {
            return Err(ConfigError::breaks(flag, "must be >0 (set to 0ms)"));
        }
    }
    let heartbeat_ms = s.get(flags::HEARTBEAT_INTERVAL);
    let election_ms = s.get(flags::ELECTION_TIMEOUT);
    if heartbeat_ms.saturating_mul(5) > election_ms {
        return Err(ConfigError::ElectionTooShort { election_ms, heartbeat_ms });
    }
    if election_ms > ELECTION_MS_MAX {
        return Err(ConfigError::ElectionTooLong { election_ms, max_ms: ELECTION_MS_MAX });
    }
    Ok(())
}

fn advertise_unset() -> Failure {
    let error = "--advertise-client-urls is required when --listen-client-urls is set explicitly";
    let warn = |message: &str| Notice::new(Severity::Warn, message).with("error", error);
    Failure::Verify(vec![warn("failed to verify flags"), warn("advertise client URLs are not set")])
}

fn compaction_mode(mode: &str) -> Result<(), ConfigError> {
    match mode {
        "periodic" | "revision" => Ok(()),
        "" => Err(ConfigError::NoCompactionMode),
        other => Err(ConfigError::UnknownCompactionMode(other.to_owned())),
    }
}

fn tls_versions(s: &Settings) -> Result<(), ConfigError> {
    let version = |flag: Flag<String>| match s.get(flag) {
        "" => Ok(0),
        "TLS1.2" => Ok(2),
        "TLS1.3" => Ok(3),
        other => Err(ConfigError::UnknownTlsVersion(other.to_owned())),
    };
    let (min, max) = (version(flags::TLS_MIN_VERSION)?, version(flags::TLS_MAX_VERSION)?);
    if max != 0 && min > max {
        return Err(ConfigError::TlsVersionOrder {
            min: s.get(flags::TLS_MIN_VERSION).to_owned(),
            max: s.get(flags::TLS_MAX_VERSION).to_owned(),
        });
    }
    if min == 3 && !s.get(flags::CIPHER_SUITES).is_empty() {
        return Err(ConfigError::Contradiction("cipher suites cannot be configured when only TLS1.3 is enabled"));
    }
    Ok(())
}

fn tracing_rate(s: &Settings) -> Result<(), ConfigError> {
    let rate = s.get(flags::DISTRIBUTED_TRACING_SAMPLING_RATE);
    match rate {
        _ if !s.get(flags::ENABLE_DISTRIBUTED_TRACING) => Ok(()),
        0..=SAMPLING_RATE_MAX => Ok(()),
        i64::MIN..0 => Err(ConfigError::SamplingRate("positive")),
        _ => Err(ConfigError::SamplingRate("less than 1000000")),
    }
}

fn warn_sizes(config: &Config, notices: &mut Vec<Notice>) {
    if config.max_request_bytes > RECOMMENDED_REQUEST_BYTES {
        notices.push(
            Notice::new(Severity::Warn, "exceeded recommended request limit")
                .with("max-request-bytes", &config.max_request_bytes.to_string())
                .with("recommended-request-bytes", &RECOMMENDED_REQUEST_BYTES.to_string()),
        );
    }
    // An older version is chosen in order to run beside etcd, or to go back to it.
    let quota_bytes =
        if config.compat_version < crate::Compat::V3_7 { ETCD_QUOTA_BYTES } else { RECOMMENDED_QUOTA_BYTES };
    if config.quota_backend_bytes > quota_bytes {
        notices.push(
            Notice::new(Severity::Warn, "quota exceeds the maximum value")
                .with("quota-size-bytes", &config.quota_backend_bytes.to_string())
                .with("quota-maximum-size-bytes", &quota_bytes.to_string())
                .with("effect", "the quota applies, but so large a database is not supported"),
        );
    }
}
