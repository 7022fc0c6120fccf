//! The members of `mixed-random`: processes of two programs that join and leave, each with a client of root.

use crate::BoxError;
use crate::auth::FAST_PASSWORDS;
use crate::cluster::RECOVERY;
use crate::cluster::member::{Member, MemberAddress};
use crate::cluster::mixed::{Program, until};
use client::{Client, Config, Credentials, Error, methods};
use proto::errors::ClientError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmMember, AlarmRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MoveLeaderRequest, RangeRequest, StatusRequest,
};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::server::tail;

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

/// The members by the index of their ports.
pub struct RandomCluster {
    programs: [Program; 2],
    port: u16,
    /// The number of members so far, used for their names.
    count: usize,
    pub members: BTreeMap<usize, RunningMember>,
    /// The last field, so that it is removed after the processes that write to it have ended.
    pub scratch: TempDir,
}

/// A client of one member, with or without a user.
pub fn client_of(address: &MemberAddress, user: Option<(&str, &str)>) -> Client {
    let credentials = user.map(|(user, password)| Credentials { user: user.to_owned(), password: password.to_owned() });
    let config = Config { endpoints: vec![address.client_url()], credentials, ..Config::default() };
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
        let mut cluster = RandomCluster { programs, port, count: 0, members: BTreeMap::new(), scratch };
        let mut members = Vec::new();
        for (index, kind) in kinds.iter().enumerate() {
            members.push((*kind, cluster.member(index, *kind)?));
        }
        let initial: Vec<String> =
            members.iter().map(|(_, m)| format!("{}={}", m.name, m.address.peer_url())).collect();
        for (index, (kind, mut process)) in members.into_iter().enumerate() {
            process.initial.0 = initial.join(",");
            process.start()?;
            cluster.insert(index, kind, process, 0, false);
        }
        for index in 0..kinds.len() {
            cluster.ready(index).await?;
            let id = limited(&cluster.members[&index].client).call(&methods::STATUS, StatusRequest {}).await?.header;
            cluster.members.get_mut(&index).ok_or("no such member")?.id = id.map_or(0, |header| header.member_id);
        }
        Ok(cluster)
    }

    fn insert(&mut self, index: usize, kind: usize, process: Member, id: u64, is_learner: bool) {
        // Learners accept no logins.
        let client = client_of(&process.address, (!is_learner).then_some((ROOT, ROOT)));
        self.members.insert(index, RunningMember { process, id, kind, is_learner, client });
    }

    fn member(&mut self, index: usize, kind: usize) -> Result<Member, BoxError> {
        let program = &self.programs[kind];
        let name = format!("{}-{}", program.name, self.count);
        self.count += 1;
        let folder = self.scratch.path().join(&name);
        std::fs::create_dir_all(&folder)?;
        let address = MemberAddress::loopback(self.port + 2 * u16::try_from(index)?);
        let mut member = Member::new(&name, &program.binary, address, folder.join("data"));
        let flags = ["--snapshot-count", SNAPSHOT_COUNT].iter().chain(FAST_PASSWORDS).map(ToString::to_string);
        member.extra = flags.chain(program.flags.iter().cloned()).collect();
        Ok(member)
    }

    /// A peer URL at which no member listens.
    pub fn unused_url(&self, number: u16) -> String {
        MemberAddress::loopback(self.port + 2 * (MEMBERS_MAX + number)).peer_url()
    }

    pub fn voters(&self) -> Vec<usize> {
        self.members.iter().filter(|(_, member)| !member.is_learner).map(|(index, _)| *index).collect()
    }

    pub fn names(&self) -> Vec<&str> {
        self.members.values().map(|member| member.process.name.as_str()).collect()
    }

    /// Waits until a member responds to a linearizable read. A learner must only run.
    pub async fn ready(&mut self, index: usize) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            self.must_run(index)?;
            let member = &self.members[&index];
            let client = limited(&member.client);
            let answer = match member.is_learner {
                true => client.call(&methods::STATUS, StatusRequest {}).await.map(|_| ()),
                false => {
                    let probe = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
                    client.call(&methods::RANGE, probe).await.map(|_| ())
                }
            };
            match answer {
                Ok(()) => return Ok(()),
                // Only a running server reports a damaged database, or knows users.
                Err(error) if matches!(error.known(), Some(ClientError::Corrupt | ClientError::UserEmpty)) => {
                    return Ok(());
                }
                Err(error) if Instant::now() > deadline => {
                    return Err(format!("{} does not respond: {error}", member.process.name).into());
                }
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// Returns an error if the process has exited.
    fn must_run(&mut self, index: usize) -> Result<(), BoxError> {
        let process = &mut self.members.get_mut(&index).ok_or("no such member")?.process;
        match process.ended()? {
            None => Ok(()),
            Some(status) => Err(format!("{} ended with {status}:\n{}", process.name, tail(&process.log())).into()),
        }
    }

    pub fn all_run(&mut self) -> Result<(), BoxError> {
        let indexes: Vec<usize> = self.members.keys().copied().collect();
        indexes.into_iter().try_for_each(|index| self.must_run(index))
    }

    pub async fn leader(&self) -> Result<usize, BoxError> {
        let deadline = Instant::now() + RECOVERY;
        loop {
            for (index, member) in &self.members {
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
        let (deadline, target_id) = (Instant::now() + RECOVERY, self.members[&index].id);
        loop {
            let leader = self.leader().await?;
            if leader == index {
                return Ok(());
            }
            let request = MoveLeaderRequest { target_id };
            let moved = limited(&self.members[&leader].client).call(&methods::MOVE_LEADER, request).await;
            if Instant::now() > deadline {
                return Err(format!("{} does not become leader: {moved:?}", self.members[&index].process.name).into());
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
        let request = MemberAddRequest { peer_urls: vec![process.address.peer_url()], is_learner: true };
        let added = until(|| call(&any, &methods::MEMBER_ADD, request.clone())).await?;
        let initial = added.members.iter().flat_map(|m| {
            let name = if m.name.is_empty() { &process.name } else { &m.name };
            m.peer_urls.iter().map(move |url| format!("{name}={url}"))
        });
        process.initial = (initial.collect::<Vec<_>>().join(","), "existing");
        process.start()?;
        self.insert(index, kind, process, added.member.map_or(0, |member| member.id), true);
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
        let (leader, id) = (self.members[&self.leader().await?].client.clone(), self.members[&index].id);
        until(|| call(&leader, &methods::MEMBER_PROMOTE, MemberPromoteRequest { id })).await?;
        let member = self.members.get_mut(&index).ok_or("no such member")?;
        (member.is_learner, member.client) = (false, client_of(&member.process.address, Some((ROOT, ROOT))));
        self.ready(index).await
    }

    /// Removes a member. Its process must exit.
    pub async fn leave(&mut self, index: usize) -> Result<(), BoxError> {
        let mut gone = self.members.remove(&index).ok_or("no such member")?;
        let any = self.any_voter();
        until(|| call(&any, &methods::MEMBER_REMOVE, MemberRemoveRequest { id: gone.id })).await?;
        let deadline = Instant::now() + RECOVERY;
        while gone.process.running()? {
            if Instant::now() > deadline {
                return Err(format!("{} was removed and is still running", gone.process.name).into());
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Kills or stops a member, and starts it again.
    pub async fn restart(&mut self, index: usize, killed: bool) -> Result<(), BoxError> {
        let process = &mut self.members.get_mut(&index).ok_or("no such member")?.process;
        match killed {
            true => process.kill()?,
            false => process.stop().await?,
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
