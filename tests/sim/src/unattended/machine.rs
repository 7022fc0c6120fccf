//! What the server does around `node::joining` and the autopilot. A survey asks one address at a time, so that its
//! decision rests on answers of different moments.

use std::time::Duration;

use autopilot::Inputs;
use autopilot::stored::Stored;
use node::joining::{Answer, ClusterView, FirstStart, Founding, Joiner, Record, Step, Survey};
use node::{Event, ExistingCluster, NodeResponse, member_id};
use state::ApplyResponse;
use state::members::Member;

use super::{DEAD_AFTER, Site};
use crate::member::{Host, Lifecycle, Running};
use crate::operator::Change;
use crate::scenario::CallResult;
use crate::simulation::Requester;

const CALL_TIMEOUT: Duration = Duration::from_secs(7);

pub struct Machine {
    pub joiner: Joiner,
    /// The member whose log is on its disk.
    pub host: Option<usize>,
    pub is_gone: bool,
    /// The members that it has asked to remove.
    pub removals: Vec<u64>,
    record: Record,
    down_until: Duration,
    next_turn: Duration,
    survey: Survey,
    call: Option<Call>,
    last_step: Option<Step>,
}

struct Call {
    host: usize,
    ticket: u64,
    change: Change,
    deadline: Duration,
}

impl Machine {
    pub fn is_at_rest(&self) -> bool {
        self.is_gone || self.call.is_none()
    }
}

impl Site {
    pub(super) fn add_machine(&mut self) {
        let number = self.machines.len();
        let autopilot = autopilot::Options {
            is_enabled: true,
            stable_after: Duration::from_secs(2),
            dead_after: DEAD_AFTER,
            priority: Some(if number == 0 { [0, 1, 1, 5][self.rng.index(4)] } else { 1 }),
            ..autopilot::Options::default()
        };
        let joiner = Joiner {
            name: format!("m{number}"),
            peer_urls: vec![format!("http://m{number}:2380")],
            size: Some(self.size),
            token: String::new(),
            cluster_id: None,
            learners_max: self.sim.options.learners_max,
            autopilot,
        };
        let (host, is_gone, removals, record, down_until, next_turn, survey, call, last_step) = Default::default();
        self.machines.push(Machine {
            joiner,
            host,
            is_gone,
            removals,
            record,
            down_until,
            next_turn,
            survey,
            call,
            last_step,
        });
        self.restart_joiner(number);
    }

    pub(super) fn restart_joiner(&mut self, number: usize) {
        let up = self.now() + Duration::from_millis(self.rng.below(1500));
        let machine = &mut self.machines[number];
        (machine.down_until, machine.next_turn, machine.survey, machine.call) = (up, up, Survey::default(), None);
        // Before an agreement the nonce is only in memory.
        if machine.record.agreed.is_empty() {
            machine.record.nonce = format!("{:x}", self.rng.next());
        }
    }

    /// The newest member with the machine's URL.
    pub(super) fn member_of(&self, number: usize) -> Option<u64> {
        let machine = &self.machines[number];
        let newest = || self.sim.hosts.iter().rposition(|host| host.peer_urls == machine.joiner.peer_urls);
        machine.host.or_else(newest).map(|host| self.sim.hosts[host].id)
    }

    pub(super) fn lose_disk(&mut self, number: usize) {
        if let Some(id) = self.member_of(number) {
            self.lost.entry(id).or_insert(self.sim.schedule.now());
        }
        if let Some(host) = self.machines[number].host.take() {
            self.sim.end_process(host, true);
            self.sim.hosts[host].is_orphan = true;
        }
        self.machines[number].record = Record::default();
        self.restart_joiner(number);
    }

    pub(super) fn run_machine(&mut self, number: usize) {
        let (now, machine) = (self.now(), &mut self.machines[number]);
        if machine.is_gone || now < machine.next_turn {
            return;
        }
        match machine.host {
            Some(host) if self.sim.hosts[host].lifecycle == Lifecycle::Retired => {
                (machine.host, machine.record) = (None, Record { set_aside: Some(String::new()), ..Record::default() });
                self.restart_joiner(number);
                self.count("set its data aside");
            }
            Some(host) => {
                machine.next_turn = now + autopilot::INTERVAL;
                self.await_call(number);
                self.serve(number, host);
            }
            None if machine.call.is_some() => self.await_call(number),
            None => {
                machine.next_turn = now + Duration::from_millis(self.rng.below(150));
                self.continue_survey(number);
            }
        }
    }

