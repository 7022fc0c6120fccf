//! One real node. Its log writer, its applier and the other members are simple models that answer at once, unless a test stops
//! them. Times are milliseconds since the start. By default, a heartbeat takes 100, an election timeout 1000, and a request
//! timeout 7000.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use autopilot::Inputs;
use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, Member, RequestHeader, V2Request};
use proto::quoratepb::MemberReport;
use proto::raftpb::{ConfChange, ConfState, EntryType, HardState};

use super::*;
use crate::node::{InitialLog, Node, NodeInit};
use crate::{AppliedBatch, AppliedConfChange, LeaseChange, LogBatch, Now, Persisted, Proposal, RequestIds, Ticket};

pub struct Cluster {
    pub node: Node,
    pub now: u64,
    /// These peers neither send nor answer anything.
    pub silent: Vec<u64>,
    /// These peers lose appends and proposals.
    pub lagging: Vec<u64>,
    /// The time that a peer needs for an append. A multiple of the heartbeat interval.
    pub append_millis: u64,
    pub is_syncing: bool,
    pub is_applying: bool,
    /// All actions so far, with their times.
    pub actions: Vec<(u64, Action)>,
    /// All entries that the node has written, from index 1 on.
    pub log: Vec<Entry>,
    /// The last index of each peer.
    pub peer_logs: BTreeMap<u64, u64>,
    /// The peer that leads, its term, and the time of its next heartbeat.
    leader: Option<(u64, u64, u64)>,
    messages: Vec<(u64, Message)>,
    unsynced: VecDeque<LogBatch>,
    durable_commit: u64,
    unapplied: Vec<Entry>,
    applied: AppliedBatch,
}

impl Cluster {
    /// A member that has just started, with three committed entries of term 1.
    pub fn start(id: u64, config: Config, voters: &[u64], learners: &[u64]) -> Cluster {
        let ids = || voters.iter().chain(learners).copied();
        let member =
            |id| Member { id, name: format!("m{id}"), is_learner: learners.contains(&id), ..Member::default() };
        let members = Some(Arc::new(ids().map(member).collect()));
        let applied = AppliedBatch { members, cluster_version: Some(Version::V3_7), ..AppliedBatch::default() };
        let log = Vec::from_iter((1..=3).map(|index| Entry { term: 1, index, ..Entry::default() }));
        let conf_state = ConfState { voters: voters.to_vec(), learners: learners.to_vec(), ..ConfState::default() };
        let init = NodeInit {
            id,
            config,
            ids: Arc::new(RequestIds::new(id, 0)),
            claims: Arc::default(),
            log: InitialLog { conf_state, entries: log.clone(), ..InitialLog::default() },
            hard_state: HardState { term: 1, vote: 0, commit: 3 },
            applied: applied.clone(),
            snapshot_index: 0,
            seed: 7,
        };
        let mut cluster = Cluster {
            node: Node::new(init, Now { monotonic: Duration::ZERO, unix_millis: 0 }).unwrap(),
            now: 0,
            silent: Vec::new(),
            lagging: Vec::new(),
            append_millis: 0,
            is_syncing: true,
            is_applying: true,
            actions: Vec::new(),
            log,
            peer_logs: ids().filter(|peer| *peer != id).map(|peer| (peer, 3)).collect(),
            leader: None,
            messages: Vec::new(),
            unsynced: VecDeque::new(),
            durable_commit: 3,
            unapplied: Vec::new(),
            applied,
        };
        cluster.settle();
        cluster
    }

    /// Member 1 of three, which has led since time 0.
    pub fn leader(config: Config) -> Cluster {
        Cluster::leader_of(config, &[1, 2, 3], &[])
    }

    pub fn leader_of(config: Config, voters: &[u64], learners: &[u64]) -> Cluster {
        let mut cluster = Cluster::start(1, config, voters, learners);
        cluster.elect();
        cluster.connect();
        cluster
    }

    /// Member 1 of three, which has followed member 2 since time 0.
    pub fn follower(config: Config) -> Cluster {
        let mut cluster = Cluster::leaderless(config);
        cluster.follow(2);
        cluster.connect();
        cluster
    }

    /// Member 1 of three, without connections.
    pub fn leaderless(config: Config) -> Cluster {
        Cluster::start(1, config, &[1, 2, 3], &[])
    }

    pub fn elect(&mut self) {
        self.leader = None;
        self.node.cx.core.campaign();
        self.settle();
        assert_eq!(self.node.status().role, Role::Leader);
    }

