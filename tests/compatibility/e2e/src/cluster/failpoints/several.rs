//! The failpoints that only a cluster of several members reaches: messages, membership changes, forwarded lease calls,
//! and received snapshots.

use super::Options;
use super::member::{Acknowledged, Writers};
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::connected::{self, ConnectedMember};
use crate::cluster::{RECOVERY, member};
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, MemberAddResponse};
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::cluster::Cluster;
use tokio::task::JoinSet;
use tonic::Status;

const SIZE: usize = 3;
/// The number of writes after which a stopped member needs a snapshot, with the flags of a member with failpoints.
const BEHIND: usize = 300;
/// The number of concurrent writes.
const AT_ONCE: usize = 20;
const PAUSE: Duration = Duration::from_millis(20);
const LEASE_SECS: i64 = 1000;

/// The failpoints that a member reaches while it receives a snapshot.
const RECEIVING: [&str; 6] = [
    "raftBeforeSaveSnap",
    "raftAfterSaveSnap",
    "raftBeforeApplySnap",
    "raftAfterApplySnap",
    "raftAfterWALRelease",
    "applyBeforeOpenSnapshot",
];

struct FailpointCluster {
    members: Cluster<ConnectedMember>,
    acknowledged: Acknowledged,
    rounds: usize,
}

/// Returns the failpoints at which a member panicked.
pub async fn run(options: &Options, folder: &Path) -> Result<Vec<&'static str>, BoxError> {
    let mut cluster = FailpointCluster::form(options, folder).await?;
    let mut passed = Vec::new();
    for (name, at_leader) in [("raftBeforeLeaderSend", true), ("raftBeforeFollowerSend", false)] {
        if options.wants(name) {
            cluster.panic_while_writing(name, at_leader).await?;
            passed.push(name);
        }
    }
    if options.wants("beforeApplyOneConfChange") {
        cluster.panic_at_conf_change().await?;
        passed.push("beforeApplyOneConfChange");
    }
    if options.wants("beforeLookupWhenForwardLeaseTimeToLive") {
        cluster.panic_at_forwarded_lease().await?;
        passed.push("beforeLookupWhenForwardLeaseTimeToLive");
    }
    for name in RECEIVING.into_iter().filter(|name| options.wants(name)) {
        cluster.panic_while_receiving(name).await?;
        passed.push(name);
    }
    let writes = cluster.acknowledged.len();
    println!(
        "failpoints: three members, {} failpoints, all {writes} acknowledged writes exist, equal hashes",
        passed.len()
    );
    if options.only.is_empty() {
        cluster.hung_disk().await?;
        cluster.leader_moves_while_a_lease_is_looked_up("beforeLookupWhenLeaseTimeToLive").await?;
        cluster.leader_moves_while_a_lease_is_looked_up("beforeLookupWhenForwardLeaseTimeToLive").await?;
    }
    for process in cluster.members.members_mut() {
        member::stop(process).await?;
    }
    Ok(passed)
}

impl FailpointCluster {
    async fn form(options: &Options, folder: &Path) -> Result<FailpointCluster, BoxError> {
        let mut members = Vec::new();
        for index in 0..SIZE {
            let port = options.port + 10 + 3 * index as u16;
            members.push(ConnectedMember::with_failpoints(&format!("m{index}"), &options.binary, folder, port)?);
        }
        let mut members = Cluster::new(members);
        members.start_all()?;
        let mut cluster = FailpointCluster { members, acknowledged: Acknowledged::new(), rounds: 0 };
        cluster.agree().await?;
        Ok(cluster)
    }

    /// Waits until all members respond, then checks that each has all acknowledged writes and that their hashes are
    /// equal.
    async fn agree(&mut self) -> Result<(), BoxError> {
        connected::ready(&mut self.members).await?;
        for member in self.members.values() {
            member.holds(&self.acknowledged).await?;
        }
        connected::same_hashes(&self.members).await.map(drop)
    }

