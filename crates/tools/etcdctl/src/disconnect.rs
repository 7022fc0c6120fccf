//! `disconnect`

use cli::exit::Exit;
use cli::{Command, Invocation, print};
use client::{Code, methods};
use ctl_common::print::Format;
use proto::quoratepb::DisconnectRequest;
use serde_json::{Value, json};

use super::context::{self, CLUSTER};

cli::flags! {
    FLAGS:
    CLUSTER.with_help("use all endpoints from the cluster member list");
}

pub const COMMAND: Command = Command {
    name: "disconnect",
    args_usage: "[options] <caller>",
    short: "Closes the connections of a caller",
    long: "Closes the connections of a caller, and frees all that they hold.\n\n\
           A caller is a user, a name in a certificate, or an IP address. It can connect again, so use 'limit set user' to\n\
           limit it. If authentication is on, you need the role root.",
    example: "  @NAME@ disconnect --cluster 10.0.0.7",
    flags: FLAGS,
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let [caller] = &invocation.args[..] else { return Err(Exit::bad_args("disconnect needs 1 argument: the caller")) };
    let caller = String::from_utf8_lossy(caller).into_owned();
    context::run(invocation, async |ctx| {
        let (mut closed, mut failures) = (Vec::new(), Vec::new());
        for endpoint in ctx.selected_endpoints(invocation).await? {
            let request = DisconnectRequest { caller: caller.clone() };
            match ctx.call_endpoint(&endpoint, &methods::DISCONNECT, request).await? {
                Ok(response) => closed.push((endpoint, response.connections)),
                Err(error) if error.code() == Code::Unimplemented => {
                    failures.push(format!("{endpoint}: this server can't disconnect a caller"));
                }
                Err(error) => failures.push(format!("{endpoint}: {error}")),
            }
        }
        print(&text_of(&closed, ctx.printer.format))?;
        if failures.is_empty() && closed.iter().all(|(_, count)| *count == 0) {
            failures.push(format!(
                "{} has no connection to these members; 'top' lists their callers",
                gotext::quote(&caller)
            ));
        }
        if failures.is_empty() { Ok(()) } else { Err(Exit::error(failures.join("\n"))) }
    })
}

fn text_of(closed: &[(String, i64)], format: Format) -> String {
    if format == Format::Json {
        let rows = closed.iter().map(|(endpoint, count)| json!({"endpoint": endpoint, "connections": count}));
        return format!("{}\n", Value::from_iter(rows));
    }
    let line = |(endpoint, count): &(String, i64)| {
        format!("{endpoint}: closed {count} connection{}\n", if *count == 1 { "" } else { "s" })
    };
    closed.iter().map(line).collect()
}
