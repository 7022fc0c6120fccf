//! Validation of request fields, before a request is proposed or read.
//!
//! For Put, Txn and LeaseGrant the quota (`crate::quota`) is checked before these. Permissions and everything that
//! depends on the state are checked at apply.

mod overlap;

use proto::errors::ClientError;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{self as pb, request_op::Request};

type CheckResult = Result<(), ClientError>;

/// Requires a key and known sort options.
pub fn range(r: &pb::RangeRequest) -> CheckResult {
    if r.key.is_empty() {
        return Err(ClientError::EmptyKey);
    }
    if SortOrder::try_from(r.sort_order).is_err() || SortTarget::try_from(r.sort_target).is_err() {
        return Err(ClientError::InvalidSortOption);
    }
    Ok(())
}

/// A streamed range must be in key order and must not be filtered by revision.
pub fn range_stream(r: &pb::RangeRequest) -> CheckResult {
    range(r)?;
    let by_key = r.sort_target == SortTarget::Key as i32 && r.sort_order == SortOrder::Ascend as i32;
    if r.sort_order != SortOrder::None as i32 && !by_key {
        return Err(ClientError::RangeStreamSort);
    }
    if r.min_mod_revision != 0 || r.max_mod_revision != 0 || r.min_create_revision != 0 || r.max_create_revision != 0 {
        return Err(ClientError::RangeStreamFilter);
    }
    Ok(())
}

/// Requires a key; `ignore_value` excludes a value, `ignore_lease` a lease.
pub fn put(r: &pb::PutRequest) -> CheckResult {
    if r.key.is_empty() {
        return Err(ClientError::EmptyKey);
    }
    if r.ignore_value && !r.value.is_empty() {
        return Err(ClientError::ValueProvided);
    }
    if r.ignore_lease && r.lease != 0 {
        return Err(ClientError::LeaseProvided);
    }
    Ok(())
}

/// Requires a key.
pub fn delete_range(r: &pb::DeleteRangeRequest) -> CheckResult {
    if r.key.is_empty() { Err(ClientError::EmptyKey) } else { Ok(()) }
}

/// Checks the number of operations, their fields, and then overlapping writes in each branch.
pub fn txn(r: &pb::TxnRequest, ops_max: usize) -> CheckResult {
    txn_fields(r, ops_max)?;
    overlap::check(&r.success)?;
    overlap::check(&r.failure)
}

/// The longest of the three lists counts towards the limit. A nested transaction gets the rest of its parent's limit.
fn txn_fields(r: &pb::TxnRequest, ops_max: usize) -> CheckResult {
    let ops = r.compare.len().max(r.success.len()).max(r.failure.len());
    let left = ops_max.checked_sub(ops).ok_or(ClientError::TooManyOps)?;
    if r.compare.iter().any(|c| c.key.is_empty()) {
        return Err(ClientError::EmptyKey);
    }
    r.success.iter().chain(&r.failure).try_for_each(|op| match &op.request {
        Some(Request::RequestRange(r)) => range(r),
        Some(Request::RequestPut(r)) => put(r),
        Some(Request::RequestDeleteRange(r)) => delete_range(r),
        Some(Request::RequestTxn(r)) => txn_fields(r, left),
        None => Err(ClientError::KeyNotFound),
    })
}

/// Whether all operations in both branches are ranges, so that the transaction needs no proposal.
pub fn is_read_only(r: &pb::TxnRequest) -> bool {
    r.success.iter().chain(&r.failure).all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// Whether a read-only transaction may be answered from local state: all its ranges, possibly none, are serializable.
pub fn is_serializable(r: &pb::TxnRequest) -> bool {
    r.success.iter().chain(&r.failure).all(|op| matches!(&op.request, Some(Request::RequestRange(r)) if r.serializable))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn op(request: Request) -> pb::RequestOp {
        pb::RequestOp { request: Some(request) }
    }

    fn put_op(key: &'static str) -> pb::RequestOp {
        op(Request::RequestPut(pb::PutRequest { key: key.into(), ..Default::default() }))
    }

    fn nested(success: Vec<pb::RequestOp>) -> pb::RequestOp {
        op(Request::RequestTxn(pb::TxnRequest { success, ..Default::default() }))
    }

    #[test]
    fn fields_in_their_order() {
        let mut p = pb::PutRequest {
            value: "v".into(),
            ignore_value: true,
            ignore_lease: true,
            lease: 1,
            ..Default::default()
        };
        assert_eq!(put(&p), Err(ClientError::EmptyKey));
        p.key = "k".into();
        assert_eq!(put(&p), Err(ClientError::ValueProvided));
        p.value.clear();
        assert_eq!(put(&p), Err(ClientError::LeaseProvided));
        p.lease = 0;
        assert_eq!(put(&p), Ok(()));
        let r = pb::RangeRequest { key: "k".into(), sort_order: 3, ..Default::default() };
        assert_eq!(range(&r), Err(ClientError::InvalidSortOption));
        assert_eq!(range(&pb::RangeRequest { sort_target: 5, ..r }), Err(ClientError::InvalidSortOption));
    }

    #[test]
    fn a_nested_transaction_gets_what_is_left() {
        let txn_of = |success| pb::TxnRequest { success, ..Default::default() };
        assert_eq!(txn(&txn_of(vec![put_op("a"), put_op("b"), put_op("c")]), 2), Err(ClientError::TooManyOps));
        assert_eq!(txn(&txn_of(vec![nested(vec![put_op("a"), put_op("b")])]), 3), Ok(()));
        assert_eq!(txn(&txn_of(vec![nested(vec![put_op("a"), put_op("b")])]), 2), Err(ClientError::TooManyOps));
        assert_eq!(txn(&txn_of(vec![pb::RequestOp { request: None }]), 2), Err(ClientError::KeyNotFound));
        assert_eq!(txn(&txn_of(vec![put_op("")]), 2), Err(ClientError::EmptyKey));
    }

    #[test]
    fn reading_transactions() {
        let read = |serializable| op(Request::RequestRange(pb::RangeRequest { serializable, ..Default::default() }));
        let txn_of = |success| pb::TxnRequest { success, ..Default::default() };
        assert!(is_read_only(&txn_of(vec![read(false)])) && !is_serializable(&txn_of(vec![read(true), read(false)])));
        assert!(is_read_only(&txn_of(vec![])) && is_serializable(&txn_of(vec![])));
        assert!(!is_read_only(&txn_of(vec![nested(vec![read(false)])])));
    }
}
