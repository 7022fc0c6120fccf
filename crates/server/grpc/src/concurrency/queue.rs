//! What locks and elections share: a queue of keys under a common prefix, ordered by create revision.

use super::release::ReleaseGuard;
use crate::kv::throttle::Origin;
use access::Credentials;
use admission::request::KvRequest;
use admission::write::Write;
use bytes::{BufMut, Bytes, BytesMut};
use member::caller_gone::has_caller_gone;
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::*;
use proto::keys::{created_at, operation, prefix_end};
use proto::mvccpb::KeyValue;
use state::{ApplyResponse, checks, kv, quota};
use telemetry::metrics::Op;
use watchers::key_watchers::PREFIX_END;

/// The TTL of a lease that the server grants itself, in seconds.
const OWN_LEASE_SECS: i64 = 60;

/// The memory that a waiting call holds in addition to other calls: its state, its watcher, and the pages that these
/// keep from being returned to the system. It also holds several keys that begin with the name.
const WAITING_BYTES: usize = 16 << 10;
const WAITING_KEYS: usize = 5;

/// A key in a queue.
#[derive(Clone, Debug)]
pub struct QueuePosition {
    pub key: Bytes,
    pub lease: i64,
    /// The create revision of the key.
    pub revision: i64,
    /// The existing pair, if the lease already had a key in this queue.
    pub existing: Option<KeyValue>,
    /// The header of the response that created or found the key.
    pub header: Option<ResponseHeader>,
}

impl QueuePosition {
    /// Whether the key still exists. Call this after [`wait_for_turn`], even if that did not wait: a member that is
    /// catching up may apply the key's creation, its deletion and the deletion of all older keys in one batch.
    pub fn is_there(&self, handle: &MemberHandle) -> bool {
        handle.view().kv().key_meta(&self.key).is_some_and(|now| now.create_revision == self.revision)
    }
}

/// The first pair that a read found, and the header of its response.
pub struct Found {
    pub header: Option<ResponseHeader>,
    pub first: Option<KeyValue>,
}

/// `name/`, the prefix of all keys in a queue.
pub fn prefix(name: &Bytes) -> Bytes {
    let mut prefix = BytesMut::with_capacity(name.len() + 1);
    prefix.extend_from_slice(name);
    prefix.put_u8(PREFIX_END);
    prefix.freeze()
}

/// The key of a lease in a queue: the prefix and the lease ID in hexadecimal.
fn queue_key(name: &Bytes, lease: i64) -> Bytes {
    let mut key = BytesMut::from(prefix(name).as_ref());
    let sign = if lease < 0 { "-" } else { "" };
    key.extend_from_slice(format!("{sign}{:x}", lease.unsigned_abs()).as_bytes());
    key.freeze()
}

pub fn new_lease_id(handle: &MemberHandle) -> i64 {
    // Lease IDs are positive, so the sign bit is cleared.
    (handle.next_id() & (u64::MAX >> 1)) as i64
}

async fn grant(origin: Origin<'_>, id: i64) -> Result<(), Failure> {
    origin.handle.check_quota(quota::lease_grant_cost()).await?;
    crate::lease::grant_counted(origin, LeaseGrantRequest { id, ttl: OWN_LEASE_SECS }).await.map(drop)
}

/// Returns the lease, or grants one if it is 0: a key without a lease would never leave its queue.
pub async fn lease_or_grant(origin: Origin<'_>, lease: i64) -> Result<i64, Failure> {
    if lease != 0 {
        return Ok(lease);
    }
    let id = new_lease_id(origin.handle);
    grant(origin, id).await.map(|()| id)
}

