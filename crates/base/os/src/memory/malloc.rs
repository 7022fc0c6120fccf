//! Limits the free memory that the C library's allocator keeps.

#![cfg_attr(target_env = "gnu", expect(unsafe_code, reason = "glibc's options have no safe interface"))]

/// Allocations of at least this size go back to the system when they are freed. By default, glibc raises this threshold
/// up to 32 MiB after large allocations, and then the arena of each thread keeps the memory of large ranges.
#[cfg(target_env = "gnu")]
const MMAP_THRESHOLD_BYTES: libc::c_int = 8 << 20;
/// The same in a process that may use less than a GiB. Pieces of responses would otherwise leave gaps between small,
/// lasting blocks, which can be as large as the budget for clients.
#[cfg(target_env = "gnu")]
const SMALL_MMAP_THRESHOLD_BYTES: libc::c_int = 64 << 10;
/// The free memory that may remain at the top of an arena. It is set too because a lower `M_MMAP_THRESHOLD` alone makes
/// ranges of 10,000 keys cost 1.7 times as much.
#[cfg(target_env = "gnu")]
const TRIM_THRESHOLD_BYTES: libc::c_int = 32 << 20;

/// Each arena keeps free memory of its own, so a small process gets one for each such part of its memory.
#[cfg(target_env = "gnu")]
const BYTES_PER_ARENA: u64 = 128 << 20;

/// Limits the free memory that glibc keeps in a process that may use this many bytes. Must be called before other
/// threads start. Does nothing with other C libraries, which keep little.
#[cfg_attr(not(target_env = "gnu"), expect(unused_variables, reason = "only glibc has these options"))]
pub fn limit_retained_memory(process_bytes: Option<u64>) {
    #[cfg(target_env = "gnu")]
    {
        let arenas = process_bytes.map(|bytes| (bytes / BYTES_PER_ARENA).max(2)).filter(|arenas| *arenas <= 16);
        let arenas = arenas.map(|arenas| (libc::M_ARENA_MAX, arenas as libc::c_int));
        let is_small = process_bytes.is_some_and(|bytes| bytes < 1 << 30);
        let mapped_from = if is_small { SMALL_MMAP_THRESHOLD_BYTES } else { MMAP_THRESHOLD_BYTES };
        let thresholds = [(libc::M_MMAP_THRESHOLD, mapped_from), (libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES)];
        for (option, value) in thresholds.into_iter().chain(arenas) {
            // SAFETY: `mallopt` only sets a number, and no other thread runs yet.
            let _set = unsafe { libc::mallopt(option, value) };
        }
    }
}

/// Returns free memory between used chunks to the system. By itself, glibc only shortens its arenas, so a process
/// stays as large as it was during its last burst. Locks each arena meanwhile, so call it rarely.
pub fn release_free_memory() {
    // SAFETY: `malloc_trim` has no preconditions.
    #[cfg(target_env = "gnu")]
    let _released = unsafe { libc::malloc_trim(0) };
}
