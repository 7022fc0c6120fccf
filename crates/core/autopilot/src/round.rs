//! One round of the autopilot: records raft's state and the members' reports, and applies the rules.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::quoratepb::{AutopilotStatusResponse, MemberHealth, MemberReport};

use crate::leadership::Leadership;
use crate::membership::Membership;
use crate::retry_limiter::{Held, RetryLimiter};
use crate::stored::Stored;
use crate::syncs::Syncs;
use crate::{DEFAULT_PRIORITY, Decision, MemberView, Options, Step, Vacancy, disconnected, name_of};

const DEAD: &str = "dead";
const SILENT: &str = "silent";
const HANDOVER_INTERVAL: Duration = Duration::from_mins(1);
/// After a longer gap between two rounds, this member itself may have been stalled, so the silence of others proves
/// nothing.
const GAP_MAX: Duration = Duration::from_secs(5);

/// What a round needs from outside the node.
#[derive(Clone, Debug)]
pub struct Inputs {
    pub stored: Result<Stored, String>,
    /// The reports of the members that have answered, including this one. `None` for a member that runs etcd.
    pub reports: BTreeMap<u64, Option<MemberReport>>,
    /// The members that have raised NOSPACE.
    pub no_space: Vec<u64>,
}

impl Inputs {
    fn report(&self, id: u64) -> Option<&MemberReport> {
        self.reports.get(&id)?.as_ref()
    }

    /// Whether another member has a connection with the member `id`, while the leader has none. In that case a link is
    /// broken, and the member is not dead. If the member is connected with the leader and still silent, it hangs.
    fn is_cut_off_only_from(&self, leader: u64, id: u64) -> bool {
        let reaches = |from: u64| {
            let links = self.report(from).and_then(|report| report.links.as_ref());
            links.is_some_and(|links| links.connected.contains(&id))
        };
        !reaches(leader) && self.reports.keys().any(|other| reaches(*other))
    }
}

/// What a round needs from the node.
pub struct RaftView<'a> {
    pub now: Duration,
    pub own: u64,
    pub leader: u64,
    pub term: u64,
    pub committed: u64,
    pub election_timeout: Duration,
    pub members: &'a [Member],
    /// Only on a leader.
    pub contacts: BTreeMap<u64, Contact>,
    /// Whether a change of members or of the leader is in progress.
    pub is_changing: bool,
    /// Whether the members' lists differ, and none has a majority.
    pub is_disputed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    /// When the member has last answered a heartbeat.
    pub heard_at: Option<Duration>,
    /// The end of its durable log.
    pub matched: u64,
}

/// What one member remembers between rounds.
#[derive(Debug, Default)]
pub struct Autopilot {
    period: Option<Period>,
    /// The members that were silent for the leader in the last round, and did not answer this one either.
    silences: BTreeMap<u64, Silence>,
    syncs: BTreeMap<u64, Syncs>,
    priorities: BTreeMap<u64, u64>,
    vacancy: Vacancy,
    /// The earliest times at which the leadership may move again: after a handover by this member, and after one by any
    /// member.
    after_own_handover: Duration,
    after_any_handover: Duration,
    status: AutopilotStatusResponse,
    retry_limiter: RetryLimiter,
    /// The steps that the retry limiter has stopped in the last round.
    stopped_steps: Vec<String>,
    steps_taken: u64,
}

/// An unbroken series of rounds under one leader. All durations restart with a new period, except the silence of a
/// member.
#[derive(Debug, Default)]
struct Period {
    term: u64,
    leader: u64,
    began: Duration,
    last_round: Duration,
    /// The commit index of the last round, which a healthy member has by now.
    due_index: u64,
    /// For each member, the earliest time from which its silence counts.
    known_since: BTreeMap<u64, Duration>,
    healthy_since: BTreeMap<u64, Duration>,
    surplus_since: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
struct Silence {
    since: Duration,
    noted_at: Duration,
}

impl Period {
    fn lasts(&self, term: u64, leader: u64, now: Duration) -> bool {
        (self.term, self.leader) == (term, leader) && now <= self.last_round + GAP_MAX
    }
}

impl Autopilot {
    pub fn round(&mut self, options: &Options, raft: &RaftView<'_>, inputs: &Inputs) -> Option<Decision> {
        let RaftView { now, term, leader, committed, .. } = *raft;
        self.note_reports(raft, inputs);
        self.vacancy.note(raft.members, now);
        let period = self.period.take().filter(|period| period.lasts(term, leader, now));
        self.reset_retry_limits(raft, inputs, period.is_none());
        self.silences.retain(|id, silence| !inputs.reports.contains_key(id) && now <= silence.noted_at + GAP_MAX);
        let mut period = period.unwrap_or_else(|| {
            let known_since = self.silences.iter().map(|(id, silence)| (*id, silence.since)).collect();
            Period { term, leader, began: now, due_index: committed, known_since, ..Period::default() }
        });
        self.note_silences(raft, inputs);
        let decision = if leader == raft.own {
            self.lead(options, raft, inputs, &mut period)
        } else {
            let decision = self.follow(options, raft, inputs).filter(|_| now >= period.began + options.stable_after);
            self.apply_retry_limit(decision, now, &mut Vec::new())
        };
        self.period = Some(Period { last_round: now, due_index: committed, ..period });
        if matches!(decision, Some(Decision { step: Step::MoveLeader(_), .. })) {
            self.note_handover(now);
        }
        if let Some(Decision { step, .. }) = decision {
            self.retry_limiter.note_taken(step, now);
            self.steps_taken += 1;
        }
        decision
    }

