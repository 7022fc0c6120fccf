//! What the steps have done to each member's files. Only this decides whether a refusal is one of the exceptions, and
//! which writes may be missing. A server's own account of its files is no evidence.
//!
//! Times are positions in the list of steps. Every key belongs to the step that wrote it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::step::{Disk, Launch, Manner, Part, Placement, Source, Step};
use crate::action::{Machine, Machines};

/// The situations in which Quorate may refuse although etcd goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exception {
    /// The database and the log are from different moments. The database is ahead, or behind a snapshot in the log.
    DatabaseAhead,
    /// An older log was written into the same files, so it looks like a log that has lost its end.
    LogOverwritten,
    /// There is a database or a snapshot file, but no log. Or that was so, and now the database is gone: etcd takes the
    /// log that it began then for complete, and starts without the older writes.
    NoLog,
    /// The database was copied while its member wrote to it.
    TornCopy,
    /// The directory of a running member is not where it was.
    MovedAway,
}

impl Exception {
    pub fn name(self) -> &'static str {
        match self {
            Exception::DatabaseAhead => "database ahead of its log",
            Exception::LogOverwritten => "log overwritten in place",
            Exception::NoLog => "files without a log",
            Exception::TornCopy => "torn copy of a database",
            Exception::MovedAway => "directory moved away",
        }
    }
}

/// The times at which a member last wrote to each part. `None` stands for a part that is missing.
#[derive(Clone, Copy, Default)]
struct Files {
    db: Option<usize>,
    log: Option<usize>,
    rest: Option<usize>,
    /// The database has all writes before this time.
    flushed: usize,
    /// When the pages of the database were copied, if that was later than its meta pages.
    torn_at: Option<usize>,
    is_log_overwritten: bool,
    /// The log was begun beside a database that had data already.
    is_log_incomplete: bool,
    /// The log was written beside other members, so its last entries need not be committed.
    is_log_shared: bool,
}

#[derive(Default)]
pub struct History {
    running: Machines,
    files: BTreeMap<Machine, Files>,
    backups: BTreeMap<Machine, Files>,
    moved: BTreeMap<Machine, Vec<Files>>,
    /// The running members whose directory is away.
    away: Machines,
    saved_at: usize,
    /// The writes that a database may have lacked when it was used without its log.
    unflushed: BTreeSet<usize>,
    /// The writes that the restore of a snapshot has undone.
    undone: Range<usize>,
}

impl History {
    pub fn new(founders: &Machines) -> History {
        History { running: founders.clone(), ..History::default() }
    }

    /// Call this before the step is performed.
    pub fn note(&mut self, now: usize, step: &Step) {
        for machine in &self.running {
            let files = self.files.entry(*machine).or_default();
            (files.db, files.log, files.rest) = (Some(now), Some(now), Some(now));
            files.is_log_shared |= self.running.len() > 1;
        }
        match step {
            Step::Flush => self.running.clone().into_iter().for_each(|machine| self.of(machine).flushed = now),
            Step::Start(machines, Launch::Forced) => machines.iter().for_each(|machine| self.force(*machine)),
            Step::Start(machines, _) => machines.iter().for_each(|machine| self.start(*machine)),
            Step::Rejoin(machine) => self.start(*machine),
            Step::Kill(machines) => self.running.retain(|machine| !machines.contains(machine)),
            Step::Stop(machines) | Step::Defragment(machines, _) | Step::Relocate(machines) => self.stop(now, machines),
            Step::Disk(machines, Disk::ReadOnly) => self.stop(now, machines),
            Step::Zero(machine) | Step::Flip(machine) => self.stop(now, &[*machine].into()),
            Step::Copy(machines, parts) => {
                for machine in machines {
                    let files = *self.of(*machine);
                    self.backups.entry(*machine).or_default().take(&files, parts, Manner::Replace);
                }
            }
            Step::PutBack(machines, parts, manner) => {
                self.undone = 0..0;
                self.stop(now, machines);
                for machine in machines {
                    let backup = self.backups.get(machine).copied().unwrap_or_default();
                    self.of(*machine).take(&backup, parts, *manner);
                }
            }
            Step::Delete(machines, parts, manner) => {
                self.stop(now, machines);
                machines.iter().for_each(|machine| self.of(*machine).take(&Files::default(), parts, *manner));
            }
            // The log is untouched, so no exception covers this.
            Step::Borrow(_, to, _) => self.stop(now, &[*to].into()),
            Step::Save(..) => self.saved_at = now,
            Step::Restore(machines, restore) => self.restore(now, machines, restore.source, restore.placement),
            Step::MoveAway(machines) => machines.iter().for_each(|machine| self.move_away(*machine)),
            Step::MoveBack(machines) => machines.iter().for_each(|machine| self.move_back(*machine)),
            Step::ThreeMembers | Step::Layout(_) | Step::FrequentSnapshots | Step::Disk(..) => {}
            Step::Write(_) | Step::TryWrite | Step::Wait(_) | Step::Inspect(_) => {}
        }
    }

