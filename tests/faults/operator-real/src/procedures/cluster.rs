//! The machines of one run and their servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use client::methods;
use operator::procedures::{Exception, Launch, Layout, Step};
use operator::{Machine, Machines, Program, Signal};
use proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest};

use super::files::{Disks, Shell, Tree};
use super::{Problem, check};
use crate::BoxError;
use crate::configuration::Configuration;
use crate::connection::Connection;
use crate::network::{CLIENT_PORT, Loopback};
use crate::options::Programs;
use crate::server::Server;
use crate::tools::{poll, succeed};

/// For calls whose failure counts against nobody.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// A busy machine must not make Quorate fail.
const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// If etcd is only slow, the test loses a part of one sequence. So it gets little time. At a start, it repeats a lost
/// proposal after six seconds.
const ETCD_STEP_TIMEOUT: Duration = Duration::from_secs(12);
/// This is longer than a member waits for a donor.
const STEP_TIMEOUT: Duration = Duration::from_secs(45);

pub struct Host {
    /// Whether the advice to remove its checksums was followed since its last start by a step.
    pub was_unchecked: bool,
    pub disks: Disks,
    pub tree: Tree,
    pub backup: Tree,
    /// It is present while the member should run, also if the process has ended.
    pub server: Option<Server>,
    pub launch: Launch,
    /// The exceptions that covered the files at the last start.
    pub exceptions: BTreeSet<Exception>,
    /// The value of `--initial-cluster`.
    pub peers: Machines,
    pub is_joining: bool,
    /// The directories that were moved away. With each, whether the member still runs in it.
    pub moved: Vec<(Tree, bool)>,
}

pub struct Cluster<'a> {
    /// The server under test.
    pub program: Program,
    pub programs: &'a Programs,
    pub configuration: &'a Configuration,
    pub hosts: BTreeMap<Machine, Host>,
    pub shell: Shell,
    pub token: String,
    /// The exceptions that the operator has met since this was last emptied.
    pub exceptions_met: BTreeSet<Exception>,
    /// Whether a torn copy did not even start unchecked. Which pages survive is luck, so etcd's copy may have more keys.
    pub has_salvaged_torn_copy: bool,
    loopback: &'a Loopback,
    logs: PathBuf,
    has_frequent_snapshots: bool,
}

