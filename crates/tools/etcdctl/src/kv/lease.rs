//! `lease`

use cli::exit::{BAD_CONNECTION, Exit};
use cli::{Command, Invocation, PositionalArgs, parse_int, print};
use client::{keep_alive_once, methods};
use ctl_common::key_range::parse_lease_id;
use ctl_common::print::{Format, Output};
use proto::etcdserverpb::{LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest};

use crate::context;

cli::flags! {
    TIMETOLIVE_FLAGS:
    KEYS: bool = "keys", "false", "also show the keys attached to the lease";
}

cli::flags! {
    KEEP_ALIVE_FLAGS:
    ONCE: bool = "once", "false", "renew the lease once and exit";
}

pub const COMMAND: Command = Command {
    name: "lease",
    short: "Manages leases",
    subcommands: &[
        Command {
            name: "grant",
            args_usage: "<ttl>",
            short: "Grants a lease with a TTL in seconds",
            example: "  lease=$(@NAME@ lease grant 60 | cut -d' ' -f2)",
            run: Some(grant),
            ..Command::DEFAULT
        },
        Command {
            name: "revoke",
            args_usage: "<leaseID>",
            short: "Revokes a lease and deletes its keys",
            example: "  @NAME@ lease revoke 694d5765fc71500b",
            run: Some(revoke),
            ..Command::DEFAULT
        },
        Command {
            name: "timetolive",
            args_usage: "<leaseID> [options]",
            short: "Shows the remaining TTL of a lease",
            example: "  @NAME@ lease timetolive 694d5765fc71500b --keys",
            flags: TIMETOLIVE_FLAGS,
            run: Some(time_to_live),
            ..Command::DEFAULT
        },
        Command {
            name: "list",
            short: "Lists all leases",
            args: PositionalArgs::AtMost(0),
            run: Some(list),
            ..Command::DEFAULT
        },
        Command {
            name: "keep-alive",
            args_usage: "[options] <leaseID>",
            short: "Keeps a lease alive",
            example: concat!(
                "  @NAME@ lease keep-alive 694d5765fc71500b\n",
                "  @NAME@ lease keep-alive --once 694d5765fc71500b",
            ),
            flags: KEEP_ALIVE_FLAGS,
            run: Some(keep_alive),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

fn grant(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("lease grant command needs TTL argument"));
    }
    let ttl = parse_int(&invocation.text(0), 10).map_err(|why| Exit::bad_args(format!("bad TTL ({why})")))?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl, id: 0 }).await;
        let response = response.map_err(|error| Exit::error(format!("failed to grant lease ({error})")))?;
        ctx.printer.print(&Output::Grant(&response))
    })
}

fn revoke(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("lease revoke command needs 1 argument"));
    }
    let id = parse_lease_id(&invocation.text(0))?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::LEASE_REVOKE, LeaseRevokeRequest { id }).await;
        let response = response.map_err(|error| Exit::error(format!("failed to revoke lease ({error})")))?;
        ctx.printer.print(&Output::Revoke(id, &response))
    })
}

/// As in etcd, the errors of `timetolive`, `list` and `keep-alive` have the exit code of a failed connection.
fn connection_error(error: client::Error) -> Exit {
    Exit::new(BAD_CONNECTION, error)
}

fn time_to_live(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("lease timetolive command needs lease ID as argument"));
    }
    let (id, keys) = (parse_lease_id(&invocation.text(0))?, invocation.flags.get(KEYS));
    context::run_with_login(invocation, async |ctx| {
        let request = LeaseTimeToLiveRequest { id, keys };
        let response =
            ctx.timed_client().call(&methods::LEASE_TIME_TO_LIVE, request).await.map_err(connection_error)?;
        ctx.printer.print(&Output::TimeToLive { response: &response, keys })
    })
}

fn list(invocation: &Invocation) -> Result<(), Exit> {
    context::run_with_login(invocation, async |ctx| {
        let response =
            ctx.timed_client().call(&methods::LEASE_LEASES, LeaseLeasesRequest {}).await.map_err(connection_error)?;
        ctx.printer.print(&Output::Leases(&response))
    })
}

fn keep_alive(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("lease keep-alive command needs lease ID as argument"));
    }
    let id = parse_lease_id(&invocation.text(0))?;
    context::run_with_login(invocation, async |ctx| {
        if invocation.flags.get(ONCE) {
            let renewed = tokio::time::timeout_at(ctx.deadline(), keep_alive_once(&ctx.client, id)).await;
            let renewed = renewed.unwrap_or(Err(client::Error::DeadlineExceeded { cause: None }));
            let response = renewed.map_err(connection_error)?;
            return ctx.printer.print(&Output::KeepAlive(&response));
        }
        let mut renewals = ctx.client.keep_alive(id);
        while let Some(response) = renewals.next().await.map_err(connection_error)? {
            ctx.printer.print(&Output::KeepAlive(&response))?;
        }
        if renewals.has_timed_out() {
            let text = format!("no server has answered in time, so lease {id:016x} is not renewed; it may still exist");
            return Err(Exit::new(BAD_CONNECTION, text));
        }
        if ctx.printer.format == Format::Simple {
            print(&format!("lease {id:016x} expired or revoked.\n"))?;
        }
        Ok(())
    })
}
