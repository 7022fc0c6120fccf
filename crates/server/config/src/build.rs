//! Builds the typed [`Config`] from the values of flags.

use std::path::PathBuf;
use std::time::Duration;

use gotext::Url;

use super::flags::settings::Settings;
use super::flags::table;
use super::load::{Failure, Notice, Severity, Source};
use super::{
    Compat, Config, Discovery, LogConfig, LogFormat, LogLevel, PEER_TIMEOUT_MIN, Rotation, SrvDiscovery, TracingConfig,
    UrlDiscovery, V3Discovery, proxy,
};

/// For durations whose value 0 means a default.
fn positive_or(nanos: i64, default: Duration) -> Duration {
    u64::try_from(nanos).ok().filter(|n| *n > 0).map_or(default, Duration::from_nanos)
}

fn duration(nanos: i64) -> Duration {
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
}

fn or_default(value: u64, default: u64) -> u64 {
    if value == 0 { default } else { value }
}

/// Builds the configuration. `is_from_flags` says that it comes from flags and variables, not from a file.
pub fn config(s: &Settings, is_from_flags: bool) -> Result<Config, Failure> {
    let optional = |name: &str| Some(s.duration(name)).filter(|nanos| *nanos > 0).map(duration);
    Ok(Config {
        name: s.text("name").into(),
        data_dir: s.text("data-dir").into(),
        wal_dir: Some(s.text("wal-dir")).filter(|dir| !dir.is_empty()).map(PathBuf::from),
        snapshot_count: s.uint("snapshot-count"),
        snapshot_catchup_entries: s.uint("snapshot-catchup-entries"),
        max_snapshots: s.uint("max-snapshots"),
        max_wals: s.uint("max-wals"),
        quota_backend_bytes: s.int("quota-backend-bytes"),
        backend_batch_interval: duration(s.duration("backend-batch-interval")),
        backend_batch_limit: count_or(s.int("backend-batch-limit"), 0),
        max_txn_ops: s.uint("max-txn-ops"),
        max_request_bytes: s.uint("max-request-bytes"),
        max_concurrent_streams: u32::try_from(s.uint("max-concurrent-streams")).unwrap_or(u32::MAX),
        overload: super::overload::config(s)?,
        memory_mlock: s.bool("memory-mlock"),
        bootstrap_defrag_bytes: Some(s.uint("bootstrap-defrag-threshold-megabytes"))
            .filter(|mib| *mib > 0)
            .map(|mib| mib.saturating_mul(1 << 20)),
        unsafe_no_fsync: s.bool("unsafe-no-fsync"),
        force_new_cluster: s.bool("force-new-cluster"),
        listen_peer_urls: s.urls("listen-peer-urls").to_vec(),
        listen_client_urls: s.urls("listen-client-urls").to_vec(),
        listen_metrics_urls: s.urls("listen-metrics-urls").to_vec(),
        console: super::console::config(s),
        listen_client_http_urls: s.urls("listen-client-http-urls").to_vec(),
        initial_advertise_peer_urls: s.urls("initial-advertise-peer-urls").to_vec(),
        advertise_client_urls: advertise_client_urls(s, is_from_flags),
        grpc_keepalive_min_time: duration(s.duration("grpc-keepalive-min-time")),
        grpc_keepalive_interval: optional("grpc-keepalive-interval"),
        grpc_keepalive_timeout: optional("grpc-keepalive-timeout"),
        socket_reuse_port: s.bool("socket-reuse-port"),
        socket_reuse_address: s.bool("socket-reuse-address"),
        cors: s.words("cors").to_vec(),
        host_whitelist: s.words("host-whitelist").to_vec(),
        grpc_gateway: s.bool("enable-grpc-gateway"),
        enable_v2: s.bool("enable-v2"),
        proxy: proxy::config(s),
        initial_cluster: initial_cluster(s),
        join_existing: s.text("initial-cluster-state") == "existing",
        initial_cluster_token: s.text("initial-cluster-token").into(),
        strict_reconfig_check: s.bool("strict-reconfig-check"),
        pre_vote: s.bool("pre-vote"),
        heartbeat_interval: Duration::from_millis(s.uint("heartbeat-interval")),
        election_timeout: Duration::from_millis(s.uint("election-timeout")),
        initial_election_tick_advance: s.bool("initial-election-tick-advance"),
        discovery: discovery(s),
        max_learners: u64::try_from(s.int("max-learners")).unwrap_or(0),
        raft_read_timeout: duration(s.duration("raft-read-timeout")).max(PEER_TIMEOUT_MIN),
        raft_write_timeout: duration(s.duration("raft-write-timeout")).max(PEER_TIMEOUT_MIN),
        downgrade_check_time: optional("downgrade-check-time"),
        corrupt_check_time: optional("corrupt-check-time"),
        compact_hash_check_time: duration(s.duration("compact-hash-check-time")),
        auto_compaction_mode: s.text("auto-compaction-mode").into(),
        auto_compaction_retention: s.text("auto-compaction-retention").into(),
        compaction_batch_limit: count_or(s.int("compaction-batch-limit"), 1000),
        compaction_sleep_interval: positive_or(s.duration("compaction-sleep-interval"), Duration::from_millis(10)),
        watch_progress_notify_interval: positive_or(
            s.duration("watch-progress-notify-interval"),
            Duration::from_secs(600),
        ),
        warning_apply_duration: duration(s.duration("warning-apply-duration")),
        warning_unary_request_duration: positive_or(
            s.duration("warning-unary-request-duration"),
            Duration::from_millis(300),
        ),
        gates: s.gates().clone(),
        log: log(s)?,
        audit: super::audit::config(s).map_err(Failure::verify)?,
        enable_pprof: s.bool("enable-pprof"),
        metrics_extensive: s.text("metrics") == "extensive",
        prefix_metrics: super::prefix_metrics::config(s),
        tracing: s.bool("enable-distributed-tracing").then(|| tracing(s)),
        auth_token: s.text("auth-token").into(),
        auth_token_ttl: or_default(s.uint("auth-token-ttl"), 300),
        bcrypt_cost: s.uint("bcrypt-cost"),
        client_tls: client_tls(s),
        peer_tls: peer_tls(s),
        auto_tls: s.bool("auto-tls"),
        peer_auto_tls: s.bool("peer-auto-tls"),
        // In a file, 0 means the default.
        self_signed_cert_validity: match s.uint("self-signed-cert-validity") {
            0 if !is_from_flags => 1,
            years => years,
        },
        archive: super::archive::archive(s).map_err(Failure::verify)?,
        compat_version: match s.text("compat-version") {
            "3.4" => Compat::V3_4,
            "3.5" => Compat::V3_5,
            "3.6" => Compat::V3_6,
            _ => Compat::V3_7,
        },
    })
}

