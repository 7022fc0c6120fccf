//! The states of the writer, one at a time. The simulation mixes them with faults.

use std::assert_matches;
use std::sync::atomic::Ordering;

use archive::{CLOCK_LEAD_MAX, Error, MemberCondition, Notice, Target};

use crate::common::{CLUSTER_ID, Cluster};

#[test]
fn a_flush_archives_entries_that_are_not_due_yet() {
    let (mut cluster, mut leader) = Cluster::archived();
    cluster.put(2);
    cluster.run(&mut leader, 1);
    assert_eq!(cluster.spans(), [(3, 3, false)]);
    cluster.flush(&mut leader);
    assert_eq!(cluster.spans(), [(3, 5, false)]);
}

#[test]
fn a_piece_is_sent_again_until_the_store_takes_it() {
    let (mut cluster, mut leader) = Cluster::archived();
    cluster.store.is_full.store(true, Ordering::Relaxed);
    cluster.put(1);
    assert_eq!(cluster.run(&mut leader, 10), [Notice::Failing("full".to_owned())]);
    assert_eq!(leader.writer.status().error.as_deref(), Some("full"));
    cluster.store.is_full.store(false, Ordering::Relaxed);
    assert_eq!(cluster.run(&mut leader, 1), [Notice::Recovered]);
    assert_eq!((leader.writer.status().error, cluster.spans()), (None, vec![(3, 4, false)]));
}

#[test]
fn a_snapshot_starts_a_new_chain_after_the_log_has_lost_entries() {
    let (mut cluster, mut leader) = Cluster::archived();
    cluster.put(60);
    cluster.purge_log();
    let notices = cluster.run(&mut leader, 4);
    assert_matches!(notices[..], [Notice::Gap(_), Notice::SnapshotArchived(_)], "{notices:?}");
    cluster.put(1);
    cluster.run(&mut leader, 4);
    assert_eq!(cluster.spans(), [(3, 3, true), (63, 64, false)]);
    assert_matches!(cluster.restore(Target::Revision(30)), Err(Error::Gap { revision: 3, resumes: Some(63), .. }));
    assert_eq!(cluster.restore(Target::Newest).unwrap(), 64);
}

#[test]
fn a_follower_takes_over_from_a_silent_writer_which_then_stands_by() {
    let (mut cluster, mut first) = Cluster::archived();
    let mut second = cluster.archiver(CLUSTER_ID);
    cluster.put(1);
    assert_eq!(cluster.run(&mut second, 10), []);
    assert_eq!(cluster.run(&mut second, 10), [Notice::Writing]);
    first.is_leader = false;
    assert_eq!(cluster.run(&mut first, 1), [Notice::StandingBy]);
    let [first, second] = [first, second].map(|archiver| archiver.writer.status());
    assert_eq!((first.is_writing, second.is_writing), (false, true));
    assert_eq!((first.end, cluster.spans()), (second.end, vec![(3, 4, false)]));
}

#[test]
fn the_runs_of_two_writers_overlap_only_if_their_stores_differ() {
    for is_shared in [true, false] {
        let (mut cluster, first) = Cluster::archived();
        if !is_shared {
            cluster.store = Default::default();
        }
        let mut second = cluster.archiver(CLUSTER_ID);
        cluster.put(1);
        cluster.run(&mut second, 20);
        // The first one has not looked at its store since.
        let [one, other] = [&first, &second].map(|archiver| archiver.writer.status().run.unwrap());
        assert_eq!((one.overlaps(other), other.overlaps(one)), (!is_shared, !is_shared));
    }
}

#[test]
fn another_member_replaces_a_snapshot_whose_author_differs_or_was_removed() {
    for condition in [MemberCondition::Differs, MemberCondition::Removed, MemberCondition::Sound] {
        let is_doubted = condition != MemberCondition::Sound;
        let (mut cluster, mut author) = Cluster::archived();
        let mut successor = cluster.archiver(CLUSTER_ID);
        cluster.first_condition = condition;
        assert_eq!(cluster.run(&mut author, 2), [], "{condition:?}");
        let status = author.writer.status();
        assert_eq!(
            (status.is_restorable, status.error.is_some()),
            (!is_doubted, condition == MemberCondition::Differs)
        );
        cluster.put(1);
        cluster.run(&mut successor, 1);
        // A repair of the author doesn't fix its snapshot.
        cluster.first_condition = MemberCondition::Sound;
        successor.is_leader = true;
        cluster.run(&mut successor, 60);
        let status = successor.writer.status();
        assert_eq!((status.is_restorable, status.error), (true, None));
        assert_eq!(cluster.spans().len(), 1 + usize::from(is_doubted), "{condition:?}");
    }
}

#[test]
fn a_sound_follower_takes_over_from_an_author_that_differs_and_goes_on_writing() {
    let (mut cluster, mut author) = Cluster::archived();
    let mut follower = cluster.archiver(CLUSTER_ID);
    (cluster.first_condition, author.is_leader) = (MemberCondition::Differs, false);
    for _ in 0..10 {
        cluster.put(1);
        cluster.run(&mut author, 4);
        cluster.run(&mut follower, 1);
    }
    assert_eq!((author.writer.status().is_writing, follower.writer.status().is_writing), (false, true));
    assert_eq!((cluster.spans().len(), follower.writer.status().error), (2, None));
}

