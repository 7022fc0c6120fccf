//! What the test needs of a set of machines, simulated or real.
//!
//! A backend only acts and reports. The runner decides when, and the checks decide what is right. Time passes only
//! inside the calls of a backend.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::action::{Command, DiskChange, Flags, Loss, Machine, Machines, Program, Signal};

/// `--autopilot-dead-after` of all members.
pub const DEAD_AFTER: Duration = Duration::from_secs(6);
/// `--autopilot-stable-after` of all members.
pub const STABLE_AFTER: Duration = Duration::from_secs(1);
/// The time to live of the lease holder's leases.
pub const LEASE_TTL: Duration = Duration::from_secs(15);

pub trait Backend {
    /// The time since the run began.
    fn now(&self) -> Duration;

    /// For how much of that time the computer was too busy to let servers work. No deadline for a recovery counts it.
    fn overloaded_for(&self) -> Duration {
        Duration::ZERO
    }

    /// Lets time pass. Meanwhile a writer puts new keys through all running members, and a lease holder keeps one
    /// lease alive in each cluster. No partition affects these two clients.
    fn wait(&mut self, duration: Duration);

    /// Starts the server of a machine on which none runs, and does not wait for it.
    fn start(&mut self, machine: Machine, setup: &Setup);

    /// Signals a server that was started. It may have ended by itself since. A frozen one gets only `Kill` or `Thaw`.
    fn signal(&mut self, machine: Machine, signal: Signal);

    /// No server runs on the machines of the change. A restored member is named after its machine.
    fn change_disk(&mut self, change: &DiskChange);

    fn set_network(&mut self, network: &Network);

    /// Servers that start from now on get a new, empty archive. This belongs to [`crate::Abilities::has_archive`].
    fn move_archive(&mut self) {}

    /// Runs a command against the member on `via`, and returns when it has ended or timed out.
    fn command(&mut self, via: Machine, command: &Command) -> Outcome;

    /// Looks at each machine whose server was started, and was not stopped or killed since.
    fn observe(&mut self) -> BTreeMap<Machine, Observation>;

    /// What the writer and the lease holder were told since the last call, in order.
    fn take_client_events(&mut self) -> Vec<ClientEvent>;

    /// The numbers of the writer's keys, by a linearizable read at this member. `None` if the read fails.
    fn read_keys(&mut self, via: Machine) -> Option<BTreeSet<u64>>;

    /// What this machine tells the operator now: its `/readyz`, `autopilot status`, and the warnings and errors in
    /// the log of its latest process, also if that has ended.
    fn messages(&mut self, machine: Machine) -> String;

    /// Runs `etcdctl doctor` with these endpoints. This and the next two methods belong to
    /// [`crate::Abilities::has_doctor`].
    fn doctor(&mut self, _endpoints: &Machines) -> Option<Advice> {
        None
    }

    /// Runs a command of [`Advice`] in a shell.
    fn follow(&mut self, _command: &str) -> Outcome {
        Outcome::Unknown
    }

    /// How the writer has fared at the running server of this machine.
    fn service(&self, _machine: Machine) -> Service {
        Service::default()
    }
}

/// What `etcdctl doctor` has said.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Advice {
    /// Whether it has made its diagnosis and reports nothing, or only faults that have ended.
    pub says_fine: bool,
    pub titles: Vec<String>,
    pub commands: Vec<String>,
}

/// A turn of the writer is a write and a linearizable read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Service {
    /// When the last turn began that has succeeded.
    pub served_at: Option<Duration>,
    /// When the first turn after that has failed.
    pub failing_since: Option<Duration>,
    /// When the last turn began that has ended, with or without success.
    pub tried_at: Duration,
}

/// The command line of a server. All of Quorate also have `--autopilot`, [`DEAD_AFTER`] and [`STABLE_AFTER`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    pub program: Program,
    /// The server is named `mN` after this machine, and advertises URLs with that machine's host name. On a twin
    /// this is another machine. The twin resolves the host name to itself, and all others to the original.
    pub host: Machine,
    pub mode: StartMode,
    /// Only values that the backend has offered in [`crate::Abilities`]. It leaves out those that contradict others.
    pub flags: Flags,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// `--join` with the name that leads to [`Network::listed`]. etcd just restarts from its data.
    Join {
        cluster_size: usize,
    },
    /// `--initial-cluster` with these machines.
    Bootstrap(Machines),
    ForceNewCluster,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// The machines to which the name in `--join` leads.
    pub listed: Machines,
    /// The machines with an IPv6 address. The others have an IPv4 address, and all can reach both kinds.
    pub ipv6: Machines,
    /// Packets between these machines and the others are lost.
    pub cut_off: Machines,
    pub loss: Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// The command has failed or timed out. It may have taken effect, or may do so later.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The process runs, but not as a member that answers: it starts, waits to join, or is frozen or slow.
    Waiting,
    Member(MemberState),
    /// The process has ended by itself with a message, or because its member was removed.
    Ended,
    /// The process has ended with this panic, or by a signal that the operator did not send.
    Crashed(String),
}

/// What a member says of itself, without asking others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberState {
    pub cluster: u64,
    pub id: u64,
    /// Whether `/readyz` succeeds. It need not for a learner.
    pub is_ready: bool,
    pub applied_index: u64,
    /// Whether the applied index stayed the same while the fields below were read.
    pub is_consistent: bool,
    pub members: BTreeMap<u64, Member>,
    pub revision: i64,
    /// The revision of the last compaction, and a hash of the keys that is comparable if that revision is equal.
    pub hash: Option<(i64, u64)>,
    /// The value of the key `/quorate/cluster/size`.
    pub size: Option<usize>,
    /// Whether the key `/quorate/cluster/paused` says so.
    pub is_paused: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The machine whose host name is in the peer URL.
    pub host: Machine,
    pub is_learner: bool,
}

/// A response to the writer or the lease holder. `cluster` is the ID in its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientEvent {
    /// A put was acknowledged. No key is put twice in a run.
    Written { cluster: u64, key: u64, revision: i64, sent_at: Duration },
    /// A lease was granted or renewed for [`LEASE_TTL`].
    Renewed { cluster: u64, lease: i64, sent_at: Duration },
    /// A renewal was answered with "not found". The holder then takes a new lease.
    Expired { cluster: u64, lease: i64, answered_at: Duration },
    /// The cluster once had the instance of a service that runs, and that all members can reach.
    LookedUp { cluster: u64, is_registered: bool },
}

impl MemberState {
    pub fn voters(&self) -> BTreeSet<u64> {
        self.members.iter().filter(|(_, member)| !member.is_learner).map(|(id, _)| *id).collect()
    }

    /// Such as `[m1 m2 (m4)]`, with the learners in parentheses.
    pub fn member_names(&self) -> String {
        let mut members: Vec<&Member> = self.members.values().collect();
        members.sort_by_key(|member| member.host);
        let name = |member: &Member| {
            if member.is_learner { format!("(m{})", member.host) } else { format!("m{}", member.host) }
        };
        format!("[{}]", members.into_iter().map(name).collect::<Vec<_>>().join(" "))
    }
}
