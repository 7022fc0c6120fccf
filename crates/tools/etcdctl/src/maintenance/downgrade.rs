//! `downgrade`: prepares the cluster for members of the previous release.

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs};
use client::methods;
use ctl_common::print::Output;
use proto::etcdserverpb::DowngradeRequest;
use proto::etcdserverpb::downgrade_request::DowngradeAction;

use crate::context;

pub const COMMAND: Command = Command {
    name: "downgrade",
    short: "Prepares the cluster for members of the previous release",
    subcommands: &[
        Command {
            name: "validate",
            args_usage: "<TARGET_VERSION>",
            short: "Checks whether the cluster can be downgraded to a version",
            example: "  @NAME@ downgrade validate 3.6",
            run: Some(|invocation| to_target(invocation, DowngradeAction::Validate, "validate")),
            ..Command::DEFAULT
        },
        Command {
            name: "enable",
            args_usage: "<TARGET_VERSION>",
            short: "Starts a downgrade of the cluster to a version",
            example: "  @NAME@ downgrade validate 3.6 && @NAME@ downgrade enable 3.6",
            run: Some(|invocation| to_target(invocation, DowngradeAction::Enable, "enable")),
            ..Command::DEFAULT
        },
        Command {
            name: "cancel",
            short: "Cancels the current downgrade",
            args: PositionalArgs::AtMost(0),
            run: Some(|invocation| send(invocation, DowngradeAction::Cancel, "cancel", String::new())),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

fn to_target(invocation: &Invocation, action: DowngradeAction, name: &'static str) -> Result<(), Exit> {
    let version = match invocation.args.len() {
        0 => return Err(Exit::bad_args("TARGET_VERSION not provided")),
        1 => invocation.text(0),
        _ => return Err(Exit::bad_args("too many arguments")),
    };
    if version.is_empty() {
        return Err(Exit::bad_args("target version not provided"));
    }
    send(invocation, action, name, version)
}

fn send(invocation: &Invocation, action: DowngradeAction, name: &'static str, version: String) -> Result<(), Exit> {
    context::run_with_login(invocation, async |ctx| {
        let request = DowngradeRequest { action: action as i32, version };
        let response = ctx.timed_client().call(&methods::DOWNGRADE, request).await?;
        ctx.printer.print(&Output::Downgrade(name, &response))
    })
}
