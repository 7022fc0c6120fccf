//! The `etcd gateway start` command.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation, PositionalArgs};
use proxy::gateway::{Endpoint, Options, serve};
use tokio::sync::watch;

use super::endpoints::{self, DOMAIN, INSECURE, SERVICE, addresses, host_and_port};
use super::{bind, log, refused, runtime, until_signal};
use discovery::StubResolver;
use runtime::exit;
use sockets::tcp;
use telemetry::logging::{self, lines};

pub const COMMAND: Command = Command {
    name: "gateway",
    short: "Forwards TCP connections to a cluster",
    subcommands: &[Command {
        name: "start",
        short: "Starts the gateway",
        long: "Accepts TCP connections and forwards each to an available endpoint.",
        flags: FLAGS,
        args: PositionalArgs::AtMost(0),
        run: Some(start),
        ..Command::DEFAULT
    }],
    ..Command::DEFAULT
};

cli::flags! {
    FLAGS:
    LISTEN_ADDR: String = "listen-addr", "127.0.0.1:23790", "listen address";
    ENDPOINTS: Vec<String> = "endpoints", "127.0.0.1:2379",
        "endpoints of the cluster; of a URL, only host and port are used";
    DOMAIN;
    SERVICE;
    INSECURE;
    TRUSTED_CA_FILE: String = "trusted-ca-file", "", "CA certificates that verify endpoints from SRV records";
    RETRY_DELAY: Duration = "retry-delay", "1m0s", "delay before a failed endpoint is tried again";
}

/// Exits with a message on stdout, as etcd's gateway does for these errors.
fn exit_with(text: &str) -> Exit {
    // The exit code reports the failure even if stdout is closed.
    io::stdout().write_all(text.as_bytes()).unwrap_or_default();
    Exit::silent(ERROR)
}

fn start(call: &Invocation) -> Result<(), Exit> {
    log(false)?;
    let ended = runtime()?.block_on(run(call))?;
    match ended {
        Err(signal) => exit::exit_by_signal(signal),
        Ok(()) => Ok(()),
    }
}

async fn run(call: &Invocation) -> Result<Result<(), exit::Signal>, Exit> {
    let listen = call.flags.get(LISTEN_ADDR);
    let Some((host, port)) = host_and_port(listen) else {
        return Err(exit_with(&format!("failed to validate listen address: {listen}\n")));
    };
    let found = endpoints::endpoints(&call.flags, ENDPOINTS, call.flags.get(TRUSTED_CA_FILE)).await?;
    let resolver = StubResolver::system().map_err(refused)?;
    let Some(own) = addresses(&resolver, host, port).await else {
        return Err(exit_with(&format!("failed to resolve listen host: {host}\n")));
    };
    let mut endpoints = Vec::new();
    for found in found {
        let parse_error = || exit_with(&format!("error parsing endpoint {}", gotext::quote(&found.url)));
        // The gateway forwards bytes, so any scheme will do.
        let without_scheme = found.url.split_once("://").map_or(found.url.as_str(), |(_, rest)| rest);
        let address = usertext::parse_endpoint(without_scheme, false).map_err(|_| parse_error())?.authority;
        let (host, port) = host_and_port(&address).ok_or_else(parse_error)?;
        check_loop(&resolver, &address, host, port, &own).await?;
        endpoints.push(Endpoint { address, priority: found.priority, weight: found.weight });
    }
    if endpoints.is_empty() {
        return Err(exit_with("no endpoints found\n"));
    }
    let listener = bind(listen, own[0], tcp::Options::of_gateway())?;
    let addresses: Vec<String> = endpoints.iter().map(|endpoint| endpoint.address.clone()).collect();
    let [version, commit] = lines::build_fields();
    logging::info("ready to proxy client requests", &[("endpoints", addresses.into()), version, commit]);
    // A delay of zero would retry in a busy loop.
    let retry_delay = call.flags.get(RETRY_DELAY).max(Duration::from_millis(10));
    let (stop, mut stopped) = watch::channel(false);
    let serving = async {
        tokio::select! {
            () = serve(listener, Options { endpoints, retry_delay }) => {}
            _ = stopped.wait_for(|stop| *stop) => {}
        }
    };
    until_signal(serving, stop).await
}

/// Fails if an endpoint is the gateway itself, which would forward connections to itself forever.
async fn check_loop(
    resolver: &StubResolver,
    address: &str,
    host: &str,
    port: u16,
    own: &[SocketAddr],
) -> Result<(), Exit> {
    // A name that can't be resolved now may resolve later.
    let theirs = addresses(resolver, host, port).await.unwrap_or_default();
    let is_own = |at: &&SocketAddr| {
        own.iter()
            .any(|own| own == *at || (own.ip().is_unspecified() && at.ip().is_loopback() && own.port() == at.port()))
    };
    match theirs.iter().find(is_own) {
        Some(at) => Err(exit_with(&format!(
            "SRV or endpoint ({address}->{at}) should not resolve to the gateway listen addr ({})\n",
            own[0]
        ))),
        None => Ok(()),
    }
}
