//! Each check fails for a cluster that breaks its promise. The cluster is a stub, which goes wrong at a fixed time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use operator::{
    Backend, ClientEvent, Command, DiskChange, Machine, Member, MemberState, Network, Observation, Outcome, Setup,
    Signal, parse_actions, run,
};

const START: &str = "dns 1,2,3; start 1; start 2; start 3; settle; wait 5000";
const WRONG_FROM: Duration = Duration::from_secs(30);
const CLUSTER: u64 = 7;

/// What the stub reports.
struct Report {
    now: Duration,
    observations: BTreeMap<Machine, Observation>,
    events: Vec<ClientEvent>,
    keys: BTreeSet<u64>,
    message: &'static str,
}

struct Stub {
    now: Duration,
    running: BTreeSet<Machine>,
    fault: fn(&mut Report),
}

impl Report {
    fn change(&mut self, machines: &[Machine], change: impl Fn(&mut MemberState)) {
        for machine in machines {
            if let Some(Observation::Member(state)) = self.observations.get_mut(machine) {
                change(state);
            }
        }
    }
}

impl Stub {
    fn report(&self) -> Report {
        let members: BTreeMap<u64, Member> =
            (1..=3).map(|host| (host.into(), Member { host, is_learner: false })).collect();
        let state = |machine: Machine| MemberState {
            cluster: CLUSTER,
            id: machine.into(),
            is_ready: true,
            applied_index: self.now.as_millis() as u64,
            is_consistent: true,
            members: members.clone(),
            revision: 2,
            hash: Some((0, 1)),
            size: Some(3),
            is_paused: false,
        };
        let mut report = Report {
            now: self.now,
            observations: self.running.iter().map(|machine| (*machine, Observation::Member(state(*machine)))).collect(),
            events: vec![
                ClientEvent::Written { cluster: CLUSTER, key: 1, revision: 2, sent_at: Duration::ZERO },
                ClientEvent::Renewed { cluster: CLUSTER, lease: 1, sent_at: self.now },
            ],
            keys: [1].into(),
            message: "something is wrong",
        };
        if self.now >= WRONG_FROM {
            (self.fault)(&mut report);
        }
        report
    }
}

impl Backend for Stub {
    fn now(&self) -> Duration {
        self.now
    }

    fn wait(&mut self, duration: Duration) {
        self.now += duration;
    }

    fn start(&mut self, machine: Machine, _: &Setup) {
        self.running.insert(machine);
    }

    fn signal(&mut self, machine: Machine, _: Signal) {
        self.running.remove(&machine);
    }

    fn change_disk(&mut self, _: &DiskChange) {}

    fn set_network(&mut self, _: &Network) {}

    fn command(&mut self, _: Machine, _: &Command) -> Outcome {
        Outcome::Done
    }

    fn observe(&mut self) -> BTreeMap<Machine, Observation> {
        self.report().observations
    }

    fn take_client_events(&mut self) -> Vec<ClientEvent> {
        self.report().events
    }

    fn read_keys(&mut self, _: Machine) -> Option<BTreeSet<u64>> {
        Some(self.report().keys)
    }

    fn messages(&mut self, _: Machine) -> String {
        self.report().message.to_owned()
    }
}

/// The check that fails if the operator takes these actions before the fault.
fn failed_check(actions: &str, fault: fn(&mut Report)) -> Option<&'static str> {
    let actions = parse_actions(&format!("{START}; {actions}; wait 40000")).expect("the actions are valid");
    let mut stub = Stub { now: Duration::ZERO, running: BTreeSet::new(), fault };
    run(&mut stub, &actions).failure.map(|failure| failure.check)
}

fn remove_m3(report: &mut Report) {
    report.change(&[1, 2, 3], |state| state.members.retain(|id, _| *id != 3));
}

#[test]
fn a_sound_cluster_passes() {
    assert_eq!(failed_check("", |_| {}), None);
}

#[test]
fn a_crash_is_found() {
    let crash = |report: &mut Report| drop(report.observations.insert(1, Observation::Crashed("panic".to_owned())));
    assert_eq!(failed_check("", crash), Some("no server crashes"));
}

#[test]
fn other_keys_are_found_unless_a_directory_was_rolled_back() {
    let differ = |report: &mut Report| report.change(&[2], |state| state.hash = Some((0, 2)));
    assert_eq!(failed_check("", differ), Some("members agree at equal indexes"));
    assert_eq!(failed_check("backup 2; roll-back 2; start 2", differ), None);
}

#[test]
fn a_lost_write_is_found_unless_it_was_deleted() {
    let lose = |report: &mut Report| report.keys.clear();
    assert_eq!(failed_check("", lose), Some("no acknowledged write is lost"));
    assert_eq!(failed_check("backup 2; roll-back 2; start 2", lose), Some("no acknowledged write is lost"));
    assert_eq!(failed_check("delete-all", lose), None);
}

#[test]
fn a_lost_lease_is_found() {
    let lose = |report: &mut Report| {
        report.events = vec![ClientEvent::Expired { cluster: CLUSTER, lease: 1, answered_at: report.now }]
    };
    assert_eq!(failed_check("", lose), Some("a renewed lease lives"));
}

#[test]
fn the_removal_of_a_healthy_voter_is_found_unless_it_was_asked_for() {
    assert_eq!(failed_check("", remove_m3), Some("only the operator removes a healthy voter"));
    let shrink = |report: &mut Report| {
        remove_m3(report);
        report.change(&[1, 2, 3], |state| state.size = Some(2));
    };
    assert_eq!(failed_check("set-size 2", shrink), None);
}

#[test]
fn a_step_that_costs_the_majority_is_found() {
    assert_eq!(failed_check("set-size 2; kill 2", remove_m3), Some("no automatic step costs a majority"));
}

#[test]
fn a_learner_that_joins_again_and_again_is_found() {
    let rejoin = |report: &mut Report| {
        let id = report.now.as_secs();
        report.change(&[1, 2, 3], |state| state.members.extend([(id, Member { host: 4, is_learner: true })]));
    };
    assert_eq!(failed_check("", rejoin), Some("automatic steps that repeat come to an end"));
}

#[test]
fn a_forgotten_pause_is_found() {
    assert_eq!(failed_check("pause", |_| {}), Some("only the operator changes size and pause"));
}

#[test]
fn a_majority_that_does_not_serve_is_found() {
    let refuse = |report: &mut Report| report.change(&[1, 2, 3], |state| state.is_ready = false);
    assert_eq!(failed_check("", refuse), Some("a majority serves"));
}

#[test]
fn a_member_that_stays_out_needs_a_remedy_that_works() {
    fn stay_out(report: &mut Report) {
        report.change(&[3], |state| state.is_ready = false);
    }
    assert_eq!(failed_check("", stay_out), Some("the cluster recovers or names a remedy"));
    let with_remedy = |report: &mut Report| {
        stay_out(report);
        report.message = "run `etcdctl autopilot resume`";
    };
    assert_eq!(failed_check("", with_remedy), Some("the cluster recovers once the operator has tidied up"));
}
