//! Messages while the member serves: slow requests, compactions, snapshots, membership, authentication.

use std::path::Path;
use std::time::Duration;

use gotext::human_bytes;
use mvcc::HashKv;

use super::path;
use crate::logging::{Field, Value, debug, enabled, info, warn};
use config::LogLevel;

/// The caller of a call.
pub struct Caller {
    /// The user, else the name in the certificate, else the IP address.
    pub name: String,
    pub remote: Option<std::net::SocketAddr>,
}

impl Caller {
    /// Empty for a Unix socket.
    pub fn address(&self) -> String {
        self.remote.map(|remote| remote.to_string()).unwrap_or_default()
    }
}

/// A request that took longer than `--warning-apply-duration`.
pub struct SlowApply<'a> {
    pub took: Duration,
    pub expected: Duration,
    /// Empty, `read-only range ` or `read-only txn `.
    pub prefix: &'a str,
    /// The request without its values.
    pub request: &'a str,
    pub response: &'a str,
    pub error: Option<&'a str>,
    /// `None` for an entry, which may come from a client of another member. Its text names the user.
    pub caller: Option<Caller>,
}

/// An entry took long to apply, or a read took long.
#[track_caller]
pub fn apply_took_too_long(slow: &SlowApply<'_>) {
    let mut fields: Vec<Field<'_>> = vec![
        ("took", slow.took.into()),
        ("expected-duration", slow.expected.into()),
        ("prefix", slow.prefix.into()),
        ("request", slow.request.into()),
        ("response", slow.response.into()),
    ];
    fields.extend(slow.error.map(|error| ("error", error.into())));
    if let Some(caller) = &slow.caller {
        fields.extend([("remote", caller.address().into()), ("caller-name", caller.name.as_str().into())]);
    }
    warn("apply request took too long", &fields);
}

/// A request failed when it was applied. `request` contains no values.
#[track_caller]
pub fn failed_to_apply(took: Duration, request: &str, error: &str) {
    let fields = [("took", took.into()), ("request", request.into()), ("response", "".into()), ("error", error.into())];
    warn("failed to apply request", &fields);
}

/// A unary request, for [`request_stats`]. Unknown counts and sizes are -1.
pub struct RequestStats<'a> {
    pub start: &'a str,
    pub spent: Duration,
    pub caller: &'a Caller,
    /// The full method, `/etcdserverpb.KV/Put`.
    pub method: &'a str,
    pub request_count: i64,
    pub request_size: i64,
    pub response_count: i64,
    pub response_size: i64,
    pub content: &'a str,
}

/// `slow` says whether the request took longer than `--warning-unary-request-duration`. Other requests are logged at
/// level debug.
#[track_caller]
pub fn request_stats(stats: &RequestStats<'_>, slow: bool) {
    let fields = [
        ("start time", stats.start.into()),
        ("time spent", stats.spent.into()),
        ("remote", stats.caller.address().into()),
        ("response type", stats.method.into()),
        ("request count", stats.request_count.into()),
        ("request size", stats.request_size.into()),
        ("response count", stats.response_count.into()),
        ("response size", stats.response_size.into()),
        ("request content", stats.content.into()),
        ("caller-name", stats.caller.name.as_str().into()),
    ];
    if slow { warn("request stats", &fields) } else { debug("request stats", &fields) }
}

/// A sync of the log that takes longer is logged.
pub const SLOW_SYNC: Duration = Duration::from_secs(1);

/// A sync of the log took longer than [`SLOW_SYNC`].
#[track_caller]
pub fn slow_fdatasync(took: Duration) {
    warn("slow fdatasync", &[("took", took.into()), ("expected-duration", SLOW_SYNC.into())]);
}

/// Compacted revisions are about to be removed from the key index.
#[track_caller]
pub fn compacting_index(revision: i64) {
    info("compact tree index", &[("revision", revision.into())]);
}

/// The hash of a compaction was stored, so that it can be compared with those of other members.
#[track_caller]
fn compaction_hash(hash: &HashKv) {
    let fields = [
        ("hash", hash.hash.into()),
        ("revision", hash.hash_revision.into()),
        ("compact-revision", hash.compact_revision.into()),
    ];
    info("storing new hash", &fields);
}

/// A finished compaction.
pub struct Compacted {
    pub revision: i64,
    pub took: Duration,
    pub keys: u64,
    /// `None` if the compaction was resumed after a restart, or the store is large.
    pub hash: Option<HashKv>,
}

/// All compacted revisions were removed, which has left the database with this size.
#[track_caller]
pub fn compaction_finished(done: &Compacted, size: DatabaseSize) {
    let mut fields: Vec<Field<'_>> = vec![
        ("compact-revision", done.revision.into()),
        ("took", done.took.into()),
        ("number-of-keys-compacted", done.keys.into()),
    ];
    fields.extend(done.hash.map(|hash| ("hash", hash.hash.into())));
    fields.extend(size_fields(size));
    info("finished scheduled compaction", &fields);
    if let Some(hash) = &done.hash {
        compaction_hash(hash);
    }
}

/// A Snapshot call begins to send a database of this size.
#[track_caller]
pub fn sending_snapshot(bytes: u64, storage_version: &str) {
    info(
        "sending database snapshot to client",
        &[
            ("total-bytes", bytes.into()),
            ("size", human_bytes(bytes).into()),
            ("storage-version", storage_version.into()),
        ],
    );
}

/// The whole database was sent; the checksum follows.
#[track_caller]
pub fn sending_checksum(bytes: u64, checksum_bytes: usize) {
    let fields = [("total-bytes", bytes.into()), ("checksum-size", checksum_bytes.into())];
    info("sending database sha256 checksum to client", &fields);
}

