//! Checks whether the history of one register is linearizable: searches for an order of the operations that a register
//! allows, with the algorithm of Wing and Gong and Lowe's cache of visited states. It does not use revisions, unlike
//! [`super::history`], which relies on them. Values are unique, so an unacknowledged write that no read returned can be
//! ignored.

use std::collections::{BTreeMap, HashSet};

/// The number of steps after which the search ends without a result.
const STEPS_MAX: usize = 3_000_000;

/// The value of the register; `None` if the key does not exist.
pub type Value = Option<u64>;

/// An operation and its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Read(Value),
    Write(Value),
    /// A write on the condition that the register has this value. The response said that it had, or there was no
    /// response.
    Swap {
        expected: Value,
        new: u64,
        answered: bool,
    },
}

/// One operation with its start and end, from any clock.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    pub action: Action,
    pub began: u64,
    /// `None` if there was no response: it may have been executed at any time after its start, or never.
    pub ended: Option<u64>,
}

/// The result of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Linearizable,
    Not,
    /// The search took too many steps.
    Undecided,
}

/// Checks the operations on one register, which is empty at the beginning.
pub fn judge(operations: &[Operation]) -> Verdict {
    let mut erasures: Vec<u64> = Vec::new();
    let unanswered = operations.iter().filter(|o| o.ended.is_none() && o.action == Action::Write(None));
    erasures.extend(unanswered.map(|operation| operation.began));
    erasures.sort_unstable();
    let operations = prepared(operations);
    Search::new(&operations, erasures).run()
}

/// Removes operations without a response whose value no read returned. For the others, sets the end to the first read
/// of their value. Deletions without a response are removed too, since no read shows whether they were executed.
fn prepared(operations: &[Operation]) -> Vec<Operation> {
    let mut seen: BTreeMap<u64, u64> = BTreeMap::new();
    for operation in operations {
        let value = match operation.action {
            Action::Read(value) => value,
            Action::Swap { expected, answered: true, .. } => expected,
            Action::Swap { answered: false, .. } | Action::Write(_) => None,
        };
        if let (Some(value), Some(ended)) = (value, operation.ended) {
            let first = seen.entry(value).or_insert(ended);
            *first = ended.min(*first);
        }
    }
    let mut kept = Vec::new();
    for operation in operations {
        let written = match operation.action {
            Action::Read(_) => None,
            Action::Write(value) => value,
            Action::Swap { new, .. } => Some(new),
        };
        let ended = match (operation.ended, operation.action, written.and_then(|value| seen.get(&value))) {
            (Some(ended), _, _) => Some(ended),
            (None, Action::Read(_), _) => continue,
            (None, _, Some(first_seen)) => Some(*first_seen),
            (None, _, None) => continue,
        };
        kept.push(Operation { ended, ..*operation });
    }
    kept
}

/// An entry in the list of calls and returns, which is ordered by time.
#[derive(Clone, Copy, Debug)]
struct Entry {
    operation: usize,
    is_return: bool,
    previous: usize,
    next: usize,
}

/// The list is linked through indexes into `entries`; 0 is its head and its end.
struct Search<'a> {
    operations: &'a [Operation],
    entries: Vec<Entry>,
    /// For each operation, the indexes of its call and, if it returned, of its return.
    indexes: Vec<(usize, Option<usize>)>,
    /// The start times of deletions without a response. Each may be executed once at any time after, and they are
    /// interchangeable. So they are not operations of their own: the search uses one when the register must be empty
    /// and is not.
    erasures: Vec<u64>,
}

/// The state of the search.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    /// One bit per operation.
    done: Vec<u64>,
    value: Value,
    erased: usize,
}

/// A step of the search that can be undone.
struct Taken {
    operation: usize,
    value: Value,
    erased: usize,
    /// No other operation needs to be tried instead.
    forced: bool,
}

