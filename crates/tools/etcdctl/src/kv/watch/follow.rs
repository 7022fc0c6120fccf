//! Runs a watch: prints its responses, and runs the command for each event.

use cli::exit::{Exit, INTERRUPTED};
use cli::print;
use client::{Client, end_reason};
use ctl_common::print::{Output, Printer};
use ctl_common::signals::{exit_error, start_error};
use gotext::{quote, quote_bytes};
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;
use tokio::process::Command;
use tokio::sync::mpsc;

use super::args::WatchSpec;

/// Returns only with an error. `progress` receives requests for progress notifications.
pub async fn follow(
    client: &Client,
    printer: Printer,
    plan: WatchSpec,
    mut progress: Option<mpsc::Receiver<()>>,
) -> Result<(), Exit> {
    let mut watch = client.watch(plan.create);
    loop {
        let response = tokio::select! {
            response = watch.next() => response,
            () = progress_requested(&mut progress) => {
                watch.request_progress().await;
                continue;
            }
        };
        match response {
            None => return Err(canceled()),
            Some(Err(error)) => {
                cli::errln!("watch was canceled ({error})");
                return Err(canceled());
            }
            Some(Ok(response)) => {
                show(printer, &response)?;
                if response.canceled {
                    return Err(canceled());
                }
                execute(&plan.command, &response).await?;
            }
        }
    }
}

/// Waits for a request for progress. Never returns if there can be none.
async fn progress_requested(progress: &mut Option<mpsc::Receiver<()>>) {
    if let Some(requests) = progress
        && requests.recv().await.is_some()
    {
        return;
    }
    std::future::pending().await
}

fn canceled() -> Exit {
    Exit::new(INTERRUPTED, "watch is canceled by the server")
}

fn show(printer: Printer, response: &WatchResponse) -> Result<(), Exit> {
    if response.canceled {
        cli::errln!("watch was canceled ({})", end_reason(response));
    } else if response.events.is_empty() {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        print(&format!("progress notify: {revision}\n"))?;
    }
    printer.print(&Output::Watch(response))
}

async fn execute(command: &[Vec<u8>], response: &WatchResponse) -> Result<(), Exit> {
    let Some((program, args)) = command.split_first() else { return Ok(()) };
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    for event in &response.events {
        if let Some(reason) = run(program, args, revision, event).await {
            let words: Vec<String> = command.iter().map(|word| quote_bytes(word)).collect();
            cli::errln!("command [{}] error ({reason})", words.join(" "));
            return Err(Exit::silent(1));
        }
    }
    Ok(())
}

/// Runs the command for an event. Returns the reason if it failed.
async fn run(program: &[u8], args: &[Vec<u8>], revision: i64, event: &Event) -> Option<String> {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    let program = OsStr::from_bytes(program);
    let kind = if event.event_type == 0 { "PUT" } else { "DELETE" };
    let (key, value) = event.kv.as_ref().map(|kv| (kv.key.clone(), kv.value.clone())).unwrap_or_default();
    let ended = Command::new(program)
        .args(args.iter().map(|arg| OsStr::from_bytes(arg)))
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quote(kind))
        .env("ETCD_WATCH_KEY", quote_bytes(&key))
        .env("ETCD_WATCH_VALUE", quote_bytes(&value))
        .stdin(std::process::Stdio::null())
        .status()
        .await;
    match ended {
        Ok(status) => exit_error(status),
        Err(error) => Some(start_error(&program.to_string_lossy(), &error)),
    }
}
