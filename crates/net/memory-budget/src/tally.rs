//! Counts a resource for each caller.

use crate::CallerId;
use nonpoison::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;

/// Clones share their numbers.
#[derive(Clone, Default)]
pub struct Tally(Arc<Mutex<HashMap<CallerId, usize>>>);

/// A part of a caller's number, until it is dropped.
pub struct Count {
    tally: Tally,
    caller: CallerId,
    count: usize,
}

impl Tally {
    fn lock(&self) -> MutexGuard<'_, HashMap<CallerId, usize>> {
        self.0.lock()
    }

    /// A count of zero.
    pub fn count(&self, caller: &CallerId) -> Count {
        Count { tally: self.clone(), caller: caller.clone(), count: 0 }
    }

    /// The callers that have any.
    pub fn all(&self) -> HashMap<CallerId, usize> {
        self.lock().clone()
    }
}

impl Count {
    pub fn caller(&self) -> &CallerId {
        &self.caller
    }

    pub fn get(&self) -> usize {
        self.count
    }

    /// Returns false, and changes nothing, if a higher count would take the caller above `max`.
    pub fn try_set(&mut self, count: usize, max: usize) -> bool {
        if count == self.count {
            return true;
        }
        let mut all = self.tally.lock();
        let sum = all.get(&self.caller).copied().unwrap_or(0) - self.count + count;
        if count > self.count && sum > max {
            return false;
        }
        if sum == 0 {
            all.remove(&self.caller);
        } else {
            all.insert(self.caller.clone(), sum);
        }
        self.count = count;
        true
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        self.try_set(0, 0);
    }
}
