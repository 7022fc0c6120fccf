//! Opens an archive for reading, and lists the states that can be restored from it.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::{Manifest, PieceHeader, Position};
use crate::key::Key;
use crate::objects::{Objects, intact};
use crate::store::Store;

/// An archive as it was when it was opened. A writer may add to it in the meantime.
pub struct Archive {
    pub(crate) objects: Objects,
    cluster_id: u64,
    /// The intact manifests, oldest first. Never empty.
    pub(crate) snapshots: Vec<Manifest>,
    /// The numbers of the snapshots whose manifests are damaged.
    pub(crate) damaged_snapshots: Vec<u64>,
    /// Number and size of each piece after the oldest snapshot.
    pub(crate) pieces: Vec<(u64, u64)>,
}

/// A full snapshot and the pieces up to the next one. Every state from the snapshot's to `end` can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub snapshot: Manifest,
    pub end: Position,
    pub pieces: u64,
    pub piece_bytes: u64,
    /// Whether the archive has later states, but lacks some directly after `end`.
    pub ends_in_gap: bool,
}

impl Archive {
    pub fn open(store: Arc<dyn Store>, key: Option<Key>) -> Result<Archive> {
        let objects = Objects { store, key };
        // A restore does not need the descriptor, so the archive stays usable without it.
        let descriptor = intact(objects.descriptor())?.flatten();
        let (mut snapshots, mut damaged_snapshots) = (Vec::new(), Vec::new());
        for number in objects.snapshots()? {
            match objects.manifest(number) {
                Ok(manifest) => snapshots.push(manifest),
                Err(Error::Damaged { .. }) => damaged_snapshots.push(number),
                // It has just expired.
                Err(error) if error.is_damage() => {}
                Err(error) => return Err(error),
            }
        }
        let Some(oldest) = snapshots.first() else {
            damaged_snapshots.last().map(|number| objects.manifest(*number)).transpose()?;
            return Err(if descriptor.is_some() { Error::NoSnapshot } else { Error::NoArchive });
        };
        let (pieces, cluster_id) = (objects.pieces_after(oldest.number)?, oldest.cluster_id);
        Ok(Archive { objects, cluster_id, snapshots, damaged_snapshots, pieces })
    }

    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    pub fn is_encrypted(&self) -> bool {
        self.objects.key.is_some()
    }

    /// What can be restored, oldest first. Reads only a few pieces, so it does not find all damage.
    pub fn spans(&self) -> Result<Vec<Span>> {
        (0..self.snapshots.len()).map(|at| self.span(at)).collect()
    }

    /// The newest state that can be restored.
    pub fn newest(&self) -> Result<Position> {
        Ok(self.span(self.snapshots.len() - 1)?.end)
    }

    /// The highest revision that the archive knows of, whether it can be restored or not.
    pub fn highest_revision(&self) -> Result<i64> {
        let newest = self.snapshots[self.snapshots.len() - 1];
        let last = self.last_intact(self.pieces_between(newest.number, u64::MAX))?;
        Ok(last.map_or(newest.position.revision, |piece| piece.end.revision))
    }

    /// Whether a writer has ever seen the cluster with more than one member.
    pub fn had_other_members(&self) -> Result<bool> {
        let newest = self.snapshots[self.snapshots.len() - 1].number;
        let last = self.last_intact(&[&[(newest, 0)], self.pieces_between(newest, u64::MAX)].concat())?;
        Ok(last.is_some_and(|piece| piece.had_other_members))
    }

    /// Ignores the pieces after the newest state that can be restored. Returns whether there were any.
    pub fn end_at_gap(&mut self) -> Result<bool> {
        let span = self.span(self.snapshots.len() - 1)?;
        self.pieces.retain(|(number, _)| *number <= span.snapshot.number + span.pieces);
        Ok(span.ends_in_gap)
    }

    pub(crate) fn last_number(&self) -> u64 {
        self.pieces.last().map_or(0, |(number, _)| *number).max(self.snapshots[self.snapshots.len() - 1].number)
    }

    fn span(&self, at: usize) -> Result<Span> {
        let snapshot = self.snapshots[at];
        let limit = self.snapshots.get(at + 1).map_or(self.last_number(), |next| next.number);
        let listed = self.pieces_between(snapshot.number, limit);
        let unbroken =
            listed.iter().zip(snapshot.number + 1..).take_while(|((number, _), next)| number == next).count();
        let mut pieces = &listed[..unbroken];
        let mut last = self.last_intact(pieces)?;
        if last.is_some_and(|piece| piece.chain != snapshot.chain) {
            pieces = &pieces[..self.chain_length(pieces, snapshot.chain)?];
            last = self.last_intact(pieces)?;
        }
        let last_number = last.map_or(snapshot.number, |piece| piece.number);
        let pieces = self.pieces_between(snapshot.number, last_number);
        Ok(Span {
            snapshot,
            end: last.map_or(snapshot.position, |piece| piece.end),
            pieces: pieces.len() as u64,
            piece_bytes: pieces.iter().map(|(_, bytes)| bytes).sum(),
            ends_in_gap: last_number < limit,
        })
    }

    pub(crate) fn pieces_between(&self, after: u64, last: u64) -> &[(u64, u64)] {
        let end_of = |limit: u64| self.pieces.partition_point(|(number, _)| *number <= limit);
        &self.pieces[end_of(after)..end_of(last)]
    }

    fn last_intact(&self, pieces: &[(u64, u64)]) -> Result<Option<PieceHeader>> {
        let mut read = pieces.iter().rev().filter_map(|(number, _)| intact(self.objects.piece(*number)).transpose());
        Ok(read.next().transpose()?.map(|piece| piece.header))
    }

    /// The number of leading pieces that belong to this chain.
    fn chain_length(&self, pieces: &[(u64, u64)], chain: u64) -> Result<usize> {
        let (mut low, mut high) = (0, pieces.len());
        while low < high {
            let middle = low.midpoint(high);
            match intact(self.objects.piece(pieces[middle].0))? {
                Some(piece) if piece.header.chain == chain => low = middle + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }
}
