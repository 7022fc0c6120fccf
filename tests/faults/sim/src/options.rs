//! The options of a run. Everything except the injected bug follows from the seed.

use std::time::Duration;

use rng::Rng;
use state::Version;

/// A deliberately injected bug, to verify that the checkers find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// The log writer confirms batches before the sync.
    ReplyBeforeSync,
    /// After a power failure, the database has an older consistent index than its data.
    StaleConsistentIndex,
    /// The vote is not written to the log.
    VoteNotPersisted,
    /// Linearizable reads are served without a read index.
    ReadWithoutReadIndex,
    /// A reconnected watcher starts one revision late.
    WatchSkipsRevision,
    /// Keep-alives are answered but have no effect.
    KeepAliveIgnored,
    /// After a failed sync, the content of the page cache is considered durable.
    TrustsPageCache,
    /// An unreadable database is treated as empty.
    ReadErrorTreatedAsEmpty,
    /// The log writer ignores errors of a full disk.
    FullDiskIgnored,
    /// One member skips entries of one kind.
    SkipsEntries(EntryKind),
    /// After a pause, a leader revokes leases before its leadership is confirmed.
    RevokesAfterPause,
    /// A member takes every snapshot without asking the gate.
    SnapshotGateOff,
    /// A verdict is not written to the disk.
    VerdictNotStored,
    /// A write is proposed again after a timeout, without a proof of its loss.
    RepeatsAfterTimeout,
}

/// A kind of entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    Alarm,
    Downgrade,
    SyncV2,
    LeaseCheckpoint,
}

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    pub seed: u64,
    /// The initial number of members.
    pub members: usize,
    /// The duration of the fault phase.
    pub faults_for: Duration,
    /// If set, the fault phase lasts for this number of events instead.
    pub steps: Option<u64>,
    pub clients: usize,
    pub watchers: usize,
    pub snapshot_count: u64,
    pub catch_up_entries: u64,
    /// The time that a snapshot takes beyond the network's delays.
    pub transfer_time: Duration,
    /// The free space that a purge of the log sees.
    pub free_bytes: u64,
    /// Lost messages per thousand during the fault phase.
    pub loss_permille: u64,
    pub duplicate_permille: u64,
    /// The longest delay of a message.
    pub delay_max: Duration,
    /// The greatest deviation of a member's clock speed, in thousandths.
    pub drift_permille: u64,
    /// The longest time between two faults.
    pub fault_gap_max: Duration,
    /// How often per thousand a member crashes right after a vote, with an immediate restart.
    pub crash_on_vote_permille: u64,
    pub pre_vote: bool,
    /// The longest time between two tasks of the operator; `None` = no operator.
    pub operator_gap_max: Option<Duration>,
    pub strict_reconfig: bool,
    pub learners_max: usize,
    /// Whether disks have faults other than power failures.
    pub disk_faults: bool,
    /// Whether faults change the speed of disks.
    pub slow_disks: bool,
    /// The interval of lease checkpoints; `None` = disabled.
    pub lease_checkpoints: Option<Duration>,
    /// Whether checkpoints are stored on disk also below cluster version 3.6.
    pub persist_checkpoints: bool,
    /// The release that members report, and whether a restart upgrades them.
    pub compat: Version,
    pub upgrades: bool,
    /// The greatest quota of a member's database. Each member has its own, smaller one.
    pub quota_bytes_max: Option<u64>,
    /// The page cache of a member in bytes.
    pub cache_bytes: usize,
    /// Whether the operator raises CORRUPT alarms.
    pub corrupt_alarms: bool,
    /// Whether the operator downgrades the cluster, and sometimes cancels that.
    pub downgrades: bool,
    /// Whether clients also use the v2 API, below cluster version 3.6.
    pub v2_keys: bool,
    /// Whether wall clocks jump.
    pub clock_jumps: bool,
    /// Whether members immediately notice the end of a peer's process. Some partitions cause the same symptom.
    pub refused_connections: bool,
    /// Whether the buffers of a paused member hold all messages until it goes on.
    pub pauses_lose_nothing: bool,
    /// Whether messages between two members arrive in order, as on a connection that never breaks.
    pub links_keep_order: bool,
    /// Whether members keep a continuous archive.
    pub archive: bool,
    /// Whether its store also loses, hides and misplaces objects.
    pub tampers: bool,
    /// On how many machines files get damaged.
    pub damaged_hosts: usize,
    /// Whether the new database of each repair loses its newest meta page just before it is installed.
    pub loses_staged_commits: bool,
    /// Faults alter the data of members while fewer than this many have wrong data.
    pub differing_hosts: usize,
    pub injected_bug: Option<InjectedBug>,
}

/// The version of members without a limit.
pub const OWN_VERSION: Version = Version { major: 3, minor: 7, patch: 1 };

