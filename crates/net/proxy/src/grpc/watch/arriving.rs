//! The memory of a member's watch response while it arrives. A revision is passed on only when it is complete.

use memory_budget::Charge;
use nonpoison::Mutex;
use tokio::sync::Notify;

/// The charge follows in such steps.
const STEP_BYTES: usize = 64 << 10;

pub struct Arriving {
    /// The bytes that were read and not passed on, and their charge.
    held: Mutex<(usize, Charge)>,
    /// Notified if they exceed what the client may have.
    pub overdrawn: Notify,
}

impl Arriving {
    /// What `memory` holds already is kept for the first events.
    pub fn new(memory: Charge) -> Arriving {
        Arriving { held: Mutex::new((0, memory)), overdrawn: Notify::new() }
    }

    pub fn bytes(&self) -> usize {
        self.held.lock().0
    }

    pub fn add(&self, len: usize) {
        let (bytes, memory) = &mut *self.held.lock();
        *bytes += len;
        let charged = *bytes - *bytes % STEP_BYTES;
        if charged > memory.bytes() && !memory.try_set(charged) {
            memory.set(charged);
            self.overdrawn.notify_one();
        }
    }

    /// Records that everything was passed on except the first `len` bytes of a revision.
    pub fn keep(&self, len: usize) {
        let (bytes, memory) = &mut *self.held.lock();
        *bytes = len;
        memory.set(len - len % STEP_BYTES);
    }
}
