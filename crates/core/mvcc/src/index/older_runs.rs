//! The runs of a key before its newest one, as a persistent stack.
//!
//! Each run also points to a much older one, so that a search takes O(log n) steps (Myers, "An applicative random-access stack",
//! 1983). A push takes O(1), however long the history is.

use std::fmt;
use std::sync::Arc;

use super::run::{self, Run};

/// About what the allocator and the reference counts add to the two allocations of a run.
const ALLOCATIONS_BYTES: usize = 48;

pub struct OlderRun {
    bytes: Arc<[u8]>,
    previous: Option<Arc<OlderRun>>,
    skip: Option<Arc<OlderRun>>,
    /// These three count this run and all before it.
    runs: usize,
    changes: usize,
    memory_bytes: usize,
}

impl OlderRun {
    /// Puts a run with this number of changes on top of `previous`.
    pub fn push(previous: Option<Arc<OlderRun>>, bytes: Arc<[u8]>, changes: usize) -> Arc<OlderRun> {
        let (runs, changes_before, memory_before) =
            previous.as_ref().map_or((0, 0, 0), |run| (run.runs, run.changes, run.memory_bytes));
        // Two skips of the same length become one.
        let joined = previous.as_ref().and_then(|previous| {
            let first = previous.skip.as_ref()?;
            first.skip.clone().filter(|second| previous.runs - first.runs == first.runs - second.runs)
        });
        Arc::new(OlderRun {
            skip: joined.or_else(|| previous.clone()),
            previous,
            runs: runs + 1,
            changes: changes_before + changes,
            memory_bytes: memory_before + size_of::<OlderRun>() + ALLOCATIONS_BYTES + bytes.len(),
            bytes,
        })
    }

    /// Puts the same changes on top of another stack.
    pub fn push_onto(&self, previous: Option<Arc<OlderRun>>) -> Arc<OlderRun> {
        OlderRun::push(previous, self.bytes.clone(), self.changes - self.changes_before())
    }

    pub(super) fn run(&self) -> Run<'_> {
        Run::new(&self.bytes)
    }

    /// The number of changes up to the end of this run.
    pub fn changes(&self) -> usize {
        self.changes
    }

    pub fn changes_before(&self) -> usize {
        self.previous.as_ref().map_or(0, |previous| previous.changes)
    }

    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The newest run that begins at or before main revision `at`.
    pub fn newest_by(&self, at: i64) -> Option<&OlderRun> {
        self.newest_where(|run| run::first_main(&run.bytes) <= at)
    }

    /// The run that has the change at this position of the history, which must be below [`OlderRun::changes`].
    pub fn containing(&self, position: usize) -> &OlderRun {
        self.newest_where(|run| run.changes_before() <= position).expect("the oldest run begins at position 0")
    }

    /// `is_old_enough` must also hold for all runs before one for which it holds.
    fn newest_where(&self, is_old_enough: impl Fn(&OlderRun) -> bool) -> Option<&OlderRun> {
        let mut run = self;
        while !is_old_enough(run) {
            run = run.skip.as_deref().filter(|skip| !is_old_enough(skip)).or(run.previous.as_deref())?;
        }
        Some(run)
    }
}

impl Drop for OlderRun {
    /// A recursion over a long history would overflow the stack.
    fn drop(&mut self) {
        self.skip = None;
        let mut previous = self.previous.take();
        while let Some(mut run) = previous.and_then(Arc::into_inner) {
            run.skip = None;
            previous = run.previous.take();
        }
    }
}

impl fmt::Debug for OlderRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} changes in {} runs", self.changes, self.runs)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Runs of ten bytes with three changes each.
    fn stack(runs: usize) -> Arc<OlderRun> {
        (0..runs).fold(None, |stack, _| Some(OlderRun::push(stack, [0; 10].into(), 3))).unwrap()
    }

    #[test]
    fn a_search_takes_a_logarithmic_number_of_steps() {
        let top = stack(1 << 10);
        for wanted in 1..=1 << 10 {
            let looks = Cell::new(0);
            let found = top.newest_where(|run| {
                looks.set(looks.get() + 1);
                run.runs <= wanted
            });
            assert_eq!(found.map(OlderRun::changes), Some(3 * wanted));
            // At most three steps for each bit, with two looks each.
            assert!(looks.get() <= 60, "{} looks for run {wanted}", looks.get());
        }
    }

    #[test]
    fn each_run_counts_with_its_bytes_and_its_allocations() {
        let run_bytes = 10 + size_of::<OlderRun>() + ALLOCATIONS_BYTES;
        assert_eq!([1, 5].map(|runs| stack(runs).memory_bytes()), [run_bytes, 5 * run_bytes]);
        assert_eq!(format!("{:?}", stack(5)), "15 changes in 5 runs");
    }
}
