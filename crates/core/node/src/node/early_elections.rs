//! Fast election after the leader's process has ended. Its peers notice that immediately, because connections to its
//! URLs are refused, and do not have to wait for an election timeout: they forget the leader, which lets them grant
//! votes, and campaign one after the other, so that the votes are not split. If the leader is alive after all, they
//! follow its next heartbeat; members that still receive its heartbeats grant no votes.

use std::time::Duration;

use super::Node;

/// A planned campaign.
#[derive(Clone, Copy, Debug)]
pub(super) struct CampaignTurn {
    pub at: Duration,
    /// Void if another member has already started a later term.
    term: u64,
}

impl Node {
    /// Called when a connected peer refuses connections. Without pre-vote, a member that is mistaken would depose a
    /// live leader, so nothing happens.
    pub(super) fn peer_process_ended(&mut self, peer: u64, now: Duration) {
        if peer != self.core.leader() || peer == self.id || !self.config.pre_vote || self.stopping.is_some() {
            return;
        }
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", self.id),
            "leader-member-id" = %format_args!("{peer:x}"),
            "the leader's process has ended; looking for another leader"
        );
        self.core.forget_leader();
        let voters = || self.members.iter().filter(|member| !member.is_learner && member.id != peer);
        if voters().any(|member| member.id == self.id) && !self.config.autopilot.is_arbiter() {
            let before = voters().filter(|member| member.id < self.id).count();
            // gives the other members time to notice it too
            let delay = self.config.heartbeat / 4;
            let at = now + delay + self.config.heartbeat * u32::try_from(before).unwrap_or(u32::MAX);
            self.turn = Some(CampaignTurn { at, term: self.core.term() });
        }
    }

    /// Campaigns when it is this member's turn, if there is no leader yet.
    pub(super) fn campaign_if_due(&mut self, now: Duration) {
        let Some(turn) = self.turn.take_if(|turn| now >= turn.at) else { return };
        if self.core.leader() != 0 || self.core.term() != turn.term {
            return;
        }
        if self.waits_for_slow_sync(now) {
            // The sync may hold back this member's answer to an earlier candidate.
            self.turn = Some(CampaignTurn { at: now + self.config.heartbeat, ..turn });
        } else {
            self.campaigned_early = true;
            self.core.campaign();
        }
    }

    /// How much a new leader extends every lease. If the previous leader was mistakenly considered dead, it may renew
    /// leases for up to two election timeouts, until it notices the loss of its quorum. A member that waited for an
    /// election timeout before campaigning has already covered one of them.
    pub(super) fn lease_extension(&self) -> Duration {
        self.config.election * if self.campaigned_early { 2 } else { 1 }
    }
}
