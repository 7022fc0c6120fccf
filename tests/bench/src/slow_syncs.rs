//! Runs a program whose syncs take about 2 ms. A seccomp filter hands each `fdatasync` to a second process, which lets it
//! go on after a pause. A preloaded library would miss Go programs, and a tracer would slow other system calls too.

#![expect(unsafe_code, reason = "the notifications of seccomp have no safe interface")]

use crate::BoxError;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

/// The subcommands of `bench` for [`exec`] and [`supervise`].
pub const EXEC: &str = "slow-syncs";
pub const SUPERVISE: &str = "delay-syncs";

const PAUSE: Duration = Duration::from_micros(1700);
/// More than a member has syncs at a time.
const THREADS: usize = 3;

/// Replaces this process with the program.
pub fn exec<'a>(mut words: impl Iterator<Item = &'a String>) -> Result<(), BoxError> {
    let listener = install_filter().map_err(|error| format!("seccomp: {error}"))?;
    Command::new(std::env::current_exe()?).arg(SUPERVISE).stdin(listener).spawn()?;
    Err(Command::new(words.next().ok_or("no program")?).args(words).exec().into())
}

/// Delays the calls that the listener on standard input reports, until the parent process ends.
pub fn supervise() -> Result<(), BoxError> {
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?;
    for _ in 1..THREADS {
        std::thread::spawn(delay_calls);
    }
    Err(delay_calls().into())
}

fn install_filter() -> io::Result<OwnedFd> {
    let instruction = |code: u32, k: u32, jf: u8| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut filter = [
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, libc::SYS_fdatasync as u32, 1),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0),
        instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    rustix::thread::set_no_new_privs(true)?;
    // With the second flag, the signals of Go's runtime don't restart a pause.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    // SAFETY: the program is valid during the call, and nothing else owns the descriptor that it returns.
    unsafe {
        match libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program) {
            ..0 => Err(io::Error::last_os_error()),
            descriptor => Ok(OwnedFd::from_raw_fd(descriptor as i32)),
        }
    }
}

fn delay_calls() -> io::Error {
    loop {
        match delay_next_call() {
            // Its caller was interrupted.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return error,
            Ok(()) => {}
        }
    }
}

fn delay_next_call() -> io::Result<()> {
    let checked = |result: i32| if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) };
    // SAFETY: it consists of integers.
    let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    // SAFETY: the request writes one value of this type.
    checked(unsafe { libc::ioctl(libc::STDIN_FILENO, libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) })?;
    std::thread::sleep(PAUSE);
    let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
    let mut answer = libc::seccomp_notif_resp { id: call.id, val: 0, error: 0, flags };
    // SAFETY: the request reads one value of this type.
    checked(unsafe { libc::ioctl(libc::STDIN_FILENO, libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) })
}