    /// The member that all members report as leader.
    async fn leader(&self) -> Result<usize, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            let mut reported = Vec::new();
            for member in self.members.values() {
                let status = member.status().await;
                reported
                    .extend(status.map(|status| (status.header.map_or(0, |header| header.member_id), status.leader)));
            }
            let leader = reported.first().map_or(0, |(_, leader)| *leader);
            let agreed = reported.len() == SIZE && reported.iter().all(|(_, other)| *other == leader);
            if let Some(index) = reported.iter().position(|(id, _)| *id == leader).filter(|_| agreed) {
                return Ok(index);
            }
            if Instant::now() > deadline {
                return Err(format!("the members do not agree on a leader: {reported:?}").into());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn follower(&self) -> Result<usize, BoxError> {
        Ok((self.leader().await? + 1) % SIZE)
    }

    /// A prefix for the keys of a round.
    fn round(&mut self, name: &str) -> String {
        self.rounds += 1;
        format!("{}/{name}", self.rounds)
    }

    async fn panic_while_writing(&mut self, name: &str, at_leader: bool) -> Result<(), BoxError> {
        let index = if at_leader { self.leader().await? } else { self.follower().await? };
        let prefix = self.round(name);
        let writers = Writers::start(&self.members[index].client, &prefix);
        self.members[index].points().set(name, "panic").await?;
        self.members[index].crashed(name).await?;
        self.acknowledged.extend(writers.finish().await?);
        self.members[index].process.start()?;
        self.agree().await
    }

    /// Adds a learner that is never started. One member panics before it applies the change, and again during its next
    /// start.
    async fn panic_at_conf_change(&mut self) -> Result<(), BoxError> {
        let name = "beforeApplyOneConfChange";
        let (leader, index) = (self.leader().await?, self.follower().await?);
        self.members[index].points().set(name, "panic").await?;
        let added = self.add_learner(leader).await?;
        self.members[index].crashed(name).await?;
        self.members[index].process.start()?;
        self.agree().await?;
        let known = self.members[index].client.members().await?.members.len();
        if known != SIZE + 1 {
            return Err(format!("after {name} the member knows {known} members").into());
        }
        let id = added.member.map_or(0, |member| member.id);
        let deadline = Instant::now() + RECOVERY;
        while let Err(status) = self.members[leader].client.member_remove(id).await {
            timeout(&status, deadline).await?;
        }
        self.agree().await
    }

    /// Adds a learner as soon as the members have been connected for long enough.
    async fn add_learner(&self, leader: usize) -> Result<MemberAddResponse, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            match self.members[leader].client.member_add("http://127.0.0.1:1", true).await {
                Ok(added) => return Ok(added),
                Err(status) => timeout(&status, deadline).await?,
            }
        }
    }

    async fn panic_at_forwarded_lease(&mut self) -> Result<(), BoxError> {
        let name = "beforeLookupWhenForwardLeaseTimeToLive";
        let (leader, follower) = (self.leader().await?, self.follower().await?);
        let lease = self.members[leader].client.grant(LEASE_SECS).await?.id;
        self.members[leader].points().set(name, "panic").await?;
        let asking = tokio::spawn(time_to_live(self.members[follower].client.clone(), lease));
        self.members[leader].crashed(name).await?;
        // The follower repeats its request until a leader responds.
        expect_lease(name, asking.await?)?;
        self.members[leader].process.start()?;
        self.agree().await
    }

    /// A member needs a snapshot and panics while it receives one, and again after its next start.
    async fn panic_while_receiving(&mut self, name: &str) -> Result<(), BoxError> {
        // A leader that has just sent a snapshot keeps far more entries, so another member takes over.
        let (index, leader) = (self.leader().await?, self.follower().await?);
        self.members[index].client.move_leader(self.members[leader].id().await?).await?;
        self.members[index].process.kill()?;
        let prefix = self.round(name);
        let mut writes = JoinSet::new();
        for count in 0..BEHIND {
            let (client, key) = (self.members[leader].client.clone(), format!("{prefix}/{count}"));
            writes.spawn(async move { (client.put(&key, "x".repeat(50)).await, key) });
            while writes.len() >= AT_ONCE || (count + 1 == BEHIND && !writes.is_empty()) {
                let Some((answer, key)) = writes.join_next().await.transpose()? else { break };
                self.acknowledged.insert(key, answer?.header.map_or(0, |header| header.revision));
            }
        }
        self.members[index].start_with(&format!("{name}=panic"))?;
        self.members[index].crashed(name).await?;
        self.members[index].process.start()?;
        self.agree().await
    }

    /// The leader's disk hangs. Another member becomes leader meanwhile, and no acknowledged write is lost.
    async fn hung_disk(&mut self) -> Result<(), BoxError> {
        let old = self.leader().await?;
        self.members[old].points().set("raftBeforeSave", "sleep(\"8s\")").await?;
        let prefix = self.round("hung");
        let other = (old + 1) % SIZE;
        let deadline = Instant::now() + RECOVERY;
        let mut count = 0;
        loop {
            let client = self.members[other].client.clone();
            if let Ok(answer) = client.put(&format!("{prefix}/{count}"), "x").await {
                let revision = answer.header.map_or(0, |header| header.revision);
                self.acknowledged.insert(format!("{prefix}/{count}"), revision);
            }
            count += 1;
            let status = client.status().await?;
            if status.leader != 0 && status.leader != self.members[old].id().await? {
                break;
            }
            if Instant::now() > deadline {
                return Err("the member with the hanging disk is still leader".into());
            }
        }
        if self.members[old].points().count("raftBeforeSave").await? != 1 {
            return Err("the leadership moved only after the disk had recovered".into());
        }
        let answer = self.members[other].client.put(&format!("{prefix}/after"), "x").await?;
        self.acknowledged.insert(format!("{prefix}/after"), answer.header.map_or(0, |header| header.revision));
        self.members[old].points().unset("raftBeforeSave").await?;
        self.agree().await?;
        println!("failpoints: the leadership moves if the leader's disk hangs, no acknowledged write lost");
        Ok(())
    }

    /// A member that is no longer the leader must not report the state of a lease.
    async fn leader_moves_while_a_lease_is_looked_up(&mut self, name: &str) -> Result<(), BoxError> {
        let (leader, follower) = (self.leader().await?, self.follower().await?);
        let asked = if name.contains("Forward") { follower } else { leader };
        let lease = self.members[leader].client.grant(LEASE_SECS).await?.id;
        self.members[leader].points().set(name, "1*sleep(\"2s\")").await?;
        let asking = tokio::spawn(time_to_live(self.members[asked].client.clone(), lease));
        while self.members[leader].points().count(name).await? == 0 {
            tokio::time::sleep(PAUSE).await;
        }
        let target = self.members[follower].id().await?;
        self.members[leader].client.move_leader(target).await?;
        expect_lease(name, asking.await?)?;
        self.members[leader].points().unset(name).await?;
        println!("failpoints: the leader changed during {name}, the response came from the new one");
        self.agree().await
    }
}

/// Waits a moment if a membership change was refused because the members have not been connected for long enough.
async fn timeout(status: &Status, deadline: Instant) -> Result<(), BoxError> {
    if !status.message().contains("unhealthy cluster") || Instant::now() > deadline {
        return Err(status.message().into());
    }
    tokio::time::sleep(PAUSE).await;
    Ok(())
}

async fn time_to_live(client: MemberClient, id: i64) -> Result<LeaseTimeToLiveResponse, Status> {
    let mut lease = LeaseClient::new(client.channel());
    Ok(lease.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }).await?.into_inner())
}

/// The most that a new leader adds to the TTL of each lease, since the old one may have renewed it just before.
const EXTENSION_SECS_MAX: i64 = 3;

fn expect_lease(name: &str, answer: Result<LeaseTimeToLiveResponse, Status>) -> Result<(), BoxError> {
    let answer = answer.map_err(|status| format!("{name}: {status}"))?;
    match answer.granted_ttl == LEASE_SECS && answer.ttl > 0 && answer.ttl <= LEASE_SECS + EXTENSION_SECS_MAX {
        true => Ok(()),
        false => Err(format!("{name}: {answer:?}").into()),
    }
}
