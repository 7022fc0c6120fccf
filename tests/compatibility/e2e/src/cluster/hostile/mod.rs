//! Sends bad input to the peer port of a running cluster: it must respond as etcd does, no member may exit, and the
//! data must not change.

mod cases;
pub(super) mod http;
mod impostor;

use super::connected::{self, ConnectedMember};
use super::member;
use crate::BoxError;
use crate::cluster::{RECOVERY, keep_logs};
use crate::workload;
use cases::MemberState;
use http::Response;
use impostor::Impostor;
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::cluster::Cluster;

/// The number of members.
const SIZE: usize = 3;
const CALL: Duration = Duration::from_secs(5);
/// The timeout of a response. After some errors, the server closes the connection only after 5 s.
const TIMEOUT: Duration = Duration::from_millis(700);
/// How long the malicious member serves random data.
const GARBAGE: Duration = Duration::from_secs(4);

/// The responses of a program: the name of each request, whether to compare the response, and the response.
pub type Responses = Vec<(String, bool, Response)>;

/// The state that must not change.
#[derive(Debug, PartialEq)]
struct Contents {
    revision: i64,
    hash: (u32, i64),
    members: Vec<(u64, Vec<String>, bool)>,
}

struct TestCluster {
    cluster: Cluster<ConnectedMember>,
    port: u16,
    scratch: TempDir,
    cluster_id: u64,
    removed: u64,
}

/// Sends all requests to a cluster of the program. `poisoned` includes those that etcd does not survive: random data on
/// the streams between members can make it lose its leader, or crash it. `rounds` is the amount of random input.
pub async fn run(name: &str, binary: &Path, poisoned: bool, rounds: u32, port: u16) -> Result<Responses, BoxError> {
    let mut target = TestCluster::form(name, binary, port).await?;
    let done = target.all(poisoned, rounds).await;
    if done.is_err() {
        keep_logs(target.scratch.path());
    }
    done
}

impl TestCluster {
    async fn form(name: &str, binary: &Path, port: u16) -> Result<TestCluster, BoxError> {
        let scratch = TempDir::new(&format!("hostile-peer-{name}"));
        let mut members = Vec::new();
        for index in 0..SIZE {
            let member = member::new(&format!("m{index}"), binary, member::address(port, index), scratch.path())?;
            members.push(ConnectedMember::new(member, CALL)?);
        }
        let mut cluster = Cluster::new(members);
        connected::start(&mut cluster).await?;
        let mut target = TestCluster { cluster, port, scratch, cluster_id: 0, removed: 0 };
        workload::run(&target.cluster[0].client.channel(), 3, 300).await?;
        let header = target.cluster[0].client.status().await?.header.unwrap_or_default();
        target.cluster_id = header.cluster_id;
        target.removed = target.add_learner(port + 2 * SIZE as u16 + 1).await?;
        target.cluster[0].client.member_remove(target.removed).await?;
        Ok(target)
    }

    /// Adds a learner at a port of loopback. Retries until the cluster accepts the change.
    async fn add_learner(&self, port: u16) -> Result<u64, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            match self.cluster[0].client.member_add(&format!("http://127.0.0.1:{port}"), true).await {
                Ok(added) => return Ok(added.member.map_or(0, |member| member.id)),
                Err(status) if Instant::now() > deadline => return Err(status.message().to_owned().into()),
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    }

    async fn contents(&self) -> Result<Contents, BoxError> {
        let revision = connected::same_hashes(&self.cluster).await?;
        let hash = self.cluster[0].client.hash_kv(revision).await?;
        let listed = self.cluster[0].client.members().await?.members;
        let mut members: Vec<_> = listed.into_iter().map(|m| (m.id, m.peer_urls, m.is_learner)).collect();
        members.sort();
        Ok(Contents { revision, hash: (hash.hash, hash.compact_revision), members })
    }

