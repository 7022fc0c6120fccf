//! `autopilot status`

use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::{Code, Error, methods};
use ctl_common::archive::wants_json;
use ctl_common::print::draw_table;
use proto::quoratepb::{AutopilotStatusRequest, AutopilotStatusResponse, MemberHealth};
use serde_json::{Value, json};

use super::members::Cluster;
use crate::context;

pub const COMMAND: Command = Command {
    name: "status",
    short: "Shows the autopilot's next step, or why it waits",
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if !invocation.args.is_empty() {
        return Err(Exit::bad_args("autopilot status accepts no arguments"));
    }
    context::run(invocation, async |ctx| {
        let (is_json, cluster) = (wants_json(ctx.printer.format)?, Cluster::new(ctx)?);
        // Calls go to the endpoints in turn, of which some may run etcd.
        for _ in 0..2 * ctx.endpoints().len() {
            let mut status = match cluster.timed().call(&methods::AUTOPILOT_STATUS, AutopilotStatusRequest {}).await {
                Err(Error::Status { code: Code::Unimplemented, .. }) => continue,
                Err(Error::Status { code: Code::FailedPrecondition, text }) => return Err(Exit::error(text)),
                status => status?,
            };
            status.members.sort_by(|one, other| autopilot::rank(&one.name).cmp(&autopilot::rank(&other.name)));
            return print(&if is_json { format!("{}\n", as_json(&status)) } else { as_text(&status) });
        }
        Err(Exit::error("this server has no autopilot"))
    })
}

fn as_text(status: &AutopilotStatusResponse) -> String {
    let state = match (status.enabled, status.paused) {
        (_, true) => "paused",
        (true, false) => "on",
        (false, false) if status.members.is_empty() => "off (--autopilot)",
        (false, false) => "only placing the leader",
    };
    let size = if status.size > 0 { format!("The size is {}", status.size) } else { "No size is set".to_owned() };
    let mut text = format!("The autopilot is {state}. {size}.\n");
    let row = |member: &MemberHealth| {
        let MemberHealth { id, name, role, state, priority, sync_us, .. } = member.clone();
        let sync = if sync_us > 0 { format!("{:.1?}", Duration::from_micros(sync_us)) } else { "-".to_owned() };
        vec![name, format!("{id:x}"), role, state, priority.to_string(), sync]
    };
    if !status.members.is_empty() {
        let rows: Vec<_> = status.members.iter().map(row).collect();
        text += &draw_table(&["NAME", "ID", "ROLE", "STATE", "PRIORITY", "SYNC"], &rows);
        text.extend(status.notes.is_empty().then_some("Nothing to do.\n"));
    }
    text.extend(status.notes.iter().map(|note| format!("{note}\n")));
    text
}

fn as_json(status: &AutopilotStatusResponse) -> Value {
    let member = |member: &MemberHealth| {
        let MemberHealth { id, name, role, state, priority, sync_us, .. } = member;
        let sync_us = Some(sync_us).filter(|micros| **micros > 0);
        json!({"id": format!("{id:x}"), "name": name, "role": role, "state": state, "priority": priority, "sync_us": sync_us})
    };
    json!({
        "enabled": status.enabled,
        "paused": status.paused,
        "size": Some(status.size).filter(|size| *size > 0),
        "members": Value::from_iter(status.members.iter().map(member)),
        "notes": status.notes,
    })
}
