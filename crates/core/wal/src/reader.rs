//! Reads records across segments and verifies the chain of checksums.
//!
//! Every failure is either a torn tail (only in the last segment, reported as [`WalError::UnexpectedEof`]) or
//! corruption, with the file and the offset of the frame. The distinction assumes that disks write sectors atomically
//! and that frames are appended in order: within a written sector, zeros can only follow all data.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use disk::File;
use prost::Message;
use proto::walpb;

use crate::WalError;
use crate::error::Context;
use crate::frame::{RecordType, WORD_BYTES, length_by_head, padding, record_bytes};
use crate::names::SegmentName;

/// The size of an atomic disk write.
const SECTOR_BYTES: u64 = 512;

/// The size of the read buffer. Entries are slices of it, so each keeps at most this much in memory.
const READ_BUFFER_BYTES: u64 = 256 << 10;

/// A segment to read.
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
}

impl Segment {
    pub(crate) fn name(&self) -> Option<SegmentName> {
        SegmentName::parse(self.path.file_name()?.to_str()?)
    }
}

/// A record, except checksum records, which the reader handles itself.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) record_type: RecordType,
    pub(crate) data: Bytes,
    /// The offset of its frame.
    pub(crate) offset: u64,
}

/// Reads the records of consecutive segments.
pub(crate) struct Reader<'a> {
    segments: &'a [Segment],
    current: usize,
    file_bytes: u64,
    /// The offset of the next frame in the current segment. Everything before it is valid.
    offset: u64,
    crc: u32,
    /// The offset and the checksum with which the reader began in the current segment.
    start: (u64, u32),
    buffer: Bytes,
    buffer_offset: u64,
    is_uncached: bool,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(segments: &'a [Segment]) -> Result<Reader<'a>, WalError> {
        let mut reader = Reader {
            segments,
            current: 0,
            file_bytes: 0,
            offset: 0,
            crc: 0,
            start: (0, 0),
            buffer: Bytes::new(),
            buffer_offset: 0,
            is_uncached: false,
        };
        if !segments.is_empty() {
            reader.start_segment(0)?;
        }
        Ok(reader)
    }

    /// Continues in the first segment where another reader has stopped.
    pub(crate) fn resume(segments: &'a [Segment], offset: u64, crc: u32) -> Result<Reader<'a>, WalError> {
        let reader = Reader::new(segments)?;
        let offset = offset.min(reader.file_bytes);
        Ok(Reader { offset, crc, start: (offset, crc), ..reader })
    }

    /// Makes it read from the device, not from the cache of the operating system.
    pub(crate) fn uncached(self) -> Reader<'a> {
        Reader { is_uncached: true, ..self }
    }

    /// The end of the last valid record in the current segment.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// The checksum of all data read so far.
    pub(crate) fn crc(&self) -> u32 {
        self.crc
    }

    pub(crate) fn segment(&self) -> Option<&'a Segment> {
        self.segments.get(self.current)
    }

    /// Reads the current segment again after its end was reached. Fails if its content has changed.
    pub(crate) fn reread_last_segment(&mut self) -> Result<(), WalError> {
        if self.current >= self.segments.len() {
            return Ok(());
        }
        let before = (self.offset, self.crc);
        let (offset, crc) = self.start;
        self.crc = crc;
        self.start_segment(self.current)?;
        self.offset = offset.min(self.file_bytes);
        self.start = (offset, crc);
        while self.next()?.is_some() {}
        if (self.offset, self.crc) == before {
            Ok(())
        } else {
            Err(self.corrupt(format!("the segment ended at {} a moment ago", before.0)))
        }
    }

    /// The path of the current segment.
    pub(crate) fn path(&self) -> PathBuf {
        self.segments.get(self.current).map(|segment| segment.path.clone()).unwrap_or_default()
    }

    /// The next record; `None` at the end of the log.
    pub(crate) fn next(&mut self) -> Result<Option<Record>, WalError> {
        loop {
            if self.current >= self.segments.len() {
                return Ok(None);
            }
            let Some(frame) = self.frame()? else {
                if self.is_last() {
                    return Ok(None);
                }
                self.start_segment(self.current + 1)?;
                continue;
            };
            let offset = self.offset;
            let (record_type, data) = self.check(&frame)?;
            self.offset += WORD_BYTES as u64 + frame.len() as u64 + padding(frame.len() as u64);
            match record_type {
                RecordType::Crc => {}
                RecordType::Metadata | RecordType::Entry | RecordType::State | RecordType::Snapshot => {
                    return Ok(Some(Record { record_type, data, offset }));
                }
            }
        }
    }

    fn start_segment(&mut self, segment: usize) -> Result<(), WalError> {
        self.current = segment;
        self.start = (0, self.crc);
        self.file_bytes = self.segments[segment].file.len().context("stat", &self.path())?;
        self.offset = 0;
        self.buffer = Bytes::new();
        self.buffer_offset = 0;
        Ok(())
    }

    fn is_last(&self) -> bool {
        self.current + 1 == self.segments.len()
    }

    /// The record of the frame at the current offset; `None` at the end of the segment.
    fn frame(&mut self) -> Result<Option<Bytes>, WalError> {
        let left = self.file_bytes - self.offset;
        if left == 0 {
            return Ok(None);
        }
        if left < WORD_BYTES as u64 {
            return Err(self.torn_or_corrupt(|| "the file ends within a length word".into()));
        }
        let word = self.bytes(self.offset, WORD_BYTES as u64)?;
        let word = word.as_ref().try_into().map_or(0, u64::from_le_bytes);
        if word == 0 {
            return match self.is_zero_to_sector_end(self.offset)? {
                true => Ok(None),
                false => Err(self.corrupt("data follows an empty length word".into())),
            };
        }
        let Some(bytes) = record_bytes(word) else {
            return Err(self.corrupt(format!("impossible length word {word:016x}")));
        };
        if bytes + padding(bytes) > left - WORD_BYTES as u64 {
            if self.head_contradicts(bytes)? {
                return Err(self.corrupt(format!("the length word promises {bytes} bytes, the record another number")));
            }
            return Err(
                self.torn_or_corrupt(|| format!("a record of {bytes} bytes reaches beyond the end of the file"))
            );
        }
        self.bytes(self.offset + WORD_BYTES as u64, bytes).map(Some)
    }

    /// Decodes a record and updates the running checksum.
    fn check(&mut self, frame: &Bytes) -> Result<(RecordType, Bytes), WalError> {
        let record = match walpb::Record::decode(frame.clone()) {
            Ok(record) => record,
            Err(error) => {
                if self.is_torn(frame.len() as u64)? {
                    return Err(self.torn());
                }
                return Err(self.corrupt(format!("unreadable record: {error}")));
            }
        };
        let record_type = RecordType::from_number(record.record_type);
        let computed = match record_type {
            Some(RecordType::Crc) if self.crc == 0 => record.crc,
            Some(RecordType::Crc) => self.crc,
            _ => crc32c::crc32c_append(self.crc, &record.data),
        };
        if computed != record.crc {
            if self.is_torn(frame.len() as u64)? {
                return Err(self.torn());
            }
            let (file, offset) = (self.path(), self.offset);
            return Err(WalError::CrcMismatch { file, offset, expected: record.crc, computed });
        }
        let Some(record_type) = record_type else {
            return Err(self.corrupt(format!("unexpected record type {}", record.record_type)));
        };
        self.crc = computed;
        Ok((record_type, record.data))
    }

    /// Whether the invalid record at the current offset was only partly written: it is in the last segment, one of its
    /// sectors is missing, and its length word is plausible.
    fn is_torn(&mut self, bytes: u64) -> Result<bool, WalError> {
        if !self.is_last() || self.head_contradicts(bytes)? {
            return Ok(false);
        }
        let start = self.offset + WORD_BYTES as u64;
        let mut at = start;
        while at < start + bytes {
            if self.is_zero_to_sector_end(at)? {
                return Ok(true);
            }
            at = (at / SECTOR_BYTES + 1) * SECTOR_BYTES;
        }
        Ok(false)
    }

    /// Whether the head of the record contradicts the length word. Only considers the part in the same sector as the
    /// length word.
    fn head_contradicts(&mut self, bytes: u64) -> Result<bool, WalError> {
        let start = self.offset + WORD_BYTES as u64;
        let end = ((self.offset / SECTOR_BYTES + 1) * SECTOR_BYTES).min(self.file_bytes);
        let sector = self.bytes(start, end - start)?;
        let written = sector.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        Ok(length_by_head(&sector[..written]).is_some_and(|by_head| by_head != bytes))
    }

    fn is_zero_to_sector_end(&mut self, from: u64) -> Result<bool, WalError> {
        let end = ((from / SECTOR_BYTES + 1) * SECTOR_BYTES).min(self.file_bytes);
        Ok(self.bytes(from, end - from)?.iter().all(|byte| *byte == 0))
    }

    /// Bytes of the current segment. The range must exist.
    fn bytes(&mut self, offset: u64, len: u64) -> Result<Bytes, WalError> {
        let buffer_end = self.buffer_offset + self.buffer.len() as u64;
        if offset < self.buffer_offset || offset + len > buffer_end {
            let wanted = len.max(READ_BUFFER_BYTES).min(self.file_bytes - offset) as usize;
            let mut buffer = vec![0; wanted];
            let Segment { path, file } = &self.segments[self.current];
            if !self.is_uncached || file.read_uncached_at(offset, &mut buffer).context("read", path)? < wanted {
                file.read_exact_at(offset, &mut buffer).context("read", path)?;
            }
            self.buffer = buffer.into();
            self.buffer_offset = offset;
        }
        let start = (offset - self.buffer_offset) as usize;
        Ok(self.buffer.slice(start..start + len as usize))
    }

    fn torn(&self) -> WalError {
        WalError::UnexpectedEof { file: self.path(), offset: self.offset }
    }

    fn torn_or_corrupt(&self, reason: impl FnOnce() -> String) -> WalError {
        if self.is_last() { self.torn() } else { self.corrupt(reason()) }
    }

    fn corrupt(&self, reason: String) -> WalError {
        WalError::Corrupt { file: self.path(), offset: self.offset, reason }
    }
}

#[cfg(test)]
mod tests {
    use disk::{Disk, MemDisk, Open};
    use std::assert_matches;

    use super::*;
    use crate::frame::Encoder;

    /// After a failed sync, the kernel may drop a page that was just read, and the old zeros come back.
    #[test]
    fn a_second_read_notices_that_the_last_record_has_vanished() {
        let mut encoder = Encoder::new(0);
        encoder.crc();
        encoder.metadata(b"first");
        let first_end = encoder.bytes().len();
        encoder.metadata(b"second");
        let path = PathBuf::from("/segment");
        let file = MemDisk::new(0).open(&path, Open::Create { mode: 0o600 }).unwrap();
        file.write_all_at(0, encoder.bytes()).unwrap();
        let segments = [Segment { path, file: file.clone() }];
        let mut reader = Reader::new(&segments).unwrap();
        while reader.next().unwrap().is_some() {}
        reader.reread_last_segment().unwrap();

        file.write_all_at(first_end as u64, &vec![0; encoder.bytes().len() - first_end]).unwrap();
        let error = reader.reread_last_segment().unwrap_err();
        assert_matches!(error, WalError::Corrupt { offset, .. } if offset == first_end as u64, "{error}");
    }
}
