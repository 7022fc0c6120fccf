//! A combiner: a work queue that the submitting thread runs itself if the queue is idle.
//!
//! Waking a dedicated thread costs more than most of the work here, and on a busy machine that thread then waits for a
//! core as well. So a thread that pushes an item also runs the queue. If another thread is running it already, the item
//! is left to that thread, which checks the queue once more before it stops. At most one thread runs the [`Worker`].
//!
//! Each combiner also has an owner thread, in [`Combiner::serve`]. It runs the work that is due at a point in time. It
//! also takes over from a submitter after a few turns, so that no thread is kept busy with the work of others.
//!
//! A thread that calls [`Combiner::run`] must hold no lock that the worker may take.

use super::clock::Clock;
use crate::exit;
use nonpoison::{Condvar, Mutex, MutexGuard};
use std::io::Write as _;
use std::time::Duration;

/// Turns after which a submitter leaves the rest to the owner.
const SUBMITTER_TURNS: usize = 2;
/// An idle queue keeps capacity for this many items, so that the next one needs no allocation.
const KEPT_ITEMS_MAX: usize = 64;

/// Processes the items of a queue.
pub trait Worker<T>: Send {
    /// Processes all `items`. There are none if the turn is due to the time alone.
    fn turn(&mut self, items: &mut Vec<T>, runner: Runner) -> Next;
}

/// The thread that runs the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// The thread in [`Combiner::serve`].
    Owner,
    /// A thread that pushed an item.
    Submitter,
}

/// When the worker wants its next turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Next {
    /// The time of the next turn if no items arrive before, on the clock given to [`Combiner::serve`].
    pub at: Duration,
    /// Lazy items ([`Combiner::push_lazy`]) now count as urgent.
    pub wants_lazy: bool,
    /// The worker is dropped, and the queue takes no more items.
    pub has_ended: bool,
}

/// A queue of `T` and the worker that processes them; see the module.
pub struct Combiner<T> {
    state: Mutex<State<T>>,
    /// Locked only by the thread that has set `busy`.
    worker: Mutex<Option<Box<dyn Worker<T>>>>,
    /// Wakes the owner.
    wakeup: Condvar,
}

struct State<T> {
    items: Vec<T>,
    /// Some of the items are not lazy.
    urgent: bool,
    wants_lazy: bool,
    /// A thread runs the worker, or the owner has not started yet.
    busy: bool,
    ended: bool,
    /// The time of the next turn if no items arrive.
    due: Duration,
    /// Set while the owner sleeps and has not been woken: the time until which it sleeps.
    sleeps_until: Option<Duration>,
}

impl<T> State<T> {
    fn is_due(&self) -> bool {
        self.urgent || (self.wants_lazy && !self.items.is_empty())
    }
}

/// The worker has ended.
#[derive(Debug, PartialEq, Eq)]
pub struct Closed;

impl<T> Default for Combiner<T> {
    fn default() -> Combiner<T> {
        let state = State {
            items: Vec::new(),
            urgent: false,
            wants_lazy: false,
            busy: true,
            ended: false,
            due: Duration::ZERO,
            sleeps_until: None,
        };
        Combiner { state: Mutex::new(state), worker: Mutex::new(None), wakeup: Condvar::new() }
    }
}

