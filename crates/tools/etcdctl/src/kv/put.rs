//! `put`

use std::io::Read;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, Values, parse_int};
use client::methods;
use ctl_common::print::Output;
use proto::etcdserverpb::PutRequest;

use crate::context;

cli::flags! {
    pub FLAGS:
    LEASE: String = "lease", "0", "ID of the lease to attach to the key, in hexadecimal";
    PREV_KV: bool = "prev-kv", "false", "show the previous key-value pair";
    IGNORE_VALUE: bool = "ignore-value", "false", "keep the current value";
    IGNORE_LEASE: bool = "ignore-lease", "false", "keep the current lease";
}

pub const COMMAND: Command = Command {
    name: "put",
    args_usage: "[options] <key> <value> (<value> can also be given from stdin)",
    short: "Writes a key",
    example: concat!(
        "  @NAME@ put greeting hello\n",
        "  @NAME@ put config < config.yaml\n",
        "  @NAME@ put job/1 running --lease=694d5765fc71500b\n",
        "  @NAME@ put k -- -5                             # a value that begins with -",
    ),
    long: "Writes a key.\n\nThe value is read from standard input if there is neither a value argument nor \
           --ignore-value.\nPut '--' before a key or value that begins with '-', otherwise it is parsed as a \
           flag:\n\n  put <key> -- <value>\n  put -- <key> <value>\n\nWithout --lease, the key is detached from its \
           lease. --ignore-lease keeps the current one.",
    flags: FLAGS,
    args: PositionalArgs::AtMost(2),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let request = request(&invocation.flags, &invocation.args, true)?;
    context::run_with_login(invocation, async |ctx| {
        let response = ctx.timed_client().call(&methods::PUT, request).await?;
        ctx.printer.print(&Output::Put(&response))
    })
}

/// Builds the request of a command line. In a transaction, the value cannot come from `stdin`.
pub fn request(flags: &Values, args: &[Vec<u8>], stdin: bool) -> Result<PutRequest, Exit> {
    let needs_value = || Exit::bad_args("put command needs 1 argument and input from stdin or 2 arguments");
    let key = args.first().ok_or_else(needs_value)?.clone().into();
    let (ignore_value, ignore_lease) = (flags.get(IGNORE_VALUE), flags.get(IGNORE_LEASE));
    if ignore_value && args.len() > 1 {
        return Err(Exit::bad_args("put command needs only 1 argument when 'ignore-value' is set"));
    }
    let value = match args.get(1) {
        _ if ignore_value => Vec::new(),
        Some(value) => value.clone(),
        None if stdin => read_all().filter(|value| !value.is_empty()).ok_or_else(needs_value)?,
        None => return Err(needs_value()),
    };
    let lease = parse_int(flags.get(LEASE), 16)
        .map_err(|why| Exit::bad_args(format!("bad lease ID ({why}), expecting ID in Hex")))?;
    Ok(PutRequest { key, value: value.into(), lease, prev_kv: flags.get(PREV_KV), ignore_value, ignore_lease })
}

fn read_all() -> Option<Vec<u8>> {
    let mut value = Vec::new();
    std::io::stdin().lock().read_to_end(&mut value).ok().map(|_| value)
}
