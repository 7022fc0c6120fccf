//! A member of a cluster as a process: its addresses, its start, and signals to it.

use crate::BoxError;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, Instant};
use testkit::server::{Server, Signal, tail};

/// How long a member may take to exit after SIGTERM. It may transfer its leadership first.
const STOP_SECS: u64 = 20;

/// The addresses and the network namespace of a member.
#[derive(Clone, Debug)]
pub struct MemberAddress {
    /// `None` for the host's own namespace.
    pub namespace: Option<String>,
    pub host: String,
    pub client_port: u16,
    pub peer_port: u16,
    /// The peer port that other members use. It differs from `peer_port` if there is a proxy in front of it.
    pub advertised_port: u16,
}

impl MemberAddress {
    /// An address on loopback. The peer port is the one after the client port.
    pub fn loopback(port: u16) -> MemberAddress {
        let host = "127.0.0.1".to_owned();
        MemberAddress { namespace: None, host, client_port: port, peer_port: port + 1, advertised_port: port + 1 }
    }

    pub fn client_url(&self) -> String {
        format!("http://{}:{}", self.host, self.client_port)
    }

    /// The peer URL that other members use.
    pub fn peer_url(&self) -> String {
        format!("http://{}:{}", self.host, self.advertised_port)
    }

    /// A command that runs in the member's namespace and is killed when the test ends.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = match &self.namespace {
            Some(namespace) => {
                // Not `ip netns exec`, which gives each process its own mounts, so that none could be unmounted.
                let mut command = testkit::process::command("nsenter");
                command.args([&format!("--net=/run/netns/{namespace}"), "setpriv"]);
                command
            }
            None => testkit::process::command("setpriv"),
        };
        command.args(["--pdeathsig", "KILL"]).arg(program);
        command
    }
}

/// A member, running or not; killed when dropped.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    pub binary: PathBuf,
    pub address: MemberAddress,
    pub data: PathBuf,
    /// Flags for each start.
    pub extra: Vec<String>,
    /// Additional environment variables for each start.
    pub env: Vec<(String, String)>,
    /// `--initial-cluster` and `--initial-cluster-state` for the first start.
    pub initial: (String, &'static str),
    child: Option<Server>,
    paused: bool,
}

impl Member {
    pub fn new(name: &str, binary: &Path, address: MemberAddress, data: PathBuf) -> Member {
        let initial = (format!("{name}={}", address.peer_url()), "new");
        Member {
            name: name.to_owned(),
            binary: binary.to_owned(),
            address,
            data,
            extra: vec![],
            env: vec![],
            initial,
            child: None,
            paused: false,
        }
    }

    /// The file for standard output and error. It is not on the member's disk, which may fail.
    pub fn log(&self) -> PathBuf {
        let name = format!("{}.log", self.name);
        self.data.ancestors().nth(2).unwrap_or(&self.data).join(name)
    }

    pub fn start(&mut self) -> Result<(), BoxError> {
        if self.child.is_some() {
            return Err(format!("{} is already running", self.name).into());
        }
        let listen = format!("http://{}:{}", self.address.host, self.address.peer_port);
        let mut command = self.address.command(&self.binary);
        command
            .args(["--name", &self.name])
            .arg("--data-dir")
            .arg(&self.data)
            .args(["--listen-client-urls", &self.address.client_url()])
            .args(["--advertise-client-urls", &self.address.client_url()])
            .args(["--listen-peer-urls", &listen, "--initial-advertise-peer-urls", &self.address.peer_url()])
            .args(["--initial-cluster", &self.initial.0, "--initial-cluster-state", self.initial.1])
            .args(&self.extra)
            .envs(self.env.iter().map(|(name, value)| (name, value)));
        self.child = Some(Server::spawn(&mut command, &self.log())?);
        Ok(())
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Server::pid)
    }

    /// Whether the process is running.
    pub fn running(&mut self) -> Result<bool, BoxError> {
        Ok(self.ended()?.is_none() && self.child.is_some())
    }

    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// The status of a process that has exited. Returned only once.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, BoxError> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let status = child.ended()?;
        if status.is_some() {
            self.child = None;
            self.paused = false;
        }
        Ok(status)
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) -> Result<(), BoxError> {
        if let Some(child) = self.child.take() {
            child.kill()?;
        }
        self.paused = false;
        Ok(())
    }

    pub fn pause(&mut self) -> Result<(), BoxError> {
        self.signal(Signal::STOP)?;
        self.paused = true;
        Ok(())
    }

    pub fn resume(&mut self) -> Result<(), BoxError> {
        if std::mem::take(&mut self.paused) {
            self.signal(Signal::CONT)?;
        }
        Ok(())
    }

    /// Sends SIGTERM and waits. Returns an error unless the process exits in time, because of the signal or with status
    /// 0.
    pub async fn stop(&mut self) -> Result<(), BoxError> {
        self.resume()?;
        self.signal(Signal::TERM)?;
        let deadline = Instant::now() + Duration::from_secs(STOP_SECS);
        while Instant::now() < deadline {
            if let Some(status) = self.ended()? {
                use std::os::unix::process::ExitStatusExt;
                return match status.success() || status.signal() == Some(15) {
                    true => Ok(()),
                    false => Err(format!("{} ended with {status}:\n{}", self.name, tail(&self.log())).into()),
                };
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Err(format!("{} did not exit after SIGTERM:\n{}", self.name, tail(&self.log())).into())
    }

    fn signal(&mut self, signal: Signal) -> Result<(), BoxError> {
        self.child.as_mut().ok_or_else(|| format!("{} is not running", self.name))?.signal(signal);
        Ok(())
    }

    /// The peak of the resident memory, in KiB.
    pub fn peak_kib(&self) -> Option<u64> {
        self.memory_kib("VmHWM:")
    }

    /// A value of `/proc/PID/status`, in KiB.
    pub fn memory_kib(&self, name: &str) -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid()?)).ok()?;
        let line = status.lines().find(|line| line.starts_with(name))?;
        line.split_whitespace().nth(1)?.parse().ok()
    }

    /// Whether the log contains a panic. Only for Quorate: `etcd` panics intentionally if its disk fails.
    pub fn has_panicked(&self) -> bool {
        std::fs::read(self.log()).is_ok_and(|log| String::from_utf8_lossy(&log).contains("panicked at"))
    }
}
