//! Lets a random test show that the events that it is about did happen.

use std::cell::RefCell;
use std::collections::BTreeMap;

thread_local! {
    static COUNTS: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Counts the events of the calling thread from its creation on.
#[must_use = "call `require` at the end of the test"]
pub struct Events(());

impl Events {
    pub fn count() -> Events {
        COUNTS.take();
        Events(())
    }

    /// Fails if one of these events has not happened.
    #[track_caller]
    pub fn require(self, events: &[&str]) {
        let counts = COUNTS.take();
        let missing: Vec<_> = events.iter().filter(|event| !counts.contains_key(*event)).collect();
        assert!(missing.is_empty(), "the test says nothing about {missing:?}; it has only met {counts:?}");
    }
}

pub fn happened(event: &'static str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(event).or_default() += 1);
}

pub fn happened_if(condition: bool, event: &'static str) {
    if condition {
        happened(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = r#"says nothing about ["earlier", "never"]"#)]
    fn only_events_since_the_start_count() {
        happened("earlier");
        let events = Events::count();
        happened("once");
        happened_if(false, "never");
        events.require(&["earlier", "once", "never"]);
    }
}
