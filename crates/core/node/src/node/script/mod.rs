//! Runs the scripts in `testdata/`, which act as log writer and applier of a node.
//!
//! `start` creates the node, with `voters=(…)` and `learners=(…)` as its configuration and `log=…` committed empty
//! entries of term 1. Every other command passes one event to the node or advances the clock, and prints the resulting
//! actions. `sleep` advances the clock without waking the node, as if the process were suspended. `waits` prints
//! whether the node waits for the applier. `persist` confirms batches and `apply` applies entries, by default all, or
//! `n=…` of them.

mod text;

use std::fmt::Write as _;

use autopilot::comparison::Standing;
use bytes::Bytes;
use proto::etcdserverpb::{InternalRaftRequest, LeaseGrantRequest, Member, V2Request};
use proto::raftpb::{ConfChange, ConfChangeType, EntryType, HardState, MessageType, Snapshot, SnapshotMetadata};
use state::Version;
use testkit::datadriven::{self, Case};

use self::text::{batch_text, entries_text, message_text};
use super::*;
use crate::action::{ApplyBatch, LogBatch};
use crate::event::{AppliedConfChange, LeaseChange, Persisted, VersionReport};
use crate::lessor::Lessor;

#[test]
fn scripts() {
    for path in datadriven::scripts(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata")) {
        let mut env = None;
        datadriven::run(&path, |case| {
            if case.command == "start" {
                env = Some(ScriptRunner::start(case));
            }
            env.as_mut().expect("a script must begin with `start`").execute(case)
        });
    }
}

struct ScriptRunner {
    node: Node,
    now: Duration,
    batches: VecDeque<LogBatch>,
    commit: u64,
    to_apply: VecDeque<ApplyBatch>,
    applied: AppliedBatch,
}

fn millis(case: &Case, key: &str) -> Duration {
    Duration::from_millis(case.parsed(key).unwrap_or(0))
}

fn members(ids: &[u64]) -> Arc<Vec<Member>> {
    Arc::new(ids.iter().map(|id| Member { id: *id, name: format!("m{id}"), ..Member::default() }).collect())
}

fn version(text: &str) -> Version {
    text.parse().expect("a version")
}

impl ScriptRunner {
    fn start(case: &Case) -> Self {
        let id = case.parsed("id").unwrap_or(1);
        let voters: Vec<u64> = case.parsed_list("voters");
        let commit = case.parsed("log").unwrap_or(0);
        let entries = (1..=commit).map(|index| proto::raftpb::Entry { term: 1, index, ..Default::default() }).collect();
        let learners: Vec<u64> = case.parsed_list("learners");
        let conf_state =
            proto::raftpb::ConfState { voters: voters.clone(), learners: learners.clone(), ..Default::default() };
        let mut all = (*members(&voters)).clone();
        all.extend(members(&learners).iter().map(|member| Member { is_learner: true, ..member.clone() }));
        let applied = AppliedBatch {
            members: Some(Arc::new(all)),
            cluster_version: case.value("cluster").map(version),
            ..AppliedBatch::default()
        };
        let config = Config {
            name: format!("m{id}"),
            compat: version(case.value("compat").unwrap_or("3.7.0")),
            unsynced_bytes_max: case.parsed("bytes").unwrap_or(1000),
            catch_up_entries: case.parsed("catch-up").unwrap_or(5000),
            lease_checkpoint: case.arg("checkpoints").is_some(),
            learners_max: case.parsed("max-learners").unwrap_or(1),
            autopilot: autopilot::Options { is_enabled: case.arg("autopilot").is_some(), ..Default::default() },
            ..Config::default()
        };
        let start = NodeInit {
            id,
            config,
            snapshot_index: 0,
            ids: Arc::new(RequestIds::new(id, 0)),
            claims: Arc::default(),
            log: InitialLog { conf_state, entries, ..InitialLog::default() },
            hard_state: HardState { term: u64::from(commit > 0), vote: 0, commit },
            applied: applied.clone(),
            seed: 7,
        };
        let now = Now { monotonic: Duration::ZERO, unix_millis: 0 };
        let mut node = Node::new(start, now).expect("a sound start");
        // Leases of one second keep the scripts short.
        node.leases.set_lessor(Lessor::new(None));
        Self { node, now: Duration::ZERO, batches: VecDeque::new(), commit, to_apply: VecDeque::new(), applied }
    }

