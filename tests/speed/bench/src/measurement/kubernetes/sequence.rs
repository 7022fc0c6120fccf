//! Checks that one watcher gets each event once and in order, and that it ends with what the store holds. No I/O.
//!
//! The store counts the versions of each key. So a lost event leaves a gap in them, and a repeated one does not advance them,
//! whether the writer has got a response or not.

use super::ledger::{Ledger, Stored};

/// What a watcher knows about an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// 0 before its creation.
    Version(u32),
    /// The load never creates an object again.
    Deleted,
}

/// The events of one watcher so far, across all its streams.
pub struct Sequence {
    objects: Vec<Seen>,
    /// Of the last event. The next one may have the same.
    revision: i64,
    /// The server has said that the watcher has all events up to this revision.
    complete_revision: i64,
}

impl Sequence {
    /// For a watcher that begins after this revision, with `count` objects that all have this version.
    pub fn new(revision: i64, count: usize, version: u32) -> Sequence {
        Sequence { objects: vec![Seen::Version(version); count], revision, complete_revision: revision }
    }

    /// The revision at which a new stream must begin. A response never holds only a part of a revision.
    pub fn next_revision(&self) -> i64 {
        self.revision.max(self.complete_revision) + 1
    }

    pub fn put(&mut self, number: usize, Stored { revision, version }: Stored) -> Result<(), String> {
        match self.advance(number, revision, Seen::Version(version))? {
            Seen::Version(last) if version == last + 1 => Ok(()),
            Seen::Version(last) if version > last => {
                Err(format!("lost an event: object {number} went from version {last} to {version}"))
            }
            last => Err(format!("repeated event: version {version} of object {number} came after {last:?}")),
        }
    }

    pub fn delete(&mut self, number: usize, revision: i64) -> Result<(), String> {
        match self.advance(number, revision, Seen::Deleted)? {
            Seen::Version(0) => Err(format!("lost an event: object {number} was deleted, but not created")),
            Seen::Version(_) => Ok(()),
            Seen::Deleted => Err(format!("repeated event: object {number} was deleted twice")),
        }
    }

    /// Takes a progress notification.
    pub fn progress(&mut self, revision: i64) {
        self.complete_revision = self.complete_revision.max(revision);
    }

    /// Fails unless writers, watcher and store agree about an object. The store was read at the watcher's last
    /// revision.
    pub fn check_end(&self, ledger: &Ledger, number: usize, stored: Stored) -> Result<(), String> {
        let seen = self.objects[number];
        if seen == Seen::Deleted && stored == Stored::default() {
            return ledger.check_created(number);
        }
        ledger.check(number, stored)?;
        if seen != Seen::Version(stored.version) {
            return Err(format!("lost an event: object {number} is {stored:?}, but a watcher has {seen:?}"));
        }
        Ok(())
    }

    /// Notes an event, also a wrong one, so that one fault is reported once. Returns what was known before.
    fn advance(&mut self, number: usize, revision: i64, seen: Seen) -> Result<Seen, String> {
        let object = self.objects.get_mut(number).ok_or_else(|| format!("an event of the unknown object {number}"))?;
        let before = std::mem::replace(object, seen);
        if revision < self.revision || revision <= self.complete_revision {
            return Err(format!("out of order: revision {revision} came after {}", self.next_revision() - 1));
        }
        self.revision = revision;
        Ok(before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Object, revision and version; version 0 is a deletion.
    type Event = (usize, i64, u32);
    const EVENTS: [Event; 6] = [(0, 2, 1), (1, 3, 1), (0, 4, 2), (2, 5, 1), (1, 6, 0), (2, 6, 0)];

    /// The first fault of a watcher that gets these events, if the store has really had [`EVENTS`].
    fn judge(events: &[Event]) -> Result<(), String> {
        let (mut sequence, mut ledger) = (Sequence::new(1, 3, 0), Ledger::new(3));
        EVENTS[..4].iter().for_each(|(number, revision, _)| ledger.acknowledge(*number, *revision));
        for &(number, revision, version) in events {
            match version {
                0 => sequence.delete(number, revision)?,
                _ => sequence.put(number, Stored { revision, version })?,
            }
        }
        let store = [Stored { revision: 4, version: 2 }, Stored::default(), Stored::default()];
        (0..3).try_for_each(|number| sequence.check_end(&ledger, number, store[number]))
    }

    #[test]
    fn the_right_events_pass() {
        assert_eq!(judge(&EVENTS), Ok(()));
    }

    #[test]
    fn any_lost_event_fails() {
        for lost in 0..EVENTS.len() {
            assert!(judge(&[&EVENTS[..lost], &EVENTS[lost + 1..]].concat()).is_err(), "event {lost}");
        }
    }

    #[test]
    fn any_repeated_event_fails() {
        for (index, repeated) in EVENTS.into_iter().enumerate() {
            for position in index..=EVENTS.len() {
                let mut events = EVENTS.to_vec();
                events.insert(position, repeated);
                assert!(judge(&events).is_err(), "{events:?}");
            }
        }
    }

    #[test]
    fn any_swap_of_revisions_fails() {
        for (second, (_, revision, _)) in EVENTS.into_iter().enumerate() {
            for first in (0..second).filter(|first| EVENTS[*first].1 != revision) {
                let mut events = EVENTS;
                events.swap(first, second);
                assert!(judge(&events).is_err(), "{events:?}");
            }
        }
    }

    #[test]
    fn a_progress_notification_moves_the_resume_and_must_be_true() {
        let mut sequence = Sequence::new(1, 1, 0);
        sequence.progress(7);
        assert_eq!(sequence.next_revision(), 8);
        assert!(sequence.put(0, Stored { revision: 7, version: 1 }).unwrap_err().starts_with("out of order"));
    }

    #[test]
    fn store_and_watcher_must_agree_on_a_write_without_a_response() {
        let (mut sequence, mut ledger) = (Sequence::new(1, 1, 0), Ledger::new(1));
        ledger.abandon(0);
        let (absent, written) = (Stored::default(), Stored { revision: 2, version: 1 });
        let passes =
            |sequence: &Sequence| [absent, written].map(|stored| sequence.check_end(&ledger, 0, stored).is_ok());
        assert_eq!(passes(&sequence), [true, false]);
        sequence.put(0, written).unwrap();
        assert_eq!(passes(&sequence), [false, true]);
    }
}
