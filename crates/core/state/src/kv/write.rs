//! Applies puts, deletes and transactions.
//!
//! All checks that can refuse a request run before its first write, because writes of an entry are never undone.

use bytes::Bytes;
use proto::errors::ClientError;
use proto::etcdserverpb::{self as pb, request_op::Request, response_op::Response};
use proto::mvccpb::KeyValue;

use super::inputs::read_kept_key;
use super::{ClientResult, check_revision, header, holds, list_range, query};
use crate::Version;
use crate::applied::ResponseMode;
use crate::apply::ApplyContext;
use crate::error::Result;

/// Unwraps the inner result, or returns its error to the client.
macro_rules! check {
    ($checked:expr) => {
        match $checked {
            Ok(value) => value,
            Err(refusal) => return Ok(Err(refusal)),
        }
    };
}

/// The branch that each transaction takes, including nested ones. Decided before the first write.
struct BranchPlan {
    succeeded: bool,
    /// The nested transactions of the chosen branch, in order.
    nested: Vec<BranchPlan>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Checked {
    Puts,
    All,
}

fn branch<'a>(r: &'a pb::TxnRequest, plan: &BranchPlan) -> &'a [pb::RequestOp] {
    if plan.succeeded { &r.success } else { &r.failure }
}

impl ApplyContext<'_, '_> {
    pub(crate) fn put(&mut self, r: &pb::PutRequest) -> Result<ClientResult<pb::PutResponse>> {
        check!(self.check_put(r));
        self.put_checked(r).map(Ok)
    }

    /// Like etcd, reports an unknown lease before a missing key.
    fn check_put(&self, r: &pb::PutRequest) -> ClientResult<()> {
        if r.lease != 0 && self.tables.leases.leases().get(r.lease).is_none() {
            return Err(ClientError::LeaseNotFound);
        }
        self.check_kept_key(r)
    }

    fn check_kept_key(&self, r: &pb::PutRequest) -> ClientResult<()> {
        if (r.ignore_value || r.ignore_lease) && self.txn.key_meta(&r.key).is_none() {
            return Err(ClientError::KeyNotFound);
        }
        Ok(())
    }

    fn put_checked(&mut self, r: &pb::PutRequest) -> Result<pb::PutResponse> {
        let (mut value, mut lease) = (r.value.clone(), r.lease);
        // The key is missing if an earlier operation of the transaction has deleted it. etcd crashes in that case.
        if (r.ignore_value || r.ignore_lease)
            && let Some(kv) = self.txn.get_kv(&r.key)?
        {
            if r.ignore_value {
                value = kv.value;
            }
            if r.ignore_lease {
                lease = kv.lease;
            }
        }
        let prev_kv = if r.prev_kv { self.previous_kvs(&r.key, &Bytes::new())?.pop() } else { None };
        self.txn.put(&r.key, &value, lease);
        let attached = self.tables.leases.attach(&r.key, lease);
        // With `ignore_lease` the id comes from the stored record, whose lease may be missing.
        assert!(attached || r.ignore_lease, "entry {} put a key with the unknown lease {lease}", self.index);
        Ok(pb::PutResponse { header: header(self.txn.revision()), prev_kv })
    }

    /// The revision does not change if no key is deleted.
    pub(crate) fn delete_range(&mut self, r: &pb::DeleteRangeRequest) -> Result<pb::DeleteRangeResponse> {
        let prev_kvs = if r.prev_kv { self.previous_kvs(&r.key, &r.range_end)? } else { Vec::new() };
        let deleted = self.delete_keys(&r.key, &r.range_end);
        Ok(pb::DeleteRangeResponse { header: header(self.txn.revision()), deleted: deleted as i64, prev_kvs })
    }

    /// The keys that a write is about to replace; none if they are deferred, or nobody waits for them.
    fn previous_kvs(&mut self, key: &Bytes, range_end: &Bytes) -> Result<Vec<KeyValue>> {
        if self.response_mode == ResponseMode::Discard {
            return Ok(Vec::new());
        }
        let all = mvcc::RangeQuery { key: key.clone(), range_end: range_end.clone(), ..Default::default() };
        let listed = self.lister.list(self.txn.image(), self.txn.has_changes(), all)?;
        Ok(listed.expect("the current revision can be read").kvs)
    }

