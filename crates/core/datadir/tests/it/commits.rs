//! Steady writes share the commits of the database, and the log's files show them as committed meanwhile.

use std::sync::Arc;
use std::time::Duration;

use datadir::boot::BootOptions;
use disk::MemDisk;

use crate::common::{Member, config, options, start};

const STEP: Duration = Duration::from_millis(200);

fn committed_index(member: &Member) -> u64 {
    member.booted.applier.state().committed_entry().index
}

/// The syncs of 100 writes in 20 s, and the most writes that the database lacked.
fn write_steadily(backend_batch_interval: Duration) -> (u64, u64) {
    let disk = MemDisk::new(1);
    let options = BootOptions { backend_batch_interval, ..options(Arc::new(disk.clone()), config()) };
    let mut member = Member::start(options).unwrap();
    member.wait(Duration::from_secs(10));
    let syncs = disk.counters().syncs;
    let mut lag_max = 0;
    for _ in 0..100 {
        member.put("key", "value", 0).unwrap();
        member.wait(STEP);
        lag_max = lag_max.max(member.booted.applier.applied_index() - committed_index(&member));
    }
    (disk.counters().syncs - syncs, lag_max)
}

#[test]
fn steady_writes_take_little_more_than_one_sync_each() {
    let (syncs, lag_max) = write_steadily(Duration::ZERO);
    assert!((100..=130).contains(&syncs) && lag_max <= 25, "{syncs} syncs, and a lag of {lag_max} writes");
    assert_eq!(write_steadily(Duration::from_millis(100)).1, 0, "the flag gives each write its commit");
}

/// A member whose database lacks its last write.
fn with_postponed_commit(disk: &MemDisk) -> Member {
    let mut member = start(disk);
    member.wait(Duration::from_secs(10));
    for value in ["first", "second"] {
        member.put("key", value, 0).unwrap();
        member.wait(STEP);
    }
    assert_eq!(committed_index(&member) + 1, member.booted.applier.applied_index());
    member
}

#[test]
fn the_log_and_its_mark_have_the_commit_index_before_the_database_has_the_write() {
    let disk = MemDisk::new(1);
    let member = with_postponed_commit(&disk);
    let applied = member.booted.applier.applied_index();
    let killed = disk.kill();
    let log = wal::read_all(&killed, member.booted.dir.wal(), &Default::default()).unwrap();
    assert_eq!(log.hard_state.commit, applied);
    assert_eq!(wal::CommitMark::read(&killed, &member.booted.dir, log.identity), Some(applied));
}

#[test]
fn a_snapshot_a_compaction_and_a_write_after_a_rest_do_not_wait() {
    let after_a_rest = |member: &mut Member| {
        member.wait(Duration::from_secs(5) - STEP);
        member.put("key", "third", 0).unwrap();
    };
    let causes: [fn(&mut Member); 3] =
        [|member| drop(member.snapshot()), |member| _ = member.compact(2, false), after_a_rest];
    for cause in causes {
        let mut member = with_postponed_commit(&MemDisk::new(1));
        cause(&mut member);
        member.wait(STEP);
        assert_eq!(committed_index(&member), member.booted.applier.applied_index());
    }
}
