//! Answers that hold a view of the store, or data read from it, while a slow client receives them. Each has a maximum
//! age, after which the view is dropped: views keep old database pages alive, so they live for a bounded time. Only
//! snapshots for clients have no limit.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Data that can be read again is dropped if its client takes nothing for this long.
pub const IDLE_MAX: Duration = Duration::from_secs(30);
/// The interval of [`Pins::expire`].
pub const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);

/// All answers in progress.
#[derive(Default)]
pub struct Pins {
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    next: u64,
    answers: BTreeMap<u64, Arc<dyn Expire>>,
}

/// An answer of any type.
trait Expire: Send + Sync {
    /// The start of the answer; `None` if it holds no view.
    fn held_since(&self) -> Option<Instant>;
    /// Drops the view if it was held for too long.
    fn expire(&self, now: Instant);
}

/// The source of an answer: a view, or data read from one. A thread takes it out to read from it, and puts it back
/// while the client receives the result.
pub struct Pinned<T: Send + 'static> {
    cell: Arc<Cell<T>>,
    pins: Arc<Pins>,
    number: u64,
}

struct Cell<T> {
    has_view: bool,
    began: Instant,
    age_max: Duration,
    state: Mutex<State<T>>,
}

enum State<T> {
    /// The client receives data, since this time.
    Idle(Instant, T),
    Taken,
    Cut,
}

impl Pins {
    fn open(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a source that holds a view, for an answer that may take `age_max` in all.
    pub fn hold<T: Send + 'static>(self: &Arc<Self>, source: T, age_max: Duration) -> Pinned<T> {
        self.register(source, true, age_max)
    }

    /// Registers data that was read and needs no view any more.
    pub fn hold_buffer<T: Send + 'static>(self: &Arc<Self>, read: T, age_max: Duration) -> Pinned<T> {
        self.register(read, false, age_max)
    }

    fn register<T: Send + 'static>(self: &Arc<Self>, source: T, has_view: bool, age_max: Duration) -> Pinned<T> {
        let began = Instant::now();
        let cell = Arc::new(Cell { has_view, began, age_max, state: Mutex::new(State::Idle(began, source)) });
        let mut open = self.open();
        open.next += 1;
        let number = open.next;
        open.answers.insert(number, cell.clone());
        Pinned { cell, pins: self.clone(), number }
    }

    /// The age of the oldest view held.
    pub fn oldest(&self) -> Duration {
        let open = self.open();
        let held = open.answers.values().filter_map(|answer| answer.held_since());
        held.min().map(|since| since.elapsed()).unwrap_or_default()
    }

    /// Cuts the answers that are too old.
    pub fn expire(&self, now: Instant) {
        let answers: Vec<Arc<dyn Expire>> = self.open().answers.values().cloned().collect();
        answers.iter().for_each(|answer| answer.expire(now));
    }
}

impl<T: Send + 'static> Pinned<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.cell.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the source out to read from it; `None` if the answer was cut.
    pub fn take(&self) -> Option<T> {
        let mut state = self.state();
        match std::mem::replace(&mut *state, State::Taken) {
            State::Idle(_, source) => Some(source),
            State::Taken => None,
            State::Cut => {
                *state = State::Cut;
                None
            }
        }
    }

    /// Puts the source back, unless the answer is too old.
    pub fn put_back(&self, source: T) {
        let now = Instant::now();
        let over = now.duration_since(self.cell.began) > self.cell.age_max;
        *self.state() = if over { State::Cut } else { State::Idle(now, source) };
    }
}

impl<T: Send + 'static> Drop for Pinned<T> {
    fn drop(&mut self) {
        drop(self.pins.open().answers.remove(&self.number));
    }
}

impl<T: Send> Expire for Cell<T> {
    fn held_since(&self) -> Option<Instant> {
        if !self.has_view {
            return None;
        }
        match *self.state.lock().unwrap_or_else(PoisonError::into_inner) {
            State::Idle(..) | State::Taken => Some(self.began),
            State::Cut => None,
        }
    }

    fn expire(&self, now: Instant) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let State::Idle(since, _) = &*state else { return };
        let idle = !self.has_view && now.duration_since(*since) > IDLE_MAX;
        if idle || now.duration_since(self.began) > self.age_max {
            // The view is dropped after the lock is released.
            let cut = std::mem::replace(&mut *state, State::Cut);
            drop(state);
            drop(cut);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn an_answer_that_its_client_does_not_take_drops_its_view() {
        let pins = Arc::new(Pins::default());
        let source = Arc::new(());
        let answer = pins.hold(source.clone(), MINUTE * 10);
        pins.expire(Instant::now() + MINUTE * 9);
        assert_eq!(Arc::strong_count(&source), 2, "its client may pause");
        let taken = answer.take().expect("it is idle");
        pins.expire(Instant::now() + MINUTE * 11);
        answer.put_back(taken);
        assert_eq!(Arc::strong_count(&source), 2, "it is not cut while it is read");
        pins.expire(Instant::now() + MINUTE * 11);
        assert_eq!(Arc::strong_count(&source), 1);
        assert_eq!(pins.oldest(), Duration::ZERO, "it holds nothing any more");
        assert!(answer.take().is_none());
        assert!(answer.take().is_none());
    }

    #[test]
    fn an_answer_is_cut_at_its_maximum_age_and_removed_on_drop() {
        let pins = Arc::new(Pins::default());
        let first = pins.hold((), Duration::ZERO);
        first.take().expect("it is idle");
        std::thread::sleep(Duration::from_millis(1));
        assert!(pins.oldest() > Duration::ZERO);
        first.put_back(());
        assert!(first.take().is_none(), "its time is over");
        drop((first, pins.hold((), MINUTE)));
        assert_eq!(pins.oldest(), Duration::ZERO);
        let read = pins.hold_buffer((), MINUTE);
        assert!(pins.open().answers.values().all(|answer| answer.held_since().is_none()), "it has no view");
        pins.expire(Instant::now() + IDLE_MAX * 2);
        assert!(read.take().is_none(), "its client took nothing");
    }
}