    fn awake(&self, host: usize) -> Option<&Running> {
        self.sim.hosts[host].running.as_ref().filter(|_| !self.sim.hosts[host].is_paused(self.now()))
    }

    fn reaches(&self, one: usize, other: usize) -> bool {
        self.sim.network.passes(one, other) && self.sim.network.passes(other, one)
    }

    fn stored(&self) -> Stored {
        Stored { size: Some(self.size), ..Stored::default() }
    }

    /// Stands for a linearizable read: it succeeds if the member reaches a leader, and has the newest list of members.
    fn read(&self, host: usize) -> Option<ClusterView> {
        let leader = self.sim.current_leader().filter(|leader| self.reaches(host, *leader))?;
        let members = self.awake(host)?.booted.reader.view().members().to_proto();
        let newest = self.sim.consensus.model.members.current.iter().map(|(id, member)| (*id, member.is_learner));
        let dead = autopilot::dead_members(&self.awake(leader)?.booted.node.report().status.unwrap_or_default());
        let is_current = members.iter().map(|member| (member.id, member.is_learner)).eq(newest);
        is_current.then(|| ClusterView { members, stored: self.stored(), dead })
    }

    fn serve(&mut self, number: usize, host: usize) {
        if self.awake(host).is_none() {
            return;
        }
        let reached =
            self.sim.members().filter(|other| self.reaches(host, *other)).filter_map(|other| self.awake(other));
        let reports = reached.map(|other| (other.booted.member_id, Some(other.booted.node.report()))).collect();
        let inputs = Inputs { stored: Ok(self.stored()), reports, no_space: Vec::new() };
        self.sim.handle(host, Event::Autopilot(Box::new(inputs)));
        let (id, machine) = (self.sim.hosts[host].id, &self.machines[number]);
        let wants_vote =
            machine.call.is_none() && self.read(host).is_some_and(|view| machine.joiner.wants_vote(id, &view));
        if wants_vote {
            self.call(number, self.sim.current_leader(), Change::Promote(id));
        }
    }

    fn answer_of(&self, machine: &Machine) -> Option<Answer> {
        let Some(host) = machine.host else {
            let is_up = !machine.is_gone && machine.down_until <= self.now();
            return is_up.then(|| Answer::Empty(machine.joiner.offer(&machine.record)));
        };
        let booted = &self.awake(host)?.booted;
        let read = self.read(host).filter(|_| self.voters.contains(&booted.member_id)).ok_or_else(String::new);
        (booted.node.status().leader_changes > 0).then_some(Answer::Member { cluster_id: booted.cluster_id, read })
    }

    fn continue_survey(&mut self, number: usize) {
        // As with DNS, the further machines get their addresses once the cluster works.
        let addresses = if self.sim.consensus.leaders_seen() == 0 { self.size } else { self.machines.len() };
        let asked = self.machines[number].survey.answers.len();
        if asked >= addresses {
            return self.take_step(number);
        }
        let is_heard = self.sim.faults_over || self.rng.permille(950);
        let answer = self.answer_of(&self.machines[asked]).filter(|_| is_heard);
        let at_peer_url = self.machines[asked].host.and_then(|host| Some(self.awake(host)?.booted.cluster_id));
        let survey = &mut self.machines[number].survey;
        survey.answers.push((format!("m{asked}"), answer.unwrap_or(Answer::Nothing(String::new()))));
        survey.founded.extend(at_peer_url.filter(|_| is_heard));
    }

    fn take_step(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let survey = std::mem::take(&mut machine.survey);
        let (step, peer_url) = (machine.joiner.decide(&machine.record, &survey), machine.joiner.peer_urls[0].clone());
        let through = survey.cluster().and_then(|(position, _)| self.machines[position].host);
        let machine = &mut self.machines[number];
        machine.last_step = Some(step.clone());
        match step {
            Step::Wait(_) => {}
            Step::Refuse(cause) => panic!("{} is refused: {cause}", machine.joiner.name),
            Step::Agree(founding) => {
                machine.record.agreed.push(founding);
                if machine.record.agreed.len() > 1 {
                    self.count("agreed again");
                }
            }
            Step::Found(founding) => self.found(number, &founding),
            Step::Remove(id) => {
                machine.record.set_aside = None;
                machine.removals.push(id);
                self.call(number, through, Change::Remove(id));
            }
            Step::AddLearner => self.call(number, through, Change::Add { peer_url, as_learner: true }),
        }
    }