fn client_tls(s: &Settings) -> tls::Settings {
    tls::Settings {
        cert: s.text("cert-file").into(),
        key: s.text("key-file").into(),
        client_cert: s.text("client-cert-file").into(),
        client_key: s.text("client-key-file").into(),
        trusted_ca: s.text("trusted-ca-file").into(),
        client_cert_auth: s.bool("client-cert-auth"),
        crl: s.text("client-crl-file").into(),
        allowed_hostnames: non_empty(s, "client-cert-allowed-hostname"),
        protocol: tls_protocol(s),
        ..tls::Settings::default()
    }
}

fn peer_tls(s: &Settings) -> tls::Settings {
    tls::Settings {
        cert: s.text("peer-cert-file").into(),
        key: s.text("peer-key-file").into(),
        client_cert: s.text("peer-client-cert-file").into(),
        client_key: s.text("peer-client-key-file").into(),
        trusted_ca: s.text("peer-trusted-ca-file").into(),
        client_cert_auth: s.bool("peer-client-cert-auth"),
        crl: s.text("peer-crl-file").into(),
        allowed_cns: non_empty(s, "peer-cert-allowed-cn"),
        allowed_hostnames: non_empty(s, "peer-cert-allowed-hostname"),
        skip_client_san: s.bool("peer-skip-client-san-verification"),
        protocol: tls_protocol(s),
        ..tls::Settings::default()
    }
}

