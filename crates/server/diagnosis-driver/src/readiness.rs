//! Which members the cluster can count on now. All evidence is younger than the question.

use crate::Doctor;
use futures_util::future::join_all;
use peer::WriteProof;
use proto::etcdserverpb::Member;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{MemberReadiness, Trial};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Each check writes to the log, and `/can-stop` is open to everybody. So checks begin at least this far apart.
const INTERVAL_MIN: Duration = Duration::from_millis(250);

impl Doctor {
    /// `None` while the member starts or stops.
    pub async fn readiness(self: &Arc<Self>) -> Option<Vec<MemberReadiness>> {
        let doctor = self.clone();
        self.spawn(async move { doctor.readiness.get(Duration::ZERO, doctor.check_readiness()).await.0 }).await
    }

    /// Also returns when the next check may begin.
    async fn check_readiness(&self) -> (Vec<MemberReadiness>, Option<Instant>) {
        if let Some((_, Some(next))) = self.readiness.last() {
            tokio::time::sleep_until(next).await;
        }
        let next = Instant::now() + INTERVAL_MIN;
        if let Some((_, handle)) = self.running.get() {
            // So that the list of members is current. If this fails, the facts show it.
            let _behind = tokio::time::timeout(self.timeout(), handle.catch_up()).await;
        }
        let mut facts = self.gather_all(WriteProof::Fresh).await;
        // Members of etcd try nothing themselves. This one has just written, so their read shows that their disks have that.
        let is_untried =
            |member: &&Member| facts.facts.iter().any(|told| told.id == member.id && told.detail() < Detail::All);
        let trial = async |member: &Member| {
            let read = Some(self.read_at(member).await);
            Trial { member_id: member.id, read, ..Trial::default() }
        };
        facts.trials = join_all(facts.members.iter().filter(is_untried).map(&trial)).await;
        (diagnosis::readiness(&facts), Some(next))
    }
}
