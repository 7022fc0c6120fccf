//! `del`

use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, Values};
use client::methods;
use ctl_common::key_range::{self, FROM_KEY, PREFIX};
use ctl_common::print::Output;
use gotext::quote_bytes;
use proto::etcdserverpb::DeleteRangeRequest;

use crate::context;

const CANCEL_DELAY: Duration = Duration::from_secs(2);

cli::flags! {
    pub FLAGS:
    PREFIX.with_help("delete all keys with this prefix");
    FROM_KEY.with_help("delete all keys greater than or equal to this one");
    PREV_KV: bool = "prev-kv", "false", "show the deleted key-value pairs";
    RANGE: bool = "range", "false", "delete a range immediately, without a delay for cancellation";
}

pub const COMMAND: Command = Command {
    name: "del",
    args_usage: "[options] <key> [range_end]",
    short: "Deletes a key or a range of keys, excluding range_end",
    example: concat!(
        "  @NAME@ del greeting\n\n",
        "  @NAME@ del --prefix job/ --prev-kv\n\n",
        "  @NAME@ del --range a m",
    ),
    flags: FLAGS,
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let request = request(&invocation.flags, &invocation.args)?;
    if let [key, end] = invocation.args.as_slice()
        && !invocation.flags.get(RANGE)
    {
        cli::errln!(
            "Warning: Keys between {} and {} will be deleted. Please interrupt the command within next 2 seconds to \
             cancel. You can provide `--range` flag to avoid the delay.",
            quote_bytes(key),
            quote_bytes(end)
        );
        std::thread::sleep(CANCEL_DELAY);
    }
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::DELETE_RANGE, request).await?;
        ctx.printer.print(&Output::Delete(&response))
    })
}

/// Builds the request of a command line.
pub fn request(flags: &Values, args: &[Vec<u8>]) -> Result<DeleteRangeRequest, Exit> {
    if args.is_empty() || args.len() > 2 {
        return Err(Exit::bad_args("del command needs one argument as key and an optional argument as range_end"));
    }
    key_range::check_exclusive_flags(flags)?;
    let (key, range_end) = key_range::from_args(flags, args)?;
    Ok(DeleteRangeRequest { key, range_end, prev_kv: flags.get(PREV_KV) })
}
