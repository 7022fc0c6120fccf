//! What the node knows of its links, and when the leader has them checked. [`autopilot::links`] draws the conclusion.

use std::collections::BTreeMap;
use std::time::Duration;

use autopilot::links::{Backoff, LinkCheck, LinkReports};
use proto::peer::Program;

use super::Node;
use crate::action::Action;

/// A stream counts as steady, or as missing, after so many election timeouts.
const SETTLED_TIMEOUTS: u32 = 2;
/// A check whose result comes later is void.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);
/// While a member is down, checks follow each other at this distance.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// The stream on which a peer takes this member's messages.
#[derive(Clone, Copy, Debug)]
struct Stream {
    /// Of the last stream, if it is closed.
    program: Program,
    is_open: bool,
    since: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Links {
    streams: BTreeMap<u64, Stream>,
    /// Whether all other members were last seen to run [`Program::Current`].
    pub are_all_current: bool,
    /// When the last heartbeat of a leader arrived.
    pub heartbeat_at: Duration,
    /// When the check in progress began.
    checking: Option<Duration>,
    /// What was committed then.
    due_index: u64,
    next_check: Duration,
    backoff: Backoff,
    /// The members that were cut off when this one last handed over.
    broken: Vec<u64>,
}

impl Links {
    /// What the check in progress has found may be of before a pause, or of another term.
    pub fn void_check(&mut self) {
        self.checking = None;
    }
}

impl Node {
    pub(super) fn peer_stream(&mut self, peer: u64, opened_by: Option<Program>, now: Duration) {
        let program = opened_by.or(self.program_of(peer)).unwrap_or(Program::Unknown);
        self.links.streams.insert(peer, Stream { program, is_open: opened_by.is_some(), since: now });
        self.note_links_of_members();
    }

    /// Called when the members or their streams have changed.
    pub(super) fn note_links_of_members(&mut self) {
        let last_heard = |id: u64| self.heard_at.get(&id).copied().flatten();
        self.heard_at = self.members.iter().map(|member| (member.id, last_heard(member.id))).collect();
        let is_current = |id: u64| self.program_of(id) == Some(Program::Current);
        self.links.are_all_current = self.members.iter().all(|member| member.id == self.id || is_current(member.id));
    }

    /// What a peer was last seen to run.
    pub(super) fn program_of(&self, peer: u64) -> Option<Program> {
        self.links.streams.get(&peer).map(|stream| stream.program)
    }

    /// For how long a member has not answered this leader's heartbeats.
    pub(super) fn silence_of(&self, peer: u64, now: Duration) -> Duration {
        let heard_at = self.heard_at.get(&peer).copied().flatten().unwrap_or_default();
        now.saturating_sub(heard_at.max(self.leader_since))
    }

    /// The stream to the leader, if it is or was one for bound proposals.
    fn binding_stream(&self) -> Option<&Stream> {
        self.links.streams.get(&self.core.leader()).filter(|stream| stream.program.takes_bound_proposals())
    }

    /// Whether a proposal that is made now can only become an entry of the current term.
    pub(super) fn can_bind(&self) -> bool {
        self.core.is_leader() || self.binding_stream().is_some_and(|stream| stream.is_open)
    }

    /// Whether that stream has ended, and will probably be opened again, or another leader be elected. Only a late heartbeat
    /// shows that the leader goes on without it. Time alone does not, since the election may come later.
    pub(super) fn awaits_stream(&self) -> bool {
        self.binding_stream()
            .is_some_and(|stream| !stream.is_open && self.links.heartbeat_at < self.settled_at(stream.since))
    }

    fn settled_at(&self, since: Duration) -> Duration {
        since + self.config.election * SETTLED_TIMEOUTS
    }

    fn is_settled(&self, since: Duration) -> bool {
        self.now >= self.settled_at(since)
    }

    /// For [`proto::reports::MemberReport::doubtful_links`].
    pub(super) fn doubtful_links(&self) -> Vec<u64> {
        let is_steady = |id: &u64| self.links.streams.get(id).is_some_and(|it| it.is_open && self.is_settled(it.since));
        let was_broken = |id: &u64| self.links.broken.contains(id) && !self.links.backoff.has_passed(self.now);
        let others = self.members.iter().map(|member| member.id).filter(|id| *id != self.id);
        others.filter(|id| !is_steady(id) || was_broken(id)).collect()
    }

    /// The voters that may be cut off from this leader. One that can't open a stream can't forward renewals either.
    pub(super) fn suspects(&self, now: Duration) -> Vec<u64> {
        let is_suspect = |id: &u64| {
            let lacks_stream = match self.links.streams.get(id) {
                Some(stream) => !stream.is_open && self.is_settled(stream.since),
                None => self.is_settled(self.leader_since),
            };
            self.silence_of(*id, now) >= self.config.election / 2 || lacks_stream
        };
        self.other_voters().filter(is_suspect).collect()
    }

    pub(super) fn other_voters(&self) -> impl Iterator<Item = u64> {
        self.members.iter().filter(|member| !member.is_learner && member.id != self.id).map(|member| member.id)
    }

    fn may_hand_over_for_link(&self, now: Duration) -> bool {
        let is_busy = self.leadership_unconfirmed || self.core.is_transferring() || self.stopping.is_some();
        self.is_current_leader() && !is_busy && self.links.backoff.has_passed(now)
    }

    pub(super) fn check_links(&mut self, now: Duration) {
        if now < self.links.next_check || !self.may_hand_over_for_link(now) {
            return;
        }
        let suspects = self.suspects(now);
        let candidates: Vec<u64> = self.other_voters().filter(|id| !suspects.contains(id)).collect();
        if !suspects.is_empty() && !candidates.is_empty() {
            (self.links.checking, self.links.next_check) = (Some(now), now + CHECK_TIME_MAX);
            self.links.due_index = self.core.committed();
            self.actions.push_back(Action::CheckLinks(LinkCheck { began: now, leader: self.id, suspects, candidates }));
        }
    }

    pub(super) fn links_checked(&mut self, reports: &LinkReports, now: Duration) {
        self.links.next_check = now + CHECK_PAUSE;
        let is_fresh =
            self.links.checking.take() == Some(reports.check.began) && now < reports.check.began + CHECK_TIME_MAX;
        if !is_fresh || !self.may_hand_over_for_link(now) {
            return;
        }
        let suspects = self.suspects(now);
        // A transfer holds back all writes until its target has caught up.
        let is_able = |id: u64| !suspects.contains(&id) && self.core.matched_by(id) >= Some(self.links.due_index);
        let Some((target, cut_off)) = reports.successor(&suspects, is_able) else { return };
        tracing::warn!("{:x} hands leadership to {target:x}: its link with {cut_off:x?} is broken", self.id);
        self.links.backoff.note_handover(now);
        self.links.broken = cut_off;
        self.autopilot.note_handover(now);
        self.propose_batch();
        self.core.transfer_leader(target);
    }
}
