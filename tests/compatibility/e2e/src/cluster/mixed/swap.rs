//! Replaces the program of each member on its data directory, one by one and the leader last, as docs/replace-etcd.md
//! describes.

use super::{MixedCluster, Program};
use crate::BoxError;
use crate::cluster::{connected, member};

impl MixedCluster {
    /// Starts another program on the directories of all members.
    pub(super) async fn swap(&mut self, program: &Program, users: &str) -> Result<(), BoxError> {
        let leader = connected::leader(&self.members).await?;
        let mut indexes: Vec<usize> = self.members.keys().copied().collect();
        indexes.sort_by_key(|index| *index == leader);
        for index in indexes {
            if connected::leader(&self.members).await? == index {
                self.lead_any_but(index).await?;
            }
            self.announce_stop(index);
            let member = &mut self.members[index].process;
            member::stop(member).await?;
            member.binary.clone_from(&program.binary);
            member.flags = MixedCluster::flags(program);
            member.start()?;
            self.ready(index).await?;
            self.same_users(index, users).await?;
            if program.v2 {
                super::v2::check(&self.address(index).client_url())?;
            }
            self.step(&format!("member {index} continues as {}", program.name)).await?;
        }
        Ok(())
    }
}
