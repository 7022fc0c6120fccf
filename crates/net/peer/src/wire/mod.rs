//! Connections, and HTTP/1.1 over them.

mod batch;
mod connection;
mod dial;
pub(crate) mod headers;
mod http_client;
pub(crate) mod json;
pub(crate) mod pieces;
pub(crate) mod time;
mod url;

pub(crate) use batch::BatchClient;
pub use connection::Socket;
pub(crate) use connection::{AsyncSocket, Connection};
pub(crate) use http_client::{HttpClient, HttpError, HttpRequest, read_body};
pub(crate) use url::PeerUrl;
