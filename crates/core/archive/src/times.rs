//! Keeps the times of unarchived entries across restarts (`docs/formats/archive.md`). Otherwise, if a member restarted
//! while the store was unreachable, all changes since the start of the outage would get the time of the restart.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use disk::{Disk, File, Open};

use crate::marks::{Marks, thin_out};
use crate::time::Time;

/// How often to call [`TimesFile::save`]. A saved time is later than the true one by this much at most.
pub const SAVE_INTERVAL: Duration = Duration::from_millis(250);

const MAGIC: &[u8; 8] = b"QTIMES01";
const RECORD_BYTES: usize = 36;
/// If there are more records than this, some are dropped. Their entries then get the time of a later record.
const RECORDS_MAX: usize = 1 << 15;
/// The file is rewritten once it has this many records that are no longer needed.
const STALE_RECORDS_MAX: usize = 1024;

/// The entries up to `index`, which has this term, were applied by this time and led to this revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub index: u64,
    pub term: u64,
    pub revision: i64,
    pub time: Time,
}

impl Record {
    fn encode(self) -> Vec<u8> {
        let mut bytes =
            [self.index, self.term, self.revision.cast_unsigned(), self.time.0].map(u64::to_le_bytes).concat();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8; RECORD_BYTES]) -> Option<Record> {
        let mut rest = bytes.as_slice();
        let [index, term, revision, time] = std::array::from_fn(|_| rest.get_u64_le());
        let record = Record { index, term, revision: revision.cast_signed(), time: Time(time) };
        (record.encode() == *bytes).then_some(record)
    }
}

/// The times that earlier runs of the member have saved.
#[derive(Clone, Default)]
pub struct EarlierTimes(Arc<[Record]>);

impl EarlierTimes {
    /// The first record that covers this entry. If the entry has a later term than the record, it was written after
    /// `--force-new-cluster`, so the record describes a different entry.
    pub(crate) fn of(&self, index: u64, term: u64) -> Option<Record> {
        self.0.get(self.0.partition_point(|record| record.index < index)).copied().filter(|record| term <= record.term)
    }
}

/// The file is never synced, so that it does not delay the log. Losing a part of it only makes times later.
pub struct TimesFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    marks: Marks,
    /// Ascending by index and by time.
    records: VecDeque<Record>,
    /// The file and the number of its records; `None` if it has to be rewritten.
    open: Option<(Arc<dyn File>, usize)>,
}

impl TimesFile {
    /// Reads the file up to its first damaged record. A file that is missing or unreadable counts as empty.
    /// Records after `last_index`, the end of the member's log, belong to a log that was replaced.
    pub fn open(disk: Arc<dyn Disk>, path: PathBuf, marks: Marks, last_index: u64) -> (TimesFile, EarlierTimes) {
        let mut records = read(&*disk, &path).unwrap_or_default();
        records.retain(|record| record.index <= last_index);
        let earlier = EarlierTimes(records.as_slice().into());
        (TimesFile { disk, path, marks, records: records.into(), open: None }, earlier)
    }

    /// Saves the time of the newest applied entry, unless the archive, which ends at `archived_index`, has it.
    pub fn save(&mut self, archived_index: u64) -> io::Result<()> {
        let archived = self.records.partition_point(|record| record.index <= archived_index);
        self.records.drain(..archived);
        let last = self.records.back().copied();
        let known_index = last.map_or(archived_index, |last| last.index);
        let Some(mark) = self.marks.newest().filter(|mark| mark.index > known_index) else { return Ok(()) };
        let time = last.map_or(mark.at.wall, |last| last.time.max(mark.at.wall));
        if self.records.len() >= RECORDS_MAX {
            thin_out(&mut self.records, RECORDS_MAX / 2, |record| Duration::from_micros(record.time.0));
        }
        let record = Record { index: mark.index, term: mark.term, revision: mark.revision, time };
        self.records.push_back(record);
        self.open = Some(match self.open.take().filter(|(_, count)| *count < self.records.len() + STALE_RECORDS_MAX) {
            Some((file, count)) => {
                file.write_all_at((MAGIC.len() + count * RECORD_BYTES) as u64, &record.encode())?;
                (file, count + 1)
            }
            None => (self.rewrite_file()?, self.records.len()),
        });
        Ok(())
    }

