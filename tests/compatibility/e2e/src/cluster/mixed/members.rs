//! The members of a mixed cluster: their processes, and calls to all of them.

use super::{MixedCluster, Program, SNAPSHOT_COUNT};
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::member::{Member, MemberAddress};
use crate::cluster::{RECOVERY, hashes};
use std::time::{Duration, Instant};
use testkit::server::tail;

impl MixedCluster {
    pub(super) fn address(&self, index: usize) -> MemberAddress {
        MemberAddress::loopback(self.port + 2 * index as u16)
    }

    pub(super) fn member(&self, index: usize, program: &Program) -> Result<Member, BoxError> {
        let folder = self.scratch.path().join(format!("p{index}"));
        std::fs::create_dir_all(&folder)?;
        let name = format!("{}-{index}", program.name);
        let mut member = Member::new(&name, &program.binary, self.address(index), folder.join("data"));
        member.extra = MixedCluster::flags(program);
        Ok(member)
    }

    pub(super) fn flags(program: &Program) -> Vec<String> {
        let count = ["--snapshot-count".to_owned(), SNAPSHOT_COUNT.to_owned()];
        count.into_iter().chain(program.flags.iter().cloned()).collect()
    }

    /// Waits until a member responds to a linearizable read. Learners refuse it.
    pub(super) async fn ready(&mut self, index: usize) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            self.must_run(index)?;
            match self.clients[index].get("probe", false).await {
                Ok(_) => break,
                Err(status) if Instant::now() > deadline => {
                    return Err(format!("member {index} does not respond: {status}").into());
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        if let Some(clients) = &self.v2_clients {
            clients.open(self.address(index).client_port);
        }
        Ok(())
    }

    /// Tells the clients of the v2 API that a member is about to stop.
    pub(super) fn announce_stop(&self, index: usize) {
        if let Some(clients) = &self.v2_clients {
            clients.close(self.address(index).client_port);
        }
    }

    pub(super) fn must_run(&mut self, index: usize) -> Result<(), BoxError> {
        let member = self.members.get_mut(&index).ok_or("there is no such member")?;
        match member.ended()? {
            None => Ok(()),
            Some(status) => Err(format!("{} ended with {status}:\n{}", member.name, tail(&member.log())).into()),
        }
    }

    /// Any of the running members.
    pub(super) fn any_member(&self) -> &MemberClient {
        let index = self.members.keys().next_back().copied().unwrap_or_default();
        &self.clients[index]
    }

    pub(super) async fn leader(&self) -> Result<usize, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            for index in self.members.keys() {
                let Ok(status) = self.clients[*index].status().await else { continue };
                if status.leader != 0 && Some(&status.leader) == self.ids.get(index) {
                    return Ok(*index);
                }
            }
            if Instant::now() > deadline {
                return Err("no member leads".into());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    pub(super) async fn hashes(&self) -> Result<i64, BoxError> {
        let clients: Vec<&MemberClient> = self.members.keys().map(|index| &self.clients[*index]).collect();
        hashes::compare(&clients).await
    }

    /// The index at which the members have equal v2 keys.
    pub(super) async fn same_trees(&self) -> Result<Option<u64>, BoxError> {
        let Some(clients) = &self.v2_clients else { return Ok(None) };
        let ports = self.members.keys().map(|index| self.address(*index).client_port).collect();
        clients.compare(ports).await.map(Some)
    }
}
