//! Connections, and HTTP/1.1 over them.

mod connection;
pub(crate) mod headers;
mod http_client;
pub(crate) mod json;
pub(crate) mod padding;
pub(crate) mod pieces;
pub(crate) mod renewals;
pub(crate) mod time;
mod url;

pub(crate) use connection::accept;
pub(crate) use http_client::{HttpClient, HttpError, HttpRequest, IDLE_CONNECTIONS_MAX, read_body};
pub(crate) use url::PeerUrl;
