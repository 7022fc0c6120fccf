//! Which entries stay in memory, and when the commit index is written.

use super::*;
use crate::node::ready::REPLICATED_BYTES_MAX;

/// The number of entries in memory.
fn kept(cluster: &Cluster) -> u64 {
    let last = cluster.node.status().last_index;
    // The term of the entry before the first one is known too.
    (0..last).rev().take_while(|index| cluster.node.log_term(*index).is_some()).count() as u64
}

#[test]
fn the_catch_up_entries_stay_in_memory_with_a_surplus_of_at_most_as_many() {
    for catch_up_entries in [0, 10, 110] {
        let mut cluster = Cluster::leader_of(Config { catch_up_entries, ..Config::default() }, &[1], &[]);
        cluster.write_many(catch_up_entries as usize);
        let least = catch_up_entries.max(1);
        let counts = Vec::from_iter((0..2 * least).map(|_| {
            cluster.write();
            kept(&cluster)
        }));
        assert!(counts.iter().all(|count| (least..=2 * least).contains(count)), "{counts:?}");
    }
}

#[test]
fn beyond_its_limit_of_bytes_the_log_shrinks_a_little_but_keeps_the_last_entry() {
    let mut cluster = Cluster::follower(Config { log_bytes_max: 3200, ..Config::default() });
    cluster.propose(ProposalKind::Client, 5000);
    assert_eq!((cluster.node.status().log_bytes, kept(&cluster)), (5000, 1));
    let sizes = [(); 36].map(|()| {
        cluster.propose(ProposalKind::Client, 100);
        cluster.node.status().log_bytes
    });
    assert_eq!((sizes[0], sizes[31]), (100, 3200));
    assert!(sizes[32..].iter().all(|bytes| (2400..=3200).contains(bytes)), "{sizes:?}");
}

#[test]
fn beyond_a_lower_limit_of_bytes_a_leader_keeps_only_what_a_member_lacks() {
    for (lagging, keeps_all) in [(vec![], false), (vec![3], true)] {
        let mut cluster = Cluster::leader(Config::default());
        cluster.lagging = lagging;
        (0..10).for_each(|_| _ = cluster.propose(ProposalKind::Client, REPLICATED_BYTES_MAX / 8));
        let bytes = cluster.node.status().log_bytes;
        let expected = if keeps_all {
            REPLICATED_BYTES_MAX / 8 * 10..=usize::MAX
        } else {
            REPLICATED_BYTES_MAX / 2..=REPLICATED_BYTES_MAX
        };
        assert!(expected.contains(&bytes), "{bytes} bytes");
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