    /// Deletes the keys of a range and detaches them from their leases. Returns their number.
    pub(crate) fn delete_keys(&mut self, key: &[u8], range_end: &[u8]) -> usize {
        let leases = &mut self.tables.leases;
        self.txn.delete_range(key, range_end, &mut |key| leases.detach(key))
    }

    /// All compares and checks of a transaction, including nested ones, see the state before the transaction.
    pub(crate) fn write_txn(&mut self, r: &pb::TxnRequest) -> Result<ClientResult<pb::TxnResponse>> {
        let plan = self.plan_branches(r)?;
        if self.config.release < Version::V3_6 {
            check!(self.check_plan(r, &plan, Checked::Puts));
        }
        check!(self.check_plan(r, &plan, Checked::All));
        let mut response = check!(self.execute_plan(r, &plan)?);
        response.header = header(self.txn.revision());
        Ok(Ok(response))
    }

    fn plan_branches(&self, r: &pb::TxnRequest) -> Result<BranchPlan> {
        let mut plan = BranchPlan { succeeded: holds(self.txn.image(), &r.compare)?, nested: Vec::new() };
        for op in branch(r, &plan) {
            match &op.request {
                Some(Request::RequestTxn(nested)) => plan.nested.push(self.plan_branches(nested)?),
                // Damage must be detected before the first write, which changes tables that can't be rolled back.
                Some(Request::RequestPut(put)) => read_kept_key(self.txn.image(), put)?,
                _ => {}
            }
        }
        Ok(plan)
    }

    /// Checks the operations in order. The release decides only which of several errors is reported.
    fn check_plan(&self, r: &pb::TxnRequest, plan: &BranchPlan, checked: Checked) -> ClientResult<()> {
        let mut nested = plan.nested.iter();
        branch(r, plan).iter().try_for_each(|op| match &op.request {
            Some(Request::RequestRange(_)) if checked == Checked::Puts => Ok(()),
            Some(Request::RequestRange(r)) => {
                check_revision(r, self.txn.revision(), self.txn.image().compact_revision())
            }
            Some(Request::RequestPut(r)) if self.config.release < Version::V3_7 => {
                self.check_kept_key(r).and_then(|()| self.check_put(r))
            }
            Some(Request::RequestPut(r)) => self.check_put(r),
            Some(Request::RequestTxn(r)) => {
                self.check_plan(r, nested.next().expect("a plan has one entry for each nested transaction"), checked)
            }
            Some(Request::RequestDeleteRange(_)) | None => Ok(()),
        })
    }

    fn execute_plan(&mut self, r: &pb::TxnRequest, plan: &BranchPlan) -> Result<ClientResult<pb::TxnResponse>> {
        let mut nested = plan.nested.iter();
        // A nested response has an empty header.
        let mut txn = pb::TxnResponse { header: header(0), succeeded: plan.succeeded, responses: Vec::new() };
        for op in branch(r, plan) {
            let response = match &op.request {
                Some(Request::RequestRange(_)) if self.response_mode == ResponseMode::Discard => None,
                Some(Request::RequestRange(r)) => {
                    let query = query(r, self.config.release);
                    let range = list_range(self.txn.image(), self.txn.has_changes(), &mut self.lister, query)?;
                    Some(Response::ResponseRange(check!(range)))
                }
                Some(Request::RequestPut(r)) => Some(Response::ResponsePut(self.put_checked(r)?)),
                Some(Request::RequestDeleteRange(r)) => Some(Response::ResponseDeleteRange(self.delete_range(r)?)),
                Some(Request::RequestTxn(r)) => {
                    let plan = nested.next().expect("a plan has one entry for each nested transaction");
                    Some(Response::ResponseTxn(check!(self.execute_plan(r, plan)?)))
                }
                // The gRPC service refuses empty operations.
                None => None,
            };
            if !matches!(response, Some(Response::ResponseTxn(_)) | None) {
                self.lister.end_operation();
            }
            txn.responses.push(pb::ResponseOp { response });
        }
        Ok(Ok(txn))
    }
}
