//! The machines, their directories and processes, and the network between them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use config::Config;
use datadir::joining::{Offer, PeerCall, Record};
use disk::{Disk, MemDisk};
use node::{Event, LearnerQuestion, Now};
use operator::{ClientEvent, Machine, Network, Observation};
use rng::Rng;

use super::compare::Comparison;
use super::member::{Member, MemberWork};
use super::removal::Reported;
use crate::member::UNIX_MILLIS_AT_START;
use crate::schedule::Schedule;

/// The machine of the staging cluster. The operator's machines begin at 1.
pub const STAGING: Machine = 0;
pub const DATA_DIR: &str = "/data";
/// Messages get lost for this long after each action of the operator. So the losses end with the other faults.
const LOSSY_FOR: Duration = Duration::from_secs(5);

pub struct World {
    pub rng: Rng,
    pub schedule: Schedule<(Option<Pid>, Work)>,
    pub network: Network,
    pub directories: BTreeMap<Machine, Directory>,
    pub processes: BTreeMap<Machine, Process>,
    /// How the last process of a machine has ended by itself.
    pub exits: BTreeMap<Machine, Observation>,
    logs: BTreeMap<Machine, Log>,
    pub client_events: Vec<ClientEvent>,
    pub comparison: Comparison,
    /// The members that have ever started with `--force-new-cluster`.
    pub forced: BTreeSet<u64>,
    /// How often things have happened that the runner can't see.
    pub counts: BTreeMap<&'static str, u64>,
    starts: u32,
    delay_max_us: u64,
    loss_permille: u64,
    lossy_until: Duration,
}

/// The warnings of a machine's latest process: for each message, the last reason.
pub type Log = BTreeMap<&'static str, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pid {
    pub machine: Machine,
    start: u32,
}

pub enum Work {
    Resume(u64),
    Member(MemberWork),
    Answer(LearnerQuestion),
    /// A peer has said that the member was removed.
    ConfirmRemoval(Box<Reported>),
    StartAnew,
}

#[derive(Clone)]
pub struct Directory {
    pub disk: MemDisk,
    /// The file `join.json`, which the server replaces atomically and durably.
    pub record: Record,
    /// When the data of removed members was set aside in it.
    pub set_aside_at: Vec<Duration>,
    /// The file `member/settings.json`.
    pub settings: Vec<u8>,
    /// Whether the file `member/disputed-removal` exists.
    pub is_removal_disputed: bool,
}

pub struct Process {
    pub pid: Pid,
    pub config: Rc<Config>,
    /// The machine whose host name it advertises.
    pub host: Machine,
    /// While it is frozen: the work that has become due.
    pub frozen: Option<Vec<Work>>,
    /// While it waits to join.
    pub offer: Option<Offer>,
    /// When members have last called its peer URL meanwhile.
    pub calls: BTreeMap<PeerCall, Duration>,
    pub member: Option<Member>,
    pub clock: Clock,
}

#[derive(Clone, Copy)]
pub struct Clock {
    started_at: Duration,
    /// In thousandths of the true speed.
    speed: u32,
}

impl Clock {
    pub fn read(self, now: Duration) -> Now {
        let monotonic = (now - self.started_at) * self.speed / 1000;
        Now { monotonic, unix_millis: UNIX_MILLIS_AT_START + now.as_millis() as u64 }
    }

    /// A true time at which the clock has reached this value.
    pub fn true_time(self, monotonic: Duration) -> Duration {
        let since_start = monotonic.saturating_mul(1000) / self.speed;
        self.started_at + since_start + Duration::from_micros(1)
    }
}

impl Directory {
    pub fn empty(seed: u64) -> Directory {
        Directory {
            disk: MemDisk::new(seed),
            record: Record::default(),
            set_aside_at: Vec::new(),
            settings: Vec::new(),
            is_removal_disputed: false,
        }
    }

    pub fn copy(&self, seed: u64) -> Directory {
        Directory { disk: self.disk.fork(seed), ..self.clone() }
    }

