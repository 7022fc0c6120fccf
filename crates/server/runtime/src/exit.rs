//! Exit codes, and the signals that end the process.

use std::io;
use std::sync::LazyLock;

use nonpoison::{Mutex, MutexGuard};
use tokio::signal::unix::{self, SignalKind};
use tokio::sync::watch;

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

    fn number(self) -> os::signal::Signal {
        match self {
            Signal::Interrupt => os::signal::Signal::INT,
            Signal::Terminate => os::signal::Signal::TERM,
        }
    }
}

/// Receives SIGTERM and SIGINT. While no value of this type exists, these signals end the process immediately, unless
/// it is already stopping. So no signal is lost between two phases of a process.
pub struct Signals {
    received: watch::Receiver<Option<Signal>>,
}

#[derive(Default)]
struct Dispatch {
    has_thread: bool,
    received: watch::Sender<Option<Signal>>,
    listeners: usize,
    /// A listener has taken a signal, so the process is on its way to its end.
    is_stopping: bool,
    last_task: Option<Box<dyn Fn() + Send>>,
}

fn dispatch() -> MutexGuard<'static, Dispatch> {
    static DISPATCH: LazyLock<Mutex<Dispatch>> = LazyLock::new(Mutex::default);
    DISPATCH.lock()
}

impl Signals {
    pub fn listen() -> io::Result<Signals> {
        let mut dispatch = dispatch();
        if !dispatch.has_thread {
            start_thread()?;
            dispatch.has_thread = true;
        }
        dispatch.listeners += 1;
        Ok(Signals { received: dispatch.received.subscribe() })
    }

    /// The next signal; it may have arrived before the call.
    pub async fn caught(&mut self) -> Signal {
        loop {
            if let Some(signal) = self.take() {
                return signal;
            }
            // A clone, so that `take` still sees the change. The sender is static.
            drop(self.received.clone().changed().await);
        }
    }

    /// A signal that has arrived, without waiting for one.
    pub fn take(&mut self) -> Option<Signal> {
        let signal = self.unseen()?;
        dispatch().is_stopping = true;
        Some(signal)
    }

    fn unseen(&mut self) -> Option<Signal> {
        let received = self.received.borrow_and_update();
        received.filter(|_| received.has_changed())
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        let mut dispatch = dispatch();
        dispatch.listeners -= 1;
        if let Some(signal) = self.unseen() {
            dispatch.exit_if_unhandled(signal);
        }
    }
}

impl Dispatch {
    fn exit_if_unhandled(&self, signal: Signal) {
        if self.listeners == 0 && !self.is_stopping {
            self.last_task.iter().for_each(|task| task());
            exit_by_signal(signal);
        }
    }
}

/// Sets what is done before a signal ends the process between two [`Signals`].
pub fn before_unhandled_signal(task: impl Fn() + Send + 'static) {
    dispatch().last_task = Some(Box::new(task));
}

/// A handler can't be removed once it is installed, so this thread lasts as long as the process.
fn start_thread() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let listen = |kind: SignalKind| {
        let _entered = runtime.enter();
        unix::signal(kind).inspect(|_| os::signal::mark_handled(os::signal::Signal(kind.as_raw_value())))
    };
    let (mut terminate, mut interrupt) = (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?);
    let forward = async move {
        loop {
            let signal = tokio::select! {
                _ = terminate.recv() => Signal::Terminate,
                _ = interrupt.recv() => Signal::Interrupt,
            };
            let dispatch = dispatch();
            dispatch.exit_if_unhandled(signal);
            dispatch.received.send_replace(Some(signal));
        }
    };
    crate::spawn("signals", move || runtime.block_on(forward)).map(drop)
}

/// Exit code for a wrong command line, and for failures at which etcd panics.
pub const MISUSE: i32 = 2;
/// Exit code for all other failures.
pub const FAILURE: i32 = 1;

/// Ignores SIGUSR1, as etcd does. Must be called before threads start.
pub fn ignore_user_signal() {
    os::signal::ignore(os::signal::Signal::USR1);
}

/// Lets the next SIGINT end the process at once.
pub fn exit_at_next_interrupt() {
    os::signal::terminate_on_next(Signal::Interrupt.number());
}

/// Ends the process by the signal that stopped it, so that its parent sees the cause. Process 1 does not end by signals
/// and exits with code 0 instead.
pub fn exit_by_signal(signal: Signal) -> ! {
    if std::process::id() != 1 {
        telemetry::logging::flush();
        os::signal::raise_unhandled(signal.number());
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
