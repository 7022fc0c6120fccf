//! `endpoint`: health, status and hash of each endpoint.

use std::time::Instant;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use client::{Client, methods};
use ctl_common::print::{Format, Health, Output, health_line};
use proto::errors::ClientError;
use proto::etcdserverpb::{AlarmType, HashKvRequest, RangeRequest, StatusRequest};
use tokio::task::JoinSet;

use super::alarm::alarms;
use crate::context::{self, CLUSTER};

cli::flags! {
    HASHKV_FLAGS:
    REV: i64 = "rev", "0", "hash up to this revision (0 means the latest)";
}

pub const COMMAND: Command = Command {
    name: "endpoint",
    short: "Shows the health, status or hash of each endpoint",
    persistent_flags: &[CLUSTER.flag],
    subcommands: &[
        Command {
            name: "health",
            short: "Checks the health of each endpoint",
            example: "  @NAME@ endpoint health --cluster",
            args: PositionalArgs::AtMost(0),
            run: Some(health),
            ..Command::DEFAULT
        },
        Command {
            name: "status",
            short: "Shows the version, database size and raft status of each endpoint",
            example: "  @NAME@ endpoint status --cluster -w table",
            long: "Shows the version, database size and raft status of each endpoint.\n\nThe simple format has one \
                   line for each endpoint: endpoint, ID, version, storage version, db size, in use,\npercentage not in \
                   use, quota, is leader, is learner, raft term, raft index, raft applied index, errors,\ndowngrade \
                   target version, downgrade enabled.",
            args: PositionalArgs::AtMost(0),
            run: Some(status),
            ..Command::DEFAULT
        },
        Command {
            name: "hashkv",
            short: "Shows the hash of the key history of each endpoint",
            example: "  @NAME@ endpoint hashkv --cluster               # equal for consistent members",
            flags: HASHKV_FLAGS,
            args: PositionalArgs::AtMost(0),
            run: Some(hashkv),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

fn health(invocation: &Invocation) -> Result<(), Exit> {
    context::run(invocation, async |ctx| {
        let mut checks = JoinSet::new();
        for endpoint in ctx.endpoints_without_spares(invocation).await? {
            checks.spawn(check(ctx.try_endpoint_client(&endpoint, "client"), endpoint));
        }
        // In the order in which the checks end.
        let mut healths = Vec::new();
        while let Some(health) = checks.join_next().await {
            healths.push(health.map_err(|error| Exit::error(format!("health check ended: {error}")))?);
        }
        if ctx.printer.format == Format::Simple {
            for health in &healths {
                let line = health_line(health);
                if health.error.is_none() { print(&format!("{line}\n"))? } else { cli::errln!("{line}") }
            }
        } else {
            ctx.printer.print(&Output::Health(&healths))?;
        }
        if healths.iter().any(|health| health.error.is_some()) {
            return Err(Exit::error("unhealthy cluster"));
        }
        Ok(())
    })
}

/// A linearizable read, which may fail for lack of permission, and then the alarms.
async fn check(client: Result<Client, client::Error>, endpoint: String) -> Health {
    let client = match client {
        Ok(client) => client,
        Err(invalid) => return Health { endpoint, took: std::time::Duration::ZERO, error: Some(invalid.to_string()) },
    };
    let begun = Instant::now();
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    let read = client.call(&methods::RANGE, request).await;
    let took = begun.elapsed();
    let error = match read {
        Err(error) if error.known() != Some(ClientError::PermissionDenied) => Some(error.to_string()),
        _ => match alarms(&client).await {
            Ok(response) if response.alarms.is_empty() => None,
            Ok(response) => {
                let names = response.alarms.iter().map(|alarm| match AlarmType::try_from(alarm.alarm) {
                    Ok(AlarmType::Nospace) => "NOSPACE ",
                    Ok(AlarmType::Corrupt) => "CORRUPT ",
                    _ => "UNKNOWN ",
                });
                Some(format!("Active Alarm(s): {}", names.collect::<String>()))
            }
            Err(_) => Some("Unable to fetch the alarm list".to_owned()),
        },
    };
    Health { endpoint, took, error }
}

fn status(invocation: &Invocation) -> Result<(), Exit> {
    context::run(invocation, async |ctx| {
        let (mut statuses, mut failed) = (Vec::new(), false);
        for endpoint in ctx.selected_endpoints(invocation).await? {
            match ctx.call_endpoint(&endpoint, &methods::STATUS, StatusRequest {}).await? {
                Ok(response) => statuses.push((endpoint, response)),
                Err(error) => {
                    cli::errln!("Failed to get the status of endpoint {endpoint} ({error})");
                    failed = true;
                }
            }
        }
        ctx.printer.print(&Output::Status(&statuses))?;
        if failed { Err(Exit::silent(1)) } else { Ok(()) }
    })
}

fn hashkv(invocation: &Invocation) -> Result<(), Exit> {
    let revision = invocation.flags.get(REV);
    context::run(invocation, async |ctx| {
        let (mut hashes, mut failure) = (Vec::new(), None);
        for endpoint in ctx.endpoints_without_spares(invocation).await? {
            match ctx.call_endpoint(&endpoint, &methods::HASH_KV, HashKvRequest { revision }).await? {
                Ok(response) => hashes.push((endpoint, response)),
                Err(error) => {
                    cli::errln!("Failed to get the hash of endpoint {endpoint} ({error})");
                    failure = Some(error);
                }
            }
        }
        ctx.printer.print(&Output::HashKv(&hashes))?;
        failure.map_or(Ok(()), |error| Err(error.into()))
    })
}
