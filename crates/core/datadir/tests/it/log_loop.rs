//! The turns of the log writer and of the driver, and reading entries back from the log.

use std::assert_matches;
use std::sync::Arc;

use datadir::boot::{BootOptions, BootedMember, boot};
use disk::{Disk, MemDisk};
use node::loops::{DriverOutput, End, LogLoop, LogMessage, OldLogMessage, flush_node};
use node::{Event, LogBatch, LogRead, Now, Persisted, Role, SnapshotRecord};
use proto::raftpb::{Entry, HardState, Message, MessageType};

use crate::common::{config, options};

const NOW: Now = Now { monotonic: std::time::Duration::from_secs(1), unix_millis: 1_700_000_000_000 };
const SEGMENT_BYTES: u64 = 64 << 10;

/// The log of a new member. It has the committed entry 1 of term 1.
struct Log {
    booted: BootedMember,
    disk: MemDisk,
    turns: LogLoop,
    seq: u64,
    last_index: u64,
}

impl Log {
    fn start(unsafe_no_fsync: bool) -> Log {
        let disk = MemDisk::new(1);
        let options = options(Arc::new(disk.clone()), config());
        let booted = boot(BootOptions { wal_segment_bytes: SEGMENT_BYTES, unsafe_no_fsync, ..options }, NOW).unwrap();
        Log { booted, disk, turns: LogLoop::default(), seq: 0, last_index: 1 }
    }

    fn append(&mut self, batch: LogBatch) {
        self.seq += 1;
        let mut messages = vec![LogMessage::Batch(LogBatch { seq: self.seq, ..batch })];
        self.turns.begin_turn(&mut self.booted.log_writer, &mut messages).unwrap();
    }

    /// The confirmation, and the number of syncs.
    fn end_turn(&mut self) -> (Option<Persisted>, u64) {
        let before = self.disk.counters().syncs;
        (self.turns.end_turn(&mut self.booted.log_writer).unwrap(), self.disk.counters().syncs - before)
    }

    /// An entry that is committed at once.
    fn append_entry(&mut self, bytes: usize) {
        self.last_index += 1;
        let entries =
            Arc::new(vec![Entry { term: 1, index: self.last_index, data: vec![7; bytes].into(), ..Entry::default() }]);
        self.append(LogBatch { entries, ..commit(self.last_index) });
    }

    fn idle_turn(&mut self) {
        self.turns.begin_turn(&mut self.booted.log_writer, &mut Vec::new()).unwrap();
        assert_eq!(self.end_turn(), (None, 0));
    }

    fn has_idle_work(&self) -> bool {
        self.turns.has_idle_work(&self.booted.log_writer)
    }

    fn mark(&self) -> Option<u64> {
        let identity =
            proto::etcdserverpb::Metadata { node_id: self.booted.member_id, cluster_id: self.booted.cluster_id };
        wal::CommitMark::read(&self.disk, &self.booted.dir, identity)
    }

    fn read(&mut self, peer: u64, first: u64, applied: u64, bytes: usize) -> Vec<u64> {
        match self.booted.log_reader.read(LogRead { peer, first, applied: (applied, 1), bytes }) {
            Event::LogRead { peer: to, entries } if to == peer => entries.iter().map(|entry| entry.index).collect(),
            other => panic!("{other:?}"),
        }
    }
}

fn commit(commit: u64) -> LogBatch {
    LogBatch { hard_state: Some(HardState { term: 1, vote: 0, commit }), ..LogBatch::default() }
}

