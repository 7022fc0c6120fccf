//! Sorts entries by key in bounded memory, and finds duplicate keys: sorted runs go to spools, which are then merged.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::{Entry, Error, Result, Spool, SpoolReader};

const RUN_BYTES: usize = 16 << 20;
/// What an entry takes besides its key and value, with the allocator's share.
const ENTRY_OVERHEAD_BYTES: usize = 128;

#[derive(Default)]
pub struct Sorter {
    run: Vec<Entry>,
    run_bytes: usize,
    runs: Vec<SpoolReader>,
}

/// The entries in key order.
pub struct Sorted {
    runs: Vec<SpoolReader>,
    /// The next entry of each run that has one, with the run's index.
    heads: BinaryHeap<Reverse<(Entry, usize)>>,
}

impl Sorter {
    pub fn push(&mut self, entry: Entry) -> Result<()> {
        self.run_bytes += entry.key.capacity() + entry.value.capacity() + ENTRY_OVERHEAD_BYTES;
        self.run.push(entry);
        if self.run_bytes >= RUN_BYTES { self.end_run() } else { Ok(()) }
    }

    pub fn finish(mut self) -> Result<Sorted> {
        self.end_run()?;
        let mut sorted = Sorted { runs: self.runs, heads: BinaryHeap::new() };
        (0..sorted.runs.len()).try_for_each(|run| sorted.advance(run))?;
        Ok(sorted)
    }

    pub(crate) fn end_run(&mut self) -> Result<()> {
        self.run.sort_unstable();
        self.run.windows(2).try_for_each(|pair| check_distinct(&pair[0], &pair[1]))?;
        let mut spool = Spool::default();
        for Entry { mut key, line, value } in self.run.drain(..) {
            key.extend(line.to_le_bytes());
            spool.push(&key)?;
            spool.push(&value)?;
        }
        self.run_bytes = 0;
        self.runs.push(spool.finish()?);
        Ok(())
    }
}

impl Sorted {
    /// Fails at a duplicate key that the sorter has not found, so nothing may be written before the end is reached.
    pub fn next_entry(&mut self) -> Result<Option<Entry>> {
        let Some(Reverse((entry, run))) = self.heads.pop() else { return Ok(None) };
        self.advance(run)?;
        if let Some(Reverse((next, _))) = self.heads.peek() {
            check_distinct(&entry, next)?;
        }
        Ok(Some(entry))
    }

    fn advance(&mut self, run: usize) -> Result<()> {
        let spool = &mut self.runs[run];
        let Some(mut key) = spool.next().transpose()? else { return Ok(()) };
        let line = u64::from_le_bytes(*key.last_chunk().expect("invariant: a line follows each key"));
        key.truncate(key.len() - size_of::<u64>());
        let value = spool.next().expect("invariant: each key has a value")?;
        self.heads.push(Reverse((Entry { key, line, value }, run)));
        Ok(())
    }
}

fn check_distinct(first: &Entry, second: &Entry) -> Result<()> {
    if first.key == second.key { Err(Error::duplicate(&first.key, second.line, first.line)) } else { Ok(()) }
}
