//! Collects every intact entry of a damaged log, as a last resort for recovery.
//!
//! Each record has the checksum of the log up to its end. So a record is intact if it continues the checksum stored in
//! the previous record, even if that record is damaged.

use std::collections::BTreeMap;
use std::path::Path;

use disk::{Disk, Open};
use prost::Message;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;

use crate::error::Context;
use crate::frame::{RecordType, WORD_BYTES, padding, record_bytes};
use crate::{WalError, names};

/// The checksum does not cover the type of a record. A hard state that is read as an entry has a member ID as its term.
const TERM_MAX: u64 = u32::MAX as u64;

/// What is left of a log.
#[derive(Debug, Default)]
pub struct Remains {
    /// By index, with gaps.
    pub entries: BTreeMap<u64, Entry>,
    /// The highest commit index.
    pub commit: u64,
}

impl Remains {
    /// Reads all segments, without locks or changes.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Remains, WalError> {
        let mut remains = Remains::default();
        for name in names::list(disk, dir)?.0 {
            let path = dir.join(name.file_name());
            let file = disk.open(&path, Open::Read).context("open", &path)?;
            let mut bytes = vec![0; file.len().context("stat", &path)? as usize];
            file.read_exact_at(0, &mut bytes).context("read", &path)?;
            remains.add_segment(&bytes);
        }
        Ok(remains)
    }

    fn add_segment(&mut self, bytes: &[u8]) {
        // After a damaged record, two checksums are accepted: the stored one, and the one computed from its data.
        let (mut offset, mut crcs) = (0, [0; 2]);
        while offset < bytes.len() {
            let Some((record, end)) = frame_at(bytes, offset) else {
                offset += WORD_BYTES;
                continue;
            };
            let computed = crcs.map(|crc| crc32c::crc32c_append(crc, &record.data));
            let is_intact = computed.contains(&record.crc);
            crcs = [record.crc, if is_intact { record.crc } else { computed[0] }];
            // Trust the length of a damaged record only if another record begins where it ends.
            offset = if is_intact || frame_at(bytes, end).is_some() { end } else { offset + WORD_BYTES };
            if is_intact {
                self.add(record);
            }
        }
    }

    fn add(&mut self, record: walpb::Record) {
        let record_type = RecordType::from_number(record.record_type);
        if record_type == Some(RecordType::State)
            && let Ok(state) = HardState::decode(&record.data[..])
        {
            self.commit = self.commit.max(state.commit);
        } else if record_type == Some(RecordType::Entry)
            && let Ok(entry) = Entry::decode(&record.data[..])
            && EntryType::try_from(entry.entry_type).is_ok()
            && (1..=TERM_MAX).contains(&entry.term)
        {
            // It replaces the earlier entries from its index on.
            self.entries.split_off(&entry.index);
            self.entries.insert(entry.index, entry);
        }
    }
}

/// Also returns the offset of the next frame.
fn frame_at(bytes: &[u8], offset: usize) -> Option<(walpb::Record, usize)> {
    let (word, rest) = bytes.get(offset..)?.split_first_chunk::<WORD_BYTES>()?;
    let length = record_bytes(u64::from_le_bytes(*word)).filter(|length| *length > 0)?;
    let record = walpb::Record::decode(rest.get(..usize::try_from(length).ok()?)?).ok()?;
    RecordType::from_number(record.record_type)?;
    Some((record, offset + WORD_BYTES + (length + padding(length)) as usize))
}
