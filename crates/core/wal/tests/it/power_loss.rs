//! Power failures at every write, sync and directory operation. Synced records must be present afterwards; of the
//! others, a prefix of complete records may be present.

use std::assert_matches;
use std::path::Path;

use crate::common::*;
use disk::{Disk, MemDisk};
use proto::raftpb::{self, Entry, HardState};
use proto::walpb;
use testkit::Rng;
use testkit::events::{Events, happened, happened_if};
use wal::{InitialRecords, MemberDir, Options, SnapFiles, Wal, WalError, valid_snapshot_records};

const OPTIONS: Options = Options { segment_bytes: 6000 };

/// A record in the model.
#[derive(Clone, Debug)]
enum Saved {
    Entry(Entry),
    State(HardState),
    Snapshot(walpb::Snapshot),
}

/// The expected log: records that must be present, and records that may be.
#[derive(Clone, Debug, Default)]
struct Model {
    created: bool,
    durable: Vec<Saved>,
    unsynced: Vec<Saved>,
}

impl Model {
    fn synced(&mut self) {
        self.durable.append(&mut self.unsynced);
    }

    /// The entries after `at` and the hard state in a log of these records.
    fn contents(records: &[Saved], at: u64) -> (Vec<Entry>, HardState) {
        let (mut entries, mut hard_state) = (Vec::<Entry>::new(), HardState::default());
        for record in records {
            match record {
                Saved::Entry(entry) if entry.index > at => {
                    entries.truncate((entry.index - at - 1) as usize);
                    entries.push(entry.clone());
                }
                Saved::State(state) => hard_state = *state,
                Saved::Entry(_) | Saved::Snapshot(_) => {}
            }
        }
        (entries, hard_state)
    }
}

/// Random writes to the log of a member, with a model of the expected result.
struct Run {
    rng: Rng,
    dir: MemberDir,
    model: Model,
    term: u64,
    last: u64,
    commit: u64,
    /// The index of the last snapshot.
    snapshot: u64,
}

impl Run {
    fn new(seed: u64) -> Run {
        let dir = MemberDir::new(Path::new("/data"), None);
        Run { rng: Rng(seed), dir, model: Model::default(), term: 1, last: 0, commit: 0, snapshot: 0 }
    }

    /// Creates the directory and writes until the disk fails.
    fn write_until_failure(&mut self, disk: &MemDisk, steps: u64) -> Result<(), WalError> {
        self.dir.prepare(disk)?;
        self.model.unsynced = vec![Saved::Entry(entry(1, 1, vec![9; 40])), Saved::State(state(1, 7, 1))];
        let initial =
            InitialRecords { hard_state: state(1, 7, 1), entries: vec![entry(1, 1, vec![9; 40])], snapshot: None };
        (self.last, self.commit) = (1, 1);
        let mut wal = Wal::create_with(shared(disk), self.dir.wal(), 5, 6, &initial, OPTIONS)?;
        self.model.created = true;
        self.model.synced();
        for _ in 0..steps {
            self.step(disk, &mut wal)?;
        }
        wal.close()?;
        self.model.synced();
        Ok(())
    }

    fn step(&mut self, disk: &MemDisk, wal: &mut Wal) -> Result<(), WalError> {
        match self.rng.below(12) {
            0..6 => self.save(wal),
            6..9 => {
                wal.sync()?;
                self.model.synced();
                Ok(())
            }
            9 => wal.flush(),
            10 => self.take_snapshot(disk, wal),
            _ => {
                wal.prepare_next()?;
                self.dir.purge_segments(disk, 2, usize::MAX)?;
                self.dir.purge_snapshots(disk, 2)?;
                Ok(())
            }
        }
    }

