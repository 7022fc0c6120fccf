//! The identity of this member and the settings of the transport.

use std::net::IpAddr;
use std::time::Duration;

use state::Version;

/// The identity of this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub member: u64,
    pub cluster: u64,
    /// The reported release. `--compat-version` can lower it.
    pub version: Version,
    /// The URLs at which peers reach this member. It sends them to members that don't know it yet.
    pub peer_urls: Vec<String>,
}

/// The settings of the transport.
#[derive(Clone, Debug)]
pub struct Config {
    pub identity: Identity,
    pub dialing: Dialing,
    pub limits: Limits,
    /// Accepts TLS connections at `https` URLs.
    pub acceptor: Option<tls::Acceptor>,
}

/// How to open connections to other members, and how long reads and writes may stall in both directions.
#[derive(Clone, Debug)]
pub struct Dialing {
    /// The limit for opening a connection. A TLS handshake has ten more seconds.
    pub timeout: Duration,
    /// The longest time without received data on a stream, or before a request.
    pub read_timeout: Duration,
    /// The longest time in which the other end accepts no data.
    pub write_timeout: Duration,
    /// The local address of TCP connections. If there is none, the system chooses one.
    pub local_address: Option<IpAddr>,
    /// Opens TLS connections to `https` URLs. If there is none, such URLs are unreachable.
    pub connector: Option<tls::Connector>,
}

impl Dialing {
    /// The timeouts that etcd uses with this election timeout.
    pub fn new(election_timeout: Duration) -> Dialing {
        let timeout = Duration::from_secs(1) + election_timeout;
        Dialing { timeout, read_timeout: IO_TIMEOUT, write_timeout: IO_TIMEOUT, local_address: None, connector: None }
    }
}

impl Config {
    /// The timeouts that etcd uses with this election timeout, and the default limits.
    pub fn new(identity: Identity, election_timeout: Duration) -> Config {
        Config { identity, dialing: Dialing::new(election_timeout), limits: Limits::default(), acceptor: None }
    }
}

/// The limits of the transport. The crate's documentation says what happens at each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Messages in the queue of a stream.
    pub stream_messages_max: usize,
    /// Bytes in the queue of a stream. A single message may exceed it.
    pub stream_bytes_max: usize,
    /// Messages that wait to be posted to a peer.
    pub pipeline_messages_max: usize,
    /// Bytes that wait to be posted to a peer. A single message may exceed it.
    pub pipeline_bytes_max: usize,
    /// Messages and bytes that wait for the transport's thread.
    pub inbox_messages_max: usize,
    pub inbox_bytes_max: usize,
    /// Concurrent snapshots, in each direction.
    pub snapshots_max: usize,
    /// Accepted connections, in total and from one address.
    pub connections_max: usize,
    pub connections_per_address_max: usize,
    /// Known senders that are in no member list.
    pub remotes_max: usize,
    /// Bytes in the body of a raft message that arrives in a request of its own, and in all such bodies together.
    pub body_bytes_max: usize,
    pub bodies_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            stream_messages_max: 4096,
            stream_bytes_max: 64 << 20,
            pipeline_messages_max: 64,
            pipeline_bytes_max: 32 << 20,
            inbox_messages_max: 16384,
            inbox_bytes_max: 256 << 20,
            snapshots_max: 16,
            connections_max: 1024,
            connections_per_address_max: 256,
            remotes_max: 64,
            body_bytes_max: 64 << 20,
            bodies_bytes_max: 256 << 20,
        }
    }
}

/// etcd's timeout for reads and writes between members.
const IO_TIMEOUT: Duration = Duration::from_secs(5);
/// etcd's timeout for a TLS handshake with another member.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval of heartbeats on idle streams. Three fit into [`IO_TIMEOUT`], which etcd's members always use, whatever
/// this member's own timeouts are.
pub(crate) const LINK_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(1667);
/// The shortest time between two attempts to open a stream, or after a failed handshake.
pub(crate) const DIAL_BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The longest time between two attempts to open a stream, or after a failed handshake.
pub(crate) const DIAL_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The limit for a whole request with a raft message.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_mins(5);
/// The lowest version of a peer.
pub(crate) const MIN_CLUSTER_VERSION: Version = Version::V3_0;
