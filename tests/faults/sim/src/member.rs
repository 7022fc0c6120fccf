//! A simulated member: the three parts of `node`, with simulated delays between requests and results.
//!
//! Log writer, applier and committer take some time for each item and process one after the other in order. Pending
//! work is lost in a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use datadir::boot::{BootError, BootOptions, BootedMember, ExistingCluster, InitialMember, boot};
use disk::{Disk, MemDisk};
use mvcc::watch::{Hub, HubConfig, Router};
use node::{Config, Now};
use rng::Rng;
use state::Version;

use crate::archiving::Archiver;
use crate::comparisons::Comparisons;
use crate::differences::HostData;
use crate::faults::damage::HostDamage;
use crate::options::{InjectedBug, OWN_VERSION, Options};
use crate::queues::Queues;
use crate::repair::Repair;
use crate::simulation::Requester;

/// The token of the cluster.
pub const TOKEN: &str = "etcd-cluster";

/// The process of a running member.
pub struct Running {
    pub booted: BootedMember,
    pub hub: Hub,
    pub router: Router,
    pub queues: Queues,
    /// Only with an injected bug: the commit index that was reported before its sync.
    pub reported_commit: u64,
    /// Only with an injected bug: the disk was full, so the log has stopped, and batches are confirmed unwritten.
    pub log_has_stopped: bool,
    /// The terms of the last entries passed to the log, by index.
    pub recent_terms: BTreeMap<u64, u64>,
    pub applier_busy: bool,
    pub committer_busy: bool,
    /// The waiting requests by ticket.
    pub waiting: BTreeMap<u64, Requester>,
    /// The proposals of those that are writes.
    pub writes: BTreeMap<u64, node::Proposal>,
    /// The time of the next scheduled wake-up.
    pub wake_at: Duration,
    pub applier_wake_at: Duration,
    pub archiver: Option<Archiver>,
    pub comparisons: Comparisons,
    pub repair: Option<Repair>,
}

impl Running {
    fn new(booted: BootedMember, comparisons: Comparisons) -> Self {
        let view = booted.reader.view();
        let config = HubConfig {
            stream_bytes_max: 4 << 10,
            slice_revisions: 10,
            response_bytes: 2 << 10,
            fragment_bytes: 1 << 10,
            ..HubConfig::default()
        };
        let router = Router::default();
        let hub = Hub::new(view.kv(), config, router.add_route());
        drop(view);
        Self {
            booted,
            hub,
            router,
            queues: Queues::default(),
            reported_commit: 0,
            log_has_stopped: false,
            recent_terms: BTreeMap::new(),
            applier_busy: false,
            committer_busy: false,
            waiting: BTreeMap::new(),
            writes: BTreeMap::new(),
            wake_at: Duration::MAX,
            applier_wake_at: Duration::MAX,
            archiver: None,
            comparisons,
            repair: None,
        }
    }
}

/// The lifecycle of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifecycle {
    Active,
    /// Its removal is committed. The member may not know it yet.
    Removed,
    /// Permanently switched off.
    Retired,
}

/// Information about the cluster that a member needs to start.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub members: Vec<InitialMember>,
    pub existing: Option<ExistingCluster>,
}

/// A machine with its disk and clock, and the member while it is running.
pub struct Host {
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub disk: MemDisk,
    /// Whether disk errors are expected, because a fault was injected.
    pub has_injected_fault: bool,
    pub damage: HostDamage,
    pub data: HostData,
    /// Whether the disk has a capacity limit.
    pub disk_is_limited: bool,
    /// The number of starts. Events scheduled for an earlier one are ignored.
    pub incarnation: u32,
    pub running: Option<Running>,
    pub lifecycle: Lifecycle,
    /// Whether the member joins an existing cluster.
    pub joins: bool,
    pub paused_until: Option<Duration>,
    pub sync_stalled_until: Duration,
    /// What each sync takes beyond the time of a fast disk.
    pub sync_time: Duration,
    /// The speed of the clock in thousandths of true time.
    pub clock_permille: u64,
    pub compat: Version,
    /// The version that the member should report after its next start.
    pub downgrade_to: Option<Version>,
    /// Whether the operator restarts it before the cluster is ready for the downgrade.
    pub downgrades_early: bool,
    /// The value of the quota flag.
    pub quota_bytes: i64,
    /// The deviation of the wall clock.
    pub clock_offset_ms: i64,
    /// For each peer, when it sent the last message that arrived.
    pub last_contact: BTreeMap<u64, Duration>,
}

/// The wall clock at the start of the simulation.
pub const UNIX_MILLIS_AT_START: u64 = 1_700_000_000_000;

pub const SEGMENT_BYTES: u64 = 64 << 10;

/// The most bytes of entries that may wait for a member's disk.
pub const UNSYNCED_BYTES_MAX: usize = 64 << 10;

fn new_disk(seed: u64, options: &Options) -> MemDisk {
    let disk = MemDisk::new(seed);
    disk.set_skips_same(options.injected_bug == Some(InjectedBug::TrustsPageCache));
    disk
}

