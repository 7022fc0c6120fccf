//! Decides, on one member, which health checks to run and which results to write.
//!
//! The voters divide the checks among themselves, regardless of which one leads. A failure that the network could have
//! caused counts only if a second member confirms it, unless no other member runs checks. Nothing is written unless a
//! state changes.
//!
//! The time until a failed instance is removed runs only while this member would notice its recovery.

mod peers;
mod results;
#[cfg(test)]
mod simulation;
mod tracked;
mod waiting;

pub use self::peers::{Outcome, Reply, Request, Response};
pub use self::results::{
    UNCHECKED, is_any_active, mark_unchecked, presence_request, results_request, with_last_results,
};
pub use self::tracked::Verdict;

use self::peers::{Answer, Peer, PeerState, Question, rank};
use self::tracked::{Phase, Streak, Tracked};
use self::waiting::Waiting;
use crate::mass_failure::Holds;
use crate::{Catalog, Check, InstanceId, Probe, Write};
use std::collections::{BTreeMap, BTreeSet};

/// The time between two requests to another member.
pub const EXCHANGE_INTERVAL_MS: u64 = 100;
/// If another member has stopped, this member takes over its round this long after the round's start.
const TAKEOVER_MS: u64 = 400;
/// The minimum time between the first calls of new instances. A new instance is called immediately, but thousands of
/// them must not be called at the same moment.
const FIRST_CALL_SPACING_MS: u64 = 1;
/// The time that a confirmation by another member may take, in addition to the check's timeout.
const CONFIRMATION_SLACK_MS: u64 = 5000;
/// If the clock jumps by more than this, the process was suspended or the clock was set.
const CLOCK_STEP_MS_MAX: u64 = 5000;

/// A call to make. The caller hands it back together with its outcome.
#[derive(Clone, Debug)]
pub struct Call {
    pub id: InstanceId,
    pub check: Check,
    registration: i64,
    round: u64,
    /// The member that has asked for a confirmation, and its count of failures.
    asked_by: Option<(u64, u32)>,
}

#[derive(Debug)]
pub struct Checker {
    own: u64,
    is_active: bool,
    peers: BTreeMap<u64, Peer>,
    /// The values are boxed because the nodes of the map are half empty.
    tracked: BTreeMap<InstanceId, Box<Tracked>>,
    schedule: BTreeSet<(u64, InstanceId)>,
    waiting: Waiting,
    holds: Holds,
    is_removal_paused: bool,
    verdicts: BTreeMap<InstanceId, Verdict>,
    /// The earliest time for the next new instance to be called before its round.
    first_call_ms: u64,
    /// Since the Unix epoch.
    now_ms: u64,
}

impl Checker {
    pub fn new(own: u64, now_ms: u64) -> Checker {
        Checker {
            own,
            is_active: false,
            peers: BTreeMap::new(),
            tracked: BTreeMap::new(),
            schedule: BTreeSet::new(),
            waiting: Waiting::default(),
            holds: Holds::default(),
            is_removal_paused: false,
            verdicts: BTreeMap::new(),
            first_call_ms: 0,
            now_ms,
        }
    }

    /// A member that can't write leaves its checks to the others, and forgets what it wanted to write.
    pub fn set_members(&mut self, voters: &[u64], can_write: bool) {
        self.is_active = can_write && voters.contains(&self.own);
        if !self.is_active {
            self.verdicts.clear();
        }
        self.peers.retain(|id, _| voters.contains(id));
        for id in voters.iter().filter(|id| **id != self.own) {
            self.peers.entry(*id).or_default();
        }
    }

    pub fn pause_removal(&mut self, is_paused: bool) {
        self.is_removal_paused = is_paused;
    }

    /// How many instances are not removed because of a mass failure.
    pub fn held_removals(&self) -> usize {
        self.holds.held_removals()
    }

