//! Several members as child processes, of Quorate or of etcd. Use this module to start clusters in Rust tests.
//!
//! It knows command lines, processes and logs. It has no client, so each test waits for a member with its own.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::{Deref, DerefMut, Index, IndexMut};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use crate::process;
use crate::server::{self, Scheme, Server, Signal};

/// Members by number, running or not. They are killed when this is dropped.
///
/// A test that keeps more about each member, such as a client, has its own type for `M`. Members that join or leave are
/// inserted and removed as in any map.
#[derive(Debug)]
pub struct Cluster<M = Member>(BTreeMap<usize, M>);

/// A [`Member`], or a test's own type that contains one.
pub trait AsMember {
    fn member(&self) -> &Member;
    fn member_mut(&mut self) -> &mut Member;
}

impl<M: AsMember> Cluster<M> {
    /// Numbers the members from 0, and gives each the list of all as its initial cluster. It starts none of them.
    pub fn new(members: impl IntoIterator<Item = M>) -> Cluster<M> {
        let mut cluster = Cluster(members.into_iter().enumerate().collect());
        cluster.set_initial_cluster();
        cluster
    }

    /// Gives each member the list of all as its initial cluster. This must follow a change of an advertised address.
    pub fn set_initial_cluster(&mut self) {
        let all = initial_cluster(self.members());
        self.members_mut().for_each(|member| member.initial_cluster = Some(all.clone()));
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.0.values().map(M::member)
    }

    pub fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.0.values_mut().map(M::member_mut)
    }

    /// Resumes the members that are paused, and starts those that don't run. It doesn't wait for them.
    pub fn start_all(&mut self) -> Result<(), String> {
        for member in self.members_mut() {
            member.resume()?;
            if !member.is_running()? {
                member.start()?;
            }
        }
        Ok(())
    }

    pub fn kill_all(&mut self) -> Result<(), String> {
        self.members_mut().try_for_each(Member::kill)
    }

    /// Returns an error with the end of its log if a member has ended by itself.
    pub fn check_none_ended(&mut self) -> Result<(), String> {
        self.members_mut().try_for_each(Member::check_not_ended)
    }

    /// A sentence for each member whose log contains a panic of Quorate.
    pub fn panics(&self) -> Vec<String> {
        let panicked = self.members().filter(|member| member.has_panicked());
        panicked.map(|member| format!("{} panicked, see {}", member.name, member.log_file.display())).collect()
    }

    /// The last lines of each member's log.
    pub fn tails(&self) -> String {
        Vec::from_iter(self.members().map(|member| format!("--- {}\n{}", member.name, member.tail()))).join("\n")
    }
}

impl<M> Default for Cluster<M> {
    fn default() -> Cluster<M> {
        Cluster(BTreeMap::new())
    }
}

impl<M> Deref for Cluster<M> {
    type Target = BTreeMap<usize, M>;

    fn deref(&self) -> &BTreeMap<usize, M> {
        &self.0
    }
}

impl<M> DerefMut for Cluster<M> {
    fn deref_mut(&mut self) -> &mut BTreeMap<usize, M> {
        &mut self.0
    }
}

impl<M> Index<usize> for Cluster<M> {
    type Output = M;

    fn index(&self, number: usize) -> &M {
        self.0.get(&number).unwrap_or_else(|| panic!("there is no member {number}"))
    }
}

impl<M> IndexMut<usize> for Cluster<M> {
    fn index_mut(&mut self, number: usize) -> &mut M {
        self.0.get_mut(&number).unwrap_or_else(|| panic!("there is no member {number}"))
    }
}

/// The value of `--initial-cluster` that lists these members.
pub fn initial_cluster<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    Vec::from_iter(members.into_iter().map(|member| format!("{}={}", member.name, member.peer_url()))).join(",")
}

/// Where a member listens, or where others reach it.
#[derive(Clone, Debug)]
pub struct Address {
    /// As in a URL, so an IPv6 address has brackets.
    pub host: String,
    pub client_port: u16,
    pub peer_port: u16,
    pub client_scheme: Scheme,
    pub peer_scheme: Scheme,
}

impl Address {
    /// An address without TLS.
    pub fn new(host: impl Into<String>, client_port: u16, peer_port: u16) -> Address {
        Address { host: host.into(), client_port, peer_port, client_scheme: Scheme::Http, peer_scheme: Scheme::Http }
    }

