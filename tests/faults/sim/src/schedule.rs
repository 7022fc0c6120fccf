//! The event queue in simulated time. Events at the same time are handled in the order in which they were scheduled.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

/// A queue of future events.
#[derive(Debug)]
pub struct Schedule<T> {
    now: Duration,
    next_id: u64,
    order: BinaryHeap<Reverse<(Duration, u64)>>,
    events: BTreeMap<u64, T>,
}

impl<T> Default for Schedule<T> {
    fn default() -> Self {
        Self { now: Duration::ZERO, next_id: 0, order: BinaryHeap::new(), events: BTreeMap::new() }
    }
}

impl<T> Schedule<T> {
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Schedules an event. If its time has passed, it occurs next.
    pub fn at(&mut self, when: Duration, event: T) {
        let id = self.next_id;
        self.next_id += 1;
        self.order.push(Reverse((when.max(self.now), id)));
        self.events.insert(id, event);
    }

    pub fn after(&mut self, delay: Duration, event: T) {
        self.at(self.now + delay, event);
    }

    /// Advances to the next event.
    pub fn next(&mut self) -> Option<T> {
        let Reverse((when, id)) = self.order.pop()?;
        self.now = when;
        self.events.remove(&id)
    }
}
