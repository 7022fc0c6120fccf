//! The server's configuration: command line, `ETCD_*` variables and configuration file.
//!
//! [`table`] defines each flag once: its name, type, default, YAML key, help text and whether this build supports it.
//! Parser, variables, file keys and `--help` all use it. [`load`] has no side effects of its own: it takes arguments,
//! variables and a [`Source`], and returns a [`Loaded`]; `main` prints and exits.
//!
//! Sources do not mix: the configuration comes either from a file, or from flags and variables. A flag takes precedence
//! over its variable. A value is applied or refused, never ignored.

mod archive;
mod audit;
mod automation;
mod bootstrap;
mod build;
mod console;
mod error;
mod flags;
mod gates;
mod load;
pub mod member_options;
mod number;
mod overload;
mod prefix_metrics;
pub mod processors;
mod proxy;
mod rotation;
mod services;
mod size;
mod sources;
mod validate;

#[cfg(test)]
mod tests;

use state::quota::Quota;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

pub use self::archive::ArchiveConfig;
pub use self::audit::{AuditConfig, AuditOutput};
pub use automation::AutomationConfig;
pub use bootstrap::{StartError, check_start};
pub use console::{ConsoleConfig, host_name};
pub use error::{ConfigError, ValueError};
pub use flags::help::{flags_text, go_arch, usage_text, version_text};
pub use flags::redact::redacted_args;
pub use flags::table;
pub use gates::{Gate, Gates, Maturity};
pub use gotext::{Url, format_duration, parse_duration};
pub use load::{
    Failure, Loaded, NoFiles, Notice, Severity, Source, dry_run, from_text, go_io_text, load, unknown_keys,
};
pub use number::quote;
pub use overload::{MemoryBudget, OverloadAction, OverloadConfig};
pub use prefix_metrics::{PrefixMetricsConfig, ShowPrefixes};
pub use proxy::{ProxyConfig, ProxyMode};
pub use rotation::Rotation;
pub use services::{ChecksConfig, DnsConfig, ServicesConfig};
pub use size::parse_size;

