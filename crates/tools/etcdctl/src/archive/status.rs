//! `archive status`

use std::collections::BTreeMap;
use std::time::Duration;

use archive::Time;
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use client::{Client, Code, methods};
use ctl_common::archive::wants_json;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::calls::ARCHIVE_LACKS_V2_KEYS;
use proto::etcdserverpb::{MemberListRequest, RangeRequest};
use proto::quoratepb::{ArchiveStatusRequest, ArchiveStatusResponse};
use proto::states::ArchiveProblem;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::context::{self, Context};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

cli::flags! {
    FLAGS:
    WAIT: Duration = "wait", "0s", "wait up to this long until the archive has all earlier writes";
}

pub const COMMAND: Command = Command {
    name: "status",
    short: "Shows how far the archive is behind",
    long: "Shows how far the archive is behind.\n\n\
           The command finds the member that writes the archive, and asks it. The exit code is 1 if the archive is off, is\n\
           failing, has no full snapshot, or is more than a minute behind. It is also 1 if the writer is cut off from the\n\
           cluster, if the members don't share the archive's location, or if the cluster has keys of the v2 API.",
    example: "  @NAME@ archive status\n  # before risky work: make sure that the present state can be restored\n  @NAME@ \
              archive status --wait 1m",
    flags: FLAGS,
    args: PositionalArgs::Exactly(0),
    run: Some(run),
    ..Command::DEFAULT
};

struct Found {
    endpoint: String,
    status: ArchiveStatusResponse,
}

/// The clients by endpoint. Each login is an entry in the log, so a wait must not repeat it.
type Clients = BTreeMap<String, Client>;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let wait = Some(invocation.flags.get(WAIT)).filter(|wait| !wait.is_zero());
    context::run_with_login(invocation, async |ctx| {
        let is_json = wants_json(ctx.printer.format)?;
        let wanted = if wait.is_some() { Some(present_revision(ctx).await?) } else { None };
        let (began, clients) = (Instant::now(), &mut Clients::new());
        let (mut found, mut waited) = (find_writer(ctx, clients).await?, Duration::ZERO);
        let is_behind =
            |found: &Found, waited| wanted.is_some_and(|wanted| !has_caught_up(&found.status, wanted, waited));
        while found.status.enabled && is_behind(&found, waited) && Some(began.elapsed()) < wait {
            tokio::time::sleep(POLL_INTERVAL).await;
            waited = began.elapsed();
            found = match ask(ctx, clients, &found.endpoint).await? {
                Ok(again) if again.status.is_authoritative() && !found.status.lacks_v2_keys() => again,
                _ => find_writer(ctx, clients).await?,
            };
        }
        if is_json {
            print(&format!("{}\n", as_json(&found)))?;
        } else if found.status.enabled {
            print(&as_text(&found))?;
        }
        match found.status.problem() {
            _ if !found.status.enabled => Err(Exit::error("the archive is off; start the members with --archive-to")),
            Some(ArchiveProblem::Failing(error)) => Err(Exit::error(error)),
            _ if is_behind(&found, waited) => Err(Exit::error("the archive has not caught up in time")),
            Some(ArchiveProblem::Incomplete) => {
                Err(Exit::error("the archive lacks a full snapshot; --wait waits for it"))
            }
            Some(ArchiveProblem::Behind) => Err(Exit::error("the archive is more than a minute behind")),
            None => Ok(()),
        }
    })
}

/// Whether the archive has everything that the cluster had `waited` ago, at revision `wanted`. Changes of users and
/// leases don't raise the revision, so only the lag shows them. An archive that is ahead of the member may belong to an
/// earlier cluster.
fn has_caught_up(status: &ArchiveStatusResponse, wanted: i64, waited: Duration) -> bool {
    !status.incomplete
        && !status.is_left_behind()
        && (wanted..=status.header.unwrap_or_default().revision).contains(&status.revision)
        && u128::try_from(status.lag_ms).is_ok_and(|lag_ms| lag_ms <= waited.as_millis())
}

async fn present_revision(ctx: &Context) -> Result<i64, Exit> {
    let request = RangeRequest { key: "archive".into(), count_only: true, ..RangeRequest::default() };
    Ok(ctx.timed_client().accepting_learner().call(&methods::RANGE, request).await?.header.unwrap_or_default().revision)
}

/// Members of etcd count as members without an archive.
async fn ask(ctx: &Context, clients: &mut Clients, endpoint: &str) -> Result<Result<Found, client::Error>, Exit> {
    if !clients.contains_key(endpoint) {
        match ctx.log_in_at(endpoint).await? {
            Ok(client) => clients.insert(endpoint.to_owned(), client),
            Err(error) => return Ok(Err(error)),
        };
    }
    let client = clients[endpoint].until(Some(ctx.deadline()));
    let status = match client.call(&methods::ARCHIVE_STATUS, ArchiveStatusRequest {}).await {
        Err(error) if error.code() == Code::Unimplemented => Ok(ArchiveStatusResponse::default()),
        answer => answer,
    };
    Ok(status.map(|status| Found { endpoint: endpoint.to_owned(), status }))
}

