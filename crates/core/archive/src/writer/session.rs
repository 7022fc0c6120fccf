//! The work of the member that writes: which object is next, and the sending of pieces.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::known::Head;
use super::snapshot::Upload;
use super::{Context, Member, Notice, Now, Run};
use crate::error::{Error, Result};
use crate::format::{self, PieceHeader};
use crate::marks::Mark;

/// An entry waits this long for others to share its piece. Object stores charge by the request.
const PIECE_DELAY: Duration = Duration::from_secs(3);
/// During an upload, an empty piece at this interval tells the other members that the writer is alive.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);

/// The state of a member while it is the writer, from its takeover until it returns to standby.
pub(super) struct Session {
    /// The next piece is due even if it is empty.
    pub is_piece_required: bool,
    pub run: Run,
    staged: Option<StagedPiece>,
    turn: Turn,
    pub upload: Option<Upload>,
    /// The objects to delete, in order.
    pub expired: VecDeque<String>,
}

/// The result of a step that has not failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Idle,
    Worked,
    FoundLoss,
    /// Another writer has created the piece with the next number.
    NumberTaken,
    /// Another writer has marked the snapshot as abandoned.
    SnapshotAbandoned,
}

/// Pieces and the parts of a snapshot take turns, so that a backlog of one does not starve the other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    Piece,
    Part,
}

/// An encoded piece. After a failed upload it is unknown whether the store has it, so each retry sends the same bytes.
struct StagedPiece {
    header: PieceHeader,
    content: Bytes,
    kind: PieceKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PieceKind {
    Entries,
    /// An empty piece that gives a snapshot its number.
    Announcement,
}

impl Session {
    /// The archive ends at `after_index`. The first piece tells the other members of the new writer.
    pub fn new(after_index: u64) -> Session {
        let run = Run { after_index, last_index: after_index };
        Session {
            is_piece_required: true,
            run,
            staged: None,
            turn: Turn::Piece,
            upload: None,
            expired: VecDeque::new(),
        }
    }

    /// Continues what an earlier step could not finish; `None` if there is nothing to continue.
    pub fn resume(&mut self, context: &mut Context, now: Now) -> Result<Option<Step>> {
        if self.upload.take_if(|upload| upload.has_stalled(now)).is_some() {
            return Err(Error::Stalled);
        }
        self.staged.is_some().then(|| self.send_piece(context, now)).transpose()
    }

    /// Creates or deletes the next object.
    pub fn write(&mut self, context: &mut Context, member: &mut dyn Member, applied: Mark, now: Now) -> Result<Step> {
        // A snapshot that is being uploaded belongs to the old chain.
        self.upload.take_if(|upload| upload.manifest.is_some() && !context.archive.head.is_open());
        // Expiry comes first, or snapshots that take longer than their interval would leave no time for it.
        if self.upload.is_none()
            && !self.is_expiry_due(context, now)
            && context.archive.is_snapshot_due(context.options.policy.snapshot_interval, now)
        {
            self.upload = Upload::begin(context, member, now);
        }
        let can_continue = context.archive.head.is_open();
        let is_parts_turn = std::mem::replace(&mut self.turn, Turn::Piece) == Turn::Part && self.upload.is_some();
        match &self.upload {
            Some(Upload { mark, manifest: None, .. }) if can_continue && mark.index > context.archive.end().index => {
                self.cut_piece(context, member, *mark)?;
            }
            Some(Upload { manifest: None, .. }) => self.announce_snapshot(context, member),
            _ if can_continue && !is_parts_turn && self.is_piece_due(context, now) => {
                self.cut_piece(context, member, applied)?;
            }
            Some(_) => return self.upload_next(context, member, now),
            None => return Ok(self.expire(context, now)),
        }
        self.send_piece(context, now)
    }

    /// Gives up the snapshot, and sends pieces until the archive has all applied entries.
    pub fn flush(&mut self, context: &mut Context, member: &mut dyn Member, now: Now) -> Result<Step> {
        self.upload = None;
        while context.archive.head.is_open() {
            if self.staged.is_none() {
                let archived = context.archive.end().index;
                let Some(applied) = context.marks.newest().filter(|applied| applied.index > archived) else { break };
                self.cut_piece(context, member, applied)?;
            } else if self.send_piece(context, now)? == Step::NumberTaken {
                return Ok(Step::NumberTaken);
            }
        }
        Ok(Step::Idle)
    }

