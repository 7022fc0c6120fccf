//! The system's allocator with a count of the bytes that it has handed out.
//!
//! glibc's own count, `mallinfo2`, walks all free blocks under the arenas' locks.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

const COUNTER_BITS: u32 = 6;

/// Threads use separate counters, so that they rarely share a cache line. A block may be freed by another thread, so a
/// counter may wrap around, and only the sum is meaningful.
#[repr(align(128))]
struct Counter(AtomicUsize);

static COUNTERS: [Counter; 1 << COUNTER_BITS] = [const { Counter(AtomicUsize::new(0)) }; 1 << COUNTER_BITS];

thread_local! {
    /// Its address tells the threads apart.
    static MARK: u8 = const { 0 };
}

/// The bytes of all blocks that are in use or in a thread's cache. Not exact while other threads allocate.
pub(crate) fn handed_out_bytes() -> usize {
    let sum = COUNTERS.iter().fold(0_usize, |sum, counter| sum.wrapping_add(counter.0.load(Ordering::Relaxed)));
    sum.cast_signed().max(0).cast_unsigned()
}

#[inline]
fn count(change: usize) {
    let address = MARK.with(|mark| std::ptr::from_ref(mark).addr()) as u64;
    let number = address.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - COUNTER_BITS);
    COUNTERS[number as usize].0.fetch_add(change, Ordering::Relaxed);
}

#[inline]
fn count_if_allocated(block: *mut u8, change: usize) -> *mut u8 {
    if !block.is_null() {
        count(change);
    }
    block
}

pub(crate) struct Counted;

// SAFETY: every call goes to `System` unchanged.
unsafe impl GlobalAlloc for Counted {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: guaranteed by the caller.
        count_if_allocated(unsafe { System.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: guaranteed by the caller.
        count_if_allocated(unsafe { System.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(layout.size().wrapping_neg());
        // SAFETY: guaranteed by the caller.
        unsafe { System.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: guaranteed by the caller.
        count_if_allocated(unsafe { System.realloc(block, layout, size) }, size.wrapping_sub(layout.size()))
    }
}
