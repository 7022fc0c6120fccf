//! Takes a full snapshot and uploads it, one part at a time, between the pieces of the log.

use std::time::Duration;

use bytes::Bytes;
use mvcc::SnapshotChunks;

use super::session::{PieceKind, Session, Step};
use super::{Context, Member, Notice, Now, WriterOptions};
use crate::error::Result;
use crate::format::{self, Fingerprint, Manifest, PieceHeader, Position};
use crate::marks::Mark;
use crate::time::Time;

/// A snapshot is given up if it has made no progress for this long.
const STALL_MAX: Duration = Duration::from_mins(2);

/// A snapshot that is being uploaded. It keeps the database from reusing pages, so it is abandoned if the store keeps
/// failing.
pub(super) struct Upload {
    chunks: SnapshotChunks,
    /// The state in the snapshot.
    pub mark: Mark,
    /// The writer's clock when the snapshot was taken.
    taken: Time,
    /// `None` until the archive has the piece at whose end the snapshot stands.
    pub manifest: Option<Manifest>,
    /// The next object, encoded.
    unsent: Option<(ObjectKind, Bytes)>,
    pub advanced_at: Duration,
}

#[derive(Clone, Copy)]
enum ObjectKind {
    Part,
    Manifest,
}

impl ObjectKind {
    /// The name of the next object of this kind.
    fn name(self, manifest: &Manifest) -> String {
        match self {
            ObjectKind::Part => format::part_name(manifest.number, manifest.parts),
            ObjectKind::Manifest => format::manifest_name(manifest.number),
        }
    }
}

impl Upload {
    /// `None` if the member has no suitable snapshot yet.
    pub fn begin(context: &Context, member: &mut dyn Member, now: Now) -> Option<Upload> {
        // A snapshot of this member would be doubted immediately, which would trigger another one.
        if !context.is_sound(member) {
            return None;
        }
        let source = member.snapshot()?;
        let index = source.last().index;
        let mark = context.marks.from(index, 1).first().copied().filter(|mark| mark.index == index);
        let mark = mark.filter(|_| index >= context.archive.end().index)?;
        let (chunks, taken, advanced_at) = (source.stream(), now.wall, now.monotonic);
        Some(Upload { chunks, mark, taken, manifest: None, unsent: None, advanced_at })
    }

    pub fn is_retrying(&self) -> bool {
        self.unsent.is_some()
    }

    pub fn has_stalled(&self, now: Now) -> bool {
        now.monotonic.saturating_sub(self.advanced_at) >= STALL_MAX
    }

    /// The piece of [`Session::announce_snapshot`] is in the archive.
    pub fn announced(&mut self, piece: &PieceHeader, options: &WriterOptions) {
        assert_eq!(piece.end.index, self.mark.index, "snapshot {} must stand at the end of its piece", piece.number);
        self.manifest = Some(Manifest {
            number: piece.number,
            chain: piece.chain,
            position: piece.end,
            clock_us: self.taken.0,
            database_bytes: self.chunks.remaining(),
            stored_bytes: 0,
            parts: 0,
            cluster_id: options.cluster_id,
            lease_checkpoint_persist: options.lease_checkpoint_persist,
            author_id: options.member_id,
        });
    }

    fn encode_next(&mut self, context: &Context, member: &mut dyn Member) -> Result<()> {
        let Upload { chunks, manifest: Some(manifest), unsent: unsent @ None, .. } = self else { return Ok(()) };
        let mut part = Vec::new();
        while part.len() < context.options.object_bytes
            && let Some(chunk) = chunks.next_chunk()?
        {
            part.extend_from_slice(&chunk);
        }
        let kind = if part.is_empty() { ObjectKind::Manifest } else { ObjectKind::Part };
        let content = match kind {
            ObjectKind::Part => context.objects.seal(&kind.name(manifest), &(), &part, member.random()),
            ObjectKind::Manifest => {
                assert_eq!(chunks.remaining(), 0, "snapshot {} would be completed without its end", manifest.number);
                context.objects.seal(&kind.name(manifest), manifest, &[], member.random())
            }
        };
        *unsent = Some((kind, content));
        Ok(())
    }
}

impl Session {
    /// Prepares the empty piece that gives the snapshot its number. If the log does not lead up to the snapshot, this
    /// piece starts a new chain.
    pub fn announce_snapshot(&mut self, context: &mut Context, member: &mut dyn Member) {
        let Some(Upload { mark, taken, .. }) = self.upload else { return };
        let time_us = context.archive.end().time_us.max(taken.0).max(mark.at.wall.0);
        let end = Position { index: mark.index, term: mark.term, revision: mark.revision, time_us };
        let mut header = PieceHeader { after_index: mark.index, end, ..context.next_header(member) };
        if !context.archive.head.is_open() {
            header.chain = header.number;
            // Without it, later writers can only compare revisions.
            header.fingerprint = context.log.entry(mark.index, mark).ok().flatten().as_ref().map(Fingerprint::of);
        }
        self.stage(context, member, header, &[], PieceKind::Announcement);
    }

    /// Uploads the next part, or after the last one the manifest.
    pub fn upload_next(&mut self, context: &mut Context, member: &mut dyn Member, now: Now) -> Result<Step> {
        if let Some(Err(error)) = self.upload.as_mut().map(|upload| upload.encode_next(context, member)) {
            self.upload = None;
            return Err(error);
        }
        let Some(Upload { manifest: Some(manifest), unsent, advanced_at, .. }) = &mut self.upload else {
            return Ok(Step::Worked);
        };
        let Some((kind, content)) = unsent.clone() else { return Ok(Step::Worked) };
        let is_ours = context.objects.create(&kind.name(manifest), &content)?;
        context.written_bytes += content.len() as u64;
        match kind {
            _ if !is_ours => return Ok(Step::SnapshotAbandoned),
            ObjectKind::Part => {
                (*unsent, *advanced_at) = (None, now.monotonic);
                manifest.parts += 1;
                manifest.stored_bytes += content.len() as u64;
            }
            ObjectKind::Manifest => {
                context.notices.push(Notice::SnapshotArchived(*manifest));
                (context.archive.snapshot, context.archive.is_damaged) = (Some(*manifest), false);
                context.archive.proved_at = None;
                context.expiry.due_at = Some(now.monotonic);
                self.upload = None;
            }
        }
        context.recovered();
        Ok(Step::Worked)
    }
}
