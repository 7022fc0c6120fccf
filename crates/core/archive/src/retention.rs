//! Deletes what is older than the retention time. Every snapshot that stays keeps all pieces after it, whichever
//! deletions fail.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use crate::error::Result;
use crate::format;
use crate::objects::{self, Objects};
use crate::store::StoreError;
use crate::time::Time;

/// If the time between two snapshots exceeds their interval by more than this, a clock may have jumped.
const DELAY_MAX: Duration = Duration::from_hours(1);

/// How often full snapshots are taken, and how far back an archive can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub snapshot_interval: Duration,
    pub retention: Duration,
}

impl Policy {
    /// How many of the oldest snapshots have expired. `times` has the times of all snapshots, oldest first.
    ///
    /// A snapshot is needed until its successor is older than the retention time. The age is measured twice: by the
    /// clock `now`, and by adding up the times between the snapshots. In that sum, the newest gap that looks like a
    /// clock jump counts as zero, and other such gaps count as one interval. So a clock that is far ahead does not make
    /// snapshots expire early.
    fn expired(&self, times: &[Time], now: Time) -> usize {
        let (mut age, mut has_jumped) = (Duration::ZERO, false);
        for (at, pair) in times.windows(2).enumerate().rev() {
            age += match pair[1].since(pair[0]) {
                distance if distance <= self.snapshot_interval + DELAY_MAX => distance,
                _ if std::mem::replace(&mut has_jumped, true) => self.snapshot_interval,
                _ => Duration::ZERO,
            };
            if age >= self.retention && now.since(pair[0]) >= self.retention {
                return at;
            }
        }
        0
    }
}

/// Returns the objects to delete, in the order in which they must be deleted.
pub(crate) fn plan(objects: &Objects, policy: Policy, now: Time) -> Result<Vec<String>> {
    let mut intact = Vec::new();
    for number in objects.snapshots()? {
        intact.extend(objects::intact(objects.manifest(number))?);
    }
    let times: Vec<Time> = intact.iter().map(|manifest| manifest.position.time()).collect();
    let expired = policy.expired(&times, now);
    let (Some(oldest), Some(newest)) = (intact.get(expired), intact.last()) else { return Ok(Vec::new()) };
    let manifests = objects.list(format::MANIFESTS, None)?;
    let parts = objects.list(format::PARTS, None)?;
    let mut abandoned: BTreeSet<u64> = parts.iter().map(|(number, _)| *number).filter(|n| *n < newest.number).collect();
    for (number, _) in manifests.iter().filter(|(_, manifest)| manifest.size_bytes > 0) {
        abandoned.remove(number);
    }
    for number in abandoned.clone() {
        // A former writer may still be uploading this snapshot. An empty manifest prevents it from completing the
        // snapshot.
        let name = format::manifest_name(number);
        match objects.create(&name, &Bytes::new()) {
            Ok(true) => {}
            Ok(false) | Err(crate::Error::Store(StoreError::Missing(_))) => drop(abandoned.remove(&number)),
            Err(error) => return Err(error),
        }
    }
    let is_expired = |number: u64| number < oldest.number;
    // An empty manifest stays until a snapshot expires, which gives its writer time to stop.
    let manifests = manifests.into_iter().filter(|(number, _)| expired > 0 && is_expired(*number));
    let parts =
        parts.into_iter().filter(|(number, _)| abandoned.contains(number) || (expired > 0 && is_expired(*number)));
    let pieces = objects.list(format::PIECES, None)?.into_iter().filter(|(number, _)| is_expired(*number));
    Ok(manifests.chain(parts).chain(pieces).map(|(_, object)| object.name).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3600;
    const WEEKLY: Policy =
        Policy { snapshot_interval: Duration::from_secs(24 * HOUR), retention: Duration::from_secs(168 * HOUR) };

    fn expired(days: &[u64], today: u64) -> usize {
        let time = |day: u64| Time(day * 24 * HOUR * 1_000_000);
        WEEKLY.expired(&days.iter().copied().map(time).collect::<Vec<_>>(), time(today))
    }

    #[test]
    fn the_newest_snapshot_before_the_retention_time_stays() {
        assert_eq!(expired(&[], 9), 0);
        assert_eq!(expired(&[1, 2, 3, 4, 5, 6, 7, 8], 8), 0);
        assert_eq!(expired(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10], 10), 2);
        assert_eq!(expired(&[1, 3, 5, 7, 9, 11, 13, 15, 17, 19, 21], 21), 2, "a cluster that runs every other day");
    }

    #[test]
    fn a_wrong_clock_expires_nothing_early() {
        assert_eq!(expired(&[1, 2, 3, 4, 5, 6, 7, 8], 9000), 0, "ahead");
        assert_eq!(expired(&[1, 2, 3, 4, 5, 6, 7, 8, 9000], 9000), 0, "ahead, and it took a snapshot");
        assert_eq!(expired(&[1, 2, 3, 4, 5, 6, 7, 8, 9000, 9000, 9000], 9000), 0, "leaders with both clocks took more");
        assert_eq!(expired(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 10], 5), 0, "behind");
    }
}
