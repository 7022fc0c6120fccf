//! The machines of one run, their faults, and the commands that reach them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use operator::can_stop::{LinkFault, Step};
use operator::{Machine, Machines, Observation, Program, Signal};
use testkit::cluster::AsMember;
use testkit::faults::SlowDisk;

use crate::BoxError;
use crate::configuration::Configuration;
use crate::network::{Direction, Loopback};
use crate::options::{Options, Programs};
use crate::server::Server;
use crate::tools::{poll, succeed, wait_for};

/// Longer than any run.
const HANG: Duration = Duration::from_hours(1);
/// `doctor` warns below 256 MiB of free space.
const DISK_BYTES: u64 = 1 << 30;
/// Longer than any `--wait` of the test.
const COMMAND_MAX: Duration = Duration::from_secs(200);

pub struct Cluster<'a> {
    programs: &'a Programs,
    folder: PathBuf,
    loopback: Loopback,
    pub machines: Machines,
    /// Root's password, if the commands log in with it. Otherwise they have only its certificate.
    password: Option<String>,
    /// By the numbers of their machines.
    servers: testkit::cluster::Cluster<Server>,
    /// It is dropped after the servers, which use its files.
    configuration: Configuration,
    slow_disks: BTreeMap<Machine, SlowDisk>,
    pub faults: Faults,
}

#[derive(Default)]
pub struct Faults {
    pub links: Vec<(LinkFault, Machine, Machine)>,
    pub full_disks: Machines,
    pub hung_disks: Machines,
}

pub struct Reply {
    pub has_succeeded: bool,
    pub output: String,
    pub errors: String,
}

impl Faults {
    pub fn has_broken_link(&self, machine: Machine) -> bool {
        self.links.iter().any(|(_, one, other)| [*one, *other].contains(&machine))
    }

    pub fn concern(&self, machine: Machine) -> bool {
        self.has_broken_link(machine) || self.full_disks.contains(&machine) || self.hung_disks.contains(&machine)
    }

    pub fn kinds(&self) -> Vec<String> {
        let mut kinds: Vec<String> = self.links.iter().map(|(fault, ..)| format!("{fault:?}")).collect();
        kinds.extend(self.full_disks.iter().map(|_| "full disk".to_owned()));
        kinds.extend(self.hung_disks.iter().map(|_| "hung disk".to_owned()));
        kinds
    }
}

