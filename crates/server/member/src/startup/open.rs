//! Opens the data directory, waits for its lock, and logs what was found.

use super::metered_disk::MeteredDisk;
use super::options;
use crate::startup::StartError;
use ::peer::Dialing;
use config::Config;
use datadir::boot::{BootError, BootNote, BootOptions, BootedMember};
use datadir::joining::FirstStart;
use runtime::clock::Clock;
use state::quota::Quota;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::logging::lines::ElectionTimeout;
use telemetry::logging::{self, lines};
use telemetry::metrics::Metrics;

/// The interval between attempts to lock the directory.
const LOCK_RETRY: Duration = Duration::from_millis(50);
/// The time after which the log says what the process waits for.
const LOCK_WARNING_DELAY: Duration = Duration::from_secs(10);

/// Opens or creates the data directory. Waits while another process holds its lock.
pub fn open(
    config: &Config,
    first_start: Option<FirstStart>,
    dialing: &Dialing,
    metrics: &Arc<Metrics>,
    clock: Clock,
) -> Result<BootedMember, StartError> {
    let db = options::member_dir(config).db();
    let disk = MeteredDisk::new(metrics.clone(), config.wal_path(), db.clone(), config.memory_mlock);
    lines::bootstrapping_cluster();
    let options = match first_start {
        Some(start) => options::joined(config, disk.clone(), start)?,
        None => options::boot_options(config, dialing, disk.clone())?,
    };
    lines::bootstrapping_storage();
    lines::backend_batches(config.backend_batch_limit, config.backend_batch_interval);
    let began = Instant::now();
    let mut is_logged = false;
    let booted = loop {
        match datadir::boot::boot(options.clone(), clock.now()) {
            Ok(booted) => break booted,
            Err(BootError::Locked { path }) => {
                if !is_logged && began.elapsed() >= LOCK_WARNING_DELAY {
                    is_logged = true;
                    lines::waiting_for_lock(&path, began.elapsed());
                }
                // Polls, since only a blocking lock is notified, and a blocked thread could not log what it waits for.
                std::thread::sleep(LOCK_RETRY);
            }
            Err(failure) => return Err(failure.into()),
        }
    };
    lines::opened_bbolt(&db);
    lines::opened_backend(&db, disk.opened_db());
    booted.notes.iter().for_each(log_note);
    describe(config, &booted);
    log_election_ticks(&options, &booted);
    super::warm_cache::start(booted.dir.db());
    Ok(booted)
}

fn describe(config: &Config, booted: &BootedMember) {
    let (member, cluster) = (booted.member_id, booted.cluster_id);
    let view = booted.reader.view();
    if booted.fresh {
        lines::starting_local_member(member, cluster);
    } else {
        lines::restarting_local_member(member, cluster, booted.node.status().committed);
        lines::membership_restored(member, cluster, view.members(), view.versions().cluster);
    }
    lines::bootstrapped();
    if config.auth_token.starts_with("simple") {
        lines::simple_token();
    }
    if view.compact_revision() > 0 {
        lines::compaction_restored(view.compact_revision());
    }
    lines::kvstore_restored(view.kv().revision());
    lines::quota(config.quota_backend_bytes, Quota::from_flag(config.quota_backend_bytes).bytes());
    if config.snapshot_count == 0 {
        lines::default_snapshot_count(options::SNAPSHOT_COUNT);
    }
    if config.snapshot_catchup_entries == 0 {
        lines::default_catch_up_entries(options::CATCH_UP_ENTRIES);
    }
    let version = options::version(config.compat_version).to_string();
    lines::starting_etcd_server(member, cluster, &version, view.versions().cluster);
}

/// Logs when the first election starts. A single member campaigns at once; others skip ticks only if configured so.
fn log_election_ticks(options: &BootOptions, booted: &BootedMember) {
    let members = match (booted.fresh, &options.join) {
        (true, Some(existing)) => existing.members.len(),
        (true, None) => options.new_cluster().map_or(0, |new_cluster| new_cluster.members.len()),
        (false, _) => booted.reader.view().members().len(),
    };
    let timeout = ElectionTimeout { ticks: options.node.election_ticks(), tick: options.node.heartbeat };
    if members == 1 || options.force_new_cluster {
        lines::single_node_ticks(booted.member_id, timeout);
    } else {
        lines::cluster_ticks(options.node.initial_election_tick_advance, timeout);
    }
}

fn log_note(note: &BootNote) {
    let shown = |path: &std::path::Path| logging::Value::from(path.to_string_lossy().into_owned());
    match note {
        BootNote::OpenMode { path, mode } => {
            let why = format!("{} has mode {mode:04o}; only 0700 protects it from other users", path.display());
            logging::warn("check file permission", &[("error", why.into())]);
        }
        BootNote::Removed { path } => {
            logging::info("removed a file that an earlier process left behind", &[("path", shown(path))])
        }
        BootNote::BrokenSnapshot { path, reason } => {
            logging::warn("renamed a broken snapshot file", &[("path", shown(path)), ("error", reason.into())]);
        }
        BootNote::IgnoredInLog { name } => {
            logging::warn("ignored file in WAL directory", &[("path", name.into())]);
        }
        BootNote::IgnoredInSnapshots { name } => {
            logging::warn("found unexpected non-snap file; skipping", &[("path", name.into())]);
        }
        BootNote::Repaired { file, offset, broken } => {
            let fields = [("path", shown(file)), ("offset", (*offset).into()), ("copy", shown(broken))];
            logging::info("repairing", &fields[..1]);
            logging::warn("repaired WAL", &fields);
        }
        BootNote::InstalledDb { index } => {
            logging::info("installed the received database", &[("snapshot-index", (*index).into())]);
        }
        BootNote::RebuildsDb { path } => {
            logging::warn("the database is missing and is rebuilt from the log", &[("path", shown(path))]);
        }
        BootNote::Stale { path } => {
            logging::info("removed a file that described data which has been replaced", &[("path", shown(path))]);
        }
        BootNote::SkippedEntries { last_index, consistent_index } => {
            let fields = [("last-log-index", (*last_index).into()), ("consistent-index", (*consistent_index).into())];
            logging::warn("the log lacks the last entry of the database; going on from the database", &fields);
        }
        BootNote::OlderLog { last_index, commit } => {
            let fields = [("last-log-index", (*last_index).into()), ("commit-index", (*commit).into())];
            logging::warn("the log lacks committed entries; it is an older copy, or has lost its end", &fields);
        }
        BootNote::Discarded { entries } => {
            logging::warn("discarded uncommitted entries to force a new cluster", &[("entries", (*entries).into())]);
        }
    }
}
