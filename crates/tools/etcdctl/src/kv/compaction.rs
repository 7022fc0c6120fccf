//! `compaction`

use cli::exit::Exit;
use cli::{Command, Invocation, parse_int, print};
use client::methods;
use proto::etcdserverpb::CompactionRequest;

use crate::context;

cli::flags! {
    FLAGS:
    PHYSICAL: bool = "physical", "false", "wait until all old revisions are physically removed";
}

pub const COMMAND: Command = Command {
    name: "compaction",
    args_usage: "[options] <revision>",
    short: "Compacts the history before a revision",
    example: concat!(
        "  @NAME@ compaction 1234\n",
        "  @NAME@ compaction --physical 1234              # returns after the old revisions are removed",
    ),
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("compaction command needs 1 argument"));
    }
    let revision = parse_int(&invocation.text(0), 10).map_err(Exit::error)?;
    let request = CompactionRequest { revision, physical: invocation.flags.get(PHYSICAL) };
    context::run_with_login(invocation, async |ctx| {
        ctx.timed_client().call(&methods::COMPACT, request).await?;
        print(&format!("compacted revision {revision}\n"))
    })
}
