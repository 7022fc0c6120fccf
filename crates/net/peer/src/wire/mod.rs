//! Connections, and HTTP/1.1 over them.

mod connection;
pub(crate) mod handshake_probe;
pub(crate) mod handshakes;
pub(crate) mod headers;
mod http_client;
pub(crate) mod json;
pub(crate) mod padding;
pub(crate) mod pieces;
mod pool;
pub(crate) mod renewals;
pub(crate) mod time;
mod url;

pub(crate) use connection::{DialError, accept};
pub(crate) use http_client::{HttpClient, HttpError, HttpRequest, read_body};
pub(crate) use pool::{CONNECTIONS_MAX, Priority};
pub(crate) use url::PeerUrl;