/// The complete configuration. The server supports every value here; others were refused before.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    // Member and storage.
    /// `--name`. It may be empty, but no initial cluster contains an empty name.
    pub name: String,
    /// `--data-dir`; never empty (`<name>.etcd` by default).
    pub data_dir: PathBuf,
    /// `--wal-dir`; `None` means `<data-dir>/member/wal`.
    pub wal_dir: Option<PathBuf>,
    /// Applied entries between raft snapshots; 0 means the default.
    pub snapshot_count: u64,
    /// Log entries kept before a snapshot for slow followers; 0 means the default.
    pub snapshot_catchup_entries: u64,
    /// Snapshot files kept, 0 = all.
    pub max_snapshots: u64,
    /// Log segments kept, 0 = all.
    pub max_wals: u64,
    /// As configured: 0 means the default of 2 GiB, a negative value no quota.
    pub quota_backend_bytes: i64,
    /// The longest time before the backend transaction is committed; 0 means the default.
    pub backend_batch_interval: Duration,
    /// The most operations before the backend transaction is committed; 0 means the default.
    pub backend_batch_limit: u64,
    /// Operations allowed per transaction branch.
    pub max_txn_ops: u64,
    /// Largest client request.
    pub max_request_bytes: u64,
    /// HTTP/2 streams per client connection.
    pub max_concurrent_streams: u32,
    pub overload: OverloadConfig,
    /// Keep the pages of the backend file in RAM.
    pub memory_mlock: bool,
    /// Defragment before serving if that frees at least this many bytes; `None` means never.
    pub bootstrap_defrag_bytes: Option<u64>,
    /// No fsync at all.
    pub unsafe_no_fsync: bool,
    /// Start the existing data as a cluster of one member.
    pub force_new_cluster: bool,

    // Listening, advertising, connections.
    pub listen_peer_urls: Vec<Url>,
    pub listen_client_urls: Vec<Url>,
    /// Listeners for HTTP only. If there are any, the client URLs serve only gRPC.
    pub listen_client_http_urls: Vec<Url>,
    /// Listeners for `/metrics` and the health endpoints only.
    pub listen_metrics_urls: Vec<Url>,
    pub console: ConsoleConfig,
    pub services: ServicesConfig,
    pub initial_advertise_peer_urls: Vec<Url>,
    pub advertise_client_urls: Vec<Url>,
    /// The shortest interval between client pings.
    pub grpc_keepalive_min_time: Duration,
    /// The interval of server pings; `None` means off.
    pub grpc_keepalive_interval: Option<Duration>,
    /// The time to wait for the response to a ping; `None` means off.
    pub grpc_keepalive_timeout: Option<Duration>,
    /// `SO_REUSEPORT` on listeners.
    pub socket_reuse_port: bool,
    /// `SO_REUSEADDR` on listeners.
    pub socket_reuse_address: bool,
    /// Allowed origins; `["*"]` by default.
    pub cors: Vec<String>,
    /// Accepted `Host` headers of requests without TLS; `["*"]` by default.
    pub host_whitelist: Vec<String>,
    pub grpc_gateway: bool,

    // Clustering.
    /// `name=url,...`, not parsed yet, because it is used only if there is no log. Empty with [`Config::discovery`].
    pub initial_cluster: String,
    /// How the members are found at the first start, if not through `initial_cluster`.
    pub discovery: Discovery,
    pub enable_v2: bool,
    /// The settings for running as a v2 proxy.
    pub proxy: ProxyConfig,
    /// `--initial-cluster-state existing`.
    pub join_existing: bool,
    pub initial_cluster_token: String,
    pub strict_reconfig_check: bool,
    pub pre_vote: bool,
    /// The length of a tick.
    pub heartbeat_interval: Duration,
    pub election_timeout: Duration,
    pub initial_election_tick_advance: bool,
    /// The most learners in the cluster.
    pub max_learners: u64,
    /// Timeouts of peer connections; at least [`PEER_TIMEOUT_MIN`].
    pub raft_read_timeout: Duration,
    pub raft_write_timeout: Duration,
    /// The interval of checks whether a downgrade is complete; `None` means never.
    pub downgrade_check_time: Option<Duration>,
    /// The interval of comparing hashes between members; `None` means never. The check before serving is
    /// [`Gate::InitialCorruptCheck`].
    pub corrupt_check_time: Option<Duration>,
    /// The interval of comparing compaction hashes, with [`Gate::CompactHashCheck`].
    pub compact_hash_check_time: Duration,

    // Compaction, watch, limits.
    /// As configured; see [`Config::auto_compaction`].
    pub auto_compaction_mode: String,
    /// As configured; see [`Config::auto_compaction`].
    pub auto_compaction_retention: String,
    /// The most revisions removed in one batch of a compaction.
    pub compaction_batch_limit: u64,
    /// The pause between two batches.
    pub compaction_sleep_interval: Duration,
    /// The interval of progress notifications.
    pub watch_progress_notify_interval: Duration,
    pub warning_apply_duration: Duration,
    pub warning_unary_request_duration: Duration,
    pub gates: Gates,

    /// The file that all this was read from.
    pub file: Option<PathBuf>,

    // Logging and metrics.
    pub log: LogConfig,
    /// `None` if the audit log is off.
    pub audit: Option<AuditConfig>,
    /// See [`Config::has_profiles`].
    pub enable_pprof: bool,
    /// `--metrics=extensive`.
    pub metrics_extensive: bool,
    pub prefix_metrics: PrefixMetricsConfig,
    /// `None` if calls are not traced.
    pub tracing: Option<TracingConfig>,

    /// As configured.
    pub auth_token: String,
    /// In seconds.
    pub auth_token_ttl: u64,
    /// As configured.
    pub bcrypt_cost: u64,

    // TLS.
    /// The TLS settings for client URLs and metrics URLs.
    pub client_tls: tls::Settings,
    /// The TLS settings for peer URLs and connections to peers.
    pub peer_tls: tls::Settings,
    /// Generate a certificate for clients if none is configured.
    pub auto_tls: bool,
    /// Generate a certificate for peers if none is configured.
    pub peer_auto_tls: bool,
    /// The validity of generated certificates, in years.
    pub self_signed_cert_validity: u64,

    pub archive: Option<ArchiveConfig>,
    pub automation: AutomationConfig,

    /// The release that this member reports.
    pub compat_version: Compat,
}

