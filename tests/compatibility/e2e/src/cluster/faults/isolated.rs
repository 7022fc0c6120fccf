//! A cluster whose network and disks can fail: its processes, their disks, the network between them, and calls to all
//! members.

use super::disk::{Syncs, TestDisk};
use super::net::Network;
use super::proxy::Proxy;
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::member::{Member, MemberAddress};
use crate::cluster::{RECOVERY, hashes};
use proto::etcdserverpb::StatusResponse;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::server::tail;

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
    pub binary: PathBuf,
    pub size: usize,
    pub disk: DiskKind,
    pub proxies: bool,
    pub extra: Vec<String>,
    pub seed: u64,
}

/// A cluster in its own network. The fields are dropped in their order.
#[derive(Debug)]
pub struct IsolatedCluster {
    pub members: Vec<Member>,
    pub proxies: Vec<Proxy>,
    pub disks: Vec<MemberDisk>,
    pub network: Network,
    clients: Vec<MemberClient>,
}

impl IsolatedCluster {
    /// Starts all members for the first time and waits until each responds.
    pub async fn form(options: &ClusterOptions, folder: &Path) -> Result<IsolatedCluster, BoxError> {
        let network = Network::new(options.size)?;
        let address = |member: usize| MemberAddress {
            namespace: Some(network.namespace(member)),
            host: network.address(member),
            client_port: 2379,
            peer_port: 2380,
            advertised_port: if options.proxies { 2381 } else { 2380 },
        };
        let addresses: Vec<MemberAddress> = (0..options.size).map(address).collect();
        let initial: Vec<String> =
            addresses.iter().enumerate().map(|(i, s)| format!("m{i}={}", s.peer_url())).collect();
        let mut cluster = IsolatedCluster { members: vec![], proxies: vec![], disks: vec![], network, clients: vec![] };
        for (number, address) in addresses.into_iter().enumerate() {
            let dir = folder.join(format!("m{number}"));
            cluster.disks.push(match options.disk {
                DiskKind::Plain => {
                    std::fs::create_dir_all(&dir)?;
                    MemberDisk::Plain
                }
                DiskKind::Test(syncs) => MemberDisk::Test(TestDisk::new(&dir, options.seed + number as u64, syncs)?),
                DiskKind::Small(mebibytes) => MemberDisk::Small(SmallDisk::new(&dir, mebibytes)?),
            });
            if options.proxies {
                cluster.proxies.push(Proxy::start(&address)?);
            }
            cluster.clients.push(MemberClient::new(&address.client_url(), CALL)?);
            let mut member = Member::new(&format!("m{number}"), &options.binary, address, dir.join("data"));
            member.initial.0 = initial.join(",");
            member.extra.clone_from(&options.extra);
            cluster.members.push(member);
        }
        for member in &mut cluster.members {
            member.start()?;
        }
        cluster.ready().await?;
        Ok(cluster)
    }

    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// The number of members in a majority.
    pub fn quorum(&self) -> usize {
        self.size() / 2 + 1
    }

    pub fn client(&self, member: usize) -> &MemberClient {
        &self.clients[member]
    }

    pub fn urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.address.client_url()).collect()
    }

    /// Waits until each member responds to a linearizable read. Returns an error if a process exits.
    pub async fn ready(&mut self) -> Result<(), BoxError> {
        let all: Vec<usize> = (0..self.size()).collect();
        self.these_ready(&all).await
    }

    /// The same for some of the members.
    pub async fn these_ready(&mut self, members: &[usize]) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        for number in members {
            loop {
                let member = &mut self.members[*number];
                if let Some(status) = member.ended()? {
                    return Err(format!("{} ended with {status}:\n{}", member.name, tail(&member.log())).into());
                }
                let failure = match self.client(*number).get("probe", false).await {
                    Ok(_) => break,
                    Err(failure) => failure,
                };
                if Instant::now() > deadline {
                    let member = &self.members[*number];
                    let text = tail(&member.log());
                    return Err(format!("{} does not respond ({failure}):\n{text}", member.name).into());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    /// The status of each member that responds.
    pub async fn statuses(&self) -> Vec<Option<StatusResponse>> {
        let mut statuses = Vec::new();
        for (member, client) in self.members.iter().zip(&self.clients) {
            let answers = member.pid().is_some() && !member.is_paused();
            statuses.push(if answers { client.status().await.ok() } else { None });
        }
        statuses
    }

    /// The leader of the highest term that any member reports.
    pub async fn leader(&self) -> Result<usize, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            let statuses = self.statuses().await;
            let newest = statuses.iter().flatten().map(|status| status.raft_term).max();
            let leads = |status: &StatusResponse| {
                let id = status.header.as_ref().map_or(0, |header| header.member_id);
                Some(status.raft_term) == newest && status.leader == id
            };
            if let Some(leader) = statuses.iter().position(|status| status.as_ref().is_some_and(leads)) {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                return Err("no member leads".into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Starts the members that are not running, and resumes the paused ones.
    pub fn start_all(&mut self) -> Result<(), BoxError> {
        for member in &mut self.members {
            member.resume()?;
            if !member.running()? {
                member.start()?;
            }
        }
        Ok(())
    }

    /// Waits until all members have reached one revision and compares their HashKV. Returns the revision.
    pub async fn same_hashes(&self) -> Result<i64, BoxError> {
        let all: Vec<&MemberClient> = self.clients.iter().collect();
        hashes::compare(&all).await
    }

    /// The members of Quorate whose logs contain a panic, which no test intends.
    pub fn panics(&self) -> Vec<String> {
        let panicked = self.members.iter().filter(|member| member.has_panicked());
        panicked.map(|member| format!("{} panicked, see {}", member.name, member.log().display())).collect()
    }
}
