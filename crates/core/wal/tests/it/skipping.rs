//! Damage in entries that the database has. The oracle is the log before the damage: a start must have its hard state,
//! its end and all its entries that the database lacks, or fail.

use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::common::*;
use disk::{Disk, MemDisk};
use proto::raftpb::Entry;
use proto::walpb;
use testkit::Rng;
use wal::{Contents, Opened, Options, Tail, Thinning, Wal, WalError, read_all};

const DIR: &str = "/wal";
const OPTIONS: Options = Options { segment_bytes: 1500 };

/// A synced log with elections, replaced entries and snapshots.
struct History {
    disk: MemDisk,
    snapshot: walpb::Snapshot,
    /// The last entry of the database.
    applied: u64,
    /// Where the entries were written that were never replaced, by index.
    frames: Vec<(PathBuf, Range<u64>)>,
    /// From the first entry on.
    sound: Contents,
}

impl History {
    fn new(seed: u64) -> History {
        let (disk, mut rng) = (MemDisk::new(seed), Rng(seed));
        let mut wal = Wal::create(shared(&disk), Path::new(DIR), 0x1234_5678_9abc, 0xfedc_ba98, OPTIONS).unwrap();
        let (mut hard, mut terms, mut frames) = (state(1, 7, 0), Vec::new(), Vec::new());
        let mut snapshot = walpb::Snapshot::default();
        for _ in 0..20 {
            if rng.below(6) == 0 {
                hard = state(hard.term + 1, rng.below(4), hard.commit);
                wal.save(&hard, &[]).unwrap();
                // The new leader lacks some of the entries that are not committed.
                let kept = hard.commit + rng.below(terms.len() as u64 - hard.commit + 1);
                terms.truncate(kept as usize);
                frames.truncate(kept as usize);
            }
            let data = (0..rng.below(8).pow(2) * 4).map(|_| rng.below(256) as u8).collect();
            let (path, start) = wal.position();
            wal.save(&Default::default(), &[entry(terms.len() as u64 + 1, hard.term, data)]).unwrap();
            let end = if wal.position().0 == path { wal.end() } else { disk.metadata(&path).unwrap().len };
            terms.push(hard.term);
            frames.push((path, start..end));
            if rng.below(3) > 0 {
                hard.commit = hard.commit.max((terms.len() as u64).saturating_sub(rng.below(3)));
                wal.save(&hard, &[]).unwrap();
            }
            if rng.below(15) == 0 && hard.commit > snapshot.index {
                snapshot = record(hard.commit, terms[hard.commit as usize - 1]);
                wal.save_snapshot(&snapshot).unwrap();
            }
        }
        if seed.is_multiple_of(2) {
            hard.commit = terms.len() as u64;
        }
        wal.save(&hard, &[]).unwrap();
        wal.close().unwrap();
        let applied = hard.commit.saturating_sub(if seed.is_multiple_of(4) { 0 } else { rng.below(4) });
        let sound = read_all(&disk, Path::new(DIR), &walpb::Snapshot::default()).unwrap();
        History { disk, applied: applied.max(snapshot.index), snapshot, frames, sound }
    }

    fn segments(&self) -> Vec<PathBuf> {
        self.disk.list(Path::new(DIR)).unwrap().iter().map(|name| Path::new(DIR).join(name)).collect()
    }

    /// With a commit mark that is up to date.
    fn open(&self, disk: &MemDisk) -> Result<Opened, WalError> {
        let thinning = Thinning { index_max: self.applied, kept_bytes: usize::MAX, ..Thinning::NONE };
        let mark = self.sound.hard_state.commit;
        Wal::open_thinned(shared(disk), Path::new(DIR), &self.snapshot, OPTIONS, thinning, mark)
    }

    fn check(&self, found: &Contents, case: &str) {
        assert_eq!((found.hard_state, found.identity), (self.sound.hard_state, self.sound.identity), "{case}");
        let sound = &self.sound.entries[self.snapshot.index as usize..];
        assert_eq!(found.entries.len(), sound.len(), "{case}");
        assert_eq!(found.entries[found.thinned..], sound[found.thinned..], "{case}");
        let lost_index = found.skipped.as_ref().map_or(0, |skipped| skipped.lost_index);
        for (found, sound) in found.entries.iter().zip(sound).take(found.thinned) {
            let stands_in = found.index == sound.index && found.data.is_empty() && found.term <= sound.term;
            assert!(found.index <= self.applied, "{case}: entry {} is thinned", found.index);
            assert!(found == sound || (stands_in && found.index <= lost_index), "{case}: {found:?}");
        }
    }

