//! Events for metrics. Each method names etcd's metrics that it changes.

use std::time::Duration;

/// The sender of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sender<'a> {
    /// A member, or 0 for link heartbeats.
    Member(u64),
    /// A sender of which only the network address is known.
    Address(&'a str),
    /// The sender of a snapshot whose message is unreadable. Metrics call it `UNKNOWN_SNAPSHOT_SENDER`.
    UnknownSnapshot,
}

/// Receives events. All methods are called on the transport's thread.
#[expect(unused_variables, reason = "the names are the documentation of the defaults")]
pub trait Observer: Send + Sync + 'static {
    /// `etcd_network_peer_sent_bytes_total{To}`
    fn sent_bytes(&self, to: u64, bytes: u64) {}
    /// `etcd_network_peer_received_bytes_total{From}`
    fn received_bytes(&self, from: u64, bytes: u64) {}
    /// `etcd_network_peer_sent_failures_total{To}`
    fn sent_failures(&self, to: u64, messages: u64) {}
    /// `etcd_network_peer_received_failures_total{From}`
    fn received_failure(&self, from: Sender<'_>) {}
    /// `etcd_network_peer_round_trip_time_seconds{To}`, one sample
    fn round_trip(&self, to: u64, smoothed: Duration) {}
    /// `etcd_network_active_peers{Local,Remote}`, and `etcd_network_disconnected_peers_total` if the peer became
    /// inactive
    fn activity(&self, remote: u64, active: bool) {}
    /// Whether raft has any connection to the peer, also one that the peer has opened. No metric shows it.
    fn connected(&self, remote: u64, is_connected: bool) {}
    /// `etcd_network_snapshot_send_inflights_total{To}`, incremented
    fn snapshot_send_began(&self, to: u64) {}
    /// `etcd_network_snapshot_send_inflights_total{To}`, decremented, and `etcd_network_snapshot_send_success`,
    /// `…_failures` or `…_total_duration_seconds`
    fn snapshot_send_ended(&self, to: u64, outcome: Result<Duration, ()>) {}
    /// `etcd_network_snapshot_receive_inflights_total{From}`, incremented
    fn snapshot_receive_began(&self, from: u64) {}
    /// The same metrics as for [`Observer::snapshot_send_ended`], in the other direction
    fn snapshot_receive_ended(&self, from: u64, outcome: Result<Duration, ()>) {}
    /// `etcd_network_snapshot_receive_failures{From}`, for a snapshot that was refused
    fn snapshot_receive_refused(&self, from: Sender<'_>) {}
    /// A connection was rejected during the handshake.
    fn rejected(&self, remote: &str, rejected: &tls::RejectedConnection) {
        tracing::warn!("remote-addr" = remote, error = rejected.error, "rejected connection on peer endpoint");
    }
}
