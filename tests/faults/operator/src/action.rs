//! What the operator does, one small step at a time.
//!
//! Every action is possible in every state: one that makes no sense has no effect. So any part of a list of actions
//! is a list that can run, which the shrinker relies on.

use std::collections::{BTreeMap, BTreeSet};

/// A machine, from 1 to [`MACHINES_MAX`]. It has one address, one data directory and at most one server process.
pub type Machine = u8;
pub type Machines = BTreeSet<Machine>;
/// Values by the names of flags, without the dashes.
pub type Flags = BTreeMap<String, String>;

pub const MACHINES_MAX: Machine = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Starts the server with `--join`, unless it runs. A service manager starts it again if it ends by itself.
    Start(Machine),
    /// Installs a program on these machines and starts it, etcd with `--initial-cluster`. It has no effect after the
    /// first start.
    Bootstrap(Program, Machines),
    /// Restarts the server with `--force-new-cluster`, and then with its usual flags.
    Force(Machine),
    Signal(Signal, Machine),
    /// Replaces the additional flags of a machine, from its next start on.
    Flags(Machine, Flags),
    /// Sets `--cluster-size` for all machines, from their next start on.
    ClusterSize(usize),
    /// Gives all machines a new, empty archive, from their next start on.
    MoveArchive,
    /// Installs the current release, from the next start on.
    Upgrade(Machine),
    /// Installs the last release again, from the next start on.
    Downgrade(Machine),
    /// Gives the first machine the host name of the second, from its next start on.
    Rename(Machine, Machine),
    /// Kills the servers whose directories it touches, and changes the directories. A machine that loses its own
    /// directory gets the current release.
    Disk(DiskChange),
    /// Lets the name in `--join` lead to these machines.
    Dns(Machines),
    /// Gives these machines IPv6 addresses in place of IPv4 addresses. It has no effect after the first start.
    Ipv6(Machines),
    /// Drops all packets between these machines and the others. An empty set ends the partition.
    Partition(Machines),
    /// Like a partition, and ended like one, but it drops only some packets.
    Impair(Loss, Machines),
    /// Runs `etcdctl doctor`, and then each command that it prints.
    FollowDoctor,
    /// Sends a command to a ready member to which the name in `--join` leads, if there is one.
    Command(Command),
    /// Lets this many milliseconds pass.
    Wait(u64),
    /// Waits until nothing has changed for a moment and a member is ready, or for a limited time.
    Settle,
}

/// Which packets between some machines and the others are dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Loss {
    #[default]
    All,
    /// Those of connections that the others open.
    Inbound,
    /// Those of connections that these machines open.
    Outbound,
    /// Those of more than 1400 bytes.
    Large,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// `SIGTERM`. The backend returns when the process has ended.
    Stop,
    /// `SIGKILL`. What the process has written survives, synced or not.
    Kill,
    /// `SIGSTOP`.
    Freeze,
    /// `SIGCONT`.
    Thaw,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskChange {
    Wipe(Machine),
    /// Damages a file other than the log; the number decides which and how. The runner passes it on only while another
    /// member can repair it.
    Damage(Machine, u64),
    /// Replaces the directory of `to` by a copy of that of `from`.
    Clone {
        from: Machine,
        to: Machine,
    },
    Swap(Machine, Machine),
    /// Keeps a copy of the directory, in place of an earlier one.
    Backup(Machine),
    /// Replaces the directory by the copy of its last `Backup`. The runner passes it on only if there is one.
    RollBack(Machine),
    /// Replaces the directories by `etcdutl snapshot restore`, as a new cluster of these machines with a new ID.
    Restore(Source, Machines),
}

/// The origin of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The last [`Command::SaveSnapshot`] that succeeded. The runner passes it on only if there is one.
    Saved,
    /// The staging cluster: one member with the size 1, another token and a paused autopilot, at other addresses.
    Staging,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// `etcdctl autopilot set-size`.
    SetSize(usize),
    /// `etcdctl autopilot pause`.
    Pause,
    /// `etcdctl autopilot resume`.
    Resume,
    /// `etcdctl member remove` for the member with this machine's name.
    Remove(Machine),
    /// `etcdctl snapshot save`.
    SaveSnapshot,
    /// `etcdctl del --prefix ''`.
    DeleteAll,
    /// Copies all keys of the staging cluster, whose autopilot is paused only if `is_paused`.
    CopyKeys { tool: Tool, is_paused: bool },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    /// Our `etcdctl make-mirror`.
    Mirror,
    /// etcd's `etcdctl make-mirror`, which puts every key as it is.
    EtcdMirror,
    /// `etcdctl export` and `etcdctl import`.
    Import,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Program {
    /// The Quorate under test.
    #[default]
    Current,
    /// The last release of Quorate.
    Previous,
    Etcd35,
    Etcd37,
}

impl Program {
    pub fn is_etcd(self) -> bool {
        matches!(self, Program::Etcd35 | Program::Etcd37)
    }
}

impl DiskChange {
    /// The machines whose servers must not run meanwhile.
    pub fn machines(&self) -> Machines {
        match self {
            DiskChange::Wipe(machine)
            | DiskChange::Damage(machine, _)
            | DiskChange::Backup(machine)
            | DiskChange::RollBack(machine) => [*machine].into(),
            DiskChange::Clone { from: first, to: second } | DiskChange::Swap(first, second) => [*first, *second].into(),
            DiskChange::Restore(_, machines) => machines.clone(),
        }
    }
}
