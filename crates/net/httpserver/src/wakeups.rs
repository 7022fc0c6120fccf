//! Wakes the calls of a connection. The task of the connection polls them all, each only if it was woken.

use nonpoison::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

/// The calls of one connection that were woken.
#[derive(Default)]
pub(crate) struct Wakeups(Mutex<WakeQueue>);

#[derive(Default)]
struct WakeQueue {
    woken: Vec<usize>,
    task: Option<Waker>,
    /// The task is running and will check `woken` before it parks.
    is_running: bool,
}

impl Wakeups {
    pub fn wake(&self, slot: usize) {
        let mut state = self.0.lock();
        state.woken.push(slot);
        let task = if state.is_running { None } else { state.task.clone() };
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Marks the task as running.
    pub fn begin(&self, context: &Context<'_>) {
        let mut state = self.0.lock();
        state.is_running = true;
        if !state.task.as_ref().is_some_and(|task| task.will_wake(context.waker())) {
            state.task = Some(context.waker().clone());
        }
    }

    /// Moves the numbers of the woken calls to `woken`, which is empty.
    pub fn take(&self, woken: &mut Vec<usize>) {
        std::mem::swap(&mut self.0.lock().woken, woken);
    }

    /// Marks the task as parked. Returns false if a call was woken in the meantime.
    pub fn try_park(&self) -> bool {
        let mut state = self.0.lock();
        state.is_running = !state.woken.is_empty();
        !state.is_running
    }
}

/// Wakes one call.
pub(crate) struct SlotWaker {
    wakeups: Arc<Wakeups>,
    slot: usize,
    is_woken: AtomicBool,
}

impl SlotWaker {
    pub fn new(wakeups: Arc<Wakeups>, slot: usize) -> Arc<SlotWaker> {
        Arc::new(SlotWaker { wakeups, slot, is_woken: AtomicBool::new(false) })
    }

    /// Call this before each poll, so that a later wake-up causes another poll.
    pub fn reset(&self) {
        self.is_woken.store(false, Ordering::Release);
    }
}

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.wakeups.wake(self.slot);
        }
    }
}
