//! What a member does instead of serving if its files are too damaged to be opened.

use super::ServeError;
use super::listeners::Listeners;
use super::prepare::Prepared;
use crate::error::RepairError;
use crate::join::calls::PeerCalls;
use crate::join::{record, waiting};
use config::Config;
use datadir::boot::BootError;
use integrity_driver::before_start;
use std::sync::Arc;
use telemetry::logging;

/// A log that is missing from `--wal-dir` may only be on a disk that is not mounted yet. A forced member has no cluster
/// that could help it.
pub(super) fn is_damage(config: &Config, error: &BootError) -> bool {
    let is_log_deleted = matches!(error, BootError::LogMissing { .. }) && config.wal_dir.is_none();
    let can_rejoin = config.automation.can_rejoin();
    !config.force_new_cluster
        && (error.is_database_damage() || (can_rejoin && (error.is_log_damage() || is_log_deleted)))
}

/// Repairs the directory for another start. If it fails, nothing that the member needs has changed, and a signal may
/// interrupt it at any point.
pub(super) fn before_start(config: &Config, prepared: &Prepared, damage: BootError) -> Result<(), ServeError> {
    logging::error("the data directory is damaged", &[("error", damage.to_string().into())]);
    let dialing = prepared.dialing.clone();
    let join = prepared.join.as_ref().filter(|_| !damage.is_database_damage());
    let (clients, peers) = Listeners::bind(config, &prepared.security)?.for_waiting(&prepared.security);
    let outcome = runtime::block_on(async {
        let _answering = waiting::answer(clients, &Arc::new(waiting::Repairing { pages: web::page_policy(config) }))?;
        let calls = PeerCalls::listen(peers)?;
        let callers = || calls.urls_of_callers();
        Ok::<_, ServeError>(match join {
            Some(join) => join.await_healthy_majority(dialing).await,
            None => {
                let replaced = before_start::replace_database(config, dialing, damage.has_newer_database(), callers);
                replaced.await.map_err(RepairError::from)
            }
        })
    })??;
    match outcome {
        Ok(()) if join.is_some() => record::set_member_aside(config),
        Ok(()) => Ok(()),
        Err(why) => {
            logging::error("cannot repair the data directory", &[("reason", why.to_string().into())]);
            Err(damage.into())
        }
    }
}
