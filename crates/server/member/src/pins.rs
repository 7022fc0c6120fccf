//! Tracks responses that hold a view of the store, or data read from it, while a slow client receives them.
//!
//! A view keeps old pages of the database from being reused. So each response moves to the newest view that has the
//! same keys, which only a compaction can prevent. A response that can't move is aborted if the file has grown in the
//! meantime, and the response stalls or has held its view for a long time. A stalled response is also aborted if a
//! defragmentation waits for it.

use mvcc::View;
use nonpoison::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The interval of [`Pins::refresh`].
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// A client counts as stalled if it reads nothing for this long. Data that can be read again is then dropped.
const IDLE_MAX: Duration = Duration::from_secs(30);
const AGE_MAX: Duration = Duration::from_mins(10);
const GROWTH_BYTES_MAX: u64 = 64 << 20;

/// All responses in progress.
#[derive(Default)]
pub struct Pins {
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    next: u64,
    responses: BTreeMap<u64, Arc<dyn Refresh>>,
}

/// A response of any type.
trait Refresh: Send + Sync {
    /// Since when it has held its present view; `None` if it holds none.
    fn held_since(&self) -> Option<Instant>;
    fn refresh(&self, now: Instant, newest: &View, file_bytes: u64, is_defragmenting: bool);
}

/// The source of a response. A thread takes it out to read from it, and puts it back while the client receives the
/// result.
pub struct Pinned<T: Send + 'static> {
    cell: Arc<Mutex<Cell<T>>>,
    pins: Arc<Pins>,
    number: u64,
}

/// Lets a source continue in a newer view. Returns whether it holds no older one any more.
pub type MoveTo<T> = fn(&mut T, &View) -> bool;

struct Cell<T> {
    /// `None` while it is taken out, and after it was cut.
    source: Option<T>,
    is_cut: bool,
    /// `None` for data that needs no view.
    move_to: Option<MoveTo<T>>,
    /// When it got its view.
    since: Instant,
    age_max: Duration,
    used_at: Instant,
    /// The size of the database at the time when the response first could not move to a newer view.
    file_bytes: Option<u64>,
}

impl Pins {
    /// Registers a source that holds a view.
    pub fn hold<T: Send + 'static>(self: &Arc<Self>, source: T, move_to: MoveTo<T>) -> Pinned<T> {
        self.register(Some(source), Some(move_to), AGE_MAX)
    }

    /// Registers the source of a backup. It can't move to a newer view, and may take any time as long as it makes
    /// progress.
    pub fn hold_backup<T: Send + 'static>(self: &Arc<Self>, source: T) -> Pinned<T> {
        self.register(Some(source), Some(|_, _| false), Duration::MAX)
    }

    /// Registers data that was read and needs no view any more.
    pub fn hold_buffer<T: Send + 'static>(self: &Arc<Self>, read: T) -> Pinned<T> {
        self.register(Some(read), None, AGE_MAX)
    }

    /// Counts the view of a transfer to a member, which has timeouts of its own.
    pub fn mark(self: &Arc<Self>) -> Pinned<()> {
        self.register(None, Some(|(), _| false), AGE_MAX)
    }

    fn register<T: Send + 'static>(
        self: &Arc<Self>,
        source: Option<T>,
        move_to: Option<MoveTo<T>>,
        age_max: Duration,
    ) -> Pinned<T> {
        let now = Instant::now();
        let cell = Cell { source, is_cut: false, move_to, since: now, age_max, used_at: now, file_bytes: None };
        let cell = Arc::new(Mutex::new(cell));
        let mut registry = self.registry.lock();
        registry.next += 1;
        let number = registry.next;
        registry.responses.insert(number, cell.clone());
        Pinned { cell, pins: self.clone(), number }
    }

    fn all(&self) -> Vec<Arc<dyn Refresh>> {
        self.registry.lock().responses.values().cloned().collect()
    }

    /// The age of the oldest view held.
    pub fn oldest(&self) -> Duration {
        self.all().iter().filter_map(|response| response.held_since()).min().map(|at| at.elapsed()).unwrap_or_default()
    }

    /// Moves responses to the newest view, and aborts those that do harm. `file_bytes` is the size of the database.
    pub fn refresh(&self, now: Instant, newest: &View, file_bytes: u64, is_defragmenting: bool) {
        self.all().iter().for_each(|response| response.refresh(now, newest, file_bytes, is_defragmenting));
    }
}