#[test]
fn a_turn_syncs_once_and_only_if_a_batch_needs_it() {
    let mut log = Log::start(false);
    log.append_entry(10);
    let entries = Arc::new(vec![Entry { term: 1, index: 3, ..Entry::default() }]);
    log.append(LogBatch { entries, ..LogBatch::default() });
    log.append(LogBatch::default());
    assert!(log.booted.log_writer.unsynced_bytes() > 10);
    assert_eq!(log.end_turn(), (Some(Persisted { seq: 3, commit: 2 }), 1));
    assert_eq!(log.booted.log_writer.unsynced_bytes(), 0);
    log.append(commit(3));
    assert_eq!(log.end_turn(), (Some(Persisted { seq: 4, commit: 2 }), 0));
    for sync in [true, true, false] {
        log.append(LogBatch { sync, ..LogBatch::default() });
    }
    assert_eq!(log.end_turn(), (Some(Persisted { seq: 7, commit: 3 }), 1));
}

#[test]
fn without_fsync_a_turn_only_writes() {
    let mut log = Log::start(true);
    log.append_entry(1000);
    log.append(LogBatch { records_commit: true, ..LogBatch::default() });
    assert_eq!(log.end_turn(), (Some(Persisted { seq: 2, commit: 2 }), 0));
    assert_eq!(wal::read_all(&log.disk.kill(), log.booted.dir.wal(), &Default::default()).unwrap().entries.len(), 2);
}

#[test]
fn the_mark_follows_after_each_sector_of_the_log_on_request_and_at_the_end() {
    let mut log = Log::start(false);
    let marks = [(); 6].map(|()| {
        log.append_entry(150);
        log.end_turn();
        log.mark().unwrap_or(1)
    });
    assert_eq!(marks, [1, 1, 4, 4, 4, 7]);
    log.append_entry(1);
    log.append(LogBatch { records_commit: true, ..LogBatch::default() });
    log.append(LogBatch::default());
    log.end_turn();
    log.append_entry(1);
    log.end_turn();
    assert_eq!(log.mark(), Some(8));
    let identity = proto::etcdserverpb::Metadata { node_id: log.booted.member_id, cluster_id: log.booted.cluster_id };
    log.booted.log_writer.close().unwrap();
    assert_eq!(wal::CommitMark::read(&log.disk, &log.booted.dir, identity), Some(9));
}

#[test]
fn the_next_segment_is_allocated_in_an_idle_turn_before_the_current_one_is_full() {
    let mut log = Log::start(false);
    let used = log.disk.used();
    for (bytes, is_due) in [(4 << 10, false), (52 << 10, true), (1, true)] {
        log.append_entry(bytes);
        log.end_turn();
        assert_eq!(log.has_idle_work(), is_due);
    }
    assert!(log.disk.used() < used + SEGMENT_BYTES);
    log.idle_turn();
    assert!(!log.has_idle_work() && log.disk.used() >= used + SEGMENT_BYTES);
}

#[test]
fn a_full_disk_is_not_asked_for_the_next_segment_again() {
    let mut log = Log::start(false);
    log.append_entry(40 << 10);
    log.end_turn();
    log.disk.set_capacity(Some(log.disk.used()));
    log.idle_turn();
    assert!(!log.has_idle_work() && log.booted.log_writer.should_prepare_next());
}

#[test]
fn the_loop_ends_after_the_sync_of_the_turn_that_closes_it() {
    let mut log = Log::start(false);
    log.idle_turn();
    log.append_entry(40 << 10);
    log.turns.begin_turn(&mut log.booted.log_writer, &mut vec![LogMessage::Close]).unwrap();
    assert!(!log.turns.has_ended());
    assert_eq!(log.end_turn().0, Some(Persisted { seq: 1, commit: 2 }));
    assert!(log.turns.has_ended() && !log.has_idle_work());
}

#[test]
fn a_snapshot_record_removes_older_received_databases_and_outlasts_the_loss_of_their_directory() {
    let mut log = Log::start(false);
    let record = |log: &mut Log| {
        log.append_entry(1);
        let snapshot_record = Some(SnapshotRecord { index: log.last_index, term: 1, conf_state: Default::default() });
        log.append(LogBatch { snapshot_record, sync: true, ..LogBatch::default() });
        log.end_turn();
    };
    let snap = log.booted.dir.snap();
    let paths = [1, 9].map(|index| snap.join(format!("{index:016x}.snap.db")));
    paths.iter().for_each(|path| _ = log.disk.open(path, disk::Open::CreateNew { mode: 0o600 }).unwrap());
    record(&mut log);
    assert_eq!(paths.map(|path| log.disk.exists(&path).unwrap()), [false, true]);
    log.disk.rename(&snap, &snap.with_extension("moved")).unwrap();
    record(&mut log);
}

