//! Rebuilds a past state in a database file: downloads a full snapshot, and applies the entries after it with the code
//! that the members applied them with.

use std::collections::VecDeque;
use std::fmt;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use disk::{Disk, Open};
use mvcc::{Bucket, Event, MetaKey, SweepProgress};
use prost::Message;
use proto::raftpb::Entry;
use state::command::{Command, decode};
use state::{ResponseMode, State, StateOptions, StateView, V2Snapshot, Version};

use crate::catalog::Archive;
use crate::error::{Error, Result};
use crate::format::{self, Change, Manifest, PieceHeader, Position};
use crate::objects::intact;
use crate::store::Listed;
use crate::time::Time;

/// Changes are written to the file once they take this much memory.
const PENDING_BYTES_MAX: usize = 32 << 20;
const SWEEP_RECORDS: usize = 10_000;

/// A state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Newest,
    /// With the changes of users and leases that followed, up to the next change of a key.
    Revision(i64),
    /// With all changes that the writer had applied by then.
    Time(Time),
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Newest => f.write_str("the newest state"),
            Target::Revision(revision) => write!(f, "revision {revision}"),
            Target::Time(time) => time.fmt(f),
        }
    }
}

/// A callback for each change of a key. It can end the replay early.
type OnEvent<'a> = &'a mut dyn FnMut(&Event, Time) -> ControlFlow<()>;

#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// Bytes of the database.
    Downloading {
        done: u64,
        total: u64,
    },
    /// The key index is built.
    Opening,
    /// Pieces; the target may be reached before the last one.
    Replaying {
        done: u64,
        total: u64,
    },
    Checking,
    /// The result may not be what the user expects.
    Warning(&'a str),
}

/// Where a state is rebuilt.
#[derive(Clone)]
pub struct Workspace {
    pub disk: Arc<dyn Disk>,
    /// The database file. It is created or overwritten, and stays for the caller to use or remove.
    pub file: PathBuf,
}

/// A state of the archived cluster that can be moved forward.
pub struct Replay<'a> {
    archive: &'a Archive,
    workspace: Workspace,
    snapshot: Manifest,
    state: State,
    position: Position,
    /// The piece that was read last, and its changes that are not applied yet.
    number: u64,
    piece_end: Position,
    changes: VecDeque<Change>,
    /// A database of etcd 3.4 has no term.
    had_term: bool,
}

impl Archive {
    /// Fails if the target is outside the archive. Returns the newest snapshot before it.
    pub fn check_target(&self, target: Target) -> Result<&Manifest> {
        let is_before = |snapshot: &&Manifest| match target {
            Target::Newest => true,
            Target::Revision(revision) => snapshot.position.revision <= revision,
            Target::Time(time) => snapshot.position.time() <= time,
        };
        if let Target::Revision(wanted) = target
            && let newest = self.highest_revision()?
            && wanted > newest
        {
            return Err(Error::TooLate { wanted, newest });
        }
        let (revision, time) = (self.oldest().revision, self.oldest().time());
        self.snapshots.iter().rfind(is_before).ok_or_else(|| Error::TooEarly {
            wanted: target.to_string(),
            revision,
            time,
        })
    }

    /// Rebuilds the state at `target`, starting from the newest intact snapshot before it.
    pub fn replay(
        &self,
        target: Target,
        workspace: &Workspace,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Replay<'_>> {
        let best = self.check_target(target)?;
        for number in self.damaged_snapshots.iter().filter(|number| **number > best.number) {
            progress(Progress::Warning(&format!("the object {} is damaged", format::manifest_name(*number))));
        }
        let usable = |snapshot: &&Manifest| snapshot.number <= best.number && snapshot.chain == best.chain;
        let mut candidates = self.snapshots.iter().rev().filter(usable).peekable();
        let mut replay = loop {
            let snapshot = candidates.next().unwrap_or(best);
            match Replay::start(self, *snapshot, workspace, progress) {
                Err(error) if error.is_damage() && candidates.peek().is_some() => {
                    progress(Progress::Warning(&format!("{error}; using the snapshot before it")))
                }
                started => break started?,
            }
        };
        replay.advance(target, progress, &mut |_, _| ControlFlow::Continue(()))?;
        Ok(replay)
    }