    fn save(&mut self, wal: &mut Wal) -> Result<(), WalError> {
        let mut entries = Vec::new();
        if self.rng.one_in(8) && self.commit < self.last {
            // entries of a new leader replace the end of the log
            self.term += 1;
            happened("replaced entries");
            self.last = self.commit + self.rng.below(self.last - self.commit);
        }
        for _ in 0..self.rng.below(4) {
            self.last += 1;
            let data = vec![self.rng.below(3) as u8; self.rng.below(900) as usize];
            entries.push(entry(self.last, self.term, data));
        }
        self.commit += self.rng.below(self.last - self.commit + 1);
        let hard_state = state(self.term, 7, self.commit);
        self.model.unsynced.extend(entries.iter().cloned().map(Saved::Entry));
        self.model.unsynced.push(Saved::State(hard_state));
        wal.save(&hard_state, &entries)?;
        if wal.unsynced_bytes() == 0 {
            happened("new segment");
            self.model.synced();
        }
        Ok(())
    }

    fn take_snapshot(&mut self, disk: &MemDisk, wal: &mut Wal) -> Result<(), WalError> {
        // a snapshot record must not precede the durable hard state that covers it
        wal.sync()?;
        self.model.synced();
        let (entries, hard_state) = Model::contents(&self.model.durable, 0);
        let index = hard_state.commit;
        if index <= self.snapshot {
            return Ok(());
        }
        let term = entries[index as usize - 1].term;
        let record = record(index, term);
        let metadata = raftpb::SnapshotMetadata { conf_state: record.conf_state.clone(), index, term };
        let snapshot = raftpb::Snapshot { data: vec![1; 700].into(), metadata: Some(metadata) };
        SnapFiles::new(shared(disk), &self.dir.snap()).save(&snapshot)?;
        self.model.unsynced.push(Saved::Snapshot(record.clone()));
        wal.save_snapshot(&record)?;
        self.model.synced();
        self.snapshot = index;
        happened("snapshot");
        wal.release_to(index);
        Ok(())
    }

    /// Checks the log after a power failure, continues to write, and checks again.
    fn check(&self, disk: &MemDisk, context: &str) {
        if !wal::exists(disk, self.dir.wal()).unwrap() {
            assert!(!self.model.created, "{context}: the log is missing");
            return;
        }
        let at = self.newest_snapshot(disk, context);
        let opened = Wal::open(shared(disk), self.dir.wal(), &at, OPTIONS).unwrap_or_else(|e| panic!("{context}: {e}"));
        happened_if(opened.repaired.is_some(), "torn tail");
        let found = (opened.contents.entries, opened.contents.hard_state);
        let all = [&self.model.durable[..], &self.model.unsynced[..]].concat();
        let is_expected = (self.model.durable.len()..=all.len()).any(|n| Model::contents(&all[..n], at.index) == found);
        assert!(is_expected, "{context}: at {at:?} found {} entries, {:?}\n{:?}", found.0.len(), found.1, self.model);
        happened_if(found != Model::contents(&all, at.index), "unsynced records lost");
        assert_eq!((opened.contents.identity.node_id, opened.contents.identity.cluster_id), (5, 6));
        assert!(at.index == 0 || opened.contents.snapshot_found);

        let mut wal = opened.wal;
        let next = entry(at.index + found.0.len() as u64 + 1, self.term + 1, vec![3; 2000]);
        wal.save(&state(self.term + 1, 8, found.1.commit), std::slice::from_ref(&next)).unwrap();
        wal.sync().unwrap();
        drop(wal);
        let disk = disk.power_loss();
        let again = Wal::open(shared(&disk), self.dir.wal(), &at, OPTIONS).unwrap_or_else(|e| panic!("{context}: {e}"));
        assert_eq!(again.repaired, None, "{context}");
        assert_eq!(again.contents.hard_state.vote, 8, "{context}");
        assert_eq!(again.contents.entries.last(), Some(&next), "{context}");
        assert_eq!(again.contents.entries.len(), found.0.len() + 1, "{context}");
    }

