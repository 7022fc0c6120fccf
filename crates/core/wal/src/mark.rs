//! Marks: small files that record a fact about the log, and that can detect whether the log has been replaced.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, File, FileId, Open};
use proto::etcdserverpb::Metadata;

use crate::{MemberDir, layout, names};

/// The index, and a CRC-32C of it and of the IDs of the log.
const INDEX_BYTES: usize = 12;
/// The number of newest segments that the mark lists after the index. If more segments are lost, the database is ahead
/// of the log, which reveals the loss.
const SEGMENTS_MAX: usize = 8;
const FILE_ID_BYTES: usize = 16;

/// Records up to which committed entry the log has been synced.
///
/// In the log alone, a write that a power failure interrupted looks the same as synced records that were damaged later:
/// both look like the end of the log. The mark tells them apart. It is written after a sync and is not synced itself,
/// so it may be behind, but never ahead.
///
/// An older copy of a log also looks the same as a log that has lost its end. So the mark lists the files of the
/// segments, and is valid only while the last segment is one of these files.
pub struct CommitMark {
    disk: Arc<dyn Disk>,
    dir: MemberDir,
    /// `None` if the file can't be written. The member then works without this check.
    file: Option<Arc<dyn File>>,
    identity: Metadata,
    /// The index in the mark at the start. After a power failure, it may be higher than the log's own commit index.
    index_min: u64,
}

impl CommitMark {
    /// `None` if the file is missing, damaged or of another log.
    pub fn read(disk: &dyn Disk, dir: &MemberDir, identity: Metadata) -> Option<u64> {
        let bytes = read_small(disk, &dir.path(layout::COMMIT_MARK)).ok()?;
        let (head, listed) = bytes.split_at_checked(INDEX_BYTES)?;
        let index = u64::from_le_bytes(*head.first_chunk()?);
        // Quorate 0.2.0 has listed no files.
        let is_same_log = listed.is_empty()
            || newest_segments(disk, dir).next().is_some_and(|last| listed.chunks(FILE_ID_BYTES).any(|id| id == last));
        (is_same_log && head == encode(identity, index)).then_some(index)
    }

    /// Like [`CommitMark::read`], but also if the log's files are copies. These may be older than the mark.
    pub fn read_for_any_files(disk: &dyn Disk, dir: &MemberDir, identity: Metadata) -> Option<u64> {
        let bytes = read_small(disk, &dir.path(layout::COMMIT_MARK)).ok()?;
        let index = u64::from_le_bytes(*bytes.first_chunk()?);
        bytes.starts_with(&encode(identity, index)).then_some(index)
    }

    /// Whether this member has written the file, for whichever log.
    pub fn is_of(disk: &dyn Disk, dir: &MemberDir, identity: Metadata) -> bool {
        CommitMark::read_for_any_files(disk, dir, identity).is_some()
    }

    /// Opens the mark with an index of at least `commit`. An existing mark beyond `last_index` belongs to a log that is
    /// gone, and is discarded.
    pub fn open(disk: Arc<dyn Disk>, dir: MemberDir, identity: Metadata, commit: u64, last_index: u64) -> CommitMark {
        let path = dir.path(layout::COMMIT_MARK);
        let earlier = CommitMark::read(disk.as_ref(), &dir, identity).unwrap_or(0);
        let is_lowered = earlier > last_index;
        let index = if is_lowered { commit } else { commit.max(earlier) };
        let open = || -> io::Result<Arc<dyn File>> {
            let file = disk.open(&path, Open::Create { mode: 0o600 })?;
            // In one write, so that an old index never gets the new list.
            file.write_all_at(0, &[&encode(identity, index)[..], &segment_list(disk.as_ref(), &dir)].concat())?;
            if is_lowered { file.sync_data().map(|()| file) } else { Ok(file) }
        };
        CommitMark { file: open().ok(), disk, dir, identity, index_min: index }
    }

    pub fn record(&self, index: u64) {
        let index = index.max(self.index_min);
        let _stays_behind = self.file.as_ref().map(|file| file.write_all_at(0, &encode(self.identity, index)));
    }

    /// Sends the mark to the device, without the cost of a sync.
    pub fn write_back(&self) {
        self.file.iter().for_each(|file| file.start_write_back());
    }

    /// Call this after a new segment has begun. Until then, the mark is not valid.
    pub fn list_segments(&self) {
        let list = segment_list(self.disk.as_ref(), &self.dir);
        let _stays_behind = self.file.as_ref().map(|file| file.write_all_at(INDEX_BYTES as u64, &list));
    }
}

fn encode(identity: Metadata, index: u64) -> [u8; INDEX_BYTES] {
    let covered = [identity.cluster_id, identity.node_id, index].map(u64::to_le_bytes);
    let mut bytes = [0; INDEX_BYTES];
    bytes[..8].copy_from_slice(&index.to_le_bytes());
    bytes[8..].copy_from_slice(&crc32c::crc32c(covered.as_flattened()).to_le_bytes());
    bytes
}

/// Padded with zeros, so that it covers an earlier list.
fn segment_list(disk: &dyn Disk, dir: &MemberDir) -> Vec<u8> {
    let mut list: Vec<u8> = newest_segments(disk, dir).flatten().collect();
    list.resize(SEGMENTS_MAX * FILE_ID_BYTES, 0);
    list
}

/// The newest segments, newest first. If they can't be listed, the member works without this check.
fn newest_segments(disk: &dyn Disk, dir: &MemberDir) -> impl Iterator<Item = Vec<u8>> {
    let (segments, _) = names::list(disk, dir.wal()).unwrap_or_default();
    let ids = segments.into_iter().rev().map_while(|name| disk.file_id(&dir.wal().join(name.file_name())).ok());
    let encode = |FileId { inode, created_unix_nanos }| [inode, created_unix_nanos].map(u64::to_le_bytes).concat();
    ids.take(SEGMENTS_MAX).map(encode)
}

fn read_small(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 512];
    let len = disk.open(path, Open::Read)?.read_at(0, &mut bytes)?;
    bytes.truncate(len);
    Ok(bytes)
}

/// The content of a mark that holds for one log, and only while its last entry is within these bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSpan {
    pub identity: Metadata,
    pub last_index_min: u64,
    pub last_index_max: u64,
}

impl LogSpan {
    /// Durably writes the mark.
    pub fn write(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let LogSpan { identity, last_index_min, last_index_max } = self;
        let line = format!("{} {} {last_index_min} {last_index_max}\n", identity.cluster_id, identity.node_id);
        let file = disk.open(path, Open::Create { mode: 0o600 })?;
        file.set_len(0)?;
        file.write_all_at(0, line.as_bytes())?;
        file.sync_all()?;
        disk.sync_dir(&crate::member::parent(path))
    }

    /// Whether the mark at this path belongs to another log. A damaged mark, or an empty one as in Quorate 0.2.0, does
    /// not prove that.
    pub fn is_stale(disk: &dyn Disk, path: &Path, identity: Metadata, last_index: u64) -> bool {
        let text = read_small(disk, path).ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
        let numbers: Vec<u64> = text.split_whitespace().map_while(|word| word.parse().ok()).collect();
        let [cluster_id, node_id, min, max] = numbers[..] else { return false };
        identity != Metadata { node_id, cluster_id } || !(min..=max).contains(&last_index)
    }
}