/// Enqueues a key for the lease, or finds the existing one. If the lease is 0, grants one first. Quota, size and
/// permissions are checked before anything is written, because an abandoned key would block the others.
pub async fn enqueue(
    origin: Origin<'_>,
    name: &Bytes,
    lease: i64,
    value: Bytes,
) -> Result<(QueuePosition, ReleaseGuard), Failure> {
    let Origin { handle, credentials, .. } = origin;
    let is_own = lease == 0;
    let lease = if is_own { new_lease_id(handle) } else { lease };
    let key = queue_key(name, lease);
    let put = PutRequest { key: key.clone(), value, lease, ..Default::default() };
    let get = RangeRequest { key: key.clone(), ..Default::default() };
    let request = if_then_else(created_at(&key, 0), vec![Request::RequestPut(put)], vec![Request::RequestRange(get)]);
    check(handle, &request).await?;
    credentials.queue(handle, &below(&prefix(name))).await?;
    let _turn = origin.turn_to_write(KvRequest::Txn(&request)).await?;
    let mut guard = ReleaseGuard::new(handle, credentials, prefix(name));
    if is_own {
        grant(origin, lease).await?;
        guard.note_own_lease(lease);
    }
    let response = guard.create(&key, request).await?;
    let existing = match response.responses.into_iter().next().and_then(|op| op.response) {
        Some(Response::ResponseRange(found)) => found.kvs.into_iter().next(),
        _ => None,
    };
    let revision = match (&existing, &response.header) {
        (Some(kv), _) => kv.create_revision,
        (None, header) => header.as_ref().map_or(0, |header| header.revision),
    };
    Ok((QueuePosition { key, lease, revision, existing, header: response.header }, guard))
}

/// Call this before the lock or the leadership is granted. If the call found an existing key, an earlier failed call
/// may be about to delete it. Rewriting the key prevents that. Returns whether the key still exists.
pub async fn claim(origin: Origin<'_>, position: &QueuePosition) -> Result<bool, Failure> {
    let is_safe = position.existing.as_ref().is_none_or(|found| found.mod_revision != found.create_revision);
    if is_safe || origin.handle.granted_locks().contains(position.revision) {
        return Ok(true);
    }
    let put = PutRequest { key: position.key.clone(), ignore_value: true, ignore_lease: true, ..Default::default() };
    Ok(put_created(origin, put, position.revision).await?.succeeded)
}

/// Waits until the queue has no older key. Returns whether there was one.
pub async fn wait_for_turn(
    Origin { handle, credentials, peer }: Origin<'_>,
    name: &Bytes,
    position: &QueuePosition,
    guard: &mut ReleaseGuard,
) -> Result<bool, Failure> {
    let before = RangeRequest {
        limit: 1,
        max_create_revision: position.revision - 1,
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Descend as i32,
        ..below(&prefix(name))
    };
    let mut has_waited = false;
    let mut memory = peer.account.buffer();
    // Every view since the key was created contains all older keys.
    while let Some(older) = read_local(handle, credentials, &before).await?.first {
        guard.note_wait(position);
        has_waited = true;
        memory.set(WAITING_BYTES + WAITING_KEYS * name.len());
        crate::watch_symptoms::note_wait_for(handle, &older.key);
        wait_until_gone(handle, &older).await;
    }
    // Over HTTP/1, a call keeps running for a moment after its caller has gone.
    if has_waited && has_caller_gone() {
        return Err(ClientError::Timeout.into());
    }
    Ok(has_waited)
}

async fn wait_until_gone(handle: &MemberHandle, older: &KeyValue) {
    let mut watcher = handle.key_watchers().watch_key(older.key.clone());
    while handle.view().kv().key_meta(&older.key).is_some_and(|now| now.create_revision == older.create_revision) {
        watcher.next().await;
    }
}

/// The oldest key of the queue, which holds the lock or leads.
pub async fn oldest(handle: &MemberHandle, credentials: &Credentials, prefix: &Bytes) -> Result<Found, Failure> {
    let request = RangeRequest {
        limit: 1,
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Ascend as i32,
        ..below(prefix)
    };
    read(handle, credentials, &request).await
}

fn below(prefix: &Bytes) -> RangeRequest {
    RangeRequest { key: prefix.clone(), range_end: prefix_end(prefix), ..Default::default() }
}

/// The first pair of a linearizable range.
pub async fn read(handle: &MemberHandle, credentials: &Credentials, request: &RangeRequest) -> Result<Found, Failure> {
    handle.read_index().await?;
    read_local(handle, credentials, request).await
}