    /// This peer wins the next term with the node's log.
    pub fn follow(&mut self, leader: u64) {
        self.leader = Some((leader, self.node.status().term + 1, self.now + 100));
        self.peer_logs.insert(leader, self.log.len() as u64);
        self.append_as_leader(vec![Entry::default()], self.log.last().unwrap().term);
        self.settle();
    }

    pub fn connect(&mut self) {
        for peer in Vec::from_iter(self.peer_logs.keys().copied()) {
            self.event(Event::PeerActivity { peer, connected: true });
            self.event(Event::PeerStream { peer, opened_by: Some(Program::Current) });
        }
    }

    /// The first entry that the node keeps on disk for a backlog.
    pub fn first_needed_index(&self) -> Option<u64> {
        self.node.snapshots.first_needed_index(&self.node.cx)
    }

    pub fn moment(&self) -> Now {
        Now { monotonic: Duration::from_millis(self.now), unix_millis: self.now }
    }

    /// Passes an event to the node without ending its turn.
    pub fn handle(&mut self, event: Event) {
        self.node.handle(event, self.moment());
    }

    pub fn event(&mut self, event: Event) {
        self.handle(event);
        self.settle();
    }

    /// A message of the current term.
    pub fn message(&self, kind: MessageType, from: u64) -> Message {
        Message {
            msg_type: kind as i32,
            from,
            to: self.node.cx.id,
            term: self.node.status().term,
            ..Message::default()
        }
    }

    pub fn step(&mut self, message: Message) {
        self.event(Event::Step(Box::new(message)));
    }

    /// Makes a request with a new ticket.
    pub fn request(&mut self, event: impl FnOnce(Ticket) -> Event) -> Ticket {
        let ticket = self.node.cx.ids.next();
        self.event(event(ticket));
        ticket
    }

    /// A proposal of this size, which has no effect on the state.
    pub fn proposal(&self, kind: ProposalKind, bytes: usize) -> Proposal {
        Proposal { ticket: self.node.cx.ids.next(), data: vec![0; bytes].into(), kind }
    }

    pub fn propose(&mut self, kind: ProposalKind, bytes: usize) -> Ticket {
        let proposal = self.proposal(kind, bytes);
        let ticket = proposal.ticket;
        self.event(Event::Propose(proposal));
        ticket
    }

    pub fn write(&mut self) -> Ticket {
        self.propose(ProposalKind::Client, 1)
    }

    /// Proposes `count` writes in one iteration of the driver's loop.
    pub fn write_many(&mut self, count: usize) {
        (0..count).for_each(|_| self.handle(Event::Propose(self.proposal(ProposalKind::Client, 1))));
        self.settle();
    }

    pub fn call(&mut self, request: InternalRaftRequest) -> Ticket {
        self.request(|ticket| {
            let header = Some(RequestHeader { id: ticket, ..RequestHeader::default() });
            let data = InternalRaftRequest { header, ..request }.encode_to_vec().into();
            Event::Propose(Proposal { ticket, data, kind: ProposalKind::Client })
        })
    }

    pub fn grant(&mut self, id: i64, ttl: i64) {
        self.call(InternalRaftRequest { lease_grant: Some(LeaseGrantRequest { id, ttl }), ..Default::default() });
    }

    pub fn read(&mut self) -> Ticket {
        self.request(|ticket| Event::ReadIndex { ticket })
    }

    pub fn change(&mut self, kind: ConfChangeType, node_id: u64, context: &'static str) -> Ticket {
        let change = ConfChange { id: 0, change_type: kind as i32, node_id, context: Bytes::from(context) };
        self.request(|id| Event::ProposeConfChange(ConfChange { id, ..change }))
    }

    pub fn move_leader(&mut self, target: u64) -> Ticket {
        self.request(|ticket| Event::MoveLeader { ticket, target })
    }

    /// A round of the autopilot, in which the members report these priorities.
    pub fn autopilot_round(&mut self, priorities: &[(u64, u64)], no_space: &[u64]) {
        let report = |id, priority| Some(MemberReport { id, priority, has_room: true, ..MemberReport::default() });
        let reports = priorities.iter().map(|(id, priority)| (*id, report(*id, *priority))).collect();
        let inputs = Inputs { stored: Ok(Default::default()), reports, no_space: no_space.to_vec() };
        self.event(Event::Autopilot(Box::new(inputs)));
    }

    /// Changes what the applier reports from now on.
    pub fn set_state(&mut self, change: impl FnOnce(&mut AppliedBatch)) {
        change(&mut self.applied);
        self.event(Event::Applied(self.applied.clone()));
    }

    /// Lets time pass in which the process does not run.
    pub fn suspend(&mut self, millis: u64) {
        self.now += millis;
    }

