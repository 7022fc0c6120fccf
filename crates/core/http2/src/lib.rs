//! The server's side of HTTP/2 (RFC 9113), made for many small calls.
//!
//! A [`Connection`] is a plain state machine: it takes the bytes that were read from the client and the current time,
//! and returns [`Event`]s and the bytes to write. It has no sockets, no clock, no threads and no async runtime.
//!
//! The memory of a connection is bounded, whatever its client sends:
//!
//! - A header block has at most [`Config::header_bytes_max`] bytes, encoded and decoded.
//! - Open streams take at most [`Config::streams_bytes_max`] bytes; further ones are refused.
//! - Unread request data is bounded by the flow-control windows.
//! - Unsent responses are the caller's choice: it learns with [`Event::Drained`] when a stream needs more data.
//! - Replies to control frames that the client does not read end the connection, as do floods of frames that cost more
//!   to handle than to send (see `connection::budget`).
//!
//! The `h2` crate has no equivalent of gRPC's limit on client pings (`--grpc-keepalive-min-time`), and rejects an
//! `:authority` that is not valid in a URI, which some etcd clients send.

mod connection;
mod error;
mod frame;
mod head;
mod hpack;
mod output;
mod stream;

pub use connection::{Config, Connection, Event, Request};
pub use error::{ConnectionError, ErrorCode};
pub use head::Head;
pub use output::Output;

/// The client connection preface.
pub const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
