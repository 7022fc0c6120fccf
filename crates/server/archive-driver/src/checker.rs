//! The scheduled check of the archive (`--archive-verify-interval`). The member that writes the archive runs it, on a
//! thread of its own.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use archive::{Archive, Error, Now, Progress, Workspace, Writer};

use super::{Destination, SharedArchiveState};
use runtime::spawn;
use telemetry::logging::lines::archive as lines;

/// The database that a check rebuilds, in the data directory.
const FILE: &str = wal::layout::ARCHIVE_CHECK.text;
/// Each step of a check is followed by a pause of the same length, up to this limit, so that a check uses about half of
/// one CPU.
const PAUSE_MAX: Duration = Duration::from_secs(1);

enum Outcome {
    Passed {
        snapshots: usize,
    },
    /// `is_newest`: the damage is in the newest snapshot or the pieces after it.
    Damaged {
        error: Error,
        is_newest: bool,
    },
    Interrupted(Error),
}

pub(super) struct Checker {
    destination: Destination,
    file: PathBuf,
    running: Option<JoinHandle<Outcome>>,
    /// When the last check on this member ended.
    ended_at: Option<Duration>,
    /// When a check last passed on any member.
    verified: Option<archive::Time>,
}

impl Checker {
    pub fn new(destination: Destination, data_dir: &Path) -> Checker {
        let file = data_dir.join(FILE);
        remove(&file);
        Checker { destination, file, running: None, ended_at: None, verified: None }
    }

    /// Starts a check if one is due, or takes the result of one that has ended.
    pub fn poll(&mut self, writer: &mut Writer, shared_state: &SharedArchiveState, now: Now) {
        let Some(interval) = self.destination.config.verify_interval else { return };
        if let Some(thread) = self.running.take_if(|thread| thread.is_finished()) {
            self.ended_at = Some(now.monotonic);
            return conclude(thread.join().ok(), writer, shared_state, now);
        }
        let status = writer.status();
        // Another member may have passed a check since this one's has failed.
        if std::mem::replace(&mut self.verified, status.verified) != status.verified {
            shared_state.set_check_failure(None);
        }
        let is_due =
            status.verified.is_none_or(|passed| now.wall.since(passed).max(passed.since(now.wall)) >= interval)
                && self.ended_at.is_none_or(|ended| now.monotonic - ended >= interval);
        if !is_due || self.running.is_some() || !status.is_writing || !status.is_restorable {
            return;
        }
        let (destination, file) = (self.destination.clone(), self.file.clone());
        match spawn("archive-check", move || check(&destination, &file)) {
            Ok(thread) => {
                self.running = Some(thread);
                writer.begin_verifying();
            }
            Err(error) => {
                self.ended_at = Some(now.monotonic);
                lines::check_failed(&shared_state.url, &error.to_string());
            }
        }
    }
}

/// `None`: the thread has panicked.
fn conclude(outcome: Option<Outcome>, writer: &mut Writer, shared_state: &SharedArchiveState, now: Now) {
    let failure = match outcome {
        Some(Outcome::Passed { snapshots }) => {
            lines::check_passed(&shared_state.url, snapshots);
            None
        }
        Some(Outcome::Damaged { error, is_newest }) => {
            if is_newest {
                writer.request_snapshot();
            }
            Some(error.to_string())
        }
        Some(Outcome::Interrupted(error)) => Some(format!("the check could not be completed: {error}")),
        None => Some("the check could not be completed".to_owned()),
    };
    failure.iter().for_each(|failure| lines::check_failed(&shared_state.url, failure));
    writer.end_verifying(failure.is_none().then_some(now.wall));
    shared_state.set_check_failure(failure);
}

fn check(destination: &Destination, file: &Path) -> Outcome {
    let mut step_began = Instant::now();
    let mut pause = |_: Progress<'_>| {
        std::thread::sleep(step_began.elapsed().min(PAUSE_MAX));
        step_began = Instant::now();
    };
    let workspace = Workspace { disk: Arc::new(disk::RealDisk), file: file.to_owned() };
    // The lines of the rebuilt state would look like those of the member's own.
    let verified = tracing::dispatcher::with_default(&tracing::Dispatch::none(), || {
        let store = archivestore::for_reading(destination.store.clone());
        Archive::open(store, destination.key.clone())?.verify(&workspace, &mut pause)
    });
    remove(file);
    match verified {
        Ok(results) => {
            let snapshots = results.len();
            let newest = results.into_iter().enumerate().rev().find_map(|(at, result)| Some((at, result.problem?)));
            newest.map_or(Outcome::Passed { snapshots }, |(at, error)| Outcome::Damaged {
                error,
                is_newest: at + 1 == snapshots,
            })
        }
        Err(error) if error.is_damage() => Outcome::Damaged { error, is_newest: true },
        Err(error) => Outcome::Interrupted(error),
    }
}

fn remove(file: &Path) {
    // It is usually missing, and the next check overwrites it.
    let _missing = std::fs::remove_file(file);
}
