//! Samples stacks of threads by the signal `SIGPROF`. The signal handler writes the stack of its thread to a buffer. It
//! does not allocate, and takes no lock of its own. If the buffer is full, it drops the sample and counts it.
//!
//! The crate `pprof` walks stacks with the same unwinder, so it would be no safer. It samples only by the timer, so the
//! dump of all threads would need this handler anyway, and its handler cannot skip a thread that is in the heap
//! profiler.

#![expect(unsafe_code, reason = "handlers of signals have no safe interface")]

use std::io;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU8, AtomicU64, AtomicUsize, Ordering};

use crate::{DEPTH_MAX, ProfileError, heap};

/// The capacity of the buffer.
const SLOTS: usize = 1024;

static BUFFER: SampleBuffer = SampleBuffer {
    in_use: AtomicBool::new(false),
    next: AtomicUsize::new(0),
    dropped_samples: AtomicU64::new(0),
    vdso: [AtomicUsize::new(0), AtomicUsize::new(0)],
    slots: [const { Slot::new() }; SLOTS],
};

struct SampleBuffer {
    /// Whether a [`SignalSampler`] exists.
    in_use: AtomicBool,
    next: AtomicUsize,
    dropped_samples: AtomicU64,
    /// Start and end of the vDSO, the kernel's code in this process.
    vdso: [AtomicUsize; 2],
    slots: [Slot; SLOTS],
}

const FREE: u8 = 0;
const WRITING: u8 = 1;
const FULL: u8 = 2;

struct Slot {
    state: AtomicU8,
    thread: AtomicI32,
    depth: AtomicUsize,
    addresses: [AtomicUsize; DEPTH_MAX],
}

/// The stack of a thread.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sample {
    pub thread: i32,
    /// Return addresses, innermost first.
    pub addresses: Vec<usize>,
}

/// Receives the samples of the signal handler. Only one can exist at a time.
pub struct SignalSampler(());

impl SignalSampler {
    pub fn start() -> Result<SignalSampler, ProfileError> {
        if BUFFER.in_use.swap(true, Ordering::Acquire) {
            return Err(ProfileError::Busy);
        }
        let sampler = SignalSampler(());
        handle_signal()?;
        // Discards samples that arrived after the last sampler was dropped.
        sampler.drain(drop);
        BUFFER.dropped_samples.store(0, Ordering::Relaxed);
        Ok(sampler)
    }

    /// Removes all samples from the buffer.
    pub fn drain(&self, mut each: impl FnMut(Sample)) {
        for slot in BUFFER.slots.iter().filter(|slot| slot.state.load(Ordering::Acquire) == FULL) {
            let depth = slot.depth.load(Ordering::Relaxed);
            let addresses = slot.addresses.iter().take(depth).map(|address| address.load(Ordering::Relaxed)).collect();
            let thread = slot.thread.load(Ordering::Relaxed);
            slot.state.store(FREE, Ordering::Release);
            each(Sample { thread, addresses });
        }
    }

    /// The number of samples that found the buffer full.
    pub fn dropped_samples(&self) -> u64 {
        BUFFER.dropped_samples.load(Ordering::Relaxed)
    }

    /// Makes a thread of this process write its stack to the buffer. Returns false if the thread does not exist.
    pub fn interrupt(&self, thread: i32) -> bool {
        os::sampling::interrupt(thread)
    }
}

impl Drop for SignalSampler {
    fn drop(&mut self) {
        BUFFER.in_use.store(false, Ordering::Release);
    }
}

fn handle_signal() -> io::Result<()> {
    if let Some(vdso) = os::process::kernel_code() {
        BUFFER.vdso[0].store(vdso.start, Ordering::Relaxed);
        BUFFER.vdso[1].store(vdso.end, Ordering::Relaxed);
    }
    // SAFETY: `on_sample` uses only atomics and the unwinder, and does not allocate.
    // Before glibc 2.35 the unwinder takes a lock of the dynamic loader, so it is not async-signal-safe. `record` avoids
    // it in the heap profiler, the only code that unwinds regularly. What remains is that a thread may deadlock if it
    // is sampled during a panic or while it loads a library, and only while a profile is being recorded.
    unsafe { os::sampling::install(on_sample) }
}

fn on_sample(address: usize) {
    if BUFFER.in_use.load(Ordering::Relaxed) {
        BUFFER.record(address);
    }
}

impl SampleBuffer {
    fn record(&self, address: usize) {
        let slot = &self.slots[self.next.fetch_add(1, Ordering::Relaxed) % SLOTS];
        if slot.state.compare_exchange(FREE, WRITING, Ordering::Acquire, Ordering::Relaxed).is_err() {
            self.dropped_samples.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let mut depth = 0;
        // Some kernels have wrong unwind information for the vDSO, which would make the unwinder read invalid
        // addresses.
        let [start, end] = self.vdso.each_ref().map(|bound| bound.load(Ordering::Relaxed));
        // A thread in the heap profiler may hold a lock of the unwinder (before glibc 2.35).
        if !(start..end).contains(&address) && !heap::is_in_profiler() {
            depth = slot.capture_stack(address);
        }
        if depth == 0 {
            slot.addresses[0].store(address + 1, Ordering::Relaxed);
            depth = 1;
        }
        slot.thread.store(os::thread::current_id(), Ordering::Relaxed);
        slot.depth.store(depth, Ordering::Relaxed);
        slot.state.store(FULL, Ordering::Release);
    }
}

impl Slot {
    const fn new() -> Slot {
        Slot {
            state: AtomicU8::new(FREE),
            thread: AtomicI32::new(0),
            depth: AtomicUsize::new(0),
            addresses: [const { AtomicUsize::new(0) }; DEPTH_MAX],
        }
    }

    /// Writes the stack of the interrupted code to the slot, without the frames of the signal handler, and returns its
    /// depth.
    fn capture_stack(&self, interrupted: usize) -> usize {
        let (mut depth, mut is_interrupted_code) = (0, interrupted == 0);
        // SAFETY: the lock that this function does not take protects symbol look-ups, and this code does none.
        unsafe {
            backtrace::trace_unsynchronized(|frame| {
                let mut address = frame.ip() as usize;
                if !is_interrupted_code && address == interrupted {
                    is_interrupted_code = true;
                    // Symbol look-ups expect return addresses and subtract 1.
                    address += 1;
                }
                if is_interrupted_code {
                    self.addresses[depth].store(address, Ordering::Relaxed);
                    depth += 1;
                }
                depth < DEPTH_MAX
            });
        }
        depth
    }
}
