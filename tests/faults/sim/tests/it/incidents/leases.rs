//! Leases that expired too early or never.

use std::time::Duration;

use node::NodeResponse;
use sim::Scenario;

const TTL: i64 = 5;

/// Renews the lease on a member for a while.
fn keep_alive(scenario: &mut Scenario, member: usize, rounds: u32) {
    for _ in 0..rounds {
        assert_eq!(scenario.keep_alive(member, 7), NodeResponse::LeaseRenewed { ttl_secs: Some(TTL) });
        scenario.pass(Duration::from_secs(1));
        assert!(scenario.has_lease(7), "the lease was revoked although it is kept alive");
    }
}

/// After its disk or process had hung, an old leader resumed, considered all leases expired by its own clock, and made
/// the new leader revoke leases that clients had kept alive there.
#[test]
fn a_lease_is_revoked_by_an_old_leader() {
    for hangs in ["process", "disk", "network"] {
        let mut scenario = Scenario::new(3, |_| {});
        let old = scenario.leader();
        scenario.grant(old, 7, TTL);
        scenario.put(old, "key-00", "leased", 7);
        let length = Duration::from_secs(9);
        match hangs {
            "process" => scenario.pause(old, length),
            "disk" => {
                scenario.stall_disk(old, length);
                let new = (0..3).find(|member| *member != old).expect("there are three members");
                scenario.move_leader(new);
            }
            _ => scenario.isolate(old),
        }
        scenario.until("the others have a leader", |scenario| {
            (0..3).any(|member| member != old && scenario.is_leader(member))
        });
        let new = (0..3).find(|member| *member != old && scenario.is_leader(*member)).expect("there is a leader");
        keep_alive(&mut scenario, new, 9);
        scenario.heal();
        keep_alive(&mut scenario, new, 8);
        assert_eq!(scenario.read(new).kvs.len(), 1);
        scenario.until("the lease ends once nobody keeps it alive", |scenario| !scenario.has_lease(7));
        scenario.check_final_state();
    }
}

/// Each new leader restarted all leases with their full TTL, so that no lease expired if the leader changed often
/// enough. With checkpoints, the next leader continues with the remaining TTL.
#[test]
fn the_ttl_restarts_on_a_leader_change() {
    let mut scenario = Scenario::new(3, |options| options.lease_checkpoints = Some(Duration::from_secs(2)));
    let leader = scenario.leader();
    scenario.grant(leader, 7, 40);
    let granted = scenario.now();
    // Each change of leader may add the time since the last checkpoint, the rounding of that to seconds, and an election timeout.
    for _ in 0..4 {
        scenario.pass(Duration::from_secs(9));
        assert!(scenario.has_lease(7), "the lease ended before its time");
        let next = scenario.follower();
        scenario.move_leader(next);
    }
    scenario.until("the lease has ended", |scenario| !scenario.has_lease(7));
    let lived = scenario.now() - granted;
    assert!(lived >= Duration::from_secs(40), "the lease of 40 s lived for {lived:?}");
    assert!(lived <= Duration::from_secs(40 + 4 * (2 + 1 + 1) + 1), "the lease of 40 s lived for {lived:?}");
    scenario.check_final_state();
}
