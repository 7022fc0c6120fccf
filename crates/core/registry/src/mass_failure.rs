//! Detects mass failures. If very many checks fail, it is more likely that the members can't reach the instances than
//! that the instances are gone, so removals are held back.
//!
//! Checks that call an instance and heartbeats that an instance sends go in opposite directions, so the success of one
//! kind says nothing about the other.

use std::collections::BTreeMap;

use crate::{Check, Instance, Probe, Status};

const CRITICAL_MIN: usize = 3;
/// A mass failure needs at least one in this many instances to be critical.
const CRITICAL_SHARE_MIN: usize = 3;
/// The round-trip time for asking another member to confirm a failed check.
const CONFIRMATION_MS: u64 = 500;
/// The time to store a change of state.
const CHANGE_MS: u64 = 1000;

/// Decides which removals are held back.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    calls: Tally,
    heartbeats: Tally,
    /// The number of instances that answer their calls, by service and by the time that they take to become critical.
    reached: BTreeMap<(String, u64), usize>,
}

/// Counts the instances with one kind of check, except those in maintenance.
#[derive(Debug, Default)]
struct Tally {
    checked: usize,
    passing: usize,
    critical: usize,
    /// The number of critical instances that are configured to be deregistered after some time.
    removable: usize,
    /// The number of instances by the longest time that they take to become critical.
    by_detection_ms: BTreeMap<u64, usize>,
    /// Whether enough instances for a mass failure have been critical, and none has recovered since. Instances that
    /// leave prove nothing about the others.
    has_mass_failure: bool,
    /// Whether instances were already critical when this member learned of them, and none is passing. They may be left
    /// over from a mass failure.
    has_inherited_failure: bool,
    /// The last time at which removals were held back.
    held_ms: u64,
}

impl Holds {
    pub fn replace(&mut self, old: Option<&Instance>, new: Option<&Instance>) {
        let has_recovered =
            [old, new].map(|it| it.map(Instance::status)) == [Some(Status::Critical), Some(Status::Passing)];
        for (instance, step) in [(old, -1), (new, 1)] {
            let Some(instance) = instance.filter(|instance| instance.status() != Status::Maintenance) else { continue };
            let Some(check) = &instance.check else { continue };
            let is_call = matches!(check.probe, Probe::Call(_));
            if is_call && instance.is_healthy() {
                add_to(&mut self.reached, (instance.id.service().to_owned(), detection_ms(check)), step);
            }
            let tally = if is_call { &mut self.calls } else { &mut self.heartbeats };
            tally.add(check, instance.status(), step);
            tally.has_inherited_failure |= old.is_none() && instance.status() == Status::Critical;
            tally.has_mass_failure &= !has_recovered;
            // A member that is catching up may see the whole failure between two calls of `advance`.
            tally.has_mass_failure |= old.is_some() && step > 0 && tally.critical >= tally.mass_failure_threshold();
        }
    }

    /// The time from which the silence of an instance counts as its own failure, given the time when it became
    /// critical. This needs another instance of the service that is passing then, and so has answered in the meantime.
    /// `None` if no instance is passing, because the network may have failed.
    pub fn silence_confirmed_ms(&self, service: &str, critical_since_ms: u64) -> Option<u64> {
        let ((name, quickest_ms), _) = self.reached.range((service.to_owned(), 0)..).next()?;
        (name == service).then_some(critical_since_ms.max(self.calls.held_ms) + quickest_ms + CHANGE_MS)
    }

    /// How many instances are not removed because of a mass failure.
    pub fn held_removals(&self) -> usize {
        [&self.calls, &self.heartbeats].iter().filter(|tally| tally.holds()).map(|tally| tally.removable).sum()
    }

    /// Records the time if removals are currently held back. Returns whether any are.
    pub fn advance(&mut self, now_ms: u64, holds_all: bool) -> bool {
        for tally in [&mut self.calls, &mut self.heartbeats] {
            tally.has_mass_failure =
                tally.critical >= if tally.has_mass_failure { 1 } else { tally.mass_failure_threshold() };
            tally.has_inherited_failure &= tally.passing == 0 && tally.critical > 0;
            if holds_all || tally.holds() {
                tally.held_ms = now_ms;
            }
        }
        holds_all || self.held_removals() > 0
    }

    /// The time at which an instance may be removed, given the time when it became critical. If its failure was the
    /// first sign of a mass failure, the slower checks will have revealed that by then.
    pub fn removal_ms(&self, check: &Check, critical_since_ms: u64) -> Option<u64> {
        let (tally, failing_ms) = match check.probe {
            Probe::Call(_) => (&self.calls, check.interval_ms * u64::from(check.failures - 1)),
            Probe::Ttl { .. } => (&self.heartbeats, 0),
        };
        let detection_wait_ms = tally.mass_detection_ms().saturating_sub(failing_ms);
        Some(critical_since_ms.max(tally.held_ms) + check.deregister_after_ms?.max(detection_wait_ms))
    }
}

impl Tally {
    fn holds(&self) -> bool {
        self.has_mass_failure || self.has_inherited_failure
    }

    fn add(&mut self, check: &Check, status: Status, step: isize) {
        let is_critical = status == Status::Critical;
        let add = |count: &mut usize, applies: bool| *count = count.wrapping_add_signed(step * isize::from(applies));
        add(&mut self.checked, true);
        add(&mut self.passing, status == Status::Passing);
        add(&mut self.critical, is_critical);
        add(&mut self.removable, is_critical && check.deregister_after_ms.is_some());
        add_to(&mut self.by_detection_ms, detection_ms(check), step);
    }

    fn mass_failure_threshold(&self) -> usize {
        self.checked.div_ceil(CRITICAL_SHARE_MIN).max(CRITICAL_MIN)
    }

    /// The longest time from the failure of all instances until enough are critical; 0 if they are too few for that.
    fn mass_detection_ms(&self) -> u64 {
        let mut critical = 0;
        let last = self.by_detection_ms.iter().find(|(_, count)| {
            critical += **count;
            critical >= self.mass_failure_threshold()
        });
        last.map_or(0, |(detection_ms, _)| detection_ms + CHANGE_MS)
    }
}

/// The longest time that an instance takes to become critical.
fn detection_ms(check: &Check) -> u64 {
    match check.probe {
        // For each failure, two members wait one after the other, and rounds that begin in the meantime are skipped.
        Probe::Call(_) => {
            let failure_ms = 2 * check.timeout_ms + CONFIRMATION_MS;
            let pause_ms = failure_ms.next_multiple_of(check.interval_ms);
            check.interval_ms + pause_ms * u64::from(check.failures - 1) + failure_ms
        }
        Probe::Ttl { secs } => secs * 1000 + check.interval_ms,
    }
}

/// Adds `step` to the count of `key`, and removes the key if its count becomes zero.
fn add_to<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K, step: isize) {
    let count = counts.remove(&key).unwrap_or(0).wrapping_add_signed(step);
    if count > 0 {
        counts.insert(key, count);
    }
}
