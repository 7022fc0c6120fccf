//! The message that lists the configuration at the start.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use super::path;
use crate::logging::{Field, Value, enabled, info};
use config::processors;
use config::{AutoCompaction, Config, Discovery, Gate, LogLevel, go_arch};

/// Logged before any file is opened. `version` is the reported release, `commit` that of this build.
#[track_caller]
pub fn starting(config: &Config, local_address: Option<IpAddr>, version: &str, commit: &str, initialized: bool) {
    if !enabled(LogLevel::Info) {
        return;
    }
    let wal = config.wal_dir.as_deref().map_or_else(|| "".into(), path);
    let mut fields: Vec<Field<'_>> = vec![
        ("etcd-version", version.into()),
        ("git-sha", commit.into()),
        ("go-version", "none (Rust)".into()),
        ("go-os", std::env::consts::OS.into()),
        ("go-arch", go_arch().into()),
        ("max-cpu-set", processors::used().into()),
        ("max-cpu-available", processors::available().into()),
        ("member-initialized", initialized.into()),
        ("name", (&config.name).into()),
        ("data-dir", path(&config.data_dir)),
        ("wal-dir", wal.clone()),
        // etcd names the folder twice.
        ("wal-dir-dedicated", wal),
        ("member-dir", path(&config.data_dir.join("member"))),
    ];
    fields.extend(timing_fields(config));
    fields.extend(address_fields(config, local_address));
    fields.extend(cluster_fields(config, initialized));
    fields.extend(limit_fields(config));
    fields.extend(discovery_fields(config));
    fields.push(("downgrade-check-interval", config.downgrade_check_time.unwrap_or_default().into()));
    fields.push(("max-learners", config.max_learners.into()));
    fields.push(("v2-deprecation", "write-only".into()));
    fields.extend(super::build_fields());
    info("starting an etcd server", &fields);
}

fn timing_fields(config: &Config) -> Vec<Field<'_>> {
    let ticks = config.election_timeout.as_millis() / config.heartbeat_interval.as_millis().max(1);
    let ticks = u32::try_from(ticks).unwrap_or(u32::MAX);
    vec![
        ("force-new-cluster", config.force_new_cluster.into()),
        ("heartbeat-interval", config.heartbeat_interval.into()),
        // Whole ticks, as they are used.
        ("election-timeout", (config.heartbeat_interval * ticks).into()),
        ("initial-election-tick-advance", config.initial_election_tick_advance.into()),
        ("snapshot-count", config.snapshot_count.into()),
        ("max-wals", config.max_wals.into()),
        ("max-snapshots", config.max_snapshots.into()),
        ("snapshot-catchup-entries", config.snapshot_catchup_entries.into()),
    ]
}

pub(super) fn url_fields(config: &Config) -> Vec<Field<'_>> {
    vec![
        ("initial-advertise-peer-urls", Value::urls(&config.initial_advertise_peer_urls)),
        ("listen-peer-urls", Value::urls(&config.listen_peer_urls)),
        ("advertise-client-urls", Value::urls(&config.advertise_client_urls)),
        ("listen-client-urls", Value::urls(&config.listen_client_urls)),
        ("listen-metrics-urls", Value::urls(&config.listen_metrics_urls)),
    ]
}

fn address_fields(config: &Config, local_address: Option<IpAddr>) -> Vec<Field<'_>> {
    let mut fields = url_fields(config);
    fields.push(("local-address", local_address.map(|address| address.to_string()).unwrap_or_default().into()));
    fields.push(("cors", config.cors.clone().into()));
    fields.push(("host-whitelist", config.host_whitelist.clone().into()));
    fields
}

