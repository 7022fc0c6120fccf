//! The heap profiler. [`ProfiledAllocator`] wraps the C library's allocator. After [`enable`], it records the stack of
//! about one allocation per 512 KiB, and whether that memory was freed. Before that, it only checks a flag.
//!
//! The process uses the C library's allocator because mimalloc took 1.7 to 2.3 times the memory.

#![expect(unsafe_code, reason = "allocators have no safe interface")]

use nonpoison::Mutex;
use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use allocator::Cached;
pub use allocator::allocated_bytes;
use rng::Rng;

use crate::DEPTH_MAX;
use crate::profile::{Profile, Stack};

/// The average distance between two samples.
const SAMPLE_PERIOD_BYTES: f64 = 524_288.0;
/// Must be a power of two.
const COUNTERS: usize = 1 << 14;
/// Functions between the caller and this module. pprof hides them.
const ALLOCATOR_FRAMES: &str =
    r".*profile::heap::.*|__r.*_(alloc|realloc|alloc_zeroed)|alloc::alloc::.*|alloc::raw_vec::.*";

static ENABLED: AtomicBool = AtomicBool::new(false);
/// The numbers of live samples by hash of the address. If the number is 0, `dealloc` does not lock [`SAMPLES`].
static LIVE_COUNTS: [AtomicU32; COUNTERS] = [const { AtomicU32::new(0) }; COUNTERS];
static SAMPLES: Mutex<Samples> = Mutex::new(Samples { live: BTreeMap::new(), stacks: BTreeMap::new() });

thread_local! {
    static THREAD_STATE: ThreadState = const {
        ThreadState {
            bytes_until_sample: Cell::new(0),
            random_state: Cell::new(0),
            is_in_profiler: Cell::new(false),
        }
    };
}

/// The C library's allocator with a cache for each thread and a sampling heap profiler.
pub struct ProfiledAllocator;

struct ThreadState {
    /// The bytes that this thread can allocate until the next sample.
    bytes_until_sample: Cell<i64>,
    /// The state of the random number generator. 0 before the first allocation.
    random_state: Cell<u64>,
    /// Whether the thread runs code of the profiler, whose own allocations are not sampled.
    is_in_profiler: Cell<bool>,
}

#[derive(Default)]
struct Samples {
    /// The samples that were not freed, by address.
    live: BTreeMap<usize, LiveSample>,
    stacks: BTreeMap<Vec<usize>, Totals>,
}

struct LiveSample {
    stack: Vec<usize>,
    amount: Amount,
}

/// Estimated numbers of objects and bytes.
#[derive(Clone, Copy, Default)]
struct Amount {
    objects: f64,
    bytes: f64,
}

#[derive(Clone, Copy, Default)]
struct Totals {
    allocated: Amount,
    in_use: Amount,
}

/// The values that pprof shows by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    /// All allocations since [`enable`].
    Allocated,
    /// Allocations that were not freed.
    InUse,
}

/// Enables the profiler until the process ends.
pub fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

/// Whether the profiler is enabled.
pub fn is_enabled() -> bool {
    ENABLED.load(Ordering::Relaxed)
}

/// The profile since [`enable`].
pub fn profile(memory: Memory) -> Profile {
    let to_stack = |(addresses, totals): (&Vec<usize>, &Totals)| Stack {
        addresses: addresses.clone(),
        values: [totals.allocated.objects, totals.allocated.bytes, totals.in_use.objects, totals.in_use.bytes]
            .map(|value| value.round() as i64)
            .to_vec(),
        thread: None,
    };
    let stacks = with_samples(|samples| samples.stacks.iter().map(to_stack).collect()).unwrap_or_default();
    Profile {
        value_types: vec![
            ("alloc_objects", "count"),
            ("alloc_space", "bytes"),
            ("inuse_objects", "count"),
            ("inuse_space", "bytes"),
        ],
        default_type: if memory == Memory::Allocated { 1 } else { 3 },
        period: Some((("space", "bytes"), SAMPLE_PERIOD_BYTES as i64)),
        drop_frames: ALLOCATOR_FRAMES,
        stacks,
        ..Profile::default()
    }
}

// SAFETY: every method passes its arguments to `Cached`.
unsafe impl GlobalAlloc for ProfiledAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_enabled() {
            // SAFETY: guaranteed by the caller.
            return alloc_profiled(layout, || unsafe { Cached.alloc(layout) });
        }
        // SAFETY: guaranteed by the caller.
        unsafe { Cached.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_enabled() {
            // SAFETY: guaranteed by the caller.
            return alloc_profiled(layout, || unsafe { Cached.alloc_zeroed(layout) });
        }
        // SAFETY: guaranteed by the caller.
        unsafe { Cached.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, address: *mut u8, layout: Layout) {
        if is_enabled() {
            // SAFETY: guaranteed by the caller.
            return unsafe { dealloc_profiled(address, layout) };
        }
        // SAFETY: guaranteed by the caller.
        unsafe { Cached.dealloc(address, layout) };
    }

    unsafe fn realloc(&self, address: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if is_enabled() {
            // SAFETY: guaranteed by the caller.
            return unsafe { realloc_profiled(address, layout, size) };
        }
        // SAFETY: guaranteed by the caller.
        unsafe { Cached.realloc(address, layout, size) }
    }
}

#[cold]
#[inline(never)]
fn alloc_profiled(layout: Layout, allocate: impl FnOnce() -> *mut u8) -> *mut u8 {
    let address = allocate();
    on_alloc(address, layout.size());
    address
}