/// A Snapshot call has succeeded.
#[track_caller]
pub fn sent_snapshot(bytes: u64, took: Duration, storage_version: &str) {
    info(
        "successfully sent database snapshot to client",
        &[
            ("total-bytes", bytes.into()),
            ("size", human_bytes(bytes).into()),
            ("took", took.into()),
            ("storage-version", storage_version.into()),
        ],
    );
}

/// The size of the database, and the part of it that is in use.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseSize {
    pub bytes: u64,
    pub bytes_in_use: u64,
}

impl DatabaseSize {
    pub fn of(image: &mvcc::Image) -> DatabaseSize {
        DatabaseSize { bytes: image.size(), bytes_in_use: image.size_in_use() }
    }
}

/// A defragmentation of this file begins.
#[track_caller]
pub fn defragmenting(database: &Path, size: DatabaseSize) {
    let mut fields = vec![("path", path(database))];
    fields.extend(size_fields(size));
    info("defragmenting", &fields);
}

/// A defragmentation of this file has ended.
#[track_caller]
pub fn defragmented(database: &Path, before: DatabaseSize, after: DatabaseSize, took: Duration) {
    let difference = |after: u64, before: u64| after as i64 - before as i64;
    let mut fields = vec![
        ("path", path(database)),
        ("current-db-size-bytes-diff", difference(after.bytes, before.bytes).into()),
        ("current-db-size-in-use-bytes-diff", difference(after.bytes_in_use, before.bytes_in_use).into()),
    ];
    fields.extend(size_fields(after));
    fields.push(("took", took.into()));
    info("finished defragmenting directory", &fields);
}

fn size_fields(size: DatabaseSize) -> [Field<'static>; 4] {
    [
        ("current-db-size-bytes", size.bytes.into()),
        ("current-db-size", human_bytes(size.bytes).into()),
        ("current-db-size-in-use-bytes", size.bytes_in_use.into()),
        ("current-db-size-in-use", human_bytes(size.bytes_in_use).into()),
    ]
}

/// The Defragment call begins, or has ended.
#[track_caller]
pub fn defragment(finished: bool) {
    info(if finished { "finished defragment" } else { "starting defragment" }, &[]);
}

/// A member for the messages below.
pub struct MemberLine<'a> {
    pub cluster: u64,
    pub local: u64,
    pub member: u64,
    pub peer_urls: &'a [String],
    pub is_learner: bool,
}

/// A member was added.
#[track_caller]
pub fn added_member(line: &MemberLine<'_>) {
    let fields = [
        ("cluster-id", Value::id(line.cluster)),
        ("local-member-id", Value::id(line.local)),
        ("added-peer-id", Value::id(line.member)),
        ("added-peer-peer-urls", line.peer_urls.into()),
        ("added-peer-is-learner", line.is_learner.into()),
    ];
    info("added member", &fields);
}

/// A member was removed.
#[track_caller]
pub fn removed_member(line: &MemberLine<'_>) {
    let fields = [
        ("cluster-id", Value::id(line.cluster)),
        ("local-member-id", Value::id(line.local)),
        ("removed-remote-peer-id", Value::id(line.member)),
        ("removed-remote-peer-urls", line.peer_urls.into()),
        ("removed-remote-peer-is-learner", line.is_learner.into()),
    ];
    info("removed member", &fields);
}

/// A learner has become a voter.
#[track_caller]
pub fn promoted_member(line: &MemberLine<'_>) {
    let fields = [
        ("cluster-id", Value::id(line.cluster)),
        ("local-member-id", Value::id(line.local)),
        ("promoted-member-id", Value::id(line.member)),
    ];
    info("promote member", &fields);
}

/// The peer URLs of a member were changed.
#[track_caller]
pub fn updated_member(line: &MemberLine<'_>) {
    let fields = [
        ("cluster-id", Value::id(line.cluster)),
        ("local-member-id", Value::id(line.local)),
        ("updated-remote-peer-id", Value::id(line.member)),
        ("updated-remote-peer-urls", line.peer_urls.into()),
        ("updated-remote-peer-is-learner", line.is_learner.into()),
    ];
    info("updated member", &fields);
}

/// A raft snapshot was written to disk.
#[track_caller]
pub fn saved_snapshot(index: u64) {
    info("saved snapshot to disk", &[("snapshot-index", index.into())]);
}

/// An old log segment or snapshot was removed.
#[track_caller]
pub fn purged(file: &Path) {
    info("purged", &[("path", path(file))]);
}

/// Authentication uses simple tokens, which are random letters without a signature.
#[track_caller]
pub fn simple_token() {
    warn("simple token is not cryptographically signed", &[]);
}

/// Authentication was switched on or off.
#[track_caller]
pub fn authentication(enabled: bool) {
    info(if enabled { "enabled authentication" } else { "disabled authentication" }, &[]);
}

/// A TLS handshake failed, or the certificate is not permitted. If the client only closed the connection, the message
/// is logged at level debug.
#[track_caller]
pub fn rejected_connection(endpoint: &str, remote: &str, rejected: &tls::RejectedConnection) {
    let level = if rejected.quiet { LogLevel::Debug } else { LogLevel::Warn };
    if !enabled(level) {
        return;
    }
    let mut fields: Vec<Field<'_>> =
        vec![("remote-addr", remote.into()), ("server-name", (&rejected.server_name).into())];
    if let Some(certificate) = &rejected.certificate {
        fields.push(("ip-addresses", certificate.ip_addresses.clone().into()));
        fields.push(("dns-names", certificate.dns_names.clone().into()));
    }
    fields.push(("error", (&rejected.error).into()));
    let message = format!("rejected connection on {endpoint} endpoint");
    match level {
        LogLevel::Debug => debug(&message, &fields),
        _ => warn(&message, &fields),
    }
}
