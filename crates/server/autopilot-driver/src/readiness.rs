//! Which members count for a majority now. A linearizable read proves that one follows the leader and has caught up.

use crate::{AutopilotDriver, Unanswered};
use futures_util::future::join_all;
use member::handle::MemberHandle;
use peer::ReportRequest;
use proto::etcdserverpb::Member;
use proto::quoratepb::{MemberReadiness, MemberReport};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Short, so that a check of readiness ends within the default timeout of `etcdctl` although a member is silent.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a member does not count for a majority.
#[derive(Debug, thiserror::Error)]
enum Unready {
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
    #[error("it is stopping")]
    Stopping,
    #[error("its disk hangs")]
    DiskHangs,
    #[error("its list of members differs from the majority's")]
    Outvoted,
    #[error("its data is damaged, or differs from the majority's")]
    DataUnfit,
    #[error("its entries have waited for seconds")]
    WritesStall,
    #[error("{url} leads to another cluster")]
    OtherCluster { url: String },
    #[error("it has no leader, or is behind")]
    NoRead,
}

impl AutopilotDriver {
    /// All evidence is younger than this call. `None` while the member starts or stops.
    pub async fn readiness(self: &Arc<Self>) -> Option<Vec<MemberReadiness>> {
        let autopilot = self.clone();
        let (runtime, handle) = self.running.get()?.clone();
        runtime
            .spawn(async move { autopilot.readiness.get(Duration::ZERO, autopilot.check_all(&handle)).await })
            .await
            .ok()
    }

    /// A change of the leader ends reads before their timeout, also on members that are ready. So they get a second chance.
    async fn check_all(&self, handle: &MemberHandle) -> Vec<MemberReadiness> {
        let began = Instant::now();
        let rows = self.check_once(handle).await;
        let was_interrupted =
            began.elapsed() < self.timeout() && rows.iter().any(|row| row.error == Unready::NoRead.to_string());
        if was_interrupted { self.check_once(handle).await } else { rows }
    }

    async fn check_once(&self, handle: &MemberHandle) -> Vec<MemberReadiness> {
        // First, so that the list of members is current.
        let has_read = matches!(tokio::time::timeout(self.timeout(), handle.catch_up()).await, Ok(Ok(())));
        let members = self.members();
        join_all(members.iter().map(|member| self.row(member, &members, has_read))).await
    }

    async fn row(&self, member: &Member, members: &[Member], has_read: bool) -> MemberReadiness {
        let answer = self.ask(member, ReportRequest::ProbedLinks, self.timeout() + PROBE_TIMEOUT).await;
        let report = answer.as_ref().ok().and_then(|(_, report)| report.as_ref());
        let disconnected = report.map(|report| autopilot::disconnected(report, members)).unwrap_or_default();
        let tells_links = report.is_some_and(|report| report.links.is_some());
        let checked = match answer {
            Ok((url, report)) => self.check(url, report, has_read).await,
            Err(why) => Err(why.into()),
        };
        let error = checked.err().map(|why| why.to_string()).unwrap_or_default();
        MemberReadiness { member: Some(member.clone()), error, disconnected, tells_links }
    }

    /// Those of these members that answer this one now.
    pub(crate) async fn answering(&self, ids: &[u64]) -> Vec<u64> {
        let answers = async |member: Member| {
            let probes = member.peer_urls.iter().map(|url| self.peers.time(url, PROBE_TIMEOUT));
            join_all(probes).await.iter().any(Result::is_ok).then_some(member.id)
        };
        let members = self.members().into_iter().filter(|member| ids.contains(&member.id));
        join_all(members.map(&answers)).await.into_iter().flatten().collect()
    }

    /// `url` is `None` for this member.
    async fn check(&self, url: Option<&str>, report: Option<MemberReport>, has_read: bool) -> Result<(), Unready> {
        match (url, report) {
            (_, Some(report)) if report.stopping => Err(Unready::Stopping),
            (_, Some(report)) if report.disk_hangs => Err(Unready::DiskHangs),
            (_, Some(report)) if report.outvoted => Err(Unready::Outvoted),
            (_, Some(report)) if report.data_unfit => Err(Unready::DataUnfit),
            (_, Some(report)) if report.writes_stall => Err(Unready::WritesStall),
            (None, _) => has_read.then_some(()).ok_or(Unready::NoRead),
            (Some(url), _) => {
                let list = self.peers.members(url, self.timeout()).await.map_err(Unanswered::from)?;
                if list.cluster != self.member.identity.cluster_id {
                    return Err(Unready::OtherCluster { url: url.to_owned() });
                }
                // The one request between members for which etcd too makes a linearizable read, since 3.5.
                self.peers.downgrade_enabled(url, self.timeout()).await.map(drop).map_err(|_| Unready::NoRead)
            }
        }
    }
}
