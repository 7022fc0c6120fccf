//! What several commands share: finding the ready members, removing a member safely, and retrying until a deadline.

use std::time::{Duration, Instant};

use autopilot::readiness::Unchecked;
use autopilot::{name_of, readiness};
use cli::exit::Exit;
use cli::{Invocation, TypedFlag, print};
use client::{Client, Code, Error, methods};
use ctl_common::views;
use futures_util::future::join_all;
use proto::errors::ClientError;
use proto::etcdserverpb::{
    AlarmRequest, Member, MemberListRequest, MemberRemoveRequest, MoveLeaderRequest, RangeRequest, ResponseHeader,
    StatusRequest,
};
use proto::quoratepb::{MemberReadiness, ReadinessRequest, ReadinessResponse};
use proto::states::Readiness;

use crate::context::Context;
use crate::doctor::{Metrics, metrics_page};

pub const WAIT: TypedFlag<Duration> = TypedFlag::new("wait", "10m", "timeout for the whole replacement");
pub const ALLOW_UNCHECKED: TypedFlag<bool> =
    TypedFlag::new("allow-unchecked", "false", "say yes although some checks are impossible, as with members of etcd");
const PAUSE: Duration = Duration::from_millis(500);
/// A member answers only after it has given up on those that hang, which takes longer than the default command timeout.
const READINESS_TIMEOUT_MIN: Duration = Duration::from_secs(20);

/// Why an attempt has not reached its goal.
pub enum Halt {
    Wait(String),
    Fail(Exit),
}

impl From<Exit> for Halt {
    fn from(exit: Exit) -> Halt {
        Halt::Fail(exit)
    }
}

impl From<Error> for Halt {
    fn from(error: Error) -> Halt {
        use ClientError::{AuthFailed, MemberBadURLs, NoSpace, PermissionDenied, UserEmpty};
        match error.known() {
            Some(AuthFailed | MemberBadURLs | NoSpace | PermissionDenied | UserEmpty) => Halt::Fail(error.into()),
            Some(ClientError::TooManyLearners) => {
                Halt::Wait(format!("{error}; promote or remove one, or raise --max-learners"))
            }
            _ => Halt::Wait(error.to_string()),
        }
    }
}

/// Repeats an attempt until the deadline, and says what it waits for.
pub async fn retry<T>(deadline: Instant, mut attempt: impl AsyncFnMut() -> Result<T, Halt>) -> Result<T, Exit> {
    let mut said = String::new();
    loop {
        match attempt().await {
            Ok(done) => return Ok(done),
            Err(Halt::Fail(exit)) => return Err(exit),
            Err(Halt::Wait(reason)) if Instant::now() >= deadline => return Err(Exit::error(reason)),
            Err(Halt::Wait(reason)) if reason == said => {}
            Err(Halt::Wait(reason)) => {
                cli::errln!("Waiting: {reason}");
                said = reason;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// What [`ALLOW_UNCHECKED`] says.
pub fn unchecked(invocation: &Invocation) -> Unchecked<'static> {
    match invocation.flags.get(ALLOW_UNCHECKED) {
        true => Unchecked::Allow,
        false => Unchecked::Refuse("Nothing else is against it. To go on without these checks, add --allow-unchecked"),
    }
}

/// The member with this name or ID.
pub fn find<'a>(members: impl Iterator<Item = &'a Member> + Clone, word: &str) -> Result<&'a Member, Exit> {
    let is_named_member =
        |member: &&Member| (member.name == word && !word.is_empty()) || u64::from_str_radix(word, 16) == Ok(member.id);
    match members.clone().filter(is_named_member).collect::<Vec<_>>()[..] {
        [member] => Ok(member),
        [] => {
            let names: Vec<String> = members.map(name_of).collect();
            Err(Exit::error(format!(
                "there is no member {}; the members are {}",
                gotext::quote(word),
                names.join(", ")
            )))
        }
        _ => Err(Exit::error(format!("several members are called {}; give the ID", gotext::quote(word)))),
    }
}

/// A client of the cluster that logs no attempts.
pub struct Cluster<'a> {
    ctx: &'a Context,
    client: Client,
}