    async fn state(&self, index: usize) -> Result<MemberState, BoxError> {
        let status = self.cluster[index].client.status().await?;
        let listed = self.cluster[index].client.members().await?.members;
        let file = self.scratch.path().join("database");
        workload::save_snapshot(&self.cluster[index].client.channel(), &file).await?;
        let mut database = std::fs::read(&file)?;
        // A snapshot for clients ends with a hash, one for members does not.
        database.truncate(database.len() - database.len() % 512);
        Ok(MemberState {
            cluster: self.cluster_id,
            target: status.header.map_or(0, |header| header.member_id),
            leader: status.leader,
            voters: listed.iter().filter(|member| !member.is_learner).map(|member| member.id).collect(),
            removed: self.removed,
            term: status.raft_term,
            index: status.raft_index,
            database,
        })
    }

    async fn all(&mut self, poisoned: bool, rounds: u32) -> Result<Responses, BoxError> {
        let before = self.contents().await?;
        let leader = connected::leader(&self.cluster).await?;
        let mut answers = Vec::new();
        for (role, index) in [("leader", leader), ("follower", (leader + 1) % SIZE)] {
            let state = self.state(index).await?;
            let address = &self.cluster[index].process.listen;
            let address = format!("{}:{}", address.host, address.peer_port);
            for case in cases::all(&state, rounds) {
                if !case.beside && !poisoned {
                    continue;
                }
                let answer = http::exchange(&address, &case.bytes, case.ends, TIMEOUT).await;
                let name = format!("{role}: {}", case.name);
                self.alive(&name).await?;
                let mut answer = answer.map_err(|failure| format!("{name}: {failure}"))?;
                if !case.bodies || answer.status == 200 {
                    answer.body.clear();
                }
                // Details in parentheses come from decoders and disks and are not compared.
                if case.name.starts_with("a snapshot") {
                    answer.body.truncate(answer.body.find(" (").unwrap_or(answer.body.len()));
                }
                answers.push((name, case.beside, answer));
            }
            self.unchanged(&before, role).await?;
        }
        if poisoned {
            self.garbage().await?;
            self.unchanged(&before, "random data on streams").await?;
        }
        self.goes_on().await?;
        Ok(answers)
    }

    async fn alive(&mut self, after: &str) -> Result<(), BoxError> {
        for member in self.cluster.members_mut() {
            member.check_not_ended().map_err(|failure| format!("after {after}: {failure}"))?;
            if member.has_panicked() {
                return Err(format!("{} panicked after {after}:\n{}", member.name, member.tail()).into());
            }
        }
        Ok(())
    }

    async fn unchanged(&mut self, before: &Contents, after: &str) -> Result<(), BoxError> {
        connected::ready(&mut self.cluster).await?;
        let now = self.contents().await?;
        if now == *before { Ok(()) } else { Err(format!("after {after}: {now:?} instead of {before:?}").into()) }
    }

    /// Adds a learner that sends random data on its streams.
    async fn garbage(&mut self) -> Result<(), BoxError> {
        let port = self.port + 2 * SIZE as u16 + 3;
        let id = self.add_learner(port).await?;
        let impostor = Impostor::start(&format!("127.0.0.1:{port}"), self.cluster_id, id).await?;
        tokio::time::sleep(GARBAGE).await;
        self.alive("random data on streams").await?;
        println!("    {} streams with random data", impostor.served());
        if impostor.served() < 12 {
            return Err("too few streams were opened to test all kinds of data".into());
        }
        self.cluster[0].client.member_remove(id).await?;
        Ok(())
    }

    /// Writes through each member, and compares the members afterwards.
    async fn goes_on(&mut self) -> Result<(), BoxError> {
        for round in 0..10 {
            for member in self.cluster.values() {
                member.client.put(&format!("after/{round}"), "x").await?;
            }
        }
        connected::same_hashes(&self.cluster).await?;
        self.alive("the last writes").await
    }
}
