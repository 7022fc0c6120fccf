//! `top`

mod live;
mod screen;

use std::io::IsTerminal;
use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use client::{Client, Config, methods};
use ctl_common::print::Format;
use proto::quoratepb::{Holding, Load, SlowRequest, TopRequest, TopResponse};
use serde_json::{Value, json};

use self::screen::{Column, Layout};
use super::context::{self, CLUSTER, Context};

/// Asks for all rows, because they are added up over the members and may be sorted by any column.
const ROWS_ALL: i64 = 1000;
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// A member stops collecting after a minute without a question.
const INTERVAL_MAX: Duration = Duration::from_secs(30);

cli::flags! {
    FLAGS:
    CLUSTER.with_help("use all endpoints from the cluster member list");
    INTERVAL: Duration = "interval", "2s", "time between updates; a report covers at least this time";
    LIMIT: i64 = "limit", "10", "rows in each list; without this flag, a terminal shows as many as fit";
    ONCE: bool = "once", "false", "print one report, also in a terminal";
    SORT: String = "sort", "busy", "column to sort by (busy, calls, errors, received, sent)";
}

pub const COMMAND: Command = Command {
    name: "top",
    short: "Shows the busiest callers, prefixes and calls",
    long: "Shows the busiest callers, prefixes and calls of the last ten seconds. It also shows what each caller holds now,\n\
           and the latest slow requests.\n\n\
           The figures are the sums of all endpoints. BUSY is the average number of calls in progress. If authentication is\n\
           on, you need the role root.\n\n\
           In a terminal, the screen is refreshed until you press q. Without a terminal, or with --once or -w json, the\n\
           command prints one report.",
    example: "  @NAME@ top --cluster\n  @NAME@ top --once --sort sent --limit 5\n  @NAME@ top -w json",
    flags: FLAGS,
    args: PositionalArgs::Exactly(0),
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

/// The answer of one endpoint.
struct Report {
    endpoint: String,
    top: Result<TopResponse, String>,
}

struct Options {
    interval: Duration,
    sort: Column,
    limit: usize,
}

impl Options {
    fn of(invocation: &Invocation) -> Result<Options, Exit> {
        let flags = &invocation.flags;
        let interval = Some(flags.get(INTERVAL)).filter(|interval| (INTERVAL_MIN..=INTERVAL_MAX).contains(interval));
        let limit = usize::try_from(flags.get(LIMIT)).ok().filter(|limit| *limit > 0);
        Ok(Options {
            interval: interval.ok_or_else(|| Exit::bad_args("--interval must be between 100ms and 30s"))?,
            sort: Column::parse(flags.get(SORT))
                .ok_or_else(|| Exit::bad_args("--sort must be busy, calls, errors, received or sent"))?,
            limit: limit.ok_or_else(|| Exit::bad_args("--limit must be positive"))?,
        })
    }
}

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let options = Options::of(invocation)?;
    context::run(invocation, async |ctx| {
        let format = ctx.printer.format;
        if !matches!(format, Format::Simple | Format::Table | Format::Json) {
            return Err(Exit::bad_feature("top supports the output formats simple, table and json"));
        }
        let members = Members::connect(ctx, invocation).await?;
        let reports = members.ask().await;
        if reports.iter().all(|report| report.top.is_err()) {
            return fail_if_incomplete(&reports);
        }
        let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        if is_terminal && format != Format::Json && !invocation.flags.get(ONCE) {
            let limit = if invocation.flags.is_given(LIMIT) { options.limit } else { usize::MAX };
            return live::run(&members, reports, Options { limit, ..options }).await;
        }
        print_once(&members, reports, &options, format).await
    })
}

async fn print_once(members: &Members<'_>, first: Vec<Report>, options: &Options, format: Format) -> Result<(), Exit> {
    // A member begins to collect with the first question.
    let covered = first.iter().flat_map(|report| &report.top).map(|top| top.window_ms).min().unwrap_or(0);
    let reports = match options.interval.checked_sub(Duration::from_millis(covered.unsigned_abs())) {
        Some(rest) => {
            tokio::time::sleep(rest).await;
            members.ask().await
        }
        None => first,
    };
    if format == Format::Json {
        let answered =
            reports.iter().filter_map(|report| Some(as_json(&report.endpoint, report.top.as_ref().ok()?, options)));
        print(&format!("{}\n", Value::from_iter(answered)))?;
    } else {
        let layout = Layout { sort: options.sort, limit: options.limit, size: None };
        print(&(screen::lines(&reports, &layout).join("\n") + "\n"))?;
    }
    fail_if_incomplete(&reports)
}