impl<'a> Cluster<'a> {
    pub fn new(ctx: &'a Context) -> Result<Cluster<'a>, Error> {
        Ok(Cluster { ctx, client: Client::new(client::Config { observer: None, ..ctx.client.config().clone() })? })
    }

    pub fn timed(&self) -> Client {
        self.client.until(Some(self.ctx.deadline()))
    }

    /// Adds the members' client URLs to the client's endpoints, because the given endpoints may belong to members that
    /// are about to be removed.
    pub async fn widen(&mut self) -> Result<(), Error> {
        let (cluster_id, _) = self.status().await?;
        let mut config = self.client.config().clone();
        let members = self.members().await?;
        for client in
            join_all(members.iter().map(|member| self.client_of(member, cluster_id))).await.into_iter().flatten()
        {
            config.endpoints.extend_from_slice(client.endpoints());
        }
        self.client = Client::new(config)?;
        Ok(())
    }

    /// The IDs of the cluster and of its leader.
    async fn status(&self) -> Result<(u64, u64), Error> {
        let status = self.timed().call(&methods::STATUS, StatusRequest {}).await?;
        Ok((status.header.unwrap_or_default().cluster_id, status.leader))
    }

    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let members = self.timed().call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await?.members;
        if members.iter().all(|member| member.peer_urls.is_empty()) {
            return Err(Error::BadEndpoint("the endpoint is a proxy, which hides the members".to_owned()));
        }
        Ok(members)
    }

    /// A client of exactly this member, after it has made a linearizable read.
    async fn client_of(&self, member: &Member, cluster_id: u64) -> Result<Client, String> {
        let mut failure = "it has not started".to_owned();
        for url in &member.client_urls {
            let client = self.ctx.quiet_client(url, true).map_err(|error| error.to_string())?;
            let timed =
                client.until(Some(tokio::time::Instant::now() + self.ctx.dial_timeout().max(Duration::from_secs(2))));
            let list = timed.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await;
            failure = match list.map(|list| list.header.unwrap_or_default()) {
                Ok(header) if (header.cluster_id, header.member_id) == (cluster_id, member.id) => return Ok(client),
                Ok(_) => format!("{url} leads to another member"),
                Err(error) => format!("{url}: {error}"),
            };
        }
        Err(failure)
    }

    /// Fails unless the learner applies a new entry and reports no fault in its data. Without this check, the leader of
    /// an idle cluster would promote a learner that has died or is cut off. A learner that runs etcd refuses logins, so
    /// only its metrics can be used.
    pub async fn check_learner(&self, learner: &Member) -> Result<(), String> {
        let index = self.new_entry().await?;
        tokio::time::sleep(PAUSE).await;
        for url in &learner.client_urls {
            let page = metrics_page(self.ctx, url).await.unwrap_or_default();
            let metrics = Metrics(&page);
            let reports = |name: &str| metrics.value(name).unwrap_or(0) > 0;
            if metrics.member_id() != Some(learner.id) {
                continue;
            } else if reports("quorate_data_damaged") || reports("quorate_data_differing_members") {
                return Err("it reports damaged or differing data; run `doctor`".to_owned());
            }
            let applied = metrics.value("etcd_server_proposals_applied_total").unwrap_or(0).unsigned_abs();
            return if applied >= index { Ok(()) } else { Err("it has not caught up".to_owned()) };
        }
        Err(format!("its metrics can't be read; if it runs and is sound, use `member promote {:x}`", learner.id))
    }

    /// Commits an entry that changes nothing. Returns an index that is not below it.
    async fn new_entry(&self) -> Result<u64, String> {
        let listed = self.timed().call(&methods::ALARM, AlarmRequest::default()).await;
        let header = listed.map_err(|error| error.to_string())?.header.unwrap_or_default();
        let members = self.members().await.map_err(|error| error.to_string())?;
        let voter = members.iter().find(|member| member.id == header.member_id).ok_or("the members have changed")?;
        let client = self.client_of(voter, header.cluster_id).await?.until(Some(self.ctx.deadline()));
        Ok(client.call(&methods::STATUS, StatusRequest {}).await.map_err(|error| error.to_string())?.raft_index)
    }

    /// Which members are ready, and which are connected with each other.
    pub async fn readiness(&self) -> Result<Vec<MemberReadiness>, Error> {
        let mut rows = self.reported_readiness().await?;
        let ids: Vec<u64> = rows.iter().filter_map(|row| Some(row.member.as_ref()?.id)).collect();
        let unreported = rows.iter_mut().filter(|row| row.is_ready() && !row.reported_all_checks());
        join_all(unreported.map(|row| self.add_links(row, &ids))).await;
        Ok(rows)
    }

    /// Members of etcd show their connections only in their metrics.
    async fn add_links(&self, row: &mut MemberReadiness, ids: &[u64]) {
        let Some(member) = &row.member else { return };
        for url in &member.client_urls {
            // Without the page, a broken connection stays unknown, and the verdict counts it as not checked.
            let page = metrics_page(self.ctx, url).await.unwrap_or_default();
            let metrics = Metrics(&page);
            if metrics.member_id() == Some(member.id) {
                row.disconnected =
                    ids.iter().copied().filter(|id| *id != member.id && !metrics.is_connected(*id)).collect();
                if metrics.is_release_3_4()
                    && let Some(reason) = self.why_read_hangs(url).await
                {
                    *row = MemberReadiness::new(member.clone(), Readiness::NotReady(&reason));
                }
                return;
            }
        }
    }

