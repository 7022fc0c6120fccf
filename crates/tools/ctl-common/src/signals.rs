//! Handles SIGINT and SIGTERM, and formats errors of child processes like Go.

use std::process::ExitStatus;
use std::time::Duration;

use cli::exit::Exit;
use tokio::signal::unix::{Signal, SignalKind};

/// The timeout of a clean-up.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives SIGINT and SIGTERM, which then no longer terminate the program. Signals between two waits are not lost.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the signal handlers.
    pub fn listen() -> Result<Signals, Exit> {
        Ok(Signals { interrupt: listen(SignalKind::interrupt())?, terminate: listen(SignalKind::terminate())? })
    }

    /// Waits for the next signal. Returns immediately if one has arrived since the last call.
    pub async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Runs `work` until a signal arrives, and then fails with etcd's error message.
    pub async fn run_until_signal<T, E: Into<Exit>>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Exit> {
        tokio::select! {
            biased;
            () = self.wait() => Err(Exit::error("context canceled")),
            done = work => done.map_err(Into::into),
        }
    }
}

/// Runs `work`, which releases locks and leases of the command. Gives up after a timeout or at the next signal; the
/// rest is released when the lease expires.
pub async fn clean_up<T>(work: impl Future<Output = T>) -> Result<(), Exit> {
    // A new listener, because the earlier signals have been handled.
    let mut signals = Signals::listen()?;
    tokio::select! {
        () = signals.wait() => {}
        _given_up = tokio::time::timeout(CLEAN_UP_TIMEOUT, work) => {}
    }
    Ok(())
}

/// For a command that handles [`Signals`] on a thread that a full pipe can block. It gets a second to end by itself.
pub fn exit_soon_after_signal() -> Result<(), Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut signals = {
        let _entered = runtime.enter();
        Signals::listen()?
    };
    std::thread::spawn(move || {
        runtime.block_on(signals.wait());
        std::thread::sleep(Duration::from_secs(1));
        std::process::exit(1)
    });
    Ok(())
}

/// Leaves Ctrl-C and Ctrl-\ to the child processes, for the rest of the program.
pub fn ignore_keyboard() -> Result<(), Exit> {
    [SignalKind::interrupt(), SignalKind::quit()].into_iter().try_for_each(|kind| listen(kind).map(drop))
}

/// Waits for SIGINT. SIGTERM still terminates the program.
pub async fn wait_for_interrupt() -> Result<(), Exit> {
    listen(SignalKind::interrupt())?.recv().await;
    Ok(())
}

/// Receives one signal, which then no longer terminates the program.
pub fn listen(kind: SignalKind) -> Result<Signal, Exit> {
    let listener = tokio::signal::unix::signal(kind);
    let listener = listener.map_err(|error| Exit::error(format!("cannot wait for signals: {error}")))?;
    os::signal::mark_handled(os::signal::Signal(kind.as_raw_value()));
    Ok(listener)
}

/// Go's error message for a program that could not be started.
pub fn start_error(program: &str, error: &std::io::Error) -> String {
    let reason = match error.kind() {
        std::io::ErrorKind::NotFound if !program.contains('/') => {
            return format!("exec: {}: executable file not found in $PATH", gotext::quote(program));
        }
        std::io::ErrorKind::NotFound => "no such file or directory".to_owned(),
        std::io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        _ => error.to_string(),
    };
    format!("fork/exec {program}: {reason}")
}

/// Go's error message for a program that failed: `exit status 7`, `signal: killed`. `None` for success.
pub fn exit_error(status: ExitStatus) -> Option<String> {
    use std::os::unix::process::ExitStatusExt;
    if status.success() {
        return None;
    }
    Some(match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit status {code}"),
        (None, Some(signal)) => format!("signal: {}", signal_name(signal)),
        (None, None) => "ended".to_owned(),
    })
}

fn signal_name(signal: i32) -> String {
    match signal {
        1 => "hangup".into(),
        2 => "interrupt".into(),
        3 => "quit".into(),
        6 => "aborted".into(),
        9 => "killed".into(),
        11 => "segmentation fault".into(),
        13 => "broken pipe".into(),
        14 => "alarm clock".into(),
        15 => "terminated".into(),
        other => format!("signal {other}"),
    }
}