#[test]
#[should_panic(expected = "the vote of term 2 would change")]
fn a_vote_may_change_only_with_the_term() {
    let mut log = Log::start(false);
    for (term, vote) in [(1, 5), (2, 0), (2, 6), (2, 6), (2, 7)] {
        log.append(LogBatch { hard_state: Some(HardState { term, vote, commit: 1 }), ..LogBatch::default() });
    }
}

#[test]
fn a_read_has_its_first_entry_and_then_its_size_but_nothing_unapplied() {
    let mut log = Log::start(false);
    (0..20).for_each(|_| log.append_entry(1000));
    log.end_turn();
    let size = wal::record_len(&Entry { term: 1, index: 5, data: vec![7; 1000].into(), ..Entry::default() });
    assert_eq!(log.read(2, 4, 21, 1), [4, 5]);
    assert_eq!(log.read(2, 4, 21, 2 * size), [4, 5, 6]);
    assert_eq!(log.read(2, 6, 21, 2 * size + 1), [6, 7, 8, 9]);
    assert_eq!(log.read(3, 9, 11, usize::MAX), [9, 10, 11]);
    assert_eq!(log.read(3, 11, 11, usize::MAX), [11]);
    assert_eq!(log.read(3, 50, 60, usize::MAX), [0; 0]);
}

#[test]
fn a_read_continues_where_the_last_one_for_its_peer_has_ended_until_that_is_cleared() {
    let mut log = Log::start(false);
    (0..20).for_each(|_| log.append_entry(1000));
    log.end_turn();
    log.read(2, 10, 21, 1);
    let bytes_read = |log: &mut Log, first| {
        let before = log.disk.counters().bytes_read;
        assert_eq!(log.read(2, first, 21, 1), [first, first + 1]);
        log.disk.counters().bytes_read - before
    };
    let continued = bytes_read(&mut log, 11);
    log.booted.log_reader.clear();
    assert!(continued < bytes_read(&mut log, 12));
}

#[test]
fn a_turn_of_the_driver_sorts_all_actions_by_their_receivers() {
    let mut booted = Log::start(false).booted;
    let mut output = DriverOutput::default();
    let later = Now { monotonic: NOW.monotonic + config().heartbeat, ..NOW };
    for from in [8, 9] {
        let heartbeat = Message {
            msg_type: MessageType::MsgHeartbeat as i32,
            from,
            to: booted.member_id,
            term: from,
            ..Message::default()
        };
        booted.node.handle(Event::Step(Box::new(heartbeat)), later);
        flush_node(&mut booted.node, later, &mut output);
    }
    let answered = output.messages.iter().filter(|message| message.msg_type() == MessageType::MsgHeartbeatResp);
    assert_eq!(Vec::from_iter(answered.map(|message| message.to)), [8, 9]);
    let roles = output.roles.iter().map(|change| (change.role, change.term, change.leader));
    assert_eq!(Vec::from_iter(roles), [(Role::Follower, 8, 8), (Role::Follower, 9, 9)]);
    assert!(matches!(output.old_log[..], [OldLogMessage::Purge { needed: None }]) && output.end.is_none());
    booted.node.handle(Event::RemovedFromCluster, later);
    flush_node(&mut booted.node, later, &mut output);
    assert!(matches!(output.log[..], [LogMessage::Batch(_), LogMessage::Batch(_), LogMessage::Close]));
    assert_matches!(output.end, Some(End::Stopped { removed: true }));
}
