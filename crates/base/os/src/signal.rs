//! Sends and ignores signals, and lets them terminate the program even if it is process 1 of a container.
//!
//! The kernel discards signals to process 1 that have no handler. Go installs handlers in every program, so SIGTERM,
//! SIGINT, SIGHUP and SIGQUIT terminate etcd and its tools with exit code 2 there. This module does the same.

#![expect(unsafe_code, reason = "signal dispositions have no safe interface in the standard library")]

use std::io;
use std::sync::atomic::{AtomicU32, Ordering};

use libc::c_int;

/// The exit code of Go programs that a signal terminates as process 1.
const EXIT_CODE: c_int = 2;
const TERMINATING: [c_int; 4] = [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];

/// One bit per signal, set if the program handles the signal itself.
static HANDLED: AtomicU32 = AtomicU32::new(0);

/// The number of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal(pub c_int);

impl Signal {
    pub const HUP: Signal = Signal(libc::SIGHUP);
    pub const INT: Signal = Signal(libc::SIGINT);
    pub const QUIT: Signal = Signal(libc::SIGQUIT);
    pub const TERM: Signal = Signal(libc::SIGTERM);
    pub const USR1: Signal = Signal(libc::SIGUSR1);
    pub const USR2: Signal = Signal(libc::SIGUSR2);
}

/// Sends a signal to one process.
pub fn send(pid: u32, Signal(signal): Signal) -> io::Result<()> {
    // Zero and negative numbers would mean groups of processes.
    let pid = libc::pid_t::try_from(pid).ok().filter(|pid| *pid > 0).ok_or(io::ErrorKind::InvalidInput)?;
    // SAFETY: the call takes two integers.
    if unsafe { libc::kill(pid, signal) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

pub fn ignore(Signal(signal): Signal) {
    // SAFETY: ignoring a signal runs no code of ours.
    unsafe { libc::signal(signal, libc::SIG_IGN) };
}

/// Lets the signal take its default effect on this process now, although a handler was installed.
pub fn raise_unhandled(Signal(signal): Signal) {
    // SAFETY: the default disposition runs no code of this program.
    unsafe {
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

/// Installs the handlers if this is process 1. Call it first in `main`.
pub fn terminate_as_pid_1() {
    if std::process::id() == 1 {
        TERMINATING.into_iter().filter(|signal| !is_ignored(*signal)).for_each(install_handler);
    }
}

/// Declares that the program handles this signal itself from now on. Call it after the listener is installed; the
/// listener calls the handler of this module too, so no signal in between is lost.
pub fn mark_handled(Signal(signal): Signal) {
    HANDLED.fetch_or(1 << signal, Ordering::SeqCst);
}

/// Lets the next signal of this kind terminate the process at once.
pub fn terminate_on_next(Signal(signal): Signal) {
    if std::process::id() == 1 {
        HANDLED.fetch_and(!(1 << signal), Ordering::SeqCst);
        install_handler(signal);
    } else {
        // SAFETY: the default disposition runs no code of this program.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
}

/// Whether the parent process had the signal ignored, as `nohup` does.
fn is_ignored(signal: c_int) -> bool {
    // SAFETY: zeros are a valid `sigaction`. The call writes the current one there and changes nothing.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &mut current) == 0 && current.sa_sigaction == libc::SIG_IGN
    }
}

fn install_handler(signal: c_int) {
    // SAFETY: the handler is async-signal-safe: it only reads an atomic and calls `_exit`.
    unsafe { libc::signal(signal, terminate as extern "C" fn(c_int) as libc::sighandler_t) };
}

extern "C" fn terminate(signal: c_int) {
    if HANDLED.load(Ordering::SeqCst) & 1 << signal == 0 {
        // SAFETY: `_exit` is async-signal-safe.
        unsafe { libc::_exit(EXIT_CODE) };
    }
}
