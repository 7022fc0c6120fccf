//! Continues reading after damaged records.
//!
//! Each record has the checksum of the log up to its end, so the next record can be checked without any earlier ones. A
//! *gap* extends from a damaged record to the next record that passes this check. [`crate::skip`] decides whether a log
//! is usable despite a gap.

use bytes::Bytes;
use prost::Message;
use proto::walpb;

use crate::WalError;
use crate::error::Context;
use crate::frame::{
    FRAME_BYTES_MIN, RecordType, WORD_BYTES, checksum_by_position, length_by_head, padding, record_bytes,
};
use crate::reader::{Reader, Record, Segment};

/// The sizes that the fields before the data of a record can have.
const HEAD_BYTES: std::ops::RangeInclusive<usize> = 4..=14;
/// Enough for the first two records of a segment.
const HEAD_OF_SEGMENT_BYTES: usize = 512;

pub(crate) enum Item {
    Record(Record),
    Gap(Gap),
}

pub(crate) struct Gap {
    /// The error that a strict reader found at the start of the gap.
    pub(crate) damage: WalError,
    pub(crate) bytes: Bytes,
    /// Whether the next record continues the checksum of the damaged one, so that no other lies between them.
    pub(crate) is_one_record: bool,
}

/// Where a reader can go on after a gap.
pub(crate) struct Resumption {
    pub(crate) offset: usize,
    pub(crate) crc: u32,
    pub(crate) is_one_record: bool,
}

/// A reader that skips gaps. It fails if no intact record follows the damage, as with a torn tail, or if the segments
/// do not belong together.
pub(crate) struct GapReader<'a> {
    /// The current one and those after it.
    segments: &'a [Segment],
    /// Reads only the current one.
    pub(crate) reader: Reader<'a>,
    content: Option<Bytes>,
}