    /// Takes a change of an instance or of its heartbeat.
    pub fn update(&mut self, id: &InstanceId, catalog: &Catalog) {
        let new = catalog.get(id).and_then(|instance| Tracked::new(instance, self.now_ms)).map(Box::new);
        let old = self.tracked.remove(id).inspect(|old| {
            self.schedule.remove(&(old.due_ms, id.clone()));
        });
        self.holds.replace(old.as_ref().map(|old| &*old.instance), new.as_ref().map(|new| &*new.instance));
        let verdict = self.verdicts.remove(id);
        let Some(mut tracked) = new else { return self.forget(id, old.as_deref()) };
        match old {
            Some(old) if tracked.continues(&old) => {
                let is_same_state = old.instance.record.changes == tracked.instance.record.changes;
                if let Some(verdict @ Verdict::Change(_)) = verdict.filter(|_| is_same_state) {
                    self.verdicts.insert(id.clone(), verdict);
                }
                let instance = tracked.instance;
                tracked = old;
                if !is_same_state || tracked.instance.record.maintenance.is_some() {
                    tracked.state_since_ms = self.now_ms;
                }
                tracked.instance = instance;
            }
            old => {
                self.forget(id, old.as_deref());
                tracked.due_ms = tracked.start_of(tracked.round_at(self.now_ms) + 1);
            }
        }
        if matches!(tracked.check().probe, Probe::Ttl { .. }) {
            tracked.due_ms = self.now_ms;
        } else if tracked.is_new() && tracked.due_ms > self.first_call_ms {
            tracked.due_ms = self.first_call_ms.max(self.now_ms);
            self.first_call_ms = tracked.due_ms + FIRST_CALL_SPACING_MS;
        }
        self.schedule.insert((tracked.due_ms, id.clone()));
        self.tracked.insert(id.clone(), tracked);
    }

    fn forget(&mut self, id: &InstanceId, old: Option<&Tracked>) {
        if old.is_some_and(|old| old.is_asked || old.phase == Phase::Calling) {
            self.waiting.remove(id);
        }
        for peer in self.peers.values_mut() {
            peer.questions.remove(id);
            peer.answers.remove(id);
        }
    }

    /// Begins the rounds that are due.
    pub fn advance(&mut self, now_ms: u64, catalog: &Catalog) {
        if now_ms < self.now_ms {
            // The clock was set back. The checks must not wait until it has caught up.
            self.first_call_ms = 0;
            for tracked in self.tracked.values_mut() {
                tracked.due_ms = tracked.due_ms.min(tracked.start_of(tracked.round_at(now_ms) + 1));
            }
            self.schedule = self.tracked.iter().map(|(id, tracked)| (tracked.due_ms, id.clone())).collect();
        }
        let has_jumped = now_ms.abs_diff(self.now_ms) > CLOCK_STEP_MS_MAX;
        if self.holds.advance(now_ms, has_jumped || !self.is_active || self.is_removal_paused) {
            let is_due = |id: &InstanceId| self.tracked[id].is_overdue(now_ms, &self.holds);
            self.verdicts.retain(|id, verdict| *verdict != Verdict::Deregister || is_due(id));
        }
        self.now_ms = now_ms;
        while self.schedule.first().is_some_and(|(due_ms, _)| *due_ms <= now_ms) {
            let Some((_, id)) = self.schedule.pop_first() else { break };
            let due_ms = if self.owns(&id) { self.begin(&id, catalog) } else { self.stand_by(&id) };
            self.tracked_mut(&id).due_ms = due_ms;
            self.schedule.insert((due_ms, id));
        }
    }

    fn tracked_mut(&mut self, id: &InstanceId) -> &mut Tracked {
        self.tracked.get_mut(id).expect("invariant: the caller has found it in the schedule or among the checks")
    }

    fn best_peer(&self, id: &InstanceId) -> Option<u64> {
        let active = self.peers.iter().filter(|(_, peer)| peer.state == PeerState::Active);
        active.map(|(member, _)| *member).max_by_key(|member| rank(*member, id))
    }

    fn owns(&self, id: &InstanceId) -> bool {
        self.is_active && self.best_peer(id).is_none_or(|peer| rank(peer, id) < rank(self.own, id))
    }

