//! `watch` and `exec-watch`: watch the events of a key with one request for each.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation, PositionalArgs, TypedFlag, print};
use ctl_common::signals::{start_error, wait_for_interrupt};
use http::Method;
use tokio::process::Command as Process;

use crate::client::cluster::{Cluster, RequestError};
use crate::client::node::KeyResponse;
use crate::client::request::Request;
use crate::commands::keys::{key, key_text};
use crate::exit::{SERVER_ERROR, fail, server_error, usage_error, with_cluster};
use crate::global_flags::OUTPUT;

const AFTER: TypedFlag<i64> =
    TypedFlag::new("after-index", "0", "start with the first event after this index (0 means the next event)");
const RECURSIVE: TypedFlag<bool> =
    TypedFlag::new("recursive", "false", "also watch everything below the key").short('r');

cli::flags! {
    WATCH_FLAGS:
    FOREVER: bool = "forever", "false", "continue after the first event until interrupted", short('f');
    AFTER;
    RECURSIVE;
}

pub const WATCH: Command = Command {
    name: "watch",
    args_usage: "<key>",
    short: "watch a key for changes",
    flags: WATCH_FLAGS,
    args: PositionalArgs::AtMost(1),
    run: Some(watch),
    ..Command::DEFAULT
};
pub const EXEC_WATCH: Command = Command {
    name: "exec-watch",
    args_usage: "<key> -- <command> [args...]",
    short: "run a command for each change of a key",
    long: "The environment of the command contains the event: ETCD_WATCH_ACTION, ETCD_WATCH_KEY, ETCD_WATCH_VALUE and \
           ETCD_WATCH_MODIFIED_INDEX.\nWithout '--', the key is the last argument: exec-watch <command> [args...] \
           <key>",
    flags: &[AFTER.flag, RECURSIVE.flag],
    run: Some(exec_watch),
    ..Command::DEFAULT
};

/// Requests the events of a key one after another.
struct EventPoller<'a> {
    key: &'a str,
    recursive: &'static [u8],
    /// The first index to watch; 0 means the next event.
    from: u64,
}

impl<'a> EventPoller<'a> {
    fn new(invocation: &Invocation, key: &'a str) -> EventPoller<'a> {
        let recursive: &[u8] = if invocation.flags.get(RECURSIVE) { b"true" } else { b"false" };
        let after = invocation.flags.get(AFTER).cast_unsigned();
        EventPoller { key, recursive, from: if after == 0 { 0 } else { after.wrapping_add(1) } }
    }

    async fn next(&mut self, cluster: &mut Cluster) -> Result<KeyResponse, RequestError> {
        let from = self.from.to_string();
        let parameters = [("recursive", self.recursive), ("wait", b"true"), ("waitIndex", from.as_bytes())];
        let request = Request { is_long_poll: true, ..Request::for_key(Method::GET, self.key, &parameters, &[]) };
        loop {
            let response = cluster.send(&request).await?;
            // The server ends requests that wait too long.
            if response.status.is_success() && response.body.is_empty() {
                continue;
            }
            let response = KeyResponse::parse(&response)?;
            self.from = response.node.modified.saturating_add(1);
            return Ok(response);
        }
    }
}

/// Calls `act` for each event until it returns true or the user presses Ctrl-C.
async fn each_event(
    cluster: &mut Cluster,
    mut watcher: EventPoller<'_>,
    mut act: impl FnMut(KeyResponse) -> Result<bool, Exit>,
) -> Result<(), Exit> {
    let events = async {
        loop {
            let response = watcher.next(cluster).await.map_err(|error| server_error(SERVER_ERROR, &error))?;
            if act(response)? {
                return Ok(());
            }
        }
    };
    tokio::select! {
        ended = events => ended,
        stopped = wait_for_interrupt() => stopped,
    }
}

fn watch(invocation: &Invocation) -> Result<(), Exit> {
    let watcher = EventPoller::new(invocation, key(invocation)?);
    let (format, forever, recursive) =
        (invocation.flags.get(OUTPUT), invocation.flags.get(FOREVER), invocation.flags.get(RECURSIVE));
    with_cluster(invocation, async |cluster| {
        each_event(cluster, watcher, |response| {
            if response.node.dir {
                return Ok(false);
            }
            if recursive {
                print(&format!("[{}] {}\n", response.action, response.node.key))?;
            }
            response.print(format)?;
            Ok(!forever)
        })
        .await
    })
}

/// Splits the arguments into key and command. The key comes first if `--` follows it, otherwise last.
fn key_and_command(invocation: &Invocation) -> Option<(&[u8], &[Vec<u8>])> {
    match invocation.before_dash {
        Some(1) => invocation.args.split_first(),
        Some(2..) => None,
        Some(0) | None => invocation.args.split_last(),
    }
    .filter(|(_, command)| !command.is_empty())
    .map(|(key, command)| (key.as_slice(), command))
}

fn exec_watch(invocation: &Invocation) -> Result<(), Exit> {
    let (key, command) = key_and_command(invocation).ok_or_else(|| usage_error("key and command to exec required"))?;
    let watcher = EventPoller::new(invocation, key_text(key)?);
    with_cluster(invocation, async |cluster| {
        each_event(cluster, watcher, |response| {
            if response.node.dir {
                cli::errln!("Ignored dir {} change", response.node.key);
                return Ok(false);
            }
            start(command, &response)?;
            Ok(false)
        })
        .await
    })
}

/// Starts the command without waiting for its end.
fn start(command: &[Vec<u8>], response: &KeyResponse) -> Result<(), Exit> {
    let program = OsStr::from_bytes(&command[0]);
    let started = Process::new(program)
        .args(command[1..].iter().map(|arg| OsString::from_vec(arg.clone())))
        .env("ETCD_WATCH_ACTION", &response.action)
        .env("ETCD_WATCH_MODIFIED_INDEX", response.node.modified.to_string())
        .env("ETCD_WATCH_KEY", &response.node.key)
        .env("ETCD_WATCH_VALUE", &response.node.value)
        .stdin(std::process::Stdio::null())
        .spawn();
    // The runtime reaps the process after its end.
    started.map(drop).map_err(|error| fail(ERROR, start_error(&program.to_string_lossy(), &error)))
}