/// The first pair of a range in this member's current state.
async fn read_local(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: &RangeRequest,
) -> Result<Found, Failure> {
    let view = handle.view();
    let request = request.clone();
    let release = handle.version();
    credentials.range(handle, &view, &request.key, &request.range_end).await?;
    let header = Some(handle.header(&view, view.kv().revision()));
    // Finding the oldest key reads the whole queue, which may be long.
    let response = on_reader_thread(move || kv::range(view.kv(), &request, release)).await???;
    Ok(Found { header, first: response.kvs.into_iter().next() })
}

pub(super) fn if_then_else(compare: Compare, success: Vec<Request>, failure: Vec<Request>) -> TxnRequest {
    let ops = |requests: Vec<Request>| requests.into_iter().map(operation).collect();
    TxnRequest { compare: vec![compare], success: ops(success), failure: ops(failure) }
}

/// Fails if a transaction must be refused. The quota is checked only here, not again when the entry is applied.
async fn check(handle: &MemberHandle, request: &TxnRequest) -> Result<(), Failure> {
    handle.check_quota(quota::txn_cost(request)).await?;
    checks::txn(request, handle.limits().txn_ops_max)?;
    if request.encoded_len() > handle.limits().request_bytes_max {
        return Err(ClientError::RequestTooLarge.into());
    }
    Ok(())
}

pub(super) async fn propose(
    handle: &MemberHandle,
    credentials: &Credentials,
    request: TxnRequest,
) -> Result<TxnResponse, Failure> {
    credentials.write_txn(handle, &request).await?;
    credentials.change_limits(handle, KvRequest::Txn(&request)).await?;
    let space = credentials.reserve_space(handle, Write::Txn(&request)).await?;
    match space.settle(credentials.propose(handle, Op::Txn, |entry| entry.txn = Some(request)).await)? {
        ApplyResponse::Txn(mut response) => {
            handle.fill_header_ids(&mut response.header);
            Ok(response)
        }
        _ => Err(Failure::wrong_reply()),
    }
}

/// Writes a key if it still has this create revision.
pub async fn put_created(origin: Origin<'_>, put: PutRequest, revision: i64) -> Result<TxnResponse, Failure> {
    let request = if_then_else(created_at(&put.key, revision), vec![Request::RequestPut(put)], vec![]);
    write(origin, request).await
}

/// Applies a transaction that the server has made for a caller, with that caller's permissions and limits.
pub async fn write(origin: Origin<'_>, request: TxnRequest) -> Result<TxnResponse, Failure> {
    check(origin.handle, &request).await?;
    let _turn = origin.turn_to_write(KvRequest::Txn(&request)).await?;
    propose(origin.handle, origin.credentials, request).await
}

/// Deletes a key if it still has this create revision. No limit delays that, because other callers wait for the
/// deletion.
pub async fn delete_created(
    handle: &MemberHandle,
    credentials: &Credentials,
    key: &Bytes,
    revision: i64,
) -> Result<TxnResponse, Failure> {
    let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    let request = if_then_else(created_at(key, revision), vec![Request::RequestDeleteRange(delete)], vec![]);
    check(handle, &request).await?;
    propose(handle, credentials, request).await
}

pub async fn delete(
    handle: &MemberHandle,
    credentials: &Credentials,
    key: Bytes,
) -> Result<DeleteRangeResponse, Failure> {
    let request = DeleteRangeRequest { key, ..Default::default() };
    checks::delete_range(&request)?;
    credentials.change_limits(handle, KvRequest::Delete(&request)).await?;
    match credentials.propose(handle, Op::DeleteRange, |entry| entry.delete_range = Some(request)).await? {
        ApplyResponse::DeleteRange(mut response) => {
            handle.fill_header_ids(&mut response.header);
            Ok(response)
        }
        _ => Err(Failure::wrong_reply()),
    }
}

/// Maps errors to the code `Unknown`. etcd's lock and election services call the server through a client, which loses
/// the code. Refusals that etcd does not have keep theirs.
pub fn without_code(failure: Failure) -> tonic::Status {
    match failure {
        Failure::Refused(..) | Failure::Client(ClientError::RequestTooManyRequests) => failure.into(),
        _ => tonic::Status::unknown(failure.to_string()),
    }
}
