//! Addresses, names and partitions on the loopback interface of a run's namespace.

use std::fmt::Write as _;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use operator::{Loss, MACHINES_MAX, Machine, Network};
use testkit::cluster::{Address, Member};
use testkit::faults::firewall;

use crate::BoxError;
use crate::tools::succeed;

pub const CLIENT_PORT: u16 = 2379;
pub const PEER_PORT: u16 = 2380;
/// The name in `--join`.
pub const CLUSTER_NAME: &str = "etcd.cluster.test";
/// The machine of the staging cluster.
pub const STAGING: Machine = MACHINES_MAX + 1;
/// All versions of a hosts file have this length, so that one write replaces the content.
const HOSTS_LEN: usize = 1024;

pub struct Loopback {
    folder: PathBuf,
    network: Network,
    /// The machine whose host name each machine has, by its number. The number 0 is the operator's computer.
    hosts: Vec<Machine>,
}

/// The connections that one machine opens to another, with the packets that go either way on them.
pub struct Direction {
    pub from: Machine,
    pub to: Machine,
    pub only_large: bool,
}

pub fn host_name(machine: Machine) -> String {
    format!("m{machine}.cluster.test")
}

/// The machine whose host name is in a URL.
pub fn machine_in(url: &str) -> Option<Machine> {
    url.split_once("://m")?.1.split('.').next()?.parse().ok()
}

/// A machine uses one of them.
pub fn addresses(machine: Machine) -> [IpAddr; 2] {
    [ipv4(machine).into(), ipv6(machine).into()]
}

/// The group ID of a machine's server, by which the firewall knows its connections.
fn group(machine: Machine) -> u32 {
    5000 + u32::from(machine)
}

fn ipv4(machine: Machine) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, machine)
}

fn ipv6(machine: Machine) -> Ipv6Addr {
    Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, machine.into())
}

impl Loopback {
    pub fn new(folder: &Path) -> Result<Loopback, BoxError> {
        succeed(Command::new("ip").args(["link", "set", "lo", "up"]))?;
        for machine in 1..=MACHINES_MAX {
            succeed(Command::new("ip").args([
                "address",
                "add",
                &format!("{}/128", ipv6(machine)),
                "dev",
                "lo",
                "nodad",
            ]))?;
        }
        let loopback =
            Loopback { folder: folder.to_owned(), network: Network::default(), hosts: (0..=STAGING).collect() };
        loopback.write_hosts_files()?;
        loopback.write_rules()?;
        succeed(Command::new("mount").arg("--bind").arg(loopback.hosts_file(0)).arg("/etc/hosts"))?;
        // The C library is to ask no name server, and to return all addresses of a name.
        for (name, text) in [("nsswitch.conf", "hosts: files\n"), ("host.conf", "multi on\n")] {
            fs::write(folder.join(name), text)?;
            succeed(Command::new("mount").arg("--bind").arg(folder.join(name)).arg(Path::new("/etc").join(name)))?;
        }
        Ok(loopback)
    }

    pub fn address(&self, machine: Machine, port: u16) -> SocketAddr {
        let has_ipv6 = self.network.ipv6.contains(&machine);
        SocketAddr::new(if has_ipv6 { IpAddr::V6(ipv6(machine)) } else { IpAddr::V4(ipv4(machine)) }, port)
    }

    /// The member that runs on a machine under the name of `host`. It has the machine's hosts file and group, no
    /// variable except `PATH`, and no initial cluster yet.
    pub fn member(&self, machine: Machine, host: Machine, binary: PathBuf, data: PathBuf, log: PathBuf) -> Member {
        let ip = match self.address(machine, 0).ip() {
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("[{ip}]"),
        };
        let mut member = Member::new(&format!("m{host}"), binary, data, Address::new(ip, CLIENT_PORT, PEER_PORT));
        member.advertised.host = host_name(host);
        member.initial_cluster = None;
        member.log_file = log;
        member.group = Some(group(machine));
        let with_hosts = ["unshare", "--mount", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#];
        member.wrap(with_hosts.map(PathBuf::from).into_iter().chain([self.hosts_file(machine)]));
        member.wrap(["env", "-i", &format!("PATH={}", std::env::var("PATH").unwrap_or_default())]);
        member
    }

    /// What the machine has as `/etc/hosts`.
    fn hosts_file(&self, machine: Machine) -> PathBuf {
        self.folder.join(format!("hosts-{machine}"))
    }

    pub fn set(&mut self, network: &Network) -> Result<(), BoxError> {
        let earlier = std::mem::replace(&mut self.network, network.clone());
        if earlier.cut_off != network.cut_off || earlier.loss != network.loss {
            self.write_rules()?;
        }
        self.write_hosts_files()
    }

    /// Lets a machine resolve the host name of `host` to itself.
    pub fn set_host(&mut self, machine: Machine, host: Machine) -> Result<(), BoxError> {
        self.hosts[usize::from(machine)] = host;
        self.write_hosts_files()
    }

    fn write_hosts_files(&self) -> Result<(), BoxError> {
        for (reader, own_host) in (0..).zip(&self.hosts) {
            let mut text = "127.0.0.1 localhost\n".to_owned();
            for host in 1..=STAGING {
                let machine = if host == *own_host { reader } else { host };
                writeln!(text, "{} {}", self.address(machine, 0).ip(), host_name(host))?;
            }
            for machine in &self.network.listed {
                writeln!(text, "{} {CLUSTER_NAME}", self.address(*machine, 0).ip())?;
            }
            // The file is mounted, so it must change in place.
            let file = fs::File::options().write(true).create(true).truncate(false).open(self.hosts_file(reader))?;
            file.write_all_at(format!("{text:HOSTS_LEN$}\n").as_bytes(), 0)?;
        }
        Ok(())
    }

    fn write_rules(&self) -> Result<(), BoxError> {
        let is_cut_off = |machine: &Machine| self.network.cut_off.contains(machine);
        let mut directions = Vec::new();
        for from in 1..=MACHINES_MAX {
            let only_large = match self.network.loss {
                Loss::Inbound if is_cut_off(&from) => continue,
                Loss::Outbound if !is_cut_off(&from) => continue,
                loss => loss == Loss::Large,
            };
            let other_side = (1..=MACHINES_MAX).filter(|to| is_cut_off(to) != is_cut_off(&from));
            directions.extend(other_side.map(|to| Direction { from, to, only_large }));
        }
        self.drop_packets(&directions)
    }

    /// Replaces all earlier losses.
    ///
    /// All connections have local addresses at both ends. So a rule selects them by the group of the server that opens
    /// them, and by their destination.
    pub fn drop_packets(&self, directions: &[Direction]) -> Result<(), BoxError> {
        let mut rules = Vec::new();
        for &Direction { from, to, only_large } in directions {
            let size = if only_large { "large" } else { "" };
            for address in addresses(to) {
                rules.push(format!("opened-by={} opened-to={address} {size}", group(from)));
            }
        }
        let groups = Vec::from_iter((1..=MACHINES_MAX).map(|machine| group(machine).to_string())).join(",");
        firewall(&["--track", &groups, "set", "partition"], &rules)?;
        Ok(())
    }
}
