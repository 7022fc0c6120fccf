//! Faults of processes, networks and disks: injects them into a cluster under load, and ends them.

pub mod disk;
mod fuse;
pub mod isolated;
pub mod net;
pub mod phase;
pub mod proxy;
pub mod sizes;

use self::isolated::{IsolatedCluster, MemberDisk};
use self::net::Loss;
use super::client::MemberClient;
use super::load::{Burst, Shared, burst};
use super::{connected, member};
use crate::BoxError;
use rand::RngExt;
use rand::rngs::StdRng;
use std::time::Duration;

/// The number of entries after which a member needs a snapshot: etcd keeps 5000 after its newest snapshot.
const MANY: Burst = Burst { writes: 6500, bytes: 0, keys: None };
/// More than one segment of the log can contain, so that a member must create another one.
const MUCH: Burst = Burst { writes: 700, bytes: 100_000, keys: Some(10) };
/// How long a member may take to exit after a disk error.
const END: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    KillOne,
    KillLeader,
    /// More than a minority: acknowledged writes are on the disks.
    KillAll,
    PauseOne,
    PauseLeader,
    /// A minority without the leader.
    PartitionFollowers,
    /// A minority with the leader.
    PartitionLeader,
    /// No member can reach another one.
    PartitionAll,
    /// Packets from the leader are lost.
    MuteLeader,
    /// Packets to the leader are lost.
    DeafLeader,
    /// One link, in one direction.
    OneWay,
    LosePackets,
    DelayAll,
    DelayOne,
    MoveLeader,
    /// One member misses so many entries that it needs a snapshot.
    FallBehind,
    FillDisk,
    SlowSyncs,
    SlowLeaderSyncs,
    /// The leader's syncs hang for a while.
    StallLeaderSyncs,
    FailSyncs,
    CutPower,
    CutPowerOfLeader,
    CutPowerOfAll,
}

impl Fault {
    /// Whether the majority hears nothing from the leader, so that it must elect another one while the fault lasts.
    pub fn silences_the_leader(self) -> bool {
        matches!(self, Fault::PauseLeader | Fault::PartitionLeader | Fault::MuteLeader)
    }

    /// Whether the leader's process ends, so that there must be an election.
    pub fn ends_the_leader(self) -> bool {
        matches!(self, Fault::KillLeader | Fault::KillAll | Fault::CutPowerOfLeader | Fault::CutPowerOfAll)
    }
}

/// Faults of networks and processes.
pub const NETWORK: [Fault; 16] = [
    Fault::KillOne,
    Fault::KillLeader,
    Fault::KillAll,
    Fault::PauseOne,
    Fault::PauseLeader,
    Fault::PartitionFollowers,
    Fault::PartitionLeader,
    Fault::PartitionAll,
    Fault::MuteLeader,
    Fault::DeafLeader,
    Fault::OneWay,
    Fault::LosePackets,
    Fault::DelayAll,
    Fault::DelayOne,
    Fault::MoveLeader,
    Fault::FallBehind,
];

/// Faults of disks.
pub const DISKS: [Fault; 8] = [
    Fault::SlowSyncs,
    Fault::StallLeaderSyncs,
    Fault::CutPower,
    Fault::FailSyncs,
    Fault::CutPowerOfAll,
    Fault::SlowLeaderSyncs,
    Fault::CutPowerOfLeader,
    Fault::KillOne,
];

/// Injects a fault; [`heal`] ends it.
pub async fn inflict(
    cluster: &mut IsolatedCluster,
    fault: Fault,
    random: &mut StdRng,
    shared: &Shared,
) -> Result<(), BoxError> {
    let leader = connected::leader(&cluster.members).await?;
    let size = cluster.size();
    let other = (leader + random.random_range(1..size)) % size;
    let any = random.random_range(0..size);
    let minority = size - cluster.quorum();
    match fault {
        Fault::KillOne => Ok(cluster.members[any].process.kill()?),
        Fault::KillLeader => Ok(cluster.members[leader].process.kill()?),
        Fault::KillAll => Ok(cluster.members.kill_all()?),
        Fault::PauseOne => Ok(cluster.members[any].process.pause()?),
        Fault::PauseLeader => Ok(cluster.members[leader].process.pause()?),
        Fault::PartitionFollowers => split(cluster, leader + 1, minority),
        Fault::PartitionLeader => split(cluster, leader, minority),
        Fault::PartitionAll => {
            (0..size).for_each(|member| cluster.network.split(&[member]));
            cluster.network.apply()
        }
        Fault::MuteLeader => {
            (0..size).for_each(|member| cluster.network.lose(leader, member, Loss::All));
            cluster.network.apply()
        }
        Fault::DeafLeader => {
            (0..size).for_each(|member| cluster.network.lose(member, leader, Loss::All));
            cluster.network.apply()
        }
        Fault::OneWay => {
            cluster.network.lose(any, (any + random.random_range(1..size)) % size, Loss::All);
            cluster.network.apply()
        }
        Fault::LosePackets => {
            let percent = random.random_range(3..25);
            let links = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
            links.for_each(|(from, to)| cluster.network.lose(from, to, Loss::Some(percent)));
            cluster.network.apply()
        }
        Fault::DelayAll => {
            let delay = Duration::from_millis(random.random_range(5..60));
            (0..size).try_for_each(|member| delay_to(cluster, member, delay))
        }
        Fault::DelayOne => delay_to(cluster, any, Duration::from_millis(random.random_range(50..400))),
        Fault::MoveLeader => move_leader(cluster, leader, other).await,
        Fault::FallBehind => {
            cluster.members[other].process.kill()?;
            let rest = (0..size).filter(|member| *member != other);
            let members: Vec<MemberClient> = rest.map(|member| cluster.client(member).clone()).collect();
            burst(members, shared, MANY).await
        }
        Fault::FillDisk => fill_disk(cluster, any, shared).await,
        Fault::SlowSyncs => slow(cluster, any, random.random_range(20..300)),
        Fault::SlowLeaderSyncs => slow(cluster, leader, random.random_range(500..1500)),
        Fault::StallLeaderSyncs => slow(cluster, leader, 3_600_000),
        Fault::FailSyncs => fail_syncs(cluster, any).await,
        Fault::CutPower => cut_power(cluster, &[any]),
        Fault::CutPowerOfLeader => cut_power(cluster, &[leader]),
        Fault::CutPowerOfAll => cut_power(cluster, &(0..size).collect::<Vec<_>>()),
    }
}