    fn found(&mut self, number: usize, founding: &Founding) {
        let start = founding.first_start();
        let id_of = |urls: &[String]| member_id(urls, &start.token, None);
        match self.cluster_id.replace(founding.cluster_id()) {
            Some(first) => assert_eq!(first, founding.cluster_id(), "a second cluster was founded"),
            None => {
                for (member, founder) in start.members.iter().zip(&founding.0) {
                    let host = Host::new(id_of(&member.peer_urls), member.clone(), &self.sim.options, &mut self.rng);
                    if self.machines.iter().all(|machine| machine.record.nonce != founder.nonce) {
                        self.lost.insert(host.id, self.now());
                    }
                    self.sim.host_by_id.insert(host.id, self.sim.hosts.len());
                    self.sim.hosts.push(Host { is_orphan: true, ..host });
                }
                self.sim.begin();
                self.count("founded");
            }
        }
        self.start(number, id_of(&self.machines[number].joiner.peer_urls), start.clone());
    }

    fn start(&mut self, number: usize, id: u64, start: FirstStart) {
        let (index, machine) = (self.sim.host_by_id[&id], &mut self.machines[number]);
        let host = &mut self.sim.hosts[index];
        assert!(host.first_start.replace(start).is_none(), "a second disk has the ID {id:x}");
        (host.name, host.autopilot) = (machine.joiner.name.clone(), machine.joiner.autopilot.clone());
        (host.is_orphan, machine.host, machine.record) = (false, Some(index), Record::default());
        if host.lifecycle != Lifecycle::Retired {
            self.sim.start_member(index);
        }
    }

    fn call(&mut self, number: usize, host: Option<usize>, change: Change) {
        let Some(host) = host.filter(|host| self.awake(*host).is_some()) else { return };
        let Some(running) = &mut self.sim.hosts[host].running else { return };
        let ticket = running.booted.ids.next();
        running.waiting.insert(ticket, Requester::Scenario);
        self.sim.propose_change(host, &change, ticket);
        self.machines[number].call = Some(Call { host, ticket, change, deadline: self.now() + CALL_TIMEOUT });
    }

    fn await_call(&mut self, number: usize) {
        let Some(call) = self.machines[number].call.take() else { return };
        let members = match self.sim.scenario_results.remove(&call.ticket) {
            Some(CallResult::Node(NodeResponse::ConfChanged(Ok(ApplyResponse::Members { members, .. })))) => members,
            Some(_refusal) => return,
            None if self.now() < call.deadline => return self.machines[number].call = Some(call),
            None => return self.sim.handle(call.host, Event::CancelConfChange { ticket: call.ticket }),
        };
        match call.change {
            Change::Add { peer_url, .. } => {
                let id = members.iter().find(|member| member.peer_urls.contains(&peer_url)).expect("it was added").id;
                let plain = |member: proto::etcdserverpb::Member| Member {
                    id: member.id,
                    peer_urls: member.peer_urls,
                    ..Member::default()
                };
                let existing = ExistingCluster {
                    cluster_id: self.cluster_id.expect("a member has answered"),
                    members: members.into_iter().map(plain).collect(),
                    cluster_versions: vec![(0, String::new())],
                    ..ExistingCluster::default()
                };
                self.start(number, id, self.machines[number].joiner.first_start(id, existing));
                self.count("joined");
            }
            Change::Remove(_) => self.count("removed its earlier member"),
            Change::Promote(_) | Change::Update { .. } => {}
        }
    }

    pub(super) fn describe(&self) -> String {
        let line = |machine: &Machine| match machine.host.and_then(|host| self.awake(host)) {
            Some(running) => format!(
                "{}: {:x?} {:?}\n",
                machine.joiner.name,
                running.booted.node.status(),
                running.booted.node.report().status
            ),
            None => {
                format!("{}: {:x?}\n", machine.joiner.name, machine.last_step.as_ref().filter(|_| !machine.is_gone))
            }
        };
        format!(
            "{}voters {:x?}, lost {:x?}",
            self.machines.iter().map(line).collect::<String>(),
            self.voters,
            self.lost
        )
    }
}
