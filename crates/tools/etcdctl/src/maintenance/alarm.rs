//! `alarm`

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::{Client, methods};
use ctl_common::print::Output;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmResponse};

use crate::context;

pub const COMMAND: Command = Command {
    name: "alarm",
    short: "Lists and disarms alarms",
    subcommands: &[
        Command { name: "list", short: "Lists the alarms of all members", run: Some(list), ..Command::DEFAULT },
        Command {
            name: "disarm",
            short: "Disarms the alarms of all members",
            example: "  # after a NOSPACE alarm: compact the history, free the space, allow writes again\n  @NAME@ \
                      compaction 12345 && @NAME@ defrag --cluster && @NAME@ alarm disarm",
            run: Some(disarm),
            ..Command::DEFAULT
        },
    ],
    ..Command::DEFAULT
};

/// The alarms of all members.
pub async fn alarms(client: &Client) -> Result<AlarmResponse, client::Error> {
    let request = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    client.call(&methods::ALARM, request).await
}

fn list(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("alarm list command accepts no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        ctx.printer.print(&Output::Alarms(&alarms(&ctx.timed_client()).await?))
    })
}

fn disarm(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("alarm disarm command accepts no arguments"));
    }
    context::run_with_login(invocation, async |ctx| {
        let client = ctx.timed_client();
        let mut disarmed = AlarmResponse::default();
        for alarm in alarms(&client).await?.alarms {
            let request =
                AlarmRequest { action: AlarmAction::Deactivate as i32, member_id: alarm.member_id, alarm: alarm.alarm };
            let response = client.call(&methods::ALARM, request).await?;
            disarmed.header = response.header;
            disarmed.alarms.extend(response.alarms);
        }
        ctx.printer.print(&Output::Alarms(&disarmed))
    })
}
