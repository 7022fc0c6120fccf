//! The life of a member's process, in phases: `prepare` checks the configuration and opens the data directory, `threads`
//! starts and stops the member's threads, and `run` serves in between.

mod listeners;
mod prepare;
mod run;
mod threads;

pub use listeners::{OpenListener, bind_all};

use config::Config;
use discovery::DiscoveryError;
use member::snapshots::SnapshotTimeout;
use member::startup::StartError;
use node::boot::BootError;
use prepare::Prepared;
use runtime::exit::Signal;
use runtime::{panics, service_manager};
use sockets::SecurityError;
use sockets::listen::ListenError;
use telemetry::logging::{self, lines};
use threads::Threads;

/// Why the process ends with an error.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error("{0}")]
    Config(String),
    #[error(transparent)]
    Security(#[from] SecurityError),
    #[error("{0}")]
    Audit(String),
    #[error("{0}")]
    Join(String),
    #[error(
        "--force-new-cluster would stop a cluster that works: the member at {url} has a majority, and calls this one"
    )]
    ForcedBesideMajority { url: String },
    #[error("failed to set up distributed tracing: {0}")]
    Tracing(std::io::Error),
    #[error("failed to start a thread: {0}")]
    Thread(#[from] std::io::Error),
}

impl From<StartError> for ServeError {
    fn from(error: StartError) -> ServeError {
        match error {
            StartError::Boot(error) => error.into(),
            StartError::Discovery(error) => error.into(),
            StartError::Config(text) => ServeError::Config(text),
            StartError::Thread(error) => error.into(),
        }
    }
}

/// Why the process ends without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    By(Signal),
    /// The member was removed from its cluster.
    Removed,
}

/// Serves until a signal, or until the member is removed.
pub fn serve(config: &Config) -> Result<Ended, ServeError> {
    serve_with(config, SnapshotTimeout::default())
}

/// Like [`serve`], with another time limit for members that receive a database.
pub fn serve_with(config: &Config, timeout: SnapshotTimeout) -> Result<Ended, ServeError> {
    panics::end_process_if_a_member_thread_panics();
    let (prepared, listeners) = Prepared::open(config)?;
    let join = prepared.join.clone();
    let (booted, listeners) = match prepared.boot(config, listeners) {
        Err(ServeError::Boot(BootError::Removed)) => {
            // As etcd does: systemd must not take this for a failed start.
            service_manager::ready();
            log_removed(config);
            lines::closing(config, false);
            lines::closing(config, true);
            return Ok(Ended::Removed);
        }
        booted => booted?,
    };
    let threads = Threads::start(config, prepared, booted, timeout)?;
    let member = threads.member.shared.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = runtime.block_on(run::until_end(config, listeners, &threads));
    threads.stop(config, runtime, &ended)?;
    let ended = ended?;
    lines::closing(config, true);
    match join {
        Some(join) if ended == Ended::Removed => join.confirm_removal(&member),
        _ => Ok(ended),
    }
}

fn log_removed(config: &Config) {
    logging::warn("server error", &[("error", BootError::Removed.to_string().into())]);
    if !config.upkeep.join_urls.is_empty() {
        return;
    }
    let remedy = "Keep the directory until the cluster is healthy. To use this machine again, run `etcdctl member add`, and \
                  start with an empty directory.";
    logging::warn("data-dir used by this member must be removed", &[("remedy", remedy.into())]);
}
