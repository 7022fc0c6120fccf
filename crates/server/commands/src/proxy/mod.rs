//! The subcommands `etcd gateway`, `etcd grpc-proxy` and `etcd discovery`: their flags and start. The crate `proxy`
//! does the work of the first two.

mod discovery;
pub mod discovery_server;
mod endpoints;
mod gateway;
mod grpc;
pub mod v2;

use std::future::Future;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::ExitCode;

use cli::exit::{ERROR, Exit};
use cli::{Command, Program};
use tokio::net::TcpListener;
use tokio::sync::watch;

use ::discovery::StubResolver;
use config::{LogFormat, LogLevel, go_io_text};
use runtime::exit;
use runtime::service_manager;
use sockets::tcp;
use telemetry::logging::{self, Sinks, lines};

static PROGRAM: Program =
    Program { root: &ROOT, options_command: false, repeats_errors: false, shows_description: true, completion: None };

static ROOT: Command = Command {
    name: "etcd",
    short: "Proxies and the discovery service",
    subcommands: &[gateway::COMMAND, grpc::COMMAND, discovery::COMMAND],
    ..Command::DEFAULT
};

/// The names of the subcommands.
pub fn names() -> impl Iterator<Item = &'static str> {
    ROOT.subcommands.iter().map(|command| command.name)
}

/// The flags of one subcommand.
pub fn flags(name: &str) -> impl Iterator<Item = &'static cli::Flag> {
    let commands = ROOT.subcommands.iter().filter(move |command| command.name == name);
    commands.flat_map(|command| command.subcommands).flat_map(|start| start.flags)
}

/// Writes their sections of the manual page.
pub fn manual(page: &mut roff::Roff) {
    cli::manual::commands(page, &[&ROOT]);
}

/// Runs the subcommand that the arguments of the process name.
pub fn main() -> ExitCode {
    cli::main(&PROGRAM)
}

/// Exits with this line on stderr.
fn refused(line: impl std::fmt::Display) -> Exit {
    // The exit code reports the failure even if stderr is closed.
    writeln!(io::stderr(), "{line}").unwrap_or_default();
    Exit::silent(ERROR)
}

/// Initializes logging to stderr.
fn log(debug: bool) -> Result<(), Exit> {
    let level = if debug { LogLevel::Debug } else { LogLevel::Info };
    logging::init(Sinks::open(&["stderr".to_owned()], None).map_err(refused)?, level, LogFormat::Json);
    lines::running(&logging::arguments());
    Ok(())
}

/// Listens on an address in the form `host:port`.
async fn listen(address: &str) -> Result<TcpListener, Exit> {
    // As in Go, an empty port is any free one.
    let with_port = if address.ends_with(':') { &format!("{address}0") } else { address };
    let Some((host, port)) = endpoints::host_and_port(with_port) else {
        return Err(refused(format!("listen tcp: address {address}: missing port in address")));
    };
    let resolver = StubResolver::system().map_err(refused)?;
    let Some(at) = endpoints::addresses(&resolver, host, port).await else {
        return Err(refused(format!("listen tcp: lookup {host}: no such host")));
    };
    bind(address, at[0], tcp::Options::default())
}

fn bind(address: &str, at: SocketAddr, options: tcp::Options) -> Result<TcpListener, Exit> {
    let listener = tcp::listen(at, options).and_then(TcpListener::from_std);
    listener.map_err(|error| refused(format!("listen tcp {address}: bind: {}", go_io_text(&error))))
}

fn runtime() -> Result<tokio::runtime::Runtime, Exit> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(refused)
}

/// Serves until a signal arrives, then waits for `serving` to finish.
async fn until_signal<T>(
    serving: impl Future<Output = T>,
    stop: watch::Sender<bool>,
) -> Result<Result<T, exit::Signal>, Exit> {
    let mut signals = exit::Signals::listen().map_err(refused)?;
    let mut serving = std::pin::pin!(serving);
    service_manager::ready();
    tokio::select! {
        ended = serving.as_mut() => Ok(Ok(ended)),
        signal = signals.caught() => {
            lines::received_signal(signal.name());
            stop.send_replace(true);
            serving.await;
            Ok(Err(signal))
        }
    }
}
