//! Keeps a file in the page cache.

#![expect(unsafe_code, reason = "mappings have no safe interface")]

use std::ffi::c_void;
use std::fs::File;
use std::io;
use std::ptr::null_mut;

use rustix::mm::{MapFlags, MremapFlags, ProtFlags, mlock, mmap, mremap, munmap};

/// A locked mapping that is never read.
pub struct LockedMapping {
    address: *mut c_void,
    len: usize,
}

// SAFETY: the address is only ever given back to the system, which takes it from any thread.
unsafe impl Send for LockedMapping {}

impl LockedMapping {
    /// `len` is not 0.
    pub fn new(file: &File, len: usize) -> io::Result<LockedMapping> {
        // SAFETY: the system chooses an address that is free; no reference into the mapping is ever made.
        let address = unsafe { mmap(null_mut(), len, ProtFlags::READ, MapFlags::SHARED, file, 0)? };
        let pages = LockedMapping { address, len };
        // SAFETY: this is the mapping made above, in its whole length.
        unsafe { mlock(address, len)? };
        Ok(pages)
    }

    pub fn len_bytes(&self) -> usize {
        self.len
    }

    /// Resizes the mapping. New pages are locked as well.
    pub fn resize(&mut self, len: usize) -> io::Result<()> {
        // SAFETY: the mapping is ours, has this length, and nothing refers into it, so that it may move.
        self.address = unsafe { mremap(self.address, self.len, len, MremapFlags::MAYMOVE)? };
        self.len = len;
        Ok(())
    }
}

impl Drop for LockedMapping {
    fn drop(&mut self) {
        // SAFETY: the mapping is ours, has this length, and nothing refers into it. It fails for no mapping that
        // exists.
        unsafe { munmap(self.address, self.len).unwrap_or_default() };
    }
}