/// The words of a list, without empty ones.
fn non_empty(s: &Settings, name: &str) -> Vec<String> {
    s.words(name).iter().filter(|word| !word.is_empty()).cloned().collect()
}

/// [`super::validate`] has refused all other versions.
fn tls_protocol(s: &Settings) -> tls::ProtocolOptions {
    let version = |name: &str| match s.text(name) {
        "TLS1.2" => Some(tls::Version::Tls12),
        "TLS1.3" => Some(tls::Version::Tls13),
        _ => None,
    };
    tls::ProtocolOptions {
        version_min: version("tls-min-version"),
        version_max: version("tls-max-version"),
        cipher_suites: s.words("cipher-suites").to_vec(),
    }
}

/// TLS settings for the discovery service. `None` means that the scheme of an endpoint decides.
fn discovery_tls(s: &Settings) -> Option<Box<tls::Settings>> {
    let settings = tls::Settings {
        cert: s.text("discovery-cert").into(),
        key: s.text("discovery-key").into(),
        trusted_ca: s.text("discovery-cacert").into(),
        skip_verify: s.bool("discovery-insecure-skip-tls-verify"),
        ..tls::Settings::default()
    };
    let is_configured = settings != tls::Settings::default() || !s.bool("discovery-insecure-transport");
    is_configured.then(|| Box::new(settings))
}

/// `--discovery-user` may contain the password, unless that has its own flag.
fn discovery_credentials(s: &Settings) -> Option<client::Credentials> {
    let (user, password) = (s.text("discovery-user"), s.text("discovery-password"));
    let (user, password) = match user.split_once(':') {
        Some(both) if password.is_empty() => both,
        _ => (user, password),
    };
    let is_complete = !user.is_empty() && !password.is_empty();
    is_complete.then(|| client::Credentials { user: user.to_owned(), password: password.to_owned() })
}

/// [`super::validate`] has refused rates out of range.
fn tracing(s: &Settings) -> TracingConfig {
    TracingConfig {
        address: s.text("distributed-tracing-address").into(),
        service_name: s.text("distributed-tracing-service-name").into(),
        instance_id: s.text("distributed-tracing-instance-id").into(),
        sampling_per_million: u32::try_from(s.int("distributed-tracing-sampling-rate")).unwrap_or(0),
    }
}

fn count_or(value: i64, default: u64) -> u64 {
    u64::try_from(value).ok().filter(|n| *n > 0).unwrap_or(default)
}

/// On the command line, `--listen-client-urls` removes the default of `--advertise-client-urls`, except for a proxy.
fn advertise_client_urls(s: &Settings, is_from_flags: bool) -> Vec<Url> {
    if is_from_flags
        && !proxy::may_be_proxy(s)
        && s.is_given("listen-client-urls")
        && !s.is_given("advertise-client-urls")
    {
        return Vec::new();
    }
    s.urls("advertise-client-urls").to_vec()
}

/// With discovery, `--initial-cluster` has no default.
fn initial_cluster(s: &Settings) -> String {
    let named = ["discovery", "discovery-srv"].iter().any(|name| !s.text(name).is_empty());
    let discovery = named || !s.words("discovery-endpoints").is_empty();
    if discovery && !s.is_given("initial-cluster") {
        return String::new();
    }
    s.text("initial-cluster").into()
}