    /// Returns when to look at the check again.
    fn begin(&mut self, id: &InstanceId, catalog: &Catalog) -> u64 {
        let now_ms = self.now_ms;
        let tracked = self.tracked_mut(id);
        let round = tracked.round_at(now_ms);
        let next_ms = tracked.start_of(round + 1);
        if matches!(tracked.phase, Phase::Confirming { deadline_ms, .. } if deadline_ms <= now_ms) {
            tracked.phase = Phase::Idle;
        }
        if let Probe::Ttl { secs } = tracked.check().probe {
            let is_passing = catalog.has_heartbeat(id);
            if !is_passing && tracked.is_new() && now_ms < tracked.since_ms + secs * 1000 {
                // The first heartbeat is not overdue yet.
                return next_ms;
            }
            let output = format!("{} heartbeat within {secs} s", if is_passing { "a" } else { "no" });
            self.count(id, round, Outcome { is_passing, output, ..Outcome::default() });
        } else if tracked.phase == Phase::Idle && tracked.begun_round != Some(round) {
            (tracked.phase, tracked.begun_round) = (Phase::Calling, Some(round));
            let (check, registration) = (tracked.check().clone(), tracked.registration);
            self.waiting.push(Call { id: id.clone(), check, registration, round, asked_by: None });
        }
        next_ms
    }

    /// Like [`Checker::begin`], for a check of another member.
    fn stand_by(&mut self, id: &InstanceId) -> u64 {
        let now_ms = self.now_ms;
        self.verdicts.remove(id);
        let tracked = self.tracked_mut(id);
        let round = tracked.round_at(now_ms);
        if tracked.is_new() {
            return now_ms + TAKEOVER_MS;
        }
        if now_ms < tracked.start_of(round) + TAKEOVER_MS {
            return tracked.start_of(round) + TAKEOVER_MS;
        }
        // No member has asked to confirm a failure in this round, so the check may have passed.
        if tracked.streak.last_round < round {
            tracked.streak = Streak::default();
        }
        tracked.start_of(round + 1)
    }

    /// The next call to make, if there is room for it among `calls_max` unfinished ones.
    pub fn next_call(&mut self, calls_max: usize) -> Option<Call> {
        self.waiting.start(calls_max)
    }

    pub fn finish(&mut self, call: Call, outcome: Outcome) {
        self.waiting.finish(&call);
        let Call { id, round, .. } = call;
        let Some(tracked) = self.tracked.get_mut(&id).filter(|tracked| tracked.registration == call.registration)
        else {
            return;
        };
        if let Some((member, failures)) = call.asked_by {
            tracked.is_asked = false;
            let count = if outcome.is_passing { 1 } else { failures };
            tracked.streak = Streak { is_passing: outcome.is_passing, count, last_round: round };
            return self.answer(member, id, round, Some(outcome));
        }
        tracked.phase = Phase::Idle;
        if outcome.is_passing || outcome.is_own_report {
            self.count(&id, round, outcome)
        } else {
            self.confirm(&id, round, outcome)
        }
    }

    fn confirm(&mut self, id: &InstanceId, round: u64, own: Outcome) {
        let Some(peer) = self.best_peer(id) else {
            // If no other voter answers at all, it may well be this member that is cut off.
            if self.peers.is_empty() || self.peers.values().any(|peer| peer.state == PeerState::NoChecks) {
                self.count(id, round, own);
            }
            return;
        };
        let now_ms = self.now_ms;
        let tracked = self.tracked_mut(id);
        let deadline_ms = now_ms + tracked.check().timeout_ms + CONFIRMATION_SLACK_MS;
        tracked.phase = Phase::Confirming { peer, round, own, deadline_ms };
        let (fingerprint, failures) = (tracked.fingerprint, tracked.streak.with(false, round).count);
        let question = Question { instance: id.to_string(), fingerprint, round, failures };
        self.peers.entry(peer).or_default().questions.insert(id.clone(), question);
    }

    fn count(&mut self, id: &InstanceId, round: u64, outcome: Outcome) {
        let now_ms = self.now_ms;
        let tracked = self.tracked.get_mut(id).expect("invariant: the caller has found it among the checks");
        match tracked.count(now_ms, &self.holds, round, outcome).filter(|_| self.is_active) {
            Some(verdict) => self.verdicts.insert(id.clone(), verdict),
            None => self.verdicts.remove(id),
        };
    }

