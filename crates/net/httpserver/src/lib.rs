//! HTTP connections of clients, on tokio.
//!
//! [`serve`] serves an HTTP/2 connection with the protocol of the crate `http2`. HTTP/1 connections are served by
//! `hyper` on a [`MonitoredStream`]. [`Rewind`] tells the two apart by their first bytes. [`ConnectionState`] tracks a
//! connection's activity for limits and shutdown, and has its account, to which both protocols charge what they hold.
//! [`ConnectionLimiter`] bounds their number. [`framing`] has the format of gRPC messages, and [`MessageDecoder`] and
//! [`GzipBody`] handle compressed ones. [`PagePolicy`] keeps out the web pages of other sites.

mod call;
mod compression;
mod connection_state;
mod control;
mod driver;
pub mod framing;
mod headers;
mod held;
mod limiter;
mod memory;
mod monitored_stream;
mod paced_body;
mod request_body;
mod rewind;
mod serve;
mod wakeups;
mod web_pages;

pub use compression::{DecodeError, GzipBody, MessageDecoder, set_gzip_encoding, strip_gzip_encoding};
pub use connection_state::{ActiveCall, ConnectionState};
pub use headers::find_header;
pub use limiter::{ConnectionLimiter, CountFiles, Excess, Slot};
pub use monitored_stream::MonitoredStream;
pub use paced_body::PacedBody;
pub use request_body::{Cancelled, IncomingBody};
pub use rewind::{Protocol, Rewind};
pub use serve::{CallParts, ConnectionOptions, ResponseBody, ResponseKind, Service, serve};
pub use web_pages::{PagePolicy, remove_browser_headers};

#[cfg(test)]
mod tests;