impl Options {
    /// The options for a seed.
    pub fn of_seed(seed: u64) -> Self {
        let mut rng = Rng::scrambled(seed);
        let quiet = rng.permille(100);
        let has_operator = rng.permille(750);
        let mut more = Rng::scrambled(!seed);
        let downgrades = has_operator && more.permille(300);
        let caps = [OWN_VERSION, OWN_VERSION, OWN_VERSION, Version::V3_6, Version::V3_5, Version::V3_4];
        Self {
            seed,
            members: [1, 3, 3, 3, 5, 2, 4, 3, 5, 1, 3, 7][rng.below_usize(12)],
            // a downgrade needs several rounds of version checks
            faults_for: Duration::from_secs(rng.between(8, 20) + if downgrades { 15 } else { 0 }),
            steps: None,
            clients: rng.between(2, 6) as usize,
            watchers: rng.between(1, 5) as usize,
            snapshot_count: rng.between(20, 200),
            catch_up_entries: rng.between(5, 60),
            transfer_time: Duration::from_millis(seed % 3 * 400),
            free_bytes: if seed % 7 == 1 { 0 } else { u64::MAX },
            loss_permille: if quiet { 0 } else { rng.below(60) },
            duplicate_permille: if quiet { 0 } else { rng.below(60) },
            delay_max: Duration::from_millis(rng.between(2, 80)),
            drift_permille: rng.below(80),
            fault_gap_max: Duration::from_millis(rng.between(300, 2500)),
            crash_on_vote_permille: 20,
            pre_vote: rng.permille(700),
            operator_gap_max: has_operator.then(|| Duration::from_millis(rng.between(200, 1500))),
            strict_reconfig: rng.permille(400),
            learners_max: rng.between(1, 2) as usize,
            disk_faults: rng.permille(500),
            slow_disks: seed % 6 == 5,
            lease_checkpoints: rng.permille(400).then(|| Duration::from_secs(rng.between(1, 3))),
            persist_checkpoints: rng.permille(500),
            compat: caps[rng.below_usize(caps.len())],
            upgrades: rng.permille(500),
            quota_bytes_max: more.permille(350).then(|| more.between(80 << 10, 400 << 10)),
            cache_bytes: [256 << 10, 24 << 10, 8 << 10][more.below_usize(3)],
            corrupt_alarms: more.permille(400),
            downgrades,
            v2_keys: more.permille(600),
            clock_jumps: more.permille(500),
            refused_connections: more.permille(700),
            pauses_lose_nothing: false,
            links_keep_order: false,
            archive: false,
            tampers: false,
            damaged_hosts: 0,
            loses_staged_commits: false,
            differing_hosts: 0,
            injected_bug: None,
        }
    }

    /// The same with an archive, and with more time for its faults.
    pub fn with_archive(self) -> Self {
        Self { archive: true, faults_for: self.faults_for + Duration::from_secs(10), ..self }
    }

    /// Below 3.6, only that file and the log before it have the tree of the v2 API.
    pub fn damages_snapshot_files(&self) -> bool {
        self.damaged_hosts > 0 && self.compat >= state::Version::V3_6 && !self.downgrades
    }

    /// The same with damaged files on one, two or all machines. Failing disks would lose checksums at the same time.
    pub fn with_damage(self) -> Self {
        let damaged_hosts = [1, 1, 2, usize::MAX][self.seed as usize % 4];
        let cache_bytes = if self.seed.is_multiple_of(3) { self.cache_bytes } else { 4 << 10 };
        Self {
            damaged_hosts,
            cache_bytes,
            members: self.members.max(3),
            disk_faults: false,
            quota_bytes_max: None,
            ..self
        }
    }

    /// The same with other data on one or two members, and with many snapshots. Some runs have damaged files too.
    pub fn with_differences(self) -> Self {
        Self {
            differing_hosts: if self.seed.is_multiple_of(3) { 1 } else { 2 },
            damaged_hosts: usize::from(self.seed.is_multiple_of(5)),
            members: self.members.clamp(3, 5),
            faults_for: Duration::from_secs(25),
            fault_gap_max: self.fault_gap_max.max(Duration::from_secs(2)),
            snapshot_count: 20,
            catch_up_entries: 5,
            disk_faults: false,
            quota_bytes_max: None,
            corrupt_alarms: false,
            ..self
        }
    }

    /// A long run with a given number of events.
    pub fn soak(seed: u64, steps: u64) -> Self {
        Self {
            steps: Some(steps),
            members: 5,
            fault_gap_max: Duration::from_secs(4),
            operator_gap_max: Some(Duration::from_secs(1)),
            strict_reconfig: false,
            disk_faults: true,
            downgrades: true,
            upgrades: true,
            v2_keys: true,
            corrupt_alarms: true,
            clock_jumps: true,
            ..Self::of_seed(seed)
        }
    }

    /// A run without random events.
    pub fn scripted(seed: u64, members: usize) -> Self {
        Self {
            seed,
            members,
            faults_for: Duration::ZERO,
            steps: None,
            clients: 0,
            watchers: 0,
            snapshot_count: 100,
            catch_up_entries: 10,
            transfer_time: Duration::ZERO,
            free_bytes: u64::MAX,
            loss_permille: 0,
            duplicate_permille: 0,
            delay_max: Duration::from_millis(5),
            drift_permille: 0,
            fault_gap_max: Duration::ZERO,
            crash_on_vote_permille: 0,
            pre_vote: true,
            operator_gap_max: None,
            strict_reconfig: false,
            learners_max: 1,
            disk_faults: false,
            slow_disks: false,
            lease_checkpoints: None,
            persist_checkpoints: false,
            compat: OWN_VERSION,
            upgrades: false,
            quota_bytes_max: None,
            cache_bytes: 256 << 10,
            corrupt_alarms: false,
            downgrades: false,
            v2_keys: false,
            clock_jumps: false,
            refused_connections: false,
            pauses_lose_nothing: false,
            links_keep_order: false,
            archive: false,
            tampers: false,
            damaged_hosts: 0,
            loses_staged_commits: false,
            differing_hosts: 0,
            injected_bug: None,
        }
    }
}
