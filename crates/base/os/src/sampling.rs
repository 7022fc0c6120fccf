//! The signal `SIGPROF`, by which a profiler interrupts threads.

#![expect(unsafe_code, reason = "handlers of signals and the process's timers have no safe interface")]

use std::ffi::{c_int, c_void};
use std::io;
use std::ptr;
use std::sync::OnceLock;
use std::time::Duration;

static ON_SAMPLE: OnceLock<fn(usize)> = OnceLock::new();

/// From now on, an interrupted thread calls `on_sample` with the address of its next instruction. The function of the first call
/// stays until the process ends, because a late signal without a handler would end it.
///
/// # Safety
///
/// `on_sample` runs in a signal handler, so it must not allocate or take a lock that the interrupted code may hold.
pub unsafe fn install(on_sample: fn(usize)) -> io::Result<()> {
    ON_SAMPLE.get_or_init(|| on_sample);
    // SAFETY: a zeroed `sigaction` is valid, and the caller vouches for what `on_signal` calls.
    let result = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_signal as extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void) as usize;
        action.sa_flags = libc::SA_RESTART | libc::SA_SIGINFO;
        libc::sigaction(libc::SIGPROF, &raw const action, ptr::null_mut())
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Interrupts a running thread whenever the process has used `period` of CPU time, which is less than a second. Zero stops the
/// timer. Call [`install`] first.
pub fn set_timer(period: Duration) -> io::Result<()> {
    let time = libc::timeval { tv_sec: 0, tv_usec: period.as_micros() as libc::suseconds_t };
    let timer = libc::itimerval { it_interval: time, it_value: time };
    // SAFETY: the kernel only reads the value.
    let result = unsafe { libc::setitimer(libc::ITIMER_PROF, &raw const timer, ptr::null_mut()) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Interrupts a thread of this process. Returns false if the thread does not exist. Call [`install`] first.
pub fn interrupt(thread: i32) -> bool {
    // SAFETY: the system call takes three integers.
    unsafe { libc::syscall(libc::SYS_tgkill, std::process::id(), thread, libc::SIGPROF) == 0 }
}

extern "C" fn on_signal(_: c_int, _: *mut libc::siginfo_t, context: *mut c_void) {
    let Some(on_sample) = ON_SAMPLE.get() else { return };
    // SAFETY: the kernel passes a valid context to handlers installed with `SA_SIGINFO`. `errno` belongs to this thread
    // and is restored for the interrupted code.
    unsafe {
        let errno = libc::__errno_location();
        let before = *errno;
        on_sample(interrupted_address(context.cast()));
        *errno = before;
    }
}

/// The address of the next instruction of the interrupted code.
///
/// # Safety
///
/// `context` must be the pointer that the kernel passed to the signal handler.
unsafe fn interrupted_address(context: *const libc::ucontext_t) -> usize {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: guaranteed by the caller.
    return unsafe { (*context).uc_mcontext.gregs[libc::REG_RIP as usize] as usize };
    #[cfg(target_arch = "aarch64")]
    // SAFETY: guaranteed by the caller.
    return unsafe { (*context).uc_mcontext.pc as usize };
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    return {
        _ = context;
        0
    };
}