    /// The next process treats everything it reads as durable, so all of it must survive another power failure.
    fn check_durable(&self, disk: &MemDisk, context: &str) {
        if !wal::exists(disk, self.dir.wal()).unwrap() {
            return;
        }
        let at = self.newest_snapshot(disk, context);
        let open = |disk: &MemDisk| {
            let opened = Wal::open(shared(disk), self.dir.wal(), &at, OPTIONS);
            let contents = opened.unwrap_or_else(|e| panic!("{context}: {e}")).contents;
            (contents.entries, contents.hard_state)
        };
        let read = open(disk);
        happened_if(read != Model::contents(&self.model.durable, at.index), "unsynced records read");
        disk.evict();
        let left = open(&disk.power_loss());
        assert!(
            read == left,
            "{context}: {} entries, {:?} read, {} {:?} left",
            read.0.len(),
            read.1,
            left.0.len(),
            left.1
        );
    }

    /// The newest snapshot with a file. All records known to be durable must exist.
    fn newest_snapshot(&self, disk: &MemDisk, context: &str) -> walpb::Snapshot {
        self.dir.prepare(disk).unwrap();
        let records = valid_snapshot_records(disk, self.dir.wal()).unwrap_or_else(|e| panic!("{context}: {e}"));
        let newest_durable = self.model.durable.iter().rev().find_map(|saved| match saved {
            Saved::Snapshot(record) => Some(record.index),
            Saved::Entry(_) | Saved::State(_) => None,
        });
        let newest = records.last().map_or(0, |record| record.index);
        assert!(newest >= newest_durable.unwrap_or(0), "{context}: {newest} < {newest_durable:?}");
        let loaded = SnapFiles::new(shared(disk), &self.dir.snap()).load_newest_of(&records).unwrap();
        assert_eq!(loaded.broken, [], "{context}");
        let index = loaded.snapshot.map_or(0, |snapshot| snapshot.metadata.unwrap().index);
        assert_eq!(index, newest, "{context}: wrong snapshot file for the newest record");
        records.last().cloned().unwrap_or_default()
    }
}

#[test]
fn synced_records_survive_a_power_loss_at_every_operation() {
    let events = Events::count();
    let losses = rounds("QUORATE_LOSSES", 6);
    for seed in 0..rounds("QUORATE_SEEDS", 4) {
        let whole = MemDisk::new(seed);
        Run::new(seed).write_until_failure(&whole, 40).unwrap();
        for cut in 0..whole.operations() {
            let disk = MemDisk::new(seed);
            disk.cut_after(cut);
            let mut run = Run::new(seed);
            assert!(run.write_until_failure(&disk, 40).is_err());
            for loss in 0..losses {
                let survivor = disk.fork(seed ^ loss << 32 ^ cut << 40).power_loss();
                run.check(&survivor, &format!("seed {seed} cut {cut} loss {loss}"));
            }
        }
    }
    events.require(&["replaced entries", "new segment", "snapshot", "torn tail", "unsynced records lost"]);
}

#[test]
fn a_killed_process_loses_no_written_records() {
    let events = Events::count();
    for seed in 0..rounds("QUORATE_SEEDS", 4) {
        let disk = MemDisk::new(seed);
        let mut run = Run::new(seed);
        run.write_until_failure(&disk, 60).unwrap();
        let disk = disk.kill();
        let at = run.newest_snapshot(&disk, "kill");
        let opened = Wal::open(shared(&disk), run.dir.wal(), &at, OPTIONS).unwrap();
        assert_eq!(
            (opened.contents.entries, opened.contents.hard_state),
            Model::contents(&run.model.durable, at.index)
        );
    }
    events.require(&["replaced entries", "new segment", "snapshot"]);
}

#[test]
fn an_opened_log_is_durable_after_any_crash() {
    let events = Events::count();
    for seed in 0..rounds("QUORATE_SEEDS", 4) {
        let whole = MemDisk::new(seed);
        Run::new(seed).write_until_failure(&whole, 40).unwrap();
        for end in 0..whole.operations() {
            let disk = MemDisk::new(seed);
            disk.cut_after(end);
            let mut run = Run::new(seed);
            assert!(run.write_until_failure(&disk, 40).is_err());
            for loss in 0..rounds("QUORATE_LOSSES", 6) {
                run.check_durable(&disk.fork(loss).kill(), &format!("seed {seed} ended at {end} loss {loss}"));
            }
        }
    }
    events.require(&["new segment", "unsynced records read"]);
}

