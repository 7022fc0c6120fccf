//! `service run`

use std::ffi::OsStr;
use std::io::IsTerminal;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::concurrency::Session;
use client::methods;
use ctl_common::signals::{clean_up, listen, start_error};
use os::signal::Signal;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use registry::Instance;
use tokio::process::Child;
use tokio::signal::unix::SignalKind;

use super::register::{RUN_FLAGS, TTL, described, register};
use crate::context::{self, Context};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub const COMMAND: Command = Command {
    name: "run",
    args_usage: "[options] <service> <host:port> -- <command> [args]",
    short: "Runs a command, and keeps it registered for as long as it runs",
    long: "Runs a command, and keeps it registered for as long as it runs. The exit code is that of the command.\n\n\
           The command starts after the instance is registered. If the registration is lost later, the command keeps\n\
           running, and etcdctl registers it again as soon as possible.\n\n\
           SIGTERM and SIGINT remove the instance, and are forwarded to the command. SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2\n\
           are only forwarded.",
    example: "  @NAME@ service run web 10.0.0.5:8080 --check http:/ -- python3 -m http.server 8080",
    flags: RUN_FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let ([_, _, program, args @ ..], Some(2)) = (&invocation.args[..], invocation.before_dash) else {
        return Err(Exit::bad_args("service run needs the service, HOST:PORT, and after -- a command"));
    };
    let (instance, ttl) = (described(invocation, "")?, ttl_secs(invocation.flags.get(TTL))?);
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
        // Only now, so that the command inherits what `nohup` has ignored.
        let mut passing_on = pin!(forward_signals(&child)?);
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
            () = keep(ctx, instance.clone(), ttl, &mut session) => None,
            () = &mut passing_on => None,
        };
        // Deregister the instance first, so that clients stop coming before the command ends.
        clean_up(session.close()).await?;
        loop {
            send(child.id(), signal)?;
            tokio::select! {
                // The ID of a command that has ended may belong to another process.
                biased;
                status = child.wait() => return exit_like(status?),
                next = next_signal() => signal = next,
                () = &mut passing_on => {}
            }
        }
    })
}

/// Seconds, as other commands take them, or a duration.
fn ttl_secs(text: &str) -> Result<i64, Exit> {
    let secs = text.parse().ok().or_else(|| gotext::parse_duration(text).ok().map(|nanos| nanos / 1_000_000_000));
    secs.filter(|secs| *secs >= 1).ok_or_else(|| Exit::bad_args("--ttl must be a time of at least 1s"))
}

async fn open(ctx: &Context, instance: &Instance, ttl: i64) -> Result<Session, Exit> {
    let opening = tokio::time::timeout_at(ctx.deadline(), Session::open(&ctx.client, ttl));
    let late = |_| Exit::error("the cluster has not answered within --command-timeout; the command was not started");
    let session = opening.await.map_err(late)??;
    // A registration can't begin a maintenance but keeps one, so the instance is not healthy for a moment.
    if instance.record.maintenance.is_some() {
        let put = Instance { lease: session.lease(), ..instance.clone() }.put();
        ctx.timed_client().call(&methods::TXN, put.into_txn()).await?;
    }
    register(ctx, instance, session.lease()).await?;
    Ok(session)
}

/// Registers the instance again whenever its key has gone: with its lease, or with that of a second run that had
/// replaced it. Never returns. The client logs the failures.
async fn keep(ctx: &Context, mut instance: Instance, ttl: i64, session: &mut Session) {
    // A watch misses a key that has gone with a restore from a snapshot, so the key is also read once in each TTL.
    let period = std::time::Duration::from_secs(ttl.unsigned_abs());
    loop {
        let gone = async {
            while !matches!(tokio::time::timeout(period, follow(ctx, &mut instance)).await, Ok(Ok(()))) {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        tokio::select! {
            () = gone => {}
            () = renew_after_outage(ctx, session) => {}
        }
        cli::errln!("The instance {} is no longer registered; registering it again.", instance.id);
        *session = loop {
            match open(ctx, &instance, ttl).await {
                Ok(session) => break session,
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        };
    }
}

/// A session abandons its lease if no member answers for its TTL. But a new leader extends all leases, so this keeps
/// trying to renew it. Never returns.
async fn renew_after_outage(ctx: &Context, session: &Session) {
    session.lost().await;
    loop {
        let mut keep_alive = ctx.client.keep_alive(session.lease());
        while let Ok(Some(_)) = keep_alive.next().await {}
        tokio::time::sleep(RETRY_PAUSE / 4).await;
    }
}

/// Notes the maintenance of the instance until its key has gone.
async fn follow(ctx: &Context, instance: &mut Instance) -> Result<(), Exit> {
    let key = instance.id.key();
    let mut note = |pair: &KeyValue| {
        if let Ok(stored) = Instance::read(&instance.id, &pair.value, 0, 0) {
            instance.record.maintenance = stored.record.maintenance;
        }
    };
    let range = RangeRequest { key: key.clone().into(), ..Default::default() };
    let found = ctx.timed_client().call(&methods::RANGE, range).await?;
    let Some(pair) = found.kvs.first() else { return Ok(()) };
    note(pair);
    let start_revision = found.header.map_or(0, |header| header.revision) + 1;
    let mut watch = ctx.client.watch(WatchCreateRequest { key: key.into(), start_revision, ..Default::default() });
    while let Some(response) = watch.next().await {
        for event in response?.events {
            if event.event_type() == EventType::Delete {
                return Ok(());
            }
            event.kv.iter().for_each(&mut note);
        }
    }
    Err(Exit::error("the watch has ended"))
}

/// The future passes on the signals that tell a server to reload or the like, and never ends.
fn forward_signals(child: &Child) -> Result<impl Future<Output = ()> + use<>, Exit> {
    let (mut hangup, mut quit) = (listen(SignalKind::hangup())?, listen(SignalKind::quit())?);
    let (mut first, mut second) = (listen(SignalKind::user_defined1())?, listen(SignalKind::user_defined2())?);
    let pid = child.id();
    Ok(async move {
        loop {
            let signal = tokio::select! {
                _ = hangup.recv() => Signal::HUP,
                _ = quit.recv() => Signal::QUIT,
                _ = first.recv() => Signal::USR1,
                _ = second.recv() => Signal::USR2,
            };
            // A command that may not be signalled is still to be kept registered.
            drop(send(pid, Some(signal)));
        }
    })
}

fn send(pid: Option<u32>, signal: Option<Signal>) -> Result<(), Exit> {
    pid.zip(signal).map_or(Ok(()), |(pid, signal)| os::signal::send(pid, signal).map_err(Exit::error))
}

/// As a shell reports it.
fn exit_like(status: std::process::ExitStatus) -> Result<(), Exit> {
    match status.code().or(status.signal().map(|signal| 128 + signal)) {
        Some(0) => Ok(()),
        code => Err(Exit::silent(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))),
    }
}
