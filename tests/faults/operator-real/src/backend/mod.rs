//! The machines of one run, as processes in its namespaces.
//!
//! The trait has no errors, because faults of the servers are observations. If the test's own means fail, such as a
//! mount or a copy, the run panics.

mod commands;
mod disks;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use operator::{
    Advice, Backend, ClientEvent, Command, DiskChange, Machine, Machines, Network, Observation, Outcome, Program,
    Service, Setup, Signal, StartMode,
};
use testkit::cluster::{AsMember, Member};

use crate::clients::{self, Clients};
use crate::configuration::Configuration;
use crate::connection::Connection;
use crate::network::{CLIENT_PORT, CLUSTER_NAME, Loopback};
use crate::options::{Options, Programs};
use crate::overload::Overload;
use crate::server::Server;
use crate::tools::succeed;
use crate::{BoxError, flags};

/// The event that a cluster of etcd has got its users.
pub const AUTH_ENABLED: &str = "authentication enabled at etcd";
/// A member that takes longer to answer counts as waiting.
const LOOK_TIMEOUT: Duration = Duration::from_millis(1500);
/// For reads whose failure would count against the member.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The clients pause for this long at each look, which begins when the writes on their way have been applied.
const QUIET: Duration = Duration::from_millis(200);
const WRITE_DURATION: Duration = Duration::from_millis(40);

pub struct Processes {
    programs: Programs,
    logs: PathBuf,
    /// A file system in memory with a limited size, for everything but the logs. It ends with the namespaces.
    files: PathBuf,
    began: Instant,
    overload: Overload,
    loopback: Loopback,
    clients: Clients,
    servers: BTreeMap<Machine, Server>,
    /// It is dropped after the servers, which use its files.
    configuration: Configuration,
    /// The flag for the archive, if the operator has moved that.
    archive_flag: Option<String>,
    /// Whether the test has done so for the first cluster.
    has_enabled_auth: bool,
    /// The members of etcd that have founded the first cluster.
    bootstrapped: Machines,
    /// Members of Quorate must keep to the version of etcd 3.5 once that has run.
    has_etcd_35: bool,
    /// The last number that has made a token or a key unique.
    serial: u64,
}

impl Processes {
    pub fn new(options: &Options, folder: &Path) -> Result<Processes, BoxError> {
        let files = folder.join("files");
        fs::create_dir(&files)?;
        succeed(std::process::Command::new("mount").args(["-t", "tmpfs", "-o", "size=3g", "tmpfs"]).arg(&files))?;
        let loopback = Loopback::new(&files)?;
        let configuration = Configuration::new(options, &files)?;
        let began = Instant::now();
        Ok(Processes {
            programs: options.programs.clone(),
            logs: folder.to_owned(),
            files,
            began,
            overload: Overload::new()?,
            loopback,
            clients: Clients::start(began, configuration.connectors()),
            servers: BTreeMap::new(),
            configuration,
            archive_flag: None,
            has_enabled_auth: false,
            bootstrapped: Machines::new(),
            has_etcd_35: false,
            serial: 0,
        })
    }

    pub fn has_enabled_auth(&self) -> bool {
        self.has_enabled_auth
    }

    fn data_dir(&self, machine: Machine) -> PathBuf {
        self.files.join(format!("m{machine}"))
    }

    fn connect(&self, machine: Machine, timeout: Duration) -> Connection {
        self.configuration.connect(self.loopback.address(machine, CLIENT_PORT), timeout)
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// A member without the flags that say how it finds its cluster.
    fn new_member(&self, machine: Machine, host: Machine, program: Program) -> Member {
        let log = self.logs.join(format!("machine-{machine}.log"));
        self.loopback.member(machine, host, self.programs.path(program, "etcd"), self.data_dir(machine), log)
    }

    fn member_with(&self, machine: Machine, setup: &Setup) -> Result<Member, BoxError> {
        let mut member = self.new_member(machine, setup.host, setup.program);
        let is_etcd = setup.program.is_etcd();
        match setup.mode {
            StartMode::ForceNewCluster => member.flags.push("--force-new-cluster".to_owned()),
            StartMode::Join { cluster_size } if !is_etcd => {
                member.flags.push(format!("--join={}", self.configuration.url(CLUSTER_NAME, CLIENT_PORT)));
                member.flags.push(format!("--cluster-size={cluster_size}"));
            }
            // A restart needs it too, since etcd may have been killed before it had written anything.
            StartMode::Join { .. } | StartMode::Bootstrap(_) => {
                member.initial_cluster = Some(self.configuration.initial_cluster(&self.bootstrapped));
            }
        }
        if !is_etcd {
            member.flags.extend(flags::autopilot());
            member.flags.extend(self.has_etcd_35.then(|| "--compat-version=3.5".to_owned()));
            member.flags.extend(self.archive_flag.clone());
        }
        self.configuration.apply(&mut member)?;
        // With all arguments as flags, the check for contradictions sees the whole command line.
        member.flags = member.arguments();
        flags::append(&mut member.flags, &setup.flags);
        Ok(member)
    }

    /// etcd has no flag for this. So the test does it at the first founder that is ready, until it has succeeded once.
    fn enable_auth_at_etcd(&mut self, observations: &BTreeMap<Machine, Observation>) -> Result<(), BoxError> {
        let is_ready = |machine: &&Machine| matches!(observations.get(*machine), Some(Observation::Member(state)) if state.is_ready);
        if !self.has_enabled_auth
            && let Some(founder) = self.bootstrapped.iter().find(is_ready)
            && let Some(password) = self.configuration.root_password()?
        {
            self.has_enabled_auth = self.connect(*founder, LOOK_TIMEOUT).enable_auth(&password);
        }
        Ok(())
    }
}

fn look_at(server: &mut Server, connection: &Connection) -> Result<Observation, BoxError> {
    let state = if server.member().is_paused() { None } else { connection.state() };
    if state.as_ref().is_some_and(|state| state.is_ready) {
        server.note_ready()?;
    }
    Ok(server.end()?.or(state.map(Observation::Member)).unwrap_or(Observation::Waiting))
}

impl Backend for Processes {
    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn overloaded_for(&self) -> Duration {
        self.overload.total()
    }

