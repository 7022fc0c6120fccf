//! The bootstrap: members, storage, and the first election timeout.

use std::path::Path;
use std::time::Duration;

use super::path;
use crate::logging::{Field, Value, info};

/// The member begins to find the members of the cluster: in the configuration, through discovery, or from a member.
#[track_caller]
pub fn bootstrapping_cluster() {
    info("bootstrapping cluster", &[]);
}

/// The log and the database are about to be opened or created.
#[track_caller]
pub fn bootstrapping_storage() {
    info("bootstrapping storage", &[]);
}

/// How often changes are committed to the database; only values that are set.
#[track_caller]
pub fn backend_batches(limit: u64, interval: Duration) {
    if limit > 0 {
        info("setting backend batch limit", &[("batch limit", limit.into())]);
    }
    if !interval.is_zero() {
        info("setting backend batch interval", &[("batch interval", interval.into())]);
    }
}

#[track_caller]
pub fn default_snapshot_count(updated: u64) {
    let fields = [("given-snapshot-count", 0u64.into()), ("updated-snapshot-count", updated.into())];
    info("updating snapshot-count to default", &fields);
}

#[track_caller]
pub fn default_catch_up_entries(updated: u64) {
    let fields =
        [("given-snapshot-catchup-entries", 0u64.into()), ("updated-snapshot-catchup-entries", updated.into())];
    info("updating snapshot catch-up entries to default", &fields);
}

/// Members, log, database and raft are ready.
#[track_caller]
pub fn bootstrapped() {
    info("bootstrap successfully", &[]);
}

/// The time that a member without a leader waits before it campaigns.
#[derive(Clone, Copy, Debug)]
pub struct ElectionTimeout {
    pub ticks: usize,
    pub tick: Duration,
}

/// A single member campaigns without waiting for a tick, as soon as it has applied all committed entries.
#[track_caller]
pub fn single_node_ticks(member: u64, timeout: ElectionTimeout) {
    let whole = timeout.tick.saturating_mul(u32::try_from(timeout.ticks).unwrap_or(u32::MAX));
    let fields: [Field<'_>; 5] = [
        ("local-member-id", Value::id(member)),
        ("forward-ticks", timeout.ticks.into()),
        ("forward-duration", whole.into()),
        ("election-ticks", timeout.ticks.into()),
        ("election-timeout", whole.into()),
    ];
    info("started as single-node; fast-forwarding election ticks", &fields);
}

/// `advances` says whether a member of several shortens its first election timeout once it is connected to the others.
#[track_caller]
pub fn cluster_ticks(advances: bool, timeout: ElectionTimeout) {
    let message = match advances {
        true => "starting initial election tick advance",
        false => "skipping initial election tick advance",
    };
    info(message, &[("election-ticks", timeout.ticks.into())]);
}

/// From now on, at most `max` files with this suffix are kept.
#[track_caller]
pub fn purging(dir: &Path, suffix: &str, max: u64, interval: Duration) {
    let fields = [("dir", path(dir)), ("suffix", suffix.into()), ("max", max.into()), ("interval", interval.into())];
    info("started to purge file", &fields);
}
