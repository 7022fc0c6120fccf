//! Records when a member applied its entries, and at which revision. The log contains neither, so the applier records
//! them as *marks* for the writer.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;

use crate::writer::Now;

/// If there are more marks than this, some are dropped. Their entries then get the time of a later mark.
const MARKS_MAX: usize = 1 << 16;

/// The state after a batch of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    pub index: u64,
    pub term: u64,
    pub revision: i64,
    pub at: Now,
}

/// The marks that the archive does not have yet, and the last one that it has. Clones share them. The lock is never
/// held during I/O.
#[derive(Clone, Default)]
pub struct Marks(Arc<Mutex<VecDeque<Mark>>>);

impl Marks {
    /// Notes a published state. Call it before clients get their responses, so that a write is never later in the
    /// archive than its acknowledgement.
    pub fn note(&self, view: &state::StateView, at: Now) {
        let applied = view.applied_entry();
        // During the replay after a restart, the keys are ahead of the applied entry.
        if applied.index == view.kv().applied().index {
            self.push(Mark { index: applied.index, term: applied.term, revision: view.revision(), at });
        }
    }

    pub(crate) fn push(&self, mark: Mark) {
        let mut marks = self.0.lock();
        // A repair has replaced data that differed, so the revisions of the earlier marks are wrong.
        if marks.back().is_some_and(|last| last.index == mark.index && last.revision != mark.revision) {
            marks.clear();
        }
        if marks.back().is_some_and(|last| last.index >= mark.index) {
            return;
        }
        if marks.len() >= MARKS_MAX {
            thin_out(&mut marks, MARKS_MAX / 2, |mark| mark.at.monotonic);
        }
        marks.push_back(mark);
    }

    pub fn newest(&self) -> Option<Mark> {
        self.0.lock().back().copied()
    }

    /// The age of the oldest mark after `index`; `None` if there is none.
    pub fn age_after(&self, index: u64, now: Now) -> Option<Duration> {
        self.from(index + 1, 1).first().map(|mark| now.monotonic.saturating_sub(mark.at.monotonic))
    }

    /// Up to `count` marks from `index` on.
    pub(crate) fn from(&self, index: u64, count: usize) -> Vec<Mark> {
        let marks = self.0.lock();
        marks.range(marks.partition_point(|mark| mark.index < index)..).take(count).copied().collect()
    }

    /// Forgets the marks before `index`, but never the newest.
    pub(crate) fn forget_before(&self, index: u64) {
        let mut marks = self.0.lock();
        let old = marks.partition_point(|mark| mark.index < index).min(marks.len().saturating_sub(1));
        marks.drain(..old);
    }
}

/// Reduces the items to about `count`, evenly spaced in time. It keeps the last item of each interval, and the very
/// first item, because its age is the archive's lag. The items must be sorted by time.
pub(crate) fn thin_out<T: Copy>(items: &mut VecDeque<T>, count: usize, time: impl Fn(&T) -> Duration) {
    let (first, last) = (time(&items[0]), time(&items[items.len() - 1]));
    let interval = (last - first).as_nanos() / count as u128 + 1;
    let slot = |item: &T| (time(item) - first).as_nanos() / interval;
    let mut kept = 1;
    for at in 1..items.len() {
        if items.get(at + 1).is_none_or(|next| slot(next) != slot(&items[at])) {
            items[kept] = items[at];
            kept += 1;
        }
    }
    items.truncate(kept);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Time;

    fn now(millis: u64) -> Now {
        Now { monotonic: Duration::from_millis(millis), wall: Time(millis * 1000) }
    }

    #[test]
    fn marks_stay_bounded_and_evenly_spaced() {
        let (marks, count) = (Marks::default(), 5 * MARKS_MAX as u64);
        (1..=count).for_each(|index| marks.push(Mark { index, term: 1, revision: 1, at: now(index) }));
        let kept = marks.from(0, usize::MAX);
        assert!(kept.len() <= MARKS_MAX, "{}", kept.len());
        assert_eq!((kept[0].index, kept[kept.len() - 1].index), (1, count));
        let widest = kept.windows(2).map(|pair| pair[1].index - pair[0].index).max();
        assert!(widest <= Some(30), "{widest:?}");
        assert_eq!(marks.age_after(0, now(count)), Some(Duration::from_millis(count - 1)));
        marks.forget_before(count + 7);
        assert_eq!((marks.from(0, 9).len(), marks.age_after(count, now(count))), (1, None));
    }
}