/// Removes the sample before it frees the memory, because another thread can get the same address right after that.
///
/// # Safety
///
/// As for [`GlobalAlloc::dealloc`].
#[cold]
#[inline(never)]
unsafe fn dealloc_profiled(address: *mut u8, layout: Layout) {
    on_dealloc(address);
    // SAFETY: guaranteed by the caller.
    unsafe { Cached.dealloc(address, layout) };
}

/// # Safety
///
/// As for [`GlobalAlloc::realloc`].
#[cold]
#[inline(never)]
unsafe fn realloc_profiled(address: *mut u8, layout: Layout, size: usize) -> *mut u8 {
    on_dealloc(address);
    // SAFETY: guaranteed by the caller.
    let new = unsafe { Cached.realloc(address, layout, size) };
    on_alloc(new, size);
    new
}

fn live_count(address: usize) -> &'static AtomicU32 {
    // Neighbouring addresses are often freed together, so they should not share a counter.
    let hash = (address as u64 >> 4).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    &LIVE_COUNTS[(hash >> (u64::BITS - COUNTERS.trailing_zeros())) as usize]
}

#[inline(never)]
fn on_alloc(address: *mut u8, bytes: usize) {
    let is_sampled = THREAD_STATE.with(|thread| {
        if thread.random_state.get() == 0 {
            thread.random_state.set(std::ptr::from_ref(thread) as u64 | 1);
            thread.bytes_until_sample.set(thread.next_sample_distance());
        }
        let bytes_until_sample = thread.bytes_until_sample.get().saturating_sub(bytes as i64);
        thread.bytes_until_sample.set(if bytes_until_sample < 0 {
            thread.next_sample_distance()
        } else {
            bytes_until_sample
        });
        bytes_until_sample < 0
    });
    if is_sampled && !address.is_null() {
        record_sample(address as usize, bytes as f64);
        // Prevents a tail call. `capture_stack` needs the frame of this function to find the first caller.
        std::hint::black_box(());
    }
}

#[cold]
fn record_sample(address: usize, bytes: f64) {
    // An allocation of this size is sampled with a probability `p`, so each sample stands for `1 / p` objects.
    let objects = 1.0 / -(-bytes / SAMPLE_PERIOD_BYTES).exp_m1();
    let amount = Amount { objects, bytes: objects * bytes };
    // Captured before `SAMPLES` is locked. The unwinder has a lock too, and its holder may wait for `SAMPLES`.
    let Some(stack) = without_sampling(capture_stack) else { return };
    with_samples(|samples| {
        let totals = samples.stacks.entry(stack.clone()).or_default();
        totals.allocated.add(amount, 1.0);
        totals.in_use.add(amount, 1.0);
        samples.live.insert(address, LiveSample { stack, amount });
        live_count(address).fetch_add(1, Ordering::Relaxed);
    });
}

fn on_dealloc(address: *mut u8) {
    if live_count(address as usize).load(Ordering::Relaxed) > 0 {
        remove_sample(address as usize);
    }
}

#[cold]
fn remove_sample(address: usize) {
    with_samples(|samples| {
        let Some(sample) = samples.live.remove(&address) else { return };
        live_count(address).fetch_sub(1, Ordering::Relaxed);
        if let Some(totals) = samples.stacks.get_mut(&sample.stack) {
            totals.in_use.add(sample.amount, -1.0);
        }
    });
}

/// Locks the samples for `operation`. Returns `None` if this thread already runs code of the profiler.
fn with_samples<T>(operation: impl FnOnce(&mut Samples) -> T) -> Option<T> {
    without_sampling(|| operation(&mut SAMPLES.lock()))
}

/// Whether this thread runs code of the profiler.
pub(crate) fn is_in_profiler() -> bool {
    THREAD_STATE.with(|thread| thread.is_in_profiler.get())
}

/// Runs `operation` without sampling its allocations. Returns `None` if this thread already runs code of the profiler.
fn without_sampling<T>(operation: impl FnOnce() -> T) -> Option<T> {
    if THREAD_STATE.with(|thread| thread.is_in_profiler.replace(true)) {
        return None;
    }
    let result = operation();
    THREAD_STATE.with(|thread| thread.is_in_profiler.set(false));
    Some(result)
}

/// The return addresses of the callers of the allocator.
fn capture_stack() -> Vec<usize> {
    let mut addresses = Vec::with_capacity(DEPTH_MAX);
    let mut is_caller = false;
    let on_alloc_address = on_alloc as *const () as usize;
    // SAFETY: the lock that this function does not take protects symbol look-ups, and this code does none.
    unsafe {
        backtrace::trace_unsynchronized(|frame| {
            if is_caller {
                addresses.push(frame.ip() as usize);
            }
            is_caller = is_caller || frame.symbol_address() as usize == on_alloc_address;
            addresses.len() < DEPTH_MAX
        });
    }
    addresses
}

impl ThreadState {
    /// Draws the distance from an exponential distribution, so every byte is sampled with the same probability.
    fn next_sample_distance(&self) -> i64 {
        let mut rng = Rng(self.random_state.get());
        let fraction = ((rng.next_u64() >> 11) as f64 + 1.0) / (1_u64 << 53) as f64;
        self.random_state.set(rng.0);
        (-fraction.ln() * SAMPLE_PERIOD_BYTES) as i64
    }
}

impl Amount {
    fn add(&mut self, other: Amount, sign: f64) {
        self.objects += sign * other.objects;
        self.bytes += sign * other.bytes;
    }
}
