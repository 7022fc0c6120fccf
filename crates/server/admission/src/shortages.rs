//! Records which callers have recently hit a limit, for the diagnosis.

use bytes::Bytes;
use nonpoison::Mutex;
use proto::quoratepb::Shortage;
pub use proto::quoratepb::shortage::Cause;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const REMEMBERED_FOR: Duration = Duration::from_secs(10);
/// The most names that are kept for each cause.
const NAMES_MAX: usize = 8;

#[derive(Default)]
pub struct Shortages(Mutex<BTreeMap<Cause, Vec<(Bytes, Instant)>>>);

impl Shortages {
    pub fn note(&self, cause: Cause, name: impl AsRef<[u8]>) {
        // A flood of refusals must not make threads wait for each other. The next one will be noted.
        let Some(mut causes) = self.0.try_lock() else { return };
        let names = causes.entry(cause).or_default();
        names.retain(|(known, _)| known != name.as_ref());
        names.truncate(NAMES_MAX - 1);
        names.insert(0, (Bytes::copy_from_slice(name.as_ref()), Instant::now()));
    }

    pub fn recent(&self) -> Vec<Shortage> {
        let causes = self.0.lock();
        let all = causes.iter().flat_map(|(cause, names)| names.iter().map(|(name, at)| (*cause as i32, name, at)));
        let recent = all.filter(|(_, _, at)| at.elapsed() < REMEMBERED_FOR);
        recent.map(|(cause, name, _)| Shortage { cause, name: name.clone() }).collect()
    }
}
