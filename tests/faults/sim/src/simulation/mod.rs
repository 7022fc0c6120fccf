//! The state of a simulation: members, network, clients, watchers and checkers, and the event loop.

mod final_checks;

use std::collections::BTreeMap;
use std::time::Duration;

use datadir::boot::InitialMember;
use node::member_id;
use proto::raftpb::Message;
use rng::Rng;

use crate::archiving::Archiving;
use crate::check::{Consensus, History, LeaseCheck};
use crate::client::Client;
use crate::differences::Differences;
use crate::event_counts::EventCounts;
use crate::member::{Host, Lifecycle, TOKEN};
use crate::model::Model;
use crate::network::Network;
use crate::operator::Operator;
use crate::options::Options;
use crate::scenario::CallResult;
use crate::schedule::Schedule;
use crate::watcher::SimulatedWatcher;

/// Events for a running member. Void after it has crashed.
#[derive(Debug)]
pub enum MemberEvent {
    Wake,
    LogSynced,
    ApplierDone,
    JobDone,
    Question {
        question: node::LearnerQuestion,
        asked_at: Duration,
    },
    Versions,
    ReadLog(node::LogRead),
    /// The write with this ticket is proposed again, if it is still awaited.
    Repeat(u64),
    CheckLinks(node::LinkCheck),
    /// The next step of a repair.
    Repair,
}

/// The events of the simulation.
#[derive(Debug)]
pub enum SimEvent {
    MemberEvent {
        member: usize,
        incarnation: u32,
        event: MemberEvent,
    },
    Deliver {
        from: usize,
        to: usize,
        message: Box<Message>,
        sent: Duration,
    },
    DeliverSnapshot {
        from: usize,
        to: usize,
        message: Box<Message>,
        db: Vec<u8>,
        /// The incarnation of the receiver that has admitted it, if members compare their data.
        admitted_by: Option<u32>,
    },
    SnapshotReport {
        from: usize,
        peer: u64,
        failed: bool,
    },
    Client {
        client: usize,
    },
    ClientTimeout {
        client: usize,
        op: u64,
    },
    /// A keep-alive forwarded by another member.
    KeepAlive {
        client: usize,
        op: u64,
        member: usize,
        lease: i64,
    },
    Watch {
        watcher: usize,
    },
    Fault,
    /// Members scrub, compare and repair themselves.
    IntegrityRound,
    ArchiveTick,
    Restart {
        member: usize,
    },
    Heal,
    Flood {
        member: usize,
        left: u32,
    },
    DiskFreed {
        member: usize,
    },
    Operator,
    OperatorTimeout {
        work: u64,
        member: usize,
        ticket: u64,
    },
    /// A member notices that a peer refuses connections.
    ConnectionRefused {
        member: usize,
        peer: u64,
    },
    /// A peer refuses the messages of a removed member.
    RemovalNotice {
        member: usize,
    },
    /// A removed member is switched off permanently.
    Retire {
        member: usize,
    },
    /// Disarms alarms that block the cluster until none is left.
    Disarm,
    /// Injected bug: a paused leader revokes a lease.
    RevokeUnconfirmed {
        member: usize,
    },
}

/// The requester that waits for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    Client {
        client: usize,
        op: u64,
    },
    /// A client that renews this lease.
    KeepAlive {
        client: usize,
        op: u64,
        lease: i64,
    },
    Operator,
    Scenario,
}

/// The complete state.
pub struct Simulation {
    pub options: Options,
    pub rng: Rng,
    pub schedule: Schedule<SimEvent>,
    pub initial_members: Vec<InitialMember>,
    /// All hosts so far, including those of removed members.
    pub hosts: Vec<Host>,
    pub host_by_id: BTreeMap<u64, usize>,
    pub network: Network,
    pub clients: Vec<Client>,
    pub watchers: Vec<SimulatedWatcher>,
    pub operator: Operator,
    pub consensus: Consensus,
    pub history: History,
    pub leases: LeaseCheck,
    pub archiving: Option<Archiving>,
    /// The results of scripted calls by ticket.
    pub scenario_results: BTreeMap<u64, CallResult>,
    /// Whether members compare their data, and ask the gate before they take a snapshot.
    pub compares_data: bool,
    pub differences: Differences,
    pub faults_over: bool,
    /// When a member last asked what became of a learner.
    pub last_question_at: Duration,
    /// Whether clients send no new requests.
    pub closing: bool,
    pub statistics: Statistics,
}

/// Statistics of a run.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    pub events_handled: u64,
    pub crashes: u64,
    pub power_losses: u64,
    pub disk_failures: u64,
    pub snapshots_sent: u64,
    pub snapshots_installed: u64,
    pub transfers: u64,
    pub defragmentations: u64,
    pub joined: u64,
    pub counts: EventCounts,
    pub unsynced_bytes_max: usize,
    pub queued_bytes_max: usize,
}

/// The time for the members to stabilize after the faults.
const SETTLE_AFTER_FAULTS: Duration = Duration::from_secs(20);
/// After the faults, questions about learners may postpone the settling for this long. Without a leader, each takes 30 s.
const QUESTIONS_MAX: Duration = Duration::from_mins(2);
/// The time for the members to settle after the last request.
const END: Duration = Duration::from_secs(10);
/// A long run prints its progress after this number of events.
const REPORT_EVERY: u64 = 50_000;

