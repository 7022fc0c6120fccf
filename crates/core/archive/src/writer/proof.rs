//! Checks that the store still has the chain that leads to the end of the archive: the newest snapshot with its parts,
//! and each piece after it. Listings reveal missing objects, and the newest pieces are read to check that they fit
//! together.
//!
//! A member that finds a loss never reuses the numbers of the lost pieces, because they may reappear.

use super::known::{Head, Loss};
use super::{Context, Notice, Now};
use crate::error::{Error, Result};
use crate::format::{self, Manifest, PieceHeader};
use crate::store::StoreError;

/// More than a writer creates between two proofs, unless they are large.
const READ_PIECES_MAX: usize = 32;
const READ_BYTES_MAX: u64 = 4 << 20;

impl Context {
    /// The archive must have been read just before.
    pub(super) fn prove(&mut self, now: Now) -> Result<()> {
        let archive = &self.archive;
        if let (Some(head), Some(snapshot)) = (archive.head.piece(), archive.snapshot_of_chain()) {
            match self.read_chain(&snapshot, &head) {
                Ok(()) => {
                    self.notices.extend(self.archive.loss.take().map(|_| Notice::Recovered));
                    self.archive.proved = Some((head.chain, head.number));
                }
                Err(error) if !error.is_damage() => return Err(error),
                // A newer snapshot has let this one expire meanwhile.
                Err(_) if self.objects.snapshots()?.last() > Some(&snapshot.number) => return Ok(()),
                Err(error) => self.note_loss(error.to_string()),
            }
        }
        self.archive.proved_at = Some(now.monotonic);
        Ok(())
    }

    /// Makes the writer start a new chain.
    pub(super) fn note_loss(&mut self, cause: String) {
        let Some(head) = self.archive.head.piece().filter(|_| !self.archive.is_lost()) else { return };
        (self.archive.head, self.archive.proved) = (Head::Broken(head), None);
        self.archive.loss = Some(Loss { chain: head.chain, cause: cause.clone() });
        self.archive.losses += 1;
        self.notices.push(Notice::Lost(cause));
    }

    fn read_chain(&self, snapshot: &Manifest, head: &PieceHeader) -> Result<()> {
        let missing = |name| Err(StoreError::Missing(name).into());
        let replaced = |name: String| Err(Error::damaged(&name, "it belongs to another copy of the archive"));
        if self.objects.manifest(snapshot.number)? != *snapshot {
            return replaced(format::manifest_name(snapshot.number));
        }
        self.read_parts(snapshot)?;
        let mut pieces = self.objects.pieces_after(snapshot.number - 1)?;
        // Another writer may have added pieces since this member last read the archive.
        pieces.retain(|(number, bytes)| *number <= self.archive.last_number && *bytes > 0);
        let mut listed = pieces.iter().map(|(number, _)| *number);
        if let Some(number) = (snapshot.number..=self.archive.last_number).find(|number| listed.next() != Some(*number))
        {
            return missing(format::piece_name(number));
        }
        let proved = self.archive.proved.map_or(0, |(_, number)| number);
        let (mut later, mut bytes) = (None::<PieceHeader>, 0);
        for (number, piece_bytes) in pieces.into_iter().rev().take(READ_PIECES_MAX) {
            let piece = self.objects.piece(number)?.header;
            let fits = later.map_or(piece == *head, |later| later.after_index == piece.end.index);
            if !fits || piece.chain != snapshot.chain || (number == snapshot.number && piece.end != snapshot.position) {
                return replaced(format::piece_name(number));
            }
            bytes += piece_bytes;
            if number <= proved || (bytes >= READ_BYTES_MAX && later.is_some()) {
                break;
            }
            later = Some(piece);
        }
        Ok(())
    }

    fn read_parts(&self, snapshot: &Manifest) -> Result<()> {
        let after = format::part_name(snapshot.number - 1, format::PART_MAX);
        let mut parts = self.objects.list(format::PARTS, Some(&after))?;
        parts.retain(|(number, _)| *number == snapshot.number);
        let mut listed = parts.iter().map(|(_, part)| &part.name);
        let mut names = (0..snapshot.parts).map(|part| format::part_name(snapshot.number, part));
        if let Some(name) = names.find(|name| listed.next() != Some(name)) {
            return Err(StoreError::Missing(name).into());
        }
        match parts.iter().take(snapshot.parts as usize).map(|(_, part)| part.size_bytes).sum::<u64>() {
            bytes if snapshot.stored_bytes == bytes => Ok(()),
            bytes => {
                let reason = format!("its parts have {bytes} bytes instead of {}", snapshot.stored_bytes);
                Err(Error::damaged(&format::manifest_name(snapshot.number), reason))
            }
        }
    }
}
