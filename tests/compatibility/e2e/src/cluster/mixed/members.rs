//! The members of a mixed cluster: their processes, and calls to all of them.

use super::{MixedCluster, Program, SNAPSHOT_COUNT};
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::connected::ConnectedMember;
use crate::cluster::member;
use testkit::cluster::Address;

impl MixedCluster {
    pub(super) fn address(&self, index: usize) -> Address {
        member::address(self.port, index)
    }

    pub(super) fn member(&self, index: usize, program: &Program) -> Result<ConnectedMember, BoxError> {
        let name = format!("{}-{index}", program.name);
        let process = member::new(&name, &program.binary, self.address(index), self.scratch.path())?;
        Ok(ConnectedMember { process: process.with(MixedCluster::flags(program)), client: self.clients[index].clone() })
    }

    pub(super) fn flags(program: &Program) -> Vec<String> {
        let count = ["--snapshot-count".to_owned(), SNAPSHOT_COUNT.to_owned()];
        count.into_iter().chain(program.flags.iter().cloned()).collect()
    }

    /// Waits until a member responds to a linearizable read. Learners refuse it.
    pub(super) async fn ready(&mut self, index: usize) -> Result<(), BoxError> {
        self.members[index].ready().await?;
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

    /// Any of the running members.
    pub(super) fn any_member(&self) -> &MemberClient {
        let index = self.members.keys().next_back().copied().unwrap_or_default();
        &self.clients[index]
    }

    /// The index at which the members have equal v2 keys.
    pub(super) async fn same_trees(&self) -> Result<Option<u64>, BoxError> {
        let Some(clients) = &self.v2_clients else { return Ok(None) };
        let ports = self.members.keys().map(|index| self.address(*index).client_port).collect();
        clients.compare(ports).await.map(Some)
    }
}
