//! After its snapshot, a peer gets the entries from the log on disk, for as long as that brings it closer.

use super::*;
use crate::{LogRead, SnapshotRecord};

const TRANSFER_MILLIS: u64 = 3000;
/// Twice the transfer, and 30 s.
const REVIEW_MILLIS: u64 = 36_000;

fn snapshots(cluster: &Cluster) -> usize {
    cluster.times_of(|action| matches!(action, Action::SendSnapshot(_))).len()
}

fn reads(cluster: &Cluster) -> Vec<LogRead> {
    let reads = cluster.actions.iter().filter_map(|(_, action)| match action {
        Action::ReadLog(read) => Some(*read),
        _ => None,
    });
    reads.collect()
}

/// Answers the last read with `count` entries after the first one.
fn serve(cluster: &mut Cluster, count: usize) {
    let first = reads(cluster).last().unwrap().first as usize;
    let entries = cluster.log[first - 1..].iter().take(1 + count).cloned().collect();
    cluster.event(Event::LogRead { peer: 3, entries });
}

/// Member 3 has just received the snapshot at index 25. Meanwhile the leader has applied `writes` more entries.
fn after_transfer(writes: usize) -> Cluster {
    let mut cluster = Cluster::leader(Config { catch_up_entries: 4, ..Config::default() });
    cluster.wait(900);
    cluster.silent = vec![3];
    cluster.write_many(20);
    cluster.silent.clear();
    assert_eq!(cluster.wait_for(1000, |cluster| snapshots(cluster) == 1), Some(1000));
    cluster.write_many(writes);
    cluster.wait(TRANSFER_MILLIS);
    assert_eq!(cluster.first_needed_index(), Some(25));
    cluster.peer_logs.insert(3, 25);
    cluster.event(Event::SnapshotReport { peer: 3, failed: false });
    cluster
}

#[test]
fn the_entries_come_from_disk_one_part_at_a_time_until_memory_has_the_rest() {
    let mut cluster = after_transfer(30);
    cluster.wait(500);
    let bytes = Config::default().backlog_batch_bytes;
    assert_eq!(reads(&cluster), [LogRead { peer: 3, first: 25, applied: (55, 2), bytes }]);
    for last in [35, 45] {
        serve(&mut cluster, 10);
        assert_eq!((cluster.peer_logs[&3], cluster.first_needed_index()), (last, Some(last)));
    }
    serve(&mut cluster, 8);
    assert_eq!(Vec::from_iter(reads(&cluster).iter().map(|read| read.first)), [25, 35, 45]);
    assert_eq!((cluster.peer_logs[&3], snapshots(&cluster)), (55, 1));
    let end = cluster.wait_for(10_000, |cluster| cluster.first_needed_index().is_none());
    assert_eq!(end, Some(4000 + 2 * TRANSFER_MILLIS), "the installation may still hold the member up");
}

#[test]
fn a_backlog_stays_until_half_of_the_entries_in_memory_are_a_margin() {
    for (lag, is_kept) in [(2, false), (4, true)] {
        let mut cluster = after_transfer(0);
        cluster.wait(100);
        // Then the leader drops all but four entries with the next ones.
        [20, 3].into_iter().for_each(|count| cluster.write_many(count));
        cluster.lagging = vec![3];
        cluster.write_many(lag);
        cluster.wait(2 * TRANSFER_MILLIS);
        assert_eq!(cluster.first_needed_index().is_some(), is_kept, "a lag of {lag}");
    }
}