    /// Prints the refusal of a learner, or the context with which it would be proposed.
    fn add_learner(&self, ticket: u64) -> String {
        let change_type = ConfChangeType::ConfChangeAddLearnerNode as i32;
        let change = ConfChange { id: ticket, change_type, node_id: 9, context: r#"{"id":9}"#.into() };
        let limit = &self.node.conf_changes.learner_limit;
        match limit.check(&self.node.cx, &change) {
            Ok(()) => format!("{}\n", String::from_utf8_lossy(&limit.add_to(&self.node.cx, change).context)),
            Err(error) => format!("{error:?}\n"),
        }
    }

    fn now(&self) -> Now {
        Now { monotonic: self.now, unix_millis: self.now.as_millis() as u64 }
    }

    fn execute(&mut self, case: &Case) -> String {
        let ticket = case.parsed("ticket").unwrap_or(0);
        let lease = case.parsed("lease").unwrap_or(0);
        match case.command.as_str() {
            "start" => {}
            "wait" => return self.wait(case),
            "sleep" => {
                self.now += millis(case, "ms");
                return String::new();
            }
            "propose" => {
                let data = Bytes::from(vec![b'x'; case.parsed("bytes").unwrap_or(1)]);
                for ticket in case.parsed_list("tickets") {
                    let proposal = Proposal { ticket, data: data.clone(), kind: ProposalKind::Client };
                    self.handle(Event::Propose(proposal));
                }
            }
            "grant" => {
                let lease_grant = Some(LeaseGrantRequest { id: lease, ttl: case.parsed("ttl").unwrap_or(10) });
                let request = InternalRaftRequest { id: ticket, lease_grant, ..InternalRaftRequest::default() };
                let data = prost::Message::encode_to_vec(&request).into();
                self.handle(Event::Propose(Proposal { ticket, data, kind: ProposalKind::Client }));
            }
            "revoke" => {
                let data = crate::requests::lease_revoke(ticket, lease, None);
                self.handle(Event::Propose(Proposal { ticket, data, kind: ProposalKind::Client }));
            }
            "read" => {
                case.parsed_list("tickets").into_iter().for_each(|ticket| self.handle(Event::ReadIndex { ticket }));
            }
            "leaders" => return format!("{}\n", self.node.status().leader_changes),
            "waits" => return format!("{}\n", self.node.waits_for_applied()),
            "persist" => self.persist(case.parsed("n").unwrap_or(usize::MAX)),
            "apply" => self.apply(case),
            "step" => self.step(case),
            "snap" => self.snap(case),
            "want-durable" => self.handle(Event::DurableCommitNeeded { index: case.parsed("index").unwrap_or(0) }),
            "keep-alive" => self.handle(Event::LeaseKeepAlive { ticket, lease }),
            "time-to-live" => self.handle(Event::LeaseTimeToLive { ticket, lease }),
            "move-leader" => {
                self.handle(Event::MoveLeader { ticket, target: case.parsed("to").unwrap_or(0) });
            }
            "remove-member" => {
                let change = ConfChange {
                    id: ticket,
                    change_type: ConfChangeType::ConfChangeRemoveNode as i32,
                    node_id: case.parsed("id").unwrap_or(0),
                    ..ConfChange::default()
                };
                self.handle(Event::ProposeConfChange(change));
            }
            "add-learner" => return self.add_learner(ticket),
            "passed-removal" => self.passed_removal(case),
            "give-up" => self.handle(Event::CancelConfChange { ticket }),
            "connected" => {
                let peer = case.parsed("peer").unwrap_or(0);
                self.handle(Event::PeerActivity { peer, connected: case.arg("lost").is_none() });
            }
            "shortcuts" => {
                for peer in case.parsed_list("peers") {
                    self.handle(Event::PeerShortcuts { peer, are_agreed: case.arg("off").is_none() });
                }
            }
            "gone" => self.handle(Event::PeerProcessEnded { peer: case.parsed("peer").unwrap_or(0) }),
            "promote" => {
                let node_id = case.parsed("id").unwrap_or(0);
                let context = format!(r#"{{"id":{node_id},"peerURLs":[],"isPromote":true}}"#).into();
                let change_type = ConfChangeType::ConfChangeAddNode as i32;
                self.handle(Event::ProposeConfChange(ConfChange { id: ticket, change_type, node_id, context }));
            }
            "snapshot-report" => {
                let peer = case.parsed("peer").unwrap_or(0);
                self.handle(Event::SnapshotReport { peer, failed: case.arg("failed").is_some() });
            }
            "versions" => {
                let reports = case.args.iter().filter_map(|arg| {
                    let member = arg.key.parse().ok()?;
                    Some(VersionReport { member, server: arg.values.first().map(|text| version(text)) })
                });
                self.handle(Event::Versions(reports.collect()));
            }
            "compared" => {
                let standing = match case.value("list") {
                    Some("outvoted") => Standing::Outvoted,
                    Some("disputed") => Standing::Disputed,
                    _ => Standing::Trusted,
                };
                let answers = |key, reads_it| case.parsed_list(key).into_iter().map(move |id: u64| (id, reads_it));
                let reads_learner_limit = answers("read-limit", true).chain(answers("own-flag", false)).collect();
                self.handle(Event::Compared { standing, reads_learner_limit });
            }
            "corrupt" => self.handle(Event::RaiseCorrupt { member: case.parsed("member").unwrap_or(0) }),
            "told-removed" => self.handle(Event::RemovedFromCluster),
            "no-space" => self.handle(Event::RaiseNoSpace),
            "stop" => self.handle(Event::Stop),
            other => panic!("line {}: no command {other}", case.line),
        }
        self.node.flush(self.now());
        self.actions()
    }

    fn handle(&mut self, event: Event) {
        self.node.handle(event, self.now());
    }

    /// Advances the clock in the steps that the node requests. With `quiet`, heartbeats are not printed.
    fn wait(&mut self, case: &Case) -> String {
        let end = self.now + millis(case, "ms");
        let mut out = String::new();
        while self.node.next_wakeup() <= end {
            self.now = self.now.max(self.node.next_wakeup());
            self.node.wake(self.now());
            self.node.flush(self.now());
            let mut actions = self.actions();
            if case.arg("quiet").is_some() {
                actions = actions.split_inclusive('\n').filter(|line| !line.starts_with("send MsgHeartbeat")).collect();
            }
            if !actions.is_empty() {
                writeln!(out, "at {} ms:", self.now.as_millis()).expect("writing to a string cannot fail");
                out += &actions;
            }
        }
        self.now = end;
        out
    }

    fn persist(&mut self, n: usize) {
        let n = n.min(self.batches.len());
        let done: Vec<LogBatch> = self.batches.drain(..n).collect();
        let Some(seq) = done.last().map(|batch| batch.seq) else { return };
        let synced = |batch: &&LogBatch| batch.sync || !batch.entries.is_empty() || batch.snapshot.is_some();
        if done.iter().any(|batch| synced(&batch) || batch.hard_state.is_some()) {
            self.commit =
                done.iter().filter_map(|batch| batch.hard_state).map(|h| h.commit).fold(self.commit, u64::max);
        }
        self.handle(Event::Persisted(Persisted { seq, commit: self.commit }));
    }

    fn apply(&mut self, case: &Case) {
        let n = case.parsed("n").unwrap_or(usize::MAX).min(self.to_apply.len());
        let mut applied =
            AppliedBatch { members: None, leases: Vec::new(), tickets: Vec::new(), ..self.applied.clone() };
        let batches: Vec<ApplyBatch> = self.to_apply.drain(..n).collect();
        if let Some(metadata) =
            batches.iter().filter_map(|batch| batch.snapshot.as_ref()?.metadata.as_ref()).next_back()
        {
            (applied.index, applied.term, applied.snapshot_installed) = (metadata.index, metadata.term, true);
        }
        for entry in batches.into_iter().flat_map(|batch| batch.entries) {
            (applied.index, applied.term) = (entry.index, entry.term);
            applied.tickets.extend(ticket_of(&entry).filter(|id| self.node.cx.ids.is_own(*id)));
            if entry.entry_type == EntryType::EntryConfChange as i32 {
                let change: ConfChange = prost::Message::decode(entry.data).expect("a conf change");
                applied.conf_changes.push(AppliedConfChange {
                    index: entry.index,
                    ticket: change.id,
                    removed_self: change.node_id == self.node.cx.id,
                    change: Some(change),
                    outcome: Ok(state::ApplyResponse::Done),
                });
            }
        }
        for id in case.parsed_list("grant").into_iter().chain(1..=case.parsed("grant-up-to").unwrap_or(0)) {
            applied.leases.push(LeaseChange::Granted { id, ttl_secs: case.parsed("ttl").unwrap_or(10) });
        }
        for id in case.parsed_list("revoke") {
            applied.leases.push(LeaseChange::Revoked { id });
        }
        applied.cluster_version = case.value("cluster").map(version).or(applied.cluster_version);
        if let Some(arg) = case.arg("downgrade") {
            applied.downgrade_target = arg.values.first().and_then(|text| text.parse().ok());
            applied.downgrade_enabled = applied.downgrade_target.is_some();
        }
        applied.revision = case.parsed("revision").unwrap_or(applied.revision);
        applied.v2_ttl_keys |= case.arg("v2-ttl").is_some();
        applied.has_alarm = case.arg("alarm").is_some();
        applied.over_quota = case.arg("over-quota").is_some();
        applied.log_outdated = case.arg("outdated").is_some();
        if let Some(arg) = case.arg("members") {
            applied.members =
                Some(members(&arg.values.iter().map(|id| id.parse().expect("an id")).collect::<Vec<_>>()));
        }
        self.applied = AppliedBatch {
            conf_changes: Vec::new(),
            over_quota: false,
            log_outdated: false,
            snapshot_installed: false,
            ..applied.clone()
        };
        self.handle(Event::Applied(applied));
    }

    /// A follower forwards the removal of a member.
    fn passed_removal(&mut self, case: &Case) {
        let change = ConfChange {
            id: case.parsed("ticket").unwrap_or(0),
            change_type: ConfChangeType::ConfChangeRemoveNode as i32,
            node_id: case.parsed("id").unwrap_or(0),
            ..ConfChange::default()
        };
        let entry = proto::raftpb::Entry {
            entry_type: EntryType::EntryConfChange as i32,
            data: prost::Message::encode_to_vec(&change).into(),
            ..Default::default()
        };
        let msg_type = MessageType::MsgProp as i32;
        let (from, to) = (case.parsed("from").unwrap_or(2), self.node.cx.id);
        self.handle(Event::Step(Box::new(Message { msg_type, from, to, entries: vec![entry], ..Message::default() })));
    }

    fn step(&mut self, case: &Case) {
        let kind = case.args.first().expect("a message type").key.as_str();
        let msg_type = MessageType::from_str_name(kind).expect("a message type") as i32;
        let number = |key| case.parsed(key).unwrap_or(0);
        let (index, term) = (number("index"), number("term"));
        let count = case.parsed::<u64>("entries").unwrap_or(0);
        let data = match case.parsed::<u64>("question") {
            Some(id) => Bytes::copy_from_slice(&(1 << 48 | id).to_be_bytes()),
            None => Bytes::from_static(b"data"),
        };
        let entries = (index + 1..=index + count)
            .map(|index| proto::raftpb::Entry { index, term, data: data.clone(), ..Default::default() })
            .collect();
        let context = if let Some(hex) = case.value("context-hex") {
            let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
            (0..hex.len()).step_by(2).map(byte).collect()
        } else if case.arg("context").is_some() {
            Bytes::copy_from_slice(&number("context").to_be_bytes())
        } else {
            Bytes::new()
        };
        self.handle(Event::Step(Box::new(Message {
            msg_type,
            from: case.parsed("from").unwrap_or(2),
            to: self.node.cx.id,
            term,
            index,
            entries,
            context,
            log_term: number("log-term"),
            commit: number("commit"),
            reject: case.arg("reject").is_some(),
            ..Message::default()
        })));
    }

    /// A snapshot from the leader, whose database is already in place.
    fn snap(&mut self, case: &Case) {
        let number = |key| case.parsed(key).unwrap_or(0);
        let conf_state = Some(proto::raftpb::ConfState { voters: case.parsed_list("voters"), ..Default::default() });
        let metadata = SnapshotMetadata { conf_state, index: number("index"), term: number("term") };
        self.handle(Event::Step(Box::new(Message {
            msg_type: MessageType::MsgSnap as i32,
            from: number("from"),
            to: self.node.cx.id,
            term: number("term"),
            snapshot: Some(Box::new(Snapshot { metadata: Some(metadata), ..Snapshot::default() })),
            ..Message::default()
        })));
    }

    fn actions(&mut self) -> String {
        let mut out = String::new();
        while let Some(action) = self.node.next_action() {
            let line = match action {
                Action::Persist(batch) => {
                    let line = batch_text(&batch);
                    self.batches.push_back(batch);
                    line
                }
                Action::Send(messages) => messages.iter().map(message_text).collect::<Vec<_>>().join("\n"),
                Action::Apply(batch) => {
                    let line = match batch.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref()) {
                        Some(metadata) => format!("install {}/{}", metadata.term, metadata.index),
                        None => format!("apply {}", entries_text(&batch.entries)),
                    };
                    self.to_apply.push_back(batch);
                    line
                }
                Action::SnapshotRecorded { index } => format!("snapshot-recorded {index}"),
                Action::Durable { commit } => format!("durable {commit}"),
                Action::Reply(ticket, outcome) => format!("reply {ticket}: {outcome:?}"),
                Action::ReadReady(tickets) => format!("read-ready {tickets:?}"),
                Action::RoleChanged { role, term, leader } => format!("role {role:?} term={term} leader={leader}"),
                Action::CheckLinks(check) => format!("check-links {:?}", check.suspects),
                Action::FetchVersions => "ask-versions".into(),
                Action::RememberMembersWithoutV2(members) => format!("remember {members:?}"),
                Action::Published => "published".into(),
                Action::SendSnapshot(message) => format!("snapshot to {}", message.to),
                Action::ReadLog(read) => format!("read log {}..={} for {}", read.first, read.applied.0, read.peer),
                Action::Purge { needed: None } => "purge".into(),
                Action::Purge { needed: Some(index) } => format!("purge before {index}"),
                Action::Stopped { removed } => format!("stopped removed={removed}"),
                Action::Failed(why) => format!("failed: {why}"),
            };
            out += &line;
            out.push('\n');
        }
        out
    }
}

/// The ticket in a request that the node itself has created, or in a conf change.
fn ticket_of(entry: &proto::raftpb::Entry) -> Option<u64> {
    if entry.entry_type == EntryType::EntryConfChange as i32 {
        let change: Option<ConfChange> = prost::Message::decode(entry.data.clone()).ok();
        return change.map(|change| change.id);
    }
    let request: Option<InternalRaftRequest> = prost::Message::decode(entry.data.clone()).ok();
    if let Some(header) = request.and_then(|request| request.header) {
        return Some(header.id);
    }
    let v2: Option<V2Request> = prost::Message::decode(entry.data.clone()).ok();
    v2.map(|request| request.id)
}