impl<T: Send + 'static> Pinned<T> {
    /// Takes the source out to read from it; `None` if the response was cut.
    pub fn take(&self) -> Option<T> {
        self.cell.lock().source.take()
    }

    pub fn put_back(&self, source: T) {
        let mut cell = self.cell.lock();
        cell.source = Some(source);
        cell.used_at = Instant::now();
    }
}

impl<T: Send + 'static> Drop for Pinned<T> {
    fn drop(&mut self) {
        self.pins.registry.lock().responses.remove(&self.number);
    }
}

impl<T: Send> Refresh for Mutex<Cell<T>> {
    fn held_since(&self) -> Option<Instant> {
        let cell = self.lock();
        (cell.move_to.is_some() && !cell.is_cut).then_some(cell.since)
    }

    fn refresh(&self, now: Instant, newest: &View, file_bytes: u64, is_defragmenting: bool) {
        let cell = &mut *self.lock();
        let Some(source) = &mut cell.source else { return };
        let is_old = now.saturating_duration_since(cell.since) > cell.age_max;
        let stalls = now.saturating_duration_since(cell.used_at) > IDLE_MAX;
        cell.is_cut = match cell.move_to.map(|move_to| move_to(source, newest)) {
            None => stalls,
            Some(false) => {
                let has_grown = file_bytes > *cell.file_bytes.get_or_insert(file_bytes) + GROWTH_BYTES_MAX;
                (has_grown && is_old) || (stalls && (has_grown || is_defragmenting))
            }
            Some(true) => {
                (cell.since, cell.file_bytes) = (now, None);
                false
            }
        };
        cell.source.take_if(|_| cell.is_cut);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::testing::Machine;

    #[test]
    fn a_paused_response_is_cut_only_if_its_view_stays_and_the_file_grows() {
        let (pins, start, view) = (Arc::new(Pins::default()), Instant::now(), Machine::empty().state.reader().view());
        let refresh = |ages: u32, growths: u64| {
            pins.refresh(start + AGE_MAX * ages, view.kv(), growths * GROWTH_BYTES_MAX, false)
        };
        let (source, moving) = (Arc::new(()), pins.hold((), |(), _| true));
        let staying = pins.hold(source.clone(), |_, _| false);
        for (ages, growths) in [(0, 0), (0, 9), (9, 1)] {
            refresh(ages, growths);
            assert_eq!(Arc::strong_count(&source), 2, "{ages} {growths}");
        }
        let taken = staying.take().expect("it is idle");
        refresh(9, 9);
        staying.put_back(taken);
        assert_eq!(Arc::strong_count(&source), 2, "it is not cut while it is read");
        refresh(19, 19);
        assert!(Arc::strong_count(&source) == 1 && staying.take().is_none() && moving.take().is_some());
        assert_eq!(pins.oldest(), Duration::ZERO, "no old view is left");
    }

    #[test]
    fn a_backup_is_cut_only_if_it_stalls_while_the_file_grows() {
        let pins = Arc::new(Pins::default());
        let view = Machine::empty().state.reader().view();
        let [stalled, progressing] = [(); 2].map(|()| pins.hold_backup(()));
        let later = Instant::now() + 2 * AGE_MAX;
        progressing.cell.lock().used_at = later;
        pins.refresh(later, view.kv(), 0, false);
        assert!(!stalled.cell.lock().is_cut);
        pins.refresh(later, view.kv(), 2 * GROWTH_BYTES_MAX, false);
        assert_eq!((stalled.take(), progressing.take()), (None, Some(())));
    }

    #[test]
    fn idle_data_is_dropped_and_a_mark_stays() {
        let pins = Arc::new(Pins::default());
        let (read, mark) = (pins.hold_buffer(()), pins.mark());
        let views = || pins.all().iter().filter_map(|response| response.held_since()).count();
        assert_eq!(views(), 1);
        pins.refresh(Instant::now() + AGE_MAX * 2, Machine::empty().state.reader().view().kv(), u64::MAX / 2, false);
        assert!(read.take().is_none() && views() == 1);
        drop(mark);
        assert_eq!(views(), 0);
    }

    #[test]
    fn a_defragmentation_cuts_only_a_backup_that_stalls() {
        let pins = Arc::new(Pins::default());
        let view = Machine::empty().state.reader().view();
        for (idle, is_cut) in [(Duration::ZERO, false), (IDLE_MAX * 2, true)] {
            let backup = pins.hold_backup(());
            pins.refresh(Instant::now() + idle, view.kv(), 0, true);
            assert_eq!(backup.take().is_none(), is_cut);
        }
    }
}
