//! The times at which a leader with a slow disk probes, hands over and steps down.

use super::*;

/// A leader whose sync hangs from 3000 on.
fn hanging() -> Cluster {
    let mut cluster = Cluster::leader(Config::default());
    cluster.wait(3000);
    cluster.is_syncing = false;
    cluster.write();
    cluster
}

fn probe_times(cluster: &Cluster) -> Vec<u64> {
    let probes =
        cluster.batches().filter(|(time, batch)| *time > 0 && batch.entries.iter().any(|it| it.data.is_empty()));
    probes.map(|(time, _)| time).collect()
}

#[test]
fn a_handover_follows_several_quick_probes_and_comes_later_and_lasts_longer_if_they_took_long() {
    let [fast, slow] = [0, 500].map(|append_millis| {
        let mut cluster = hanging();
        cluster.append_millis = append_millis;
        let begin = cluster.wait_for(9000, |cluster| cluster.successor() == Some(2)).unwrap();
        let probes = probe_times(&cluster);
        assert!(probes[0] == 4000 && (2..=10).contains(&probes.len()), "{probes:?}");
        let end = cluster.wait_for(9000, |cluster| !cluster.node.cx.core.is_transferring()).unwrap();
        assert_eq!(probe_times(&cluster).last(), Some(&end), "the probes begin again");
        begin..end
    });
    assert!(fast.start <= 4500 && (5000..=8000).contains(&slow.start), "{fast:?} {slow:?}");
    assert!(slow.end - slow.start > fast.end - fast.start, "{fast:?} {slow:?}");
}

#[test]
fn the_successor_has_the_probe_and_then_the_highest_priority() {
    for (lagging, expected) in [(None, 4), (Some(4), 3)] {
        let mut cluster = Cluster::leader_of(Config::default(), &[1, 2, 3, 4, 5], &[]);
        cluster.autopilot_round(&[(3, 2), (4, 3)], &[]);
        (cluster.is_syncing, cluster.lagging) = (false, Vec::from_iter(lagging));
        cluster.write();
        cluster.wait(1200);
        assert_eq!(cluster.successor(), Some(expected));
    }
}

#[test]
fn each_sync_is_timed_by_itself_and_one_with_only_a_probe_is_not_examined() {
    let mut cluster = hanging();
    cluster.lagging = vec![2, 3];
    cluster.write();
    cluster.wait(700);
    cluster.sync_one();
    cluster.wait(1500);
    assert_eq!(probe_times(&cluster), [4700]);
    cluster.sync_one();
    cluster.wait(3000);
    assert_eq!(probe_times(&cluster), [4700]);
}

#[test]
fn a_leader_that_is_leaving_sends_no_probes() {
    let cases: [Setup; 2] = [
        |cluster| _ = cluster.move_leader(2),
        |cluster| {
            [2, 3].into_iter().for_each(|peer| cluster.event(Event::PeerActivity { peer, connected: false }));
            cluster.event(Event::Stop);
        },
    ];
    for leave in cases {
        let mut cluster = hanging();
        leave(&mut cluster);
        cluster.wait(3000);
        assert_eq!(probe_times(&cluster), [0; 0]);
    }
}

#[test]
fn a_member_is_left_behind_after_ten_seconds_if_the_others_have_committed_more() {
    for (lagging, expected) in [(vec![], Some(13_100)), (vec![2, 3], None)] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.wait(3000);
        (cluster.is_syncing, cluster.lagging) = (false, lagging);
        cluster.write();
        assert_eq!(cluster.wait_for(2000, |cluster| cluster.node.report().disk_hangs), Some(4000));
        assert_eq!(cluster.wait_for(10_000, |cluster| cluster.node.status().is_left_behind), expected);
    }
}

/// The followers answer for the last time at 3000. Raft checks the quorum once a second.
#[test]
fn silent_members_of_etcd_are_excused_for_a_request_timeout_after_a_slow_sync() {
    for (program, sync_millis, syncs, steps_down) in [
        (Program::Current, 600, 1, 5000),
        (Program::Etcd, 400, 1, 5000),
        (Program::Etcd, 500, 1, 12_000),
        (Program::Etcd, 1000, 1, 12_000),
        (Program::Etcd, 1200, 1, 13_000),
        (Program::Etcd, 500, 12, 12_000),
    ] {
        let mut cluster = Cluster::leader(Config::default());
        [2, 3].into_iter().for_each(|peer| cluster.event(Event::PeerStream { peer, opened_by: Some(program) }));
        cluster.wait(3000);
        cluster.silent = vec![2, 3];
        for _ in 0..syncs {
            cluster.is_syncing = false;
            cluster.write();
            cluster.wait(sync_millis);
            cluster.is_syncing = true;
            cluster.settle();
        }
        let end = cluster.wait_for(20_000, |cluster| cluster.node.status().role != Role::Leader);
        assert_eq!(end, Some(steps_down), "{program:?} after {syncs} syncs of {sync_millis} ms");
    }
}
