//! A cluster whose network and disks can fail: its processes, their disks, and the network between them.

use super::disk::{Syncs, TestDisk};
use super::net::Network;
use super::proxy::Proxy;
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::configuration::{Configuration, Program};
use crate::cluster::connected::{self, ConnectedMember};
use crate::cluster::member;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::cluster::{Address, Cluster};

/// The timeout of calls by the tests.
const CALL: Duration = Duration::from_secs(3);

/// The disk for a member's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskKind {
    /// The disk of the machine.
    Plain,
    /// A simulated disk.
    Test(Syncs),
    /// A file system in memory of this size in MiB.
    Small(u32),
}

/// The mounted disk of a member.
#[derive(Debug)]
pub enum MemberDisk {
    Plain,
    Test(TestDisk),
    Small(SmallDisk),
}

/// A small file system in memory; unmounted when dropped.
#[derive(Debug)]
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    fn new(point: &Path, mebibytes: u32) -> Result<SmallDisk, BoxError> {
        std::fs::create_dir_all(point)?;
        let size = format!("size={mebibytes}m");
        let status = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(point).status()?;
        if status.success() { Ok(SmallDisk(point.to_owned())) } else { Err("tmpfs cannot be mounted".into()) }
    }

    /// Fills the remaining space.
    pub fn fill(&self) -> Result<(), BoxError> {
        use std::io::Write;
        let mut ballast = std::fs::File::create(self.0.join("ballast"))?;
        let part = vec![0; 64 * 1024];
        loop {
            match ballast.write_all(&part) {
                Ok(()) => {}
                Err(error) if error.kind() == std::io::ErrorKind::StorageFull => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Frees the space.
    pub fn clear(&self) -> Result<(), BoxError> {
        match std::fs::remove_file(self.0.join("ballast")) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        match Command::new("umount").arg(&self.0).status() {
            Ok(status) if status.success() => {}
            other => eprintln!("cannot unmount {}: {other:?}", self.0.display()),
        }
    }
}

/// The options of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    pub program: Program,
    pub size: usize,
    pub disk: DiskKind,
    pub proxies: bool,
    pub extra: Vec<String>,
    pub seed: u64,
}

/// A cluster in its own network. The fields are dropped in their order.
#[derive(Debug)]
pub struct IsolatedCluster {
    pub members: Cluster<ConnectedMember>,
    pub proxies: Vec<Proxy>,
    pub disks: Vec<MemberDisk>,
    pub network: Network,
    configuration: Configuration,
}

impl IsolatedCluster {
    /// Starts all members for the first time and waits until each responds.
    pub async fn form(options: &ClusterOptions, folder: &Path) -> Result<IsolatedCluster, BoxError> {
        let network = Network::new(options.size)?;
        let mut cluster = IsolatedCluster {
            members: Cluster::default(),
            proxies: vec![],
            disks: vec![],
            network,
            configuration: Configuration::default(),
        };
        let binary = &options.program.binary;
        let mut processes = Vec::new();
        for number in 0..options.size {
            let dir = folder.join(format!("m{number}"));
            cluster.disks.push(match options.disk {
                DiskKind::Plain => MemberDisk::Plain,
                DiskKind::Test(syncs) => MemberDisk::Test(TestDisk::new(&dir, options.seed + number as u64, syncs)?),
                DiskKind::Small(mebibytes) => MemberDisk::Small(SmallDisk::new(&dir, mebibytes)?),
            });
            let address = Address::new(cluster.network.address(number), 2379, 2380);
            let mut member = member::new(&format!("m{number}"), binary, address, folder)?.with(&options.extra);
            // Not `ip netns exec`, which gives each process its own mounts, so that none could be unmounted.
            let enter = ["nsenter".to_owned(), format!("--net=/run/netns/{}", cluster.network.namespace(number))];
            member.wrap(&enter);
            if options.proxies {
                member.advertised.peer_port = 2381;
                cluster.proxies.push(Proxy::start(&enter, &member)?);
            }
            processes.push(member);
        }
        let mut processes = Cluster::new(processes);
        cluster.configuration = Configuration::apply(&options.program, &mut processes)?;
        for (number, process) in std::mem::take(&mut *processes) {
            let client = cluster.configuration.connect(&process.client_url(), CALL)?;
            cluster.members.insert(number, ConnectedMember { process, client });
        }
        connected::start(&mut cluster.members).await?;
        Ok(cluster)
    }

    /// A client with a connection of its own for each member. `limit` is the timeout of calls.
    pub fn new_clients(&self, limit: Duration) -> Result<Vec<MemberClient>, BoxError> {
        self.members.members().map(|member| self.configuration.connect(&member.client_url(), limit)).collect()
    }

    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// The number of members in a majority.
    pub fn quorum(&self) -> usize {
        self.size() / 2 + 1
    }

    pub fn client(&self, member: usize) -> &MemberClient {
        &self.members[member].client
    }
}
