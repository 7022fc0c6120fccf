//! The thread that reads all of the member's files from the device twice a day, to find damage before a request or a
//! start does. Between its steps, it checks that the files still exist.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use disk::RealDisk;
use node::Event;
use telemetry::logging;
use tokio::sync::mpsc;
use wal::aside::{Kept, Reason};
use wal::{LogDamage, SnapFiles, WalError};

use crate::IntegrityDriver;
use crate::directory::Missing;
use crate::renewal::Renewal;

/// Small enough that a write to the log never waits long behind it.
const STEP_BYTES: u64 = 128 << 10;
/// Each step is followed by a pause that is this many times as long, so a slow or busy disk gets less work.
const STEP_PAUSE_FACTOR: u32 = 19;
/// A member that has just started needs its disk to catch up.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two scrubs, unless the first one has left something to check.
const SCRUB_PAUSE: Duration = Duration::from_hours(12);
/// The pause before a scrub that checks a renewal, or a log that was not found intact. It doubles as long as the
/// problem remains.
const FOLLOW_UP_PAUSE: Duration = Duration::from_secs(2);
/// A pause checks this often whether it should end early.
const PAUSE_SLICE: Duration = Duration::from_secs(15);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The member stops.
struct Ended;

struct Scrub<'a> {
    driver: &'a IntegrityDriver,
    renewals: &'a mpsc::Sender<Renewal>,
    looked_at: Instant,
    /// Whether the last scrub has read the log, and has found no damage.
    is_log_sound: bool,
}

/// Ends when the receiver of `renewals` is dropped.
pub(crate) fn run(driver: &IntegrityDriver, renewals: &mpsc::Sender<Renewal>) {
    let mut scrub = Scrub { driver, renewals, looked_at: Instant::now(), is_log_sound: false };
    let mut pause = FIRST_PAUSE;
    let mut follow_up_pause = FOLLOW_UP_PAUSE;
    while let Ok(renewal) = scrub.rest(pause).and_then(|()| scrub.read_all()) {
        renewal.inspect(|renewal| scrub.request(*renewal));
        if renewal.is_none() && scrub.is_log_sound {
            pause = SCRUB_PAUSE;
            follow_up_pause = FOLLOW_UP_PAUSE;
        } else {
            pause = follow_up_pause;
            follow_up_pause = SCRUB_PAUSE.min(follow_up_pause * 2);
        }
    }
}

/// Lets tests end the pause between scrubs. Tests that damage the files of a running member can't wait for hours.
fn scrub_pause_failpoint() -> Result<(), String> {
    failpoint::fail!("betweenScrubs", std::convert::identity);
    Ok(())
}