    /// The entries that the archive or a peer would get from this one on.
    fn follow(&self, disk: &MemDisk, first: u64) -> Vec<Entry> {
        let term = self.sound.entries[self.applied as usize - 1].term;
        let mut tail = Tail::new(shared(disk), DIR.into(), first);
        let next = || (tail.next_index() <= self.applied).then(|| tail.next_entry(self.applied, term).ok()?)?;
        std::iter::from_fn(next).collect()
    }
}

#[test]
fn one_wrong_byte_in_an_applied_entry_stops_no_start_and_none_gives_a_wrong_log() {
    for seed in 0..rounds("QUORATE_SEEDS", 4) {
        let history = History::new(seed);
        let mut rng = Rng(seed);
        for path in history.segments() {
            let bytes = read(&history.disk, &path);
            let written = bytes.iter().rposition(|byte| *byte != 0).unwrap() as u64;
            for offset in 0..=written {
                let is_hit = |(file, range): &(PathBuf, Range<u64>)| *file == path && range.contains(&offset);
                let hit = history.frames.iter().position(is_hit).map(|slot| slot as u64 + 1);
                // The checksum does not cover the type of a record, so each other type is tried.
                let is_type = offset % 8 == 1 && bytes[offset as usize - 1] == 0x08;
                for bits in if is_type { (1..8).collect() } else { vec![1 + rng.below(255) as u8] } {
                    let case = format!("seed {seed}, {path:?} at {offset}, bits {bits:x}, entry {hit:?}");
                    let damaged = history.disk.fork(1);
                    damaged.corrupt(&path, offset, bits).unwrap();
                    let first = 1 + rng.below(history.applied);
                    let followed = history.follow(&damaged, first);
                    assert!(history.sound.entries[first as usize - 1..].starts_with(&followed), "{case}");
                    match history.open(&damaged) {
                        Ok(opened) => history.check(&opened.contents, &case),
                        Err(error) => {
                            assert!(error.is_damage(), "{case}: {error}");
                            assert!(hit.is_none_or(|index| index > history.applied), "{case}: {error}");
                        }
                    }
                }
            }
        }
    }
}

#[test]
fn wider_damage_is_skipped_only_if_nothing_is_in_doubt() {
    let (mut skipped, mut refused) = (0, 0);
    for seed in 0..rounds("QUORATE_SEEDS", 4) * 10 {
        let history = History::new(seed);
        let (mut rng, segments) = (Rng(seed), history.segments());
        for round in 0..40 {
            let damaged = history.disk.fork(1);
            for _ in 0..=rng.below(2) {
                let path = &segments[rng.below(segments.len() as u64) as usize];
                let mut bytes = read(&damaged, path);
                let (start, len) = (rng.below(bytes.len() as u64) as usize, 1 + rng.below(300) as usize);
                // A last record that has become all zeros looks like one that was never written.
                let last_byte = bytes.iter().rposition(|byte| *byte != 0).filter(|_| Some(path) == segments.last());
                let end = last_byte.unwrap_or(bytes.len());
                let part = bytes[..end].iter_mut().skip(start).take(len);
                part.for_each(|byte| *byte = if round % 2 == 0 { 0 } else { rng.below(256) as u8 });
                write(&damaged, path, &bytes);
            }
            match history.open(&damaged) {
                Ok(opened) if opened.contents.skipped.is_some() => {
                    history.check(&opened.contents, &format!("seed {seed}, round {round}"));
                    skipped += 1;
                }
                // Zeros after the mark look like an interrupted write, as they always do.
                Ok(opened) => assert!(opened.wal.last_index() >= history.applied),
                Err(_) => refused += 1,
            }
        }
    }
    assert!(skipped > refused / 4 && refused > skipped / 10, "{skipped} skipped, {refused} refused");
}

#[test]
fn a_log_goes_on_after_skipped_damage() {
    for seed in 0..8 {
        let history = History::new(seed);
        let (path, frame) = &history.frames[history.applied as usize - 1];
        history.disk.corrupt(path, frame.start + 12, 1).unwrap();
        let Opened { mut wal, contents, .. } = history.open(&history.disk).unwrap();
        let (last, term) = (history.sound.entries.len() as u64, contents.hard_state.term);
        assert_eq!(wal.last_index(), last);
        let next = entry(last + 1, term, vec![1; 10]);
        wal.save(&state(term + 1, 2, last + 1), std::slice::from_ref(&next)).unwrap();
        wal.close().unwrap();
        let contents = history.open(&history.disk.power_loss()).unwrap().contents;
        assert_eq!((contents.entries.last(), contents.hard_state), (Some(&next), state(term + 1, 2, last + 1)));
    }
}

#[test]
fn a_tail_leaves_out_a_damaged_entry_and_has_those_after_it() {
    let history = History::new(0);
    let (path, frame) = &history.frames[1];
    history.disk.corrupt(path, frame.start + 12, 1).unwrap();
    assert_eq!(history.follow(&history.disk, 2), []);
    assert_eq!(history.follow(&history.disk, 3), history.sound.entries[2..history.applied as usize]);
}