    /// The exceptions that cover the files of a member. Ask before the step that starts it is noted.
    pub fn exceptions(&self, machine: Machine) -> BTreeSet<Exception> {
        let files = self.files.get(&machine).copied().unwrap_or_default();
        let has_both = files.db.is_some() && files.log.is_some();
        let conditions = [
            (Exception::DatabaseAhead, has_both && files.db != files.log),
            (Exception::LogOverwritten, files.is_log_overwritten && files.rest != files.log),
            (Exception::NoLog, if files.db.is_some() { files.log.is_none() } else { files.is_log_incomplete }),
            (Exception::TornCopy, files.torn_at.is_some()),
            (Exception::MovedAway, self.away.contains(&machine)),
        ];
        conditions.into_iter().filter_map(|(exception, holds)| holds.then_some(exception)).collect()
    }

    /// Whether Quorate may lack the writes of this step although etcd has them. etcd writes its database more often.
    pub fn may_lack(&self, step: usize) -> bool {
        self.unflushed.contains(&step)
    }

    /// Whether Quorate must lack the writes of this step if etcd does, because the operator wanted them gone.
    pub fn is_undone(&self, step: usize) -> bool {
        self.undone.contains(&step)
    }

    fn of(&mut self, machine: Machine) -> &mut Files {
        self.files.entry(machine).or_default()
    }

    fn start(&mut self, machine: Machine) {
        let files = self.of(machine);
        files.is_log_overwritten = false;
        files.is_log_incomplete |= files.db.is_some() && files.log.is_none();
        // A write during the copy of a database is in that copy only by accident.
        let copied_at = files.torn_at.take().max(files.db);
        let lacking = files.flushed.max(files.log.unwrap_or(0))..copied_at.unwrap_or(0);
        self.unflushed.extend(lacking);
        self.running.insert(machine);
    }

    /// Both servers drop the entries after their durable commit index, unless the database has them. So in files of a running
    /// member, the last writes depend on when its database was written. A sole voter of Quorate keeps its whole log.
    fn force(&mut self, machine: Machine) {
        let files = *self.of(machine);
        if std::mem::take(&mut self.of(machine).is_log_shared) {
            self.unflushed.extend(files.flushed..files.db.unwrap_or(0));
        }
        self.start(machine);
    }

    fn stop(&mut self, now: usize, machines: &Machines) {
        for machine in machines {
            self.away.remove(machine);
            if self.running.remove(machine) {
                self.of(*machine).flushed = now;
            }
        }
    }

    fn restore(&mut self, now: usize, machines: &Machines, source: Source, placement: Placement) {
        self.stop(now, machines);
        let origin = match source {
            Source::Saved => None,
            Source::Copied => machines.first().and_then(|first| self.backups.get(first)),
            Source::InPlace => machines.first().and_then(|first| self.files.get(first)),
        };
        self.unflushed.extend(origin.map_or(0..0, |files| files.flushed..files.db.unwrap_or(0)));
        self.undone = if source == Source::Saved { self.saved_at..now } else { 0..0 };
        let restored = Files { db: Some(now), log: Some(now), flushed: now, ..Files::default() };
        let manner = match placement {
            Placement::Direct => Manner::Replace,
            Placement::Copied(manner) => manner,
        };
        machines.iter().for_each(|machine| self.of(*machine).take(&restored, &[Part::Snap, Part::Log], manner));
    }

