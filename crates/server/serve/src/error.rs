//! Why the process ends with an error.

use activity::audit_log::AuditError;
use config::go_io_text;
use datadir::boot::BootError;
use datadir::joining::procedure::JoinError;
use discovery::{DiscoveryError, LookupError};
use member::startup::StartError;
use sockets::SecurityError;
use sockets::listen::{FileLimitError, ListenError};
use std::io;
use std::path::PathBuf;

/// The variant decides the log message and the remedy that the operator sees.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Security(#[from] SecurityError),
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(
        "--force-new-cluster would stop a cluster that works: the member at {url} has a majority, and calls this one"
    )]
    ForcedBesideMajority { url: String },
    #[error("failed to hash the data: {0}")]
    Hash(mvcc::Error),
    #[error(transparent)]
    Inconsistent(#[from] node::corruption::Inconsistent),
    #[error("failed to set up distributed tracing: {0}")]
    Tracing(io::Error),
    #[error("failed to start a thread: {0}")]
    Thread(#[from] io::Error),
}

impl From<StartError> for ServeError {
    fn from(error: StartError) -> ServeError {
        match error {
            StartError::Boot(error) => error.into(),
            StartError::Discovery(error) => error.into(),
            StartError::Resolver(error) => ConfigError::Resolver(error).into(),
            StartError::Options(reason) => ConfigError::Options(reason).into(),
            StartError::Thread(error) => error.into(),
        }
    }
}

/// A flag, a file or a limit of the process that can't be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(transparent)]
    Tokens(auth::TokenOptionsError),
    #[error(transparent)]
    Archive(archive_driver::DestinationError),
    #[error(transparent)]
    FileLimit(FileLimitError),
    #[error(transparent)]
    Services(registry_driver::ServicesError),
    #[error(transparent)]
    Resolver(LookupError),
    #[error("{0}")]
    Options(config::ConfigError),
    #[error("{0}")]
    RootPassword(String),
    #[error(
        "--enable-auth: the password in {} has {bytes} bytes, but at most {} are possible",
        .path.display(),
        state::auth::password::BYTES_MAX
    )]
    LongRootPassword { path: PathBuf, bytes: usize },
    #[error("--join: {0}")]
    JoinTls(SecurityError),
    #[error("{call} {path}: {}", go_io_text(.source))]
    ProxyIo { call: &'static str, path: PathBuf, source: io::Error },
    #[error("{path}: {source}")]
    ProxyFile { path: PathBuf, source: serde_json::Error },
}

/// Why a member that can't open its files does not repair itself.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RepairError {
    #[error(transparent)]
    Database(#[from] integrity_driver::before_start::RepairFailure),
    #[error(transparent)]
    Obstacle(#[from] integrity::repair::Obstacle),
    #[error("no address of --join leads to a working cluster that lists this member")]
    NoCluster,
}
