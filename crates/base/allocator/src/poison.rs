//! Tells AddressSanitizer that a block in a cache is free, although the system's allocator takes it to be in use.
//! Does nothing without the feature `asan`.

#[cfg(feature = "asan")]
unsafe extern "C" {
    safe fn __asan_poison_memory_region(address: *const u8, bytes: usize);
    safe fn __asan_unpoison_memory_region(address: *const u8, bytes: usize);
}

/// Any access to these bytes is reported from now on.
#[inline(always)]
pub fn forbid(_block: *const u8, _bytes: usize) {
    #[cfg(feature = "asan")]
    __asan_poison_memory_region(_block, _bytes);
}

#[inline(always)]
pub fn allow(_block: *const u8, _bytes: usize) {
    #[cfg(feature = "asan")]
    __asan_unpoison_memory_region(_block, _bytes);
}

#[cfg(all(test, feature = "asan"))]
mod tests {
    use std::alloc::{GlobalAlloc, Layout};

    use crate::Cached;

    unsafe extern "C" {
        safe fn __asan_address_is_poisoned(address: *const u8) -> std::ffi::c_int;
    }

    #[test]
    fn the_sanitizer_guards_a_block_while_it_is_in_the_cache() {
        let layout = Layout::new::<[u8; 40]>();
        // SAFETY: the size is not 0, and each block is freed once.
        unsafe {
            let block = Cached.alloc(layout);
            let is_guarded = || [0, 39].map(|offset| __asan_address_is_poisoned(block.wrapping_add(offset)) != 0);
            Cached.dealloc(block, layout);
            assert_eq!(is_guarded(), [true; 2]);
            assert_eq!(Cached.alloc(layout), block);
            assert_eq!(is_guarded(), [false; 2]);
            Cached.dealloc(block, layout);
        }
    }
}
