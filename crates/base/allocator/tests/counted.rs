//! The count belongs to the process, so its test has a process of its own.

#![expect(unsafe_code, reason = "allocators have no safe interface")]

use allocator::{Cached, allocated_bytes, empty_thread_cache};
use std::alloc::{GlobalAlloc, Layout};

#[test]
fn the_count_follows_blocks_through_resizing_caches_and_other_threads() {
    let layout = |size: usize| Layout::from_size_align(size, 8).unwrap();
    // SAFETY: no size is 0, and each block is resized and freed with the layout that it has.
    unsafe {
        let (small, large) = (Cached.alloc(layout(20)), Cached.alloc_zeroed(layout(5000)));
        assert_eq!(allocated_bytes(), 24 + 5000);
        let large = Cached.realloc(large, layout(5000), 3000).expose_provenance();
        Cached.dealloc(small, layout(20));
        let cache_and_count = move || {
            Cached.dealloc(Cached.alloc(layout(100)), layout(100));
            allocated_bytes()
        };
        assert_eq!(std::thread::spawn(cache_and_count).join().unwrap(), 3000, "the caches of two threads");
        assert_eq!(allocated_bytes(), 3000);
        empty_thread_cache();
        assert_eq!(allocated_bytes(), 3000);
        let free = move || Cached.dealloc(std::ptr::with_exposed_provenance_mut(large), layout(3000));
        std::thread::spawn(free).join().unwrap();
        assert_eq!(allocated_bytes(), 0);
    }
}
