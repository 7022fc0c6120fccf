//! The caller to which a request is attributed in fair shares, limits and logs.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The user of a call, else the name in its certificate, else its address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CallerId {
    User(Arc<str>),
    /// The common name of a verified certificate, while authentication is off.
    Certificate(Arc<str>),
    /// Without the port, so that all connections of a machine count together.
    Address(IpAddr),
    /// A client on a Unix socket.
    Local,
}

impl CallerId {
    /// The caller of a connection without credentials. An IPv4 client of an IPv6 socket gets its IPv4 address.
    pub fn of_address(remote: Option<SocketAddr>) -> CallerId {
        remote.map_or(CallerId::Local, |remote| CallerId::Address(remote.ip().to_canonical()))
    }
}

impl fmt::Display for CallerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallerId::User(name) | CallerId::Certificate(name) => f.pad(name),
            CallerId::Address(address) => address.fmt(f),
            CallerId::Local => f.pad("local"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_connections_of_a_machine_are_one_caller() {
        let of = |text: &str| CallerId::of_address(text.parse().ok());
        assert_eq!(of("10.0.0.1:1"), of("[::ffff:10.0.0.1]:2"));
        assert_eq!(of("10.0.0.1:1").to_string(), "10.0.0.1");
        assert_eq!(CallerId::of_address(None).to_string(), "local");
    }
}
