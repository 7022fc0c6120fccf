//! Operations on keys: ranges, puts, deletes and transactions. Revisions, sorting, filters and limits are in `mvcc`.

mod compare;
mod write;

use mvcc::{Image, KeysOnly, RangeQuery};
use proto::errors::ClientError;
use proto::etcdserverpb::{self as pb, request_op::Request, response_op::Response};

pub use compare::holds;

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
    let mut range = match image.range(&query(r, release)) {
        Ok(range) => range,
        Err(e) => return refusal(e).map(Err),
    };
    let mut response_mode = pb::RangeResponse { header: header(range.revision()), ..Default::default() };
    while let Some(kv) = range.next_kv()? {
        response_mode.kvs.push(kv);
    }
    (response_mode.count, response_mode.more) = (range.count(), range.more());
    Ok(Ok(response_mode))
}

/// Answers a transaction that consists of ranges only, without a raft entry.
pub fn read_txn(image: &Image, r: &pb::TxnRequest, release: Version) -> Result<ClientResult<pb::TxnResponse>> {
    let succeeded = holds(image, &r.compare)?;
    let ops = if succeeded { &r.success } else { &r.failure };
    let ranges = ops.iter().filter_map(|op| match &op.request {
        Some(Request::RequestRange(r)) => Some(r),
        _ => None,
    });
    // all ranges are checked before the first is read
    for r in ranges.clone() {
        if let Err(refusal) = check_revision(r, image.revision(), image.compact_revision()) {
            return Ok(Err(refusal));
        }
    }
    let mut responses = Vec::with_capacity(ops.len());
    for r in ranges {
        match range(image, r, release)? {
            Ok(x) => responses.push(pb::ResponseOp { response: Some(Response::ResponseRange(x)) }),
            Err(refusal) => return Ok(Err(refusal)),
        }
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