    fn wait(&mut self, duration: Duration) {
        std::thread::sleep(duration);
    }

    fn start(&mut self, machine: Machine, setup: &Setup) {
        if let StartMode::Bootstrap(machines) = &setup.mode {
            self.bootstrapped = machines.clone();
        }
        self.has_etcd_35 |= setup.program == Program::Etcd35;
        self.loopback.set_host(machine, setup.host).expect("the hosts files are written");
        let mut server = Server::from(self.member_with(machine, setup).expect("the settings can be read"));
        server.start().expect("the server starts");
        self.servers.insert(machine, server);
        self.clients.add(machine, self.loopback.address(machine, CLIENT_PORT));
    }

    fn signal(&mut self, machine: Machine, signal: Signal) {
        self.servers.get_mut(&machine).expect("the server was started").signal(signal).expect("the signal is sent");
        if matches!(signal, Signal::Stop | Signal::Kill) {
            self.servers.remove(&machine);
            self.clients.remove(machine);
        }
    }

    fn change_disk(&mut self, change: &DiskChange) {
        self.change_directories(change).expect("the directories are changed");
    }

    fn set_network(&mut self, network: &Network) {
        self.loopback.set(network).expect("the network is changed");
    }

    fn move_archive(&mut self) {
        let name = self.next_serial().to_string();
        self.archive_flag = self.configuration.archive_flag(&name).expect("the directory is created");
    }

    fn command(&mut self, via: Machine, command: &Command) -> Outcome {
        let has_succeeded = self.run_command(via, command).expect("the command runs");
        if has_succeeded { Outcome::Done } else { Outcome::Unknown }
    }

    fn observe(&mut self) -> BTreeMap<Machine, Observation> {
        self.overload.sample().expect("the load can be read");
        self.clients.hold_back(QUIET);
        std::thread::sleep(WRITE_DURATION);
        let connections = Vec::from_iter(self.servers.keys().map(|machine| self.connect(*machine, LOOK_TIMEOUT)));
        let observations = std::thread::scope(|scope| {
            let mut looks = Vec::new();
            for ((machine, server), connection) in self.servers.iter_mut().zip(connections) {
                looks.push((*machine, scope.spawn(move || look_at(server, &connection).expect("the log can be read"))));
            }
            looks.into_iter().map(|(machine, look)| (machine, look.join().expect("no look panics"))).collect()
        });
        self.enable_auth_at_etcd(&observations).expect("the password can be read");
        observations
    }

    fn take_client_events(&mut self) -> Vec<ClientEvent> {
        self.clients.take_events()
    }

    fn read_keys(&mut self, via: Machine) -> Option<BTreeSet<u64>> {
        clients::read_keys(&self.connect(via, READ_TIMEOUT))
    }

    fn messages(&mut self, machine: Machine) -> String {
        let connection = self.connect(machine, LOOK_TIMEOUT);
        let mut messages = Vec::from_iter(connection.readiness());
        if connection.state().is_some() {
            messages.push(self.autopilot_status(machine).expect("etcdctl runs"));
        }
        messages.extend(self.servers[&machine].warnings().expect("the log can be read"));
        messages.join("\n")
    }

    fn doctor(&mut self, endpoints: &Machines) -> Option<Advice> {
        Some(self.run_doctor(endpoints).expect("etcdctl runs"))
    }

    fn follow(&mut self, command: &str) -> Outcome {
        if self.run_in_shell(command).expect("the shell runs") { Outcome::Done } else { Outcome::Unknown }
    }

    fn service(&self, machine: Machine) -> Service {
        self.clients.service(machine)
    }
}
