//! With one faulty member, the clients of the others see a delay and no error.

use std::time::Duration;

use node::NodeResponse;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use sim::{Call, CallResult, Change, Scenario};

const ELECTION: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(20);
const FAULT_TIME: Duration = Duration::from_secs(4);

fn cluster(seed: u64, members: usize) -> Scenario {
    let mut scenario = Scenario::new(members, |options| {
        options.seed = seed;
        options.catch_up_entries = 5000;
        options.refused_connections = true;
    });
    scenario.pass(3 * ELECTION);
    scenario
}

fn write(scenario: &mut Scenario, member: usize) -> Call {
    let put = Some(PutRequest { key: "key".into(), ..PutRequest::default() });
    scenario.propose(member, InternalRaftRequest { put, ..InternalRaftRequest::default() })
}

/// Sends writes and reads to the members before and after the fault. Each must succeed within so many election timeouts.
fn assert_progress(mut scenario: Scenario, at: &[usize], timeouts: u32, fault: impl FnOnce(&mut Scenario)) {
    let (mut open, mut fault, mut writes) = (Vec::new(), Some(fault), 0);
    let (began, revision) = (scenario.now(), scenario.revision());
    while scenario.now() < began + FAULT_TIME || !open.is_empty() {
        let now = scenario.now();
        for member in at.iter().filter(|_| now < began + FAULT_TIME) {
            open.extend([(write(&mut scenario, *member), now), (scenario.request_read(*member), now)]);
            writes += 1;
        }
        fault.take_if(|_| now > began + 5 * STEP).into_iter().for_each(|fault| fault(&mut scenario));
        scenario.pass(STEP);
        open.retain(|(call, sent)| match scenario.result(*call) {
            Some(CallResult::Applied(Ok(_)) | CallResult::ReadReady) => false,
            None if scenario.now() <= *sent + timeouts * ELECTION => true,
            other => panic!("a request of {sent:?} has the result {other:?} at {:?}", scenario.now()),
        });
    }
    assert_eq!(scenario.revision() - revision, writes, "each write makes one revision");
}

/// Four election timeouts leave room for one split vote.
#[test]
fn requests_at_the_other_members_succeed_in_time() {
    type Fault = fn(&mut Scenario, usize);
    let faults: [Fault; 5] = [
        |scenario, member| scenario.crash(member, false, FAULT_TIME / 2),
        |scenario, member| scenario.crash(member, true, FAULT_TIME),
        |scenario, member| scenario.pause(member, FAULT_TIME / 2),
        |scenario, member| scenario.isolate(member),
        |scenario, member| scenario.stall_disk(member, FAULT_TIME),
    ];
    for (seed, fault) in (1..=20).zip(faults.into_iter().cycle()) {
        let members = if seed % 3 == 0 { 5 } else { 3 };
        let mut scenario = cluster(seed, members);
        let faulty = if seed > 15 { scenario.follower() } else { scenario.leader() };
        let others = Vec::from_iter((0..members).filter(|member| *member != faulty));
        assert_progress(scenario, &others, 4, |scenario| fault(scenario, faulty));
    }
}

#[test]
fn a_handover_costs_no_request() {
    let mut scenario = cluster(1, 3);
    let follower = scenario.follower();
    assert_progress(scenario, &[0, 1, 2], 1, |scenario| scenario.move_leader(follower));
}

#[test]
fn a_leader_hands_over_before_it_is_removed() {
    for asked in 0..3 {
        let mut scenario = cluster(1, 3);
        let leader = scenario.leader();
        let others = Vec::from_iter((0..3).filter(|member| *member != leader));
        assert_progress(scenario, &others, 1, |scenario| {
            let outcome = scenario.change(asked, &Change::Remove(scenario.id(leader)));
            assert!(matches!(outcome, NodeResponse::ConfChanged(Ok(_))), "{outcome:?}");
        });
    }
}

#[test]
fn the_leadership_moves_around_a_broken_link() {
    for seed in 1..=3 {
        let mut scenario = cluster(seed, 3);
        let (leader, follower) = (scenario.leader(), scenario.follower());
        let links = [(leader, follower), (follower, leader)];
        let broken = [&links[..], &links[..1], &links[1..]][seed as usize - 1];
        assert_progress(scenario, &[0, 1, 2], 3, |scenario| {
            broken.iter().for_each(|(from, to)| scenario.cut(*from, *to))
        });
    }
}

#[test]
fn handovers_pass_on_the_time_of_leases() {
    let mut scenario = cluster(1, 3);
    let leader = scenario.leader();
    (1..=2).for_each(|lease| scenario.grant(leader, lease, 5));
    for _ in 0..4 {
        scenario.pass(2 * ELECTION);
        let follower = scenario.follower();
        scenario.move_leader(follower);
        assert_eq!(scenario.keep_alive(follower, 2), NodeResponse::LeaseRenewed { ttl_secs: Some(5) });
    }
    assert_eq!([1, 2].map(|lease| scenario.has_lease(lease)), [false, true]);
}
