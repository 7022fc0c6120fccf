//! `defrag`

use std::time::{Duration, Instant};

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use client::methods;
use ctl_common::offline;
use gotext::format_duration;
use proto::etcdserverpb::DefragmentRequest;

use crate::context::{self, CLUSTER, Context};

/// How long to wait while another process holds the file.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

cli::flags! {
    FLAGS:
    CLUSTER;
    DATA_DIR: String = "data-dir", "", "defragment a data directory that is not in use", hidden();
}

pub const COMMAND: Command = Command {
    name: "defrag",
    short: "Defragments the database of each endpoint",
    example: "  @NAME@ defrag --cluster",
    flags: FLAGS,
    args: PositionalArgs::AtMost(0),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let data_dir = invocation.flags.get(DATA_DIR);
    if !data_dir.is_empty() {
        cli::errln!("Deprecated: Use `etcdutl defrag` instead.\n");
        return offline::defragment(data_dir, Some(LOCK_TIMEOUT));
    }
    context::run(invocation, async |ctx| {
        let mut failed = false;
        for endpoint in ctx.selected_endpoints(invocation).await? {
            failed |= !defragment(ctx, &endpoint).await?;
        }
        if failed { Err(Exit::silent(1)) } else { Ok(()) }
    })
}

/// Defragments an endpoint and prints the result. Returns whether it succeeded.
async fn defragment(ctx: &Context, endpoint: &str) -> Result<bool, Exit> {
    let begun = Instant::now();
    let response = ctx.call_endpoint(endpoint, &methods::DEFRAGMENT, DefragmentRequest {}).await?;
    let took = format_duration(begun.elapsed().as_nanos() as i128);
    match response {
        Ok(_) => print(&format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n"))?,
        Err(error) => {
            cli::errln!("Failed to defragment etcd member[{endpoint}]. took {took}. ({error})");
            return Ok(false);
        }
    }
    Ok(true)
}