    /// The oldest state that can be restored.
    pub fn oldest(&self) -> Position {
        self.snapshots[0].position
    }

    fn download(&self, snapshot: &Manifest, workspace: &Workspace, progress: &mut dyn FnMut(Progress)) -> Result<()> {
        let path = &workspace.file;
        let file = workspace.disk.open(path, Open::Create { mode: 0o600 }).map_err(Error::io("create", path))?;
        file.set_len(0).map_err(Error::io("truncate", path))?;
        let mut done = 0;
        for part in 0..snapshot.parts {
            progress(Progress::Downloading { done, total: snapshot.database_bytes });
            let size_bytes = snapshot.stored_bytes / snapshot.parts;
            let listed = |part| Listed { name: format::part_name(snapshot.number, part), size_bytes };
            self.objects.store.read_ahead(&mut (part..snapshot.parts).map(listed));
            let content = self.objects.read::<()>(&format::part_name(snapshot.number, part))?.body()?;
            file.write_all_at(done, &content).map_err(Error::io("write", path))?;
            done += content.len() as u64;
        }
        if done != snapshot.database_bytes {
            let reason = format!("its parts have {done} bytes instead of {}", snapshot.database_bytes);
            return Err(Error::damaged(&format::manifest_name(snapshot.number), reason));
        }
        file.sync_all().map_err(Error::io("sync", path))
    }
}

impl<'a> Replay<'a> {
    pub(crate) fn start(
        archive: &'a Archive,
        snapshot: Manifest,
        workspace: &Workspace,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<Replay<'a>> {
        archive.download(&snapshot, workspace, progress)?;
        progress(Progress::Opening);
        let position = snapshot.position;
        let state = State::open(StateOptions {
            v2_snapshot: Some(V2Snapshot { index: position.index, term: position.term, json: Bytes::new() }),
            lease_checkpoint_persist: snapshot.lease_checkpoint_persist,
            ..StateOptions::new(workspace.disk.clone(), &workspace.file, 0)
        })?;
        let found = (state.consistent().index, state.image().revision());
        if found != (position.index, position.revision) {
            let reason = format!("its database is at index {} and revision {}", found.0, found.1);
            return Err(Error::damaged(&format::manifest_name(snapshot.number), reason));
        }
        let had_term = state.image().get(Bucket::Meta, MetaKey::Term.bytes())?.is_some();
        let (workspace, number, changes) = (workspace.clone(), snapshot.number, VecDeque::new());
        Ok(Replay { archive, workspace, snapshot, state, position, number, piece_end: position, changes, had_term })
    }

    /// The present state. Its time is that of the last change, or of the snapshot.
    pub fn position(&self) -> Position {
        self.position
    }

    pub(crate) fn has_read(&self, piece: u64) -> bool {
        self.number >= piece
    }

    pub fn view(&self) -> StateView {
        self.state.reader().view()
    }

    /// Whether the snapshot has more than one member, or removed ones.
    pub fn had_other_members(&self) -> Result<bool> {
        let ids = [Bucket::Members, Bucket::MembersRemoved].map(|bucket| self.state.image().scan(bucket, b"", None));
        Ok(ids.into_iter().flatten().collect::<mvcc::Result<Vec<_>>>()?.len() > 1)
    }

    /// Lets [`Replay::advance`] continue with the newer pieces of `newer`, which is the same archive opened again.
    pub fn follow(&mut self, newer: &'a Archive) {
        self.archive = newer;
    }

    /// Moves on to `target`, and reports each change of a key on the way.
    pub fn advance(&mut self, target: Target, progress: &mut dyn FnMut(Progress), on_event: OnEvent) -> Result<()> {
        self.advance_within(target, self.archive.last_number(), progress, on_event)
    }

