//! A cache of small free blocks for each thread, in front of the C library's allocator.
//!
//! glibc has such a cache too, but it holds seven blocks of a size, which only an environment variable can change. The
//! server begins and ends calls in batches of dozens, so most blocks would go through the arenas and their locks.
//!
//! `tests/faults/sanitizer/run` runs the tests of this crate under AddressSanitizer.

#![expect(unsafe_code, reason = "allocators have no safe interface")]

mod cache;
mod counted;
mod poison;

use cache::CACHE;
use counted::Counted;
use std::alloc::{GlobalAlloc, Layout};
use std::ptr;

/// Block sizes are 24, 40, 56 and so on, as in glibc, so rounding up to them wastes no memory.
const BLOCK_BYTES_MIN: usize = 24;
const STEP_BYTES: usize = 16;
const CLASSES: usize = 64;
const ALIGN: usize = 16;

/// The system's allocator behind the cache of the calling thread.
pub struct Cached;

/// Hands the blocks that the calling thread keeps back to the system's allocator.
pub fn empty_thread_cache() {
    CACHE.with(cache::Cache::empty);
}

/// The calling thread keeps no blocks from now on. For pools, whose threads can't be told to empty their caches.
pub fn close_thread_cache() {
    cache::close();
}

/// The bytes of all blocks that are in use. Not exact while other threads allocate.
pub fn allocated_bytes() -> usize {
    counted::handed_out_bytes().saturating_sub(cache::cached_bytes())
}

/// A size class, below [`CLASSES`]. All its blocks come from [`Counted`] with [`Class::layout`], so any of them serves any
/// request of the class, on any thread.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Class(usize);

impl Class {
    fn all() -> impl Iterator<Item = Class> {
        (0..CLASSES).map(Class)
    }

    #[inline]
    fn of(layout: Layout) -> Option<Class> {
        let number = layout.size().saturating_sub(BLOCK_BYTES_MIN).div_ceil(STEP_BYTES);
        (number < CLASSES && layout.align() <= ALIGN).then_some(Class(number))
    }

    #[inline]
    fn layout(self) -> Layout {
        // SAFETY: the alignment is a power of two, and the size is small.
        unsafe { Layout::from_size_align_unchecked(BLOCK_BYTES_MIN + self.0 * STEP_BYTES, ALIGN) }
    }
}

/// A block from the system's allocator. A thread's first one opens its cache.
#[inline(never)]
fn new_block(class: Class) -> *mut u8 {
    cache::open();
    // SAFETY: no class has the size 0.
    unsafe { Counted.alloc(class.layout()) }
}

