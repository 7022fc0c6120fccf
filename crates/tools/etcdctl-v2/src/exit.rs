//! How the commands of the v2 API run and end: their exit codes and error messages.

use std::fmt::Display;

use cli::Invocation;
use cli::exit::{ERROR, Exit};

use crate::client::cluster::{Cluster, RequestError};

/// No endpoint answered the request for the list of members.
pub const BAD_CONNECTION: u8 = 2;
pub const UNKNOWN_COMMAND: u8 = 3;
/// The server returned an error, or no endpoint answered a later request.
pub const SERVER_ERROR: u8 = 4;
/// Not all members are healthy.
pub const UNHEALTHY: u8 = 5;

/// Runs a command on a new runtime.
pub fn run(command: impl Future<Output = Result<(), Exit>>) -> Result<(), Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| fail(ERROR, format!("cannot start: {error}")))?;
    // Boxed, so that the runtime is compiled once and not for each command.
    let command: std::pin::Pin<Box<dyn Future<Output = _> + '_>> = Box::pin(command);
    let outcome = runtime.block_on(command);
    runtime.shutdown_background();
    outcome
}

/// Like [`run`], with a cluster whose members are known.
pub fn with_cluster(
    invocation: &Invocation,
    command: impl AsyncFnOnce(&mut Cluster) -> Result<(), Exit>,
) -> Result<(), Exit> {
    run(async {
        let mut cluster = Cluster::open_synced(invocation).await?;
        command(&mut cluster).await
    })
}

/// Prints a line to stderr and ends with this code.
pub fn fail(code: u8, text: impl Display) -> Exit {
    cli::errln!("{text}");
    Exit::silent(code)
}

/// Wrong arguments of a command on keys.
pub fn usage_error(text: &str) -> Exit {
    fail(ERROR, format!("Error:  {text}"))
}

/// A failed request of a command on keys, or one that no endpoint answered.
pub fn server_error(code: u8, error: &RequestError) -> Exit {
    fail(code, format!("Error:  {}", error.with_details()))
}

/// A failed request of a command on members, users or roles.
pub fn plain_error(error: RequestError) -> Exit {
    fail(ERROR, error)
}
