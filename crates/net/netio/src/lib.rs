//! Connections as streams of bytes: how they are opened and accepted, and when they time out.
//!
//! Above TLS, this crate knows only the handshakes with proxies and the client side of HTTP/1.

mod dial;
pub mod http1;
mod no_proxy;
mod outbound_proxy;
mod stream;
mod timeout_stream;
mod tunnel;

pub use dial::{
    DialError, KEEPALIVE_IDLE, KEEPALIVE_INTERVAL, connect_first, connect_tcp, connect_unix, keep_alive_after, resolve,
};
pub use outbound_proxy::{InvalidProxy, OutboundProxy, ProxyEnvironment, ProxyPolicy, ProxyProtocol};
pub use stream::{Accepted, Duplex, Stream, canonical};
pub use timeout_stream::TimeoutStream;
pub use tunnel::join_host_port;