impl Simulation {
    pub fn new(options: Options) -> Self {
        let mut rng = Rng::scrambled(options.seed);
        let initial_members: Vec<InitialMember> = (0..options.members)
            .map(|n| InitialMember { name: format!("m{n}"), peer_urls: vec![format!("http://m{n}:2380")] })
            .collect();
        let new_host = |rng: &mut Rng, member: &InitialMember| {
            Host::new(member_id(&member.peer_urls, TOKEN, None), member.clone(), &options, rng)
        };
        let hosts: Vec<Host> = initial_members.iter().map(|member| new_host(&mut rng, member)).collect();
        let network = Network {
            loss_permille: options.loss_permille,
            duplicate_permille: options.duplicate_permille,
            delay_max: options.delay_max,
            ..Network::default()
        };
        Self {
            host_by_id: hosts.iter().enumerate().map(|(index, host)| (host.id, index)).collect(),
            clients: (0..options.clients).map(|n| Client::new(n, rng.fork())).collect(),
            watchers: (0..options.watchers).map(|_| SimulatedWatcher::of(&mut rng, &options)).collect(),
            operator: Operator::new(rng.fork()),
            rng,
            schedule: Schedule::default(),
            initial_members,
            hosts,
            network,
            consensus: Consensus::new(Model::new(options.learners_max)),
            history: History::default(),
            leases: LeaseCheck::new(options.drift_permille),
            archiving: options.archive.then(|| Archiving::new(options.seed, options.tampers)),
            scenario_results: BTreeMap::new(),
            compares_data: false,
            differences: Differences::default(),
            faults_over: false,
            last_question_at: Duration::ZERO,
            closing: false,
            statistics: Statistics::default(),
            options,
        }
    }

    /// Executes the run with its final checks.
    pub fn run(&mut self) {
        self.begin();
        match self.options.steps {
            None => self.run_until(self.options.faults_for),
            Some(steps) => self.run_steps(steps),
        }
        self.finish();
    }

    /// Starts the initial members.
    pub fn start_members(&mut self) {
        (0..self.hosts.len()).for_each(|member| self.start_member(member));
    }

    pub fn begin(&mut self) {
        self.start_members();
        for client in 0..self.clients.len() {
            self.schedule.after(Duration::from_millis(self.rng.below(500)), SimEvent::Client { client });
        }
        for watcher in 0..self.watchers.len() {
            self.schedule.after(Duration::from_millis(self.rng.below(500)), SimEvent::Watch { watcher });
        }
        self.schedule.after(Duration::from_millis(500), SimEvent::Fault);
        self.schedule.after(Duration::from_millis(1500), SimEvent::Operator);
        // The other checkers must find an injected bug by themselves.
        self.compares_data = self.options.injected_bug.is_none() || self.options.differing_hosts > 0;
        if self.compares_data {
            self.integrity_round();
        }
        self.archive_tick();
    }

    pub fn run_until(&mut self, end: Duration) {
        while self.schedule.now() < end && self.step_once() {}
    }

    fn run_steps(&mut self, steps: u64) {
        while self.statistics.events_handled < steps && self.step_once() {
            if self.statistics.events_handled.is_multiple_of(REPORT_EVERY) {
                eprintln!("{} of {steps} steps: {}", self.statistics.events_handled, self.summary());
            }
        }
    }

    /// Handles the next event. Returns false if there is none.
    pub fn step_once(&mut self) -> bool {
        let Some(event) = self.schedule.next() else { return false };
        self.statistics.events_handled += 1;
        self.handle_event(event);
        true
    }

    fn handle_event(&mut self, event: SimEvent) {
        match event {
            SimEvent::MemberEvent { member, incarnation, event } => {
                self.handle_member_event(member, incarnation, event)
            }
            SimEvent::Deliver { from, to, message, sent } => self.deliver(from, to, *message, sent),
            SimEvent::DeliverSnapshot { from, to, message, db, admitted_by } => {
                self.deliver_snapshot(from, to, *message, &db, admitted_by)
            }
            SimEvent::SnapshotReport { from, peer, failed } => {
                self.handle(from, node::Event::SnapshotReport { peer, failed });
            }
            SimEvent::Client { client } => self.client_step(client),
            SimEvent::ClientTimeout { client, op } => self.client_request_lost(client, op),
            SimEvent::KeepAlive { client, op, member, lease } => self.keep_alive_arrives(client, op, member, lease),
            SimEvent::Watch { watcher } => self.watcher_step(watcher),
            SimEvent::ArchiveTick => self.archive_tick(),
            SimEvent::Fault => self.fault(),
            SimEvent::IntegrityRound => self.integrity_round(),
            SimEvent::Restart { member } => {
                if self.hosts[member].running.is_none() && self.hosts[member].lifecycle != Lifecycle::Retired {
                    self.start_member(member);
                }
            }
            SimEvent::Heal => self.network.heal(),
            SimEvent::Flood { member, left } => self.flood(member, left),
            SimEvent::DiskFreed { member } => self.free_disk(member),
            SimEvent::Operator => self.operator_step(),
            SimEvent::OperatorTimeout { work, member, ticket } => self.operator_timeout(work, member, ticket),
            SimEvent::ConnectionRefused { member, peer } => self.handle(member, node::Event::PeerProcessEnded { peer }),
            SimEvent::RemovalNotice { member } => self.handle(member, node::Event::RemovedFromCluster),
            SimEvent::Retire { member } => self.retire(member),
            SimEvent::Disarm => self.disarm_remaining(),
            SimEvent::RevokeUnconfirmed { member } => self.revoke_unconfirmed(member),
        }
    }

    /// The hosts of current members according to the log.
    pub fn members(&self) -> impl Iterator<Item = usize> {
        self.hosts.iter().enumerate().filter(|(_, host)| host.lifecycle == Lifecycle::Active).map(|(index, _)| index)
    }
}