    fn move_away(&mut self, machine: Machine) {
        let files = std::mem::take(self.of(machine));
        self.moved.entry(machine).or_default().push(files);
        self.away.extend(self.running.get(&machine));
    }

    fn move_back(&mut self, machine: Machine) {
        let Some(files) = self.moved.get_mut(&machine).and_then(Vec::pop) else { return };
        if !self.away.remove(&machine) {
            self.running.remove(&machine);
            self.undone = 0..0;
            *self.of(machine) = files;
        }
    }
}

impl Files {
    /// Replaces parts by those of `other`.
    fn take(&mut self, other: &Files, parts: &[Part], manner: Manner) {
        let has = |inner| parts.iter().any(|part| part.covers(inner));
        if has(Part::Db) {
            (self.db, self.flushed, self.torn_at) = (other.db, other.flushed, other.torn_at);
        } else if has(Part::Pages) && self.db != other.db {
            self.torn_at = other.db.or(self.db);
        }
        if has(Part::Log) {
            self.is_log_overwritten = manner == Manner::Overwrite && self.log.is_some();
            (self.log, self.is_log_incomplete) = (other.log, other.is_log_incomplete);
            self.is_log_shared = other.is_log_shared;
        }
        if has(Part::Rest) {
            self.rest = other.rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procedures::parse_steps;

    fn after(text: &str) -> History {
        let mut history = History::new(&[1].into());
        parse_steps(text).unwrap().iter().enumerate().for_each(|(now, step)| history.note(now, step));
        history
    }

    #[test]
    fn exceptions_cover_only_their_situations() {
        for (text, expected) in [
            ("copy 1 all; write 1; put-back 1 all overwrite", None),
            ("copy 1 all; write 1; put-back 1 snap,log refill", None),
            ("copy 1 all; write 1; put-back 1 snap,log overwrite", Some(Exception::LogOverwritten)),
            ("copy 1 log; write 1; copy 1 snap; put-back 1 snap,log replace", Some(Exception::DatabaseAhead)),
            ("copy 1 all; write 1; copy 1 pages; put-back 1 all replace", Some(Exception::TornCopy)),
            ("write 1; delete 1 log refill", Some(Exception::NoLog)),
            ("write 1; delete 1 snap,log refill", None),
            ("write 1; delete 1 db refill", None),
            ("write 1; delete 1 log refill; start 1; write 1; delete 1 db refill", Some(Exception::NoLog)),
            ("write 1; borrow 2 1 replace", None),
            ("move-away 1", Some(Exception::MovedAway)),
            ("move-away 1; move-back 1", None),
        ] {
            assert_eq!(after(text).exceptions(1), expected.into_iter().collect(), "{text}");
        }
    }

    #[test]
    fn only_a_database_without_its_log_may_lack_writes() {
        let copy = "write 1; flush; write 1; copy 1 all; write 1";
        let alone = after(&format!("{copy}; restore 1 copied new-token replace our-tools; start 1"));
        assert_eq!([0, 2, 4].map(|step| alone.may_lack(step)), [false, true, false]);
        let whole = after(&format!("{copy}; put-back 1 all replace; start 1"));
        assert_eq!([0, 2, 4].map(|step| whole.may_lack(step)), [false; 3]);
    }

    #[test]
    fn a_forced_sole_voter_may_lack_nothing() {
        let mut history = History::new(&[1, 2, 3].into());
        let steps = parse_steps("write 1; kill 1,2,3; force 1; write 1; kill 1; force 1").unwrap();
        steps.iter().enumerate().for_each(|(now, step)| history.note(now, step));
        assert_eq!([0, 3].map(|step| history.may_lack(step)), [true, false]);
    }
}
