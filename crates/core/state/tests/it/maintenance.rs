//! Commits, sweeps and defragmentation: what the state reports about them, and what readers see meanwhile.

use mvcc::{ShrinkProgress, SweepProgress, SweepStage};
use state::{ResponseMode, State, StateOptions, Version};

use crate::common::Machine;

#[test]
fn the_file_is_a_snapshot_only_while_it_has_all_entries() {
    let mut machine = Machine::with_options(|usual| StateOptions { unwritten_bytes_max: 5000, ..usual });
    let report = |state: &State| (state.pending().entries, state.committed_entry().index, state.snapshot().is_some());
    machine.run_all("put a=1; put b=2");
    assert_eq!((report(&machine.state), machine.state.pending().full), ((2, 0, false), false));
    machine.run_all(&format!("put c={}", "v".repeat(5000)));
    assert!(machine.state.pending().full);
    machine.commit();
    assert_eq!((report(&machine.state), machine.state.pending().full), ((0, 3, true), false));
}

#[test]
fn a_sweep_removes_the_old_records_and_then_their_index_entries() {
    let mut machine = Machine::after(Version::V3_7, "put a=1; put a=2; put a=3; put b=1; put b=2; compact 6");
    machine.commit();
    let mut stages = vec![machine.state.next_sweep_stage()];
    assert_eq!(machine.state.swept_records(), 0);
    while machine.state.sweep_within(1, usize::MAX).unwrap() == SweepProgress::More {
        stages.push(machine.state.next_sweep_stage());
    }
    stages.dedup();
    assert_eq!(stages, [SweepStage::Records, SweepStage::Index { revision: 6 }]);
    assert_eq!(machine.state.swept_records(), 3);
}

#[test]
fn readers_go_on_with_the_smaller_file() {
    let mut machine = Machine::after(Version::V3_7, &format!("put a={}", "v".repeat(100_000)));
    machine.commit();
    machine.run_all("put a=small; compact 3");
    machine.digest();
    machine.commit();
    let before = machine.view().size();
    let is_done = |_| {
        let shrunk = machine.state.shrink_step(100).unwrap().run(None).unwrap();
        machine.state.shrunk(shrunk) == ShrinkProgress::Done
    };
    assert!((0..100).any(is_done));
    assert!(machine.view().size() < before - 50_000, "{} bytes after {before}", machine.view().size());
    assert_eq!(machine.view().get_kv(b"a", 0).unwrap().unwrap().value, "small");
}

#[test]
fn a_start_from_the_key_index_knows_the_keys_of_each_lease() {
    let with_index = |usual| StateOptions {
        checksums_path: Some("/m/checksums".into()),
        index_path: Some("/m/key-index".into()),
        index_changes_min: 1,
        ..usual
    };
    let mut machine = Machine::with_options(with_index);
    for commands in ["grant 7 ttl=60; put a=1 lease=7; put b=1", "put c=1 lease=7"] {
        machine.run_all(commands);
        machine.commit();
    }
    let state = State::open(with_index(machine.copy())).unwrap();
    assert!(state.store().has_loaded_index());
    assert_eq!(Vec::from_iter(state.reader().view().leases().get(7).unwrap().keys.clone()), ["a", "c"]);
}

#[test]
fn a_view_reports_the_tables_and_the_header_of_its_moment() {
    let mut machine = Machine::new(Version::V3_7, ResponseMode::Full);
    let before = machine.view();
    machine.run_all("grant 1 ttl=5; grant 2 ttl=5; put a=1; alarm raise NOSPACE; v2 PUT /1/a\nv");
    let after = machine.view();
    for (view, leases, header) in [(&before, 0, (1, 0)), (&after, 2, (2, 2))] {
        assert_eq!((view.leases().len(), view.alarms().all().len()), (leases, leases / 2));
        assert_eq!((view.leases().is_empty(), view.alarms().is_empty()), (leases == 0, leases == 0));
        assert_eq!(view.v2().value("/1/a").is_some(), leases > 0);
        assert_eq!((view.header().revision, view.header().raft_term), header);
        let range = view.range_response(&crate::common::script::request("range a").range.unwrap()).unwrap().unwrap();
        assert_eq!((range.header, range.count), (Some(view.header()), header.0 - 1));
    }
}

#[test]
fn the_header_of_each_response_has_the_term_of_its_entry() {
    use state::ApplyResponse::{Alarm, DeleteRange, LeaseGrant, Put, Range, Txn};
    let mut machine = Machine::after(Version::V3_7, "put a=1");
    for command in ["put a=2", "range a", "delete a", "txn", "grant 1 ttl=5", "alarm get NONE"] {
        let applied = machine.run(command);
        let header = match applied.outcome.unwrap().unwrap() {
            Put(response) => response.header,
            Range(response) => response.header,
            DeleteRange(response) => response.header,
            Txn(response) => response.header,
            LeaseGrant(response) => response.header,
            Alarm(response) => response.header,
            other => panic!("{other:?}"),
        };
        assert_eq!(header.map(|header| (header.revision, header.raft_term)), Some((applied.revision, 2)), "{command}");
    }
}

#[test]
fn the_state_asks_for_syncs_only_while_a_v2_key_has_a_ttl() {
    let mut machine = Machine::after(Version::V3_7, "v2 PUT /1/lasting");
    assert!(!machine.state.has_v2_ttl_keys());
    let ttl = state::v2::Ttl { expires: Some(i64::MAX), refresh: false };
    machine.state.v2_tree().set("/1/a", false, "v", ttl).unwrap();
    assert!(machine.state.has_v2_ttl_keys());
}

#[test]
fn the_machine_for_other_crates_applies_one_entry_for_each_put() {
    let mut machine = state::testing::Machine::empty();
    for (index, key) in (1..).zip(["a", "b"]) {
        assert_eq!(machine.put(key).events.len(), 1);
        assert_eq!(machine.state.applied(), mvcc::EntryId { term: 1, index });
        assert!(machine.state.reader().view().key_meta(key.as_bytes()).is_some());
    }
}