/// Ends all faults and waits until each member responds.
pub async fn heal(cluster: &mut IsolatedCluster) -> Result<(), BoxError> {
    cluster.network.heal()?;
    for member in 0..cluster.proxies.len() {
        delay_to(cluster, member, Duration::ZERO)?;
    }
    for disk in &cluster.disks {
        match disk {
            MemberDisk::Plain => {}
            MemberDisk::Test(disk) => disk.heal(),
            MemberDisk::Small(disk) => disk.clear()?,
        }
    }
    // A member whose disk was full may be about to exit.
    tokio::time::sleep(Duration::from_millis(300)).await;
    connected::start(&mut cluster.members).await
}

fn split(cluster: &mut IsolatedCluster, first: usize, count: usize) -> Result<(), BoxError> {
    let size = cluster.size();
    let side: Vec<usize> = (0..count).map(|offset| (first + offset) % size).collect();
    cluster.network.split(&side);
    cluster.network.apply()
}

/// Delays all connections from and to a member's peer port.
fn delay_to(cluster: &mut IsolatedCluster, member: usize, delay: Duration) -> Result<(), BoxError> {
    let addresses: Vec<String> = (0..cluster.size()).map(|from| cluster.network.address(from)).collect();
    let proxy = cluster.proxies.get_mut(member).ok_or("there are no proxies")?;
    addresses.iter().try_for_each(|from| proxy.delay(from, delay))
}

/// A transfer may fail if the target lags. Then the leader stays the same.
async fn move_leader(cluster: &IsolatedCluster, leader: usize, target: usize) -> Result<(), BoxError> {
    let id = cluster.members[target].id().await?;
    if let Err(status) = cluster.client(leader).limited(Duration::from_secs(8)).move_leader(id).await {
        println!("    the leadership did not move: {}", status.message());
    }
    Ok(())
}

fn test_disk(disk: &mut MemberDisk) -> Result<&mut self::disk::TestDisk, BoxError> {
    match disk {
        MemberDisk::Test(disk) => Ok(disk),
        other => Err(format!("{other:?} is not a simulated disk").into()),
    }
}

/// Fills the disk of a member and writes more than its log has space for. The other members continue.
async fn fill_disk(cluster: &mut IsolatedCluster, member: usize, shared: &Shared) -> Result<(), BoxError> {
    match &cluster.disks[member] {
        MemberDisk::Small(disk) => disk.fill()?,
        other => return Err(format!("{other:?} is not small").into()),
    }
    let rest = (0..cluster.size()).filter(|other| *other != member);
    let members: Vec<MemberClient> = rest.map(|member| cluster.client(member).clone()).collect();
    burst(members, shared, MUCH).await?;
    let state = if cluster.members[member].process.is_running()? { "goes on" } else { "has ended" };
    println!("    {} {state} on a full disk", cluster.members[member].process.name);
    Ok(())
}

fn slow(cluster: &mut IsolatedCluster, member: usize, millis: u64) -> Result<(), BoxError> {
    test_disk(&mut cluster.disks[member])?.delay_syncs(Duration::from_millis(millis));
    Ok(())
}

/// A member must exit if a sync fails, since data that it acknowledged may be missing.
async fn fail_syncs(cluster: &mut IsolatedCluster, member: usize) -> Result<(), BoxError> {
    test_disk(&mut cluster.disks[member])?.fail_syncs();
    let process = &mut cluster.members[member].process;
    if member::wait_for_end(process, END).await?.is_none() {
        return Err(format!("{} continues after a failed sync", process.name).into());
    }
    // The disk recovers as it would after a power failure.
    cut_power(cluster, &[member])
}

/// Cuts the power of some members at nearly the same time.
fn cut_power(cluster: &mut IsolatedCluster, members: &[usize]) -> Result<(), BoxError> {
    for member in members {
        test_disk(&mut cluster.disks[*member])?.darken();
    }
    for member in members {
        cluster.members[*member].process.kill()?;
    }
    for member in members {
        test_disk(&mut cluster.disks[*member])?.cut_power()?;
    }
    Ok(())
}
