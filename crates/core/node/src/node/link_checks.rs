//! Moves the leadership away from a leader that can't reach a voter which the other members can reach.
//!
//! This module decides when the links are checked. [`autopilot::links`] chooses the successor from the results.

use std::time::Duration;

use autopilot::links::{Backoff, LinkCheck, LinkReports};

use super::context::Context;
use super::peers::{SETTLED_TIMEOUTS, Stream};
use crate::action::Action;

/// The result of a check is ignored if it takes longer.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);
/// The pause between two checks while a member is down.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct LinkChecks {
    /// When the check in progress began.
    began: Option<Duration>,
    /// The commit index at that time. A successor must have the log up to it.
    required_index: u64,
    next_check: Duration,
    backoff: Backoff,
    /// The members that were cut off when this one last handed over.
    broken: Vec<u64>,
}

impl LinkChecks {
    /// Begins a check if this member leads, and some but not all other voters may be cut off from it.
    pub fn begin_if_due(&mut self, cx: &mut Context) {
        if cx.now < self.next_check || !self.may_hand_over(cx) {
            return;
        }
        let suspects = suspects(cx);
        let candidates: Vec<u64> = cx.other_voters().filter(|id| !suspects.contains(id)).collect();
        if !suspects.is_empty() && !candidates.is_empty() {
            self.began = Some(cx.now);
            self.next_check = cx.now + CHECK_TIME_MAX;
            self.required_index = cx.core.committed();
            cx.emit(Action::CheckLinks(LinkCheck { began: cx.now, leader: cx.id, suspects, candidates }));
        }
    }

    /// Ignores the result of the check in progress. After a pause of the process or an election, it may be outdated.
    pub fn cancel(&mut self) {
        self.began = None;
    }

    /// Takes the result of a check. Returns the member to which the caller must hand the leadership, if any.
    pub fn finish(&mut self, cx: &Context, reports: &LinkReports) -> Option<u64> {
        self.next_check = cx.now + CHECK_PAUSE;
        let is_fresh = self.began.take() == Some(reports.check.began) && cx.now < reports.check.began + CHECK_TIME_MAX;
        if !is_fresh || !self.may_hand_over(cx) {
            return None;
        }
        let suspects = suspects(cx);
        // A transfer holds back all writes until its target has caught up.
        let is_able = |id: u64| !suspects.contains(&id) && cx.core.matched_by(id) >= Some(self.required_index);
        let (target, cut_off) = reports.successor(&suspects, is_able)?;
        tracing::warn!("{:x} hands leadership to {target:x}: its link with {cut_off:x?} is broken", cx.id);
        self.backoff.note_handover(cx.now);
        self.broken = cut_off;
        Some(target)
    }

    /// The value of [`proto::quoratepb::MemberReport::doubtful_links`].
    pub fn doubtful_links(&self, cx: &Context) -> Vec<u64> {
        let is_steady = |id: &u64| cx.peers.stream(*id).is_some_and(|stream| stream.is_open && is_settled(cx, stream));
        let was_broken = |id: &u64| self.broken.contains(id) && !self.backoff.has_passed(cx.now);
        let others = cx.members.iter().map(|member| member.id).filter(|id| *id != cx.id);
        others.filter(|id| !is_steady(id) || was_broken(id)).collect()
    }

    fn may_hand_over(&self, cx: &Context) -> bool {
        let is_busy = cx.leadership.needs_confirmation() || cx.core.is_transferring() || cx.is_stopping();
        cx.is_current_leader() && !is_busy && self.backoff.has_passed(cx.now)
    }
}

/// The voters that may be cut off from this leader: they don't answer heartbeats, or have no stream. A member that can't
/// open a stream can't forward the renewals of leases either.
pub(super) fn suspects(cx: &Context) -> Vec<u64> {
    let leader_since = cx.leadership.leader_since();
    let is_suspect = |id: &u64| {
        let lacks_stream = match cx.peers.stream(*id) {
            Some(stream) => !stream.is_open && is_settled(cx, stream),
            None => cx.now >= leader_since + cx.config.election * SETTLED_TIMEOUTS,
        };
        cx.peers.silence_of(*id, leader_since, cx.now) >= cx.config.election / 2 || lacks_stream
    };
    cx.other_voters().filter(is_suspect).collect()
}

fn is_settled(cx: &Context, stream: &Stream) -> bool {
    cx.now >= stream.settled_at(cx.config.election)
}
