//! What an archive restores to, and what its check reports.

use archive::{Error, Target, Time};
use std::assert_matches;

use crate::common::{Cluster, workspace};

#[test]
fn each_revision_from_the_snapshot_to_the_newest_is_restored() {
    let (mut cluster, mut leader) = Cluster::archived();
    for _ in 0..2 {
        cluster.put(2);
        cluster.run(&mut leader, 4);
    }
    assert_eq!(cluster.spans(), [(3, 7, false)]);
    for revision in 3..=7 {
        assert_eq!(cluster.restore(Target::Revision(revision)).unwrap(), revision);
    }
    assert_matches!(cluster.restore(Target::Revision(2)), Err(Error::TooEarly { revision: 3, .. }));
    assert_matches!(cluster.restore(Target::Revision(8)), Err(Error::TooLate { wanted: 8, newest: 7 }));
}

#[test]
fn a_moment_has_the_changes_that_were_applied_by_then() {
    let (mut cluster, mut leader) = Cluster::archived();
    let applied = cluster.now.wall;
    cluster.put(1);
    cluster.run(&mut leader, 1);
    cluster.put(1);
    cluster.run(&mut leader, 4);
    assert_eq!(cluster.restore(Target::Time(Time(applied.0 - 1))).unwrap(), 3);
    assert_eq!(cluster.restore(Target::Time(applied)).unwrap(), 4);
    assert_eq!(applied.unix_millis(), 1_800_000_001_000);
}

#[test]
fn the_check_reports_a_lost_part_unless_its_snapshot_has_expired() {
    let (cluster, _) = Cluster::archived();
    let archive = cluster.open();
    let damaged = || {
        let results = archive.verify(&workspace(), &mut |_| {}).unwrap();
        results.iter().map(|result| result.problem.as_ref().map(Error::is_damage)).collect::<Vec<_>>()
    };
    assert_eq!(damaged(), [None]);
    cluster.store.delete_folder("parts");
    assert_eq!(damaged(), [Some(true)]);
    cluster.store.delete_folder("snapshots");
    assert_eq!(damaged(), []);
}
