//! `lock`

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation};
use client::concurrency::{Mutex, Session};
use client::methods;
use ctl_common::print::Output;
use ctl_common::signals::{Signals, clean_up, exit_error, start_error};
use proto::etcdserverpb::RangeRequest;
use tokio::process::Command as Process;

use crate::context::{self, Context};

/// The exit code if a signal terminated the command. Go reports -1 in this case.
const EXIT_OF_SIGNALED: u8 = 255;

cli::flags! {
    FLAGS:
    TTL: i64 = "ttl", "10", "time to live of the session, in seconds";
}

pub const COMMAND: Command = Command {
    name: "lock",
    args_usage: "<lockname> [exec-command arg1 arg2 ...]",
    short: "Acquires a lock, and holds it until interrupted or while a command runs",
    example: concat!(
        "  @NAME@ lock backup                             # until interrupted\n",
        "  @NAME@ lock backup -- ./backup.sh --all",
    ),
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.is_empty() {
        return Err(Exit::bad_args("lock takes a lock name argument and an optional command to execute"));
    }
    let name = invocation.name(0)?;
    context::run_with_login(invocation, async |ctx| {
        let session = Session::open(&ctx.client, invocation.flags.get(TTL)).await?;
        let mut signals = Signals::listen()?;
        let mut mutex = Mutex::new(&session, &name);
        let outcome = hold(ctx, &session, &mut mutex, &invocation.args[1..], &mut signals).await;
        clean_up(mutex.unlock()).await?;
        clean_up(session.close()).await?;
        outcome
    })
}

async fn hold(
    ctx: &Context,
    session: &Session,
    mutex: &mut Mutex<'_>,
    command: &[Vec<u8>],
    signals: &mut Signals,
) -> Result<(), Exit> {
    signals.run_until_signal(mutex.lock()).await?;
    if !command.is_empty() {
        let mut running = std::pin::pin!(execute(mutex, command));
        tokio::select! {
            biased;
            () = session.lost() => {}
            outcome = &mut running => return outcome,
        }
        // As with etcd, the command is not interrupted: it may be in the middle of something.
        cli::errln!("Warning: the lock was lost, because its session has expired; the command is still running");
        return running.await.and(Err(Exit::error("the lock was lost while the command ran")));
    }
    let request = RangeRequest { key: mutex.key().clone(), ..RangeRequest::default() };
    let response = signals.run_until_signal(ctx.client.call(&methods::RANGE, request)).await?;
    if response.kvs.is_empty() {
        return Err(Exit::error("lock lost on init"));
    }
    ctx.printer.print(&Output::Get(&response))?;
    tokio::select! {
        () = signals.wait() => Ok(()),
        () = session.lost() => Err(Exit::error("session expired")),
    }
}

/// Runs the command. The lock is held until the command ends, even after a signal, which the command handles itself.
/// Processes that it started may outlive the lock.
async fn execute(mutex: &Mutex<'_>, command: &[Vec<u8>]) -> Result<(), Exit> {
    use std::os::unix::ffi::{OsStrExt, OsStringExt};
    let program = std::ffi::OsStr::from_bytes(&command[0]);
    let revision = mutex.header().map_or(0, |header| header.revision);
    let mut process = Process::new(program)
        .args(command[1..].iter().map(|arg| std::ffi::OsString::from_vec(arg.clone())))
        .env("ETCD_LOCK_KEY", std::ffi::OsStr::from_bytes(mutex.key()))
        .env("ETCD_LOCK_REV", revision.to_string())
        .stdin(std::process::Stdio::null())
        .spawn()
        .map_err(|error| Exit::new(ERROR, start_error(&program.to_string_lossy(), &error)))?;
    let status = process.wait().await.map_err(Exit::error)?;
    match exit_error(status) {
        None => Ok(()),
        Some(text) => {
            let code = status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(EXIT_OF_SIGNALED);
            Err(Exit::new(code, text))
        }
    }
}
