//! Reads the intact end of a damaged log, for recovery. A member must not start from it: votes may be missing.
//!
//! Each record has the checksum of the log up to its end. So any intact record lets a reader check all that follow.

use std::path::Path;

use disk::Disk;
use proto::walpb;

use crate::collect::{Collector, Thinning};
use crate::frame::WORD_BYTES;
use crate::gaps::{content_of, record_at};
use crate::open::{identity, open_for_reading, torn_end};
use crate::reader::{Reader, Segment};
use crate::{Contents, WalError, names};

/// Where a reader can begin.
#[derive(Clone, Copy, Default)]
struct Position {
    segment: usize,
    offset: u64,
    crc: u32,
}

/// The entries after the committed entry `after`. `None` unless all of them are in the records after the last damage.
pub fn read_after_damage(disk: &dyn Disk, dir: &Path, after: &walpb::Snapshot) -> Result<Option<Contents>, WalError> {
    let (all, _) = names::list(disk, dir)?;
    let run = names::newest_run(&all);
    let segments = open_for_reading(disk, dir, names::from_index(run, after.index).unwrap_or(run))?;
    let Some(identity) = identity(disk, dir).filter(|_| !segments.is_empty()) else { return Ok(None) };
    let start = last_run(&segments)?;
    let mut reader = Reader::resume(&segments[start.segment..], start.offset, start.crc)?;
    let mut collector = Collector::new(after, Thinning::NONE);
    let torn_at = match torn_end(collector.read_to_end(&mut reader)) {
        Err(error) if error.is_damage() => return Ok(None),
        outcome => outcome?,
    };
    // An entry of an earlier term was replaced, together with the one before it.
    let is_replaced = collector.contents.entries.first().is_some_and(|entry| entry.term < after.term);
    let is_whole = collector.last_entry >= after.index && !is_replaced;
    Ok(is_whole.then_some(Contents { identity, torn_at, ..collector.contents }))
}

/// The beginning of the last run of intact records.
fn last_run(segments: &[Segment]) -> Result<Position, WalError> {
    let mut start = Position::default();
    loop {
        let mut reader = Reader::resume(&segments[start.segment..], start.offset, start.crc)?;
        loop {
            match reader.next() {
                Ok(Some(_)) => {}
                Err(error) if !error.is_damage() => return Err(error),
                Ok(None) | Err(_) => break,
            }
        }
        let stopped_in = segments.iter().position(|segment| segment.path == reader.path()).unwrap_or(segments.len());
        match next_intact(segments, stopped_in, reader.offset() + WORD_BYTES as u64)? {
            Some(next) => start = next,
            None => return Ok(start),
        }
    }
}

/// The position after the first record from here on whose successor has the right checksum.
fn next_intact(segments: &[Segment], first: usize, mut from: u64) -> Result<Option<Position>, WalError> {
    for (segment, opened) in segments.iter().enumerate().skip(first) {
        let bytes = content_of(opened)?;
        for offset in (from as usize..bytes.len()).step_by(WORD_BYTES) {
            let Some((record, end)) = record_at(&bytes, offset) else { continue };
            let is_continued = record_at(&bytes, end)
                .is_some_and(|(next, _)| next.crc == crc32c::crc32c_append(record.crc, &next.data));
            if is_continued {
                return Ok(Some(Position { segment, offset: end as u64, crc: record.crc }));
            }
        }
        from = 0;
    }
    Ok(None)
}