#[test]
fn a_lost_part_is_noticed_by_a_probe_and_read_again() {
    let mut cluster = after_transfer(30);
    cluster.wait(100);
    cluster.lagging = vec![3];
    cluster.actions.retain(|(_, action)| !matches!(action, Action::Send(_)));
    serve(&mut cluster, 10);
    cluster.wait(300);
    let appends = cluster.sent(MessageType::MsgApp).into_iter().map(|append| (append.index, append.entries.len()));
    assert_eq!(Vec::from_iter(appends), [(25, 10), (35, 0), (35, 0), (35, 0)]);
    serve(&mut cluster, 10);
    assert_eq!(cluster.sent(MessageType::MsgApp).len(), 4, "nobody has asked for these entries");
    cluster.lagging.clear();
    cluster.wait(100);
    assert_eq!(Vec::from_iter(reads(&cluster).iter().map(|read| read.first)), [25, 25]);
    assert_eq!(snapshots(&cluster), 1);
}

#[test]
fn whatever_goes_wrong_the_peer_gets_another_snapshot() {
    let cases: [(&str, Setup, u64); 4] = [
        ("the snapshot is lost", |cluster| _ = cluster.peer_logs.insert(3, 5), 5000),
        (
            "the entries are purged",
            |cluster| {
                cluster.wait(100);
                serve(cluster, 0);
            },
            5000,
        ),
        (
            "the cluster version is lowered",
            |cluster| {
                cluster.wait(100);
                cluster.set_state(|state| state.cluster_version = Some(Version::V3_6));
            },
            5000,
        ),
        ("the peer takes nothing", |cluster| cluster.lagging = vec![3], 4000 + REVIEW_MILLIS),
    ];
    for (case, setup, expected) in cases {
        let mut cluster = after_transfer(30);
        setup(&mut cluster);
        cluster.wait(expected - 100 - cluster.now);
        assert_eq!(snapshots(&cluster), 1, "{case}");
        cluster.wait(200);
        assert_eq!(snapshots(&cluster), 2, "{case}");
    }
}

#[test]
fn a_peer_that_comes_no_closer_in_ten_reviews_loses_its_backlog() {
    for (taken, expected) in [(1, Some(10)), (2, Some(10)), (3, None)] {
        let mut cluster = after_transfer(100);
        cluster.wait(100);
        let last_review = (1..=12).find(|review| {
            cluster.write_many(2);
            serve(&mut cluster, taken);
            cluster.suspend(4000 + review * REVIEW_MILLIS - 100 - cluster.now);
            cluster.settle();
            assert_eq!(snapshots(&cluster), 1);
            cluster.wait(200);
            snapshots(&cluster) == 2
        });
        assert_eq!(last_review, expected, "it takes {taken} entries while 2 are written");
    }
}

#[test]
fn a_snapshot_record_purges_at_once_only_while_there_is_a_backlog() {
    let purges = |cluster: &mut Cluster| {
        cluster.actions.clear();
        cluster.event(Event::SnapshotSaved(SnapshotRecord { index: 30, term: 2, conf_state: Default::default() }));
        assert_eq!(cluster.node.status().snapshot_index, 30);
        assert_eq!(cluster.times_of(|action| matches!(action, Action::SnapshotRecorded { index: 30 })).len(), 1);
        assert!(cluster.batches().all(|(_, batch)| batch.sync && batch.snapshot_record.is_some()));
        cluster.times_of(|action| matches!(action, Action::Purge { needed: Some(25) })).len()
    };
    let mut cluster = after_transfer(30);
    assert_eq!(purges(&mut cluster), 1);
    cluster.follow(2);
    assert_eq!(purges(&mut cluster), 0);
}

#[test]
fn the_backlog_of_a_removed_member_ends() {
    let mut cluster = after_transfer(30);
    cluster.wait(1000);
    cluster.change(ConfChangeType::ConfChangeRemoveNode, 3, "");
    cluster.wait(100);
    assert!(!cluster.node.snapshots.has_backlogs());
}

#[test]
fn a_member_that_leads_again_has_forgotten_its_pauses_between_snapshots() {
    let mut cluster = after_transfer(30);
    cluster.follow(2);
    cluster.peer_logs.insert(3, 5);
    cluster.elect();
    cluster.wait(100);
    assert_eq!(snapshots(&cluster), 2);
}
