//! Which members count for a majority now. A linearizable read proves that one follows the leader and has caught up.

use crate::Upkeep;
use futures_util::future::join_all;
use member::handle::MemberHandle;
use proto::etcdserverpb::Member;
use proto::quoratepb::{MemberReadiness, MemberReport};
use std::sync::Arc;
use std::time::{Duration, Instant};

const NO_READ: &str = "it has no leader, or is behind";

impl Upkeep {
    /// All evidence is younger than this call. `None` while the member starts or stops.
    pub async fn readiness(self: &Arc<Self>) -> Option<Vec<MemberReadiness>> {
        let upkeep = self.clone();
        let (runtime, handle) = self.running.get()?.clone();
        runtime.spawn(async move { upkeep.readiness.get(Duration::ZERO, upkeep.check_all(&handle)).await }).await.ok()
    }

    /// A change of the leader ends reads before their timeout, also on members that are ready. So they get a second chance.
    async fn check_all(&self, handle: &MemberHandle) -> Vec<MemberReadiness> {
        let began = Instant::now();
        let rows = self.check_once(handle).await;
        let was_interrupted = began.elapsed() < self.timeout() && rows.iter().any(|row| row.error == NO_READ);
        if was_interrupted { self.check_once(handle).await } else { rows }
    }

    async fn check_once(&self, handle: &MemberHandle) -> Vec<MemberReadiness> {
        // First, so that the list of members is current.
        let has_read = matches!(tokio::time::timeout(self.timeout(), handle.read_index()).await, Ok(Ok(())));
        let members = self.members();
        join_all(members.iter().map(|member| self.row(member, &members, has_read))).await
    }

    async fn row(&self, member: &Member, members: &[Member], has_read: bool) -> MemberReadiness {
        let answer = self.report_of(member).await;
        let report = answer.as_ref().ok().and_then(|(_, report)| report.as_ref());
        let disconnected = report.map(|report| autopilot::disconnected(report, members)).unwrap_or_default();
        let tells_links = report.is_some_and(|report| report.links.is_some());
        let checked = match answer {
            Ok((url, report)) => self.check(url, report, has_read).await,
            Err(why) => Err(why),
        };
        MemberReadiness {
            member: Some(member.clone()),
            error: checked.err().unwrap_or_default(),
            disconnected,
            tells_links,
        }
    }

    /// `url` is `None` for this member.
    async fn check(&self, url: Option<&str>, report: Option<MemberReport>, has_read: bool) -> Result<(), String> {
        match (url, report) {
            (_, Some(report)) if report.stopping => Err("it is stopping".to_owned()),
            (_, Some(report)) if report.disk_hangs => Err("its disk hangs".to_owned()),
            (_, Some(report)) if report.outvoted => Err("its list of members differs from the majority's".to_owned()),
            (None, _) => has_read.then_some(()).ok_or_else(|| NO_READ.to_owned()),
            (Some(url), _) => {
                let list = self.peers.members(url, self.timeout()).await.map_err(|error| error.to_string())?;
                if list.cluster != self.member.identity.cluster_id {
                    return Err(format!("{url} leads to another cluster"));
                }
                // The one request between members for which etcd too makes a linearizable read, since 3.5.
                self.peers.downgrade_enabled(url, self.timeout()).await.map(drop).map_err(|_| NO_READ.to_owned())
            }
        }
    }
}