    pub fn steps_taken(&self) -> u64 {
        self.steps_taken
    }

    /// The steps that were repeated without success, each as a message for the operator.
    pub fn stopped_steps(&self) -> &[String] {
        &self.stopped_steps
    }

    fn reset_retry_limits(&mut self, raft: &RaftView<'_>, inputs: &Inputs, is_new_period: bool) {
        self.stopped_steps.clear();
        let is_paused = inputs.stored.as_ref().is_ok_and(|stored| stored.is_paused);
        self.retry_limiter.forget(|step| match step {
            _ if is_paused => true,
            Step::MoveLeader(target) => target == raft.leader,
            // The change may only have been lost with the leadership.
            Step::Promote(_) | Step::Remove(_) => is_new_period,
            // It counts as failed if the alarm comes back.
            Step::LiftNoSpace(_) => false,
        });
    }

    fn apply_retry_limit(
        &mut self,
        decision: Option<Decision>,
        now: Duration,
        notes: &mut Vec<String>,
    ) -> Option<Decision> {
        match self.retry_limiter.holds(decision.as_ref()?, now) {
            None => return decision,
            Some(Held::Waits(note)) => notes.push(note),
            Some(Held::Stopped(note)) => {
                notes.push(note.clone());
                self.stopped_steps.push(note);
            }
        }
        None
    }

    /// `None` unless the leader has just had a round.
    pub fn status(&self, term: u64, leader: u64, now: Duration) -> Option<&AutopilotStatusResponse> {
        self.period.as_ref().filter(|period| period.lasts(term, leader, now)).map(|_| &self.status)
    }

    /// The priority that a member has reported last.
    pub fn priority(&self, id: u64) -> u64 {
        self.priorities.get(&id).copied().unwrap_or(DEFAULT_PRIORITY)
    }

    pub fn note_handover(&mut self, now: Duration) {
        self.after_own_handover = now + HANDOVER_INTERVAL;
        self.after_any_handover = self.after_own_handover;
    }

    /// The remaining wait after this member's own handover, for its report. Waits that it has learnt from others are
    /// left out, or they would echo between members and never end.
    pub fn handover_wait(&self, now: Duration) -> Duration {
        self.after_own_handover.saturating_sub(now)
    }

    fn note_reports(&mut self, raft: &RaftView<'_>, inputs: &Inputs) {
        for (id, report) in &inputs.reports {
            self.priorities.insert(*id, report.as_ref().map_or(DEFAULT_PRIORITY, |report| report.priority));
            let Some(report) = report else { continue };
            self.syncs.entry(*id).or_default().add(report, raft.now);
            let wait = Duration::from_millis(report.handover_wait_ms).min(HANDOVER_INTERVAL);
            self.after_any_handover = self.after_any_handover.max(raft.now + wait);
        }
        self.syncs.retain(|id, _| raft.has_member(*id));
        self.priorities.retain(|id, _| raft.has_member(*id));
    }

    /// Tracks the silent members, so that this member can continue counting if it becomes the leader. Otherwise each
    /// handover would postpone the removal of a dead voter.
    fn note_silences(&mut self, raft: &RaftView<'_>, inputs: &Inputs) {
        let Some(status) = inputs.report(raft.leader).and_then(|report| report.status.as_ref()) else { return };
        let silent = status.members.iter().filter(|it| it.silent_ms > 0 && !inputs.reports.contains_key(&it.id));
        let silence = |member: &MemberHealth| {
            let since = raft.now.saturating_sub(Duration::from_millis(member.silent_ms));
            (member.id, Silence { since, noted_at: raft.now })
        };
        self.silences = silent.map(silence).collect();
    }

