//! Exact CPU times. Those in `/proc` count in steps of 10 ms, which is more than most calls take.

#![expect(unsafe_code, reason = "the CPU times of other processes have no safe interface")]

use std::io;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// A process that is busy for longer is doing something else, such as a scrub.
const BUSY_TIMEOUT: Duration = Duration::from_millis(500);

/// The processes whose CPU time counts.
pub enum Clock {
    Running(Vec<u32>),
    /// The children of this process that have ended and were waited for.
    EndedChildren,
}

impl Clock {
    /// The CPU time so far. It first lets the processes finish what they do after a response, such as collecting garbage. The
    /// kernel also updates the time of a running thread only at its next tick.
    pub async fn read(&self) -> io::Result<Duration> {
        let Clock::Running(pids) = self else { return of_ended_children() };
        let began = Instant::now();
        for &pid in pids {
            while has_busy_thread(pid)? && began.elapsed() < BUSY_TIMEOUT {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        pids.iter().map(|&pid| of_process(pid)).sum()
    }
}

/// Whether a thread can run or waits for the disk.
fn has_busy_thread(pid: u32) -> io::Result<bool> {
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // It may have ended meanwhile.
        let Ok(stat) = std::fs::read_to_string(thread?.path().join("stat")) else { continue };
        if stat.rsplit_once(')').is_some_and(|(_, fields)| fields.trim_start().starts_with(['R', 'D'])) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn of_process(pid: u32) -> io::Result<Duration> {
    let mut clock = 0;
    // SAFETY: the call writes only to `clock`.
    let error = unsafe { libc::clock_getcpuclockid(pid.cast_signed(), &raw mut clock) };
    if error != 0 {
        return Err(io::Error::from_raw_os_error(error));
    }
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes only to `time`.
    if unsafe { libc::clock_gettime(clock, &raw mut time) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

fn of_ended_children() -> io::Result<Duration> {
    // SAFETY: the structure has only integers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes only to `usage`.
    if unsafe { libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut usage) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let duration = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000);
    Ok(duration(usage.ru_utime) + duration(usage.ru_stime))
}
