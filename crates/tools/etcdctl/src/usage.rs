//! `usage`

use cli::exit::Exit;
use cli::{Command, Invocation};
use client::methods;
use proto::quoratepb::UsageRequest;

use crate::context;

cli::flags! {
    FLAGS:
    DEPTH: i64 = "depth", "1", "number of levels to show below the prefix; 0 shows only the total";
    LIMIT: i64 = "limit", "100", "maximum number of rows, at most 10000";
    HISTORY: bool = "history", "false", "add a column with the size of earlier revisions";
}

pub const COMMAND: Command = Command {
    name: "usage",
    args_usage: "[options] [prefix]",
    short: "Shows keys, bytes, writes and watchers by prefix",
    long: "Shows keys, bytes, writes and watchers by prefix, the largest first. Each level of a prefix ends with '/'.\n\n\
           Bytes are the size of the current keys and values, without history. Writes are the puts and deletions of about\n\
           the last ten seconds. Watchers are counted only on the member that answers.",
    example: concat!(
        "  @NAME@ usage\n",
        "  @NAME@ usage /registry/ --depth 2\n",
        "  @NAME@ usage app/ --depth 0 -w json"
    ),
    flags: FLAGS,
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() > 1 {
        return Err(Exit::bad_args("usage command accepts one prefix at most"));
    }
    let (depth, limit) = (invocation.flags.get(DEPTH), invocation.flags.get(LIMIT));
    for (name, value) in [("depth", depth), ("limit", limit)] {
        if value < 0 {
            return Err(Exit::bad_args(format!("--{name} must not be negative")));
        }
    }
    let request = UsageRequest { prefix: invocation.args.first().cloned().unwrap_or_default().into(), depth, limit };
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.call_quorate(&methods::USAGE, request).await?.map_err(explain)?;
        ctx.printer.print_usage(&response, invocation.flags.get(HISTORY))
    })
}

fn explain(error: client::Error) -> Exit {
    match error.code() {
        client::Code::Unimplemented => {
            Exit::error("this endpoint does not report usage; only members that run Quorate do")
        }
        _ => error.into(),
    }
}