    /// An address on loopback. The peer port is the one after the client port.
    pub fn loopback(client_port: u16) -> Address {
        Address::new("127.0.0.1", client_port, client_port + 1)
    }

    /// The same address with this scheme for clients and peers.
    pub fn with_scheme(self, scheme: Scheme) -> Address {
        Address { client_scheme: scheme, peer_scheme: scheme, ..self }
    }

    pub fn client_url(&self) -> String {
        format!("{}://{}:{}", self.client_scheme.name(), self.host, self.client_port)
    }

    pub fn peer_url(&self) -> String {
        format!("{}://{}:{}", self.peer_scheme.name(), self.host, self.peer_port)
    }
}

/// A member, running or not; killed when dropped. A change of a field takes effect at the next start.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    pub binary: PathBuf,
    /// The data directory.
    pub data: PathBuf,
    /// All processes of the member append their output to this file.
    pub log_file: PathBuf,
    pub listen: Address,
    /// It differs from `listen` if the member is reached by a name, or through a proxy.
    pub advertised: Address,
    /// `None` for a member that finds its cluster in another way.
    pub initial_cluster: Option<String>,
    /// Whether the initial cluster exists already.
    pub is_joining: bool,
    /// They replace the flags of the same name that follow from the other fields.
    pub flags: Vec<String>,
    /// Additional environment variables.
    pub env: Vec<(String, String)>,
    /// The group ID of the process, by which a packet filter knows who has opened a connection.
    pub group: Option<u32>,
    /// The words before the binary.
    wrapper: Vec<OsString>,
    /// It is present from a start until the test kills or stops the member, also if the process has ended by itself.
    process: Option<Server>,
    is_paused: bool,
}

impl Member {
    /// The only member of its cluster. Its log is next to its data directory.
    pub fn new(name: &str, binary: impl Into<PathBuf>, data: impl Into<PathBuf>, address: Address) -> Member {
        let data = data.into();
        Member {
            name: name.to_owned(),
            binary: binary.into(),
            log_file: data.with_extension("log"),
            data,
            initial_cluster: Some(format!("{name}={}", address.peer_url())),
            listen: address.clone(),
            advertised: address,
            is_joining: false,
            flags: Vec::new(),
            env: Vec::new(),
            group: None,
            wrapper: Vec::new(),
            process: None,
            is_paused: false,
        }
    }

    /// Adds flags.
    pub fn with<S: Into<String>>(mut self, flags: impl IntoIterator<Item = S>) -> Member {
        self.flags.extend(flags.into_iter().map(Into::into));
        self
    }

    /// Starts the member through a command that replaces itself with the rest of its arguments. The command that is
    /// added last runs first.
    pub fn wrap<S: Into<OsString>>(&mut self, command: impl IntoIterator<Item = S>) {
        self.wrapper.splice(..0, command.into_iter().map(Into::into));
    }

    /// Lets the member join an existing cluster, which has these members.
    pub fn join(&mut self, initial_cluster: String) {
        (self.initial_cluster, self.is_joining) = (Some(initial_cluster), true);
    }

    /// The URL that clients use.
    pub fn client_url(&self) -> String {
        self.advertised.client_url()
    }

    /// The URL that other members use.
    pub fn peer_url(&self) -> String {
        self.advertised.peer_url()
    }

    /// The command line after the binary.
    pub fn arguments(&self) -> Vec<String> {
        let usual = [
            ("--name", Some(self.name.clone())),
            ("--data-dir", Some(self.data.display().to_string())),
            ("--listen-client-urls", Some(self.listen.client_url())),
            ("--advertise-client-urls", Some(self.client_url())),
            ("--listen-peer-urls", Some(self.listen.peer_url())),
            ("--initial-advertise-peer-urls", Some(self.peer_url())),
            ("--initial-cluster", self.initial_cluster.clone()),
            ("--initial-cluster-state", self.is_joining.then(|| "existing".to_owned())),
        ];
        let is_given = |flag: &str| self.flags.iter().any(|word| word.split('=').next() == Some(flag));
        let kept = usual.into_iter().filter(|(flag, _)| !is_given(flag));
        kept.filter_map(|(flag, value)| Some(format!("{flag}={}", value?))).chain(self.flags.iter().cloned()).collect()
    }