    /// A leader that runs etcd follows none of these rules, so the best of the other members asks it to hand over.
    fn follow(&self, options: &Options, raft: &RaftView<'_>, inputs: &Inputs) -> Option<Decision> {
        let voters = raft.members.iter().filter(|member| !member.is_learner);
        let reports = voters.filter_map(|voter| inputs.report(voter.id));
        let able = reports.filter(|report| report.priority > 0 && !report.stopping && !report.disk_hangs);
        let best = able.max_by_key(|report| (report.priority, Reverse(report.id)))?;
        let is_wanted = best.id == raft.own && (options.is_enabled || best.priority > DEFAULT_PRIORITY);
        let is_allowed = raft.now >= self.after_any_handover && !inputs.stored.as_ref().ok()?.is_paused;
        (is_wanted && is_allowed && inputs.reports.get(&raft.leader)?.is_none()).then(|| Decision {
            step: Step::MoveLeader(raft.own),
            reason: "Asks for the leadership: the leader knows neither autopilot nor priorities.".to_owned(),
        })
    }

    fn lead(
        &mut self,
        options: &Options,
        raft: &RaftView<'_>,
        inputs: &Inputs,
        period: &mut Period,
    ) -> Option<Decision> {
        period.known_since.retain(|id, _| raft.has_member(*id));
        period.healthy_since.retain(|id, _| raft.has_member(*id));
        let members: Vec<MemberView> =
            raft.members.iter().map(|member| self.see(member, options, raft, inputs, period)).collect();
        let Stored { size, is_paused, shrinks_from, .. } = inputs.stored.clone().unwrap_or_default();
        let has_surplus = size.is_some_and(|size| members.iter().filter(|member| !member.is_learner).count() > size);
        period.surplus_since = has_surplus.then(|| period.surplus_since.unwrap_or(raft.now));
        let surplus_for = raft.now - period.surplus_since.unwrap_or(raft.now);

        let mut notes = Vec::new();
        let wait = self.after_any_handover.saturating_sub(raft.now);
        let handover = Leadership { options, members: &members, wait }.decide(&mut notes);
        let mut decision = self.apply_retry_limit(handover, raft.now, &mut notes);
        if decision.is_none() && options.is_enabled && inputs.stored.is_ok() {
            let may_shrink = members.iter().all(|member| member.is_learner || shrinks_from.contains(&member.id));
            let change = Membership { options, members: &members, size, may_shrink, surplus_for }.decide(&mut notes);
            decision = self.apply_retry_limit(change, raft.now, &mut notes).or_else(|| {
                let lift = lift_no_space(options, raft, inputs, &mut notes);
                self.apply_retry_limit(lift, raft.now, &mut notes)
            });
        }
        if !options.is_enabled && members.iter().any(|member| !member.silent_for.is_zero()) {
            notes.push("Replaces no member, since the leader runs without --autopilot.".to_owned());
        }
        let may_run = |(member, seen): &(&Member, &MemberView)| seen.silent_for.is_zero() || member.name.is_empty();
        for (member, seen) in raft.members.iter().zip(&members).filter(may_run) {
            if !inputs.reports.contains_key(&member.id) {
                notes.push(format!("{} does not answer at its peer URL {}.", seen.name, member.peer_urls.join(",")));
            }
        }
        let obstacle = match &inputs.stored {
            Err(invalid) => Some(format!("Does nothing, because {invalid}.")),
            Ok(_) if is_paused => Some("Does nothing until `etcdctl autopilot resume`.".to_owned()),
            Ok(_) if raft.is_disputed => {
                Some("Does nothing, because the members' lists of members differ; see `etcdctl doctor`.".to_owned())
            }
            Ok(_) => raft.is_changing.then(|| "Waits for the change that is in progress.".to_owned()),
        };
        let delay = if obstacle.is_some() { "Afterwards: " } else { "" };
        let next = decision.iter().map(|decision| format!("{delay}{}", decision.reason));
        self.status = AutopilotStatusResponse {
            enabled: options.is_enabled,
            paused: is_paused,
            size: size.unwrap_or(0) as i64,
            members: members.iter().map(|member| self.health(member, options, inputs)).collect(),
            notes: obstacle.iter().cloned().chain(next).chain(notes).collect(),
            ..AutopilotStatusResponse::default()
        };
        decision.filter(|_| obstacle.is_none())
    }

