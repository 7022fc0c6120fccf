//! What happens to leases while the leadership moves. The README of this crate explains why it is safe.
//!
//! A new leader restarts all leases. Only with lease checkpoints does a planned handover pass on their remaining times.
//!
//! Leases are *paused* from a leader's election until it has applied an entry of its term, and from each `MsgTimeoutNow`
//! with remaining times until a later entry is committed. Meanwhile none is renewed or revoked. Afterwards each has at least
//! one election timeout left, so that the renewals that have waited still succeed.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use proto::raftpb::Message;

use super::context::Context;
use super::link_checks::suspects;
use super::unapplied_leases::UnappliedLeases;
use crate::lessor::Lessor;

/// The most leases whose time is passed on. The successor restarts the others.
const LEASES_MAX: usize = 1 << 16;

/// The context of `MsgTimeoutNow` in a planned handover.
#[derive(prost::Message)]
struct RemainingTimes {
    #[prost(int64, repeated, tag = "1")]
    ids: Vec<i64>,
    #[prost(uint64, repeated, tag = "2")]
    millis: Vec<u64>,
}

#[derive(Default)]
pub(super) struct LeaseHandover {
    is_paused: bool,
    /// The last index of the log at the moment when this leader passed on the remaining times.
    sent_at_index: Option<u64>,
    /// If this leader has inherited no times: the extension with which all leases restart when the pause ends.
    restart_extension: Option<Duration>,
    /// The term for which this member campaigns, and the times that apply if it wins.
    inherited: Option<(u64, RemainingTimes)>,
}

impl LeaseHandover {
    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Whether this leader has passed on the remaining times, and a successor may still use them.
    pub fn has_sent_times(&self) -> bool {
        self.sent_at_index.is_some()
    }

    /// Adds the remaining times to a `MsgTimeoutNow` that is about to be sent, and pauses the leases.
    pub fn attach_times(
        &mut self,
        cx: &Context,
        lessor: &Lessor,
        unapplied: &mut UnappliedLeases,
        message: &mut Message,
    ) {
        let is_of_this_leader = cx.is_current_leader() && message.term == cx.core.term();
        if !cx.config.lease_checkpoint || !is_of_this_leader || may_have_missed_renewals(cx) {
            return;
        }
        let last_index = cx.core.last_index();
        self.is_paused = true;
        self.sent_at_index = Some(last_index);
        let mut times = RemainingTimes::default();
        // The successor may have applied a revocation, and then a grant of the same ID.
        let revoked = unapplied.revoked(&cx.core, cx.applied.index);
        for (id, left) in lessor.times_left(cx.now).filter(|(id, _)| !revoked.contains(id)).take(LEASES_MAX) {
            times.ids.push(id);
            times.millis.push(u64::try_from(left.as_millis() + 1).unwrap_or(u64::MAX));
        }
        (message.index, message.context) = (last_index, times.encode_to_vec().into());
    }

    /// Passes a `MsgTimeoutNow` to raft, and keeps its times. Returns whether this member has begun to campaign.
    pub fn step_timeout_now(&mut self, cx: &mut Context, message: Message) -> bool {
        let (term, has_same_log) = (cx.core.term(), message.index == cx.core.last_index());
        let (is_of_term, context) = (message.term == term, message.context.clone());
        cx.core.step_peer(message);
        let campaigns = is_of_term && cx.core.term() == term + 1;
        if campaigns {
            // Quorate 0.3.0 sends the times whatever its flags are.
            let times = RemainingTimes::decode(context).ok().filter(|_| has_same_log && cx.config.lease_checkpoint);
            self.inherited = times.map(|times| (term + 1, times));
        }
        campaigns
    }

    /// Called when this member has become the leader. Leases without an inherited time are extended by `extension`.
    pub fn take_over(&mut self, cx: &Context, lessor: &mut Lessor, extension: Duration) {
        let inherited = self.inherited.take().filter(|(term, _)| *term == cx.core.term());
        let restart_extension = inherited.is_none().then_some(extension);
        let RemainingTimes { ids, millis } = inherited.map(|(_, times)| times).unwrap_or_default();
        let remaining = ids.into_iter().zip(millis.into_iter().map(Duration::from_millis));
        lessor.take_over(remaining, extension, cx.now);
        *self = LeaseHandover { is_paused: true, restart_extension, ..LeaseHandover::default() };
    }

    pub fn step_down(&mut self) {
        self.is_paused = false;
        self.sent_at_index = None;
    }

    /// After a failed transfer, appends an empty entry. Once it is committed, no successor can use the times that were
    /// sent, and the pause ends.
    pub fn cancel_if_failed(&self, cx: &mut Context) {
        if self.sent_at_index == Some(cx.core.last_index()) && cx.is_current_leader() {
            // Raft refuses the entry while the transfer lasts. A later call then appends it.
            let _refused = cx.core.propose(vec![Bytes::new()]);
        }
    }

    /// Ends the pause if the entry that it waits for is committed or applied.
    pub fn resume_if_safe(&mut self, cx: &Context, lessor: &mut Lessor) {
        let LeaseHandover { is_paused, sent_at_index, restart_extension, .. } = *self;
        if is_paused && cx.has_applied_current_term() && sent_at_index.is_none_or(|index| cx.core.committed() > index) {
            *self = LeaseHandover::default();
            // As in etcd, the wait for the first entry does not count against a lease. With fast disks it is negligible.
            match restart_extension.filter(|_| cx.now > cx.leadership.leader_since() + cx.config.heartbeat) {
                Some(extension) => lessor.promote(extension, cx.now),
                None => lessor.prolong_to(cx.now + cx.config.election),
            }
        }
    }
}

/// Whether a fault may have kept some holders from renewing their leases at this leader.
fn may_have_missed_renewals(cx: &Context) -> bool {
    cx.leadership.needs_confirmation()
        || cx.health.is_unfit
        || !cx.has_applied_current_term()
        || cx.disk_delay() >= cx.config.election
        || !suspects(cx).is_empty()
}
