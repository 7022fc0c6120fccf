//! The JSON gateway of the program, over plain sockets.

mod bad;
mod calls;
mod differential;
mod sockets;
mod streams;

use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use testkit::http::Exchange;
use testkit::ports::free_ports;
use testkit::server::TempServer;

/// How long anything may take before a test gives up.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a single member with these additional arguments.
fn server(words: &[&str]) -> TempServer {
    TempServer::start(Path::new(env!("CARGO_BIN_EXE_etcd")), free_ports(2), words).expect("the server starts")
}

/// Sends a POST and waits for the head of its answer.
fn post(server: &TempServer, path: &str, headers: &[(&str, &str)], body: &str) -> (u16, Exchange) {
    let mut exchange = Exchange::begin(&server.address, "POST", path, headers, Some(body.as_bytes())).expect("sent");
    exchange.set_timeout(TIMEOUT).expect("set");
    let status = exchange.head().expect("an answer");
    (status, exchange)
}

/// Makes a call. Returns the response as JSON, or as a string if it is not JSON.
fn call(server: &TempServer, path: &str, body: &str) -> (u16, Value) {
    let (status, mut exchange) = post(server, path, &[], body);
    (status, value(&exchange.rest().expect("a body")))
}

fn value(text: &[u8]) -> Value {
    serde_json::from_slice(text).unwrap_or_else(|_| String::from_utf8_lossy(text).into())
}

/// The next line of a stream.
fn next(exchange: &mut Exchange) -> Value {
    value(&exchange.line().expect("readable").expect("one more line"))
}
