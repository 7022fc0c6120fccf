//! Elections that begin before the election timeout has passed: at the start, and after the leader's process has ended.
//!
//! The followers notice the end of the leader's process immediately, because connections to its URLs are refused. They
//! forget the leader, which lets them grant votes, and campaign one after the other, so that the votes are not split. If
//! the leader is alive after all, they follow its next heartbeat. Members that still receive its heartbeats grant no votes.

use std::time::Duration;

use super::context::Context;
use super::slow_disk::SlowDisk;
use crate::action::Role;
use crate::config::Config;

/// How long after its start a member may advance its first election.
const FAST_ELECTION_WINDOW: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct EarlyElections {
    /// Whether this member has neither been elected nor campaigned as the only voter since its start.
    may_campaign_alone: bool,
    /// Until then, the first election may be advanced once.
    fast_election_until: Option<Duration>,
    planned: Option<PlannedCampaign>,
    /// Whether this member has campaigned before the election timeout since it last found a leader.
    campaigned_early: bool,
}

#[derive(Clone, Copy, Debug)]
struct PlannedCampaign {
    at: Duration,
    /// The campaign is cancelled if another member has started a later term.
    term: u64,
}

impl EarlyElections {
    pub fn new(config: &Config, now: Duration) -> Self {
        Self {
            may_campaign_alone: true,
            fast_election_until: config.initial_election_tick_advance.then_some(now + FAST_ELECTION_WINDOW),
            planned: None,
            campaigned_early: false,
        }
    }

    /// Campaigns immediately if this member has just started, is the only voter and has applied its log.
    pub fn campaign_if_alone(&mut self, cx: &mut Context) {
        let is_idle = self.may_campaign_alone && cx.leadership.role() == Role::Follower && cx.leadership.leader() == 0;
        if is_idle && cx.applied.index >= cx.core.committed() && cx.core.is_only_voter() {
            self.may_campaign_alone = false;
            cx.core.campaign();
        }
    }

    /// Whether the next result of the applier may let [`Self::campaign_if_alone`] campaign.
    pub fn waits_for_applied(&self) -> bool {
        self.may_campaign_alone
    }

    /// Skips most of the first election timeout, if this member has just started and its peers are connected.
    pub fn advance_first_election(&mut self, cx: &mut Context) {
        let has_just_started = self.fast_election_until.is_some_and(|until| cx.now <= until);
        if has_just_started && cx.leadership.leader() == 0 && cx.peers.connections.active() > 1 {
            self.fast_election_until = None;
            let election_ticks = cx.config.election_ticks();
            let ticks = election_ticks.saturating_sub(2);
            tracing::info!(
                "local-member-id" = %format_args!("{:x}", cx.id),
                "forward-ticks" = ticks,
                "forward-duration" = ?cx.config.heartbeat * u32::try_from(ticks).unwrap_or(u32::MAX),
                "election-ticks" = election_ticks,
                "election-timeout" = ?cx.config.election,
                "active-remote-members" = cx.peers.connections.active(),
                "initialized peer connections; fast-forwarding election ticks"
            );
            for _ in 0..ticks {
                cx.core.tick();
            }
        }
    }

    /// Called when a connected peer refuses connections. Without pre-vote, a member that is mistaken would depose a
    /// live leader, so nothing happens.
    pub fn peer_process_ended(&mut self, cx: &mut Context, peer: u64) {
        if peer != cx.core.leader() || peer == cx.id || !cx.config.pre_vote || cx.is_stopping() {
            return;
        }
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", cx.id),
            "leader-member-id" = %format_args!("{peer:x}"),
            "the leader's process has ended; looking for another leader"
        );
        cx.core.forget_leader();
        let voters = || cx.members.iter().filter(|member| !member.is_learner && member.id != peer);
        if voters().any(|member| member.id == cx.id) && !cx.config.autopilot.is_arbiter() {
            let before = voters().filter(|member| member.id < cx.id).count();
            // The other members need some time to notice it too.
            let delay = cx.config.heartbeat / 4;
            let at = cx.now + delay + cx.config.heartbeat * u32::try_from(before).unwrap_or(u32::MAX);
            self.planned = Some(PlannedCampaign { at, term: cx.core.term() });
        }
    }

    /// When [`Self::campaign_if_due`] has to be called.
    pub fn next_wakeup(&self) -> Duration {
        self.planned.map_or(Duration::MAX, |planned| planned.at)
    }

    /// Campaigns when it is this member's turn, if there is no leader yet.
    pub fn campaign_if_due(&mut self, cx: &mut Context, slow_disk: &SlowDisk) {
        let Some(planned) = self.planned.take_if(|planned| cx.now >= planned.at) else { return };
        if cx.core.leader() != 0 || cx.core.term() != planned.term {
            return;
        }
        if slow_disk.is_sync_slow(cx) {
            // The sync may hold back this member's answer to an earlier candidate.
            self.planned = Some(PlannedCampaign { at: cx.now + cx.config.heartbeat, ..planned });
        } else {
            self.campaigned_early = true;
            cx.core.campaign();
        }
    }

    /// Called when this member campaigns because the leader has asked it to.
    pub fn note_requested_campaign(&mut self) {
        self.campaigned_early = true;
    }

    pub fn elected(&mut self) {
        self.may_campaign_alone = false;
    }

    pub fn leader_found(&mut self) {
        self.campaigned_early = false;
    }

    /// How much a new leader extends every lease. If the previous leader was mistakenly considered dead, it may renew
    /// leases for up to two election timeouts, until it notices the loss of its quorum. A member that waited for an
    /// election timeout before campaigning has already covered one of them.
    pub fn lease_extension(&self, config: &Config) -> Duration {
        config.election * if self.campaigned_early { 2 } else { 1 }
    }
}