/// The members with which the cluster starts, sorted; empty if the log knows them.
fn cluster_fields(config: &Config, initialized: bool) -> Vec<Field<'_>> {
    let (cluster, token) = match usertext::parse_named_urls(&config.initial_cluster) {
        _ if initialized => (String::new(), ""),
        Ok(named) => (usertext::join_named_urls(&named), config.initial_cluster_token.as_str()),
        Err(_) => (config.initial_cluster.clone(), config.initial_cluster_token.as_str()),
    };
    let state = if config.join_existing { "existing" } else { "new" };
    vec![
        ("initial-cluster", cluster.into()),
        ("initial-cluster-state", state.into()),
        ("initial-cluster-token", token.into()),
    ]
}

fn limit_fields(config: &Config) -> Vec<Field<'_>> {
    let (mode, retention) = match config.auto_compaction() {
        Ok(AutoCompaction::Periodic(keep)) => ("periodic", keep),
        // etcd shows revisions as nanoseconds.
        Ok(AutoCompaction::Revision(keep)) => ("revision", Duration::from_nanos(keep.unsigned_abs())),
        Ok(AutoCompaction::Off) | Err(_) => (config.auto_compaction_mode.as_str(), Duration::ZERO),
    };
    vec![
        ("quota-backend-bytes", config.quota_bytes().into()),
        ("max-request-bytes", config.max_request_bytes.into()),
        ("max-concurrent-streams", config.max_concurrent_streams.into()),
        ("pre-vote", config.pre_vote.into()),
        ("feature-gates", config.gates.to_string().into()),
        ("initial-corrupt-check", config.gates.enabled(Gate::InitialCorruptCheck).into()),
        ("corrupt-check-time-interval", config.corrupt_check_time.unwrap_or_default().into()),
        ("compact-check-time-interval", config.compact_hash_check_time.into()),
        ("auto-compaction-mode", mode.to_owned().into()),
        ("auto-compaction-retention", retention.into()),
        ("auto-compaction-interval", retention.into()),
    ]
}

/// Without a discovery service, the fields have the defaults of its flags.
fn discovery_fields(config: &Config) -> Vec<Field<'_>> {
    let fields = |token, endpoints: &[String], times: [Duration; 4], security: Vec<Field<'static>>| {
        let [dial, request, keepalive, keepalive_timeout] = times.map(Value::from);
        let mut fields = vec![
            ("discovery-token", Value::from(token)),
            ("discovery-endpoints", endpoints.join(",").into()),
            ("discovery-dial-timeout", dial),
            ("discovery-request-timeout", request),
            ("discovery-keepalive-time", keepalive),
            ("discovery-keepalive-timeout", keepalive_timeout),
            ("discovery-insecure-transport", true.into()),
        ];
        fields.extend(security);
        fields
    };
    match &config.discovery {
        Discovery::Registry(v3) => fields(
            v3.token.as_str(),
            &v3.endpoints,
            [v3.dial_timeout, v3.request_timeout, v3.keepalive_time, v3.keepalive_timeout],
            discovery_security(v3.tls.as_deref(), v3.credentials.as_ref().map(|who| who.user.as_str())),
        ),
        Discovery::Url(service) => {
            vec![("discovery-url", (&service.url).into()), ("discovery-proxy", (&service.proxy).into())]
        }
        Discovery::Static | Discovery::Srv(_) => {
            fields("", &[], [2, 5, 2, 6].map(Duration::from_secs), discovery_security(None, None))
        }
    }
}

/// The TLS settings and the user for a discovery service.
fn discovery_security(tls: Option<&tls::Settings>, user: Option<&str>) -> Vec<Field<'static>> {
    let file = |of: fn(&tls::Settings) -> &Path| tls.map_or_else(|| "".into(), |tls| path(of(tls)));
    vec![
        ("discovery-insecure-skip-tls-verify", tls.is_some_and(|tls| tls.skip_verify).into()),
        ("discovery-cert", file(|tls| &tls.cert)),
        ("discovery-key", file(|tls| &tls.key)),
        ("discovery-cacert", file(|tls| &tls.trusted_ca)),
        ("discovery-user", user.unwrap_or_default().to_owned().into()),
    ]
}
