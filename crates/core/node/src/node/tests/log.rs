//! Which entries stay in memory, and when the commit index is written.

use super::*;

const MIB: usize = 1 << 20;

/// The number of entries in memory.
fn kept(cluster: &Cluster) -> u64 {
    let last = cluster.node.status().last_index;
    // The term of the entry before the first one is known too.
    (0..last).rev().take_while(|index| cluster.node.log_term(*index).is_some()).count() as u64
}

#[test]
fn the_catch_up_entries_stay_in_memory_with_a_surplus_of_as_many_or_100() {
    for (catch_up_entries, most) in [(0, 2), (10, 20), (110, 210)] {
        let mut cluster = Cluster::leader_of(Config { catch_up_entries, ..Config::default() }, &[1], &[]);
        cluster.write_many(catch_up_entries as usize);
        let counts = Vec::from_iter((0..most).map(|_| {
            cluster.write();
            kept(&cluster)
        }));
        assert_eq!((counts.iter().min(), counts.iter().max()), (Some(&catch_up_entries.max(1)), Some(&most)));
    }
}

#[test]
fn beyond_its_limit_of_bytes_the_log_shrinks_to_fifteen_sixteenths_but_keeps_the_last_entry() {
    let mut cluster = Cluster::follower(Config { log_bytes_max: 3200, ..Config::default() });
    cluster.propose(ProposalKind::Client, 5000);
    assert_eq!((cluster.node.status().log_bytes, kept(&cluster)), (5000, 1));
    let sizes = [(); 36].map(|()| {
        cluster.propose(ProposalKind::Client, 100);
        cluster.node.status().log_bytes
    });
    assert_eq!((sizes[0], &sizes[30..]), (100, &[3100, 3200, 3000, 3100, 3200, 3000][..]));
}

#[test]
fn beyond_16_mib_a_leader_keeps_only_what_a_member_lacks() {
    for (lagging, expected) in [(vec![], [15, 16, 15]), (vec![3], [16, 17, 18])] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.lagging = lagging;
        let sizes = [(); 18].map(|()| {
            cluster.propose(ProposalKind::Client, MIB);
            cluster.node.status().log_bytes / MIB
        });
        assert_eq!(sizes[15..], expected);
    }
}

#[test]
fn only_a_lower_cluster_version_empties_the_log() {
    for (version, expected) in [(None, 5), (Some(Version::V3_7), 5), (Some(Version::V3_6), 1)] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.set_state(|state| state.cluster_version = version);
        assert_eq!(kept(&cluster), expected, "{version:?}");
    }
}

/// The commit index of each batch, whether it is synced, and whether it is recorded.
fn commits(cluster: &Cluster) -> Vec<(Option<u64>, bool, bool)> {
    cluster.batches().map(|(_, it)| (it.hard_state.map(|state| state.commit), it.sync, it.records_commit)).collect()
}

#[test]
fn a_commit_index_is_written_once_when_the_applier_asks_for_it() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.actions.clear();
    cluster.is_syncing = false;
    (0..2).for_each(|_| cluster.event(Event::DurableCommitNeeded { index: 5 }));
    assert_eq!(commits(&cluster), [(Some(5), true, false), (None, true, false)]);
    cluster.is_syncing = true;
    cluster.settle();
    cluster.event(Event::DurableCommitNeeded { index: 5 });
    assert_eq!(
        (commits(&cluster).len(), cluster.times_of(|it| matches!(it, Action::Durable { commit: 5 })).len()),
        (2, 2)
    );
}

#[test]
fn a_postponed_commit_records_the_commit_index_without_a_sync() {
    let mut cluster = Cluster::leader(Config::default());
    cluster.actions.clear();
    cluster.event(Event::CommitPostponed);
    assert_eq!(commits(&cluster), [(Some(5), false, true)]);
}