/// The status of the writer or, if there is none, the most informative one of another member. The other members of the
/// cluster are asked only if none of the given endpoints writes.
async fn find_writer(ctx: &Context, clients: &mut Clients) -> Result<Found, Exit> {
    let (mut others, mut failure) = (Vec::new(), None);
    for endpoint in ctx.endpoints() {
        match ask(ctx, clients, endpoint).await? {
            Ok(found) if found.status.is_authoritative() => return Ok(with_v2_error(found, &others)),
            Ok(found) => others.push(found),
            Err(error) => failure = failure.or(Some((endpoint.clone(), error))),
        }
    }
    // All at once, because none of them may answer if the given endpoint is cut off.
    let mut answers = FuturesUnordered::new();
    for endpoint in unasked_endpoints(ctx, &others).await? {
        let mut own = Clients::from_iter(clients.remove_entry(&endpoint));
        answers.push(async move {
            let answer = ask(ctx, &mut own, &endpoint).await;
            (endpoint, own, answer)
        });
    }
    while let Some((endpoint, own, answer)) = answers.next().await {
        clients.extend(own);
        match answer? {
            Ok(found) if found.status.is_authoritative() => return Ok(with_v2_error(found, &others)),
            Ok(found) => others.push(found),
            Err(error) => failure = failure.or(Some((endpoint, error))),
        }
    }
    let best = others.into_iter().max_by_key(|found| found.status.rank());
    match (best, failure) {
        (Some(best), Some((endpoint, error))) if !best.status.enabled => Err(Exit::error(format!(
            "the members that answer have no archive, and {endpoint} does not answer: {error}"
        ))),
        (Some(best), _) => Ok(best),
        (None, Some((_, error))) => Err(error.into()),
        (None, None) => Err(Exit::error("no endpoints")),
    }
}

/// A writer of release 0.4.0 does not notice keys of the v2 API, but every later member does.
fn with_v2_error(mut writer: Found, others: &[Found]) -> Found {
    if writer.status.error.is_empty() && others.iter().any(|other| other.status.lacks_v2_keys()) {
        ARCHIVE_LACKS_V2_KEYS.clone_into(&mut writer.status.error);
    }
    writer
}

/// A client URL of each member that has not answered. Empty if none has, since nobody could tell the members then.
async fn unasked_endpoints(ctx: &Context, answered: &[Found]) -> Result<Vec<String>, Exit> {
    if answered.is_empty() {
        return Ok(Vec::new());
    }
    let request = MemberListRequest { linearizable: false };
    let list = ctx.timed_client().accepting_learner().call(&methods::MEMBER_LIST, request).await?;
    let is_asked = |id: u64| answered.iter().any(|found| found.status.header.is_some_and(|h| h.member_id == id));
    let unasked = list.members.into_iter().filter(|member| !is_asked(member.id));
    Ok(unasked.filter_map(|member| member.client_urls.into_iter().next()).collect())
}

fn as_text(Found { endpoint, status }: &Found) -> String {
    let time = |millis: i64| match u64::try_from(millis / 1000) {
        Ok(1..) => gotext::format_unix_seconds(millis / 1000),
        _ => "none yet".to_owned(),
    };
    let lag = gotext::format_duration(i128::from(status.lag_ms / 100 * 100) * 1_000_000);
    let newest = status.header.unwrap_or_default().revision;
    let rows = [
        ("archive", format!("{} ({})", status.url, if status.encrypted { "encrypted" } else { "not encrypted" })),
        (
            "written by",
            if status.writing { endpoint.clone() } else { format!("no member that answers; as {endpoint} sees it:") },
        ),
        ("revision", format!("{} of {newest}", status.revision)),
        ("behind by", lag),
        ("full snapshot", time(status.snapshot_time_ms)),
        ("passed check", time(status.verified_time_ms)),
    ];
    rows.iter().map(|(name, value)| format!("{name:<14} {value}\n")).collect()
}

fn as_json(Found { endpoint, status }: &Found) -> Value {
    let time = |millis: i64| {
        u64::try_from(millis)
            .ok()
            .filter(|millis| *millis > 0)
            .map(|millis| Time(millis.saturating_mul(1000)).to_string())
    };
    json!({
        "endpoint": endpoint,
        "enabled": status.enabled,
        "url": status.url,
        "encrypted": status.encrypted,
        "writing": status.writing,
        "revision": status.revision,
        "member_revision": status.header.unwrap_or_default().revision,
        "lag_ms": status.lag_ms,
        "snapshot_time": time(status.snapshot_time_ms),
        "verified_time": time(status.verified_time_ms),
        "incomplete": status.incomplete,
        "error": status.error,
    })
}