    /// Ends the present failure, unless a part of a snapshot is still waiting to be accepted.
    pub fn succeeded(&self, context: &mut Context) {
        if !self.upload.as_ref().is_some_and(Upload::is_retrying) {
            context.recovered();
        }
    }

    fn is_piece_due(&self, context: &Context, now: Now) -> bool {
        self.is_piece_required
            || context.lag(now).is_some_and(|lag| lag >= PIECE_DELAY)
            || (self.upload.is_some() && context.archive.silence(now) >= HEARTBEAT_INTERVAL)
    }

    /// Stages the next piece with entries up to `last`, unless the log has lost them.
    fn cut_piece(&mut self, context: &mut Context, member: &mut dyn Member, last: Mark) -> Result<()> {
        let Head::Open(head) = context.archive.head else { return Ok(()) };
        match context.log.cut(&head, last, context.options.object_bytes)? {
            Some(cut) => {
                let header = PieceHeader { end: cut.end, fingerprint: cut.fingerprint, ..context.next_header(member) };
                self.stage(context, member, header, &cut.body, PieceKind::Entries);
            }
            None => {
                context.notices.push(Notice::Gap(head.end));
                context.archive.head = Head::Broken(head);
            }
        }
        Ok(())
    }

    pub fn stage(
        &mut self,
        context: &Context,
        member: &mut dyn Member,
        header: PieceHeader,
        body: &[u8],
        kind: PieceKind,
    ) {
        assert!(self.staged.is_none(), "piece {} would replace one that may be in the store", header.number);
        let (number, end) = (header.number, context.archive.end());
        assert!(
            header.end.time() >= end.time(),
            "piece {number} would go back from {} to {}",
            end.time(),
            header.end.time()
        );
        assert!(
            header.end.index >= end.index,
            "piece {number} would go back from {} to {}",
            end.index,
            header.end.index
        );
        if header.chain != number {
            assert_eq!(header.after_index, end.index, "piece {number} would leave a gap in chain {}", header.chain);
        }
        let content = context.objects.seal(&format::piece_name(header.number), &header, body, member.random());
        self.staged = Some(StagedPiece { header, content, kind });
        self.is_piece_required = false;
    }

    /// Sends the staged piece, if there is one.
    fn send_piece(&mut self, context: &mut Context, now: Now) -> Result<Step> {
        let Some(staged) = &self.staged else { return Ok(Step::Worked) };
        let is_ours = context.objects.create(&format::piece_name(staged.header.number), &staged.content)?;
        let Some(StagedPiece { header, content, kind }) = self.staged.take().filter(|_| is_ours) else {
            return Ok(Step::NumberTaken);
        };
        let last = context.archive.last_number;
        assert!(header.number.wrapping_sub(last) == 1, "piece {} was created after piece {last}", header.number);
        context.written_bytes += content.len() as u64;
        self.turn = Turn::Part;
        self.run.last_index = header.end.index;
        context.grown(Some(header), header.number, now);
        if let Some(upload) = self.upload.as_mut().filter(|upload| upload.manifest.is_none()) {
            upload.advanced_at = now.monotonic;
            if kind == PieceKind::Announcement {
                upload.announced(&header, &context.options);
            }
        }
        self.succeeded(context);
        Ok(Step::Worked)
    }
}

impl Context {
    /// The header of an empty piece after the newest one.
    pub(super) fn next_header(&self, member: &dyn Member) -> PieceHeader {
        let head = self.archive.head.piece().unwrap_or_default();
        // The term of a member that is cut off and keeps campaigning may never become the cluster's.
        let settled_term = head.writer_term.max(self.marks.newest().map_or(0, |mark| mark.term));
        PieceHeader {
            number: self.archive.last_number + 1,
            after_index: head.end.index,
            writer_id: self.options.member_id,
            writer_term: if member.is_leader() { member.term() } else { settled_term },
            writer_leads: member.is_leader(),
            verified_us: self.archive.verified.0,
            had_other_members: head.had_other_members || member.has_had_others(),
            ..head
        }
    }
}
