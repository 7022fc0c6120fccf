//! `member repair`

use autopilot::name_of;
use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::{Code, methods};
use proto::etcdserverpb::MemberListRequest;
use proto::quoratepb::RepairRequest;

use super::members::find;
use crate::context;

pub const COMMAND: Command = Command {
    name: "repair",
    args_usage: "<name or ID>",
    short: "Replaces the database of a member with that of another member",
    long: "Replaces the database of a member with that of another member.\n\n\
           Use it if `doctor` says that a member's data is damaged, or differs from that of the majority. The member fetches\n\
           a verified database, and restarts itself. It keeps its ID and its log. Its old database stays in its data directory.",
    example: "  @NAME@ member repair m2",
    is_addition: true,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("member repair needs the name or ID of one member"));
    }
    context::run(invocation, async |ctx| {
        // A damaged member may be unable to make a linearizable read.
        let request = MemberListRequest { linearizable: false };
        let members = ctx.client.until(Some(ctx.deadline())).call(&methods::MEMBER_LIST, request).await?.members;
        let member = find(members.iter(), &invocation.text(0))?;
        let name = name_of(member);
        let mut failure = "it has not started".to_owned();
        for url in &member.client_urls {
            let client = ctx.quiet_client(url, true)?.until(Some(ctx.deadline()));
            failure = match client.call(&methods::REPAIR, RepairRequest { member_id: member.id }).await {
                Ok(response) => {
                    let donor = members.iter().find(|donor| donor.id == response.donor_id);
                    let donor = donor.map_or_else(|| format!("{:x}", response.donor_id), name_of);
                    return print(&format!("{name} fetches the database of {donor}; `doctor` shows when it is done\n"));
                }
                Err(error) if error.code() == Code::Unimplemented => "it runs etcd; use `member replace`".to_owned(),
                Err(error) => error.to_string(),
            };
        }
        Err(Exit::error(format!("cannot repair {name}: {failure}")))
    })
}
