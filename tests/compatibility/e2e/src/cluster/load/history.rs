//! Records what clients and watchers saw, and checks it with [`testkit::history`]. The changes are those that watchers
//! received. All watchers must have received the same changes, without a gap, and these must include all acknowledged
//! writes.

use super::linear::{self, Action, Operation, Value, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;
use testkit::history::{Access, Invocation, Outcome, RevisionOrder};

/// The number of violations that are described.
const KEPT: usize = 20;
/// The revision of the first change: a new store has revision 1.
pub const FIRST: i64 = 2;

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: String,
    /// `None` for a deletion.
    pub value: Value,
}

/// An operation of a client on a register, and its result.
#[derive(Clone, Debug)]
pub struct Record {
    pub key: String,
    pub action: Action,
    /// In time units of the history's clock.
    pub began: u64,
    pub ended: Option<u64>,
    /// The revision in the response.
    pub revision: i64,
    /// Whether real-time order applies. Not for serializable reads.
    pub linearizable: bool,
}

/// A call in progress.
#[derive(Clone, Copy, Debug)]
pub struct PendingCall {
    at: u64,
    invocation: Invocation,
}

/// The events that a watcher of a prefix received.
#[derive(Debug)]
pub struct PrefixEvents {
    pub watcher: String,
    pub prefix: &'static str,
    pub received: BTreeMap<i64, Vec<Change>>,
    pub next: i64,
}

/// Everything that clients and watchers saw.
#[derive(Debug)]
pub struct History {
    start: Instant,
    order: RevisionOrder,
    records: Vec<Record>,
    /// The changes by revision, as the first watcher received them.
    changes: BTreeMap<i64, Vec<Change>>,
    prefixes: Vec<PrefixEvents>,
    /// Acknowledged writes of bursts: key and revision.
    bulk: Vec<(String, i64)>,
    pub violations: Vec<String>,
    pub violated: usize,
    pub answered: usize,
    /// The number of acknowledged puts and swaps of registers.
    pub written: usize,
    pub unanswered: usize,
    pub events: usize,
    pub reconnects: usize,
}

impl Default for History {
    fn default() -> History {
        History {
            start: Instant::now(),
            order: RevisionOrder::default(),
            records: vec![],
            changes: BTreeMap::new(),
            prefixes: vec![],
            bulk: vec![],
            violations: vec![],
            violated: 0,
            answered: 0,
            written: 0,
            unanswered: 0,
            events: 0,
            reconnects: 0,
        }
    }
}

