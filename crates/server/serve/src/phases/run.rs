//! Accepts connections until the process is to end.

use super::listeners::{Listeners, OpenListener};
use super::threads::Threads;
use super::{Ended, ServeError, log_removed, never_joined};
use crate::clients::listen::Dispatcher;
use crate::peers;
use config::{Config, Url};
use datadir::boot::{BootError, DbFault, LogCoverage};
use member::driver::Phase;
use member::startup::{bootstrap_defrag, options};
use runtime::exit::Signals;
use runtime::service_manager;
use telemetry::logging::{self, lines};
use tokio::sync::watch;

/// Accepts peers at once, and clients as soon as the member is ready.
pub(super) async fn until_end(
    config: &Config,
    listeners: Listeners,
    threads: &Threads,
    signals: &mut Signals,
) -> Result<Ended, ServeError> {
    let member = &threads.member;
    let dispatcher = Dispatcher::new(threads.clients.connection_queues(), &threads.limits, &member.shared);
    let stop = threads.clients.stopping();
    dispatcher.start_reclaiming(&member.shared);
    let accept = |opened: Vec<OpenListener>| accept_all(opened, &dispatcher, &stop);
    for (bound, secured) in listeners.peers {
        tokio::spawn(peers::accept(bound.listen()?, secured, threads.peers.transport().clone(), dispatcher.clone()));
    }
    config.listen_peer_urls.iter().for_each(|url| lines::serving_peers(&url.authority));
    accept(listeners.metrics)?;
    config.listen_metrics_urls.iter().for_each(|url| lines::serving_metrics(&url.authority));
    log_purging(config);
    let mut phase = member.phase.clone();
    let started = async {
        let ready = wait_until_published(config, member.shared.member_id(), &mut phase).await;
        if let Some(threshold) = config.bootstrap_defrag_bytes.filter(|_| ready) {
            bootstrap_defrag::defragment(&threads.handle, threshold).await;
        }
        ready
    };
    let ready = tokio::select! {
        ready = started => ready,
        refusal = never_joined::until_refused(config, &member.shared) => return Err(refusal.into()),
        // It would never become ready, and so never answer `doctor`.
        why = threads.doctor.integrity.until_stalled_without_donor() => {
            let log = LogCoverage::after(member.shared.status().get().snapshot_index);
            return Err(BootError::DbUnfit { path: options::member_dir(config).db(), fault: DbFault::Damaged { why }, log }.into());
        }
        signal = signals.caught() => {
            lines::received_signal(signal.name());
            lines::closing(config, false);
            return Ok(Ended::By(signal));
        }
    };
    if ready {
        let shared = &member.shared;
        lines::published(config, shared.member_id(), shared.cluster_id(), config.request_timeout());
        lines::ready();
        tokio::spawn(threads.accounting.clone().sample_revisions());
        accept(listeners.clients)?;
        lines::grpc_status("", "SERVING", "started to serve");
        service_manager::ready();
        let traffic = if config.listen_client_http_urls.is_empty() { "grpc+http" } else { "grpc" };
        config.listen_client_urls.iter().for_each(|url| lines::serving_clients(traffic, url));
        config.listen_client_http_urls.iter().for_each(|url| lines::serving_clients("http", url));
        config.console.urls.iter().for_each(|url| log_console(config, url));
    } else if never_joined::applies(config, &member.shared) {
        return Err(BootError::RemovedBeforeJoining { member: member.shared.member_id() }.into());
    } else {
        // It was removed before it was ready, and learned that from its log.
        service_manager::ready();
    }
    tokio::spawn(member.shared.clone().refresh_views());
    let ended = tokio::select! {
        signal = signals.caught() => {
            lines::received_signal(signal.name());
            Ended::By(signal)
        }
        _ = phase.wait_for(|phase| matches!(phase, Phase::Stopped { .. })) => Ended::Removed,
    };
    if ended == Ended::Removed {
        log_removed(config);
    }
    lines::closing(config, false);
    Ok(ended)
}

/// Waits until the member is ready, with a warning after each request timeout. Returns false if it stops instead.
async fn wait_until_published(config: &Config, member_id: u64, phase: &mut watch::Receiver<Phase>) -> bool {
    let timeout = config.request_timeout();
    loop {
        match tokio::time::timeout(timeout, phase.wait_for(|phase| *phase != Phase::Starting)).await {
            Ok(reached) => return reached.is_ok_and(|phase| *phase == Phase::Ready),
            Err(_) => lines::not_published(config, member_id, timeout),
        }
    }
}

/// Logs the limits on old files. Databases received with snapshots have none: they are removed once they are of no use.
fn log_purging(config: &Config) {
    let (snap, interval) = (options::member_dir(config).snap(), node::Config::default().purge_interval);
    for (dir, suffix, max) in [(snap, "snap", config.max_snapshots), (config.wal_path(), "wal", config.max_wals)] {
        if max > 0 {
            lines::purging(&dir, suffix, max, interval);
        }
    }
}

fn log_console(config: &Config, url: &Url) {
    logging::info("serving the console", &[("url", url.to_string().into()), ("write", config.console.write.into())]);
}

fn accept_all(
    opened: Vec<OpenListener>,
    dispatcher: &Dispatcher,
    stop: &watch::Receiver<bool>,
) -> Result<(), ServeError> {
    for OpenListener { kind, tls, bound } in opened {
        tokio::spawn(dispatcher.clone().accept(kind, tls, bound.listen()?, stop.clone()));
    }
    Ok(())
}
