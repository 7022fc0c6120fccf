//! The operator of the cluster: adds, promotes, updates and removes members, transfers leadership, and defragments. It
//! executes one task at a time; a task without a response may or may not have succeeded.

use std::time::Duration;

use bytes::Bytes;
use datadir::boot::InitialMember;
use node::loops::ApplierMessage;
use node::{Event, NodeResponse, Role, member_id};
use proto::raftpb::{ConfChange, ConfChangeType};
use rng::Rng;
use state::members::{ChangeContext, Member};

use crate::member::{Host, Lifecycle};
use crate::model::MembershipEvent;
use crate::simulation::{Requester, SimEvent, Simulation};

/// Timeout of a request without a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(9);
/// The time in which a change without a response may still take effect: it may be forwarded, held back, or waiting at
/// a paused member.
const UNCERTAIN_FOR: Duration = Duration::from_secs(16);
/// The most members in the cluster.
const MEMBERS_MAX: usize = 7;
/// A removed member that does not stop by itself is switched off after this time.
const RETIRED_WITHIN_MS: u64 = 3000;

/// The operator.
#[derive(Debug)]
pub struct Operator {
    pub rng: Rng,
    tasks_started: u64,
    busy: bool,
    /// Until then, a change without a response may still take effect.
    uncertain_until: Duration,
    /// A counter for unused member names.
    names: u64,
}

impl Operator {
    pub fn new(rng: Rng) -> Self {
        Self { rng, tasks_started: 0, busy: false, uncertain_until: Duration::ZERO, names: 100 }
    }
}

/// A membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Add { peer_url: String, as_learner: bool },
    Promote(u64),
    Remove(u64),
    Update { id: u64, peer_url: String },
}

impl Change {
    /// The conf change. `now_secs` determines the id of a new member.
    pub(crate) fn request(&self, ticket: u64, now_secs: i64) -> ConfChange {
        let (kind, node_id, context) = match self {
            Change::Add { peer_url, as_learner } => {
                let peer_urls = vec![peer_url.clone()];
                let id = member_id(&peer_urls, "", Some(now_secs));
                let member = Member { id, peer_urls, is_learner: *as_learner, ..Member::default() };
                let kind = match as_learner {
                    true => ConfChangeType::ConfChangeAddLearnerNode,
                    false => ConfChangeType::ConfChangeAddNode,
                };
                (kind, id, Some(ChangeContext { member, is_promote: false }))
            }
            Change::Promote(id) => {
                let member = Member { id: *id, ..Member::default() };
                (ConfChangeType::ConfChangeAddNode, *id, Some(ChangeContext { member, is_promote: true }))
            }
            Change::Remove(id) => (ConfChangeType::ConfChangeRemoveNode, *id, None),
            Change::Update { id, peer_url } => {
                let member = Member { id: *id, peer_urls: vec![peer_url.clone()], ..Member::default() };
                (ConfChangeType::ConfChangeUpdateNode, *id, Some(ChangeContext { member, is_promote: false }))
            }
        };
        let context = context.map(|context| Bytes::from(context.to_json())).unwrap_or_default();
        ConfChange { id: ticket, change_type: kind as i32, node_id, context }
    }
}

impl Simulation {
    /// Starts a task if none is in progress.
    pub fn operator_step(&mut self) {
        let Some(gap) = self.options.operator_gap_max.filter(|_| !self.faults_over) else { return };
        let next = self.operator.rng.between(50, gap.as_millis().max(51) as u64);
        self.schedule.after(Duration::from_millis(next), SimEvent::Operator);
        if self.operator.busy {
            return;
        }
        if self.operator.rng.permille(400) {
            return self.operator_maintains();
        }
        let members = self.consensus.model.members.current.len();
        match self.operator.rng.below(100) {
            0..22 if members < MEMBERS_MAX => self.operator_adds(true),
            22..36 if members < MEMBERS_MAX => self.operator_adds(false),
            36..56 => self.operator_promotes(),
            56..74 if members > 1 => self.operator_removes(),
            74..82 => self.operator_updates(),
            82..94 => self.operator_moves_leader(),
            _ => self.operator_defragments(),
        }
    }

    fn new_url(&mut self) -> String {
        self.operator.names += 1;
        format!("http://m{}:2380", self.operator.names)
    }

    fn operator_adds(&mut self, as_learner: bool) {
        // sometimes the new member replaces a removed one
        let is_taken = |url: &String| self.consensus.model.members.current.values().any(|m| m.peer_urls.contains(url));
        let mut free = self
            .hosts
            .iter()
            .filter(|host| host.lifecycle == Lifecycle::Retired)
            .filter_map(|host| host.peer_urls.first());
        let replaced = free.rfind(|url| !is_taken(url)).cloned();
        let peer_url = match replaced.filter(|_| self.operator.rng.permille(500)) {
            Some(url) => url,
            None => self.new_url(),
        };
        self.operator_changes(Change::Add { peer_url, as_learner }, None);
    }

    fn operator_promotes(&mut self) {
        let learner = self.consensus.model.members.learners().next();
        let leader = self.current_leader();
        if let (Some(id), Some(_)) = (learner, leader) {
            self.operator_changes(Change::Promote(id), leader);
        }
    }

    fn operator_removes(&mut self) {
        // Never removes one of two voters: as in etcd, a leader that removes itself may be the only member that
        // knows about the change, and the other one would wait for its vote forever.
        let is_sure = self.schedule.now() >= self.operator.uncertain_until;
        let voters: Vec<u64> = self.consensus.model.members.voters().collect();
        let Some(id) = self.any_member() else { return };
        if is_sure && (voters.len() > 2 || !voters.contains(&id)) {
            self.operator_changes(Change::Remove(id), None);
        }
    }