    pub fn wait(&mut self, millis: u64) {
        self.wait_for(millis, |_| false);
    }

    /// Waits for at most `millis`. Returns the time at which the condition has first held.
    pub fn wait_for(&mut self, millis: u64, is_met: impl Fn(&Cluster) -> bool) -> Option<u64> {
        let end = self.now + millis;
        self.settle();
        while !is_met(self) {
            if self.now == end {
                return None;
            }
            self.now = self.node.next_wakeup().as_millis().min(end.into()) as u64;
            self.settle();
        }
        Some(self.now)
    }

    /// The time and content of a reply that comes within 20 s.
    pub fn await_reply(&mut self, ticket: Ticket) -> (u64, Option<NodeResponse>) {
        self.wait_for(20_000, |cluster| cluster.reply(ticket).is_some());
        (self.now, self.reply(ticket))
    }

    pub fn reply(&self, ticket: Ticket) -> Option<NodeResponse> {
        self.actions.iter().find_map(|(_, action)| match action {
            Action::Reply(to, response) if *to == ticket => Some(response.clone()),
            _ => None,
        })
    }

    pub fn times_of(&self, is_wanted: impl Fn(&Action) -> bool) -> Vec<u64> {
        self.actions.iter().filter(|(_, action)| is_wanted(action)).map(|(time, _)| *time).collect()
    }

    pub fn sent(&self, kind: MessageType) -> Vec<&Message> {
        let lists = self.actions.iter().filter_map(|(_, action)| match action {
            Action::Send(messages) => Some(messages),
            _ => None,
        });
        lists.flatten().filter(|message| message.msg_type() == kind).collect()
    }

    /// The member that was last told to take over.
    pub fn successor(&self) -> Option<u64> {
        self.sent(MessageType::MsgTimeoutNow).last().map(|message| message.to)
    }

    pub fn batches(&self) -> impl Iterator<Item = (u64, &LogBatch)> {
        self.actions.iter().filter_map(|(time, action)| match action {
            Action::Persist(batch) => Some((*time, batch)),
            _ => None,
        })
    }

    /// The part that `pick` takes from each written request, with the time of its write.
    pub fn written<T>(&self, pick: impl Fn(InternalRaftRequest) -> Option<T>) -> Vec<(u64, T)> {
        let entries = self.batches().flat_map(|(time, batch)| batch.entries.iter().map(move |entry| (time, entry)));
        entries.filter_map(|(time, entry)| Some((time, pick(request_of(entry)?)?))).collect()
    }

    pub fn conf_changes(&self) -> Vec<ConfChange> {
        self.log.iter().filter_map(conf_change_of).collect()
    }

    /// Runs turns of the node and the models until nothing more happens at this time.
    pub fn settle(&mut self) {
        for _ in 0..1000 {
            self.send_heartbeat();
            for (_, message) in Vec::from_iter(self.messages.extract_if(.., |(due, _)| *due <= self.now)) {
                self.handle(Event::Step(Box::new(message)));
            }
            let (now, actions_before) = (self.moment(), self.actions.len());
            self.node.wake(now);
            self.node.flush(now);
            while let Some(action) = self.node.next_action() {
                self.carry_out(&action);
                self.actions.push((self.now, action));
            }
            let has_synced = self.is_syncing && self.sync_one();
            let has_applied = self.is_applying && self.apply();
            let is_idle = !has_synced && !has_applied && self.actions.len() == actions_before;
            if is_idle && self.node.next_wakeup() > now.monotonic {
                return;
            }
        }
        panic!("the node does not come to rest at {} ms", self.now);
    }

    /// Confirms the oldest batch, if there is one.
    pub fn sync_one(&mut self) -> bool {
        let Some(batch) = self.unsynced.pop_front() else { return false };
        self.durable_commit = batch.hard_state.map_or(self.durable_commit, |hard_state| hard_state.commit);
        self.handle(Event::Persisted(Persisted { seq: batch.seq, commit: self.durable_commit }));
        true
    }

    fn carry_out(&mut self, action: &Action) {
        match action {
            Action::Persist(batch) => {
                if let Some(first) = batch.entries.first() {
                    self.log.splice(first.index as usize - 1.., batch.entries.iter().cloned());
                }
                self.unsynced.push_back(batch.clone());
            }
            Action::Apply(batch) => self.unapplied.extend_from_slice(&batch.entries),
            Action::Send(messages) => messages.iter().for_each(|message| self.answer(message)),
            _ => {}
        }
    }