impl Host {
    /// Creates a host with an empty disk.
    pub fn new(id: u64, member: InitialMember, options: &Options, rng: &mut Rng) -> Self {
        Self {
            id,
            name: member.name,
            peer_urls: member.peer_urls,
            disk: new_disk(rng.next_u64(), options),
            has_injected_fault: false,
            damage: HostDamage::default(),
            data: HostData::default(),
            disk_is_limited: false,
            incarnation: 0,
            running: None,
            lifecycle: Lifecycle::Active,
            joins: false,
            paused_until: None,
            sync_stalled_until: Duration::ZERO,
            sync_time: Duration::ZERO,
            clock_permille: rng.between(1000 - options.drift_permille, 1000 + options.drift_permille),
            compat: options.compat,
            downgrade_to: None,
            downgrades_early: false,
            quota_bytes: options.quota_bytes_max.map_or(0, |max| rng.between(max / 2, max) as i64),
            clock_offset_ms: 0,
            last_contact: BTreeMap::new(),
        }
    }

    /// The member's clock at a true time.
    pub fn member_time(&self, now: Duration) -> Now {
        let millis = now.as_micros() as u64 * self.clock_permille / 1_000_000;
        let monotonic = Duration::from_micros(now.as_micros() as u64 * self.clock_permille / 1000);
        let unix_millis = UNIX_MILLIS_AT_START + millis + u64::from(self.incarnation);
        Now { monotonic, unix_millis: unix_millis.saturating_add_signed(self.clock_offset_ms) }
    }

    /// The true time at which the member's clock shows this value.
    pub fn true_time(&self, local: Duration) -> Duration {
        if local == Duration::MAX {
            return local;
        }
        Duration::from_micros((local.as_micros() as u64).saturating_mul(1000).div_ceil(self.clock_permille))
    }

    pub fn is_paused(&self, now: Duration) -> bool {
        self.paused_until.is_some_and(|until| now < until)
    }

    /// Whether disk errors are expected.
    pub fn disk_may_fail(&self) -> bool {
        self.has_injected_fault || self.disk.is_cut()
    }

    /// Starts the member on its disk. A joining member needs information about the cluster.
    pub fn start(&mut self, options: &Options, cluster: Cluster, now: Duration) -> Result<(), BootError> {
        self.incarnation += 1;
        self.last_contact.clear();
        let booted = boot(self.boot_options(options, cluster), self.member_time(now))?;
        assert_eq!(booted.member_id, self.id, "the id must follow from URLs and token");
        self.running = Some(Running::new(booted, Comparisons::resume(&self.disk, self.id)));
        Ok(())
    }

    /// Whether the member needs information about the cluster before it can start.
    pub fn needs_cluster_info(&self) -> bool {
        self.joins && !self.disk.exists(std::path::Path::new("/data/member/wal")).unwrap_or(false)
    }

    fn boot_options(&self, options: &Options, cluster: Cluster) -> BootOptions {
        let checkpoints = options.lease_checkpoints;
        let defaults = Config::default();
        let node = Config {
            name: self.name.clone(),
            client_urls: vec![format!("http://{}:2379", self.name)],
            snapshot_count: options.snapshot_count,
            catch_up_entries: options.catch_up_entries,
            unsynced_bytes_max: UNSYNCED_BYTES_MAX,
            // Some starts find a log that is too long for memory.
            log_bytes_max: if options.seed % 5 == 3 { 8 << 10 } else { defaults.log_bytes_max },
            backlog_batch_bytes: 4 << 10,
            purge_interval: Duration::from_secs(5),
            downgrade_check_interval: Duration::from_secs(1),
            pre_vote: options.pre_vote,
            strict_reconfig: options.strict_reconfig,
            learners_max: options.learners_max,
            lease_checkpoint: checkpoints.is_some(),
            lease_checkpoint_interval: checkpoints.unwrap_or(defaults.lease_checkpoint_interval),
            lease_checkpoint_persist: options.persist_checkpoints,
            compat: self.compat,
            ..defaults
        };
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        BootOptions {
            initial_cluster: cluster.members,
            initial_cluster_token: TOKEN.to_owned(),
            join: cluster.existing,
            wal_segment_bytes: SEGMENT_BYTES,
            index_changes_min: 8,
            wals_max: 2,
            snapshots_max: 2,
            backend_cache_bytes: options.cache_bytes,
            quota_backend_bytes: self.quota_bytes,
            compaction_batch_limit: 50,
            // The stores are small, but should also be compacted like large ones.
            hashed_bytes_max: Some(0),
            seed: options.seed.wrapping_mul(31).wrapping_add(self.id).wrapping_add(u64::from(self.incarnation)),
            ..BootOptions::new(disk, "/data", node, self.peer_urls.clone())
        }
    }

    /// The version that the member currently reports.
    pub fn version(&self) -> Version {
        self.compat
    }

    /// Removes the limit on the member's version.
    pub fn upgrade(&mut self) {
        self.compat = OWN_VERSION;
    }
}