impl<'a> Cluster<'a> {
    /// `logs` is the prefix of the names of log files.
    pub fn new(
        program: Program,
        programs: &'a Programs,
        loopback: &'a Loopback,
        configuration: &'a Configuration,
        logs: PathBuf,
        steps: &[Step],
    ) -> Result<Cluster<'a>, BoxError> {
        let directory = logs.with_extension("files");
        fs::create_dir(&directory)?;
        succeed(Command::new("mount").args(["-t", "tmpfs", "-o", "size=2g", "tmpfs"]).arg(&directory))?;
        let peers: Machines = if steps.contains(&Step::ThreeMembers) { [1, 2, 3].into() } else { [1].into() };
        let host = |machine: &Machine| {
            let disks = Disks::new(&directory.join(format!("m{machine}")));
            let host = Host {
                was_unchecked: false,
                tree: disks.tree(layout_of(steps)),
                disks,
                backup: Tree::plain(&directory.join(format!("m{machine}-backup"))),
                server: None,
                launch: Launch::Usual,
                exceptions: BTreeSet::new(),
                peers: peers.clone(),
                is_joining: false,
                moved: Vec::new(),
            };
            (*machine, host)
        };
        Ok(Cluster {
            program,
            programs,
            configuration,
            hosts: peers.iter().map(host).collect(),
            shell: Shell { directory, log: logs.with_extension("commands.log"), variables: configuration.variables() },
            token: "first".to_owned(),
            exceptions_met: BTreeSet::new(),
            has_salvaged_torn_copy: false,
            loopback,
            logs,
            has_frequent_snapshots: steps.contains(&Step::FrequentSnapshots),
        })
    }

    pub fn found(&mut self, steps: &[Step]) -> Result<(), Problem> {
        let layout = layout_of(steps);
        let all: Machines = self.hosts.keys().copied().collect();
        // Only a disk in memory can be filled. But a real one reuses inodes, and allocates log segments for free.
        let directory = self.logs.with_extension("disks");
        fs::create_dir(&directory)?;
        let can_be_real = !steps.iter().any(|step| matches!(step, Step::Disk(..)));
        self.prepare_all(|host| Some(host.disks.mount_script(can_be_real.then_some(&directory))))?;
        // etcd creates its log by renaming a directory, so people move the log after the first start.
        if matches!(layout, Layout::LogMount | Layout::LogLink) {
            all.iter().try_for_each(|machine| self.start(*machine, Launch::Usual))?;
            self.await_service()?;
            self.halt(&all, Signal::Stop)?;
        }
        self.prepare_all(|host| host.disks.layout_script(layout))?;
        all.iter().try_for_each(|machine| self.start(*machine, Launch::Usual))?;
        self.await_service()?;
        let is_laid_out = |host: &Host| host.disks.is_second_in_use(&host.tree) == (layout != Layout::Plain);
        if !self.hosts.values().all(is_laid_out) {
            return Err(Problem::Broken(check::LAYOUT, format!("the first start has replaced {layout:?}")));
        }
        Ok(())
    }

    fn prepare_all(&self, script: impl Fn(&Host) -> Option<String>) -> Result<(), BoxError> {
        for script in self.hosts.values().filter_map(script) {
            if let Some(output) = self.shell.run(&script, &self.tools(self.program))? {
                return Err(format!("{script}: {output}").into());
            }
        }
        Ok(())
    }

    pub fn tools(&self, program: Program) -> PathBuf {
        self.programs.path(program, "")
    }

    pub fn step_timeout(&self) -> Duration {
        if self.program.is_etcd() { ETCD_STEP_TIMEOUT } else { STEP_TIMEOUT }
    }

    pub fn host(&mut self, machine: Machine) -> &mut Host {
        self.hosts.get_mut(&machine).expect("steps are limited to the cluster's machines")
    }

    /// The members that should run.
    pub fn running(&self) -> Machines {
        self.hosts.iter().filter(|(_, host)| host.server.is_some()).map(|(machine, _)| *machine).collect()
    }

    pub fn address(&self, machine: Machine) -> SocketAddr {
        self.loopback.address(machine, CLIENT_PORT)
    }

    pub fn connect(&self, machine: Machine) -> Connection {
        let timeout = if self.program.is_etcd() { CALL_TIMEOUT } else { LONG_CALL_TIMEOUT };
        self.configuration.connect(self.address(machine), timeout)
    }

    /// The flags that the server and `snapshot restore` share.
    pub fn identity(&self, machine: Machine) -> Vec<String> {
        vec![
            format!("--name=m{machine}"),
            format!("--initial-advertise-peer-urls={}", self.configuration.peer_url(machine)),
            format!("--initial-cluster-token={}", self.token),
            format!("--initial-cluster={}", self.configuration.initial_cluster(&self.hosts[&machine].peers)),
        ]
    }

    /// Replaces the process, if there is one.
    pub fn start(&mut self, machine: Machine, launch: Launch) -> Result<(), BoxError> {
        self.host(machine).server = None;
        let host = &self.hosts[&machine];
        let election_millis = if self.hosts.len() == 1 { 100 } else { 500 };
        let program = self.programs.path(if launch == Launch::Etcd { Program::Etcd37 } else { self.program }, "etcd");
        let log = self.logs.with_extension(format!("m{machine}.log"));
        let member = self.loopback.member(machine, machine, program, host.tree.data.clone().into(), log);
        let mut member = member.with(self.identity(machine)).with(host.tree.flags()).with([
            format!("--election-timeout={election_millis}"),
            format!("--heartbeat-interval={}", election_millis / 5),
            // Otherwise etcd refuses changes of the members for five seconds after each start.
            "--strict-reconfig-check=false".to_owned(),
        ]);
        member.is_joining = host.is_joining;
        let optional = [
            (launch == Launch::Forced, "--force-new-cluster"),
            (self.has_frequent_snapshots, "--snapshot-count=10"),
            (self.has_frequent_snapshots, "--snapshot-catchup-entries=5"),
        ];
        let optional = optional.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag);
        let mut member = member.with(optional);
        // There is no `--join`, since these procedures say themselves how a member finds its cluster, as they must with etcd.
        self.configuration.apply(&mut member)?;
        let mut server = Server::from(member);
        server.start()?;
        let host = self.host(machine);
        (host.server, host.launch) = (Some(server), launch);
        Ok(())
    }

    /// The first member usually leads. It stops last, so that no time is spent on handing over.
    pub fn halt(&mut self, machines: &Machines, signal: Signal) -> Result<(), BoxError> {
        for machine in machines.iter().rev() {
            let host = self.host(*machine);
            host.moved.iter_mut().for_each(|(_, runs_in_it)| *runs_in_it = false);
            if let Some(mut server) = host.server.take() {
                server.signal(signal)?;
            }
        }
        Ok(())
    }

    /// Removes the member if it is listed, adds it again, and starts it.
    pub fn rejoin(&mut self, machine: Machine) -> Result<(), Problem> {
        self.halt(&[machine].into(), Signal::Stop)?;
        self.await_service()?;
        let via = self.running().first().copied().map(|via| self.connect(via));
        let via = via.ok_or_else(|| Problem::Broken(check::SERVES, "no member runs".to_owned()))?;
        let listed = || via.members().map(|members| members.into_iter().find(|(_, member)| member.host == machine));
        // A call may take effect without an answer, so only the list counts.
        let is_removed = poll(self.step_timeout(), || match listed() {
            Some(Some((id, _))) => via.call(&methods::MEMBER_REMOVE, MemberRemoveRequest { id }).is_some(),
            list => list.is_some(),
        });
        let addition = MemberAddRequest { peer_urls: vec![self.configuration.peer_url(machine)], is_learner: false };
        let add = || via.call(&methods::MEMBER_ADD, addition.clone()).is_some();
        if !is_removed || !poll(self.step_timeout(), || listed().flatten().is_some() || add()) {
            return Err(Problem::Broken(check::SERVES, format!("m{machine} can't be removed and added")));
        }
        self.start_joining(machine, &via)
    }

    /// Starts a member that the cluster has just added.
    pub fn start_joining(&mut self, machine: Machine, via: &Connection) -> Result<(), Problem> {
        let mut peers = Machines::new();
        poll(self.step_timeout(), || {
            peers = via.members().into_iter().flatten().map(|(_, member)| member.host).collect();
            peers.contains(&machine)
        });
        // The new member may ask any other one for the list.
        for other in self.running() {
            poll(CALL_TIMEOUT, || self.connect(other).members() == via.members());
        }
        let host = self.host(machine);
        (host.peers, host.is_joining) = (peers, true);
        Ok(self.start(machine, Launch::Usual)?)
    }

    /// Ends the servers and deletes their files.
    pub fn dismantle(self) -> Result<(), BoxError> {
        drop(self.hosts);
        succeed(Command::new("umount").arg("--lazy").arg(&self.shell.directory))?;
        Ok(fs::remove_dir_all(self.logs.with_extension("disks"))?)
    }
}

fn layout_of(steps: &[Step]) -> Layout {
    let layout = |step: &Step| if let Step::Layout(layout) = step { Some(*layout) } else { None };
    steps.iter().find_map(layout).unwrap_or(Layout::Plain)
}