impl History {
    pub fn violation(&mut self, what: String) {
        self.violated += 1;
        if self.violations.len() < KEPT {
            println!("VIOLATION: {what}");
            self.violations.push(what);
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    pub fn begin(&self) -> PendingCall {
        PendingCall { at: self.now(), invocation: self.order.invoke() }
    }

    /// The highest revision in any response.
    pub fn highest(&self) -> i64 {
        self.order.highest()
    }

    /// Records a response. Checks the real-time order now, and everything else at the end.
    pub fn answer(&mut self, begun: PendingCall, key: &str, action: Action, revision: i64, linearizable: bool) {
        let ended = self.now();
        let access = if linearizable { outcome(action).access() } else { Access::StaleRead };
        if let Err(why) = self.order.respond(begun.invocation, access, revision) {
            self.violation(format!("{action:?} of {key}: {why}"));
        }
        self.answered += 1;
        self.written += usize::from(access == Access::Write);
        let record =
            Record { key: key.to_owned(), action, began: begun.at, ended: Some(ended), revision, linearizable };
        self.records.push(record);
    }

    /// Records a write without a response, which may still be executed. Reads without a response are not recorded.
    pub fn no_answer(&mut self, begun: PendingCall, key: &str, action: Action) {
        self.unanswered += 1;
        if !matches!(action, Action::Read(_)) {
            let record =
                Record { key: key.to_owned(), action, began: begun.at, ended: None, revision: 0, linearizable: true };
            self.records.push(record);
        }
    }

    pub fn bulk(&mut self, key: String, revision: i64) {
        self.order.note(revision);
        self.answered += 1;
        self.bulk.push((key, revision));
    }

    /// Records the changes of one revision that a watcher of all keys received.
    pub fn received(&mut self, watcher: &str, revision: i64, received: Vec<Change>) {
        self.events += received.len();
        match self.changes.get(&revision) {
            None => drop(self.changes.insert(revision, received)),
            Some(known) if *known == received => {}
            Some(known) => {
                let text = format!("{watcher} received {received:?} for revision {revision}, others {known:?}");
                self.violation(text);
            }
        }
    }

    /// Records everything that a watcher of a prefix received before the revision `next`.
    pub fn prefix_events(&mut self, events: PrefixEvents) {
        self.events += events.received.values().map(Vec::len).sum::<usize>();
        self.prefixes.push(events);
    }

    /// The number of revisions that watchers received.
    pub fn revisions(&self) -> usize {
        self.changes.len()
    }

    /// Runs the checks that need the whole history.
    pub fn judge(&mut self) {
        self.check_gaps();
        self.check_prefixes();
        self.check_bulk();
        self.check_answers();
        self.check_unique();
        self.check_registers();
    }

    /// The kinds of results that the history lacks. Without them, [`History::judge`] would prove little.
    pub fn missing(&self) -> Vec<&'static str> {
        let has = |fits: fn(&Action) -> bool| self.records.iter().any(|one| one.ended.is_some() && fits(&one.action));
        let kinds = [
            ("a read of a value", has(|action| matches!(action, Action::Read(Some(_))))),
            ("a put", has(|action| matches!(action, Action::Write(Some(_))))),
            ("a deletion", has(|action| matches!(action, Action::Write(None)))),
            ("a swap", has(|action| matches!(action, Action::Swap { .. }))),
            ("an event", self.events > 0),
        ];
        kinds.into_iter().filter(|(_, exists)| !exists).map(|(kind, _)| kind).collect()
    }

    fn check_gaps(&mut self) {
        let revisions: Vec<i64> = self.changes.keys().copied().collect();
        if let Some(first) = revisions.first().filter(|first| **first != FIRST) {
            self.violation(format!("the first revision that watchers received is {first}"));
        }
        for pair in revisions.windows(2) {
            if pair[1] != pair[0] + 1 {
                self.violation(format!("no watcher received the revisions between {} and {}", pair[0], pair[1]));
            }
        }
        let last = revisions.last().copied().unwrap_or_default();
        if last < self.highest() {
            self.violation(format!("a response had revision {}, but watchers received at most {last}", self.highest()));
        }
    }

    /// Watchers of a prefix must have received the same events as watchers of all keys, for the revisions that both
    /// received.
    fn check_prefixes(&mut self) {
        let known = self.changes.keys().next_back().map_or(0, |last| last + 1);
        for PrefixEvents { watcher, prefix, mut received, next } in std::mem::take(&mut self.prefixes) {
            let end = next.min(known);
            drop(received.split_off(&end));
            let mut ought = BTreeMap::new();
            for (revision, changes) in self.changes.range(..end) {
                let mut changes = changes.clone();
                changes.retain(|change| change.key.starts_with(prefix));
                if !changes.is_empty() {
                    ought.insert(*revision, changes);
                }
            }
            let revisions: BTreeSet<i64> = ought.keys().chain(received.keys()).copied().collect();
            if let Some(first) = revisions.iter().find(|revision| ought.get(revision) != received.get(revision)) {
                let (was, should) = (received.get(first), ought.get(first));
                self.violation(format!("{watcher} received {was:?} for revision {first}, others {should:?}"));
            }
        }
    }

    fn check_bulk(&mut self) {
        for (key, revision) in std::mem::take(&mut self.bulk) {
            if !self.changes.get(&revision).is_some_and(|changes| changes.iter().any(|change| change.key == key)) {
                self.violation(format!("lost write: {key} was acknowledged at revision {revision}"));
            }
        }
    }

    /// Compares each response with the changes up to its revision.
    fn check_answers(&mut self) {
        let mut registers: BTreeMap<&str, Vec<(i64, Value)>> = BTreeMap::new();
        for (revision, changes) in &self.changes {
            for change in changes {
                registers.entry(&change.key).or_default().push((*revision, change.value));
            }
        }
        let mut wrong = Vec::new();
        for record in self.records.iter().filter(|record| record.ended.is_some()) {
            let changes = registers.get(record.key.as_str()).map_or(&[][..], Vec::as_slice);
            let last_change = |at| changes[..changes.partition_point(|(revision, _)| *revision <= at)].last().copied();
            if let Err(why) = outcome(record.action).check(record.revision, last_change) {
                wrong.push(format!("{why}: {record:?}"));
            }
        }
        wrong.into_iter().for_each(|text| self.violation(text));
    }

    /// Values are unique, so none may be written twice.
    fn check_unique(&mut self) {
        let mut values = BTreeMap::new();
        let mut wrong = Vec::new();
        for (revision, changes) in &self.changes {
            for value in changes.iter().filter_map(|change| change.value) {
                if let Some(first) = values.insert(value, revision) {
                    wrong.push(format!("value {value} was written at {first} and again at {revision}"));
                }
            }
        }
        wrong.into_iter().for_each(|text| self.violation(text));
    }

    fn check_registers(&mut self) {
        let mut registers: BTreeMap<String, Vec<Operation>> = BTreeMap::new();
        for record in self.records.iter().filter(|record| record.linearizable) {
            let operation = Operation { action: record.action, began: record.began, ended: record.ended };
            registers.entry(record.key.clone()).or_default().push(operation);
        }
        for (key, operations) in registers {
            match linear::judge(&operations) {
                Verdict::Linearizable => {}
                Verdict::Not => {
                    self.violation(format!("the {} operations on {key} are not linearizable", operations.len()))
                }
                Verdict::Undecided => {
                    self.violation(format!(
                        "the search over {} operations on {key} took too many steps",
                        operations.len()
                    ));
                }
            }
        }
    }
}

fn outcome(action: Action) -> Outcome<u64> {
    match action {
        Action::Read(seen) => Outcome::Found(seen),
        // Deleting a missing key creates no revision.
        Action::Write(None) => Outcome::Found(None),
        Action::Write(value) => Outcome::Wrote(value),
        Action::Swap { expected, new, .. } => Outcome::Swapped { expected, new },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(key: &str, value: u64) -> Vec<Change> {
        vec![Change { key: key.to_owned(), value: Some(value) }]
    }

    #[test]
    fn a_consistent_history_is_valid() {
        let mut history = History::default();
        let begun = history.begin();
        history.answer(begun, "a", Action::Write(Some(7)), 2, true);
        let begun = history.begin();
        history.answer(begun, "a", Action::Read(Some(7)), 2, true);
        history.received("w", 2, change("a", 7));
        history.received("v", 2, change("a", 7));
        history.judge();
        assert_eq!(history.violations, [""; 0]);
    }

    #[test]
    fn lost_writes_stale_reads_and_gaps_are_found() {
        let mut history = History::default();
        let begun = history.begin();
        history.answer(begun, "a", Action::Write(Some(7)), 3, true);
        let begun = history.begin();
        history.answer(begun, "a", Action::Read(None), 2, true);
        assert_eq!(history.violated, 1, "the stale read");
        history.received("w", 2, change("b", 1));
        history.received("v", 2, change("b", 2));
        assert_eq!(history.violated, 2, "watchers differ");
        history.received("w", 4, change("b", 3));
        history.judge();
        let texts = history.violations.join("\n");
        assert!(texts.contains("between 2 and 4"), "{texts}");
        assert!(texts.contains("Write(Some(7)), began"), "{texts}");
        assert!(texts.contains("not linearizable"), "{texts}");
    }
}
