//! Open files: reading past the cache or ahead of it, space, and locks.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use rustix::fs::{Advice, FallocateFlags, FlockOperation};
use rustix::io::{Errno, ReadWriteFlags, retry_on_intr};

/// `O_DIRECT` needs memory, offsets and lengths that are multiples of the device's block size.
pub const DIRECT_ALIGNMENT: usize = 4096;
/// For one call, Linux fetches no more than the device's readahead, which is at least this by default.
const PREFETCH_BYTES_MAX: u64 = 128 << 10;

/// Opens the same file for reads that fetch nothing ahead.
pub fn reopen_without_readahead(file: &File) -> io::Result<File> {
    let file = reopen(file, 0)?;
    rustix::fs::fadvise(&file, 0, None, Advice::Random)?;
    Ok(file)
}

/// Opens the same file for reads from the device instead of the page cache. Fails on file systems that can't do that.
pub fn reopen_direct(file: &File) -> io::Result<File> {
    reopen(file, libc::O_DIRECT)
}

/// Reads a file of [`reopen_direct`]. That needs no copy if offset, address and length have [`DIRECT_ALIGNMENT`].
pub fn read_direct(file: &File, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
    let lead = (offset % DIRECT_ALIGNMENT as u64) as usize;
    if [lead, buf.as_ptr().addr(), buf.len()].iter().all(|number| number.is_multiple_of(DIRECT_ALIGNMENT)) {
        return file.read_at(buf, offset);
    }
    let len = (lead + buf.len()).next_multiple_of(DIRECT_ALIGNMENT);
    let mut memory = vec![0; len + DIRECT_ALIGNMENT];
    let start = memory.as_ptr().align_offset(DIRECT_ALIGNMENT);
    let blocks = &mut memory[start..start + len];
    let got = file.read_at(blocks, offset - lead as u64)?.saturating_sub(lead).min(buf.len());
    buf[..got].copy_from_slice(&blocks[lead..lead + got]);
    Ok(got)
}

/// Opens the same file once more, even if it has no name now. Flags and advice would otherwise apply to all its readers.
fn reopen(file: &File, flags: i32) -> io::Result<File> {
    File::options().read(true).custom_flags(flags).open(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// Starts to fetch a range into the page cache.
pub fn prefetch(file: &File, offset: u64, len: u64) {
    let end = offset.saturating_add(len);
    for start in (offset..end).step_by(PREFETCH_BYTES_MAX as usize) {
        let len = NonZeroU64::new(PREFETCH_BYTES_MAX.min(end - start));
        // If it fails, the bytes are only fetched when they are read.
        let _advice = rustix::fs::fadvise(file, start, len, Advice::WillNeed);
    }
}

/// Whether a read at this offset is known to wait for the device.
pub fn would_wait_at(file: &File, offset: u64) -> bool {
    let mut byte = [0];
    rustix::io::preadv2(file, &mut [IoSliceMut::new(&mut byte)], offset, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN)
}

/// Starts to write the changed pages, without waiting for them.
#[expect(unsafe_code, reason = "no safe wrapper offers sync_file_range")]
pub fn start_write_back(file: &File) {
    // SAFETY: the descriptor is open, and the call takes no pointer. If it fails, the bytes are only written later.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Waits until the device has taken those of the first `len` bytes whose writing has started. `len` must not be 0.
///
/// A later sync does not report an error that this has returned.
#[expect(unsafe_code, reason = "no safe wrapper offers sync_file_range")]
pub fn await_write_back(file: &File, len: u64) -> io::Result<()> {
    let len = i64::try_from(len).map_err(io::Error::other)?;
    // SAFETY: the descriptor is open, and the call takes no pointer.
    let has_succeeded = |flags| unsafe { libc::sync_file_range(file.as_raw_fd(), 0, len, flags) } == 0;
    if has_succeeded(libc::SYNC_FILE_RANGE_WAIT_BEFORE) {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    // Some sandboxes lack the call, and no writing has started there. The error code can't tell, because a write to a network
    // file system may fail with the same one. Without flags the call does nothing, so it fails only if it is missing.
    let is_missing = !has_succeeded(0);
    if is_missing { Ok(()) } else { Err(error) }
}

/// Reserves space for the first `len` bytes. `len` must not be 0. Returns false if the file system can't reserve space.
pub fn allocate(file: &File, len: u64) -> io::Result<bool> {
    match retry_on_intr(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len)) {
        Ok(()) => Ok(true),
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Frees the space of a range, which then reads as zeros. The file keeps its length.
pub fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, len)?)
}

/// Tries to take the open file description's write lock on the whole file. Returns false if another open file holds it.
#[expect(unsafe_code, reason = "fcntl is variadic; no safe wrapper offers F_OFD_SETLK")]
pub fn try_lock_description(file: &File) -> io::Result<bool> {
    // SAFETY: `flock` consists of plain integers, for which all-zero bytes are valid.
    let mut whole_file: libc::flock = unsafe { std::mem::zeroed() };
    whole_file.l_type = libc::F_WRLCK as libc::c_short;
    whole_file.l_whence = libc::SEEK_SET as libc::c_short;
    // SAFETY: the descriptor stays open during the borrow, and F_OFD_SETLK reads exactly one `flock` from a
    // pointer that is valid during the call.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const whole_file) } == 0 {
        return Ok(true);
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::EAGAIN | libc::EACCES) => Ok(false),
        // Kernels before 3.15 do not support it. Like etcd, use the other kind of lock.
        Some(libc::EINVAL) => try_flock_exclusive(file),
        _ => Err(error),
    }
}

/// Returns false if another open file holds the lock. The standard library does not promise that its locks are `flock`s, which
/// bbolt must see.
pub fn try_flock_exclusive(file: &File) -> io::Result<bool> {
    try_flock(file, FlockOperation::NonBlockingLockExclusive)
}

/// Returns false if another open file holds the exclusive lock.
pub fn try_flock_shared(file: &File) -> io::Result<bool> {
    try_flock(file, FlockOperation::NonBlockingLockShared)
}

fn try_flock(file: &File, operation: FlockOperation) -> io::Result<bool> {
    match retry_on_intr(|| rustix::fs::flock(file, operation)) {
        Ok(()) => Ok(true),
        Err(Errno::WOULDBLOCK) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