    fn answer(&mut self, message: &Message) {
        let peer = message.to;
        let Some(&last) = self.peer_logs.get(&peer).filter(|_| !self.silent.contains(&peer)) else { return };
        let takes_entries = !self.lagging.contains(&peer);
        let response = |kind| Message { term: message.term, ..self.message(kind, peer) };
        let (delay, response) = match (message.msg_type(), self.leader) {
            (MessageType::MsgPreVote, _) => (0, response(MessageType::MsgPreVoteResp)),
            (MessageType::MsgVote, _) => (0, response(MessageType::MsgVoteResp)),
            (MessageType::MsgHeartbeat, _) => {
                (0, Message { context: message.context.clone(), ..response(MessageType::MsgHeartbeatResp) })
            }
            (MessageType::MsgApp, _) if takes_entries && message.index > last => {
                let response = response(MessageType::MsgAppResp);
                (0, Message { index: message.index, reject: true, reject_hint: last, ..response })
            }
            (MessageType::MsgApp, _) if takes_entries => {
                let index = message.index + message.entries.len() as u64;
                let response = Message { index, ..response(MessageType::MsgAppResp) };
                self.peer_logs.insert(peer, last.max(index));
                (self.append_millis, response)
            }
            (MessageType::MsgReadIndex, Some((_, term, _))) => {
                let entries = message.entries.clone();
                (0, Message { term, index: last, entries, ..response(MessageType::MsgReadIndexResp) })
            }
            (MessageType::MsgProp, Some((_, term, _))) if takes_entries => {
                return self.append_as_leader(message.entries.clone(), term);
            }
            _ => return,
        };
        self.messages.push((self.now + delay, response));
    }

    fn append_as_leader(&mut self, entries: Vec<Entry>, log_term: u64) {
        let (leader, term, _) = self.leader.unwrap();
        let index = self.peer_logs[&leader];
        let commit = index + entries.len() as u64;
        let entries =
            entries.into_iter().zip(index + 1..).map(|(entry, index)| Entry { term, index, ..entry }).collect();
        self.peer_logs.values_mut().for_each(|last| *last = commit);
        let append = Message { term, index, log_term, entries, commit, ..self.message(MessageType::MsgApp, leader) };
        self.messages.push((self.now, append));
    }

    fn send_heartbeat(&mut self) {
        let Some((leader, term, due)) = self.leader else { return };
        if self.now >= due && term == self.node.status().term && !self.silent.contains(&leader) {
            self.messages.push((self.now, self.message(MessageType::MsgHeartbeat, leader)));
            self.leader = Some((leader, term, due + 100));
        }
    }

    fn apply(&mut self) -> bool {
        let Some(last) = self.unapplied.last() else { return false };
        (self.applied.index, self.applied.term) = (last.index, last.term);
        let mut batch = self.applied.clone();
        for entry in std::mem::take(&mut self.unapplied) {
            if let Some(change) = conf_change_of(&entry) {
                batch.conf_changes.push(AppliedConfChange {
                    index: entry.index,
                    ticket: change.id,
                    removed_self: change.change_type() == ConfChangeType::ConfChangeRemoveNode
                        && change.node_id == self.node.cx.id,
                    change: Some(change),
                    outcome: Ok(state::ApplyResponse::Done),
                });
            } else if let Some(request) = request_of(&entry) {
                batch.tickets.extend(request.header.as_ref().map(|header| header.id));
                batch.leases.extend(lease_changes(request));
            } else if let Ok(request) = V2Request::decode(entry.data) {
                batch.tickets.push(request.id);
            }
        }
        self.handle(Event::Applied(batch));
        true
    }
}

fn request_of(entry: &Entry) -> Option<InternalRaftRequest> {
    InternalRaftRequest::decode(entry.data.clone()).ok().filter(|_| conf_change_of(entry).is_none())
}

fn conf_change_of(entry: &Entry) -> Option<ConfChange> {
    (entry.entry_type == EntryType::EntryConfChange as i32).then(|| ConfChange::decode(entry.data.clone()).unwrap())
}

fn lease_changes(request: InternalRaftRequest) -> impl Iterator<Item = LeaseChange> {
    let granted = request.lease_grant.map(|grant| LeaseChange::Granted { id: grant.id, ttl_secs: grant.ttl });
    let revoked = request.lease_revoke.map(|revoke| LeaseChange::Revoked { id: revoke.id });
    let checkpoints = request.lease_checkpoint.into_iter().flat_map(|request| request.checkpoints);
    checkpoints
        .map(|it| LeaseChange::Checkpointed { id: it.id, remaining_secs: it.remaining_ttl })
        .chain(granted)
        .chain(revoked)
}
