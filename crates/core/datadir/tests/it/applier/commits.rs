//! When commits and snapshot files are made, and how the applier stops.

use disk::Disk;
use node::SnapshotTo;
use proto::etcdserverpb::LeaseGrantRequest;
use proto::raftpb::Message;
use state::ApplyResponse;
use std::assert_matches;

use super::*;

#[test]
fn a_commit_waits_for_the_log_and_asks_it_once_for_each_answer() {
    let mut driven = Driven::start(|_| {});
    driven.is_durable = false;
    driven.apply(put("a", 1));
    driven.wait(300);
    driven.apply(put("b", 1));
    driven.wait(300);
    driven.send(ApplierMessage::Durable { commit: driven.index - 2 });
    let asked =
        driven.times_of(|event| matches!(event, Event::DurableCommitNeeded { index } if *index == driven.index - 1));
    assert_eq!((asked, driven.commits.len()), (vec![100, 600], 0));
    driven.send(ApplierMessage::Durable { commit: driven.index - 1 });
    assert_eq!((driven.committed_index(), &driven.commits[..]), (driven.index - 1, &[600][..]));
}

#[test]
fn only_small_changes_of_keys_and_leases_wait_for_a_steady_commit() {
    let grant = InternalRaftRequest { lease_grant: Some(LeaseGrantRequest { id: 7, ttl: 60 }), ..Default::default() };
    for (second, commit, records) in [
        (put("b", 10 << 10), 5500, &[1100][..]),
        (grant, 5500, &[1100]),
        (put("b", 2 << 20), 1100, &[]),
        (compaction(2, false), 1100, &[]),
    ] {
        let mut driven = Driven::start(|_| {});
        driven.apply(put("a", 1));
        driven.wait(1000);
        driven.apply(second);
        driven.wait(9000);
        assert_eq!(driven.commits, [100, commit]);
        assert_eq!(driven.times_of(|event| matches!(event, Event::CommitPostponed)), records);
    }
}

#[test]
fn the_batch_limit_causes_a_commit_at_once() {
    let mut driven = Driven::start(|options| options.backend_batch_limit = 3);
    let commits = [(); 6].map(|()| {
        driven.apply(put("a", 1));
        driven.commits.len()
    });
    assert_eq!(commits, [0, 0, 1, 1, 1, 2]);
}

#[test]
fn entries_wait_while_too_much_is_unwritten() {
    let mut driven = Driven::start(|options| options.node.log_bytes_max = 4 << 20);
    driven.call(|applier| _ = applier.hold_snapshot_files(true));
    driven.runs_jobs = false;
    let tickets = [put("a", 5 << 20), put("b", 1)].map(|request| driven.apply(request));
    assert_eq!((tickets.map(|ticket| driven.reply(ticket).is_some()), driven.jobs.len()), ([true, false], 1));
    driven.run_job();
    assert!(driven.reply(tickets[1]).is_some());
}

#[test]
fn a_snapshot_file_follows_more_entries_than_the_count() {
    let mut driven = Driven::start(|options| options.node.snapshot_count = 10);
    while driven.index < 35 {
        driven.apply(put("a", 1));
    }
    assert_eq!(driven.snapshot_files(), [11, 22, 33]);
}

#[test]
fn a_snapshot_file_follows_more_bytes_than_the_log_may_have() {
    let mut driven = Driven::start(|options| options.node.log_bytes_max = 3000);
    driven.call(|applier| applier.renew_files(true));
    let first = driven.index;
    let data = put("a", 991).encode_to_vec();
    assert_eq!(data.len(), 1000);
    (0..9).for_each(|_| driven.apply_data(EntryType::EntryNormal, data.clone()));
    assert_eq!(driven.snapshot_files(), [first, first + 4, first + 8]);
}

#[test]
fn renewed_files_need_no_change_but_a_snapshot_file_needs_a_new_entry() {
    let mut driven = Driven::start(|_| {});
    for (with_snapshot_file, commits, files) in [(false, 1, 0), (true, 2, 1), (true, 3, 1)] {
        driven.call(move |applier| applier.renew_files(with_snapshot_file));
        assert_eq!((driven.commits.len(), driven.snapshot_files().len()), (commits, files));
    }
    driven.apply(put("a", 1));
    assert_eq!(driven.snapshot_files(), [driven.index - 1, driven.index]);
}

