//! The names and headers of an archive's objects (`docs/formats/archive.md`).

use bytes::Bytes;

use crate::time::Time;

/// A piece may record a lower revision than its actual one, but by less than this. A restore raises the revision by
/// more.
pub const REVISION_LAG_MAX: i64 = 100_000_000;

pub(crate) const DESCRIPTOR: &str = "descriptor";
pub(crate) const PIECES: &str = "log";
pub(crate) const MANIFESTS: &str = "snapshots";
pub(crate) const PARTS: &str = "parts";

/// The highest number that the name of a part has room for.
pub(crate) const PART_MAX: u64 = 99_999_999;

pub(crate) fn piece_name(number: u64) -> String {
    format!("{PIECES}/{number:012}")
}

/// A full snapshot has the number of the piece at whose end it was taken.
pub(crate) fn manifest_name(snapshot: u64) -> String {
    format!("{MANIFESTS}/{snapshot:012}")
}

pub(crate) fn part_name(snapshot: u64, part: u64) -> String {
    format!("{PARTS}/{snapshot:012}-{part:08}")
}

/// The number of the piece or snapshot that an object belongs to; `None` if the name is not one of an archive.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    let (folder, rest) = name.split_once('/')?;
    let is_number = |text: &str, digits| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = match folder {
        PARTS => rest.split_once('-').filter(|(_, part)| is_number(part, 8))?.0,
        _ => rest,
    };
    is_number(number, 12).then(|| number.parse().ok())?
}

/// Says whose archive this is.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Descriptor {
    #[prost(fixed64, tag = "1")]
    pub cluster_id: u64,
}

/// A state of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Position {
    /// Index and term of the last log entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// At the end of a piece that was cut for its size, the actual revision may be a little higher.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    #[prost(uint64, tag = "4")]
    pub(crate) time_us: u64,
}

impl Position {
    /// The time by the writer's clock. It never decreases within an archive.
    pub fn time(&self) -> Time {
        Time(self.time_us)
    }
}

/// Identifies a log entry, so that a writer can tell whether the archive continues its own log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Fingerprint {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(fixed32, tag = "3")]
    pub crc: u32,
}

impl Fingerprint {
    pub fn of(entry: &proto::raftpb::Entry) -> Fingerprint {
        Fingerprint { index: entry.index, term: entry.term, crc: crc32c::crc32c(&entry.data) }
    }
}

/// The header of a piece of the log. A writer needs only the newest header to continue the archive.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct PieceHeader {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The number of the first piece of the chain, which is a run of pieces without a gap. That piece is empty and has
    /// a full snapshot, unless the snapshot's upload was interrupted.
    #[prost(uint64, tag = "2")]
    pub chain: u64,
    /// The piece covers the entries after this index, up to `end`.
    #[prost(uint64, tag = "3")]
    pub after_index: u64,
    #[prost(message, required, tag = "4")]
    pub end: Position,
    /// Identifies the last entry with data up to `end`, if a writer has seen one.
    #[prost(message, optional, tag = "5")]
    pub fingerprint: Option<Fingerprint>,
    #[prost(fixed64, tag = "6")]
    pub writer_id: u64,
    #[prost(uint64, tag = "7")]
    pub writer_term: u64,
    #[prost(bool, tag = "8")]
    pub writer_leads: bool,
    /// When a scheduled check last passed; 0 if none has.
    #[prost(uint64, tag = "9")]
    pub verified_us: u64,
    /// Whether a writer has seen the cluster with more than one member. Releases up to 0.1.0 don't say.
    #[prost(bool, tag = "10")]
    pub had_other_members: bool,
}

/// A log entry in the body of a piece.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Change {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The revision after the entry; 0 if the writer did not know it.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    /// The latest time at which the entry can have been applied.
    #[prost(uint64, tag = "4")]
    pub time_us: u64,
    #[prost(bytes = "bytes", tag = "5")]
    pub data: Bytes,
}

/// Describes a full snapshot. It is written after all parts.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Manifest {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) chain: u64,
    #[prost(message, required, tag = "3")]
    pub position: Position,
    /// The writer's clock as it was, even if that is before the time of `position`.
    #[prost(uint64, tag = "4")]
    pub(crate) clock_us: u64,
    #[prost(uint64, tag = "5")]
    pub database_bytes: u64,
    /// The sum of the parts' sizes in the store.
    #[prost(uint64, tag = "6")]
    pub stored_bytes: u64,
    #[prost(uint64, tag = "7")]
    pub(crate) parts: u64,
    // Releases up to 0.4.0 have written a number with tag 8, so that tag can't be used again.
    #[prost(bool, tag = "9")]
    pub(crate) lease_checkpoint_persist: bool,
    #[prost(fixed64, tag = "10")]
    pub(crate) cluster_id: u64,
    /// The member that took the snapshot. Releases up to 0.3.0 don't record it.
    #[prost(fixed64, tag = "11")]
    pub(crate) author_id: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_the_archive_have_numbers() {
        assert_eq!([piece_name(7), manifest_name(7), part_name(7, 3)].map(|name| number_of(&name)), [Some(7); 3]);
        for name in ["log/7", "log/000000000007.bak", "log/+00000000007", "parts/000000000007-notes", "descriptor"] {
            assert_eq!(number_of(name), None, "{name}");
        }
    }
}
