//! What clients see: handshakes, renewals, latency and logins.

use super::*;

#[test]
fn handshakes_count_if_they_keep_failing() {
    let after = |ages: &[i64]| after_episodes(episode::Kind::RefusedHandshake, ages.iter().map(|age| (*age, 0)));
    assert_eq!(after(&[100, 220, 340, 460, 580]), ["Clients fail to connect to m0"]);
    assert_eq!([after(&[0, 1, 2, 3, 5]), after(&[0, 60, 60, 60, 120])], [[""; 0]; 2]);
}

#[test]
fn renewals_count_if_they_fail_for_longer_than_an_election() {
    let after = |times: &[(i64, i64)]| after_episodes(episode::Kind::FailedRenewal, times.iter().copied());
    let refused = [(0, 0), (1, 0), (2, 0), (3, 0), (4, 0)];
    assert_eq!([after(&[(3, 7)]), after(&refused)], [["Renewals of leases fail at m0"]; 2]);
    assert_eq!(after(&[(0, 2), (3, 2), (6, 2)]), ["Renewals of leases fail at m0"]);
    assert_eq!([after(&[(1, 2); 50]), after(&[(12, 7)])], [[""; 0]; 2]);
}

#[test]
fn latency_counts_after_seconds_for_most_calls_and_after_minutes_for_a_few() {
    let with = |slow_seconds, slow_minutes| {
        after(|cluster| {
            cluster.facts[1].read_latency = Some(LatencyFacts { limit_ms: 128, slow_seconds, slow_minutes })
        })
    };
    assert_eq!([with(8, 0), with(0, 10)], [["Calls of clients take long at m1", "etcdctl top"]; 2]);
    assert_eq!(with(7, 9), [""; 0]);
}

#[test]
fn a_login_that_times_out_is_a_write_that_fails() {
    let late = FailedEndpoint { endpoint: "b:2379".into(), error: facts::LOGIN_TIMEOUT.into() };
    let alone = ClusterFacts { failed_endpoints: vec![late.clone()], ..ClusterFacts::default() };
    assert_eq!(after(|cluster| *cluster = alone), ["Logins time out at b:2379"]);
    assert_eq!(after(|cluster| cluster.failed_endpoints.push(late)), ["Logins time out at b:2379"]);
}