/// A discovery service takes precedence over DNS, as in etcd. [`super::validate`] refuses both together.
fn discovery(s: &Settings) -> Discovery {
    let url = s.text("discovery");
    if !url.is_empty() {
        return Discovery::Url(UrlDiscovery { url: url.into(), proxy: s.text("discovery-proxy").into() });
    }
    let endpoints = gotext::split_endpoints(s.words("discovery-endpoints"));
    let domain = s.text("discovery-srv");
    if !endpoints.is_empty() {
        return Discovery::Registry(Box::new(V3Discovery {
            token: s.text("discovery-token").into(),
            endpoints,
            dial_timeout: duration(s.duration("discovery-dial-timeout")),
            request_timeout: duration(s.duration("discovery-request-timeout")),
            keepalive_time: duration(s.duration("discovery-keepalive-time")),
            keepalive_timeout: duration(s.duration("discovery-keepalive-timeout")),
            tls: discovery_tls(s),
            credentials: discovery_credentials(s),
        }));
    }
    if domain.is_empty() {
        return Discovery::Static;
    }
    Discovery::Srv(SrvDiscovery { domain: domain.into(), service: s.text("discovery-srv-name").into() })
}

/// Checked first: if the logger is misconfigured, no other error is reported.
fn log(s: &Settings) -> Result<LogConfig, Failure> {
    let is_capnslog = match s.text("logger") {
        "zap" => false,
        "capnslog" => true,
        other => return Err(Failure::verify(format!("unknown logger option {}", super::number::quote(other)))),
    };
    let mut outputs: Vec<String> = Vec::new();
    for output in s.words("log-outputs") {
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
    let rotation = s.bool("enable-log-rotation").then(|| rotation(s, &outputs)).transpose().map_err(Failure::verify)?;
    let format = match s.text("log-format") {
        _ if is_capnslog => LogFormat::Capnslog,
        "json" => LogFormat::Json,
        "console" => LogFormat::Console,
        other => {
            return Err(Failure::verify(format!("unknown log format: {other}, supported values json, console")));
        }
    };
    Ok(LogConfig { outputs, level: log_level(s.text("log-level"))?, format, rotation })
}

/// Only one file can be rotated; the other outputs must be streams.
fn rotation(s: &Settings, outputs: &[String]) -> Result<Rotation, String> {
    let files = outputs.iter().filter(|output| !matches!(output.as_str(), "default" | "stderr" | "stdout")).count();
    if files > 1 || (files == 0 && outputs.len() == 1) {
        return Err("--log-outputs requires a single file path when --log-rotate-config-json is defined".to_owned());
    }
    Rotation::parse(s.text("log-rotation-config-json"))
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

/// The default of a URL list in the table of flags.
fn default_urls(name: &str) -> Vec<Url> {
    table::find(name).and_then(|(_, flag)| Url::parse_list(flag.default).ok()).unwrap_or_default()
}

/// If a member listens on all IPv4 addresses but would advertise the default `localhost`, it advertises the address of
/// the machine instead.
pub fn advertise_default_host(config: &mut Config, source: &mut dyn Source, notices: &mut Vec<Notice>) {
    let port_to_advertise = |listen: &[Url], advertised: &[Url], name: &str| {
        let first = listen.first().filter(|url| url.host() == "0.0.0.0" && advertised == default_urls(name))?;
        first.port().map(str::to_owned)
    };
    let peer =
        port_to_advertise(&config.listen_peer_urls, &config.initial_advertise_peer_urls, "initial-advertise-peer-urls");
    let client = port_to_advertise(&config.listen_client_urls, &config.advertise_client_urls, "advertise-client-urls");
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
    let default_of = |name: &str| table::find(name).map_or("", |(_, flag)| flag.default);
    if config.name != default_of("name") && config.initial_cluster == default_of("initial-cluster") {
        let name = if config.name.is_empty() { default_of("name") } else { &config.name };
        let parts = config.initial_advertise_peer_urls.iter().map(|url| format!("{name}={url}"));
        config.initial_cluster = parts.collect::<Vec<_>>().join(",");
    }
}