    fn see(
        &self,
        member: &Member,
        options: &Options,
        raft: &RaftView<'_>,
        inputs: &Inputs,
        period: &mut Period,
    ) -> MemberView {
        let (id, now, is_leader) = (member.id, raft.now, member.id == raft.own);
        let Contact { heard_at, matched } = raft.contacts.get(&id).copied().unwrap_or_default();
        if inputs.is_cut_off_only_from(raft.own, id) {
            period.known_since.insert(id, now);
        }
        let known_since = *period.known_since.entry(id).or_insert(now);
        let answers = is_leader || heard_at.is_some_and(|at| now <= at + raft.election_timeout);
        // Heartbeats are not enough: the last one may be a whole timeout old, and they also arrive if connections can
        // be opened in only one direction.
        let is_fit = inputs.reports.contains_key(&id)
            && inputs.report(id).is_none_or(|report| !report.stopping && !report.disk_hangs);
        // Until it has published its name, nobody knows whether it is to stay a learner.
        let healthy_for = if is_leader || (answers && is_fit && matched >= period.due_index && !member.name.is_empty())
        {
            Some(now - *period.healthy_since.entry(id).or_insert(now))
        } else {
            period.healthy_since.remove(&id);
            None
        };
        MemberView {
            id,
            name: name_of(member),
            is_leader,
            is_learner: member.is_learner,
            stays_learner: options.stays_learner(member),
            vacancy_wait: self.vacancy.wait_of(id, now),
            healthy_for,
            is_heard: answers,
            silent_for: if answers { Duration::ZERO } else { now - heard_at.unwrap_or_default().max(known_since) },
            disconnected: inputs.report(id).map(|report| disconnected(report, raft.members)).unwrap_or_default(),
            doubtful_links: inputs.report(id).map(|report| report.doubtful_links.clone()).unwrap_or_default(),
            priority: inputs.reports.contains_key(&id).then(|| self.priority(id)),
            is_arbiter: self.priority(id) == 0,
            sync: self.syncs.get(&id).and_then(|syncs| syncs.usual(now)),
        }
    }

    fn health(&self, member: &MemberView, options: &Options, inputs: &Inputs) -> MemberHealth {
        let role = match member {
            MemberView { is_leader: true, .. } => "leader",
            MemberView { stays_learner: true, .. } => "permanent learner",
            MemberView { is_learner: true, .. } => "learner",
            MemberView { .. } => "voter",
        };
        let state = match member.healthy_for {
            Some(_) => "healthy",
            None if member.silent_for >= options.dead_after => DEAD,
            None if inputs.report(member.id).is_some_and(|report| report.stopping) => "stopping",
            None if member.silent_for.is_zero() && inputs.reports.contains_key(&member.id) => "behind",
            None => SILENT,
        };
        MemberHealth {
            id: member.id,
            name: member.name.clone(),
            role: role.to_owned(),
            state: state.to_owned(),
            priority: self.priority(member.id),
            sync_us: member.sync.map_or(0, |sync| sync.as_micros().max(1) as u64),
            heard: member.is_heard,
            silent_ms: member.silent_for.as_millis() as u64,
        }
    }
}

impl RaftView<'_> {
    fn has_member(&self, id: u64) -> bool {
        self.members.iter().any(|member| member.id == id)
    }
}

/// The members that a leader with this status would replace.
pub fn dead_members(status: &AutopilotStatusResponse) -> Vec<u64> {
    status.members.iter().filter(|member| status.enabled && member.state == DEAD).map(|member| member.id).collect()
}

/// The members from which a leader with this status has just heard. In doubt, a member counts as heard.
pub fn heard_members(status: &AutopilotStatusResponse) -> Vec<u64> {
    let is_heard = |member: &&MemberHealth| member.heard || ![SILENT, DEAD].contains(&member.state.as_str());
    status.members.iter().filter(is_heard).map(|member| member.id).collect()
}

fn lift_no_space(options: &Options, raft: &RaftView<'_>, inputs: &Inputs, notes: &mut Vec<String>) -> Option<Decision> {
    let raiser = *inputs.no_space.first().filter(|_| options.lifts_no_space)?;
    let obstacle = |member: &Member| match inputs.report(member.id) {
        Some(report) if !report.has_room => Some(format!("the database of {} is nearly full", name_of(member))),
        None if inputs.no_space.contains(&member.id) => Some(format!("{} does not report its space", name_of(member))),
        _ => None,
    };
    if let Some(why) = raft.members.iter().find_map(obstacle) {
        notes.push(format!("Keeps the alarm NOSPACE: {why}."));
        return None;
    }
    Some(Decision { step: Step::LiftNoSpace(raiser), reason: "Lifts the alarm NOSPACE: there is room again.".into() })
}
