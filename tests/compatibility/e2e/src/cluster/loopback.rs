//! A cluster of three members on loopback with default timings, for tests without network or disk faults.

use super::client::MemberClient;
use super::member::{Member, MemberAddress};
use crate::BoxError;
use crate::cluster::{RECOVERY, hashes};
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::server::tail;

/// The number of members.
pub const SIZE: usize = 3;

/// The members and their clients.
pub struct LoopbackCluster {
    pub members: Vec<Member>,
    pub clients: Vec<MemberClient>,
}

impl LoopbackCluster {
    /// Starts all members on ports from `port` on, with their data in `folder`, and waits until each responds. `limit`
    /// is the timeout of calls.
    pub async fn form(binary: &Path, folder: &Path, port: u16, limit: Duration) -> Result<LoopbackCluster, BoxError> {
        let (mut members, mut clients) = (Vec::new(), Vec::new());
        for index in 0..SIZE {
            let address = MemberAddress::loopback(port + 2 * index as u16);
            clients.push(MemberClient::new(&address.client_url(), limit)?);
            let folder = folder.join(format!("m{index}"));
            std::fs::create_dir_all(&folder)?;
            members.push(Member::new(&format!("m{index}"), binary, address, folder.join("data")));
        }
        let initial: Vec<String> = members.iter().map(|m| format!("{}={}", m.name, m.address.peer_url())).collect();
        for member in &mut members {
            member.initial.0 = initial.join(",");
            member.start()?;
        }
        let cluster = LoopbackCluster { members, clients };
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Waits until each member responds to a linearizable read.
    pub async fn ready(&self) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        for client in &self.clients {
            while let Err(status) = client.get("probe", false).await {
                if Instant::now() > deadline {
                    let logs: Vec<String> = self.members.iter().map(|member| tail(&member.log())).collect();
                    return Err(format!("{}\n{}", status.message(), logs.join("\n")).into());
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    /// The index of the leader.
    pub async fn leader(&self) -> Result<usize, BoxError> {
        for (index, client) in self.clients.iter().enumerate() {
            let status = client.status().await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(index);
            }
        }
        Err("no member leads".into())
    }

    /// Compares the hashes of all members. Returns the revision.
    pub async fn same_hashes(&self) -> Result<i64, BoxError> {
        hashes::compare(&self.clients.iter().collect::<Vec<_>>()).await
    }
}
