//! Deliberately injected bugs. The checkers must find each of them.

use sim::{EntryKind, InjectedBug, Options, try_run};

/// Runs seeds until a check fails. Returns its message.
fn find_failure(injected_bug: InjectedBug, members: usize, tune: impl Fn(&mut Options)) -> String {
    const SEEDS: u64 = 60;
    // each seed that finds the bug panics, so suppress the output
    std::panic::set_hook(Box::new(|_| {}));
    for seed in 1..=SEEDS {
        let mut options = Options { members, injected_bug: Some(injected_bug), ..Options::of_seed(seed) };
        tune(&mut options);
        if let Err(failure) = try_run(options) {
            return format!("seed {seed}: {failure}");
        }
    }
    panic!("no checker found {injected_bug:?} in {SEEDS} seeds");
}

#[test]
fn a_response_before_the_sync_loses_writes() {
    let failure = find_failure(InjectedBug::ReplyBeforeSync, 1, |_| {});
    println!("{failure}");
}

#[test]
fn a_stale_consistent_index_applies_entries_twice() {
    let failure = find_failure(InjectedBug::StaleConsistentIndex, 3, |_| {});
    println!("{failure}");
}

#[test]
fn a_vote_that_is_not_persisted_elects_two_leaders() {
    let failure = find_failure(InjectedBug::VoteNotPersisted, 3, |options| {
        // two candidates must compete in one term, and a voter must be restarted before the second request arrives
        options.pre_vote = false;
        options.delay_max = std::time::Duration::from_millis(150);
        options.fault_gap_max = std::time::Duration::from_millis(600);
        options.crash_on_vote_permille = 1000;
    });
    println!("{failure}");
}

#[test]
fn a_read_without_a_read_index_is_stale() {
    let failure = find_failure(InjectedBug::ReadWithoutReadIndex, 3, |_| {});
    println!("{failure}");
    assert!(failure.contains("stale"), "{failure}");
}

#[test]
fn a_watcher_that_starts_too_late_misses_events() {
    let failure = find_failure(InjectedBug::WatchSkipsRevision, 3, |_| {});
    println!("{failure}");
    assert!(failure.contains("watch"), "{failure}");
}

#[test]
fn an_ignored_keep_alive_ends_its_lease_early() {
    let failure = find_failure(InjectedBug::KeepAliveIgnored, 3, |_| {});
    println!("{failure}");
    assert!(failure.contains("was promised to live until"), "{failure}");
}

#[test]
fn the_page_cache_after_a_failed_sync_is_not_durable() {
    let failure = find_failure(InjectedBug::TrustsPageCache, 1, |options| {
        options.disk_faults = true;
        options.fault_gap_max = std::time::Duration::from_millis(500);
    });
    println!("{failure}");
}

#[test]
fn an_unreadable_database_is_not_empty() {
    let failure = find_failure(InjectedBug::ReadErrorTreatedAsEmpty, 3, |options| {
        options.disk_faults = true;
        options.cache_bytes = 4 << 10;
        options.fault_gap_max = std::time::Duration::from_millis(500);
    });
    println!("{failure}");
    assert!(failure.contains("range"), "{failure}");
}

#[test]
fn ignoring_a_full_disk_loses_writes() {
    let failure = find_failure(InjectedBug::FullDiskIgnored, 1, |options| {
        options.disk_faults = true;
        options.fault_gap_max = std::time::Duration::from_millis(500);
    });
    println!("{failure}");
}

#[test]
fn skipped_entries_make_states_differ() {
    let kinds = [EntryKind::Alarm, EntryKind::Downgrade, EntryKind::SyncV2, EntryKind::LeaseCheckpoint];
    for kind in kinds {
        let failure = find_failure(InjectedBug::SkipsEntries(kind), 3, |options| {
            options.quota_bytes_max = Some(120 << 10);
            options.operator_gap_max = Some(std::time::Duration::from_millis(300));
            options.downgrades = true;
            options.v2_keys = true;
            options.persist_checkpoints = true;
            options.lease_checkpoints = Some(std::time::Duration::from_secs(1));
            if kind == EntryKind::SyncV2 {
                options.compat = state::Version::V3_5;
                options.upgrades = false;
            }
        });
        println!("{kind:?}: {failure}");
        // without the alarm, the member accepts writes that others refuse, which can also show up as a higher
        // revision
        let shown = kind == EntryKind::Alarm && failure.contains("is ahead of what is committed");
        assert!(shown || failure.contains("states differ"), "{kind:?}: {failure}");
    }
}

#[test]
fn a_paused_leader_revokes_leases_without_its_quorum() {
    let failure = find_failure(InjectedBug::RevokesAfterPause, 3, |options| {
        // the member must still exist after the pause
        options.fault_gap_max = std::time::Duration::from_secs(3);
    });
    println!("{failure}");
    assert!(failure.contains("lost its quorum"), "{failure}");
}