#[test]
fn an_opened_log_is_durable_after_a_failed_sync() {
    let events = Events::count();
    for seed in 0..rounds("QUORATE_SEEDS", 4) {
        let whole = MemDisk::new(seed);
        Run::new(seed).write_until_failure(&whole, 40).unwrap();
        for failing in 0..whole.counters().syncs {
            let disk = MemDisk::new(seed);
            let error = std::io::ErrorKind::Other;
            disk.inject(disk::Fault { operation: disk::Operation::Sync, after: failing, times: 1, error });
            let mut run = Run::new(seed);
            assert!(run.write_until_failure(&disk, 40).is_err());
            for loss in 0..rounds("QUORATE_LOSSES", 6) {
                let disk = disk.fork(loss).kill();
                if loss % 2 == 1 {
                    disk.evict();
                }
                run.check_durable(&disk, &format!("seed {seed} sync {failing} failed, loss {loss}"));
            }
        }
    }
    events.require(&["new segment", "unsynced records read"]);
}

#[test]
fn a_power_loss_during_recovery_loses_nothing() {
    let events = Events::count();
    for seed in 0..rounds("QUORATE_SEEDS", 4) {
        let disk = MemDisk::new(seed);
        let mut run = Run::new(seed);
        disk.cut_after(50 + seed % 20);
        assert!(run.write_until_failure(&disk, 60).is_err());
        let survivor = disk.power_loss();
        for cut in 0..12 {
            let disk = survivor.fork(cut);
            disk.cut_after(cut);
            let is_open = Wal::open(shared(&disk), run.dir.wal(), &walpb::Snapshot::default(), OPTIONS).is_ok();
            happened_if(!is_open && disk.is_cut(), "cut in recovery");
            happened_if(is_open, "recovered");
            run.check(&disk.power_loss(), &format!("seed {seed} cut {cut} in recovery"));
        }
    }
    events.require(&["cut in recovery", "recovered"]);
}

#[test]
fn a_failed_sync_stops_the_log() {
    let disk = MemDisk::new(1);
    let dir = Path::new("/wal");
    let mut wal = Wal::create(shared(&disk), dir, 1, 2, OPTIONS).unwrap();
    wal.save(&state(1, 1, 0), &[entry(1, 1, vec![1])]).unwrap();
    let error = std::io::ErrorKind::Other;
    disk.inject(disk::Fault { operation: disk::Operation::Sync, after: 0, times: 1, error });
    assert!(wal.sync().unwrap_err().is_io());
    assert_matches!(wal.sync(), Err(WalError::Stopped));
    assert_matches!(wal.save(&state(1, 1, 1), &[]), Err(WalError::Stopped));
}

#[test]
fn a_full_disk_is_an_error_and_loses_nothing() {
    let disk = MemDisk::new(1);
    let dir = Path::new("/wal");
    disk.set_capacity(Some(16 * 4096));
    let mut wal = Wal::create(shared(&disk), dir, 1, 2, OPTIONS).unwrap();
    let mut synced = 0;
    let error = loop {
        let next = synced + 1;
        let step = wal.save(&state(1, 1, synced), &[entry(next, 1, vec![1; 1000])]).and_then(|_| wal.sync());
        match step {
            Ok(()) => synced = next,
            Err(error) => break error,
        }
    };
    assert_eq!(error.io().unwrap().kind(), std::io::ErrorKind::StorageFull);
    drop(wal);
    disk.set_capacity(None);
    let opened = Wal::open(shared(&disk), dir, &walpb::Snapshot::default(), OPTIONS).unwrap();
    assert!(opened.contents.entries.len() as u64 >= synced);
    assert!(disk.list(dir).unwrap().len() > 3);
}
