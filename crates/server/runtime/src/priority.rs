//! The scheduling priority of threads. If the system forbids a change, a thread keeps its priority.

use std::time::Duration;

/// Makes the calling thread give way to the other threads of the process: beside a busy one it gets about a quarter of
/// a processor, and one that wakes up interrupts it.
pub fn lower() {
    give_way(Duration::from_millis(4));
}

/// Like [`lower`], for work that no call waits for, or that takes long anyway. It is interrupted by lowered threads too.
pub fn background() {
    give_way(Duration::from_millis(100));
}

/// `slice` is longer than the default. Since Linux 6.12, a thread that wakes up interrupts one with a longer time slice
/// at once, whatever their niceness. Older kernels ignore the value.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "no library wraps sched_setattr")]
fn give_way(slice: Duration) {
    const NICENESS: i32 = 5;
    const NICENESS_MAX: i32 = 19;

    let Ok(niceness) = rustix::process::getpriority_process(None) else { return };
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_OTHER as u32,
        sched_flags: 0,
        sched_nice: NICENESS_MAX.min(niceness + NICENESS),
        sched_priority: 0,
        sched_runtime: slice.as_nanos() as u64,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the kernel only reads the structure, which states its own size. Thread 0 is the calling one.
    let _forbidden = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
}

/// Other systems have no priority for single threads.
#[cfg(not(target_os = "linux"))]
fn give_way(_slice: Duration) {}