// SAFETY: a layout always maps to the same class, whose blocks are at least as large and as aligned. A block is in use or
// in one list. `thread_local!` does not call the global allocator, and a thread that is ending does without its cache.
unsafe impl GlobalAlloc for Cached {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: guaranteed by the caller.
        let Some(class) = Class::of(layout) else { return unsafe { Counted.alloc(layout) } };
        CACHE.with(|cache| cache.take(class)).unwrap_or_else(|| new_block(class))
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's size is not 0, nor is that of a class.
        unsafe { Counted.alloc_zeroed(Class::of(layout).map_or(layout, Class::layout)) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: guaranteed by the caller.
        let Some(class) = Class::of(layout) else { return unsafe { Counted.dealloc(block, layout) } };
        // SAFETY: the block was allocated for this layout, so it is of this class, and the caller gives it up.
        unsafe {
            if !CACHE.with(|cache| cache.keep(class, block)) {
                Counted.dealloc(block, class.layout());
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the new size is valid with this alignment.
        let new_layout = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        match (Class::of(layout), Class::of(new_layout)) {
            // SAFETY: guaranteed by the caller.
            (None, None) => unsafe { Counted.realloc(block, layout, size) },
            (old, new) if old == new => block,
            // SAFETY: the blocks are distinct, and each holds the copied bytes. After a failure the old one stays valid.
            _ => unsafe {
                let new = self.alloc(new_layout);
                if !new.is_null() {
                    ptr::copy_nonoverlapping(block, new, size.min(layout.size()));
                    self.dealloc(block, layout);
                }
                new
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::cache::{CACHED_BLOCKS_MAX, CACHED_BYTES_MAX};
    use super::*;
    use std::cell::Cell;

    fn layout(size: usize, align: usize) -> Layout {
        Layout::from_size_align(size, align).unwrap()
    }

    /// Memory from [`Cached`] that is filled with one byte.
    struct Block(*mut u8, Layout, u8);

    // SAFETY: it owns its memory.
    unsafe impl Send for Block {}

    impl Block {
        fn new(layout: Layout, byte: u8) -> Block {
            // SAFETY: no test asks for 0 bytes.
            let address = unsafe { if byte == 0 { Cached.alloc_zeroed(layout) } else { Cached.alloc(layout) } };
            let block = Block(address, layout, byte);
            if byte != 0 {
                block.fill_from(0);
            }
            block
        }

        fn fill_from(&self, start: usize) {
            assert!(!self.0.is_null() && self.0.addr().is_multiple_of(self.1.align()));
            // SAFETY: the range is within the block.
            unsafe { self.0.add(start).write_bytes(self.2, self.1.size() - start) };
        }

        fn resize(&mut self, size: usize) {
            let kept = size.min(self.1.size());
            // SAFETY: the block has this layout.
            self.0 = unsafe { Cached.realloc(self.0, self.1, size) };
            self.1 = layout(size, self.1.align());
            self.fill_from(kept);
        }
    }

    impl Drop for Block {
        fn drop(&mut self) {
            // SAFETY: the block has this layout, and is filled.
            unsafe {
                assert!(std::slice::from_raw_parts(self.0, self.1.size()).iter().all(|byte| *byte == self.2));
                Cached.dealloc(self.0, self.1);
            }
        }
    }

    #[test]
    fn each_size_has_the_smallest_class_that_holds_it() {
        for size in 1..=1032 {
            let bytes = Class::of(layout(size, 1)).unwrap().layout().size();
            assert!(size <= bytes && bytes < size.max(BLOCK_BYTES_MIN) + STEP_BYTES, "{size} in {bytes}");
        }
        assert!(Class::of(layout(1033, 1)).is_none() && Class::of(layout(64, 32)).is_none());
    }

    #[test]
    fn freed_blocks_are_reused_up_to_the_limits() {
        for (size, kept) in [(1, CACHED_BLOCKS_MAX), (1032, CACHED_BYTES_MAX / 1032)] {
            let blocks: Vec<Block> = (0..1000).map(|_| Block::new(layout(size, 1), 1)).collect();
            let (first, class) = (blocks[0].0, Class::of(blocks[0].1).unwrap());
            drop(blocks);
            assert_eq!(CACHE.with(|cache| cache.len(class)), kept);
            let again: Vec<Block> = (0..kept).map(|_| Block::new(layout(size, 1), 2)).collect();
            assert_eq!(again[kept - 1].0, first);
            drop(again);
            empty_thread_cache();
            assert_eq!(CACHE.with(|cache| cache.len(class)), 0);
        }
    }

    #[test]
    fn a_closed_cache_keeps_nothing() {
        let work = || {
            drop(Block::new(layout(30, 1), 1));
            close_thread_cache();
            drop(Block::new(layout(300, 1), 1));
            CACHE.with(|cache| Class::all().filter_map(|class| cache.take(class)).count())
        };
        assert_eq!(std::thread::spawn(work).join().unwrap(), 0);
    }

    #[test]
    fn a_thread_goes_on_after_its_cache_has_ended() {
        struct Late(std::sync::mpsc::Sender<bool>);
        impl Drop for Late {
            fn drop(&mut self) {
                Block::new(layout(30, 1), 1).resize(300);
                self.0.send(!cache::open()).unwrap();
            }
        }
        thread_local! {
            static LATE: Cell<Option<Late>> = const { Cell::new(None) };
        }
        let (sender, has_ended) = std::sync::mpsc::channel();
        // Thread-local values end in the reverse order of their first use.
        let work = || {
            LATE.set(Some(Late(sender)));
            drop(Block::new(layout(30, 1), 1));
        };
        std::thread::spawn(work).join().unwrap();
        assert_eq!(has_ended.try_recv(), Ok(true));
    }

    #[test]
    fn blocks_keep_their_bytes_while_others_are_resized_and_freed_by_other_threads() {
        let mut blocks: Vec<Block> = Vec::new();
        for mut seed in 1..=20_u64 {
            let work = move || {
                let mut below = |end: usize| {
                    seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    (seed >> 33) as usize % end
                };
                for _ in 0..5000 {
                    let (size, position) = (1 + below(1200), below(blocks.len() + 1));
                    match below(3) {
                        0 if position < blocks.len() => drop(blocks.swap_remove(position)),
                        1 if position < blocks.len() => blocks[position].resize(size),
                        _ => blocks.push(Block::new(layout(size, 1 << below(7)), below(16) as u8)),
                    }
                }
                blocks
            };
            blocks = std::thread::spawn(work).join().unwrap();
        }
    }
}
