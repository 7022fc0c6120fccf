//! Transfers that outlast the log in memory. Their receivers got one snapshot after another, and never caught up.

use std::time::Duration;

use sim::Scenario;

/// Longer than the interval of purges.
const TRANSFER_TIME: Duration = Duration::from_secs(8);
/// Two, or those since the last snapshot file.
const USUAL_SEGMENTS_MAX: usize = 3;
/// Four segments, which are only the reserve.
const SMALL_DISK_BYTES: u64 = 256 << 10;

/// Returns the leader and the receiver, at the moment when that has installed its snapshot.
fn long_transfer(free_bytes: u64) -> (Scenario, usize, usize) {
    let mut scenario = Scenario::new(3, |options| {
        (options.transfer_time, options.free_bytes, options.snapshot_count) = (TRANSFER_TIME, free_bytes, 20);
    });
    let (leader, receiver) = (scenario.leader(), scenario.follower());
    scenario.isolate(receiver);
    write(&mut scenario, leader, 40);
    scenario.heal();
    scenario.until("the transfer begins", |scenario| scenario.snapshots_sent() == 1);
    for _ in 0..10 {
        write(&mut scenario, leader, 15);
        let is_within_space = free_bytes > SMALL_DISK_BYTES || scenario.segments(leader) <= USUAL_SEGMENTS_MAX + 1;
        assert!(is_within_space, "a burst between two rounds of the timer fills the disk");
    }
    assert!(scenario.status(leader).log_bytes < 100 << 10, "the entries stay in memory");
    scenario.until("the transfer ends", |scenario| scenario.snapshots_installed() == 1);
    (scenario, leader, receiver)
}

fn write(scenario: &mut Scenario, leader: usize, count: usize) {
    for n in 0..count {
        scenario.put(leader, &format!("key-{:02}", n % 12), &"v".repeat(3000), 0);
    }
}

/// Returns the number of snapshots that it took.
fn catch_up(scenario: &mut Scenario, member: usize) -> u64 {
    scenario.until("the member has caught up", |scenario| {
        scenario.running(member) && scenario.view(member).revision() == scenario.revision()
    });
    scenario.snapshots_sent()
}

#[test]
fn one_snapshot_suffices_and_the_log_is_purged_afterwards() {
    let (mut scenario, leader, receiver) = long_transfer(u64::MAX);
    assert!(scenario.segments(leader) > USUAL_SEGMENTS_MAX);
    write(&mut scenario, leader, 50);
    assert_eq!(catch_up(&mut scenario, receiver), 1);
    scenario.until("the log is purged", |scenario| scenario.segments(leader) <= USUAL_SEGMENTS_MAX);
    scenario.check_final_state();
}

#[test]
fn the_backlog_resumes_after_lost_messages_and_a_power_cut() {
    let (mut scenario, _, receiver) = long_transfer(u64::MAX);
    let start = scenario.view(receiver).revision();
    scenario.until("some entries have arrived", |scenario| scenario.view(receiver).revision() > start + 20);
    scenario.isolate(receiver);
    scenario.pass(Duration::from_millis(500));
    scenario.heal();
    scenario.until("more have arrived", |scenario| scenario.view(receiver).revision() > start + 60);
    scenario.crash(receiver, true, Duration::from_secs(6));
    assert_eq!(catch_up(&mut scenario, receiver), 1);
    scenario.check_final_state();
}

#[test]
fn a_receiver_that_is_gone_does_not_hold_the_log() {
    let (mut scenario, leader, receiver) = long_transfer(u64::MAX);
    scenario.isolate(receiver);
    write(&mut scenario, leader, 30);
    scenario.pass(Duration::from_secs(45));
    scenario.until("the log is purged", |scenario| scenario.segments(leader) <= USUAL_SEGMENTS_MAX);
    scenario.heal();
    assert_eq!(catch_up(&mut scenario, receiver), 2);
    scenario.check_final_state();
}

#[test]
fn a_leader_that_lacks_space_sends_another_snapshot() {
    let (mut scenario, leader, receiver) = long_transfer(SMALL_DISK_BYTES);
    assert!(scenario.segments(leader) <= USUAL_SEGMENTS_MAX);
    assert_eq!(catch_up(&mut scenario, receiver), 2);
    scenario.check_final_state();
}

#[test]
fn a_receiver_that_advances_may_fall_behind_for_a_while() {
    let (mut scenario, leader, receiver) = long_transfer(u64::MAX);
    let start = scenario.view(receiver).revision();
    scenario.until("some entries have arrived", |scenario| scenario.view(receiver).revision() > start + 20);
    scenario.isolate(receiver);
    write(&mut scenario, leader, 60);
    // beyond the first review
    scenario.pass(Duration::from_secs(55));
    scenario.heal();
    assert_eq!(catch_up(&mut scenario, receiver), 1);
    scenario.check_final_state();
}
