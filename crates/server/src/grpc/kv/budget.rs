//! Reserves the memory of large responses from the budget of their connection, before any value is read. The key index
//! knows their sizes.

use crate::member::handle::MemberHandle;
use httpserver::{ConnectionState, LargeResponsePermit};
use mvcc::{EncodedRange, RangeQuery, View};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

/// Smaller responses reserve nothing.
pub const SMALL_RESPONSE_BYTES: usize = 4 << 10;

/// The budget lacks these bytes now.
pub struct Exhausted {
    pub bytes: usize,
}

pub type ReadOutcome = mvcc::Result<(EncodedRange<View>, Option<LargeResponsePermit>)>;

/// Reads a range if it has at most `unreserved_max` bytes, if the caller has a permit, or if one is available.
pub fn read(
    keys: &View,
    query: &RangeQuery,
    peer: &ConnectionState,
    unreserved_max: usize,
    mut permit: Option<LargeResponsePermit>,
) -> Result<ReadOutcome, Exhausted> {
    let range = keys.range(query);
    let bytes = range.as_ref().map_or(0, |range| range.encoded_len());
    if bytes > unreserved_max && permit.is_none() {
        permit = Some(peer.backlog.try_acquire_buffer(bytes).ok_or(Exhausted { bytes })?);
    }
    Ok(range.and_then(|range| Ok((range.encode()?, permit))))
}

/// Waits until a write may be proposed whose response is expected to hold this many bytes of values.
pub async fn for_write(peer: &ConnectionState, bytes: usize) -> Option<LargeResponsePermit> {
    if bytes <= SMALL_RESPONSE_BYTES { None } else { Some(Box::pin(peer.backlog.acquire_proposal(bytes)).await) }
}

pub fn put_bytes(handle: &MemberHandle, put: &PutRequest) -> usize {
    if put.prev_kv { value_bytes(handle, &put.key, b"") } else { 0 }
}

pub fn delete_bytes(handle: &MemberHandle, delete: &DeleteRangeRequest) -> usize {
    if delete.prev_kv { value_bytes(handle, &delete.key, &delete.range_end) } else { 0 }
}

pub fn txn_bytes(handle: &MemberHandle, txn: &TxnRequest) -> usize {
    let of_op = |op: &RequestOp| match &op.request {
        Some(Request::RequestRange(range)) if !range.count_only => value_bytes(handle, &range.key, &range.range_end),
        Some(Request::RequestPut(put)) => put_bytes(handle, put),
        Some(Request::RequestDeleteRange(delete)) => delete_bytes(handle, delete),
        Some(Request::RequestTxn(inner)) => txn_bytes(handle, inner),
        Some(Request::RequestRange(_)) | None => 0,
    };
    txn.success.iter().chain(&txn.failure).map(of_op).fold(0, usize::saturating_add)
}

/// The present size of a key's value. That of a range is unknown, `usize::MAX`.
fn value_bytes(handle: &MemberHandle, key: &[u8], range_end: &[u8]) -> usize {
    if range_end.is_empty() { handle.view().kv().key_meta(key).map_or(0, |meta| meta.value_len()) } else { usize::MAX }
}
