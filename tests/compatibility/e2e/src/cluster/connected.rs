//! Members that each have a client, and calls to all members of such a cluster.

use super::client::MemberClient;
use super::{RECOVERY, hashes, member};
use crate::BoxError;
use proto::etcdserverpb::StatusResponse;
use std::time::{Duration, Instant};
use testkit::cluster::{AsMember, Cluster, Member};

/// A member and its client.
#[derive(Debug)]
pub struct ConnectedMember {
    pub process: Member,
    pub client: MemberClient,
}

impl AsMember for ConnectedMember {
    fn member(&self) -> &Member {
        &self.process
    }

    fn member_mut(&mut self) -> &mut Member {
        &mut self.process
    }
}

impl ConnectedMember {
    /// `limit` is the timeout of calls.
    pub fn new(process: Member, limit: Duration) -> Result<ConnectedMember, BoxError> {
        Ok(ConnectedMember { client: MemberClient::new(&process.client_url(), limit)?, process })
    }

    /// Waits until the member responds to a linearizable read, which learners refuse. Returns an error if it ends.
    pub async fn ready(&mut self) -> Result<(), BoxError> {
        self.ready_within(RECOVERY).await
    }

    pub async fn ready_within(&mut self, timeout: Duration) -> Result<(), BoxError> {
        member::wait_until_ready(&mut self.process, timeout, async || self.client.get("probe", false).await).await
    }

    pub async fn id(&self) -> Result<u64, BoxError> {
        Ok(self.client.status().await?.header.map_or(0, |header| header.member_id))
    }

    /// The status, if the member responds.
    pub async fn status(&self) -> Option<StatusResponse> {
        let can_respond = self.process.is_started() && !self.process.is_paused();
        if can_respond { self.client.status().await.ok() } else { None }
    }
}

/// Starts the members that don't run, resumes the paused ones, and waits until each is ready.
pub async fn start(cluster: &mut Cluster<ConnectedMember>) -> Result<(), BoxError> {
    cluster.start_all()?;
    ready(cluster).await
}

/// Waits until each member is [ready](ConnectedMember::ready).
pub async fn ready(cluster: &mut Cluster<ConnectedMember>) -> Result<(), BoxError> {
    for member in cluster.values_mut() {
        member.ready().await?;
    }
    Ok(())
}

/// Waits for a leader of the highest term that any member reports. Returns its number.
pub async fn leader(cluster: &Cluster<ConnectedMember>) -> Result<usize, BoxError> {
    let deadline = Instant::now() + RECOVERY;
    loop {
        let mut statuses = Vec::new();
        for (number, member) in cluster.iter() {
            statuses.extend(member.status().await.map(|status| (*number, status)));
        }
        let newest = statuses.iter().map(|(_, status)| status.raft_term).max();
        let leads = |status: &StatusResponse| {
            Some(status.raft_term) == newest && status.header.is_some_and(|header| header.member_id == status.leader)
        };
        if let Some((leader, _)) = statuses.iter().find(|(_, status)| leads(status)) {
            return Ok(*leader);
        }
        if Instant::now() > deadline {
            return Err("no member leads".into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until all members have reached one revision and compares their HashKV. Returns the revision.
pub async fn same_hashes(cluster: &Cluster<ConnectedMember>) -> Result<i64, BoxError> {
    hashes::compare(&Vec::from_iter(cluster.values().map(|member| &member.client))).await
}
