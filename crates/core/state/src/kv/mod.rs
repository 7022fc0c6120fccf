//! Operations on keys: ranges, puts, deletes and transactions. Revisions, sorting, filters and limits are in `mvcc`.

mod compare;
mod deferred;
pub mod inputs;
mod write;

use mvcc::{Image, KeysOnly, RangeQuery};
use proto::errors::ClientError;
use proto::etcdserverpb::{self as pb, request_op::Request, response_op::Response};

pub use compare::holds;
pub(crate) use deferred::Lister;
pub use deferred::{Deferred, KeyList, Segment};

use crate::applied::ApplyResponse;
use crate::error::{Error, Result};
use crate::versions::Version;

/// A response, or an error for the client that is the same on every member.
pub type ClientResult<T> = std::result::Result<T, ClientError>;

/// Translates a range request by the rules of a release: up to 3.6, results without values still contain leases.
pub fn query(r: &pb::RangeRequest, release: Version) -> RangeQuery {
    let query = RangeQuery::from(r);
    match query.keys_only {
        KeysOnly::FromIndex if release < Version::V3_7 => RangeQuery { keys_only: KeysOnly::FromRecords, ..query },
        KeysOnly::No | KeysOnly::FromIndex | KeysOnly::FromRecords => query,
    }
}

/// Answers a range from one state of the store. The header contains its current revision, not the requested one.
pub fn range(image: &Image, r: &pb::RangeRequest, release: Version) -> Result<ClientResult<pb::RangeResponse>> {
    list_range(image, false, &mut Lister::new(usize::MAX), query(r, release))
}

fn list_range(
    image: &Image,
    has_changes: bool,
    lister: &mut Lister,
    query: RangeQuery,
) -> Result<ClientResult<pb::RangeResponse>> {
    let listed = lister.list(image, has_changes, query)?;
    let header = header(image.revision());
    Ok(listed.map(|listed| pb::RangeResponse { header, kvs: listed.kvs, more: listed.more, count: listed.count }))
}

/// Answers a transaction that consists of ranges only, without a raft entry. Defers the keys beyond `bytes_max`.
pub fn read_txn_within(
    image: &Image,
    r: &pb::TxnRequest,
    release: Version,
    bytes_max: usize,
) -> Result<ClientResult<ApplyResponse>> {
    let mut lister = Lister::new(bytes_max);
    Ok(list_txn(image, r, release, &mut lister)?.map(|txn| lister.finish(ApplyResponse::Txn(txn))))
}

fn list_txn(
    image: &Image,
    r: &pb::TxnRequest,
    release: Version,
    lister: &mut Lister,
) -> Result<ClientResult<pb::TxnResponse>> {
    let succeeded = holds(image, &r.compare)?;
    let ops = if succeeded { &r.success } else { &r.failure };
    let ranges = ops.iter().filter_map(|op| match &op.request {
        Some(Request::RequestRange(r)) => Some(r),
        _ => None,
    });
    // All ranges are checked before the first is read.
    for r in ranges.clone() {
        if let Err(refusal) = check_revision(r, image.revision(), image.compact_revision()) {
            return Ok(Err(refusal));
        }
    }
    let mut responses = Vec::with_capacity(ops.len());
    for r in ranges {
        match list_range(image, false, lister, query(r, release))? {
            Ok(x) => responses.push(pb::ResponseOp { response: Some(Response::ResponseRange(x)) }),
            Err(refusal) => return Ok(Err(refusal)),
        }
        lister.end_operation();
    }
    Ok(Ok(pb::TxnResponse { header: header(image.revision()), succeeded, responses }))
}

/// Validates the revision of a range in a transaction: 0 means current; a negative revision is only valid if it is not
/// below the compacted one, so -1 before the first compaction. (A plain range treats any negative revision as
/// current.)
fn check_revision(r: &pb::RangeRequest, current: i64, compacted: i64) -> ClientResult<()> {
    match r.revision {
        0 => Ok(()),
        revision if revision > current => Err(ClientError::FutureRev),
        revision if revision < compacted => Err(ClientError::Compacted),
        _ => Ok(()),
    }
}

/// Converts an error of the store to one for the client. Errors that stop the member stay errors.
pub(crate) fn refusal(error: mvcc::Error) -> Result<ClientError> {
    error.client().ok_or(Error::Store(error))
}

fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { revision, ..Default::default() })
}
