//! The steps of which procedures consist.
//!
//! Every list of steps is valid, so that any part of a list can be left out. A step that replaces files stops their
//! member first, and a step ignores machines that the cluster doesn't have.

use crate::action::{Machine, Machines};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The cluster is founded with three members instead of one. The position of this step doesn't matter.
    ThreeMembers,
    /// The position of this step doesn't matter.
    Layout(Layout),
    /// Members save a snapshot every few entries, and keep few entries for others. The position doesn't matter.
    FrequentSnapshots,

    /// Writes this many keys, and at least one through each member that should run. These members must then agree.
    Write(u8),
    /// Gives each member one write, which may fail.
    TryWrite,
    /// Waits until the database files of the running members have all writes.
    Flush,
    /// The operator does nothing for this many milliseconds.
    Wait(u16),

    Start(Machines, Launch),
    Stop(Machines),
    Kill(Machines),
    /// Removes the member from the cluster if it is listed, adds it again, and starts it on whatever files it has.
    Rejoin(Machine),

    /// Copies parts in this order into the backup directory of each machine. The members may run.
    Copy(Machines, Vec<Part>),
    PutBack(Machines, Vec<Part>, Manner),
    Delete(Machines, Vec<Part>, Manner),
    /// Copies the database of the first machine, which may run, to the second.
    Borrow(Machine, Machine, Manner),
    /// Fills the database with zeros, as a power failure can.
    Zero(Machine),
    /// Changes one bit in an obsolete value of the database.
    Flip(Machine),

    Save(Machine, Tools),
    Restore(Machines, Restore),
    Defragment(Machines, Tools),
    /// Runs the tools that only read on the saved snapshot. They must leave the files beside it alone.
    Inspect(Tools),

    /// Renames the data directory. The members may run.
    MoveAway(Machines),
    /// Undoes the last `MoveAway`, and deletes the directory that a start has made since.
    MoveBack(Machines),
    /// Renames the data directory, and changes `--data-dir`.
    Relocate(Machines),
    Disk(Machines, Disk),
}

/// Which directory is on a second file system, and how it is attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    Plain,
    MemberMount,
    MemberLink,
    SnapMount,
    SnapLink,
    LogMount,
    LogLink,
    WalDirFlag,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Launch {
    Usual,
    /// Starts etcd, also in the run of Quorate.
    Etcd,
    /// With `--force-new-cluster`.
    Forced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The data directory and the log.
    All,
    /// The directory `member` and the log.
    Member,
    Snap,
    Log,
    /// Everything that is neither `member/snap` nor the log.
    Rest,
    Db,
    /// The database after its two meta pages. A slow copy reads these pages later than the first two.
    Pages,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// `rm -rf DIR` comes first, which also removes a symbolic link.
    Replace,
    /// `rm -rf DIR/*` comes first.
    Refill,
    /// Nothing is deleted, so files keep their inodes, and newer files stay.
    Overwrite,
}

/// Whose `etcdctl` and `etcdutl` the run of Quorate uses. The run of etcd always uses etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tools {
    Ours,
    Etcd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restore {
    pub source: Source,
    pub identity: Identity,
    pub placement: Placement,
    pub tools: Tools,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Saved,
    /// The database in the backup directory of the first machine.
    Copied,
    /// The database in the data directory of the first machine.
    InPlace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity {
    SameToken,
    NewToken,
    /// A new token, and a higher revision.
    Bumped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// The tool writes to the member's own directories.
    Direct,
    /// The tool writes elsewhere, and `snap` and `wal` are copied from there.
    Copied(Manner),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    Full,
    /// There is room for a few small databases, but not for another log segment.
    Tight,
    ReadOnly,
    Sound,
}

impl Part {
    /// Whether `inner` is this part or lies within it.
    pub fn covers(self, inner: Part) -> bool {
        self == inner || matches!((self, inner), (Part::All | Part::Member, _) | (Part::Snap, Part::Db))
    }
}
