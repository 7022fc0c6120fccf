//! The members of `mixed-random`: processes of two programs that join and leave, each with a client of root.

use crate::BoxError;
use crate::auth::FAST_PASSWORDS;
use crate::cluster::mixed::{Program, until};
use crate::cluster::{RECOVERY, member};
use client::{Client, Config, Credentials, Error, methods};
use proto::errors::ClientError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MoveLeaderRequest, RangeRequest, StatusRequest,
};
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::cluster::{AsMember, Cluster, Member};

/// The timeout of a call.
pub const CALL: Duration = Duration::from_secs(10);
/// Small, so that members restart from snapshot files and new members need a snapshot.
const SNAPSHOT_COUNT: &str = "100";
/// The maximum number of members at a time.
const MEMBERS_MAX: u16 = 8;
const PAUSE: Duration = Duration::from_millis(50);
pub const ROOT: &str = "root";

/// A running member and its role in the cluster.
pub struct RunningMember {
    pub process: Member,
    pub id: u64,
    /// The index of its program.
    pub kind: usize,
    pub is_learner: bool,
    /// With root's credentials, or without any for a learner.
    pub client: Client,
}

impl AsMember for RunningMember {
    fn member(&self) -> &Member {
        &self.process
    }

    fn member_mut(&mut self) -> &mut Member {
        &mut self.process
    }
}

/// The members by the index of their ports.
pub struct RandomCluster {
    programs: [Program; 2],
    port: u16,
    /// The number of members so far, used for their names.
    count: usize,
    pub members: Cluster<RunningMember>,
    /// The last field, so that it is removed after the processes that write to it have ended.
    pub scratch: TempDir,
}

/// A client of one member, with or without a user.
pub fn client_of(member: &Member, user: Option<(&str, &str)>) -> Client {
    let credentials = user.map(|(user, password)| Credentials { user: user.to_owned(), password: password.to_owned() });
    let config = Config { endpoints: vec![member.client_url()], credentials, ..Config::default() };
    Client::new(config).expect("invariant: the endpoint of a member is well formed")
}

/// The same client with the timeout for one call.
pub fn limited(client: &Client) -> Client {
    client.until(Some(tokio::time::Instant::now() + CALL))
}

impl RandomCluster {
    /// Starts a cluster. `kinds` are indexes of `programs`, one per member.
    pub async fn form(
        programs: [Program; 2],
        kinds: &[usize],
        port: u16,
        name: &str,
    ) -> Result<RandomCluster, BoxError> {
        let scratch = TempDir::new(&format!("random-{name}"));
        let mut cluster = RandomCluster { programs, port, count: 0, members: Cluster::default(), scratch };
        for (index, kind) in kinds.iter().enumerate() {
            let process = cluster.member(index, *kind)?;
            cluster.insert(index, *kind, process, 0, false);
        }
        cluster.members.set_initial_cluster();
        cluster.members.start_all()?;
        for index in 0..kinds.len() {
            cluster.ready(index).await?;
            let id = limited(&cluster.members[index].client).call(&methods::STATUS, StatusRequest {}).await?.header;
            cluster.members[index].id = id.map_or(0, |header| header.member_id);
        }
        Ok(cluster)
    }

    fn insert(&mut self, index: usize, kind: usize, process: Member, id: u64, is_learner: bool) {
        // Learners accept no logins.
        let client = client_of(&process, (!is_learner).then_some((ROOT, ROOT)));
        self.members.insert(index, RunningMember { process, id, kind, is_learner, client });
    }

    fn member(&mut self, index: usize, kind: usize) -> Result<Member, BoxError> {
        let program = &self.programs[kind];
        let name = format!("{}-{}", program.name, self.count);
        self.count += 1;
        let member = member::new(&name, &program.binary, member::address(self.port, index), self.scratch.path())?;
        Ok(member.with(["--snapshot-count", SNAPSHOT_COUNT]).with(FAST_PASSWORDS.iter().copied()).with(&program.flags))
    }

    /// A peer URL at which no member listens.
    pub fn unused_url(&self, number: u16) -> String {
        member::address(self.port, usize::from(MEMBERS_MAX + number)).peer_url()
    }

    pub fn voters(&self) -> Vec<usize> {
        self.members.iter().filter(|(_, member)| !member.is_learner).map(|(index, _)| *index).collect()
    }

    pub fn names(&self) -> Vec<&str> {
        self.members.values().map(|member| member.process.name.as_str()).collect()
    }

    /// Waits until a member responds to a linearizable read. A learner must only run.
    pub async fn ready(&mut self, index: usize) -> Result<(), BoxError> {
        let RunningMember { process, client, is_learner, .. } = &mut self.members[index];
        let probe = async || {
            let answer = match *is_learner {
                true => call(client, &methods::STATUS, StatusRequest {}).await.map(|_| ()),
                false => {
                    let probe = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
                    call(client, &methods::RANGE, probe).await.map(|_| ())
                }
            };
            match answer {
                // Only a running server reports a damaged database, or knows users.
                Err(error) if matches!(error.known(), Some(ClientError::Corrupt | ClientError::UserEmpty)) => Ok(()),
                answer => answer,
            }
        };
        member::wait_until_ready(process, RECOVERY, probe).await
    }