fn fail_if_incomplete(reports: &[Report]) -> Result<(), Exit> {
    let failures: Vec<String> = reports
        .iter()
        .filter_map(|report| Some(format!("{}: {}", report.endpoint, report.top.as_ref().err()?)))
        .collect();
    if failures.is_empty() { Ok(()) } else { Err(Exit::error(failures.join("\n"))) }
}

/// A client for each endpoint.
struct Members<'a> {
    ctx: &'a Context,
    clients: Vec<(String, Client)>,
}

impl Members<'_> {
    async fn connect<'a>(ctx: &'a Context, invocation: &Invocation) -> Result<Members<'a>, Exit> {
        let mut clients = Vec::new();
        for endpoint in ctx.selected_endpoints(invocation).await? {
            // Without the log of failed attempts, which would garble the screen.
            let config = Config { endpoints: vec![endpoint.clone()], observer: None, ..ctx.client.config().clone() };
            clients.push((endpoint, Client::new(config)?));
        }
        Ok(Members { ctx, clients })
    }

    /// Asks all endpoints at once. A member with several endpoints is reported once.
    async fn ask(&self) -> Vec<Report> {
        let ask = |(endpoint, client): &(String, Client)| {
            let client = client.until(Some(self.ctx.deadline()));
            (
                endpoint.clone(),
                tokio::spawn(async move { client.call(&methods::TOP, TopRequest { limit: ROWS_ALL }).await }),
            )
        };
        let (mut reports, mut members) = (Vec::new(), std::collections::HashSet::new());
        for (endpoint, call) in self.clients.iter().map(ask).collect::<Vec<_>>() {
            let top = match call.await {
                Ok(Ok(top)) if !members.insert(member_of(&top)) => continue,
                Ok(Ok(top)) => Ok(top),
                Ok(Err(error)) if error.code() == client::Code::Unimplemented => {
                    Err("this server does not support top; it must be a member that runs Quorate".to_owned())
                }
                Ok(Err(error)) => Err(error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            reports.push(Report { endpoint, top });
        }
        reports
    }
}

fn member_of(top: &TopResponse) -> u64 {
    top.header.as_ref().map_or(0, |header| header.member_id)
}

fn as_json(endpoint: &str, top: &TopResponse, options: &Options) -> Value {
    let rows = |loads: &[Load]| {
        let mut loads: Vec<&Load> = loads.iter().collect();
        loads.sort_by_key(|load| std::cmp::Reverse(options.sort.of(load)));
        Value::from_iter(loads.into_iter().take(options.limit).map(load_json))
    };
    json!({
        "endpoint": endpoint,
        "member_id": format!("{:x}", member_of(top)),
        "window_ms": top.window_ms,
        "total": top.total.as_ref().map(load_json),
        "callers": rows(&top.callers),
        "prefixes": rows(&top.prefixes),
        "methods": rows(&top.methods),
        "holdings": Value::from_iter(top.holdings.iter().take(options.limit).map(holding_json)),
        "slow_requests": Value::from_iter(top.slow_requests.iter().take(options.limit).map(slow_json)),
    })
}

fn load_json(load: &Load) -> Value {
    let mut row = json!({
        "name": String::from_utf8_lossy(&load.name),
        "calls": load.calls,
        "errors": load.errors,
        "received_bytes": load.received_bytes,
        "sent_bytes": load.sent_bytes,
        "duration_us": load.duration_us,
    });
    if !load.address.is_empty() {
        row["address"] = load.address.as_str().into();
    }
    row
}

fn holding_json(held: &Holding) -> Value {
    json!({
        "caller": held.caller,
        "memory_bytes": held.memory_bytes,
        "connections": held.connections,
        "calls": held.calls,
        "watchers": held.watchers,
        "leases": held.leases,
        "waiting_requests": held.waiting_requests,
    })
}

fn slow_json(slow: &SlowRequest) -> Value {
    json!({
        "time": gotext::format_time(slow.time_ms.saturating_mul(1_000_000)),
        "caller": slow.caller,
        "address": slow.address,
        "method": slow.method,
        "key": String::from_utf8_lossy(&slow.key),
        "range_end": String::from_utf8_lossy(&slow.range_end),
        "duration_us": slow.duration_us,
        "sent_bytes": slow.sent_bytes,
        "code": slow.code,
    })
}