/// The log outputs, their level and format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `default`, `stderr`, `stdout`, `systemd/journal` or paths.
    pub outputs: Vec<String>,
    pub level: LogLevel,
    pub format: LogFormat,
    /// For the only file among the outputs.
    pub rotation: Option<Rotation>,
}

/// `--enable-distributed-tracing` and the related flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TracingConfig {
    /// `host:port` of the collector.
    pub address: String,
    pub service_name: String,
    /// May be empty.
    pub instance_id: String,
    /// Traced calls per million, if the caller does not decide.
    pub sampling_per_million: u32,
}

/// The lowest level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    Debug,
    Info,
    Warn,
    Error,
    DPanic,
    Panic,
    Fatal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    Json,
    Console,
    /// `--logger=capnslog`: the line format of etcd 3.3.
    Capnslog,
}

/// How the members are found at the first start, if not through `--initial-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Discovery {
    Static,
    /// Through the SRV records of a domain.
    Srv(SrvDiscovery),
    /// Through a v3 discovery service.
    Registry(Box<V3Discovery>),
    /// Through a v2 discovery service.
    Url(UrlDiscovery),
}

/// `--discovery` and `--discovery-proxy`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UrlDiscovery {
    pub url: String,
    /// If empty, the environment variables for proxies apply.
    pub proxy: String,
}

/// `--discovery-srv` and `--discovery-srv-name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SrvDiscovery {
    pub domain: String,
    /// The suffix of the service name; may be empty.
    pub service: String,
}

/// `--discovery-token`, `--discovery-endpoints` and the related flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct V3Discovery {
    pub token: String,
    pub endpoints: Vec<String>,
    pub dial_timeout: Duration,
    pub request_timeout: Duration,
    pub keepalive_time: Duration,
    pub keepalive_timeout: Duration,
    /// `None` means that the scheme of an endpoint decides.
    pub tls: Option<Box<tls::Settings>>,
    pub credentials: Option<Credentials>,
}

/// A user name and its password. `Debug` doesn't show the password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: String,
    pub password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// When the history is compacted automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Keep the history of this duration.
    Periodic(Duration),
    /// Keep this many revisions.
    Revision(i64),
}

/// The etcd release that a member reports. It limits the cluster version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Compat {
    V3_4,
    V3_5,
    V3_6,
    V3_7,
}

/// The members at the first start: the peer URLs for each name, sorted.
pub type InitialCluster = usertext::NamedUrls;

/// The shortest timeout of peer connections. Shorter ones are raised to it.
pub const PEER_TIMEOUT_MIN: Duration = Duration::from_secs(5);

impl Config {
    /// The files that the options of `--auth-token` name.
    pub fn token_key_files(&self) -> impl Iterator<Item = &str> {
        let options = self.auth_token.split(',').filter(|_| self.auth_token.starts_with("jwt"));
        options.filter_map(|option| option.strip_prefix("priv-key=").or(option.strip_prefix("pub-key=")))
    }

    /// The effective quota; negative if it is off.
    pub fn quota_bytes(&self) -> i64 {
        match Quota::from_flag(self.quota_backend_bytes) {
            Quota::Off => self.quota_backend_bytes,
            Quota::Bytes(bytes) => i64::try_from(bytes).unwrap_or(i64::MAX),
        }
    }

    /// The timeout of a request: 5 s and two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.election_timeout * 2
    }

    /// Reports whether profiles are served: they are with `--enable-pprof` and at log level `debug`.
    pub fn has_profiles(&self) -> bool {
        self.enable_pprof || self.log.level == LogLevel::Debug
    }

    /// The directory of the write-ahead log.
    pub fn wal_path(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.data_dir.join("member").join("wal"))
    }

    /// The automatic compaction. [`check_start`] has ensured that this does not fail.
    pub fn auto_compaction(&self) -> Result<AutoCompaction, ConfigError> {
        bootstrap::auto_compaction(&self.auto_compaction_mode, &self.auto_compaction_retention)
    }
}
