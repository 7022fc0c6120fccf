//! Decides which voter should lead. It avoids arbiters first and slow disks second, and then prefers the highest
//! priority.

use std::cmp::Reverse;
use std::time::Duration;

use crate::{Decision, MemberView, Options, Step, seconds};

/// A leader hands over if its syncs are slower than those of the others by this factor.
const SLOW_FACTOR: u32 = 5;
/// A member that is slower by this factor is not chosen as the next leader. The gap between the two factors keeps the
/// leadership from moving back and forth.
const DOUBTFUL_FACTOR: u32 = 3;
/// Faster syncs are rounded up to this duration, because their differences are noise.
const SYNC_MIN: Duration = Duration::from_micros(200);

pub(crate) struct Leadership<'a> {
    pub options: &'a Options,
    pub members: &'a [MemberView],
    /// The time until the next hand-over is allowed.
    pub wait: Duration,
}

impl Leadership<'_> {
    /// Returns the step that is due, if any. Explains in `notes` which steps are not due yet or are impossible.
    pub fn decide(&self, notes: &mut Vec<String>) -> Option<Decision> {
        let leader = self.members.iter().find(|member| member.is_leader)?;
        let is_able = |voter: &&MemberView| !voter.is_leader && voter.healthy_for.is_some() && self.reaches_all(voter);
        let healthy = || self.eligible().filter(is_able);
        let quick = || healthy().filter(|voter| !self.is_slow(voter, DOUBTFUL_FACTOR));
        if leader.priority == Some(0) {
            let Some(target) = best(quick()).or_else(|| best(healthy())) else {
                notes.push(format!("{} leads despite its priority 0, since no other voter is ready.", leader.name));
                return None;
            };
            return Some(hand_over(target, &format!("{} has the priority 0", leader.name)));
        }
        let (target, why) = if self.is_slow(leader, SLOW_FACTOR) {
            let target = best(quick().filter(|voter| is_slower(leader, voter, DOUBTFUL_FACTOR)))?;
            (target, format!("its syncs take {:.1?}, and those of {} {:.1?}", target.sync?, leader.name, leader.sync?))
        } else {
            let is_preferred = |voter: &&MemberView| voter.priority > leader.priority;
            let slow = healthy().filter(is_preferred).filter(|voter| self.is_slow(voter, DOUBTFUL_FACTOR));
            notes.extend(slow.map(|voter| format!("{} has a higher priority, but its disk is slow.", voter.name)));
            let target = best(quick().filter(is_preferred))?;
            (target, format!("its priority is {}, and that of {} {}", target.priority?, leader.name, leader.priority?))
        };
        let left = self.wait.max(self.options.stable_after.saturating_sub(target.healthy_for?));
        if left.is_zero() {
            return Some(hand_over(target, &why));
        }
        notes.push(format!("Will hand the leadership to {} in {}: {why}.", target.name, seconds(left)));
        None
    }

    fn eligible(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|member| !member.is_learner && member.priority > Some(0))
    }

    /// Whether the voter has all its links. If it led with a broken link, the member at the other end would be cut off.
    fn reaches_all(&self, voter: &MemberView) -> bool {
        let reaches = |id: &u64| !voter.disconnected.contains(id) && !voter.doubtful_links.contains(id);
        self.members.iter().all(|other| other.is_learner || !other.is_heard || reaches(&other.id))
    }

    /// Whether it is slower than at least half of the others that could lead.
    fn is_slow(&self, voter: &MemberView, factor: u32) -> bool {
        let others = || self.eligible().filter(|other| other.id != voter.id && other.sync.is_some());
        let quicker = others().filter(|other| is_slower(voter, other, factor)).count();
        quicker > 0 && 2 * quicker >= others().count()
    }
}

fn is_slower(one: &MemberView, other: &MemberView, factor: u32) -> bool {
    one.sync.zip(other.sync).is_some_and(|(one, other)| one > other.max(SYNC_MIN).saturating_mul(factor))
}

fn best<'a>(voters: impl Iterator<Item = &'a MemberView>) -> Option<&'a MemberView> {
    voters.max_by_key(|voter| (voter.priority, voter.healthy_for, Reverse(voter.id)))
}

fn hand_over(target: &MemberView, why: &str) -> Decision {
    Decision { step: Step::MoveLeader(target.id), reason: format!("Hands the leadership to {}: {why}.", target.name) }
}
