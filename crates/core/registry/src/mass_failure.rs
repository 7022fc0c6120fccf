//! Whether so many checks fail that the members are more likely to be blind than the instances to be gone.

use crate::{Instance, Status};

const CRITICAL_MIN: usize = 3;
/// One in so many.
const CRITICAL_SHARE_MIN: usize = 3;

/// Counts the instances with a check, except those in maintenance.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    checked: usize,
    critical: usize,
    /// The critical ones that have a time until deregistration.
    removable: usize,
}

impl Tally {
    fn of(instance: &Instance) -> Tally {
        let Some(check) = instance.check.as_ref().filter(|_| instance.status() != Status::Maintenance) else {
            return Tally::default();
        };
        let critical = usize::from(instance.status() == Status::Critical);
        Tally { checked: 1, critical, removable: if check.deregister_after_ms.is_some() { critical } else { 0 } }
    }

    pub fn replace(&mut self, old: Option<&Instance>, new: Option<&Instance>) {
        let [old, new] = [old, new].map(|instance| instance.map(Tally::of).unwrap_or_default());
        self.checked = self.checked + new.checked - old.checked;
        self.critical = self.critical + new.critical - old.critical;
        self.removable = self.removable + new.removable - old.removable;
    }

    /// How many instances are not removed because of a mass failure.
    pub fn held_removals(&self) -> usize {
        let is_mass_failure = self.critical >= CRITICAL_MIN && self.critical * CRITICAL_SHARE_MIN >= self.checked;
        if is_mass_failure { self.removable } else { 0 }
    }
}
