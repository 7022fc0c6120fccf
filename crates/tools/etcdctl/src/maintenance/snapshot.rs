//! `snapshot`: `save`, and the offline commands of releases up to 3.5.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use cli::exit::{Exit, INTERRUPTED};
use cli::{Command, Invocation, print};
use client::{Client, streams};
use ctl_common::log;
use ctl_common::offline;
use futures_util::future::select_ok;
use gotext::human_bytes;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};

use super::snapshot_freshness::{ELECTION_WAIT, Freshness, current_revision};
use super::snapshot_target::SnapshotTarget;
use crate::context::{self, Context};
use crate::global_flags::COMMAND_TIMEOUT;

const CALLER: &str = "etcdctl/snapshot.rs";
/// The checksum after the pages of the database.
const CHECKSUM_BYTES: u64 = 32;
const SECTOR_BYTES: u64 = 512;

cli::flags! {
    SAVE_FLAGS:
    CONSISTENCY: String = "consistency", "l", "l fails if the snapshot may lack acknowledged writes; s takes what the member has";
}

pub const COMMAND: Command = Command {
    name: "snapshot",
    short: "Manages snapshots of a member's database",
    subcommands: &[
        Command {
            name: "save",
            args_usage: "<filename>",
            short: "Saves a snapshot of a member's database to a file",
            long: "Saves a snapshot of a member's database to a file.\n\n\
                   If the member has no leader, the command waits up to 15 s for an election. Then it saves what the member has,\n\
                   and exits with 1 because that may be old.",
            example: "  @NAME@ --endpoints=10.0.0.1:2379 snapshot save backup.db",
            flags: SAVE_FLAGS,
            run: Some(save),
            ..Command::DEFAULT
        },
        Command {
            name: "status",
            // etcd 3.6 lacks it, so `snapshot s` saves.
            is_addition: true,
            args_usage: "<filename>",
            short: "Shows the hash, revision and size of a snapshot file",
            deprecated: true,
            run: Some(|invocation| {
                cli::errln!("Deprecated: Use `etcdutl snapshot status` instead.\n");
                offline::snapshot_status(invocation)
            }),
            ..Command::DEFAULT
        },
        Command {
            name: "restore",
            args_usage: "<filename> [options]",
            short: "Restores a snapshot file to a new data directory",
            flags: offline::RESTORE_FLAGS,
            deprecated: true,
            run: Some(|invocation| {
                cli::errln!("Deprecated: Use `etcdutl snapshot restore` instead.\n");
                offline::snapshot_restore(invocation)
            }),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

fn save(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("snapshot save expects one argument <filename>"));
    }
    let path = invocation.file(0);
    let is_linearizable = match invocation.flags.get(CONSISTENCY) {
        "l" => true,
        "s" => false,
        other => return Err(Exit::bad_feature(format!("unknown consistency flag \"{other}\""))),
    };
    context::run(invocation, async |ctx| {
        let (endpoint, client) = match ctx.endpoints() {
            [endpoint] => (endpoint, ctx.quiet_client(endpoint, true)?),
            _ if ctx.has_context_file() => current_member(ctx).await?,
            several => {
                let text =
                    format!("snapshot must be requested to one selected node, not multiple [{}]", several.join(" "));
                return Err(Exit::new(INTERRUPTED, text));
            }
        };
        let deadline = invocation.flags.is_given(COMMAND_TIMEOUT).then(|| ctx.deadline());
        // The download needs the other half of the time.
        let half_timeout = deadline.map(|deadline| deadline.duration_since(tokio::time::Instant::now()) / 2);
        let wait = is_linearizable.then(|| half_timeout.map_or(ELECTION_WAIT, |half| half.min(ELECTION_WAIT)));
        let target = SnapshotTarget::of(&path);
        let saved = fetch(&client.until(deadline), endpoint, wait, &target, &path).await;
        if let Some(part) = target.part().filter(|_| saved.is_err()) {
            // Errors are ignored, because the next attempt overwrites a leftover.
            let _removed = fs::remove_file(part);
        }
        let (version, freshness) = saved.map_err(|text| Exit::new(INTERRUPTED, text))?;
        let revision = freshness.revision();
        if let Some(doubt) = freshness.doubt(target.part().map(|_| path.as_path())) {
            return Err(Exit::error(format!(
                "the snapshot was saved at {} and can be restored, but it may be old: {doubt}. Save one at another member, \
                 or accept that with --consistency=s",
                path.display()
            )));
        }
        super::snapshot_v2::check(ctx, endpoint, revision, !target.gets_stderr()).await?;
        if target == SnapshotTarget::Stdout {
            return Ok(());
        }
        print(&format!("Snapshot saved at {}\n", path.display()))?;
        if version.is_empty() { Ok(()) } else { print(&format!("Server version {version}\n")) }
    })
}

/// The first endpoint that answers a linearizable read. Its snapshot has all acknowledged writes.
async fn current_member(ctx: &Context) -> Result<(&String, Client), Exit> {
    let reads = ctx.endpoints().iter().map(|endpoint| {
        Box::pin(async move {
            let client = ctx.quiet_client(endpoint, true)?;
            current_revision(&client.until(Some(ctx.deadline()))).await?;
            Ok::<_, client::Error>((endpoint, client))
        })
    });
    select_ok(reads).await.map(|(first, _)| first).map_err(|error| {
        Exit::new(INTERRUPTED, format!("no member is known to be up to date ({error}); choose one with --endpoints"))
    })
}

/// Errors of the server have gRPC's format here, unlike those of other calls.
fn stream_error(error: &client::Error) -> String {
    match error {
        client::Error::Status { .. } => error.rpc_text(),
        other => other.to_string(),
    }
}

/// Downloads a snapshot to `path`. With `wait`, the member first gets that long to show that it is up to date. Returns the
/// storage version of the server.
async fn fetch(
    client: &Client,
    endpoint: &str,
    wait: Option<Duration>,
    target: &SnapshotTarget,
    path: &Path,
) -> Result<(String, Freshness), String> {
    let info = |logger: &str, message: &str, fields: &[(&str, log::Field)]| {
        // After `2>&1`, these lines would be part of the snapshot.
        if *target != SnapshotTarget::Stdout {
            log::json("info", logger, CALLER, message, fields);
        }
    };
    let written = target.part().unwrap_or(path);
    let mut file = target
        .open(path)
        .map_err(|error| format!("could not open {} ({})", written.display(), io_text("open", written, &error)))?;
    if let Some(part) = target.part() {
        info("", "created temporary db file", &[("path", part.display().to_string().into())]);
    }
    let begun = Instant::now();
    client.login().await.map_err(|error| error.to_string())?;
    // The wait for an election begins when the member can be reached.
    client.within(async { Ok(client.connection().await) }).await.map_err(|error| error.to_string())?;
    let freshness = match wait {
        Some(wait) => Freshness::ask(client, wait).await,
        None => Freshness::ANY,
    };
    let opened = client.open_answers::<_, SnapshotResponse>(streams::SNAPSHOT, SnapshotRequest {}).await;
    let mut parts = opened.map_err(|error| stream_error(&error))?;
    info("client", "opened snapshot stream; downloading", &[]);
    info("", "fetching snapshot", &[("endpoint", endpoint.into())]);
    let (mut size, mut version) = (0u64, String::new());
    while let Some(response) = client.within(parts.message()).await.map_err(|error| stream_error(&error))? {
        if !response.version.is_empty() {
            version = response.version;
        }
        size += response.blob.len() as u64;
        // A slow reader of a pipe must not keep this thread from the pings of the connection.
        let writing = tokio::task::spawn_blocking(move || file.write_all(&response.blob).map(|()| file));
        file = writing.await.map_err(|error| error.to_string())?.map_err(|error| io_text("write", written, &error))?;
    }
    info("client", "completed snapshot read; closing", &[]);
    if size % SECTOR_BYTES != CHECKSUM_BYTES {
        return Err(format!("sha256 checksum not found [bytes: {size}]"));
    }
    let synced = file.metadata().and_then(|found| if found.is_file() { file.sync_all() } else { Ok(()) });
    synced.map_err(|error| format!("could not fsync snapshot ({})", io_text("sync", written, &error)))?;
    let fields = [
        ("endpoint", endpoint.into()),
        ("size", human_bytes(size).into()),
        ("took", ago_text(begun.elapsed()).into()),
        ("etcd-version", version.clone().into()),
    ];
    info("", "fetched snapshot", &fields);
    if let Some(part) = target.part() {
        fs::rename(part, path).map_err(|error| {
            format!("could not rename {} to {} ({})", part.display(), path.display(), io_text("rename", part, &error))
        })?;
    }
    // The revision of a stream can't be read back. A member whose disk hangs sends its last commit, but only once it has
    // fallen so far behind that it fails this second check.
    let freshness = match (freshness, wait, target.part()) {
        (Freshness::Confirmed { .. }, Some(wait), None) => Freshness::ask(client, wait).await,
        (first, ..) => first,
    };
    info("", "saved", &[("path", path.display().to_string().into())]);
    Ok((version, freshness))
}

/// Go's message for an I/O error.
fn io_text(what: &str, path: &Path, error: &std::io::Error) -> String {
    format!("{what} {}: {}", path.display(), cli::io_error_reason(error))
}

/// A duration in words, as etcd logs it.
fn ago_text(elapsed: Duration) -> String {
    match elapsed.as_secs() {
        0 => "now".to_owned(),
        1 => "1 second ago".to_owned(),
        secs @ 2..60 => format!("{secs} seconds ago"),
        secs @ 60..120 => format!("{} minute ago", secs / 60),
        secs => format!("{} minutes ago", secs / 60),
    }
}