#[test]
fn held_snapshot_files_come_when_they_are_released() {
    let mut driven = Driven::start(|options| options.node.snapshot_count = 10);
    assert_eq!(driven.booted.applier.hold_snapshot_files(true), driven.index);
    (0..20).for_each(|_| _ = driven.apply(put("a", 1)));
    driven.wait(200);
    assert_eq!(driven.snapshot_files(), [0; 0]);
    driven.call(|applier| _ = applier.hold_snapshot_files(false));
    assert_eq!((driven.snapshot_files(), driven.commits.len()), (vec![driven.index], 1), "the file has all changes");
}

#[test]
fn a_snapshot_file_whose_directory_is_gone_is_repeated_after_the_next_entry() {
    let mut driven = Driven::start(|_| {});
    let snap = driven.booted.dir.snap();
    let moved = snap.with_extension("moved");
    driven.disk.rename(&snap, &moved).unwrap();
    driven.call(|applier| applier.renew_files(true));
    driven.disk.rename(&moved, &snap).unwrap();
    driven.wait(5000);
    assert_eq!(driven.snapshot_files(), [0; 0]);
    driven.apply(put("a", 1));
    assert_eq!(driven.snapshot_files(), [driven.index]);
}

#[test]
fn any_other_failure_to_write_a_snapshot_file_stops_the_member() {
    let mut driven = Driven::start(|_| {});
    driven.booted.applier.hold_snapshot_files(true);
    driven.call(|applier| applier.renew_files(true));
    driven.runs_jobs = false;
    driven.call(|applier| _ = applier.hold_snapshot_files(false));
    driven.disk.set_read_only(true);
    let error = driven.jobs.pop_front().unwrap().run(&mut |_| {}).err().unwrap();
    assert!(error.to_string().starts_with("failed to save a snapshot"), "{error}");
}

#[test]
fn snapshots_for_other_members_have_the_applied_index_and_the_v2_tree() {
    let mut driven = Driven::start(|_| {});
    driven.apply(put("a", 1));
    driven.send(ApplierMessage::Snapshot(7));
    driven.send(ApplierMessage::Donate(8));
    driven.send(ApplierMessage::SendSnapshot(Box::new(Message { to: 9, ..Message::default() })));
    let receivers = Vec::from_iter(driven.snapshots.iter().map(|snapshot| &snapshot.to));
    let [SnapshotTo::Client(7), SnapshotTo::Repair(8, donated), SnapshotTo::Peer(message)] = receivers[..] else {
        panic!("{receivers:?}");
    };
    assert_eq!((message.to, message.snapshot.as_ref()), (9, Some(donated)));
    assert_eq!(donated.metadata.as_ref().unwrap().index, driven.index);
    assert_eq!(donated.data, driven.booted.applier.state().snapshot_json());
}

#[test]
fn a_physical_compaction_is_answered_after_its_sweep_and_a_commit() {
    let mut driven = Driven::start(|_| {});
    (0..300).for_each(|_| _ = driven.apply(put("a", 1)));
    driven.wait(200);
    driven.runs_jobs = false;
    let tickets = [false, true].map(|physical| driven.apply(compaction(300 + i64::from(physical), physical)));
    driven.wait(50);
    assert_eq!(tickets.map(|ticket| driven.reply(ticket).is_some()), [true, false]);
    assert_eq!(driven.last_applied().compact_revision, 301);
    while driven.run_job() {
        driven.wait(10);
    }
    assert_matches!(driven.reply(tickets[1]), Some(Ok(ApplyResponse::Compaction { .. })));
}

#[test]
fn a_stop_ends_after_the_last_commit_and_begins_no_other_work() {
    let mut driven = Driven::start(|_| {});
    driven.runs_jobs = false;
    driven.apply(put("a", 1));
    driven.send(ApplierMessage::Defragment(7));
    driven.apply(put("b", 1));
    assert!(!driven.steps.has_ended());
    driven.send(ApplierMessage::Stop);
    driven.call(|_| panic!("a call during the stop"));
    driven.send(ApplierMessage::Donate(8));
    assert_eq!(driven.steps.next_wakeup(&driven.booted.applier), Duration::MAX);
    for _ in 0..2 {
        assert!(!driven.steps.has_ended() && driven.run_job());
    }
    assert!(driven.steps.has_ended() && driven.jobs.is_empty());
    assert_eq!((driven.committed_index(), driven.reply(7), driven.snapshots.len()), (driven.index, None, 0));
}

#[test]
fn an_idle_applier_has_not_ended_and_writes_nothing() {
    let mut driven = Driven::start(|_| {});
    let writes = driven.disk.counters().writes;
    driven.send(ApplierMessage::Batch(ApplyBatch::default()));
    driven.wait(20_000);
    assert_eq!((driven.steps.has_ended(), driven.disk.counters().writes, driven.events.len()), (false, writes, 0));
}
