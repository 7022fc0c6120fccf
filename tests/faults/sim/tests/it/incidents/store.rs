//! Compactions that damaged the history, and reads of outdated states.

use std::time::Duration;

use sim::{CallResult, Change, Scenario, WatchFilter};

/// etcd determined its revision from the newest record in the file. If the newest records were tombstones and the
/// member crashed after a compaction had removed them, it restarted with a lower revision and assigned numbers twice.
/// Here the power fails after every disk operation from the compaction on.
#[test]
fn the_revision_goes_back_after_a_crash_in_compaction() {
    let mut crashes = 0;
    for (operations, seed) in (0..18).flat_map(|operations| [1, 2, 3].map(|seed| (operations, seed))) {
        let mut scenario = Scenario::new(1, |options| options.seed = seed);
        for n in 0..40 {
            scenario.put(0, &format!("key-{:02}", n % 12), "v", 0);
        }
        let newest = (0..12).map(|n| scenario.delete(0, &format!("key-{n:02}"))).max().expect("deletions");
        // the deletions are committed first, so that the crash can only interrupt the sweep
        scenario.pass(Duration::from_millis(300));
        let starts = scenario.starts(0);
        scenario.cut_power_after(0, operations);
        scenario.compact_without_waiting(0, newest);
        scenario.pass(Duration::from_secs(2));
        scenario.until("the member runs", |scenario| scenario.running(0));
        crashes += u32::from(scenario.starts(0) > starts);
        scenario.until("the member has its revision", |scenario| {
            scenario.running(0) && scenario.view(0).revision() >= newest
        });
        scenario.cut_power_after(0, u64::MAX / 2);
        scenario.until("the member leads", |scenario| scenario.is_leader(0));
        let next = scenario.put(0, "key-00", "next", 0);
        assert_eq!(next, newest + 1, "with the power cut after {operations} changes");
        scenario.check_final_state();
    }
    assert!(crashes >= 30, "the power failed only {crashes} times");
}

/// After a compaction at the revision of a deletion, watchers that started at this revision did not receive the event,
/// or received it twice, depending on the progress of the sweep. Here watchers start before and after the sweep, after
/// restarts, and on a member that was restored from a snapshot.
#[test]
fn a_delete_event_at_a_compaction_revision_is_missing_or_doubled() {
    let mut scenario = Scenario::new(3, |options| options.snapshot_count = 20);
    let leader = scenario.leader();
    for _ in 0..40 {
        scenario.put(leader, "key-00", "v", 0);
        scenario.put(leader, "key-01", "v", 0);
    }
    let deleted = scenario.delete(leader, "key-00");
    scenario.put(leader, "key-01", "w", 0);
    scenario.compact(leader, deleted);
    let check = |scenario: &mut Scenario| {
        let members: Vec<usize> = (0..scenario.host_count()).filter(|member| scenario.running(*member)).collect();
        for member in members {
            let watcher = scenario.watcher(WatchFilter::everything(), deleted);
            scenario.attach(watcher, member);
            assert_eq!(scenario.drain_all(watcher), 2, "expected the deletion and the following put");
        }
    };
    check(&mut scenario);
    scenario.pass(Duration::from_secs(3));
    check(&mut scenario);
    for member in 0..3 {
        scenario.crash(member, true, Duration::from_millis(100));
        scenario.until("the member is back", |scenario| scenario.running(member));
    }
    let leader = scenario.leader();
    scenario.change(leader, &Change::Add { peer_url: "http://m9:2380".into(), as_learner: true });
    scenario.until("a new member has a snapshot", |scenario| {
        scenario.snapshots_installed() > 0 && scenario.running(3) && scenario.view(3).revision() == scenario.revision()
    });
    check(&mut scenario);
    scenario.check_final_state();
}

/// A leader that was paused for longer than an election continued to serve linearizable reads with its old lease, from
/// an outdated state.
#[test]
fn a_read_after_a_pause_is_stale() {
    for after_pause in [0, 5, 50, 300] {
        let mut scenario = Scenario::new(3, |_| {});
        let old = scenario.leader();
        scenario.put(old, "key-00", "old", 0);
        let asked_before = scenario.request_read(old);
        scenario.pause(old, Duration::from_secs(6));
        scenario.until("the others have a leader", |scenario| {
            (0..3).any(|member| member != old && scenario.is_leader(member))
        });
        let new = (0..3).find(|member| *member != old && scenario.is_leader(*member)).expect("there is a leader");
        let revision = scenario.put(new, "key-00", "new", 0);
        scenario.until("the pause is over", |scenario| !scenario.is_paused(old));
        scenario.pass(Duration::from_millis(after_pause));
        let believed = scenario.is_leader(old);
        assert!(believed || after_pause > 0, "the old leader does not know about the new one yet");
        let asked_after = scenario.request_read(old);
        for (call, sees) in [(asked_before, 2), (asked_after, revision)] {
            if scenario.wait(call) == CallResult::ReadReady {
                let answer = scenario.read_now(old);
                let header = answer.header.expect("a response has a header");
                assert!(header.revision >= sees, "a read at {} after a write at {sees}", header.revision);
            }
        }
        assert_eq!(scenario.read(new).kvs[0].value, "new");
        scenario.check_final_state();
    }
}
