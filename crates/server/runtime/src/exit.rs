//! Exit codes, and the signals that end the process.

use std::io;

use tokio::signal::unix::{self, SignalKind};

/// A signal that requests a graceful stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    Interrupt,
    Terminate,
}

impl Signal {
    /// Its name in the log line of the shutdown.
    pub fn name(self) -> &'static str {
        match self {
            Signal::Interrupt => "interrupt",
            Signal::Terminate => "terminated",
        }
    }

    fn number(self) -> libc::c_int {
        match self {
            Signal::Interrupt => libc::SIGINT,
            Signal::Terminate => libc::SIGTERM,
        }
    }
}

/// Receives SIGTERM and SIGINT, which then no longer end the process. A signal between two calls of
/// [`Signals::caught`] is not lost.
pub struct Signals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
}

impl Signals {
    /// Starts to receive them. Must be called within a runtime.
    pub fn listen() -> io::Result<Signals> {
        let listen = |kind: SignalKind| {
            let heard = unix::signal(kind)?;
            cli::signals::mark_handled(kind.as_raw_value());
            io::Result::Ok(heard)
        };
        Ok(Signals { terminate: listen(SignalKind::terminate())?, interrupt: listen(SignalKind::interrupt())? })
    }

    /// The next signal; it may have arrived before the call.
    pub async fn caught(&mut self) -> Signal {
        tokio::select! {
            _ = self.terminate.recv() => Signal::Terminate,
            _ = self.interrupt.recv() => Signal::Interrupt,
        }
    }
}

/// Exit code for a wrong command line, and for failures at which etcd panics.
pub const MISUSE: i32 = 2;
/// Exit code for all other failures.
pub const FAILURE: i32 = 1;

/// Ignores SIGUSR1, as etcd does. Must be called before threads start.
#[expect(unsafe_code, reason = "signal dispositions have no safe interface in the standard library")]
pub fn ignore_user_signal() {
    // SAFETY: ignoring a signal runs no code of ours.
    unsafe { libc::signal(libc::SIGUSR1, libc::SIG_IGN) };
}

/// Lets the next SIGINT end the process at once.
pub fn end_at_next_interrupt() {
    cli::signals::terminate_on_next(libc::SIGINT);
}

/// Ends the process by the signal that stopped it, so that its parent sees the cause. Process 1 does not end by signals
/// and exits with code 0 instead.
#[expect(unsafe_code, reason = "signal dispositions have no safe interface in the standard library")]
pub fn end_by(signal: Signal) -> ! {
    if std::process::id() != 1 {
        telemetry::logging::flush();
        // SAFETY: the default disposition replaces the runtime's handler; nothing runs here after the signal.
        unsafe {
            libc::signal(signal.number(), libc::SIG_DFL);
            libc::raise(signal.number());
        }
    }
    std::process::exit(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_signal_between_two_waits_is_not_lost() {
        let mut signals = Signals::listen().expect("signals can be heard");
        tokio::select! {
            biased;
            signal = signals.caught() => panic!("{signal:?} was not sent"),
            () = std::future::ready(()) => {}
        }
        let sent = std::process::Command::new("kill").args(["-TERM", &std::process::id().to_string()]).status();
        assert!(sent.expect("kill runs").success());
        assert_eq!(signals.caught().await, Signal::Terminate);
    }
}
