//! Builds the typed [`Config`] from the values of flags.

use std::path::PathBuf;
use std::time::Duration;

use gotext::Url;

use super::flags::settings::Settings;
use super::flags::{self, Flag};
use super::load::{Failure, Notice, Severity, Source};
use super::{
    Compat, Config, ConfigError, Credentials, Discovery, LogConfig, LogFormat, LogLevel, PEER_TIMEOUT_MIN, Rotation,
    SrvDiscovery, TracingConfig, UrlDiscovery, V3Discovery, proxy,
};

/// For durations whose value 0 means a default.
fn positive_or(value: Duration, default: Duration) -> Duration {
    if value.is_zero() { default } else { value }
}

fn or_default(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

/// Builds the configuration. `is_from_flags` says that it comes from flags and variables, not from a file.
pub fn config(s: &Settings, is_from_flags: bool) -> Result<Config, Failure> {
    let optional = |flag: Flag<Duration>| Some(s.get(flag)).filter(|time| !time.is_zero());
    Ok(Config {
        name: s.get(flags::NAME).into(),
        data_dir: s.get(flags::DATA_DIR).into(),
        wal_dir: Some(s.get(flags::WAL_DIR)).filter(|dir| !dir.is_empty()).map(PathBuf::from),
        snapshot_count: s.get(flags::SNAPSHOT_COUNT),
        snapshot_catchup_entries: s.get(flags::SNAPSHOT_CATCHUP_ENTRIES),
        max_snapshots: s.get(flags::MAX_SNAPSHOTS),
        max_wals: s.get(flags::MAX_WALS),
        quota_backend_bytes: s.get(flags::QUOTA_BACKEND_BYTES),
        backend_batch_interval: s.get(flags::BACKEND_BATCH_INTERVAL),
        backend_batch_limit: count_or(s.get(flags::BACKEND_BATCH_LIMIT), 0),
        max_txn_ops: s.get(flags::MAX_TXN_OPS),
        max_request_bytes: s.get(flags::MAX_REQUEST_BYTES),
        max_concurrent_streams: u32::try_from(s.get(flags::MAX_CONCURRENT_STREAMS)).unwrap_or(u32::MAX),
        overload: super::overload::config(s)?,
        memory_mlock: s.get(flags::MEMORY_MLOCK),
        bootstrap_defrag_bytes: Some(s.get(flags::BOOTSTRAP_DEFRAG_THRESHOLD_MEGABYTES))
            .filter(|mib| *mib > 0)
            .map(|mib| mib.saturating_mul(1 << 20)),
        unsafe_no_fsync: s.get(flags::UNSAFE_NO_FSYNC),
        force_new_cluster: s.get(flags::FORCE_NEW_CLUSTER),
        listen_peer_urls: s.get(flags::LISTEN_PEER_URLS).to_vec(),
        listen_client_urls: s.get(flags::LISTEN_CLIENT_URLS).to_vec(),
        listen_metrics_urls: s.get(flags::LISTEN_METRICS_URLS).to_vec(),
        console: super::console::config(s),
        services: super::services::config(s)?,
        listen_client_http_urls: s.get(flags::LISTEN_CLIENT_HTTP_URLS).to_vec(),
        initial_advertise_peer_urls: s.get(flags::INITIAL_ADVERTISE_PEER_URLS).to_vec(),
        advertise_client_urls: advertise_client_urls(s, is_from_flags),
        grpc_keepalive_min_time: s.get(flags::GRPC_KEEPALIVE_MIN_TIME),
        grpc_keepalive_interval: optional(flags::GRPC_KEEPALIVE_INTERVAL),
        grpc_keepalive_timeout: optional(flags::GRPC_KEEPALIVE_TIMEOUT),
        socket_reuse_port: s.get(flags::SOCKET_REUSE_PORT),
        socket_reuse_address: s.get(flags::SOCKET_REUSE_ADDRESS),
        cors: s.get(flags::CORS).to_vec(),
        host_whitelist: s.get(flags::HOST_WHITELIST).to_vec(),
        grpc_gateway: s.get(flags::ENABLE_GRPC_GATEWAY),
        enable_v2: s.get(flags::ENABLE_V2),
        proxy: proxy::config(s),
        initial_cluster: initial_cluster(s),
        join_existing: s.get(flags::INITIAL_CLUSTER_STATE) == "existing",
        initial_cluster_token: s.get(flags::INITIAL_CLUSTER_TOKEN).into(),
        strict_reconfig_check: s.get(flags::STRICT_RECONFIG_CHECK),
        pre_vote: s.get(flags::PRE_VOTE),
        heartbeat_interval: Duration::from_millis(s.get(flags::HEARTBEAT_INTERVAL)),
        election_timeout: Duration::from_millis(s.get(flags::ELECTION_TIMEOUT)),
        initial_election_tick_advance: s.get(flags::INITIAL_ELECTION_TICK_ADVANCE),
        discovery: discovery(s),
        max_learners: u64::try_from(s.get(flags::MAX_LEARNERS)).unwrap_or(0),
        raft_read_timeout: s.get(flags::RAFT_READ_TIMEOUT).max(PEER_TIMEOUT_MIN),
        raft_write_timeout: s.get(flags::RAFT_WRITE_TIMEOUT).max(PEER_TIMEOUT_MIN),
        downgrade_check_time: optional(flags::DOWNGRADE_CHECK_TIME),
        corrupt_check_time: optional(flags::CORRUPT_CHECK_TIME),
        compact_hash_check_time: s.get(flags::COMPACT_HASH_CHECK_TIME),
        auto_compaction_mode: s.get(flags::AUTO_COMPACTION_MODE).into(),
        auto_compaction_retention: s.get(flags::AUTO_COMPACTION_RETENTION).into(),
        compaction_batch_limit: count_or(s.get(flags::COMPACTION_BATCH_LIMIT), 1000),
        compaction_sleep_interval: positive_or(s.get(flags::COMPACTION_SLEEP_INTERVAL), Duration::from_millis(10)),
        watch_progress_notify_interval: positive_or(
            s.get(flags::WATCH_PROGRESS_NOTIFY_INTERVAL),
            Duration::from_mins(10),
        ),
        warning_apply_duration: s.get(flags::WARNING_APPLY_DURATION),
        warning_unary_request_duration: positive_or(
            s.get(flags::WARNING_UNARY_REQUEST_DURATION),
            Duration::from_millis(300),
        ),
        gates: s.get(flags::FEATURE_GATES).clone(),
        file: None,
        log: log(s)?,
        audit: super::audit::config(s)?,
        enable_pprof: s.get(flags::ENABLE_PPROF),
        metrics_extensive: s.get(flags::METRICS) == "extensive",
        prefix_metrics: super::prefix_metrics::config(s),
        tracing: s.get(flags::ENABLE_DISTRIBUTED_TRACING).then(|| tracing(s)),
        auth_token: s.get(flags::AUTH_TOKEN).into(),
        auth_token_ttl: or_default(s.get(flags::AUTH_TOKEN_TTL), 300),
        bcrypt_cost: s.get(flags::BCRYPT_COST),
        client_tls: client_tls(s),
        peer_tls: peer_tls(s),
        auto_tls: s.get(flags::AUTO_TLS),
        peer_auto_tls: s.get(flags::PEER_AUTO_TLS),
        // In a file, 0 means the default.
        self_signed_cert_validity: match s.get(flags::SELF_SIGNED_CERT_VALIDITY) {
            0 if !is_from_flags => 1,
            years => years,
        },
        archive: super::archive::archive(s)?,
        automation: super::automation::config(s)?,
        compat_version: match s.get(flags::COMPAT_VERSION) {
            "3.4" => Compat::V3_4,
            "3.5" => Compat::V3_5,
            "3.6" => Compat::V3_6,
            _ => Compat::V3_7,
        },
    })
}

fn client_tls(s: &Settings) -> tls::Settings {
    tls::Settings {
        cert: s.get(flags::CERT_FILE).into(),
        key: s.get(flags::KEY_FILE).into(),
        client_cert: s.get(flags::CLIENT_CERT_FILE).into(),
        client_key: s.get(flags::CLIENT_KEY_FILE).into(),
        trusted_ca: s.get(flags::TRUSTED_CA_FILE).into(),
        client_cert_auth: s.get(flags::CLIENT_CERT_AUTH),
        crl: s.get(flags::CLIENT_CRL_FILE).into(),
        allowed_cns: non_empty(s, flags::CLIENT_CERT_ALLOWED_CN),
        allowed_hostnames: non_empty(s, flags::CLIENT_CERT_ALLOWED_HOSTNAME),
        protocol: tls_protocol(s),
        ..tls::Settings::default()
    }
}

fn peer_tls(s: &Settings) -> tls::Settings {
    tls::Settings {
        cert: s.get(flags::PEER_CERT_FILE).into(),
        key: s.get(flags::PEER_KEY_FILE).into(),
        client_cert: s.get(flags::PEER_CLIENT_CERT_FILE).into(),
        client_key: s.get(flags::PEER_CLIENT_KEY_FILE).into(),
        trusted_ca: s.get(flags::PEER_TRUSTED_CA_FILE).into(),
        client_cert_auth: s.get(flags::PEER_CLIENT_CERT_AUTH),
        crl: s.get(flags::PEER_CRL_FILE).into(),
        allowed_cns: non_empty(s, flags::PEER_CERT_ALLOWED_CN),
        allowed_hostnames: non_empty(s, flags::PEER_CERT_ALLOWED_HOSTNAME),
        skip_client_san: s.get(flags::PEER_SKIP_CLIENT_SAN_VERIFICATION),
        protocol: tls_protocol(s),
        ..tls::Settings::default()
    }
}

/// The words of a list, without empty ones.
fn non_empty(s: &Settings, flag: Flag<Vec<String>>) -> Vec<String> {
    s.get(flag).iter().filter(|word| !word.is_empty()).cloned().collect()
}

/// [`super::validate`] has refused all other versions.
fn tls_protocol(s: &Settings) -> tls::ProtocolOptions {
    let version = |flag: Flag<String>| match s.get(flag) {
        "TLS1.2" => Some(tls::Version::Tls12),
        "TLS1.3" => Some(tls::Version::Tls13),
        _ => None,
    };
    tls::ProtocolOptions {
        version_min: version(flags::TLS_MIN_VERSION),
        version_max: version(flags::TLS_MAX_VERSION),
        cipher_suites: s.get(flags::CIPHER_SUITES).to_vec(),
    }
}

/// TLS settings for the discovery service. `None` means that the scheme of an endpoint decides.
fn discovery_tls(s: &Settings) -> Option<Box<tls::Settings>> {
    let settings = tls::Settings {
        cert: s.get(flags::DISCOVERY_CERT).into(),
        key: s.get(flags::DISCOVERY_KEY).into(),
        trusted_ca: s.get(flags::DISCOVERY_CACERT).into(),
        skip_verify: s.get(flags::DISCOVERY_INSECURE_SKIP_TLS_VERIFY),
        ..tls::Settings::default()
    };
    let is_configured = settings != tls::Settings::default() || !s.get(flags::DISCOVERY_INSECURE_TRANSPORT);
    is_configured.then(|| Box::new(settings))
}

/// `--discovery-user` may contain the password, unless that has its own flag.
fn discovery_credentials(s: &Settings) -> Option<Credentials> {
    let (user, password) = (s.get(flags::DISCOVERY_USER), s.get(flags::DISCOVERY_PASSWORD));
    let (user, password) = match user.split_once(':') {
        Some(both) if password.is_empty() => both,
        _ => (user, password),
    };
    let is_complete = !user.is_empty() && !password.is_empty();
    is_complete.then(|| Credentials { user: user.to_owned(), password: password.to_owned() })
}

/// [`super::validate`] has refused rates out of range.
fn tracing(s: &Settings) -> TracingConfig {
    TracingConfig {
        address: s.get(flags::DISTRIBUTED_TRACING_ADDRESS).into(),
        service_name: s.get(flags::DISTRIBUTED_TRACING_SERVICE_NAME).into(),
        instance_id: s.get(flags::DISTRIBUTED_TRACING_INSTANCE_ID).into(),
        sampling_per_million: u32::try_from(s.get(flags::DISTRIBUTED_TRACING_SAMPLING_RATE)).unwrap_or(0),
    }
}

fn count_or(value: i64, default: u64) -> u64 {
    u64::try_from(value).ok().filter(|n| *n > 0).unwrap_or(default)
}

/// On the command line, `--listen-client-urls` removes the default of `--advertise-client-urls`, except for a proxy.
fn advertise_client_urls(s: &Settings, is_from_flags: bool) -> Vec<Url> {
    if is_from_flags
        && !proxy::may_be_proxy(s)
        && s.is_given(flags::LISTEN_CLIENT_URLS)
        && !s.is_given(flags::ADVERTISE_CLIENT_URLS)
    {
        return Vec::new();
    }
    s.get(flags::ADVERTISE_CLIENT_URLS).to_vec()
}

/// With discovery, `--initial-cluster` has no default.
fn initial_cluster(s: &Settings) -> String {
    let named = !s.get(flags::DISCOVERY).is_empty() || !s.get(flags::DISCOVERY_SRV).is_empty();
    let discovery = named || !s.get(flags::DISCOVERY_ENDPOINTS).is_empty();
    if discovery && !s.is_given(flags::INITIAL_CLUSTER) {
        return String::new();
    }
    s.get(flags::INITIAL_CLUSTER).into()
}

/// A discovery service takes precedence over DNS, as in etcd. [`super::validate`] refuses both together.
fn discovery(s: &Settings) -> Discovery {
    let url = s.get(flags::DISCOVERY);
    if !url.is_empty() {
        return Discovery::Url(UrlDiscovery { url: url.into(), proxy: s.get(flags::DISCOVERY_PROXY).into() });
    }
    let endpoints = usertext::split_endpoints(s.get(flags::DISCOVERY_ENDPOINTS));
    let domain = s.get(flags::DISCOVERY_SRV);
    if !endpoints.is_empty() {
        return Discovery::Registry(Box::new(V3Discovery {
            token: s.get(flags::DISCOVERY_TOKEN).into(),
            endpoints,
            dial_timeout: s.get(flags::DISCOVERY_DIAL_TIMEOUT),
            request_timeout: s.get(flags::DISCOVERY_REQUEST_TIMEOUT),
            keepalive_time: s.get(flags::DISCOVERY_KEEPALIVE_TIME),
            keepalive_timeout: s.get(flags::DISCOVERY_KEEPALIVE_TIMEOUT),
            tls: discovery_tls(s),
            credentials: discovery_credentials(s),
        }));
    }
    if domain.is_empty() {
        return Discovery::Static;
    }
    Discovery::Srv(SrvDiscovery { domain: domain.into(), service: s.get(flags::DISCOVERY_SRV_NAME).into() })
}

/// Checked first: if the logger is misconfigured, no other error is reported.
fn log(s: &Settings) -> Result<LogConfig, Failure> {
    let is_capnslog = match s.get(flags::LOGGER) {
        "zap" => false,
        "capnslog" => true,
        other => return Err(Failure::verify(format!("unknown logger option {}", super::number::quote(other)))),
    };
    let mut outputs: Vec<String> = Vec::new();
    for output in s.get(flags::LOG_OUTPUTS) {
        if !outputs.contains(output) {
            outputs.push(output.clone());
        }
    }
    if outputs.is_empty() {
        outputs.push("default".to_owned());
    }
    if outputs.len() > 1 && outputs.iter().any(|output| output == "default") {
        return Err(Failure::verify("multi logoutput for \"default\" is not supported yet"));
    }
    let rotation = s.get(flags::ENABLE_LOG_ROTATION).then(|| rotation(s, &outputs)).transpose()?;
    let format = match s.get(flags::LOG_FORMAT) {
        _ if is_capnslog => LogFormat::Capnslog,
        "json" | "" => LogFormat::Json,
        "console" => LogFormat::Console,
        other => {
            return Err(Failure::verify(format!("unknown log format: {other}, supported values json, console")));
        }
    };
    Ok(LogConfig { outputs, level: log_level(s.get(flags::LOG_LEVEL))?, format, rotation })
}

/// Only one file can be rotated; the other outputs must be streams.
fn rotation(s: &Settings, outputs: &[String]) -> Result<Rotation, ConfigError> {
    let files = outputs.iter().filter(|output| !matches!(output.as_str(), "default" | "stderr" | "stdout")).count();
    if files > 1 || (files == 0 && outputs.len() == 1) {
        return Err(ConfigError::breaks(
            flags::LOG_OUTPUTS,
            "requires a single file path when --log-rotate-config-json is defined",
        ));
    }
    Ok(Rotation::parse(s.get(flags::LOG_ROTATION_CONFIG_JSON))?)
}

fn log_level(word: &str) -> Result<LogLevel, Failure> {
    Ok(match word.to_ascii_lowercase().as_str() {
        "debug" => LogLevel::Debug,
        "info" | "" => LogLevel::Info,
        "warn" | "warning" => LogLevel::Warn,
        "error" => LogLevel::Error,
        "dpanic" => LogLevel::DPanic,
        "panic" => LogLevel::Panic,
        "fatal" => LogLevel::Fatal,
        _ => return Err(Failure::Panic(format!("panic: unrecognized level: {}", super::number::quote(word)))),
    })
}

fn default_urls(flag: Flag<Vec<Url>>) -> Vec<Url> {
    usertext::parse_url_list(flag.row().default).expect("invariant: the defaults in the table are valid")
}

/// If a member listens on all IPv4 addresses but would advertise the default `localhost`, it advertises the address of
/// the machine instead.
pub fn advertise_default_host(config: &mut Config, source: &mut dyn Source, notices: &mut Vec<Notice>) {
    let port_to_advertise = |listen: &[Url], advertised: &[Url], flag: Flag<Vec<Url>>| {
        let first = listen.first().filter(|url| url.host() == "0.0.0.0" && advertised == default_urls(flag))?;
        first.port().map(str::to_owned)
    };
    let peer = port_to_advertise(
        &config.listen_peer_urls,
        &config.initial_advertise_peer_urls,
        flags::INITIAL_ADVERTISE_PEER_URLS,
    );
    let client =
        port_to_advertise(&config.listen_client_urls, &config.advertise_client_urls, flags::ADVERTISE_CLIENT_URLS);
    if peer.is_none() && client.is_none() {
        return;
    }
    let Some(host) = source.default_host() else {
        notices.push(Notice::new(Severity::Info, "failed to detect default host").with("error", "no default route"));
        return;
    };
    let url = |port: String| Url { scheme: "http".into(), authority: format!("{host}:{port}"), path: String::new() };
    if let Some(port) = peer {
        config.initial_advertise_peer_urls = vec![url(port)];
    }
    if let Some(port) = client {
        config.advertise_client_urls = vec![url(port)];
    }
    notices.push(Notice::new(Severity::Info, "detected default host for advertise").with("host", &host.to_string()));
}

/// If only the name was set, the default initial cluster contains it.
pub fn name_initial_cluster(config: &mut Config) {
    let default_name = flags::NAME.row().default;
    if config.name != default_name && config.initial_cluster == flags::INITIAL_CLUSTER.row().default {
        let name = if config.name.is_empty() { default_name } else { &config.name };
        let parts = config.initial_advertise_peer_urls.iter().map(|url| format!("{name}={url}"));
        config.initial_cluster = parts.collect::<Vec<_>>().join(",");
    }
}
