//! `member`

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag, parse_uint};
use client::methods;
use ctl_common::print::Output;
use proto::etcdserverpb::{
    MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
};

use crate::{automation, context};

const PEER_URLS: TypedFlag<String> = TypedFlag::new("peer-urls", "", "peer URLs of the member, separated by commas");

cli::flags! {
    ADD_FLAGS:
    PEER_URLS;
    LEARNER: bool = "learner", "false", "add it as a learner, a member without a vote";
}

cli::flags! {
    LIST_FLAGS:
    CONSISTENCY: String = "consistency", "l", "l for linearizable, s for serializable";
}

pub const COMMAND: Command = Command {
    name: "member",
    short: "Manages the members of the cluster",
    subcommands: &[
        Command {
            name: "add",
            args_usage: "<memberName> [options]",
            short: "Adds a member to the cluster",
            example: "  @NAME@ member add m4 --peer-urls=http://10.0.0.4:2380 --learner",
            long: "Adds a member to the cluster.\n\nThe simple format ends with the settings for the new member.",
            flags: ADD_FLAGS,
            run: Some(add),
            ..Command::DEFAULT
        },
        Command {
            name: "remove",
            args_usage: "<memberID>",
            short: "Removes a member from the cluster",
            example: "  @NAME@ member remove 8e9e05c52164694d",
            run: Some(remove),
            ..Command::DEFAULT
        },
        Command {
            name: "update",
            args_usage: "<memberID> [options]",
            short: "Changes the peer URLs of a member",
            example: "  @NAME@ member update 8e9e05c52164694d --peer-urls=http://10.0.0.5:2380",
            flags: &[PEER_URLS.flag],
            run: Some(update),
            ..Command::DEFAULT
        },
        Command {
            name: "list",
            short: "Lists all members of the cluster",
            example: "  @NAME@ member list -w table",
            long: "Lists all members of the cluster.\n\nThe simple format has one line for each member: ID, status, \
                   name, peer addresses, client addresses, is learner.",
            flags: LIST_FLAGS,
            args: PositionalArgs::AtMost(0),
            run: Some(list),
            ..Command::DEFAULT
        },
        Command {
            name: "promote",
            args_usage: "<memberID>",
            short: "Promotes a learner that has caught up to a voting member",
            example: "  @NAME@ member promote 8e9e05c52164694d",
            run: Some(promote),
            ..Command::DEFAULT
        },
        automation::CAN_STOP,
        super::compare::COMMAND,
        automation::READY,
        automation::REPAIR,
        automation::REPLACE,
    ],
    ..Command::DEFAULT
};

fn list(invocation: &Invocation) -> Result<(), Exit> {
    let linearizable = match invocation.flags.get(CONSISTENCY) {
        "l" => true,
        "s" => false,
        // etcd's message contains the default instead of the given value.
        _ => return Err(Exit::bad_feature("unknown consistency flag \"l\"")),
    };
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::MEMBER_LIST, MemberListRequest { linearizable }).await?;
        ctx.printer.print(&Output::Members(&response))
    })
}

fn add(invocation: &Invocation) -> Result<(), Exit> {
    let name = match invocation.args.as_slice() {
        [] => return Err(Exit::bad_args("member name not provided")),
        [_] => invocation.name(0)?,
        args => {
            let urls = (0..args.len()).map(|at| invocation.text(at)).filter(|arg| arg.starts_with("http"));
            let hints = urls.map(|url| format!(", did you mean --peer-urls={url}"));
            return Err(Exit::bad_args(format!("too many arguments{}", hints.collect::<String>())));
        }
    };
    let urls = given_urls(invocation)?;
    context::run_with_login(invocation, async |ctx| {
        let peer_urls = checked(urls)?;
        let request = MemberAddRequest { peer_urls, is_learner: invocation.flags.get(LEARNER) };
        let response = ctx.timed_client().call(&methods::MEMBER_ADD, request).await?;
        let peer_urls = invocation.flags.get(PEER_URLS);
        ctx.printer.print(&Output::Added { name: &name, peer_urls, response: &response })
    })
}

fn remove(invocation: &Invocation) -> Result<(), Exit> {
    let id = member_id(invocation)?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::MEMBER_REMOVE, MemberRemoveRequest { id }).await?;
        ctx.printer.print(&Output::Removed(id, &response))
    })
}

fn update(invocation: &Invocation) -> Result<(), Exit> {
    let id = member_id(invocation)?;
    let urls = given_urls(invocation)?;
    context::run_with_login(invocation, async |ctx| {
        let request = MemberUpdateRequest { id, peer_urls: checked(urls)? };
        let response = ctx.timed_client().call(&methods::MEMBER_UPDATE, request).await?;
        ctx.printer.print(&Output::Updated(id, &response))
    })
}

fn promote(invocation: &Invocation) -> Result<(), Exit> {
    let id = member_id(invocation)?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::MEMBER_PROMOTE, MemberPromoteRequest { id }).await?;
        ctx.printer.print(&Output::Promoted(id, &response))
    })
}

fn member_id(invocation: &Invocation) -> Result<u64, Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("member ID is not provided"));
    }
    parse_uint(&invocation.text(0), 16)
        .map_err(|why| Exit::bad_args(format!("bad member ID arg ({why}), expecting ID in Hex")))
}

fn given_urls(invocation: &Invocation) -> Result<Vec<String>, Exit> {
    match invocation.flags.get(PEER_URLS) {
        "" => Err(Exit::bad_args("member peer urls not provided")),
        list => Ok(list.split(',').map(str::to_owned).collect()),
    }
}

/// Returns the URLs unchanged, or the error of Go's client if one is invalid.
fn checked(urls: Vec<String>) -> Result<Vec<String>, Exit> {
    for url in &urls {
        usertext::parse_url(url).map_err(Exit::error)?;
    }
    Ok(urls)
}