    fn rewrite_file(&self) -> io::Result<Arc<dyn File>> {
        let records = self.records.iter().flat_map(|record| record.encode());
        let bytes: Vec<u8> = MAGIC.iter().copied().chain(records).collect();
        let temporary = self.path.with_extension("tmp");
        disk::write_and_rename(&*self.disk, &self.path, &temporary, 0o600, |file| {
            file.write_all_at(0, &bytes).map(|()| file)
        })
    }
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<Record>> {
    let file = disk.open(path, Open::Read)?;
    let bytes_max = MAGIC.len() + (RECORDS_MAX + STALE_RECORDS_MAX) * RECORD_BYTES;
    let mut bytes = vec![0; file.len()?.min(bytes_max as u64) as usize];
    file.read_exact_at(0, &mut bytes)?;
    let mut records: Vec<Record> = Vec::new();
    for record in bytes.strip_prefix(MAGIC).unwrap_or_default().as_chunks().0.iter().map_while(Record::decode) {
        if records.last().is_none_or(|last| last.index < record.index && last.time <= record.time) {
            records.push(record);
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use disk::MemDisk;

    use super::*;
    use crate::marks::Mark;
    use crate::writer::Now;

    const PATH: &str = "/times";

    fn start(disk: &MemDisk) -> (TimesFile, EarlierTimes) {
        TimesFile::open(Arc::new(disk.clone()), PATH.into(), Marks::default(), u64::MAX)
    }

    fn apply(file: &mut TimesFile, index: u64, time: u64, archived_index: u64) {
        let at = Now { monotonic: Duration::ZERO, wall: Time(time) };
        file.marks.push(Mark { index, term: 2, revision: 1, at });
        file.save(archived_index).unwrap();
    }

    fn times(disk: &MemDisk, indexes: &[u64]) -> Vec<Option<u64>> {
        let earlier = start(disk).1;
        indexes.iter().map(|index| earlier.of(*index, 2).map(|record| record.time.0)).collect()
    }

    fn records_in_file(disk: &MemDisk) -> usize {
        disk.metadata(Path::new(PATH)).unwrap().len as usize / RECORD_BYTES
    }

    #[test]
    fn times_last_through_several_restarts() {
        let disk = MemDisk::new(0);
        let mut file = start(&disk).0;
        apply(&mut file, 10, 100, 0);
        apply(&mut file, 20, 200, 0);
        let mut file = start(&disk).0;
        // The log is replayed first.
        apply(&mut file, 15, 300, 0);
        apply(&mut file, 30, 400, 0);
        // The clock is set back.
        apply(&mut file, 40, 50, 0);
        assert_eq!(
            times(&disk, &[10, 11, 20, 21, 40, 41]),
            [Some(100), Some(200), Some(200), Some(400), Some(400), None]
        );
        assert_eq!(start(&disk).1.of(11, 3), None, "the entry was replaced in a later term");
        let (_, beside_a_shorter_log) = TimesFile::open(Arc::new(disk), PATH.into(), Marks::default(), 9);
        assert_eq!(beside_a_shorter_log.of(5, 2), None);
    }

    #[test]
    fn a_damaged_record_ends_the_file() {
        for (offset, expected) in [(0, [None, None]), (9, [None, None]), (9 + RECORD_BYTES, [Some(100), None])] {
            let disk = MemDisk::new(0);
            let mut file = start(&disk).0;
            (1..=3).for_each(|step| apply(&mut file, 10 * step, 100 * step, 0));
            disk.open(Path::new(PATH), Open::Write).unwrap().write_all_at(offset as u64, &[0xff]).unwrap();
            assert_eq!(times(&disk, &[10, 30]), expected, "damage at byte {offset}");
        }
    }

    #[test]
    fn the_file_stays_small_while_the_archive_keeps_up() {
        let disk = MemDisk::new(0);
        let mut file = start(&disk).0;
        (10..5000).for_each(|index| apply(&mut file, index, index, index - 10));
        assert!(records_in_file(&disk) <= STALE_RECORDS_MAX + 10, "{}", records_in_file(&disk));
        assert_eq!(times(&disk, &[4990, 4999]), [Some(4990), Some(4999)]);
    }

    #[test]
    fn a_long_outage_makes_times_coarser_but_never_earlier() {
        let (disk, count) = (MemDisk::new(0), 3 * RECORDS_MAX as u64);
        let mut file = start(&disk).0;
        (1..=count).for_each(|index| apply(&mut file, index, index * 1000, 0));
        assert!(records_in_file(&disk) <= RECORDS_MAX + STALE_RECORDS_MAX, "{}", records_in_file(&disk));
        let earlier = start(&disk).1;
        for index in 1..=count {
            let time = earlier.of(index, 2).unwrap().time.0;
            assert!((index * 1000..(index + 20) * 1000).contains(&time), "{time} for entry {index}");
        }
    }
}
