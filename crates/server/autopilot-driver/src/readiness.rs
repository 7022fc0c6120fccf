//! Decides whether a new voter may report itself as ready, and finds the members that answer this one.

use crate::AutopilotDriver;
use futures_util::future::join_all;
use proto::etcdserverpb::Member;
use proto::quoratepb::MemberReadiness;
use proto::states::Readiness;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// Short, so that a check of readiness ends within the default timeout of `etcdctl` although a member is silent.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// A member that accepts no new connections must not count as answering for long.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(5);

impl AutopilotDriver {
    /// Whether this member has just joined, and the voter that it replaces has not been removed yet. It must not report
    /// itself as ready until then, or a rolling replacement would take away the next machine too early. The other
    /// members stay ready, so clients are served.
    pub(crate) fn awaits_removal(&self) -> bool {
        if !self.is_newcomer.load(Relaxed) {
            return false;
        }
        let (own_id, members) = (self.member.member_id(), self.members());
        let is_voter = members.iter().any(|member| member.id == own_id && !member.is_learner);
        let connected = self.last_report.borrow().links.clone().unwrap_or_default().connected;
        let row = |member: Member| {
            let is_connected = member.id == own_id || connected.contains(&member.id);
            MemberReadiness::new(
                member,
                if is_connected { Readiness::Ready } else { Readiness::NotReady("it is silent") },
            )
        };
        let rows: Vec<MemberReadiness> = members.into_iter().map(row).collect();
        // An invalid setting means that the autopilot does nothing.
        let size = self.stored().ok().and_then(|stored| stored.size);
        let awaits = size.is_some_and(|size| autopilot::readiness::awaits_removal(&rows, size));
        if is_voter && !awaits {
            self.is_newcomer.store(false, Relaxed);
        }
        is_voter && awaits
    }

    /// Those of these members that answer this one now.
    pub(crate) async fn answering(&self, ids: &[u64]) -> Vec<u64> {
        let answers = async |member: Member| self.answers(&member).await.then_some(member.id);
        let members = self.members().into_iter().filter(|member| ids.contains(&member.id));
        join_all(members.map(&answers)).await.into_iter().flatten().collect()
    }

    async fn answers<'a>(&self, member: &'a Member) -> bool {
        let peers = &self.peers.with_recent_connections(CONNECTION_AGE_MAX);
        let probe = |url: &'a str| async move { Ok(peers.time(url, PROBE_TIMEOUT).await?) };
        peer::ask_member(member, probe).await.is_ok()
    }
}
