//! `move-leader`

use cli::exit::Exit;
use cli::{Command, Invocation, parse_uint};
use client::methods;
use ctl_common::print::Output;
use proto::etcdserverpb::{MoveLeaderRequest, StatusRequest};

use crate::context;

pub const COMMAND: Command = Command {
    name: "move-leader",
    args_usage: "<transferee-member-id>",
    short: "Transfers the leadership to another member",
    example: "  @NAME@ move-leader 91bc3c398fb3c146            # the leader must be among --endpoints",
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("move-leader command needs 1 argument"));
    }
    let target_id = parse_uint(&invocation.text(0), 16).map_err(Exit::bad_args)?;
    context::run_with_login(invocation, async |ctx| {
        for endpoint in ctx.endpoints() {
            let client = ctx.logged_in_endpoint_client(endpoint).await?;
            let status = client.call(&methods::STATUS, StatusRequest {}).await?;
            let leads = status.header.is_some_and(|header| header.member_id == status.leader);
            if leads {
                client.call(&methods::MOVE_LEADER, MoveLeaderRequest { target_id }).await?;
                return ctx.printer.print(&Output::MoveLeader { from: status.leader, to: target_id });
            }
        }
        Err(Exit::bad_args(format!("no leader endpoint given at [{}]", ctx.endpoints().join(" "))))
    })
}
