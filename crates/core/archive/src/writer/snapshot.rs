//! Takes a full snapshot and uploads it, one part at a time, between the pieces of the log.

use std::time::Duration;

use bytes::Bytes;
use mvcc::SnapshotChunks;

use super::{Member, Notice, Now, Pause, Writer};
use crate::error::Result;
use crate::format::{self, Fingerprint, Manifest, PieceHeader, Position};
use crate::marks::Mark;
use crate::time::Time;

/// A snapshot is given up if it has made no progress for this long.
const STALL_MAX: Duration = Duration::from_secs(120);

/// A snapshot on its way. It keeps the database from reusing pages, so it is given up if the store fails for long.
pub(super) struct Upload {
    chunks: SnapshotChunks,
    /// The state in the snapshot.
    pub mark: Mark,
    /// The writer's clock when the snapshot was taken.
    taken: Time,
    /// `None` until the archive has the piece at whose end the snapshot stands.
    pub manifest: Option<Manifest>,
    /// The next part or the manifest, encoded, and whether it is the manifest.
    unsent: Option<(Bytes, bool)>,
    pub advanced_at: Duration,
}

impl Upload {
    pub fn is_retrying(&self) -> bool {
        self.unsent.is_some()
    }

    pub fn has_stalled(&self, now: Now) -> bool {
        now.monotonic.saturating_sub(self.advanced_at) >= STALL_MAX
    }
}

impl Writer {
    pub(super) fn needs_snapshot(&self) -> bool {
        self.is_broken || self.head.is_none_or(|head| self.snapshot.is_none_or(|newest| newest.number < head.chain))
    }

    /// A clock that was set back by more than the interval counts too, so that it does not suspend snapshots.
    pub(super) fn is_snapshot_due(&self, now: Now) -> bool {
        let age = |newest: Manifest| Duration::from_micros(newest.clock_us.abs_diff(now.wall.0));
        self.must_snapshot
            || self.needs_snapshot()
            || self.snapshot.is_some_and(|newest| age(newest) >= self.options.policy.snapshot_interval)
    }

    /// Does nothing if the member has no suitable snapshot yet.
    pub(super) fn take_snapshot(&mut self, member: &mut dyn Member, now: Now) {
        let Some(source) = member.snapshot() else { return };
        let index = source.last().index;
        let mark = self.marks.from(index, 1).first().copied().filter(|mark| mark.index == index);
        let Some(mark) = mark.filter(|_| index >= self.archived_index()) else { return };
        let (chunks, taken, advanced_at) = (source.stream(), now.wall, now.monotonic);
        self.upload = Some(Upload { chunks, mark, taken, manifest: None, unsent: None, advanced_at });
    }

    /// Prepares the empty piece that gives the snapshot its number. If the log does not lead up to the snapshot, this
    /// piece starts a new chain.
    pub(super) fn announce_snapshot(&mut self, member: &mut dyn Member) {
        let Some(Upload { mark, taken, .. }) = self.upload else { return };
        let time_us = self.head.map_or(0, |head| head.end.time_us).max(taken.0).max(mark.at.wall.0);
        let end = Position { index: mark.index, term: mark.term, revision: mark.revision, time_us };
        let mut header = PieceHeader { after_index: mark.index, end, ..self.next_header(member) };
        if self.is_broken || self.head.is_none() {
            header.chain = header.number;
            // Without it, later writers can only compare revisions.
            header.fingerprint = self.log.entry(mark.index, mark).ok().flatten().as_ref().map(Fingerprint::of);
        }
        self.stage(member, header, &[], true);
    }

    /// The piece of [`Self::announce_snapshot`] is in the archive.
    pub(super) fn snapshot_announced(&mut self, piece: &PieceHeader) {
        let Some(upload) = &mut self.upload else { return };
        upload.manifest = Some(Manifest {
            number: piece.number,
            chain: piece.chain,
            position: piece.end,
            clock_us: upload.taken.0,
            database_bytes: upload.chunks.remaining(),
            stored_bytes: 0,
            parts: 0,
            cluster_id: self.options.cluster_id,
            lease_ttl_secs_min: self.options.lease_ttl_secs_min,
            lease_checkpoint_persist: self.options.lease_checkpoint_persist,
        });
    }

    /// Uploads the next part, or after the last one the manifest.
    pub(super) fn upload_next(&mut self, member: &mut dyn Member, now: Now) -> Result<Pause> {
        if let Err(error) = self.encode_next(member) {
            self.upload = None;
            return Err(error);
        }
        let Some(Upload { manifest: Some(manifest), unsent, advanced_at, .. }) = &mut self.upload else {
            return Ok(Pause::None);
        };
        let Some((content, is_manifest)) = unsent.clone() else { return Ok(Pause::None) };
        let name = match is_manifest {
            true => format::manifest_name(manifest.number),
            false => format::part_name(manifest.number, manifest.parts),
        };
        if !self.objects.create(&name, &content)? {
            // Another writer has marked the snapshot as abandoned.
            self.stand_by();
        } else if is_manifest {
            self.notices.push(Notice::SnapshotArchived(*manifest));
            (self.snapshot, self.upload) = (Some(*manifest), None);
            (self.must_snapshot, self.expire_at) = (false, Some(now.monotonic));
        } else {
            (*unsent, *advanced_at) = (None, now.monotonic);
            manifest.parts += 1;
            manifest.stored_bytes += content.len() as u64;
        }
        self.written_bytes += content.len() as u64;
        Ok(Pause::None)
    }

    fn encode_next(&mut self, member: &mut dyn Member) -> Result<()> {
        let Some(Upload { chunks, manifest: Some(manifest), unsent: unsent @ None, .. }) = &mut self.upload else {
            return Ok(());
        };
        let mut part = Vec::new();
        while part.len() < self.options.object_bytes
            && let Some(chunk) = chunks.next_chunk()?
        {
            part.extend_from_slice(&chunk);
        }
        let content = match part.is_empty() {
            true => self.objects.seal(&format::manifest_name(manifest.number), manifest, &[], member.random()),
            false => {
                self.objects.seal(&format::part_name(manifest.number, manifest.parts), &(), &part, member.random())
            }
        };
        *unsent = Some((content, part.is_empty()));
        Ok(())
    }
}
