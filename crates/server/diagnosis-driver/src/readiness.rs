//! Determines which members the cluster can count on now. All evidence is gathered after the request arrives.

use crate::Doctor;
use diagnosis::facts::EndpointCheck;
use futures_util::future::{BoxFuture, OptionFuture, join_all};
use peer::WriteProof;
use proto::quoratepb::MemberReadiness;
use proto::quoratepb::member_facts::Detail;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Each check writes to the log, and `/can-stop` is open to everybody. So checks begin at least this far apart.
const INTERVAL_MIN: Duration = Duration::from_millis(250);

impl Doctor {
    /// `None` while the member starts or stops.
    pub fn readiness(self: &Arc<Self>) -> BoxFuture<'static, Option<Vec<MemberReadiness>>> {
        let doctor = self.clone();
        self.spawn(async move { doctor.readiness.get(Duration::ZERO, doctor.check_readiness()).await.0 })
    }

    /// Also returns when the next check may begin.
    async fn check_readiness(&self) -> (Vec<MemberReadiness>, Option<Instant>) {
        if let Some((_, Some(next))) = self.readiness.last() {
            tokio::time::sleep_until(next).await;
        }
        let next = Instant::now() + INTERVAL_MIN;
        // One entry probes all disks, and brings the member list up to date. An entry from each member would queue up
        // several syncs, which would make a leader on a slow disk hand over.
        let proof = if self.can_write_now().await { WriteProof::Read } else { WriteProof::Fresh };
        let mut facts = self.gather_all(proof).await;
        let others = facts.members.iter().filter(|member| member.id != self.member.member_id());
        let told = others.filter_map(|member| Some((member, facts.facts.iter().find(|told| told.id == member.id)?)));
        let last_looks = told.filter(|(_, told)| told.detail() > Detail::Nothing).map(async |(member, told)| {
            // No test read was made where there was no leader a moment ago.
            let is_untested = told.read.is_none() && facts.trials.iter().all(|check| check.member_id != member.id);
            let read = OptionFuture::from(is_untested.then(|| self.read_at(member)));
            let (read, is_stopping) = tokio::join!(read, self.is_stopping(member));
            (EndpointCheck { member_id: member.id, read, ..EndpointCheck::default() }, is_stopping)
        });
        for (check, is_stopping) in join_all(Vec::from_iter(last_looks)).await {
            let told = facts.facts.iter_mut().filter(|told| told.id == check.member_id);
            told.for_each(|told| told.stopping |= is_stopping);
            facts.trials.push(check);
        }
        (diagnosis::readiness(&facts), Some(next))
    }
}