impl<'a> GapReader<'a> {
    pub(crate) fn new(segments: &'a [Segment]) -> Result<GapReader<'a>, WalError> {
        Ok(GapReader { segments, reader: Reader::new(&segments[..segments.len().min(1)])?, content: None })
    }

    /// `None` at the end of the log, after which the file has only zeros.
    pub(crate) fn next(&mut self) -> Result<Option<Item>, WalError> {
        while !self.segments.is_empty() {
            let damage = match self.reader.next() {
                Ok(Some(record)) => return Ok(Some(Item::Record(record))),
                Ok(None) if self.is_at_hole()? => {
                    let reason = "zeros have replaced a record".into();
                    WalError::Corrupt { file: self.reader.path(), offset: self.reader.offset(), reason }
                }
                Ok(None) if self.segments.len() == 1 => break,
                Ok(None) => {
                    self.enter_next_segment(self.reader.crc())?;
                    continue;
                }
                Err(error) if error.is_damage() && !self.is_at_foreign_head()? => error,
                Err(error) => return Err(error),
            };
            return self.cross(damage).map(|gap| Some(Item::Gap(gap)));
        }
        Ok(None)
    }

    /// Like [`GapReader::next`], but treats a possibly interrupted write as the end of the log, as a strict reader
    /// does.
    pub(crate) fn next_until_tear(&mut self) -> Result<Option<Item>, WalError> {
        // A segment gets its name only after its first records are written.
        if self.segments.len() > 1 || self.reader.offset() <= FRAME_BYTES_MIN {
            return self.next();
        }
        match self.reader.next() {
            Err(error) if error.is_damage() && !matches!(error, WalError::UnexpectedEof { .. }) => self.next(),
            outcome => outcome.map(|record| record.map(Item::Record)),
        }
    }

    /// Whether the reader has failed at the head of a segment although the head is intact. Such a segment belongs to
    /// another log.
    fn is_at_foreign_head(&mut self) -> Result<bool, WalError> {
        if self.reader.offset() > 0 {
            return Ok(false);
        }
        let content = self.content()?;
        let Some((first, end)) = record_at(&content, 0) else { return Ok(false) };
        Ok(first.crc != self.reader.crc()
            && record_at(&content, end).is_some_and(|(next, _)| continues(&next, first.crc)))
    }

    /// Whether the zeros at which the reader has stopped are not the end of the segment.
    fn is_at_hole(&mut self) -> Result<bool, WalError> {
        let offset = self.reader.offset() as usize;
        let content = self.content()?;
        let lacks_end = self.first_crc_of_next()?.is_some_and(|crc| crc != self.reader.crc());
        Ok(offset < content.len() && ((offset > 0 && lacks_end) || written_len(&content) > offset))
    }

    fn cross(&mut self, damage: WalError) -> Result<Gap, WalError> {
        let (offset, crc) = (self.reader.offset() as usize, self.reader.crc());
        let content = self.content()?;
        if let Some(next) = resumption(&content, offset, crc) {
            self.reader = Reader::resume(&self.segments[..1], next.offset as u64, next.crc)?;
            let bytes = Bytes::copy_from_slice(&content[offset..next.offset]);
            // The first record links a segment to the previous one. If it is damaged, any number of records may be
            // missing from the previous segment.
            return Ok(Gap { damage, bytes, is_one_record: next.is_one_record && offset > 0 });
        }
        if self.segments.len() == 1 {
            return Err(damage);
        }
        let next_crc = self.first_crc_of_next()?;
        self.enter_next_segment(next_crc.unwrap_or(crc))?;
        let checksums = possible_checksums(&content, offset, crc);
        let is_one_record = offset > 0 && next_crc.is_some_and(|crc| checksums.contains(&crc));
        Ok(Gap { damage, bytes: Bytes::copy_from_slice(content.get(offset..).unwrap_or_default()), is_one_record })
    }

    fn enter_next_segment(&mut self, crc: u32) -> Result<(), WalError> {
        self.segments = &self.segments[1..];
        self.content = None;
        self.reader = Reader::resume(&self.segments[..1], 0, crc)?;
        Ok(())
    }

    /// The checksum with which the current segment has ended, according to the next one.
    fn first_crc_of_next(&self) -> Result<Option<u32>, WalError> {
        let Some(Segment { path, file }) = self.segments.get(1) else { return Ok(None) };
        let mut frame = [0; 2 * WORD_BYTES];
        file.read_at(0, &mut frame).context("read", path)?;
        Ok(record_at(&frame, 0).map(|(record, _)| record.crc))
    }

    fn content(&mut self) -> Result<Bytes, WalError> {
        let content = self.content.take().map_or_else(|| content_of(&self.segments[0]), Ok)?;
        Ok(self.content.insert(content).clone())
    }
}

pub(crate) fn content_of(Segment { path, file }: &Segment) -> Result<Bytes, WalError> {
    let mut bytes = vec![0; file.len().context("stat", path)? as usize];
    file.read_exact_at(0, &mut bytes).context("read", path)?;
    Ok(bytes.into())
}

/// The first record of a segment that can be checked after the damaged frame at `damaged`. `crc` is the checksum of
/// all before that frame.
pub(crate) fn resumption(segment: &[u8], damaged: usize, crc: u32) -> Option<Resumption> {
    let checksums = possible_checksums(segment, damaged, crc);
    // A value may contain what looks like records, so the search leaves out a frame whose length is certain.
    let by_head = segment.get(damaged + WORD_BYTES..).and_then(length_by_head);
    let certain = length_at(segment, damaged).filter(|length| by_head == Some(*length));
    let from = damaged + WORD_BYTES + certain.map_or(0, |length| (length + padding(length)) as usize);
    (from..written_len(segment)).step_by(WORD_BYTES).find_map(|offset| {
        let (record, end) = record_at(segment, offset)?;
        if let Some(crc) = checksums.iter().find(|crc| continues(&record, **crc)) {
            return Some(Resumption { offset, crc: *crc, is_one_record: true });
        }
        let (next, _) = record_at(segment, end)?;
        continues(&next, record.crc).then_some(Resumption { offset: end, crc: record.crc, is_one_record: false })
    })
}

/// The data of the second record of a segment, which is its metadata, if that is intact. The first one may be damaged.
pub(crate) fn metadata_of(Segment { path, file }: &Segment) -> Result<Option<Bytes>, WalError> {
    let mut head = [0; HEAD_OF_SEGMENT_BYTES];
    file.read_at(0, &mut head).context("read", path)?;
    let Some((record, _)) = record_at(&head, FRAME_BYTES_MIN as usize) else { return Ok(None) };
    // The first segment begins with the checksum 0.
    let mut checksums = checksum_by_position(&head[WORD_BYTES..]).into_iter().chain([0]);
    Ok(checksums.any(|crc| continues(&record, crc)).then_some(record.data))
}

fn continues(record: &walpb::Record, crc: u32) -> bool {
    !record.data.is_empty() && record.crc == crc32c::crc32c_append(crc, &record.data)
}

/// The possible values of the running checksum after a damaged record: the stored one, or the checksum of its data for
/// each offset at which the data may begin.
fn possible_checksums(segment: &[u8], damaged: usize, crc: u32) -> Vec<u32> {
    let rest = segment.get(damaged + WORD_BYTES..).unwrap_or_default();
    let record = length_at(segment, damaged).and_then(|length| rest.get(..usize::try_from(length).ok()?));
    let computed = HEAD_BYTES.filter_map(|head| record?.get(head..).filter(|data| !data.is_empty()));
    let computed = computed.map(|data| crc32c::crc32c_append(crc, data));
    // A reader takes 0 for the beginning of a log.
    checksum_by_position(rest).into_iter().chain(computed).filter(|crc| *crc != 0).collect()
}

/// The length without the zeros at the end.
fn written_len(segment: &[u8]) -> usize {
    const ZEROS: [u8; 4096] = [0; _];
    let blocks = segment.chunks(ZEROS.len()).rposition(|block| *block != ZEROS[..block.len()]).map_or(0, |n| n + 1);
    let written = &segment[..segment.len().min(blocks * ZEROS.len())];
    written.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// The length of a record according to its length word.
fn length_at(segment: &[u8], offset: usize) -> Option<u64> {
    record_bytes(u64::from_le_bytes(*segment.get(offset..)?.first_chunk()?)).filter(|length| *length > 0)
}

/// Does not check the record. Also returns the offset of the next frame.
pub(crate) fn record_at(segment: &[u8], offset: usize) -> Option<(walpb::Record, usize)> {
    let length = length_at(segment, offset)?;
    let record = walpb::Record::decode(segment[offset + WORD_BYTES..].get(..usize::try_from(length).ok()?)?).ok()?;
    RecordType::from_number(record.record_type)?;
    Some((record, offset + WORD_BYTES + (length + padding(length)) as usize))
}
