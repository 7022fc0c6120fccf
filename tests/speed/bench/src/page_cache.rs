//! Removes a file from the system's page cache while a process uses it.

#![expect(unsafe_code, reason = "process_madvise has no safe interface")]

use crate::BoxError;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::os::fd::AsRawFd;
use std::path::Path;

/// One call advises about less than 2 GiB.
const BYTES_PER_CALL: usize = 1 << 30;

/// Needs root if the process has mapped the file, as etcd does: the kernel keeps mapped pages unless it is told to page them out.
pub fn evict(path: &Path, pid: u32) -> Result<(), BoxError> {
    let file = std::fs::File::open(path)?;
    file.sync_all()?;
    let name = path.canonicalize()?.display().to_string();
    for mapping in std::fs::read_to_string(format!("/proc/{pid}/maps"))?.lines().filter(|line| line.ends_with(&name)) {
        let mut addresses = mapping.split(['-', ' ']).map(|address| usize::from_str_radix(address, 16));
        let (start, end) = addresses.next().zip(addresses.next()).ok_or("a mapping has no addresses")?;
        // The rest of the mapping lies beyond the end of the file.
        let (start, length) = (start?, file.metadata()?.len() as usize);
        let end = end?.min(start + length);
        (start..end).step_by(BYTES_PER_CALL).try_for_each(|at| page_out(pid, at, BYTES_PER_CALL.min(end - at)))?;
    }
    Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
}

fn page_out(pid: u32, address: usize, len: usize) -> Result<(), BoxError> {
    let process = pidfd_open(Pid::from_raw(pid as i32).ok_or("no process")?, PidfdFlags::empty())?;
    let range = libc::iovec { iov_base: std::ptr::without_provenance_mut(address), iov_len: len };
    // SAFETY: the call only reads `range`. The address is one of the other process, whose data this advice does not change.
    let result = unsafe {
        libc::syscall(libc::SYS_process_madvise, process.as_raw_fd(), &raw const range, 1usize, libc::MADV_PAGEOUT, 0)
    };
    if result < 0 { Err(format!("process_madvise: {}", std::io::Error::last_os_error()).into()) } else { Ok(()) }
}
