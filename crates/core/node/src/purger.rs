//! Removal of old log segments and snapshot files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::Disk;
use wal::{MemberDir, WalError};

/// The space in which the log can grow between two purges, and preallocate its next segment.
const RESERVED_SEGMENTS: usize = 4;
/// The pause is this time divided by the number of segments that wait, so removal speeds up with the writes.
const SPREAD: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Removes old log segments and snapshot files. Runs on any thread; blocks on the disk. Unlike in etcd, databases
/// received with snapshots are not counted, because one that waits to be installed may be the only one that matches
/// the log. They are removed when they are installed or obsolete, and their number is limited ([`crate::IncomingDb`]).
#[derive(Clone)]
pub struct Purger {
    pub disk: Arc<dyn Disk>,
    pub dir: MemberDir,
    pub wals_max: usize,
    pub snapshots_max: usize,
    pub segment_bytes: u64,
}

/// The result of [`Purger::purge_segments`].
#[derive(Debug)]
pub struct Purged {
    pub paths: Vec<PathBuf>,
    /// Set if more segments wait: the time until the next call.
    pub pause: Option<Duration>,
}

impl Purger {
    /// Removes surplus snapshot files, and returns their paths.
    pub fn purge_snapshots(&self) -> Result<Vec<PathBuf>, WalError> {
        self.dir.purge_snapshots(self.disk.as_ref(), self.snapshots_max)
    }

    /// Removes surplus segments. The entries from `needed` on stay, unless they and a reserve take more space than is
    /// left on their disk.
    ///
    /// A disk that discards many segments at once serves no sync meanwhile. So a call removes only one, as long as the
    /// log and the reserve would fit into the free space.
    pub fn purge_segments(&self, needed: Option<u64>, free_bytes: u64) -> Result<Purged, WalError> {
        let disk = self.disk.as_ref();
        if self.wals_max == 0 {
            return Ok(Purged { paths: Vec::new(), pause: None });
        }
        let (earlier, later) = self.dir.segments_around(disk, needed.unwrap_or(u64::MAX))?;
        let segments = earlier + later;
        let surplus = segments.saturating_sub(self.segments_to_keep(later, free_bytes));
        let count = if self.bytes_with_reserve(segments) <= free_bytes { surplus.min(1) } else { surplus };
        let paths = self.dir.purge_segments(disk, self.wals_max, count)?;
        // A locked segment holds back all later ones.
        let waiting = if paths.len() < count { 0 } else { surplus - count };
        let pause = SPREAD.checked_div(u32::try_from(waiting).unwrap_or(u32::MAX));
        Ok(Purged { paths, pause: pause.map(|pause| pause.min(PAUSE_MAX)) })
    }

    fn segments_to_keep(&self, needed_segments: usize, free_bytes: u64) -> usize {
        if needed_segments > self.wals_max {
            let wanted_bytes = self.bytes_with_reserve(needed_segments - self.wals_max);
            if wanted_bytes <= free_bytes {
                return needed_segments;
            }
            tracing::warn!(
                "free-bytes" = free_bytes,
                "wanted-free-bytes" = wanted_bytes,
                "too little space to keep the log for the receiver of a snapshot; it will need another one"
            );
        }
        self.wals_max
    }

    fn bytes_with_reserve(&self, segments: usize) -> u64 {
        (segments + RESERVED_SEGMENTS) as u64 * self.segment_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::path::Path;

    use disk::{Lock, MemDisk, Open};

    use super::*;

    /// Segment `n` begins with the entry `10 * n`.
    fn segment(n: u64) -> PathBuf {
        format!("/d/member/wal/{n:016x}-{:016x}.wal", 10 * n).into()
    }

    fn purger(segments: u64) -> Purger {
        let (disk, dir) = (Arc::new(MemDisk::new(1)), MemberDir::new(Path::new("/d"), None));
        dir.prepare(disk.as_ref()).unwrap();
        disk.create_dir_all(dir.wal(), 0o700).unwrap();
        for n in 0..segments {
            disk.open(&segment(n), Open::Create { mode: 0o600 }).unwrap();
        }
        Purger { disk, dir, wals_max: 5, snapshots_max: 5, segment_bytes: 100 }
    }

    /// The number of removed files, and whether another step follows.
    fn step(purger: &Purger, needed: Option<u64>, free_bytes: u64) -> (usize, bool) {
        let purged = purger.purge_segments(needed, free_bytes).unwrap();
        (purged.paths.len(), purged.pause.is_some())
    }

    #[test]
    fn segments_go_one_by_one_and_faster_if_many_wait() {
        let few = purger(7);
        assert_eq!([(); 3].map(|()| step(&few, None, u64::MAX)), [(1, true), (1, false), (0, false)]);
        let [pause_of_few, pause_of_many] =
            [7, 206].map(|segments| purger(segments).purge_segments(None, u64::MAX).unwrap().pause.unwrap());
        assert!(pause_of_few <= PAUSE_MAX && pause_of_many < pause_of_few && 200 * pause_of_many <= SPREAD);
    }

    #[test]
    fn all_go_at_once_if_space_is_short() {
        assert_eq!(step(&purger(10), None, 1400), (1, true));
        assert_eq!(step(&purger(10), None, 1399), (5, false));
    }

    #[test]
    fn needed_segments_stay_while_they_fit() {
        assert_eq!(step(&purger(10), Some(15), u64::MAX), (1, false));
        assert_eq!(step(&purger(10), Some(25), 700), (2, false));
        assert_eq!(step(&purger(10), Some(25), 699), (5, false));
    }

    #[test]
    fn a_locked_segment_ends_the_purge_and_is_an_error_once_the_next_is_free() {
        let purger = purger(10);
        let [_held, next] = [1, 2].map(|n| {
            let file = purger.disk.open(&segment(n), Open::Write).unwrap();
            assert!(file.try_lock(Lock::OpenFileDescription).unwrap());
            file
        });
        assert_eq!([(); 2].map(|()| step(&purger, None, u64::MAX)), [(1, true), (0, false)]);
        drop(next);
        let error = purger.purge_segments(None, u64::MAX).unwrap_err();
        assert_matches!(&error, WalError::Locked { file } if *file == segment(1), "{error}");
    }

    #[test]
    fn without_a_limit_all_stay() {
        assert_eq!(step(&Purger { wals_max: 0, ..purger(10) }, None, 0), (0, false));
    }

    #[test]
    fn only_the_newest_snapshot_files_stay() {
        let purger = purger(0);
        let paths = Vec::from_iter((1..=7).map(|n| purger.dir.snap().join(format!("{:016x}-{n:016x}.snap", 1))));
        paths.iter().for_each(|path| drop(purger.disk.open(path, Open::Create { mode: 0o600 }).unwrap()));
        assert_eq!(purger.purge_snapshots().unwrap(), paths[..2]);
    }
}
