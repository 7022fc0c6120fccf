//! Decides which member writes the archive. Normally the leader does. Another member takes over if the archive falls
//! behind, for example because the leader runs etcd, has no archive configured, or cannot reach the store.
//!
//! Members don't negotiate this. Pieces are numbered and never overwritten, so if two members write, one loses the race
//! for the next number and returns to standby. Both write only committed entries, so it does not matter which one wins.

use std::time::Duration;

use super::known::Head;
use super::session::Session;
use super::{Context, Member, Notice, Now, Role, Writer};
use crate::error::{Error, Result};
use crate::format::{self, Descriptor, PieceHeader, REVISION_LAG_MAX};
use crate::marks::Mark;
use crate::objects::intact;
use crate::store::StoreError;

/// A member on standby reads the archive once it has waited this long for its entries to appear there.
const LOOK_AFTER: Duration = Duration::from_secs(4);
/// The same wait if the current leader is the writer, which needs less supervision.
const LOOK_AFTER_UNDER_LEADER: Duration = Duration::from_secs(12);
/// The member then takes over if the archive does not grow for this long.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// It also takes over if a necessary snapshot is missing and the archive has not grown for this long.
const SNAPSHOT_SILENCE_MAX: Duration = Duration::from_mins(1);
/// How often the writer checks the chain.
const PROOF_INTERVAL: Duration = Duration::from_secs(45);
const STANDBY_PROOF_INTERVAL: Duration = Duration::from_mins(1);
const REFRESH_PAUSE_MIN: Duration = Duration::from_secs(1);
/// How long a leader may be behind the archive. That happens briefly if it is new, or does not know yet that it was
/// replaced.
const BEHIND_MAX: Duration = Duration::from_secs(10);
/// How many damaged pieces at the end are skipped in search of an intact one.
const DAMAGED_PIECES_MAX: usize = 100;

impl Writer {
    pub(super) fn is_refresh_due(&self, member: &dyn Member, now: Now) -> bool {
        let Some(refreshed_at) = self.context.archive.refreshed_at else { return true };
        let is_curious = !self.is_writing() && (member.is_leader() || self.context.overdue(member, now).is_some());
        self.is_proof_due(now) || (is_curious && now.monotonic.saturating_sub(refreshed_at) >= REFRESH_PAUSE_MIN)
    }

    fn is_proof_due(&self, now: Now) -> bool {
        let interval = if self.is_writing() { PROOF_INTERVAL } else { STANDBY_PROOF_INTERVAL };
        self.context.archive.proved_at.is_none_or(|at| now.monotonic.saturating_sub(at) >= interval)
    }

    /// Reads the end of the archive, and checks the chain if that is due. Returns whether a new loss was found.
    pub(super) fn refresh(&mut self, now: Now) -> Result<bool> {
        let losses = self.context.archive.losses;
        self.read_end(now)?;
        let archive = &self.context.archive;
        if self.is_proof_due(now) || !(archive.is_proved() || archive.is_lost()) {
            self.context.prove(now)?;
        }
        self.context.archive.refreshed_at = Some(now.monotonic);
        Ok(self.context.archive.losses > losses)
    }

    /// Learns the newest snapshot and the newest piece from the store.
    fn read_end(&mut self, now: Now) -> Result<()> {
        let descriptor = self.context.objects.descriptor()?;
        descriptor.iter().try_for_each(|descriptor| self.context.check_cluster(descriptor.cluster_id))?;
        let newest = self.context.refresh_snapshot()?;
        // The archive is new, or it was deleted. A takeover creates the descriptor.
        if descriptor.is_none() {
            self.stand_by();
            if newest.is_none() {
                self.context.archive.clear();
            }
        }
        let Context { objects, archive, .. } = &self.context;
        let known = archive.last_number.max(newest.map_or(0, |number| number.saturating_sub(1)));
        let pieces = objects.pieces_after(known)?;
        let last_number = pieces.last().map(|(number, _)| *number).max(newest).unwrap_or(0);
        if last_number > archive.last_number {
            let mut head = archive.head.piece();
            for (number, _) in pieces.iter().rev().take(DAMAGED_PIECES_MAX) {
                if let Some(piece) = intact(objects.piece(*number))? {
                    head = Some(piece.header);
                    break;
                }
            }
            self.stand_by();
            self.context.grown(head, last_number, now);
        }
        Ok(())
    }