    /// Like [`Replay::advance`], as if the archive ended with the piece `last`.
    pub(crate) fn advance_within(
        &mut self,
        target: Target,
        last: u64,
        progress: &mut dyn FnMut(Progress),
        on_event: OnEvent,
    ) -> Result<()> {
        while !matches!(target, Target::Revision(wanted) if self.position.revision >= wanted) {
            let is_later = |time_us: u64| matches!(target, Target::Time(wanted) if time_us > wanted.0);
            if let Some(change) = self.changes.pop_front_if(|change| !is_later(change.time_us)) {
                if self.apply(change, on_event)?.is_break() {
                    return Ok(());
                }
            } else if !self.changes.is_empty() || is_later(self.piece_end.time_us) {
                return Ok(());
            } else if self.number >= last {
                let end = self.piece_end.time();
                if matches!(target, Target::Time(wanted) if wanted > end) {
                    progress(Progress::Warning(&format!("the archive has nothing newer than {end}")));
                }
                return self.ended(target);
            } else {
                progress(Progress::Replaying {
                    done: self.number - self.snapshot.number,
                    total: last - self.snapshot.number,
                });
                let (revision, time) = (self.position.revision, self.position.time());
                match self.read_piece() {
                    Ok(None) => {}
                    Ok(Some(next_chain)) => return self.met_gap(target, &next_chain, progress),
                    Err(error) if error.is_damage() => {
                        return Err(Error::Interrupted { source: error.into(), revision, time });
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        self.complete_revision(last)
    }

    /// Applies the entries that are certain to leave the revision as it is.
    fn complete_revision(&mut self, last: u64) -> Result<()> {
        loop {
            let next_known = self.changes.iter().map(|change| change.revision).find(|revision| *revision != 0);
            let stays = |change: &mut Change| next_known == Some(self.position.revision) || !may_change_keys(change);
            if let Some(change) = self.changes.pop_front_if(stays) {
                let _no_events = self.apply(change, &mut |_, _| ControlFlow::Continue(()))?;
            } else if !self.changes.is_empty() || self.number >= last || intact(self.read_piece())? != Some(None) {
                return Ok(());
            }
        }
    }

    fn ended(&mut self, target: Target) -> Result<()> {
        self.position = Position { index: self.piece_end.index, term: self.piece_end.term, ..self.position };
        match target {
            Target::Revision(wanted) => Err(Error::TooLate { wanted, newest: self.position.revision }),
            Target::Newest | Target::Time(_) => Ok(()),
        }
    }

    /// The chain has ended before the target was passed.
    fn met_gap(&mut self, target: Target, next_chain: &PieceHeader, progress: &mut dyn FnMut(Progress)) -> Result<()> {
        let (revision, time) = (self.position.revision, self.piece_end.time());
        let resumes = self.archive.snapshots.iter().find(|snapshot| snapshot.number >= next_chain.number);
        let gap = Error::Gap { revision, time, resumes: resumes.map(|snapshot| snapshot.position.revision) };
        match target {
            Target::Newest if resumes.is_none() => progress(Progress::Warning(&gap.to_string())),
            Target::Time(wanted) if wanted == time => {}
            // No key has changed during the gap.
            Target::Time(wanted) if next_chain.end.revision == revision && wanted < next_chain.end.time() => {}
            Target::Newest | Target::Revision(_) | Target::Time(_) => return Err(gap),
        }
        self.ended(target)
    }

    /// Reads the next piece. Returns its header instead if it starts another chain.
    fn read_piece(&mut self) -> Result<Option<PieceHeader>> {
        let name = format::piece_name(self.number + 1);
        let listed = |&(number, size_bytes): &(u64, u64)| Listed { name: format::piece_name(number), size_bytes };
        self.archive
            .objects
            .store
            .read_ahead(&mut self.archive.pieces_between(self.number, u64::MAX).iter().map(listed));
        let piece = self.archive.objects.piece(self.number + 1)?;
        if piece.header.chain != self.snapshot.chain {
            return Ok(Some(piece.header));
        }
        if piece.header.after_index != self.piece_end.index {
            let reason =
                format!("it starts after index {}, not after {}", piece.header.after_index, self.piece_end.index);
            return Err(Error::damaged(&name, reason));
        }
        let mut body = piece.body()?;
        let changes = std::iter::from_fn(|| body.has_remaining().then(|| Change::decode_length_delimited(&mut body)));
        self.changes = changes.collect::<std::result::Result<_, _>>().map_err(|error| Error::damaged(&name, error))?;
        (self.number, self.piece_end) = (self.number + 1, piece.header.end);
        Ok(None)
    }

    fn apply(&mut self, change: Change, on_event: OnEvent) -> Result<ControlFlow<()>> {
        // The state wants consecutive indexes, and the archive leaves out entries that change nothing.
        let entry =
            Entry { index: self.state.applied().index + 1, term: change.term, data: change.data, ..Entry::default() };
        let applied = self.state.apply_for(&entry, ResponseMode::Discard)?;
        if change.revision != 0 && change.revision != applied.revision {
            let (index, expected, found) = (change.index, change.revision, applied.revision);
            return Err(Error::Diverged(format!("entry {index} leads to revision {found} instead of {expected}")));
        }
        self.position =
            Position { index: change.index, term: change.term, revision: applied.revision, time_us: change.time_us };
        let published = self.state.publish();
        let flow = published
            .iter()
            .flat_map(|batch| &batch.events)
            .try_for_each(|event| on_event(event, Time(change.time_us)));
        drop(published);
        loop {
            if self.state.pending().bytes > PENDING_BYTES_MAX {
                self.commit()?;
            }
            if matches!(self.state.sweep(SWEEP_RECORDS)?, SweepProgress::Idle) {
                return Ok(flow);
            }
        }
    }

    fn commit(&mut self) -> Result<()> {
        if let Some(job) = self.state.seal(u64::MAX) {
            self.state.committed(job.run()?);
        }
        Ok(())
    }

    /// Checks the structure of the whole file.
    pub fn check(&mut self) -> Result<()> {
        self.commit()?;
        match self.state.store_mut().check()?.problems.first() {
            Some(problem) => Err(Error::Diverged(format!("page {} of the database: {}", problem.page, problem.reason))),
            None => Ok(()),
        }
    }

    /// Completes the file so that a member's log can continue it after the returned position. The alarms stay, since they
    /// decide which of the following entries have an effect.
    pub fn finish_for_log(mut self) -> Result<Position> {
        let Position { index, term, .. } = self.position;
        self.state.store_mut().offline().force_applied(mvcc::EntryId { term, index });
        self.commit().map(|()| self.position)
    }

    /// Completes the file, and returns the length of the database in it. Alarms are dropped: they name members of the
    /// old cluster.
    pub fn finish(mut self) -> Result<u64> {
        self.state.store_mut().offline().clear(Bucket::Alarm)?;
        self.commit()?;
        let size = self.state.store_mut().stats().size;
        if self.had_term || self.state.versions().cluster.is_none_or(|version| version >= Version::V3_5) {
            return Ok(size);
        }
        // Without the term, members of 3.4 can still open the database.
        drop(self.state);
        let options = mvcc::Options { write_term: false, ..mvcc::Options::default() };
        let mut store = mvcc::Store::open(self.workspace.disk.clone(), &self.workspace.file, options)?;
        store.offline().delete_raw(Bucket::Meta, MetaKey::Term.bytes());
        store.seal(u64::MAX).map(mvcc::CommitJob::run).transpose()?;
        Ok(store.stats().size)
    }
}

fn may_change_keys(change: &Change) -> bool {
    let decoded = decode(&Entry { data: change.data.clone(), ..Entry::default() });
    decoded.ok().is_none_or(|decoded| {
        matches!(decoded.command, Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) | Command::LeaseRevoke(_))
    })
}