impl<T> Combiner<T> {
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock()
    }

    /// Queues an item. The caller must call [`Combiner::run`] or [`Combiner::wake`] afterwards, once for all that it
    /// pushes.
    pub fn push(&self, item: T) -> Result<(), Closed> {
        self.push_all([item])
    }

    /// Like [`Combiner::push`] for each item, with one use of the lock.
    pub fn push_all(&self, items: impl IntoIterator<Item = T>) -> Result<(), Closed> {
        let mut state = self.lock();
        if state.ended {
            return Err(Closed);
        }
        state.items.extend(items);
        state.urgent = true;
        Ok(())
    }

    /// Queues an item that can wait for the next turn, whatever causes it. Returns true if the worker wants such items
    /// now: then the caller must call [`Combiner::run`] or [`Combiner::wake`].
    pub fn push_lazy(&self, item: T) -> bool {
        let mut state = self.lock();
        if !state.ended {
            state.items.push(item);
        }
        state.wants_lazy && !state.ended
    }

    /// Runs the queue on this thread if it is idle and has urgent items.
    pub fn run(&self) {
        self.run_if(|_| true);
    }

    /// Like [`Combiner::run`], but wakes the owner instead as soon as `is_accepted` rejects the queued items.
    pub fn run_if(&self, is_accepted: impl Fn(&[T]) -> bool) {
        let state = self.lock();
        if state.busy || !state.is_due() {
            return;
        }
        if is_accepted(&state.items) {
            self.take_turns(state, SUBMITTER_TURNS, Runner::Submitter, is_accepted);
        } else {
            self.wake_owner(state, Duration::ZERO);
        }
    }

    /// Wakes the owner if the queue is idle and has urgent items.
    pub fn wake(&self) {
        let state = self.lock();
        if !state.busy && state.is_due() {
            self.wake_owner(state, Duration::ZERO);
        }
    }

    /// Wakes the owner if it would sleep beyond `due`. Releases the lock first, since the owner needs it at once.
    fn wake_owner(&self, mut state: MutexGuard<'_, State<T>>, due: Duration) {
        let sleeps = state.sleeps_until.take_if(|until| due < *until).is_some();
        drop(state);
        if sleeps {
            self.wakeup.notify_one();
        }
    }

    /// Makes this thread the owner until the worker ends. Calls `after` after each turn that this thread takes.
    pub fn serve(&self, worker: Box<dyn Worker<T>>, clock: Clock, after: impl Fn()) {
        *self.worker.lock() = Some(worker);
        let mut state = self.lock();
        loop {
            self.take_turns(state, 1, Runner::Owner, |_| true);
            after();
            state = self.lock();
            loop {
                if state.ended {
                    return;
                }
                let now = clock.now().monotonic;
                if !state.busy && (state.is_due() || state.due <= now) {
                    break;
                }
                // A submitter that runs the worker wakes this thread at its end if a turn is due.
                let until = if state.busy { Duration::MAX } else { state.due };
                state.sleeps_until = Some(until);
                let left = until.saturating_sub(now);
                state = self.wakeup.wait_timeout(state, left);
                state.sleeps_until = None;
            }
        }
    }

    /// Runs the worker for up to `turns` turns, while items are due and `is_accepted` holds for them. The caller has
    /// checked the items that are queued now.
    fn take_turns(
        &self,
        mut state: MutexGuard<'_, State<T>>,
        mut turns: usize,
        runner: Runner,
        is_accepted: impl Fn(&[T]) -> bool,
    ) {
        state.busy = true;
        state.urgent = false;
        let mut items = std::mem::take(&mut state.items);
        drop(state);
        let _guard = ExitOnPanic;
        let mut slot = self.worker.lock();
        let Some(worker) = slot.as_mut() else { return };
        loop {
            let next = worker.turn(&mut items, runner);
            items.clear();
            turns -= 1;
            let mut state = self.lock();
            state.wants_lazy = next.wants_lazy;
            state.ended |= next.has_ended;
            if turns > 0 && state.is_due() && !next.has_ended && is_accepted(&state.items) {
                std::mem::swap(&mut items, &mut state.items);
                state.urgent = false;
                continue;
            }
            if state.items.is_empty() && items.capacity() <= KEPT_ITEMS_MAX {
                state.items = items;
            }
            state.busy = false;
            state.due = next.at;
            let due = if state.is_due() || state.ended { Duration::ZERO } else { next.at };
            // Dropped after the lock is released: the worker may own handles of other combiners.
            let ended = next.has_ended.then(|| (slot.take(), std::mem::take(&mut state.items)));
            self.wake_owner(state, due);
            drop(slot);
            drop(ended);
            return;
        }
    }
}

/// Ends the process if the worker panics, on whichever thread: its state is broken, and others wait for it.
struct ExitOnPanic;

