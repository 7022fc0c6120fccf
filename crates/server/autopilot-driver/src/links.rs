//! Carries out the checks of links that the leader's node asks for.

use crate::AutopilotDriver;
use autopilot::links::{LinkReports, Reports};
use futures_util::future::join_all;
use node::Event;
use peer::ReportRequest;
use proto::etcdserverpb::Member;
use std::time::Duration;

/// A little longer than the probes that the other member makes before it answers.
const REPORT_TIMEOUT: Duration = crate::readiness::PROBE_TIMEOUT.saturating_add(Duration::from_millis(300));

impl AutopilotDriver {
    /// Never ends.
    pub(crate) async fn check_links_on_request(&self) {
        let mut checks = self.member.status().link_checks();
        while checks.changed().await.is_ok() {
            let Some(check) = checks.borrow_and_update().clone() else { continue };
            let may_move = || self.stored().is_ok_and(|stored| !stored.is_paused);
            let of_candidates = if may_move() { self.probed_reports(&check.candidates).await } else { Reports::new() };
            let of_suspects = self.probed_reports(&check.reachable_suspects(&of_candidates)).await;
            if may_move() {
                self.member.notify(Event::LinksChecked(Box::new(LinkReports { check, of_candidates, of_suspects })));
            }
        }
        std::future::pending().await
    }

    async fn probed_reports(&self, ids: &[u64]) -> Reports {
        let report = async |member: Member| {
            let (_, report) = self.ask(&member, ReportRequest::ProbedLinks, REPORT_TIMEOUT).await.ok()?;
            Some((member.id, report))
        };
        let members = self.members().into_iter().filter(|member| ids.contains(&member.id));
        join_all(members.map(&report)).await.into_iter().flatten().collect()
    }
}
