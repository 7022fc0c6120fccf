//! The protocol between members, compatible with etcd 3.4 to 3.7: raft messages over HTTP/1.1 streams and requests,
//! snapshots, and requests for members, versions, leases and hashes.
//!
//! [`Transport`] is the handle for other threads. All work is done by [`TransportTask::run`], on the thread that polls it,
//! with three exceptions. Each snapshot transfer and each host name lookup occupies a thread of that runtime's blocking pool.
//! TLS handshakes have a thread of their own. And [`Transport::send`] writes small messages itself. The
//! transport uses the member through [`Host`], and reports events for metrics to [`Observer`]. [`PeerClient`] sends
//! single requests to other members, from any runtime.
//!
//! This crate knows messages and connections. It does not know raft's rules, files, flags, or the format of metrics.
//!
//! # Limits
//!
//! Every queue is bounded by [`Limits`] or a constant:
//!
//! | queue | limit | if it is full |
//! |---|---|---|
//! | driver to transport | `inbox_messages_max`, `inbox_bytes_max` | messages are dropped, and their receivers are reported as unreachable |
//! | each stream to a peer | `stream_messages_max`, `stream_bytes_max` | the message is dropped, and the peer is reported as unreachable |
//! | POST requests to a peer | `pipeline_messages_max`, `pipeline_bytes_max` | the same |
//! | received messages to driver | set by [`Host`], separately for proposals | messages are dropped and logged |
//! | snapshots sent, snapshots received | `snapshots_max` each | reported as failed; refused with status 500 |
//! | TLS handshakes | see [`tls::Acceptor`] | the oldest is aborted |
//! | connections | `connections_max`, `connections_per_address_max` | the new connection is closed |
//! | renewals at one URL | 16 batches at once; of single ones, 200 to etcd and 100 to Quorate | the request waits |
//! | all other requests to one address | 112 at once, of which 96 may ask for a lease's time | the request waits |
//! | senders outside the member list | `remotes_max` | one that isn't connected is removed; otherwise the new one is ignored |
//! | bodies of raft messages | `body_bytes_max` each, `bodies_bytes_max` together | refused with status 400 |
//!
//! Dropping messages is safe, because raft repeats what is missing, and sends only one message at a time to a peer that
//! was reported as unreachable. No peer delays another, and [`Transport::send`] never blocks. A connection whose other
//! end accepts no data for the write timeout (see [`Dialing`]) is closed.

mod client;
mod codec;
mod config;
mod host;
mod listener;
mod observer;
mod peer;
mod transport;
mod wire;

pub use client::{CallError, MemberList, PeerClient, PeerVersions, RequestError, Unanswered, ask_member};
pub use config::{Config, Dialing, Identity, Limits};
pub use host::{
    BoxFuture, HashKv, HashKvError, Host, LeaseError, PromoteError, ReportRequest, SnapshotGuard, SnapshotSink,
    SnapshotSource, Versions, WriteProof,
};
pub use observer::{Observer, Sender};
pub use transport::{PeerStatus, Transport, TransportTask, VersionsCallback};
pub use wire::handshake_probe::handshake_loses_large_packets;
pub use wire::headers::StreamRequest;
