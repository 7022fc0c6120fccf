//! Connections as streams of bytes: how they are opened and accepted, and when they time out.
//!
//! This crate reads and writes no protocol above TLS.

mod dial;
mod stream;
mod timeout_stream;

pub use dial::{
    DialError, KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, connect_first, connect_tcp, connect_unix, keep_alive, resolve,
};
pub use stream::{Accepted, Duplex, Stream, canonical};
pub use timeout_stream::TimeoutStream;
