//! What `--join` does while the member serves. A learner asks to be promoted. A member that hears from no leader asks
//! whether it was removed. A member whose address seems wrong reports that.

use super::{Join, WaitLog, pause_after};
use autopilot::Vacancy;
use autopilot_driver::AutopilotDriver;
use client::methods;
use config::Url;
use datadir::joining::{ClusterView, NO_MAJORITY};
use member::driver::Phase;
use member::handle::MemberHandle;
use node::Event;
use proto::etcdserverpb::{Member, MemberPromoteRequest};
use std::sync::Arc;
use std::time::Instant;
use telemetry::logging;
use tokio::sync::watch;

/// Asking about a removal costs a login, so it is done only once in this many turns.
const TURNS_PER_QUESTION: usize = 10;

/// Why a learner has not got its vote yet.
#[derive(Debug, thiserror::Error)]
enum PromotionError {
    #[error("{0}")]
    Settings(autopilot_driver::InvalidSettings),
    #[error(transparent)]
    Refused(#[from] client::Error),
    #[error("no voter answers ({})", .0.join("; "))]
    NoVoter(Vec<String>),
}

impl Join {
    /// Ends when the process is asked to.
    pub(crate) async fn follow_up(
        self: Arc<Self>,
        handle: MemberHandle,
        autopilot: Arc<AutopilotDriver>,
        phase: watch::Receiver<Phase>,
    ) {
        let turns = async {
            let mut log = WaitLog::default();
            let mut failures = 0;
            let mut current_since = None;
            let (began, mut vacancy) = (Instant::now(), Vacancy::default());
            for turn in 1..usize::MAX {
                tokio::time::sleep(pause_after(failures)).await;
                let leader = handle.status().get().leader;
                let is_due = turn.is_multiple_of(TURNS_PER_QUESTION);
                // A learner never campaigns, so it keeps naming a leader that has long forgotten it.
                let is_voter = handle.view().members().voters().any(|voter| voter.id == handle.member_id());
                let is_current = leader != 0 && (is_voter || self.has_caught_up(&handle).await);
                if is_due && let Some(reason) = self.why_unreachable(&handle) {
                    log.note("the other members may not reach this one", &reason);
                }
                if !is_current && is_due {
                    self.check_membership(&handle, &mut log).await;
                }
                current_since = is_current.then(|| current_since.unwrap_or_else(Instant::now));
                let is_stable = current_since.is_some_and(|since| self.joiner.is_stable(since.elapsed()));
                let members = handle.view().members().to_proto();
                vacancy.note(&members, began.elapsed());
                let must_wait = !vacancy.wait_of(handle.member_id(), began.elapsed()).is_zero();
                let asked = if is_stable && !is_voter && !must_wait {
                    self.ask_for_vote(&handle, &autopilot, members, leader, turn).await
                } else {
                    Ok(())
                };
                failures = if asked.is_ok() { 0 } else { failures + 1 };
                if let Err(reason) = asked {
                    log.note("waiting to become a voter", &reason.to_string());
                }
            }
        };
        tokio::select! {
            () = turns => {}
            () = self.look_for_other_clusters(&handle, &autopilot, phase) => {}
            () = handle.stopped() => {}
        }
    }

    fn why_unreachable(&self, handle: &MemberHandle) -> Option<String> {
        let id = handle.member_id();
        let urls = self.joiner.peer_urls.join(",");
        let members = handle.view().members().to_proto();
        if members.is_empty() {
            return Some(format!("it has got no data yet; check that they can connect to {urls}"));
        }
        let known = members.iter().find(|member| member.id == id && self.has_moved(member))?.peer_urls.join(",");
        let holder = members.iter().find(|member| !self.has_moved(member));
        let remedy = match holder.map(autopilot::name_of) {
            Some(name) => format!("run `etcdctl doctor` for the commands, since {name} is still listed at {urls}"),
            None => format!("run `etcdctl member update {id:x} --peer-urls={urls}`"),
        };
        let without_majority = if handle.status().has_leader() {
            ""
        } else {
            ". That needs a majority; if there is none, give the members their old addresses back, or use `etcdutl recover`"
        };
        Some(format!("they know it at {known}; if it has moved, {remedy}{without_majority}"))
    }

    async fn has_caught_up(&self, handle: &MemberHandle) -> bool {
        matches!(tokio::time::timeout(self.config.election_timeout, handle.catch_up()).await, Ok(Ok(())))
    }

    /// Peers tell a removed member too, but its log may name none of the present ones.
    async fn check_membership(&self, handle: &MemberHandle, log: &mut WaitLog) {
        let own = handle.identity();
        let found = self.survey(&self.config.automation.join_urls, 0).await;
        let Some((cluster_id, view, _)) = found.cluster() else {
            return log.note("this member has no leader", NO_MAJORITY);
        };
        if cluster_id != own.cluster_id {
            let reason = format!(
                "its data is of the cluster {:x}, but --join leads to the cluster {cluster_id:x}, as after a restore; run \
                 `etcdctl doctor` there",
                own.cluster_id
            );
            log.note("this member has no leader", &reason);
        } else if view.members.iter().all(|member| member.id != own.member_id) {
            handle.notify(Event::RemovedFromCluster);
        }
    }

    async fn ask_for_vote(
        &self,
        handle: &MemberHandle,
        autopilot: &AutopilotDriver,
        members: Vec<Member>,
        leader: u64,
        turn: usize,
    ) -> Result<(), PromotionError> {
        let id = handle.member_id();
        let known = ClusterView {
            members,
            stored: autopilot.stored().map_err(PromotionError::Settings)?,
            ..ClusterView::default()
        };
        if !self.joiner.wants_vote(id, &known) {
            return Ok(());
        }
        // Ask the leader first, because a follower can't forward the fact that a certificate has identified the caller
        // as root.
        let of_leader =
            known.members.iter().filter(|member| member.id == leader).flat_map(|member| &member.client_urls);
        let of_leader: Vec<Url> = of_leader.filter_map(|url| Url::parse(url).ok()).collect();
        let mut answers = Vec::new();
        for urls in [&of_leader, &self.config.automation.join_urls] {
            let found = self.survey(urls, turn).await;
            if let Some((_, view, client)) = found.cluster().filter(|(found, ..)| *found == handle.cluster_id()) {
                if self.joiner.wants_vote(id, view) {
                    self.timed(client).call(&methods::MEMBER_PROMOTE, MemberPromoteRequest { id }).await?;
                    logging::info("became a voter, since it has caught up and a place was free", &[]);
                }
                return Ok(());
            }
            answers.extend(found.survey.answers.iter().map(|(address, answer)| format!("{address}: {answer}")));
        }
        answers.sort();
        answers.dedup();
        Err(PromotionError::NoVoter(answers))
    }
}