    /// Starts the member without waiting for it.
    pub fn start(&mut self) -> Result<(), String> {
        if self.is_running()? {
            return Err(format!("{} is already running", self.name));
        }
        let words = [&self.wrapper[..], &[self.binary.clone().into()]].concat();
        let mut command = process::command(&words[0]);
        command.args(&words[1..]).args(self.arguments()).envs(self.env.iter().cloned());
        if let Some(group) = self.group {
            command.gid(group);
        }
        self.process = Some(Server::spawn(&mut command, &self.log_file)?);
        self.is_paused = false;
        Ok(())
    }

    /// Whether the member should run: it was started, and the test has not killed or stopped it since.
    pub fn is_started(&self) -> bool {
        self.process.is_some()
    }

    pub fn is_running(&mut self) -> Result<bool, String> {
        Ok(self.is_started() && self.ended()?.is_none())
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub fn pid(&self) -> Result<u32, String> {
        self.process.as_ref().map(Server::pid).ok_or_else(|| format!("{} is not started", self.name))
    }

    /// The exit status, if the member is started and its process has ended.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, String> {
        self.process.as_mut().map_or(Ok(None), Server::ended)
    }

    /// Returns an error with the end of the log if the member is started and its process has ended.
    pub fn check_not_ended(&mut self) -> Result<(), String> {
        match self.ended()? {
            Some(status) => Err(format!("{} ended with {status}:\n{}", self.name, self.tail())),
            None => Ok(()),
        }
    }

    /// Waits until the process ends.
    pub fn wait(&mut self) -> Result<ExitStatus, String> {
        self.process()?.wait()
    }

    /// Waits until the process ends. Returns `None` after the timeout.
    pub fn wait_at_most(&mut self, timeout: Duration) -> Result<Option<ExitStatus>, String> {
        self.process()?.wait_at_most(timeout)
    }

    /// Sends a signal, unless the process has ended. The member must be started.
    pub fn signal(&mut self, signal: Signal) -> Result<(), String> {
        self.process()?.signal(signal);
        if signal == Signal::STOP || signal == Signal::CONT {
            self.is_paused = signal == Signal::STOP;
        }
        Ok(())
    }

    pub fn pause(&mut self) -> Result<(), String> {
        self.signal(Signal::STOP)
    }

    /// Lets the member continue if it is paused.
    pub fn resume(&mut self) -> Result<(), String> {
        if self.is_paused { self.signal(Signal::CONT) } else { Ok(()) }
    }

    /// Sends SIGKILL and waits, if the member is started.
    pub fn kill(&mut self) -> Result<(), String> {
        self.is_paused = false;
        self.process.take().map_or(Ok(()), Server::kill)
    }

    /// Sends SIGTERM and waits, if the member is started. Returns an error unless it exits because of the signal or
    /// with status 0.
    pub fn stop(&mut self) -> Result<(), String> {
        self.resume()?;
        self.process.take().map_or(Ok(()), Server::stop)
    }

    /// Moves the process to a copy of this member, which the caller can keep or send to another thread. This member is
    /// no longer started.
    pub fn detach(&mut self) -> Member {
        Member {
            name: self.name.clone(),
            binary: self.binary.clone(),
            data: self.data.clone(),
            log_file: self.log_file.clone(),
            listen: self.listen.clone(),
            advertised: self.advertised.clone(),
            initial_cluster: self.initial_cluster.clone(),
            is_joining: self.is_joining,
            flags: self.flags.clone(),
            env: self.env.clone(),
            group: self.group,
            wrapper: self.wrapper.clone(),
            process: self.process.take(),
            is_paused: std::mem::take(&mut self.is_paused),
        }
    }

    /// The log so far, of all starts.
    pub fn log(&self) -> String {
        server::read(&self.log_file)
    }

    /// The last lines of the log.
    pub fn tail(&self) -> String {
        server::tail(&self.log_file)
    }

    /// Whether the log contains a panic. Only for Quorate: etcd panics intentionally if its disk fails.
    pub fn has_panicked(&self) -> bool {
        self.log().contains("panicked at")
    }

    fn process(&mut self) -> Result<&mut Server, String> {
        self.process.as_mut().ok_or_else(|| format!("{} is not started", self.name))
    }
}

impl AsMember for Member {
    fn member(&self) -> &Member {
        self
    }

    fn member_mut(&mut self) -> &mut Member {
        self
    }
}
