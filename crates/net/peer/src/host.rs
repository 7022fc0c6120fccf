//! The interface between the transport and the member.
//!
//! Methods are called on the transport's thread, and reports of lost messages and connections also on a thread that sends.
//! They must return immediately, unless their documentation says that they may block.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member};
use proto::raftpb::Message;
use state::Version;

/// A boxed future with a `'static` lifetime.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The member, as the transport uses it.
pub trait Host: Send + Sync + 'static {
    /// Passes messages to the member, in the order of their arrival. Returns how many of the last ones were dropped
    /// because there was no room. The messages are addressed to this member and have a valid type, which is neither a
    /// local type nor `MsgProp`. Raft checks everything else.
    fn receive(&self, messages: Vec<Message>) -> usize;

    /// Passes `MsgProp` messages to the member, like [`Host::receive`]. They have a queue of their own, so that
    /// proposals can't displace heartbeats and votes.
    fn receive_proposals(&self, messages: Vec<Message>) -> usize;

    /// Reports that a message to this peer was or may have been lost.
    fn unreachable(&self, peer: u64);

    /// Reports the result of a snapshot. There is one call for each [`crate::Transport::send_snapshot`], unless a
    /// newer snapshot to the same peer has replaced it.
    fn snapshot_report(&self, peer: u64, failed: bool);

    /// Reports that a member was connected or disconnected. There is one call for each change, and all members start
    /// disconnected.
    fn activity(&self, peer: u64, connected: bool);

    /// Reports for each stream that a member opens whether it agrees to raft's shortcuts. Members of etcd don't.
    fn shortcuts(&self, _peer: u64, _are_agreed: bool) {}

    /// Reports that a member has opened the stream on which it takes proposals, or with `None` that this stream has ended.
    /// A proposal with a term is sent only on such a stream, and only if its program takes it. Otherwise it is lost.
    fn stream(&self, _peer: u64, _opened_by: Option<proto::peer::Program>) {}

    /// Reports the version that a member has named in a request or a response, and the program that this has shown.
    fn seen(&self, _peer: u64, _program: proto::peer::Program, _version: Version) {}

    /// Reports that a member whose stream was open now refuses connections at all its URLs. Usually its process has
    /// ended.
    fn process_ended(&self, peer: u64);

    /// Reports that a peer considers this member removed from the cluster. The member must stop.
    fn removed_self(&self);

    /// Reports a request for a stream from a member that is not of this cluster, and never was.
    fn report_unknown_caller(&self, _request: crate::StreamRequest<'_>) {}

    /// Whether the member with this ID was removed from the cluster.
    fn is_removed(&self, id: u64) -> bool;

    /// All members, sorted by ID.
    fn members(&self) -> Arc<Vec<Member>>;

    /// The versions for `/version`.
    fn versions(&self) -> Versions;

    /// Starts to receive the database that belongs to this `MsgSnap`. May block.
    fn receive_snapshot(&self, message: &Message) -> io::Result<Box<dyn SnapshotSink>>;

    /// Promotes a learner. A follower forwards the call to the leader. `token` is the caller's auth token.
    fn promote(&self, id: u64, token: Option<String>) -> BoxFuture<Result<Arc<Vec<Member>>, PromoteError>>;

    /// Renews a lease, if this member is the leader. Returns the new TTL in seconds.
    fn lease_renew(&self, id: i64) -> BoxFuture<Result<i64, LeaseError>>;

    /// Returns the remaining time of a lease, if this member is the leader.
    fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> BoxFuture<Result<LeaseTimeToLiveResponse, LeaseError>>;

    /// Returns the hash of the keys at a revision. 0 is the latest revision.
    fn hash_kv(&self, revision: i64) -> BoxFuture<Result<HashKv, HashKvError>>;

    /// Whether a downgrade is in progress. Uses a linearizable read.
    fn downgrade_enabled(&self) -> BoxFuture<Result<bool, proto::errors::ClientError>>;

    /// The encoded `MemberFacts`. `None` while the member starts or stops.
    fn facts(&self, proof: WriteProof) -> BoxFuture<Option<Bytes>>;

    /// The encoded `MemberReport`, likewise.
    fn report(&self, request: ReportRequest) -> BoxFuture<Option<Bytes>>;

    /// Responds to a member that divides the health checks of services with this one. `None` if this one runs none.
    fn service_checks(&self, _request: Bytes) -> Option<BoxFuture<Option<Bytes>>> {
        None
    }

    /// Responds to an encoded `IntegrityRequest`, likewise.
    fn integrity(&self, _request: Bytes) -> Option<BoxFuture<Option<Bytes>>> {
        None
    }
}

