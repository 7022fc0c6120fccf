//! Checks that the responses of a store are linearizable, for simulated and real clusters alike. No I/O and no clock.
//!
//! Each response has a revision, and revisions order the changes. So a history is linearizable if two things hold:
//!
//! - Revisions never contradict real time, which [`RevisionOrder`] checks.
//! - Each response agrees with the changes up to its revision, which [`Outcome::check`] checks. The caller knows the
//!   changes, from a model or from watchers.

use std::fmt::Debug;

/// Compares revisions with real time. A request that begins after a response must see at least its revision, and a
/// write must get a higher one.
#[derive(Debug, Default)]
pub struct RevisionOrder {
    highest: i64,
}

/// A request in progress.
#[derive(Clone, Copy, Debug)]
pub struct Invocation {
    /// The highest revision in any response before the request began.
    floor: i64,
}

/// How a request relates to the responses before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It has created its revision.
    Write,
    /// It is linearizable, but need not have changed anything.
    Read,
    /// A serializable read, which may be stale.
    StaleRead,
}

impl RevisionOrder {
    pub fn invoke(&self) -> Invocation {
        Invocation { floor: self.highest }
    }

    /// The highest revision in any response.
    pub fn highest(&self) -> i64 {
        self.highest
    }

    /// Notes the revision of a response whose place in time is not checked.
    pub fn note(&mut self, revision: i64) {
        self.highest = self.highest.max(revision);
    }

    /// Notes and checks the revision of a response that has just arrived.
    pub fn respond(&mut self, Invocation { floor }: Invocation, access: Access, revision: i64) -> Result<(), String> {
        self.note(revision);
        match access {
            Access::Read | Access::Write if revision < floor => {
                Err(format!("stale: answered at revision {revision}, but {floor} was seen before the request"))
            }
            Access::Write if revision == floor => {
                Err(format!("a write got revision {revision}, which was seen before"))
            }
            Access::Read | Access::Write | Access::StaleRead => Ok(()),
        }
    }
}

/// What a response says about one key. `None` is the value of a key that doesn't exist.
#[derive(Clone, Debug)]
pub enum Outcome<V> {
    /// The key has this value at the revision.
    Found(Option<V>),
    /// The revision has given the key this value.
    Wrote(Option<V>),
    /// The revision has replaced one value with the other.
    Swapped { expected: Option<V>, new: V },
}

impl<V: Clone + Debug + PartialEq> Outcome<V> {
    pub fn access(&self) -> Access {
        if matches!(self, Outcome::Found(_)) { Access::Read } else { Access::Write }
    }

    /// Compares a response at this revision with the key's changes. `last_change` returns the revision and the value of
    /// the last one up to a revision.
    pub fn check(&self, revision: i64, last_change: impl Fn(i64) -> Option<(i64, Option<V>)>) -> Result<(), String> {
        let value_at = |revision| last_change(revision).and_then(|(_, value)| value);
        let has_written = |value: Option<V>| last_change(revision) == Some((revision, value));
        let problem = match self {
            Outcome::Found(value) if *value != value_at(revision) => "wrong read",
            Outcome::Wrote(value) if !has_written(value.clone()) => "lost write",
            Outcome::Swapped { new, .. } if !has_written(Some(new.clone())) => "lost write",
            Outcome::Swapped { expected, .. } if *expected != value_at(revision - 1) => "wrong comparison",
            Outcome::Found(_) | Outcome::Wrote(_) | Outcome::Swapped { .. } => return Ok(()),
        };
        let (last, before) = (last_change(revision), value_at(revision - 1));
        Err(format!("{problem}: {self:?} at revision {revision}, but the last change is {last:?}, after {before:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_serializable_read_may_be_older_than_an_earlier_response() {
        let accepted = |access| {
            [4, 5, 6].map(|revision| {
                let mut order = RevisionOrder::default();
                order.note(5);
                order.respond(order.invoke(), access, revision).is_ok()
            })
        };
        assert_eq!(accepted(Access::StaleRead), [true, true, true]);
        assert_eq!(accepted(Access::Read), [false, true, true]);
        assert_eq!(accepted(Access::Write), [false, false, true]);
    }

    #[test]
    fn an_outcome_is_right_only_at_the_revisions_that_explain_it() {
        let changes = [(2, Some('a')), (4, Some('b')), (6, None)];
        let last_change = |revision| changes.into_iter().rfind(|(changed, _)| *changed <= revision);
        let right_at =
            |outcome: Outcome<char>| Vec::from_iter((1..=7).filter(|at| outcome.check(*at, last_change).is_ok()));
        assert_eq!(right_at(Outcome::Found(None)), [1, 6, 7]);
        assert_eq!(right_at(Outcome::Found(Some('a'))), [2, 3]);
        assert_eq!(right_at(Outcome::Wrote(Some('a'))), [2]);
        assert_eq!(right_at(Outcome::Wrote(None)), [6]);
        assert_eq!(right_at(Outcome::Swapped { expected: Some('a'), new: 'b' }), [4]);
        assert_eq!(right_at(Outcome::Swapped { expected: None, new: 'b' }), [0; 0]);
    }
}