    /// etcd 3.4 makes a linearizable read only for keys, so all other checks pass there while its disk hangs. It checks
    /// the permission after the read.
    async fn why_read_hangs(&self, url: &str) -> Option<String> {
        let client = self.ctx.quiet_client(url, true).ok()?;
        let request = RangeRequest { key: "health".into(), count_only: true, ..RangeRequest::default() };
        let error = client.until(Some(self.ctx.deadline())).call(&methods::RANGE, request).await.err()?;
        matches!(error.code(), Code::DeadlineExceeded | Code::Unavailable)
            .then(|| format!("a read fails there: {error}"))
    }

    /// The readiness as a member reports it. etcd can't report it, so in that case this command asks each member
    /// itself.
    async fn reported_readiness(&self) -> Result<Vec<MemberReadiness>, Error> {
        let mut first = self.any_view().await?;
        if !views::is_informed(&first) {
            // etcd only reads. A member whose disk hangs can't apply this entry, so its next read fails.
            // The list of alarms changes nothing, and a cluster that refuses it may still be ready.
            let _listed = self.timed().call(&methods::ALARM, AlarmRequest::default()).await;
            first = self.any_view().await?;
        }
        if views::is_complete(&first) {
            return Ok(first.members);
        }
        let header = first.header.unwrap_or_default();
        let view_of = async |member: &Member| {
            let client = self.client_of(member, header.cluster_id).await.ok()?;
            self.ask_readiness(&client).await.ok()
        };
        let others = first.members.iter().filter_map(|row| row.member.as_ref());
        let others = join_all(others.filter(|member| member.id != header.member_id).map(&view_of)).await;
        Ok(views::combine(first, others.into_iter().flatten()))
    }

    async fn any_view(&self) -> Result<ReadinessResponse, Error> {
        match self.ask_readiness(&self.client).await {
            Err(error) if error.code() == Code::Unimplemented => self.readiness_seen_from_here().await,
            response => response,
        }
    }

    async fn readiness_seen_from_here(&self) -> Result<ReadinessResponse, Error> {
        let (cluster_id, _) = self.status().await?;
        let row = |member: Member| async move {
            let error = self.client_of(&member, cluster_id).await.err();
            MemberReadiness::new(member, error.as_deref().map_or(Readiness::Ready, Readiness::NotReady))
        };
        let members = join_all(self.members().await?.into_iter().map(row)).await;
        Ok(ReadinessResponse { header: Some(ResponseHeader { cluster_id, ..ResponseHeader::default() }), members })
    }

    async fn ask_readiness(&self, client: &Client) -> Result<ReadinessResponse, Error> {
        let deadline = self.ctx.deadline().max(tokio::time::Instant::now() + READINESS_TIMEOUT_MIN);
        client.until(Some(deadline)).call(&methods::READINESS, ReadinessRequest {}).await
    }

    /// Removes a member if the rest has a ready majority. A leader first hands over to a member that `stays`: if it
    /// removed itself, the last other voter might never learn of that.
    pub async fn remove(&self, member: &Member, stays: impl Fn(&Member) -> bool) -> Result<(), Halt> {
        let rows = self.readiness().await?;
        let name = name_of(member);
        if self.members().await?.iter().all(|present| present.id != member.id) {
            return Ok(());
        }
        readiness::can_remove(&rows, member.id).map_err(Halt::Wait)?;
        let (cluster_id, leader) = self.status().await?;
        if leader == member.id {
            let ready = rows.iter().filter(|row| row.is_ready()).filter_map(|row| row.member.as_ref());
            let client = self.client_of(member, cluster_id).await.unwrap_or_else(|_| self.client.clone());
            // An arbiter is refused.
            for target in ready.filter(|other| !other.is_learner && stays(other)) {
                let request = MoveLeaderRequest { target_id: target.id };
                match client.until(Some(self.ctx.deadline())).call(&methods::MOVE_LEADER, request).await {
                    Err(error) if error.known() == Some(ClientError::BadLeaderTransferee) => {}
                    Err(error) => return Err(error.into()),
                    Ok(_) => {
                        return Err(Halt::Wait(format!("the leadership moves from {name} to {}", name_of(target))));
                    }
                }
            }
            return Err(Halt::Wait(format!("{name} leads, and no member that stays can take over")));
        }
        self.timed().call(&methods::MEMBER_REMOVE, MemberRemoveRequest { id: member.id }).await?;
        Ok(print(&format!("Removed {name} ({:x})\n", member.id))?)
    }
}