impl Scrub<'_> {
    /// The pause between two scrubs. A repair ends it, since the new database is on a disk that has just failed. So does
    /// damage in a file that a start needs.
    fn rest(&mut self, length: Duration) -> Result<(), Ended> {
        let end = Instant::now() + length;
        let repairs = self.driver.repairs();
        loop {
            self.pause(end.saturating_duration_since(Instant::now()).min(PAUSE_SLICE))?;
            let repairs_in_last_day = crate::fetch::repairs_in_last_day(&self.driver.dir);
            self.driver.facts.lock().repairs_in_last_day = repairs_in_last_day;
            let is_wanted = self.driver.is_scrub_wanted.swap(false, Ordering::Relaxed);
            let has_new_damage =
                self.is_log_sound && (is_wanted || self.driver.needed_segments().is_err_and(|it| it.is_damage()));
            if scrub_pause_failpoint().is_err()
                || Instant::now() >= end
                || repairs != self.driver.repairs()
                || has_new_damage
            {
                return Ok(());
            }
        }
    }

    /// Returns what must be renewed.
    fn read_all(&mut self) -> Result<Option<Renewal>, Ended> {
        let began = Instant::now();
        self.is_log_sound = false;
        // The log comes first, because damage there can be fixed only while the member still runs.
        let for_log = self.read_log()?;
        for_log.inspect(|renewal| self.request(*renewal));
        self.read_database()?;
        self.driver.note_damage_of_reads();
        let for_other_files = self.step(Scrub::read_other_files)?;
        self.driver.facts.lock().scrub_percent = 100;
        if self.driver.scrubbed_at.lock().replace(Instant::now()).is_none() {
            logging::info("scrubbed the data directory", &[("took", format!("{:.1?}", began.elapsed()).into())]);
        }
        // The new segment is on its way already.
        Ok(for_log.map(|_| Renewal::Snapshot).max(for_other_files))
    }

    fn read_database(&mut self) -> Result<(), Ended> {
        // Pages that are added meanwhile are left to the next scrub, so that this one ends.
        let size = self.driver.member.view().kv().size();
        let mut position = Some(0);
        while let Some(offset) = position.filter(|offset| *offset < size) {
            position = self.step(|scrub| {
                let repairs = scrub.driver.repairs();
                let view = scrub.driver.member.view();
                scrub.driver.facts.lock().scrub_percent = (offset * 100 / size).min(99) as i64;
                view.kv().scrub(offset, STEP_BYTES).unwrap_or_else(|error| {
                    scrub.driver.note_damage(repairs, &error.to_string(), false);
                    None
                })
            })?;
        }
        Ok(())
    }

    fn read_log(&mut self) -> Result<Option<Renewal>, Ended> {
        let IntegrityDriver { member, facts, .. } = self.driver;
        facts.lock().scrub_percent = 0;
        let status = member.status().get();
        let mut log = self.driver.log_scrub(&status);
        loop {
            match self.step(|_| log.step(STEP_BYTES))? {
                // A busy member writes faster than this reads, so later entries are left to the next scrub.
                Ok(true) if log.highest_index() <= status.last_index => {}
                Ok(_) => break,
                // Nothing is known, so the last result stands.
                Err(_) => return Ok(None),
            }
        }
        let snapshot_index = member.status().get().snapshot_index;
        // The reader mistakes a log whose first segments are lost for one that was purged.
        let lost = self.driver.needed_segments().err().filter(|error| matches!(error, WalError::FileNotFound { .. }));
        let lost = lost.map(|error| LogDamage { text: error.to_string(), obsolete_from: Some(u64::MAX) });
        let needed = log.damage().iter().rfind(|damage| damage.is_needed(snapshot_index)).or(lost.as_ref());
        let text = needed.or(log.damage().last()).map(|damage| damage.text.clone()).unwrap_or_default();
        self.is_log_sound = text.is_empty();
        let before = {
            let mut facts = facts.lock();
            facts.log_damage_needed = needed.is_some();
            std::mem::replace(&mut facts.log_damage, text.clone())
        };
        if !text.is_empty() && text != before {
            logging::error("the log is damaged", &[("error", text.into()), ("needed", needed.is_some().into())]);
        }
        let remedy = |damage: &LogDamage| damage.obsolete_from.map_or(Renewal::Segment, |_| Renewal::Snapshot);
        Ok(needed.map(remedy))
    }

    fn read_other_files(&self) -> Option<Renewal> {
        let files = SnapFiles::new(Arc::new(RealDisk), &self.driver.dir.snap());
        if let Ok(Some(path)) = files.newest_path()
            && let Err(error) = files.read(&path)
            && error.is_damage()
        {
            logging::warn("replacing a damaged snapshot file", &[("error", error.to_string().into())]);
            return Some(Renewal::Snapshot);
        }
        if self.driver.member.view().kv().scrub_commit() {
            return None;
        }
        logging::warn(
            "rewriting the checksums and the meta page of the database: one of them is damaged or missing",
            &[],
        );
        Some(Renewal::Commit)
    }

    fn request(&self, renewal: Renewal) {
        // If a request is already queued, the next scrub asks again.
        let _is_waiting = self.renewals.try_send(renewal);
    }

    fn step<T>(&mut self, work: impl FnOnce(&Self) -> T) -> Result<T, Ended> {
        let began = Instant::now();
        let result = work(self);
        let took = began.elapsed();
        self.pause(took * STEP_PAUSE_FACTOR).map(|()| result)
    }

    fn pause(&mut self, length: Duration) -> Result<(), Ended> {
        let end = Instant::now() + length;
        loop {
            let look_at = self.looked_at + LOOK_INTERVAL;
            let wake_at = if end > Instant::now() {
                end.min(look_at)
            } else if self.is_lost() {
                look_at
            } else {
                end
            };
            std::thread::sleep(wake_at.saturating_duration_since(Instant::now()));
            if self.renewals.is_closed() {
                return Err(Ended);
            }
            if Instant::now() >= look_at {
                self.check_directory();
            }
            // Files at the same paths would not be this member's.
            if Instant::now() >= end && !self.is_lost() {
                return Ok(());
            }
        }
    }

    fn is_lost(&self) -> bool {
        !self.driver.facts.lock().lost_directory.is_empty()
    }

    fn check_directory(&mut self) {
        self.looked_at = Instant::now();
        let lost = self.find_lost_path().map(|path| path.display().to_string()).unwrap_or_default();
        let was_lost = !std::mem::replace(&mut self.driver.facts.lock().lost_directory, lost.clone()).is_empty();
        if lost.is_empty() {
            self.check_kept_copies();
        }
        if was_lost != lost.is_empty() {
            return;
        }
        self.driver.member.notify(Event::StorageLost(!was_lost));
        if was_lost {
            return logging::info("the data is back in its place; this member votes and takes writes again", &[]);
        }
        let remedy = "If it was moved, put it back. Otherwise don't stop this member before `etcdctl snapshot save \
                      --consistency=s` has saved its data, unless the others are sound.";
        let fields = [("path", lost.into()), ("remedy", remedy.into())];
        logging::error("the data was deleted or moved; this member no longer votes or takes writes", &fields);
    }

    /// Finds a lost path. Also handles the losses that a running member can recover from.
    fn find_lost_path(&self) -> Option<PathBuf> {
        let IntegrityDriver { member, dir, directory, .. } = self.driver;
        let repairs = self.driver.repairs();
        let applied_index = member.view().applied_entry().index;
        let is_alone = || member.view().members().len() == 1;
        let is_installing = member.gauges().is_installing() || self.driver.facts.lock().repairing;
        match directory.look(applied_index, is_installing)? {
            Missing::LastSegment => {
                logging::error("the last segment of the log was deleted or replaced; beginning a new one", &[]);
                self.request(Renewal::Segment);
                None
            }
            Missing::Database if !is_alone() => {
                self.driver.note_damage(repairs, "the file was deleted or replaced", false);
                None
            }
            Missing::Database => Some(dir.db()),
            Missing::Log if !dir.member().exists() => Some(dir.member()),
            Missing::Log => Some(dir.wal().to_owned()),
        }
    }

    fn check_kept_copies(&self) {
        let IntegrityDriver { dir, facts, .. } = self.driver;
        let kept = dir.kept(&RealDisk);
        if kept.iter().any(|kept| kept.reason.is_precaution()) {
            node::replacement::make_room(&RealDisk, dir, crate::unix_secs());
        }
        let paths = |is_wanted: fn(&&Kept) -> bool| {
            kept.iter().filter(is_wanted).map(|it| it.path.display().to_string()).collect()
        };
        let mut facts = facts.lock();
        facts.kept = paths(|kept| !kept.reason.is_precaution());
        facts.diverged = paths(|kept| kept.reason == Reason::Diverged);
    }
}