#[test]
fn a_member_that_differs_does_not_claim_an_archive_that_it_cannot_begin() {
    let mut cluster = Cluster::new();
    cluster.first_condition = MemberCondition::Differs;
    let mut leader = cluster.archiver(CLUSTER_ID);
    cluster.put(1);
    assert_eq!(cluster.run(&mut leader, 90), []);
}

#[test]
fn a_member_replaces_its_snapshot_from_before_a_repair_once() {
    for (repaired_at_secs, snapshots) in [(0, 1), (u64::from(u32::MAX), 2)] {
        let (mut cluster, mut leader) = Cluster::archived();
        leader.writer.note_repair(archive::Time(repaired_at_secs * 1_000_000));
        cluster.run(&mut leader, 10);
        assert_eq!(cluster.spans().len(), snapshots);
    }
}

#[test]
fn the_archive_of_another_cluster_is_refused() {
    let (mut cluster, _) = Cluster::archived();
    let mut stranger = cluster.archiver(CLUSTER_ID + 1);
    stranger.is_leader = true;
    cluster.put(1);
    let refusal = Error::OtherCluster { theirs: CLUSTER_ID, ours: CLUSTER_ID + 1 };
    assert_eq!(cluster.run(&mut stranger, 30), [Notice::Failing(refusal.to_string())]);
    assert_eq!(cluster.spans(), [(3, 3, false)]);
}

/// A cluster that is created again with the same URLs has the same id.
#[test]
fn the_archive_of_another_history_is_refused() {
    let (mut cluster, mut leader) = Cluster::archived();
    cluster.put(1);
    cluster.flush(&mut leader);
    let refusal = |why: &str| [Notice::Failing(Error::OtherHistory(why.to_owned()).to_string())];

    let mut again = Cluster::new();
    again.store = cluster.store.clone();
    let mut leader = again.archiver(CLUSTER_ID);
    again.put(2);
    assert_eq!(again.run(&mut leader, 9), [], "a new leader may be behind for a moment");
    assert_eq!(again.run(&mut leader, 3), refusal("it is at index 3 in term 1, the member at index 2 in term 1"));
    again.prefix = "other";
    again.put(1);
    assert_eq!(again.run(&mut leader, 1), refusal("they differ at index 3"));
    assert_eq!(cluster.spans(), [(3, 4, false)]);
}

#[test]
fn old_snapshots_expire() {
    let (mut cluster, mut leader) = Cluster::archived();
    for _ in 0..3 {
        cluster.put(1);
        cluster.run(&mut leader, 101);
    }
    assert_eq!(cluster.spans(), [(4, 5, false), (5, 6, false), (6, 6, false)]);
}

#[test]
fn a_clock_far_behind_the_archive_is_reported_once() {
    let (mut cluster, mut leader) = Cluster::archived();
    let limit = leader.writer.status().end.time().0 - CLOCK_LEAD_MAX.as_micros() as u64;
    let mut failures_at = |wall| {
        cluster.now.wall.0 = wall;
        cluster.run(&mut leader, 1).iter().filter(|notice| matches!(notice, Notice::Failing(_))).count()
    };
    assert_eq!([failures_at(limit), failures_at(limit - 1)], [0, 1]);
}

#[test]
fn objects_that_vanish_are_noticed_within_a_minute_and_a_snapshot_mends_that() {
    for lost in ["log/000000000002", "log/000000000003", "parts/", "snapshots/", ""] {
        let (mut cluster, mut leader) = Cluster::archived();
        for _ in 0..2 {
            cluster.put(1);
            cluster.run(&mut leader, 4);
        }
        cluster.store.delete_folder(lost);
        let notices = (0..50).map(|_| cluster.run(&mut leader, 1)).find(|notices| !notices.is_empty());
        assert_matches!(notices.as_deref(), Some([Notice::Lost(_), ..]), "{lost}: {notices:?}");
        let status = leader.writer.status();
        assert!(!status.is_restorable && status.error.is_some_and(|error| error.ends_with("is missing")), "{lost}");
        assert!(cluster.run(&mut leader, 2).contains(&Notice::Recovered), "{lost}");
        let status = leader.writer.status();
        assert_eq!((status.is_restorable, status.error, status.losses), (true, None, 1), "{lost}");
        assert_eq!(cluster.restore(Target::Newest).unwrap(), 5, "{lost}");
    }
}

#[test]
fn a_store_that_comes_back_after_another_was_written_gets_a_whole_chain() {
    let (mut cluster, mut leader) = Cluster::archived();
    let share = std::mem::take(&mut *cluster.store.objects.lock());
    cluster.put(1);
    cluster.run(&mut leader, 50);
    *cluster.store.objects.lock() = share;
    cluster.put(1);
    cluster.run(&mut leader, 50);
    assert!(leader.writer.status().is_restorable);
    assert_eq!(cluster.restore(Target::Newest).unwrap(), 5);
}

#[test]
fn a_member_that_stands_by_does_not_call_a_broken_chain_restorable() {
    let (mut cluster, _) = Cluster::archived();
    let mut second = cluster.archiver(CLUSTER_ID);
    cluster.put(1);
    cluster.run(&mut second, 1);
    assert!(second.writer.status().is_restorable);
    cluster.store.delete_folder("parts/");
    second.writer.request_proof();
    cluster.run(&mut second, 1);
    assert!(!second.writer.status().is_restorable);
}