    fn operator_updates(&mut self) {
        let voters: Vec<u64> = self.consensus.model.members.voters().collect();
        let Some(id) = voters.get(self.operator.rng.below_usize(voters.len().max(1))).copied() else { return };
        let peer_url = self.new_url();
        self.operator_changes(Change::Update { id, peer_url }, None);
    }

    fn operator_moves_leader(&mut self) {
        let (Some(leader), Some(target)) = (self.current_leader(), self.any_member()) else { return };
        if let Some(ticket) = self.operator_ticket(leader) {
            self.handle(leader, Event::MoveLeader { ticket, target });
        }
    }

    fn operator_defragments(&mut self) {
        let Some(member) = self.any_member().and_then(|id| self.host_by_id.get(&id).copied()) else { return };
        self.defragment(member);
    }

    /// Defragments a member.
    pub fn defragment(&mut self, member: usize) {
        if let Some(running) = self.hosts[member].running.as_mut() {
            let ticket = running.booted.ids.next();
            running.queues.tell_applier(ApplierMessage::Defragment(ticket));
            self.statistics.defragmentations += 1;
            self.step(member);
        }
    }

    fn any_member(&mut self) -> Option<u64> {
        let members: Vec<u64> = self.consensus.model.members.current.keys().copied().collect();
        members.get(self.operator.rng.below_usize(members.len().max(1))).copied()
    }

    /// The member that considers itself leader; the one with the highest term if there are several.
    pub fn current_leader(&self) -> Option<usize> {
        let status = |member: usize| self.hosts[member].running.as_ref().map(|running| running.booted.node.status());
        let leaders = self.members().filter_map(|member| Some((status(member)?, member)));
        leaders.filter(|(status, _)| status.role == Role::Leader).max_by_key(|(status, _)| status.term).map(|(_, m)| m)
    }

    /// Sends a membership change to a member, by default to a random running one.
    fn operator_changes(&mut self, change: Change, at: Option<usize>) {
        let running: Vec<usize> = self.members().filter(|member| self.hosts[*member].running.is_some()).collect();
        let any = running.get(self.operator.rng.below_usize(running.len().max(1))).copied();
        let Some(member) = at.or(any) else { return };
        if let Some(ticket) = self.operator_ticket(member) {
            self.propose_change(member, &change, ticket);
        }
    }

    /// Proposes a membership change on a member.
    pub fn propose_change(&mut self, member: usize, change: &Change, ticket: u64) {
        let now_secs = 1_700_000_000 + self.schedule.now().as_secs() as i64;
        self.handle(member, Event::ProposeConfChange(change.request(ticket, now_secs)));
    }

    /// A ticket for a request to this member; `None` if the member would not receive it.
    pub fn operator_ticket(&mut self, member: usize) -> Option<u64> {
        if self.hosts[member].is_paused(self.schedule.now()) {
            return None;
        }
        let running = self.hosts[member].running.as_mut()?;
        let ticket = running.booted.ids.next();
        running.waiting.insert(ticket, Requester::Operator);
        self.operator.busy = true;
        self.operator.tasks_started += 1;
        let work = self.operator.tasks_started;
        self.schedule.after(REQUEST_TIMEOUT, SimEvent::OperatorTimeout { work, member, ticket });
        Some(ticket)
    }

    pub fn operator_timeout(&mut self, work: u64, member: usize, ticket: u64) {
        if self.operator.tasks_started == work && self.operator.busy {
            self.operator_request_lost();
            self.handle(member, Event::CancelConfChange { ticket });
        }
    }

    /// The request will get no response.
    pub fn operator_request_lost(&mut self) {
        self.operator.busy = false;
        self.operator.uncertain_until = self.schedule.now() + UNCERTAIN_FOR;
    }

    /// The request was applied or refused.
    pub fn operator_finished(&mut self) {
        self.operator.busy = false;
    }

    pub fn operator_response(&mut self, outcome: &NodeResponse) {
        self.statistics.transfers += u64::from(*outcome == NodeResponse::LeaderMoved);
        self.operator.busy = false;
        if matches!(outcome, NodeResponse::Failed(_)) {
            self.operator_request_lost();
        }
    }

    /// Handles a committed membership change.
    pub fn membership_changed(&mut self, event: MembershipEvent) {
        match event {
            MembershipEvent::Added { id, .. } if self.host_by_id.contains_key(&id) => {}
            MembershipEvent::Added { id, peer_urls } => {
                let index = self.hosts.len();
                let member = InitialMember { name: format!("m{index}"), peer_urls };
                let host = Host::new(id, member, &self.options, &mut self.rng);
                self.hosts.push(Host { joins: true, ..host });
                self.host_by_id.insert(id, index);
                let delay = Duration::from_millis(self.rng.between(10, 1500));
                self.schedule.after(delay, SimEvent::Restart { member: index });
            }
            MembershipEvent::Removed { id } => {
                let Some(index) = self.host_by_id.get(&id).copied() else { return };
                self.hosts[index].lifecycle = Lifecycle::Removed;
                // In a script, the member may be the one that was asked, and switching it off would be a second fault.
                let earliest = if self.options.operator_gap_max.is_some() { 0 } else { RETIRED_WITHIN_MS / 2 };
                let delay = Duration::from_millis(self.rng.between(earliest, RETIRED_WITHIN_MS));
                self.schedule.after(delay, SimEvent::Retire { member: index });
            }
        }
    }
}