impl<'a> Cluster<'a> {
    pub fn new(options: &'a Options, folder: &Path, steps: &[Step]) -> Result<Cluster<'a>, BoxError> {
        let size = steps.iter().find_map(|step| if let Step::Members(size) = step { Some(*size) } else { None });
        let logs_in = steps.contains(&Step::Login);
        let configuration = match logs_in {
            true => Configuration::production(&options.programs, folder)?,
            false => Configuration::new(options, folder)?,
        };
        let mut cluster = Cluster {
            programs: &options.programs,
            folder: folder.to_owned(),
            loopback: Loopback::new(folder)?,
            machines: (1..=size.unwrap_or(3)).collect(),
            password: configuration.root_password()?.filter(|_| logs_in),
            servers: Default::default(),
            configuration,
            slow_disks: BTreeMap::new(),
            faults: Faults::default(),
        };
        for machine in &cluster.machines {
            let disk = cluster.disk(*machine);
            fs::create_dir(&disk)?;
            succeed(
                Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"]).arg(disk),
            )?;
            cluster.slow_disks.insert(*machine, SlowDisk::create(&folder.join(format!("slow-disk-{machine}")))?);
            let server = cluster.new_server(*machine);
            cluster.servers.insert(usize::from(*machine), server);
        }
        cluster.servers.set_initial_cluster();
        if let Some(production) = cluster.configuration.as_production() {
            production.configure(&mut cluster.servers)?;
        }
        Ok(cluster)
    }

    pub fn logs_in(&self) -> bool {
        self.password.is_some()
    }

    fn disk(&self, machine: Machine) -> PathBuf {
        self.folder.join(format!("disk-{machine}"))
    }

    fn new_server(&self, machine: Machine) -> Server {
        let (binary, data) = (self.programs.path(Program::Current, "etcd"), self.disk(machine).join("data"));
        let log = self.folder.join(format!("machine-{machine}.log"));
        let mut member = self.loopback.member(machine, machine, binary, data, log);
        member.wrap(self.slow_disks[&machine].command());
        // Each of the many commands logs in anew, which would overload the computer at the default cost.
        member.flags.extend(self.logs_in().then(|| "--bcrypt-cost=4".to_owned()));
        member.into()
    }

    fn server(&mut self, machine: Machine) -> &mut Server {
        &mut self.servers[usize::from(machine)]
    }

    /// Replaces the process, if there is one.
    pub fn start(&mut self, machine: Machine) -> Result<(), BoxError> {
        self.set_hung(machine, false)?;
        self.end(machine, Signal::Kill)?;
        self.server(machine).start()
    }

    pub fn end(&mut self, machine: Machine, signal: Signal) -> Result<(), BoxError> {
        let server = self.server(machine);
        if server.member().is_started() { server.signal(signal) } else { Ok(()) }
    }

    /// The machines whose servers have ended by themselves, with how.
    pub fn ended(&mut self) -> Result<BTreeMap<Machine, Observation>, BoxError> {
        let mut ended = BTreeMap::new();
        for (machine, server) in self.machines.iter().zip(self.servers.values_mut()) {
            ended.extend(server.end()?.map(|how| (*machine, how)));
        }
        Ok(ended)
    }

    pub fn running(&mut self) -> Result<Machines, BoxError> {
        let ended = self.ended()?;
        let is_started = |machine: &Machine| self.servers[usize::from(*machine)].member().is_started();
        Ok(self.machines.iter().copied().filter(is_started).filter(|machine| !ended.contains_key(machine)).collect())
    }

    /// Whether the server has come as far as it can without a leader.
    pub fn has_opened_data(&mut self, machine: Machine) -> Result<bool, BoxError> {
        Ok(self.running()?.contains(&machine) && self.server(machine).has_logged("starting etcd server")?)
    }

    pub fn set_broken_links(&mut self, links: Vec<(LinkFault, Machine, Machine)>) -> Result<(), BoxError> {
        let mut directions = Vec::new();
        for &(fault, from, to) in &links {
            let only_large = fault == LinkFault::Large;
            directions.push(Direction { from, to, only_large });
            directions.extend((fault != LinkFault::OneWay).then_some(Direction { from: to, to: from, only_large }));
        }
        self.faults.links = links;
        self.loopback.drop_packets(&directions)
    }

    pub fn set_full(&mut self, machine: Machine, is_full: bool) -> Result<(), BoxError> {
        let disk = self.disk(machine);
        let resize = || -> Result<(), BoxError> {
            let space = rustix::fs::statvfs(&disk)?;
            let bytes = if is_full { (space.f_blocks - space.f_bfree) * space.f_frsize } else { DISK_BYTES };
            succeed(Command::new("mount").args(["-o", &format!("remount,size={bytes}")]).arg(&disk))
        };
        // The server may take more space between the two calls.
        if !poll(COMMAND_MAX, || resize().is_ok()) {
            return resize();
        }
        self.faults.full_disks.remove(&machine);
        self.faults.full_disks.extend(is_full.then_some(machine));
        Ok(())
    }

    pub fn set_hung(&mut self, machine: Machine, hangs: bool) -> Result<(), BoxError> {
        self.faults.hung_disks.remove(&machine);
        self.faults.hung_disks.extend(hangs.then_some(machine));
        let disk = &self.slow_disks[&machine];
        Ok(if hangs { disk.set_pause(HANG) } else { disk.release() }?)
    }

    pub fn etcdctl(&self, program: Program, endpoints: &Machines, words: &[&str]) -> Result<Reply, BoxError> {
        let [output, errors] = ["output.txt", "errors.txt"].map(|name| self.folder.join(name));
        let mut command = self.prepare(program, endpoints, words);
        let mut child = command.stdout(File::create(&output)?).stderr(File::create(&errors)?).spawn()?;
        let has_succeeded = wait_for(&mut child, COMMAND_MAX)?.success();
        let reply = Reply { has_succeeded, output: fs::read_to_string(output)?, errors: fs::read_to_string(errors)? };
        let mut log = File::options().create(true).append(true).open(self.folder.join("etcdctl.log"))?;
        write!(log, "==== at {endpoints:?}: {:.60}\n{}{}", words.join(" "), reply.output, reply.errors)?;
        Ok(reply)
    }

    /// Starts etcd's own load of 150 writes a second, which lasts for a minute.
    pub fn start_load(&self, prefix: &str) -> Result<Child, BoxError> {
        let words = ["check", "perf", "--load=s", "--prefix", prefix];
        Ok(self.prepare(Program::Etcd37, &self.machines, &words).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?)
    }

    fn prepare(&self, program: Program, endpoints: &Machines, words: &[&str]) -> Command {
        let url = |machine: &Machine| self.servers[usize::from(*machine)].member().client_url();
        let urls: Vec<String> = endpoints.iter().map(url).collect();
        let mut command = Command::new(self.programs.path(program, "etcdctl"));
        command.arg(format!("--endpoints={}", urls.join(",")));
        command.args(self.password.as_ref().map(|password| format!("--user=root:{password}")));
        command.args(words).env_clear().envs(self.configuration.variables());
        command.current_dir(&self.folder).stdin(Stdio::null());
        command
    }
}