    fn answer(&mut self, member: u64, id: InstanceId, round: u64, outcome: Option<Outcome>) {
        if let Some(peer) = self.peers.get_mut(&member) {
            peer.answers.insert(id.clone(), Answer { instance: id.to_string(), round, outcome });
        }
    }

    /// The pending writes. A verdict stays pending until the instance's key reflects it, or a later result replaces it.
    pub fn writes(&self) -> impl Iterator<Item = (&InstanceId, &Verdict, Write)> {
        self.verdicts.iter().filter_map(|(id, verdict)| Some((id, verdict, self.tracked.get(id)?.write(verdict))))
    }

    /// The next request to a member. [`Checker::take_reply`] must follow before the next one.
    pub fn request(&mut self, member: u64) -> Request {
        let questions = self.peers.get_mut(&member).map(|peer| peers::take(&mut peer.questions));
        Request { from: self.own, questions: questions.unwrap_or_default(), wanted_results: Vec::new() }
    }

    pub fn respond(&mut self, request: Request) -> Response {
        let from = request.from;
        for question in request.questions {
            let Question { fingerprint, round, failures, .. } = question;
            let Some(id) = InstanceId::parse(&question.instance).ok().filter(|_| self.peers.contains_key(&from)) else {
                continue;
            };
            let known = self.tracked.get_mut(&id).filter(|tracked| tracked.fingerprint == fingerprint);
            let Some(tracked) = known.filter(|tracked| !tracked.is_asked) else {
                self.answer(from, id, round, None);
                continue;
            };
            tracked.is_asked = true;
            let (check, registration) = (tracked.check().clone(), tracked.registration);
            self.waiting.push(Call { id, check, registration, round, asked_by: Some((from, failures)) });
        }
        let answers = self.peers.get_mut(&from).map(|peer| peers::take(&mut peer.answers));
        let last = |path: &str| self.tracked.get(&InstanceId::parse(path).ok()?)?.last.clone();
        let results =
            request.wanted_results.into_iter().filter_map(|path| last(&path).map(|last| (path, last))).collect();
        Response { from: self.own, is_active: self.is_active, answers: answers.unwrap_or_default(), results }
    }

    pub fn take_reply(&mut self, member: u64, reply: Reply) {
        let Some(before) = self.peers.get(&member).map(|peer| peer.state) else { return };
        let state = match reply {
            Reply::Response(response) if response.from == member => {
                response.answers.into_iter().for_each(|answer| self.take_answer(member, answer));
                if response.is_active { PeerState::Active } else { PeerState::Absent }
            }
            Reply::NoChecks => PeerState::NoChecks,
            _ => PeerState::Absent,
        };
        self.peers.entry(member).or_default().state = state;
        if before == PeerState::Active && state != before {
            self.ask_others(member);
        }
    }

    fn take_answer(&mut self, member: u64, answer: Answer) {
        let Ok(id) = InstanceId::parse(&answer.instance) else { return };
        let Some(tracked) = self.tracked.get_mut(&id) else { return };
        if matches!(tracked.phase, Phase::Confirming { peer, round, .. } if (peer, round) == (member, answer.round)) {
            tracked.phase = Phase::Idle;
            answer.outcome.into_iter().for_each(|outcome| self.count(&id, answer.round, outcome));
        }
    }

    /// Moves the open questions away from a member that will not answer them.
    fn ask_others(&mut self, member: u64) {
        self.peers.entry(member).or_default().questions.clear();
        let open = self.tracked.iter().filter_map(|(id, tracked)| match &tracked.phase {
            Phase::Confirming { peer, round, own, .. } if *peer == member => Some((id.clone(), *round, own.clone())),
            _ => None,
        });
        for (id, round, own) in open.collect::<Vec<_>>() {
            self.tracked_mut(&id).phase = Phase::Idle;
            self.confirm(&id, round, own);
        }
    }
}
