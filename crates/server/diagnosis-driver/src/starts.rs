//! The file `member/starts`, from which a start learns how earlier processes ended.
//!
//! Each line has the time of a restart in seconds since 1970, and `crash` or `stop` for what came before it. The last
//! line is `running`, or `stopped` after a clean stop. The file only informs, so it is not synced, and errors in reading
//! or writing it are ignored.

use diagnosis::timeline::MEMORY;
use proto::quoratepb::Episode;
use proto::quoratepb::episode::Kind;
use std::path::PathBuf;
use std::time::Duration;

const RUNNING: &str = "running";
const STOPPED: &str = "stopped";
const RESTARTS_MAX: usize = 100;

pub struct StartRecord {
    path: PathBuf,
    restarts: Vec<(Duration, Kind)>,
}

impl StartRecord {
    /// `now` is the time since 1970.
    pub fn note_start(path: PathBuf, now: Duration) -> StartRecord {
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let restart = |line: &str| match line.split_once(' ') {
            None if line == RUNNING => Some((now, Kind::Crash)),
            None if line == STOPPED => Some((now, Kind::Restart)),
            Some((secs, "crash")) => Some((Duration::from_secs(secs.parse().ok()?), Kind::Crash)),
            Some((secs, "stop")) => Some((Duration::from_secs(secs.parse().ok()?), Kind::Restart)),
            _ => None,
        };
        let is_recent = |(at, _): &(Duration, Kind)| now.checked_sub(*at).is_some_and(|ago| ago < MEMORY);
        let mut restarts: Vec<_> = text.lines().filter_map(restart).filter(is_recent).collect();
        restarts.drain(..restarts.len().saturating_sub(RESTARTS_MAX));
        let record = StartRecord { path, restarts };
        record.write(RUNNING);
        record
    }

    /// The oldest first.
    pub fn episodes(&self, now: Duration) -> Vec<Episode> {
        let episode = |(at, kind): &(Duration, Kind)| Episode {
            kind: *kind as i32,
            ended_ms_ago: diagnosis::timeline::millis(now.saturating_sub(*at)),
            ..Episode::default()
        };
        self.restarts.iter().map(episode).collect()
    }

    pub fn note_clean_stop(&self) {
        self.write(STOPPED);
    }

    fn write(&self, last_line: &str) {
        let line = |(at, kind): &(Duration, Kind)| {
            format!("{} {}\n", at.as_secs(), if *kind == Kind::Crash { "crash" } else { "stop" })
        };
        let _only_informs = std::fs::write(&self.path, self.restarts.iter().map(line).collect::<String>() + last_line);
    }
}

#[cfg(test)]
mod tests {
    use super::Kind::{Crash, Restart};
    use super::*;

    #[test]
    fn restarts_are_remembered_with_their_cause_for_a_while() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("starts");
        let live = |start_secs: u64, stops_cleanly: bool| -> Vec<(Kind, i64)> {
            let now = Duration::from_secs(start_secs);
            let record = StartRecord::note_start(path.clone(), now);
            if stops_cleanly {
                record.note_clean_stop();
            }
            record.episodes(now).iter().map(|episode| (episode.kind(), episode.ended_ms_ago / 1000)).collect()
        };
        assert_eq!(live(5000, true), []);
        assert_eq!(live(5010, false), [(Restart, 0)]);
        assert_eq!(live(5020, true), [(Restart, 10), (Crash, 0)]);
        assert_eq!(live(5915, true), [(Crash, 895), (Restart, 0)]);
        // The clock was set back.
        assert_eq!(live(100, true), [(Restart, 0)]);
        std::fs::write(&path, b"\xff\0 99").unwrap();
        assert_eq!(live(100, true), []);
    }
}