    pub async fn leader(&self) -> Result<usize, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            for (index, member) in self.members.iter() {
                let Ok(status) = limited(&member.client).call(&methods::STATUS, StatusRequest {}).await else {
                    continue;
                };
                if status.leader != 0 && status.leader == member.id {
                    return Ok(*index);
                }
            }
            if Instant::now() > deadline {
                return Err("no member leads".into());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes this member the leader.
    pub async fn lead(&self, index: usize) -> Result<(), BoxError> {
        let (deadline, target_id) = (Instant::now() + RECOVERY, self.members[index].id);
        loop {
            let leader = self.leader().await?;
            if leader == index {
                return Ok(());
            }
            let request = MoveLeaderRequest { target_id };
            let moved = limited(&self.members[leader].client).call(&methods::MOVE_LEADER, request).await;
            if Instant::now() > deadline {
                return Err(format!("{} does not become leader: {moved:?}", self.members[index].process.name).into());
            }
            if moved.is_err() {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Adds a member of this program as a learner.
    pub async fn join(&mut self, kind: usize) -> Result<usize, BoxError> {
        let index = (0..).find(|index| !self.members.contains_key(index)).unwrap_or_default();
        let mut process = self.member(index, kind)?;
        self.drop_absent().await?;
        let any = self.any_voter();
        let request = MemberAddRequest { peer_urls: vec![process.peer_url()], is_learner: true };
        let added = until(|| call(&any, &methods::MEMBER_ADD, request.clone())).await?;
        let id = member::join(&mut process, &added);
        process.start()?;
        self.insert(index, kind, process, id, true);
        self.ready(index).await?;
        Ok(index)
    }

    /// Removes members that were added and never started.
    async fn drop_absent(&self) -> Result<(), BoxError> {
        let any = self.any_voter();
        let known =
            until(|| call(&any, &methods::MEMBER_LIST, MemberListRequest { linearizable: true })).await?.members;
        for id in known.iter().map(|member| member.id).filter(|id| self.members.values().all(|member| member.id != *id))
        {
            until(|| call(&any, &methods::MEMBER_REMOVE, MemberRemoveRequest { id })).await?;
        }
        Ok(())
    }

    pub async fn promote(&mut self, index: usize) -> Result<(), BoxError> {
        // Another member would forward root's token to the leader, which may have restarted since it issued the token.
        let (leader, id) = (self.members[self.leader().await?].client.clone(), self.members[index].id);
        until(|| call(&leader, &methods::MEMBER_PROMOTE, MemberPromoteRequest { id })).await?;
        let member = &mut self.members[index];
        (member.is_learner, member.client) = (false, client_of(&member.process, Some((ROOT, ROOT))));
        self.ready(index).await
    }

    /// Removes a member. Its process must exit.
    pub async fn leave(&mut self, index: usize) -> Result<(), BoxError> {
        let mut gone = self.members.remove(&index).ok_or("no such member")?;
        let any = self.any_voter();
        until(|| call(&any, &methods::MEMBER_REMOVE, MemberRemoveRequest { id: gone.id })).await?;
        if member::wait_for_end(&mut gone.process, RECOVERY).await?.is_none() {
            return Err(format!("{} was removed and is still running", gone.process.name).into());
        }
        Ok(())
    }

    /// Kills or stops a member, and starts it again.
    pub async fn restart(&mut self, index: usize, killed: bool) -> Result<(), BoxError> {
        let process = &mut self.members[index].process;
        match killed {
            true => process.kill()?,
            false => member::stop(process).await?,
        }
        process.start()?;
        self.ready(index).await
    }

    /// The client of any voter.
    pub fn any_voter(&self) -> Client {
        let voter = self.members.values().find(|member| !member.is_learner);
        voter.expect("invariant: a cluster has voters").client.clone()
    }

    /// Ends all alarms, so that writes are accepted.
    pub async fn end_alarms(&self) -> Result<(), BoxError> {
        let any = self.any_voter();
        let found = until(|| call(&any, &methods::ALARM, AlarmRequest::default())).await?.alarms;
        for AlarmMember { member_id, alarm } in found {
            let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
            until(|| call(&any, &methods::ALARM, request)).await?;
        }
        Ok(())
    }
}

async fn call<Q, A>(client: &Client, method: &client::Method<Q, A>, request: Q) -> Result<A, Error>
where
    Q: prost::Message + Clone + 'static,
    A: prost::Message + Default + 'static,
{
    limited(client).call(method, request).await
}
