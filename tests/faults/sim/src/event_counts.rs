//! Counts how often each kind of event occurs, to verify that the runs cover all of them.

use std::collections::BTreeMap;
use std::fmt;

/// Faults and other events that the runs should cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// A write or a read of a client was answered, and the answer was checked.
    Write,
    Read,
    WatchEvent,
    /// The states of two members were compared.
    StatesCompared,
    Crash,
    PowerLoss,
    DiskFailure,
    ReadFailed,
    WriteFailed,
    SyncFailed,
    DiskFull,
    /// A process stopped after a disk error, and the next one started from the page cache.
    RestartFromPageCache,
    /// Pages that were lost in a failed sync were dropped from the page cache.
    CacheEvicted,
    /// A start failed because of the disk.
    StartFailed,
    /// A client's read failed because of the disk.
    ReadRefused,
    /// A write was refused because of the quota.
    QuotaRefused,
    NoSpaceAlarm,
    CorruptAlarm,
    AlarmDisarmed,
    DowngradeEnabled,
    DowngradeCancelled,
    DowngradeEnded,
    /// A member was restarted with a lower version.
    MemberDowngraded,
    /// A member was restarted with its own version.
    MemberUpgraded,
    /// A member could not start or continue because of its version.
    VersionRefused,
    ClusterVersionUp,
    ClusterVersionDown,
    V2Write,
    /// A SYNC request that expired keys.
    V2Expiry,
    SyncV2,
    ClockJump,
    Pause,
    LeaderPaused,
    /// A write was proven lost, and proposed again.
    WriteRepeated,
    KeepAliveForwarded,
    LeaseRenewed,
    LeaseCheckpoint,
    LeaseExpired,
    /// Leases that existed during a change of leader.
    LeaseOverLeaderChange,
    SnapshotSent,
    SnapshotInstalled,
    /// The receiver of a snapshot needed entries that were only on disk.
    BacklogRead,
    LeaderTransfer,
    /// A member was refused a connection to another one.
    ConnectionRefused,
    Defragmentation,
    MemberJoined,
    /// Members found their digests equal.
    DigestsEqual,
    FileDamaged,
    /// An applier has stopped at damaged data.
    Stalled,
    /// A start failed because of a damaged database.
    StartRefused,
    /// A running member has replaced its database.
    Repaired,
    /// The new database had to catch up with entries from the member's log.
    RepairCaughtUp,
    /// The applier was stalled, and has replayed entries that the new database had.
    RepairReplayed,
    /// A repair has failed, and the member has gone on.
    RepairAbandoned,
    /// A member that could not start has replaced its database.
    RepairedOffline,
    /// A snapshot was admitted on condition that the old database is kept as a precaution.
    PrecautionAsked,
    /// A fault has changed the data of a stopped member.
    DataAltered,
    /// A member has started with a stored verdict.
    VerdictResumed,
    /// An overruled member has refused a request.
    OverruledRefused,
    /// The gate has refused a snapshot.
    SnapshotRefused,
    /// The operator has ordered the repair of a member that differs.
    RepairOrdered,
    /// Wrong data has replaced right data, of which the member has kept a copy.
    RightCopyKept,
    /// Only kept copies have the right data any more.
    LastCopyKept,
    /// The last right data is gone, in a case for which the rules promise nothing.
    LastCopyUnguarded,
}

impl EventKind {
    /// All kinds in display order.
    pub const ALL: [EventKind; 64] = [
        EventKind::Write,
        EventKind::Read,
        EventKind::WatchEvent,
        EventKind::StatesCompared,
        EventKind::Crash,
        EventKind::PowerLoss,
        EventKind::DiskFailure,
        EventKind::ReadFailed,
        EventKind::WriteFailed,
        EventKind::SyncFailed,
        EventKind::DiskFull,
        EventKind::RestartFromPageCache,
        EventKind::CacheEvicted,
        EventKind::StartFailed,
        EventKind::ReadRefused,
        EventKind::QuotaRefused,
        EventKind::NoSpaceAlarm,
        EventKind::CorruptAlarm,
        EventKind::AlarmDisarmed,
        EventKind::DowngradeEnabled,
        EventKind::DowngradeCancelled,
        EventKind::DowngradeEnded,
        EventKind::MemberDowngraded,
        EventKind::MemberUpgraded,
        EventKind::VersionRefused,
        EventKind::ClusterVersionUp,
        EventKind::ClusterVersionDown,
        EventKind::V2Write,
        EventKind::V2Expiry,
        EventKind::SyncV2,
        EventKind::ClockJump,
        EventKind::Pause,
        EventKind::LeaderPaused,
        EventKind::WriteRepeated,
        EventKind::KeepAliveForwarded,
        EventKind::LeaseRenewed,
        EventKind::LeaseCheckpoint,
        EventKind::LeaseExpired,
        EventKind::LeaseOverLeaderChange,
        EventKind::SnapshotSent,
        EventKind::SnapshotInstalled,
        EventKind::BacklogRead,
        EventKind::LeaderTransfer,
        EventKind::ConnectionRefused,
        EventKind::Defragmentation,
        EventKind::MemberJoined,
        EventKind::DigestsEqual,
        EventKind::FileDamaged,
        EventKind::Stalled,
        EventKind::StartRefused,
        EventKind::Repaired,
        EventKind::RepairCaughtUp,
        EventKind::RepairReplayed,
        EventKind::RepairAbandoned,
        EventKind::RepairedOffline,
        EventKind::PrecautionAsked,
        EventKind::DataAltered,
        EventKind::VerdictResumed,
        EventKind::OverruledRefused,
        EventKind::SnapshotRefused,
        EventKind::RepairOrdered,
        EventKind::RightCopyKept,
        EventKind::LastCopyKept,
        EventKind::LastCopyUnguarded,
    ];
}

/// The number of occurrences of each kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventCounts(BTreeMap<EventKind, u64>);

impl EventCounts {
    pub fn add(&mut self, kind: EventKind, times: u64) {
        *self.0.entry(kind).or_default() += times;
    }

    pub fn one(&mut self, kind: EventKind) {
        self.add(kind, 1);
    }

    pub fn of(&self, kind: EventKind) -> u64 {
        self.0.get(&kind).copied().unwrap_or_default()
    }

    /// The kinds that never occurred.
    pub fn missing(&self) -> Vec<EventKind> {
        EventKind::ALL.into_iter().filter(|kind| self.of(*kind) == 0).collect()
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &EventCounts) {
        for (kind, times) in &other.0 {
            self.add(*kind, *times);
        }
    }
}

impl fmt::Display for EventCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for kind in EventKind::ALL {
            let times = self.of(kind);
            writeln!(f, "  {:<24}{times:>10}", format!("{kind:?}"))?;
        }
        Ok(())
    }
}
