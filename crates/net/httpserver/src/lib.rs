//! HTTP connections of clients, on tokio.
//!
//! [`serve`] serves an HTTP/2 connection with the protocol of the crate `http2`. HTTP/1 connections are served by
//! `hyper` on a [`MonitoredStream`]. [`Rewind`] tells the two apart by their first bytes. [`ConnectionState`] tracks a
//! connection's activity for limits and shutdown, and its [`Backlog`] bounds the responses that a client has not read.
//! [`MessageDecoder`] and [`GzipBody`] handle compressed gRPC messages.

mod backlog;
mod call;
mod compression;
mod connection_state;
mod control;
mod monitored_stream;
mod request_body;
mod rewind;
mod serve;
mod wakeups;

pub use backlog::{Backlog, LargeResponsePermit};
pub use compression::{DecodeError, GzipBody, MessageDecoder, set_gzip_encoding, strip_gzip_encoding};
pub use connection_state::{ActiveCall, ConnectionState};
pub use monitored_stream::MonitoredStream;
pub use request_body::{Cancelled, IncomingBody};
pub use rewind::{Protocol, Rewind};
pub use serve::{CallParts, ConnectionOptions, ResponseBody, ResponseKind, Service, serve};

#[cfg(test)]
mod tests;
