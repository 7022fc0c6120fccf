//! Replaces members by new ones of another program.

use super::{MixedCluster, Program, auth, curl, until};
use crate::BoxError;
use crate::cluster::{RECOVERY, connected, member};
use std::time::{Duration, Instant};

impl MixedCluster {
    /// A member of another program joins and becomes leader, and an old member is removed.
    pub(super) async fn replace(&mut self, comes: usize, goes: usize, program: &Program) -> Result<(), BoxError> {
        let ends = if self.sessions.are_needed() { Some(self.begin_lease(comes).await?) } else { None };
        self.join(comes, program).await?;
        self.step(&format!("{}-{comes} joined", program.name)).await?;
        self.lead(comes).await?;
        self.step(&format!("{}-{comes} leads", program.name)).await?;
        self.leave(goes).await?;
        if let Some(key) = ends {
            self.end_lease(&key).await?;
        }
        self.step(&format!("member {goes} left")).await
    }

    pub(super) async fn join(&mut self, index: usize, program: &Program) -> Result<(), BoxError> {
        let mut member = self.member(index, program)?;
        let url = member.process.peer_url();
        let added = until(|| self.any_member().member_add(&url, true)).await?;
        let id = member::join(&mut member.process, &added);
        self.wait_until_listed(id).await?;
        member.process.start()?;
        let voters = self.members.keys().next_back().copied().unwrap_or_default();
        self.members.insert(index, member);
        self.ids.insert(index, id);
        if self.sessions.are_needed() {
            auth::update_learner(&self.clients[voters], id, &url).await?;
        }
        let promoted = until(|| self.clients[voters].member_promote(id)).await;
        self.members[index].process.check_not_ended()?;
        promoted?;
        self.ready(index).await?;
        self.got_snapshot(index)
    }

    /// A new member of etcd exits if the first member that it asks has not applied its addition yet.
    async fn wait_until_listed(&self, id: u64) -> Result<(), BoxError> {
        for &index in self.members.keys() {
            until(|| async {
                let list = self.clients[index].members().await.map_err(|status| status.to_string())?;
                let is_listed = list.members.iter().any(|member| member.id == id);
                is_listed.then_some(()).ok_or_else(|| format!("member {index} does not list {id:x}"))
            })
            .await?;
        }
        Ok(())
    }

    /// Checks that the new member received a snapshot.
    fn got_snapshot(&self, index: usize) -> Result<(), BoxError> {
        let url = format!("{}/metrics", self.address(index).client_url());
        let text = curl(&[&url])?;
        let count = |line: &str| line.starts_with("etcd_network_snapshot_receive_success") && !line.ends_with(" 0");
        if text.lines().any(count) {
            return Ok(());
        }
        Err(format!("member {index} received no snapshot, according to its metrics").into())
    }

    pub(super) async fn lead(&mut self, index: usize) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        let id = self.ids.get(&index).copied().unwrap_or_default();
        loop {
            let leader = connected::leader(&self.members).await?;
            if leader == index {
                return Ok(());
            }
            let moved = self.clients[leader].move_leader(id).await;
            if Instant::now() > deadline {
                return Err(format!("member {index} does not become leader: {moved:?}").into());
            }
            if moved.is_err() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// Removes a member. Its process must exit.
    pub(super) async fn leave(&mut self, index: usize) -> Result<(), BoxError> {
        self.announce_stop(index);
        let id = self.ids.remove(&index).unwrap_or_default();
        // First, since the member that leaves may end before it answers.
        let mut member = self.members.remove(&index).ok_or("there is no such member")?.process;
        until(|| self.any_member().member_remove(id)).await?;
        if member::wait_for_end(&mut member, Duration::from_secs(30)).await?.is_none() {
            return Err(format!("{} was removed and is still running", member.name).into());
        }
        if member.has_panicked() {
            return Err(format!("{} panicked", member.name).into());
        }
        Ok(())
    }
}
