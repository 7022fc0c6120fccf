//! Lets a snapshot from the leader wait for a comparison that begins after its arrival, and keeps the database that it
//! replaces if that may be the only right copy.

use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use disk::RealDisk;
use integrity::Senders;
use node::boot::repair::SetAside;
use telemetry::logging::{self, Value};
use tokio::sync::Notify;
use wal::MemberDir;

use crate::directory::identity;
use crate::{IntegrityDriver, lock};

/// A sender gives up if the receiver reads nothing for 5 s. After this time, the last result decides.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// How the directories begin that keep a database which is known to differ, or else a verified one.
const DIFFERED: &str = "differed-";
const OVERWRITTEN: &str = "overwritten-";
/// Only an operator deletes a database that has differed, so a member refuses to set aside more than these.
const DIFFERED_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct SnapshotGate {
    /// When the last round began, and what it has found.
    last_round: Mutex<Option<(Instant, Senders)>>,
    round_ended: Condvar,
    pub round_wanted: Notify,
}

impl SnapshotGate {
    pub fn note_round(&self, began: Instant, senders: Senders) {
        *lock(&self.last_round) = Some((began, senders));
        self.round_ended.notify_all();
    }

    /// Whether the last round could not compare a member, so that the next one should follow soon.
    pub fn awaits_comparison(&self) -> bool {
        lock(&self.last_round).as_ref().is_some_and(|(_, senders)| !senders.uncompared.is_empty())
    }

    fn await_round(&self, sender: u64) -> Senders {
        let arrived = Instant::now();
        self.round_wanted.notify_one();
        let is_open = |round: &mut Option<(Instant, Senders)>| {
            round.as_ref().is_none_or(|(began, senders)| *began < arrived || senders.uncompared.contains(&sender))
        };
        let waited = self.round_ended.wait_timeout_while(lock(&self.last_round), WAIT_MAX, is_open);
        let (round, _) = waited.unwrap_or_else(PoisonError::into_inner);
        round.clone().map(|(_, senders)| senders).unwrap_or_default()
    }
}

impl IntegrityDriver {
    /// Errs if a snapshot from this member must not replace the database. Blocks for a comparison.
    pub fn admit_snapshot(&self, sender: u64) -> io::Result<()> {
        let senders = self.gate.await_round(sender);
        if senders.distrusted.contains(&sender) {
            return Err(io::Error::other(
                "the data of the sender differs from that of a verified member; move the leadership, and run `etcdctl doctor`",
            ));
        }
        let has_data = self.member.published.reader.view().applied_entry().index > 0 && self.dir.db().exists();
        let own = self.facts();
        let differs = self.may_differ();
        let is_doubtful = own.verified && !senders.confirmed.contains(&sender);
        if !has_data || !(differs || is_doubtful) {
            return Ok(());
        }
        // Copies that are only a precaution must not displace one that is known to have other data.
        let copy = keep_database(&self.dir, if differs { DIFFERED } else { OVERWRITTEN })
            .map_err(|error| io::Error::other(format!("cannot keep the old database: {error}")))?;
        let fields = [("sender", Value::id(sender)), ("path", copy.display().to_string().into())];
        logging::warn("keeping the old database, since the snapshot of the leader may have other data", &fields);
        Ok(())
    }

    pub(crate) fn may_differ(&self) -> bool {
        let own = self.facts();
        integrity::is_outvoted(&own) || own.disputed || self.has_lost_verdict.load(Ordering::Relaxed)
    }
}

/// Keeps a database that differs beyond the copy that its repair makes, which later repairs delete.
pub(crate) fn keep_if_different(member: &MemberDir, may_differ: bool) -> io::Result<()> {
    if may_differ && member.db().exists() { keep_database(member, DIFFERED).map(drop) } else { Ok(()) }
}

/// A second name costs no space or time now, and leaves the member as it is if the transfer fails.
fn keep_database(member: &MemberDir, prefix: &str) -> io::Result<PathBuf> {
    let copies = SetAside::list(&RealDisk, member.data_dir(), prefix)?;
    let database = identity(&member.db())?;
    let is_database = |copy: &PathBuf| identity(copy).is_ok_and(|found| found == database);
    if let Some(copy) = copies.last().map(|dir| dir.join("db")).filter(is_database) {
        return Ok(copy);
    }
    if prefix == DIFFERED && copies.count() >= DIFFERED_MAX {
        let text = format!("there are {DIFFERED_MAX} directories {DIFFERED}*; delete those that you no longer need");
        return Err(io::Error::other(text));
    }
    let dir = copies.next(runtime::clock::unix_secs().unsigned_abs());
    let copy = dir.join("db");
    std::fs::DirBuilder::new().mode(0o700).create(&dir)?;
    std::fs::hard_link(member.db(), &copy).inspect_err(|_| drop(std::fs::remove_dir(&dir)))?;
    runtime::files::sync_parent(&copy)?;
    runtime::files::sync_parent(&dir)?;
    if prefix != DIFFERED {
        copies.remove_oldest(&RealDisk)?;
    }
    Ok(copy)
}