impl Drop for ExitOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // A failure to write is ignored: the process ends anyway.
            std::io::stderr().flush().unwrap_or_default();
            std::process::exit(exit::MISUSE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, mpsc};
    use std::thread;

    /// An item, and the thread that processed it.
    type Processed = (u64, Runner, thread::ThreadId);

    /// Reports each item, and ends at a 0. After a 7 it wants lazy items.
    struct Reporter(mpsc::Sender<Processed>);

    impl Worker<u64> for Reporter {
        fn turn(&mut self, items: &mut Vec<u64>, runner: Runner) -> Next {
            for item in items.iter() {
                self.0.send((*item, runner, thread::current().id())).expect("the test receives");
            }
            Next { at: Duration::MAX, wants_lazy: items.contains(&7), has_ended: items.contains(&0) }
        }
    }

    fn start() -> (Arc<Combiner<u64>>, mpsc::Receiver<Processed>, thread::JoinHandle<()>) {
        let (combiner, (sender, receiver)) = (Arc::new(Combiner::default()), mpsc::channel());
        combiner.push(1).expect("open");
        let served = combiner.clone();
        let owner = thread::spawn(move || served.serve(Box::new(Reporter(sender)), Clock::start(), || ()));
        let (first, runner, _) = receiver.recv().expect("the item pushed before the start");
        assert_eq!((first, runner), (1, Runner::Owner));
        wait_until_the_owner_sleeps(&combiner);
        (combiner, receiver, owner)
    }

    /// An owner that is awake takes new items before a submitter can.
    fn wait_until_the_owner_sleeps(combiner: &Combiner<u64>) {
        while combiner.lock().sleeps_until.is_none() {
            thread::yield_now();
        }
    }

    #[test]
    fn a_submitter_runs_an_idle_queue_or_wakes_the_owner() {
        let (combiner, processed, owner) = start();
        combiner.push(2).expect("open");
        combiner.run();
        assert_eq!(processed.try_recv(), Ok((2, Runner::Submitter, thread::current().id())));
        combiner.push(3).expect("open");
        combiner.run_if(|items| items == [4]);
        assert_eq!(processed.recv(), Ok((3, Runner::Owner, owner.thread().id())));
        combiner.push(0).expect("open");
        combiner.wake();
        owner.join().expect("it ends");
        assert_eq!(combiner.push(5), Err(Closed));
        assert!(!combiner.push_lazy(5));
        combiner.run();
    }

    /// Pushes a 6 while it processes a 5.
    struct Chained(Arc<Combiner<u64>>, Reporter);

    impl Worker<u64> for Chained {
        fn turn(&mut self, items: &mut Vec<u64>, runner: Runner) -> Next {
            if items.contains(&5) {
                self.0.push(6).expect("open");
            }
            self.1.turn(items, runner)
        }
    }

    #[test]
    fn items_that_a_submitter_does_not_accept_go_to_the_owner() {
        let (combiner, (sender, processed)) = (Arc::new(Combiner::default()), mpsc::channel());
        let (served, worker) = (combiner.clone(), Box::new(Chained(combiner.clone(), Reporter(sender))));
        combiner.push(1).expect("open");
        let owner = thread::spawn(move || served.serve(worker, Clock::start(), || ()));
        assert_eq!(processed.recv().map(|(item, runner, _)| (item, runner)), Ok((1, Runner::Owner)));
        for (accepts_all, runner) in [(true, Runner::Submitter), (false, Runner::Owner)] {
            wait_until_the_owner_sleeps(&combiner);
            combiner.push(5).expect("open");
            combiner.run_if(|items| accepts_all || items == [5]);
            let runners: Vec<(u64, Runner)> = processed.iter().take(2).map(|(item, by, _)| (item, by)).collect();
            assert_eq!(runners, [(5, Runner::Submitter), (6, runner)]);
        }
        combiner.push(0).expect("open");
        combiner.wake();
        owner.join().expect("it ends");
    }

    #[test]
    fn lazy_items_wait_for_an_urgent_one_or_until_the_worker_wants_them() {
        let (combiner, processed, owner) = start();
        assert!(!combiner.push_lazy(2));
        combiner.run();
        combiner.wake();
        assert!(processed.try_recv().is_err(), "no turn was due");
        combiner.push(7).expect("open");
        combiner.run();
        let items: Vec<u64> = processed.try_iter().map(|(item, ..)| item).collect();
        assert_eq!(items, [2, 7]);
        assert!(combiner.push_lazy(3), "the worker wants it");
        combiner.run();
        assert_eq!(processed.try_recv().map(|(item, ..)| item), Ok(3));
        combiner.push(0).expect("open");
        combiner.run();
        owner.join().expect("it ends");
    }

    #[test]
    fn items_of_many_threads_are_processed_once_and_in_order() {
        const EACH: u64 = 20_000;
        let (combiner, processed, owner) = start();
        let submit = |from: u64| {
            let combiner = combiner.clone();
            move || {
                for number in 0..EACH {
                    combiner.push(from + number).expect("open");
                    if number % 3 == 0 { combiner.wake() } else { combiner.run() }
                }
            }
        };
        let submitters: Vec<_> = (1..4).map(|number| thread::spawn(submit(number * EACH))).collect();
        let mut next: Vec<u64> = (0..4).map(|number| number * EACH).collect();
        for _ in 0..3 * EACH {
            let (item, ..) = processed.recv().expect("every item is processed");
            let expected = &mut next[(item / EACH) as usize];
            assert_eq!(item, std::mem::replace(expected, item + 1), "in the order of its thread");
        }
        submitters.into_iter().for_each(|thread| thread.join().expect("no panic"));
        combiner.push(0).expect("open");
        combiner.run();
        owner.join().expect("it ends");
    }
}
