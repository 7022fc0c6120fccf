//! `service run`

use std::ffi::OsStr;
use std::io::IsTerminal;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::concurrency::Session;
use registry::Instance;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;
use tokio::signal::unix::SignalKind;

use super::register::{RUN_FLAGS, TTL, described, register};
use crate::etcdctl::context::{self, Context};
use crate::signals::{clean_up, listen, start_error};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub const COMMAND: Command = Command {
    name: "run",
    args_usage: "[options] <service> <host:port> -- <command> [args]",
    short: "Runs a command, and keeps it registered for as long as it runs",
    long: "Runs a command, and keeps it registered for as long as it runs. The exit code is that of the command.\n\n\
           SIGTERM and SIGINT remove the instance and are passed on. If the cluster can't be reached, the command goes\n\
           on, and is registered again as soon as possible.",
    example: "  @NAME@ service run web 10.0.0.5:8080 --check http:/ -- python3 -m http.server 8080",
    flags: RUN_FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let ([_, _, program, args @ ..], Some(2)) = (&invocation.args[..], invocation.before_dash) else {
        return Err(Exit::bad_args("service run needs the service, HOST:PORT, and after -- a command"));
    };
    let (instance, ttl) = (described(invocation, "")?, invocation.flags.get(TTL));
    if ttl < 1 {
        return Err(Exit::bad_args("--ttl must be at least 1"));
    }
    context::run_with_login(invocation, async |ctx| {
        let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
        let mut session = open(ctx, &instance, ttl).await?;
        let mut command = tokio::process::Command::new(OsStr::from_bytes(program));
        let mut child = match command.args(args.iter().map(|arg| OsStr::from_bytes(arg))).spawn() {
            Ok(child) => child,
            Err(error) => {
                clean_up(session.close()).await?;
                return Err(Exit::error(start_error(&String::from_utf8_lossy(program), &error)));
            }
        };
        let mut next_signal = async || {
            tokio::select! {
                // A terminal has sent it to the command as well.
                _ = interrupt.recv() => (!std::io::stdin().is_terminal()).then_some(Signal::INT),
                _ = terminate.recv() => Some(Signal::TERM),
            }
        };
        let mut signal = tokio::select! {
            _ = child.wait() => None,
            signal = next_signal() => signal,
            () = keep(ctx, &instance, ttl, &mut session) => None,
        };
        // The instance goes first, so that clients stop coming before the command ends.
        clean_up(session.close()).await?;
        loop {
            send(&child, signal)?;
            tokio::select! {
                status = child.wait() => return exit_like(status?),
                next = next_signal() => signal = next,
            }
        }
    })
}

async fn open(ctx: &Context, instance: &Instance, ttl: i64) -> Result<Session, Exit> {
    let opening = tokio::time::timeout_at(ctx.deadline(), Session::open(&ctx.client, ttl));
    let session = opening.await.map_err(|_| Exit::error("context deadline exceeded"))??;
    register(ctx, instance, session.lease()).await?;
    Ok(session)
}

/// Registers the instance again whenever its lease has ended. Never returns.
async fn keep(ctx: &Context, instance: &Instance, ttl: i64, session: &mut Session) {
    loop {
        session.lost().await;
        cli::errln!("The lease of {} has ended; registering it again.", instance.id);
        *session = loop {
            match open(ctx, instance, ttl).await {
                Ok(session) => break session,
                // The client has logged the failure.
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        };
    }
}

fn send(child: &Child, signal: Option<Signal>) -> Result<(), Exit> {
    let pid = child.id().and_then(|id| Pid::from_raw(id as i32));
    pid.zip(signal).map_or(Ok(()), |(pid, signal)| kill_process(pid, signal).map_err(Exit::error))
}

/// As a shell reports it.
fn exit_like(status: std::process::ExitStatus) -> Result<(), Exit> {
    match status.code().or(status.signal().map(|signal| 128 + signal)) {
        Some(0) => Ok(()),
        code => Err(Exit::silent(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))),
    }
}
