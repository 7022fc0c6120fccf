//! The phases of a member's process: `prepare` checks the configuration and opens the data directory, `threads` starts
//! and stops the member's threads, and `run` serves in between. After a `repair`, or to rejoin after a removal, the
//! process goes through the phases again. It keeps its settings and certificates, because their files may no longer be
//! readable.

mod listeners;
mod never_joined;
mod prepare;
mod repair;
mod run;
mod threads;

pub use listeners::{OpenListener, bind_all};

use crate::ServeError;
use crate::join::record;
use config::Config;
use datadir::boot::BootError;
use listeners::Listeners;
use member::snapshots::SnapshotTimeout;
use prepare::Prepared;
use runtime::exit::{Signal, Signals};
use runtime::{panics, service_manager};
use telemetry::logging::{self, lines};
use threads::Threads;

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
    let activity = prepared.activity.clone();
    runtime::exit::before_unhandled_signal(move || activity.stop());
    let ended = serve_until_end(config, &prepared, listeners, timeout);
    prepared.close();
    ended
}

fn serve_until_end(
    config: &Config,
    prepared: &Prepared,
    listeners: Listeners,
    timeout: SnapshotTimeout,
) -> Result<Ended, ServeError> {
    let mut ended = run_member(config, prepared, listeners, timeout)?;
    // The flag was meant for the data that the process has found.
    let config = &Config { force_new_cluster: false, ..config.clone() };
    loop {
        match ended {
            Some(Ended::Removed) if prepared.join.is_some() => record::set_member_aside(config)?,
            Some(ended) => return Ok(ended),
            None => {}
        }
        ended = run_member(config, prepared, Listeners::bind(config, &prepared.security)?, timeout)?;
    }
}

/// Opens the data directory and serves. `None` if it has repaired the directory instead.
fn run_member(
    config: &Config,
    prepared: &Prepared,
    listeners: Listeners,
    timeout: SnapshotTimeout,
) -> Result<Option<Ended>, ServeError> {
    let (booted, listeners) = match prepared.boot(config, listeners) {
        Err(ServeError::Boot(BootError::Removed)) => {
            // As etcd does: systemd must not take this for a failed start.
            service_manager::ready();
            log_removed(config);
            lines::closing(config, false);
            lines::closing(config, true);
            return Ok(Some(Ended::Removed));
        }
        Err(ServeError::Boot(error)) if repair::is_damage(config, &error) => {
            return repair::before_start(config, prepared, error).map(|()| None);
        }
        booted => booted?,
    };
    let threads = Threads::start(config, prepared, booted, timeout)?;
    let member = threads.member.shared.clone();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut signals = Signals::listen()?;
    let ended = runtime.block_on(run::until_end(config, listeners, &threads, &mut signals));
    threads.stop(config, runtime, &ended)?;
    let (ended, late_signal) = (ended?, signals.take());
    lines::closing(config, true);
    match (&prepared.join, ended, late_signal) {
        (Some(_), Ended::Removed, Some(signal)) => Ok(Some(Ended::By(signal))),
        (Some(join), Ended::Removed, None) => join.confirm_removal(&member, &mut signals).map(Some),
        _ => Ok(Some(ended)),
    }
}

fn log_removed(config: &Config) {
    logging::warn("server error", &[("error", BootError::Removed.to_string().into())]);
    if !config.automation.join_urls.is_empty() {
        return;
    }
    let remedy = "Keep the directory. If nobody has removed this member, another one was started with --force-new-cluster, and \
                  this directory may have writes that it lacks: `etcdutl recover --dry-run` shows its revision. To use this \
                  machine again, move the directory away, and run `etcdctl member add`, for a learner with --learner.";
    logging::warn("data-dir used by this member must be removed", &[("remedy", remedy.into())]);
}