impl<'a> Search<'a> {
    fn new(operations: &'a [Operation], erasures: Vec<u64>) -> Search<'a> {
        let mut moments: Vec<(u64, bool, usize)> = Vec::new();
        for (number, operation) in operations.iter().enumerate() {
            moments.push((operation.began, false, number));
            if let Some(ended) = operation.ended {
                moments.push((ended, true, number));
            }
        }
        // Calls sort before returns at the same time. Then the operations overlap, which allows more orders.
        moments.sort_unstable();
        let last = moments.len();
        let mut entries = vec![Entry { operation: usize::MAX, is_return: false, previous: last, next: last.min(1) }];
        let mut indexes = vec![(0, None); operations.len()];
        for (index, (_, is_return, operation)) in (1..).zip(moments) {
            let next = if index == last { 0 } else { index + 1 };
            entries.push(Entry { operation, is_return, previous: index - 1, next });
            if is_return {
                indexes[operation].1 = Some(index);
            } else {
                indexes[operation].0 = index;
            }
        }
        Search { operations, entries, indexes, erasures }
    }

    fn unlink(&mut self, index: usize) {
        let Entry { previous, next, .. } = self.entries[index];
        self.entries[previous].next = next;
        self.entries[next].previous = previous;
    }

    fn relink(&mut self, index: usize) {
        let Entry { previous, next, .. } = self.entries[index];
        self.entries[previous].next = index;
        self.entries[next].previous = index;
    }

    fn run(mut self) -> Verdict {
        let done = vec![0u64; self.operations.len().div_ceil(64)];
        let mut state = State { done, value: None, erased: 0 };
        let mut dead_ends: HashSet<State> = HashSet::new();
        let mut taken: Vec<Taken> = Vec::new();
        let (mut index, mut fresh) = (self.entries[0].next, true);
        for _ in 0..STEPS_MAX {
            if std::mem::take(&mut fresh) {
                index = self.entries[0].next;
                // A read of the current value changes nothing, so it can be taken immediately.
                if let Some(read) = self.readable(state.value) {
                    taken.push(self.take(read, &mut state, true));
                    fresh = true;
                    continue;
                }
            }
            if index == 0 {
                return Verdict::Linearizable;
            }
            let Entry { operation, is_return, next, .. } = self.entries[index];
            if is_return {
                match self.back(&mut taken, &mut state) {
                    Some(call) => index = self.entries[call].next,
                    None => return Verdict::Not,
                }
                continue;
            }
            if let Some((value, erased)) = self.step(operation, &state) {
                let step = self.take(operation, &mut state, false);
                (state.value, state.erased) = (value, erased);
                taken.push(step);
                if dead_ends.insert(state.clone()) {
                    fresh = true;
                    continue;
                }
                // This state was visited before: undo this step only.
                self.back(&mut taken, &mut state);
            }
            index = next;
        }
        Verdict::Undecided
    }

    /// An operation that may come next and reads this value.
    fn readable(&self, value: Value) -> Option<usize> {
        let mut index = self.entries[0].next;
        while index != 0 && !self.entries[index].is_return {
            let Entry { operation, next, .. } = self.entries[index];
            if self.operations[operation].action == Action::Read(value) {
                return Some(operation);
            }
            index = next;
        }
        None
    }

    /// The latest time at which the next operation may begin.
    fn limit(&self) -> u64 {
        let mut index = self.entries[0].next;
        while index != 0 {
            let Entry { operation, is_return, next, .. } = self.entries[index];
            if is_return {
                return self.operations[operation].ended.unwrap_or(u64::MAX);
            }
            index = next;
        }
        u64::MAX
    }

    /// Removes an operation from the list.
    fn take(&mut self, operation: usize, state: &mut State, forced: bool) -> Taken {
        state.done[operation / 64] |= 1 << (operation % 64);
        let (call, end) = self.indexes[operation];
        self.unlink(call);
        if let Some(end) = end {
            self.unlink(end);
        }
        Taken { operation, value: state.value, erased: state.erased, forced }
    }

    /// Undoes steps up to the last one that had alternatives. Returns the index of its call.
    fn back(&mut self, taken: &mut Vec<Taken>, state: &mut State) -> Option<usize> {
        loop {
            let last = taken.pop()?;
            let (call, end) = self.indexes[last.operation];
            if let Some(end) = end {
                self.relink(end);
            }
            self.relink(call);
            state.done[last.operation / 64] &= !(1 << (last.operation % 64));
            (state.value, state.erased) = (last.value, last.erased);
            if !last.forced {
                return Some(call);
            }
        }
    }

    /// The register after an operation, and the number of deletions used so far. `None` if the operation is not
    /// possible now.
    fn step(&self, operation: usize, state: &State) -> Option<(Value, usize)> {
        let action = self.operations[operation].action;
        let needed = match action {
            Action::Write(new) => return Some((new, state.erased)),
            Action::Read(seen) => seen,
            Action::Swap { expected, .. } => expected,
        };
        let mut erased = state.erased;
        if needed != state.value {
            let limit = self.limit();
            if needed.is_some() || erased >= self.erasures.partition_point(|began| *began <= limit) {
                return None;
            }
            erased += 1;
        }
        match action {
            Action::Swap { new, .. } => Some((Some(new), erased)),
            _ => Some((needed, erased)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(began: u64, ended: u64, action: Action) -> Operation {
        Operation { action, began, ended: Some(ended) }
    }

    #[test]
    fn sequential_operations_are_valid() {
        let history =
            [at(0, 1, Action::Write(Some(1))), at(2, 3, Action::Read(Some(1))), at(4, 5, Action::Write(None))];
        assert_eq!(judge(&history), Verdict::Linearizable);
    }

    #[test]
    fn a_stale_read_is_found() {
        let history =
            [at(0, 1, Action::Write(Some(1))), at(2, 3, Action::Write(Some(2))), at(4, 5, Action::Read(Some(1)))];
        assert_eq!(judge(&history), Verdict::Not);
    }

    #[test]
    fn reads_that_go_back_are_found() {
        let history = [
            at(0, 1, Action::Write(Some(1))),
            at(2, 9, Action::Write(Some(2))),
            at(3, 4, Action::Read(Some(2))),
            at(5, 6, Action::Read(Some(1))),
        ];
        assert_eq!(judge(&history), Verdict::Not);
    }

    #[test]
    fn overlapping_operations_may_take_either_order() {
        for seen in [1, 2] {
            let history = [
                at(0, 9, Action::Write(Some(1))),
                at(0, 9, Action::Write(Some(2))),
                at(10, 11, Action::Read(Some(seen))),
            ];
            assert_eq!(judge(&history), Verdict::Linearizable);
        }
    }

    #[test]
    fn an_unanswered_write_may_have_happened_or_not() {
        let unanswered = Operation { action: Action::Write(Some(2)), began: 2, ended: None };
        for seen in [1, 2] {
            let history = [at(0, 1, Action::Write(Some(1))), unanswered, at(8, 9, Action::Read(Some(seen)))];
            assert_eq!(judge(&history), Verdict::Linearizable);
        }
        let undone = [
            at(0, 1, Action::Write(Some(1))),
            unanswered,
            at(4, 5, Action::Read(Some(2))),
            at(8, 9, Action::Read(Some(1))),
        ];
        assert_eq!(judge(&undone), Verdict::Not);
    }

    #[test]
    fn an_unanswered_deletion_happens_once_and_not_before_it_began() {
        let erasure = |began| Operation { action: Action::Write(None), began, ended: None };
        let write = |began, value| at(began, began + 1, Action::Write(Some(value)));
        let empty = |began| at(began, began + 1, Action::Read(None));
        assert_eq!(judge(&[write(0, 1), erasure(2), empty(4)]), Verdict::Linearizable);
        assert_eq!(judge(&[write(0, 1), empty(4), erasure(6)]), Verdict::Not);
        let twice = [write(0, 1), erasure(2), empty(4), write(6, 2), empty(8)];
        assert_eq!(judge(&twice), Verdict::Not);
        let both = [write(0, 1), erasure(2), erasure(3), empty(4), write(6, 2), empty(8)];
        assert_eq!(judge(&both), Verdict::Linearizable);
    }

    #[test]
    fn many_unanswered_deletions_and_writes_at_once_are_decided() {
        let mut history = Vec::new();
        for round in 0..40u64 {
            let from = round * 100;
            for client in 0..8 {
                let value = round * 10 + client + 1;
                history.push(at(from + client, from + 90, Action::Write(Some(value))));
                history.push(Operation { action: Action::Write(None), began: from + client, ended: None });
            }
            history.push(at(from + 91, from + 92, Action::Read(Some(round * 10 + 4))));
            history.push(at(from + 93, from + 94, Action::Read(None)));
        }
        assert_eq!(judge(&history), Verdict::Linearizable);
        history.push(at(5000, 5001, Action::Read(Some(1))));
        assert_eq!(judge(&history), Verdict::Not);
    }

    #[test]
    fn a_swap_needs_what_it_expected() {
        let swap = |expected, new| Action::Swap { expected, new, answered: true };
        let fine = [at(0, 1, swap(None, 1)), at(2, 3, swap(Some(1), 2)), at(4, 5, Action::Read(Some(2)))];
        assert_eq!(judge(&fine), Verdict::Linearizable);
        let lost = [at(0, 1, swap(None, 1)), at(2, 3, swap(Some(1), 2)), at(4, 5, swap(Some(1), 3))];
        assert_eq!(judge(&lost), Verdict::Not);
    }
}