/// The oracle is the same interrupted write in a log without the damage.
#[test]
fn an_interrupted_write_is_repaired_as_it_is_without_the_damage() {
    const SECTOR: usize = 512;
    let (mut repairs, mut holes) = (0, 0);
    for seed in 0..rounds("QUORATE_SEEDS", 4) * 10 {
        let (history, mut rng) = (History::new(seed), Rng(seed));
        let (before, options) = (history.disk.fork(1), Options { segment_bytes: 1 << 14 });
        let mut wal = Wal::open(shared(&history.disk), Path::new(DIR), &history.snapshot, options).unwrap().wal;
        let ((path, start), hard) = (wal.position(), history.sound.hard_state);
        let entries = (1..6).map(|n| entry(wal.last_index() + n, hard.term + 1, vec![7; rng.below(900) as usize]));
        wal.save(&state(hard.term + 1, 3, hard.commit), &entries.collect::<Vec<_>>()).unwrap();
        let end = wal.end() as usize;
        wal.close().unwrap();
        for round in 0..10 {
            let torn = history.disk.fork(1);
            let mut bytes = read(&torn, &path);
            for sector in (start as usize / SECTOR..end.div_ceil(SECTOR)).filter(|_| rng.below(3) == 0) {
                bytes[(sector * SECTOR).max(start as usize)..(sector + 1) * SECTOR].fill(0);
            }
            write(&torn, &path, &bytes);
            let damaged = torn.fork(1);
            let (file, frame) = &history.frames[rng.below(history.applied) as usize];
            let alone = before.fork(1);
            [&damaged, &alone].into_iter().for_each(|disk| disk.corrupt(file, frame.start + 12, 1).unwrap());
            // A last entry that has replaced others leaves a doubt about the end, with or without the write.
            if history.open(&alone).is_err() {
                assert_eq!(history.frames.last(), Some(&(file.clone(), frame.clone())), "seed {seed}");
                continue;
            }

            let case = format!("seed {seed}, round {round}");
            assert!(
                wal::valid_snapshot_records(&damaged, Path::new(DIR)).unwrap().contains(&history.snapshot),
                "{case}"
            );
            let (right, found) = (history.open(&torn).unwrap(), history.open(&damaged).expect(&case));
            assert_eq!(found.contents.hard_state, right.contents.hard_state, "{case}");
            assert_eq!((found.wal.position(), &found.repaired), (right.wal.position(), &right.repaired), "{case}");
            let thinned = found.contents.thinned;
            assert_eq!(found.contents.entries[thinned..], right.contents.entries[thinned..], "{case}");
            repairs += usize::from(found.repaired.is_some());
            holes += usize::from(found.repaired.is_none() && (found.wal.end() as usize) < end);
        }
    }
    assert!(repairs > 0 && holes > 0, "{repairs} repairs, {holes} holes");
}

#[test]
fn the_head_of_a_segment_is_skipped_like_other_damage() {
    let mut heads = 0;
    for seed in 0..rounds("QUORATE_SEEDS", 4) * 2 {
        let (history, mut rng) = (History::new(seed), Rng(seed));
        for path in history.segments() {
            let mut applied = history.frames[..history.applied as usize].iter();
            let Some((_, first_entry)) = applied.find(|(file, _)| *file == path) else { continue };
            let sound = read(&history.disk, &path);
            let head_bytes = first_entry.start.min(72) as usize;
            for (offset, is_zeroed) in (0..head_bytes).flat_map(|offset| [(offset, false), (offset, true)]) {
                let mut bytes = sound.clone();
                match is_zeroed {
                    true => bytes[..=offset].fill(0),
                    false => bytes[offset] ^= 1 + rng.below(255) as u8,
                }
                let damaged = history.disk.fork(1);
                write(&damaged, &path, &bytes);
                let case = format!("seed {seed}, {path:?} at {offset}, zeroed: {is_zeroed}");
                wal::valid_snapshot_records(&damaged, Path::new(DIR)).expect(&case);
                history.check(&history.open(&damaged).expect(&case).contents, &case);
            }
            heads += 1;
        }
    }
    assert!(heads > 8, "{heads}");
}

#[test]
fn a_segment_of_another_history_is_not_taken_for_damage() {
    let history = History::new(0);
    let (other, segments) = (History::new(4), history.segments());
    write(&history.disk, &segments[1], &read(&other.disk, &other.segments()[1]));
    let history = History { snapshot: walpb::Snapshot::default(), ..history };
    assert!(matches!(history.open(&history.disk), Err(WalError::CrcMismatch { offset: 0, .. })));
}
