//! Log segments, snapshot files and the layout of a member directory, in etcd's format (`docs/formats/wal.md`,
//! `docs/formats/snap.md`).
//!
//! All access goes through [`disk::Disk`]. This crate uses no threads and no clock, and its only rule from raft is
//! that a later record of an index replaces the earlier entries from there on.
//!
//! - [`Wal`] appends: [`Wal::create`], [`Wal::open`], [`Wal::save`] and [`Wal::sync`] (separate, so that one sync can
//!   cover many saves), [`Wal::save_snapshot`], [`Wal::release_to`].
//! - [`read_all`], [`verify`] and [`valid_snapshot_records`] read without locks; [`repair`] truncates a torn tail.
//! - A read skips damage if the snapshot or the database has the affected entries ([`SkippedDamage`]).
//! - [`Tail`] follows the committed entries of a log that is being written.
//! - [`LogStart`] is the snapshot after which a log is read, and [`LogScrub`] checks all segments.
//! - [`SnapFiles`] manages the `.snap` files, [`MemberDir`] the paths of a member and the purging of old files.
//! - [`layout`] has all names in a data directory, and [`aside`] keeps data that a member discards.

pub mod aside;
mod collect;
mod durable;
mod error;
mod frame;
mod gaps;
pub mod layout;
mod log;
mod mark;
mod member;
mod names;
mod open;
mod reader;
mod remains;
mod salvage;
mod scrub;
mod skip;
mod snap;
mod start;
mod tail;

pub use collect::{Contents, Thinning};
pub use error::WalError;
pub use log::{InitialRecords, Options, SEGMENT_BYTES, Wal};
pub use mark::{CommitMark, LogSpan};
pub use member::{MemberDir, PreparedDir};
pub use names::exists;
pub use open::{
    Opened, Repaired, identity, needed_segments, read_all, read_beside_database, repair, valid_snapshot_records, verify,
};
pub use remains::Remains;
pub use salvage::read_after_damage;
pub use scrub::{LogDamage, LogScrub};
pub use skip::SkippedDamage;
pub use snap::{LoadedSnapshot, SnapFiles};
pub use start::LogStart;
pub use tail::Tail;

/// Members of 3.4 up to 3.4.45 and of 3.5 up to 3.5.4 cannot read a log with a record of this size. While such a
/// member may read the log, proposals must keep [`record_len`] below it.
pub const RECORD_BYTES_OLD_READERS: usize = 10 << 20;

/// The maximum size of an entry's record in bytes.
pub fn record_len(entry: &proto::raftpb::Entry) -> usize {
    const HEADERS_MAX: usize = 48;
    HEADERS_MAX + entry.data.len()
}

/// Whether a file with this name is a segment of a log.
pub fn is_segment_name(name: &str) -> bool {
    names::SegmentName::parse(name).is_some()
}
