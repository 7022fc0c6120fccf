//! Deliberately injected bugs. The checkers must find each of them.

use sim::{EntryKind, InjectedBug, Options, try_run};

/// Runs seeds until one fails, which must be with the message of one of the `checks`. Any other panic is a bug of its own.
///
/// `first_seed` is one that finds the bug, to save time. If a change shifts the runs, later ones are tried.
fn assert_found(bug: InjectedBug, checks: &[&str], first_seed: u64, members: usize, tune: impl Fn(&mut Options)) {
    const SEEDS: u64 = 60;
    for seed in first_seed..first_seed + SEEDS {
        let mut options = Options { members, injected_bug: Some(bug), ..Options::of_seed(seed) };
        tune(&mut options);
        if let Err(failure) = try_run(options) {
            println!("seed {seed} fails");
            assert!(checks.iter().any(|check| failure.contains(check)), "{bug:?} has failed otherwise: {failure}");
            return;
        }
    }
    panic!("no checker found {bug:?} in {SEEDS} seeds");
}

#[test]
fn a_response_before_the_sync_loses_writes() {
    assert_found(InjectedBug::ReplyBeforeSync, &["committed entry"], 2, 1, |_| {});
}

#[test]
fn a_stale_consistent_index_applies_entries_twice() {
    assert_found(InjectedBug::StaleConsistentIndex, &["states differ"], 12, 3, |_| {});
}

#[test]
fn a_vote_that_is_not_persisted_elects_two_leaders() {
    assert_found(InjectedBug::VoteNotPersisted, &["two leaders in term"], 2, 3, |options| {
        // two candidates must compete in one term, and a voter must be restarted before the second request arrives
        options.pre_vote = false;
        options.delay_max = std::time::Duration::from_millis(150);
        options.fault_gap_max = std::time::Duration::from_millis(600);
        options.crash_on_vote_permille = 1000;
    });
}

#[test]
fn a_read_without_a_read_index_is_stale() {
    assert_found(InjectedBug::ReadWithoutReadIndex, &["stale: answered at revision"], 1, 3, |_| {});
}

#[test]
fn a_write_that_is_repeated_after_a_timeout_is_applied_twice() {
    assert_found(InjectedBug::RepeatsAfterTimeout, &["a write is applied twice"], 1, 3, |_| {});
}

#[test]
fn a_watcher_that_starts_too_late_misses_events() {
    assert_found(InjectedBug::WatchSkipsRevision, &["watch from revision"], 1, 3, |_| {});
}

#[test]
fn an_ignored_keep_alive_ends_its_lease_early() {
    assert_found(InjectedBug::KeepAliveIgnored, &["was promised to live until"], 1, 3, |_| {});
}

#[test]
fn the_page_cache_after_a_failed_sync_is_not_durable() {
    assert_found(
        InjectedBug::TrustsPageCache,
        &[
            "does not start again: database",
            "does not start again: wal",
            "does not start again: failed to recover v3 backend",
            "it differs from its checksum",
            "ahead of what is committed",
        ],
        134,
        1,
        |options| {
            options.disk_faults = true;
            options.fault_gap_max = std::time::Duration::from_millis(500);
        },
    );
}

#[test]
fn an_unreadable_database_is_not_empty() {
    assert_found(InjectedBug::ReadErrorTreatedAsEmpty, &["failed: range b"], 29, 3, |options| {
        options.disk_faults = true;
        options.cache_bytes = 4 << 10;
        options.fault_gap_max = std::time::Duration::from_millis(500);
    });
}

#[test]
fn ignoring_a_full_disk_loses_writes() {
    assert_found(InjectedBug::FullDiskIgnored, &["committed entry", "the log is truncated"], 9, 1, |options| {
        options.disk_faults = true;
        options.fault_gap_max = std::time::Duration::from_millis(500);
    });
}

#[test]
fn skipped_entries_make_states_differ() {
    let kinds = [EntryKind::Alarm, EntryKind::Downgrade, EntryKind::SyncV2, EntryKind::LeaseCheckpoint];
    for kind in kinds {
        // without the alarm, the member accepts writes that others refuse, which can also show up as a higher
        // revision, as an acknowledged write that the others lack, or in a range
        let checks: &[&str] = match kind {
            EntryKind::Alarm => &["states differ", "is ahead of what is committed", "lost write", "left: actual"],
            _ => &["states differ"],
        };
        assert_found(InjectedBug::SkipsEntries(kind), checks, 2, 3, |options| {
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
    }
}

#[test]
fn a_paused_leader_revokes_leases_without_its_quorum() {
    assert_found(InjectedBug::RevokesAfterPause, &["lost its quorum"], 3, 3, |options| {
        // the member must still exist after the pause
        options.fault_gap_max = std::time::Duration::from_secs(3);
    });
}

#[test]
fn without_the_gate_a_snapshot_destroys_right_data() {
    assert_found(InjectedBug::SnapshotGateOff, &["verified right data without a copy"], 3, 3, |options| {
        *options = Options { differing_hosts: 2, damaged_hosts: 0, ..options.clone().with_differences() };
    });
}

#[test]
fn a_verdict_that_is_not_stored_ends_with_its_process() {
    let checks = ["was overruled, and takes a request", "has no lasting copy"];
    assert_found(InjectedBug::VerdictNotStored, &checks, 3, 3, |options| *options = options.clone().with_differences());
}