    pub fn has_log(&self) -> bool {
        let log = Path::new(DATA_DIR).join("member/wal");
        self.disk.exists(&log).expect("a disk without faults")
    }
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut rng = Rng::scrambled(seed);
        World {
            delay_max_us: rng.between(500, 20_000),
            loss_permille: rng.below(60),
            rng,
            schedule: Schedule::default(),
            network: Network::default(),
            directories: BTreeMap::new(),
            processes: BTreeMap::new(),
            exits: BTreeMap::new(),
            logs: BTreeMap::new(),
            client_events: Vec::new(),
            forced: BTreeSet::new(),
            comparison: Comparison::default(),
            counts: BTreeMap::new(),
            starts: 0,
            lossy_until: Duration::ZERO,
        }
    }

    pub fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    pub fn directory(&mut self, machine: Machine) -> &mut Directory {
        self.directories.entry(machine).or_insert_with(|| Directory::empty(self.rng.next_u64()))
    }

    /// `None` if it has ended.
    pub fn process(&mut self, pid: Pid) -> Option<&mut Process> {
        self.processes.get_mut(&pid.machine).filter(|process| process.pid == pid)
    }

    pub fn member(&mut self, pid: Pid) -> Option<&mut Member> {
        self.process(pid)?.member.as_mut()
    }

    /// The processes that run a member and are not frozen.
    pub fn members(&self) -> impl Iterator<Item = (&Process, &Member)> {
        let awake = self.processes.values().filter(|process| process.frozen.is_none());
        awake.filter_map(|process| Some((process, process.member.as_ref()?)))
    }

    pub fn add_process(&mut self, machine: Machine, host: Machine, config: Rc<Config>) -> Pid {
        self.starts += 1;
        let pid = Pid { machine, start: self.starts };
        let clock = Clock { started_at: self.schedule.now(), speed: self.rng.between(980, 1020) as u32 };
        let process =
            Process { pid, config, host, frozen: None, offer: None, calls: BTreeMap::new(), member: None, clock };
        assert!(self.processes.insert(machine, process).is_none(), "m{machine} has a process already");
        self.exits.remove(&machine);
        self.logs.remove(&machine);
        pid
    }

    pub fn log(&mut self, machine: Machine) -> &mut Log {
        self.logs.entry(machine).or_default()
    }

    /// `None` means that the conflict has ended.
    pub fn report_conflict(&mut self, pid: Pid, message: &'static str, evidence: Option<String>) {
        let log = self.log(pid.machine);
        log.remove(message);
        log.extend(evidence.map(|evidence| (message, format!("{evidence}. Run `etcdctl doctor`."))));
    }

    pub fn freeze(&mut self, machine: Machine) {
        if let Some(process) = self.processes.get_mut(&machine) {
            process.frozen.get_or_insert_default();
        }
    }

    pub fn thaw(&mut self, machine: Machine) {
        let Some(process) = self.processes.get_mut(&machine) else { return };
        for work in process.frozen.take().unwrap_or_default() {
            self.schedule.after(Duration::ZERO, (Some(process.pid), work));
        }
    }

    /// The process ends by itself.
    pub fn exit(&mut self, pid: Pid, how: Observation) {
        if self.process(pid).is_some() {
            self.kill(pid.machine);
            self.exits.insert(pid.machine, how);
        }
    }

    pub fn fail(&mut self, pid: Pid, cause: String) {
        self.log(pid.machine).insert("failed", cause);
        self.exit(pid, Observation::Ended);
    }

    /// Its peers notice at once, because their connections are refused.
    pub fn kill(&mut self, machine: Machine) {
        let Some(process) = self.processes.remove(&machine) else { return };
        let directory = self.directory(machine);
        directory.disk = directory.disk.kill();
        let Some(peer) = process.member.map(|member| member.booted.member_id) else { return };
        let was_connected = |member: &Member| member.connections.leads_to(peer, process.pid);
        let peers = self.members().filter(|(_, member)| was_connected(member));
        for pid in peers.map(|(other, _)| other.pid).collect::<Vec<_>>() {
            if self.passes(machine, pid.machine) {
                let delay = self.delay();
                self.after(delay, pid, MemberWork::Event(Event::PeerProcessEnded { peer }));
            }
        }
    }

    pub fn cut_power(&mut self, machine: Machine) {
        let Some(process) = self.processes.remove(&machine) else { return };
        let directory = self.directory(machine);
        directory.disk = directory.disk.power_loss();
        drop(process);
        self.count("power failure");
    }

    pub fn after(&mut self, delay: Duration, pid: Pid, work: MemberWork) {
        self.schedule.after(delay, (Some(pid), Work::Member(work)));
    }

    pub fn passes(&self, from: Machine, to: Machine) -> bool {
        self.network.cut_off.contains(&from) == self.network.cut_off.contains(&to)
    }

    /// The machine to which the host name in a URL leads for this process.
    pub fn resolve(&self, from: &Process, url: &str) -> Machine {
        let host = host_of(url);
        if host == from.host { from.pid.machine } else { host }
    }

    pub fn begin_losses(&mut self) {
        self.lossy_until = self.schedule.now() + LOSSY_FOR;
    }

    /// Decides whether a fault hits one message.
    pub fn is_unlucky(&mut self) -> bool {
        self.schedule.now() < self.lossy_until && self.rng.permille(self.loss_permille)
    }

    pub fn delay(&mut self) -> Duration {
        Duration::from_micros(self.rng.between(100, self.delay_max_us))
    }
}

pub fn name_of(machine: Machine) -> String {
    format!("m{machine}")
}

pub fn peer_url(host: Machine) -> String {
    format!("http://m{host}:2380")
}

pub fn client_url(host: Machine) -> String {
    format!("http://m{host}:2379")
}

pub fn host_of(url: &str) -> Machine {
    let number = url.strip_prefix("http://m").and_then(|rest| rest.split(':').next()?.parse().ok());
    number.unwrap_or_else(|| panic!("no machine has the URL {url}"))
}