    /// Starts to write if this member stands by and it is its turn. The archive must have been read just before.
    pub(super) fn take_over(&mut self, member: &mut dyn Member, applied: Mark, now: Now) -> Result<()> {
        let Writer { role: Role::StandingBy { behind_since }, context } = self else { return Ok(()) };
        if !context.may_take_over(member, now) {
            *behind_since = None;
            return Ok(());
        }
        if let Some(head) = context.archive.head.piece() {
            if member.term() < head.writer_term || applied.index < head.end.index {
                let since = *behind_since.get_or_insert(now.monotonic);
                return wait_while_behind(member, &head, applied, now.monotonic.saturating_sub(since));
            }
            let is_open = context.continues_own_log(&head, applied)? && head.number == context.archive.last_number;
            context.archive.head =
                if is_open && !context.archive.is_lost() { Head::Open(head) } else { Head::Broken(head) };
        }
        context.claim_location(member)?;
        context.notices.push(Notice::Writing);
        self.role = Role::Writing(Box::new(Session::new(context.archive.end().index)));
        Ok(())
    }
}

fn wait_while_behind(member: &dyn Member, head: &PieceHeader, applied: Mark, waited: Duration) -> Result<()> {
    if !member.is_leader() || waited < BEHIND_MAX {
        return Ok(());
    }
    let (index, term) = (head.end.index, head.writer_term);
    let own = format!("index {} in term {}", applied.index, member.term());
    Err(Error::OtherHistory(format!("it is at index {index} in term {term}, the member at {own}")))
}

impl Context {
    fn may_take_over(&self, member: &dyn Member, now: Now) -> bool {
        let silence = self.archive.silence(now);
        let is_late = self.overdue(member, now).is_some_and(|overdue| overdue.min(silence) >= SILENCE_MAX);
        let lacks_snapshot = self.archive.needs_snapshot() && silence >= SNAPSHOT_SILENCE_MAX;
        let can_do_better = self.archive.is_held_by_differing_author() && self.is_sound(member);
        self.can_write(member) && (member.is_leader() || is_late || lacks_snapshot || can_do_better)
    }

    /// For how much longer than expected the oldest unarchived entry has waited.
    fn overdue(&self, member: &dyn Member, now: Now) -> Option<Duration> {
        let head = self.archive.head.piece();
        let leader_writes = head.is_some_and(|head| head.writer_leads && head.writer_term == member.term());
        self.lag(now)?.checked_sub(if leader_writes { LOOK_AFTER_UNDER_LEADER } else { LOOK_AFTER })
    }

    /// Reads the newest manifest if it is not known yet. Returns its number, also if it is damaged.
    fn refresh_snapshot(&mut self) -> Result<Option<u64>> {
        let newest = self.objects.snapshots()?.last().copied();
        let known = self.archive.snapshot.map(|snapshot| snapshot.number);
        if let Some(known) = known.filter(|known| newest < Some(*known) && !self.health.is_refused()) {
            self.note_loss(StoreError::Missing(format::manifest_name(known)).to_string());
        }
        if newest != known {
            self.archive.snapshot = newest.map(|number| intact(self.objects.manifest(number))).transpose()?.flatten();
        }
        self.archive.snapshot.iter().try_for_each(|snapshot| self.check_cluster(snapshot.cluster_id))?;
        Ok(newest)
    }

    fn check_cluster(&self, theirs: u64) -> Result<()> {
        let ours = self.options.cluster_id;
        if theirs == ours { Ok(()) } else { Err(Error::OtherCluster { theirs, ours }) }
    }

    /// Whether the archive is known to end with an entry of this member's log. A restored cluster has the same id as
    /// the lost one if its URLs and token are the same, so the id alone does not show that.
    fn continues_own_log(&mut self, head: &PieceHeader, applied: Mark) -> Result<bool> {
        // An entry adds one revision at most, while a restore raises it by far more.
        let entries = (applied.index - head.end.index).saturating_add(REVISION_LAG_MAX.unsigned_abs());
        if !u64::try_from(applied.revision - head.end.revision).is_ok_and(|revisions| revisions <= entries) {
            let (theirs, ours) = (head.end.revision, applied.revision);
            return Err(Error::OtherHistory(format!("it is at revision {theirs}, the member at {ours}")));
        }
        head.fingerprint.map_or(Ok(true), |theirs| self.log.has(theirs, applied))
    }

    /// Creates the descriptor if it is missing, and makes sure that the store refuses to overwrite it.
    fn claim_location(&mut self, member: &mut dyn Member) -> Result<()> {
        let descriptor = Descriptor { cluster_id: self.options.cluster_id };
        let content = self.objects.seal(format::DESCRIPTOR, &descriptor, &[], member.random());
        for _ in 0..2 {
            match self.objects.store.create(format::DESCRIPTOR, content.clone()) {
                Ok(()) => {}
                Err(StoreError::Exists(_)) => {
                    return self.check_cluster(self.objects.read::<Descriptor>(format::DESCRIPTOR)?.header.cluster_id);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(Error::Unconditional)
    }
}