/// How a member shows in its facts that it takes writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteProof {
    /// Writes of the last minutes will do, so that the disk may rest.
    Recent,
    /// The same, for someone who may have changed a certificate or a firewall a moment ago. It tries new connections.
    RecentWithNewLinks,
    /// It writes now.
    Fresh,
    /// The member that asks has just written. A linearizable read then shows that this member's disk has taken that entry.
    Read,
}

impl WriteProof {
    /// Whether the caller is about to stop a member, and waits for thorough checks.
    pub fn is_thorough(self) -> bool {
        matches!(self, WriteProof::Fresh | WriteProof::Read)
    }

    pub(crate) fn query(self) -> &'static str {
        match self {
            WriteProof::Recent => "",
            WriteProof::RecentWithNewLinks => "?connect",
            WriteProof::Fresh => "?write",
            WriteProof::Read => "?read",
        }
    }

    pub(crate) fn of_query(query: Option<&str>) -> WriteProof {
        match query {
            Some("connect") => WriteProof::RecentWithNewLinks,
            Some("write") => WriteProof::Fresh,
            Some("read") => WriteProof::Read,
            _ => WriteProof::Recent,
        }
    }
}

/// What a member wants besides the report of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportRequest {
    Plain,
    /// The other member is to run the autopilot's rounds too.
    Rounds,
    /// The other member is to try its links now.
    ProbedLinks,
}

impl ReportRequest {
    pub(crate) fn query(self) -> &'static str {
        match self {
            ReportRequest::Plain => "",
            ReportRequest::Rounds => "?rounds",
            ReportRequest::ProbedLinks => "?links",
        }
    }

    pub(crate) fn of_query(query: Option<&str>) -> ReportRequest {
        match query {
            Some("rounds") => ReportRequest::Rounds,
            Some("links") => ReportRequest::ProbedLinks,
            _ => ReportRequest::Plain,
        }
    }
}

/// Receives a database. All methods may block. If the sink is dropped before [`SnapshotSink::finish`], it deletes what
/// it has received.
pub trait SnapshotSink: Send {
    /// Appends bytes.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Makes the complete database durable under its final name. The transport then passes the message to
    /// [`Host::receive`] and drops the guard. If the sender has disconnected, it only drops the guard.
    fn finish(self: Box<Self>) -> io::Result<SnapshotGuard>;
}

/// Protects a received database from deletion until it is dropped.
pub type SnapshotGuard = Box<dyn Send>;

/// Reads a database in parts. All methods may block.
pub trait SnapshotSource: Send {
    /// The size of the whole database in bytes.
    fn size(&self) -> u64;

    /// The next part, of at most a few hundred KiB. `None` after the last one.
    fn next_part(&mut self) -> io::Result<Option<Bytes>>;
}

/// The versions that a member reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub server: Version,
    /// `None` if it is undecided.
    pub cluster: Option<Version>,
    /// The schema version of the database. `None` if it is unknown. It isn't reported if the server version is below
    /// 3.6.
    pub storage: Option<Version>,
}

/// The hash of the keys at a revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    pub compact_revision: i64,
    /// The hashed revision. 0 if the member is older than 3.6, because it doesn't report it.
    pub hash_revision: i64,
    /// The member's revision when it computed the hash.
    pub current_revision: i64,
}

/// An error of a hash request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashKvError {
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// The other member belongs to a different cluster.
    #[error("cluster ID mismatch")]
    ClusterMismatch,
    #[error("{0}")]
    Failed(String),
}

/// An error of a promotion.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PromoteError {
    #[error("membership: ID not found")]
    NotFound,
    #[error("membership: can only promote a learner member")]
    NotLearner,
    #[error("etcdserver: can only promote a learner member which is in sync with leader")]
    NotReady,
    #[error("etcdserver: request timed out")]
    TimedOut,
    #[error("{0}")]
    Failed(String),
}

/// An error of a lease request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    #[error("lease not found")]
    NotFound,
    #[error("waiting for node to catch up its applied index has timed out")]
    TimedOut,
    /// The member is not the leader, so it doesn't track expiry.
    #[error("not a primary lessor")]
    NotPrimary,
    #[error("{0}")]
    Failed(String),
}
