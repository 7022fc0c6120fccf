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
fn renewals_that_wait_in_vain_are_critical_and_so_is_their_cause() {
    let levels = |length_ms, is_link_broken: bool| {
        let mut cluster = healthy();
        break_links(&mut cluster, |from, to| is_link_broken && (from, to) == (11, 10));
        let kind = episode::Kind::FailedRenewal as i32;
        let episode = |age: i64| Episode { kind, ended_ms_ago: age * 1000, length_ms, ..Episode::default() };
        cluster.facts[1].episodes = (0..5).map(episode).collect();
        Vec::from_iter(
            diagnose(&cluster).findings.iter().map(|finding| format!("{} {}", finding.kind, finding.critical)),
        )
    };
    assert_eq!(levels(7000, false), ["renewals-fail true"]);
    assert_eq!(levels(7000, true), ["link-broken true"]);
    assert_eq!(levels(2, false), ["renewals-fail false"]);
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
    let late = FailedEndpoint { endpoint: "b:2379".into(), error: facts::LOGIN_TIMEOUT.into(), login_timed_out: true };
    let alone = ClusterFacts { failed_endpoints: vec![late.clone()], ..ClusterFacts::default() };
    assert_eq!(after(|cluster| *cluster = alone), ["Logins time out at b:2379"]);
    assert_eq!(after(|cluster| cluster.failed_endpoints.push(late)), ["Logins time out at b:2379"]);
}
