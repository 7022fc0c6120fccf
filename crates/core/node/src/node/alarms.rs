//! Proposes the alarms that this member raises.

use std::time::Duration;

use super::context::Context;
use super::proposals::Proposer;
use crate::requests;

/// The least time between two proposals of the NOSPACE alarm.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct NoSpaceAlarm {
    proposed_at: Option<Duration>,
}

impl NoSpaceAlarm {
    /// Proposes the alarm for this member, unless that was just done.
    pub fn raise(&mut self, cx: &mut Context, proposer: &mut Proposer) {
        if self.proposed_at.is_some_and(|at| cx.now < at + RETRY) {
            return;
        }
        self.proposed_at = Some(cx.now);
        let id = cx.ids.next();
        proposer.propose_own(cx, id, requests::no_space(id, cx.id));
    }

    /// Forgets the last proposal if it is old enough to be repeated.
    pub fn expire(&mut self, now: Duration) {
        self.proposed_at = self.proposed_at.filter(|at| now < *at + RETRY);
    }
}

/// Proposes the CORRUPT alarm for a member. If the proposal is lost, the next check raises the alarm again.
pub(super) fn raise_corrupt(cx: &mut Context, proposer: &mut Proposer, member: u64) {
    let id = cx.ids.next();
    proposer.propose_own(cx, id, requests::corrupt(id, member));
}
