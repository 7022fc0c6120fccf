//! The quota for the database size: the cost of a request, and whether it fits.
//!
//! The services check it before they propose. Apply checks it again but still executes the request, because the local
//! file size must not affect the replicated state.

use proto::etcdserverpb::{self as pb, request_op::Request};

const PUT_OVERHEAD_BYTES: u64 = 256;
const LEASE_BYTES: u64 = 64;

/// The limit set by `--quota-backend-bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    Off,
    Bytes(u64),
}

impl Default for Quota {
    fn default() -> Quota {
        Quota::from_flag(0)
    }
}

impl Quota {
    /// The limit for the flag value 0.
    pub const DEFAULT_BYTES: u64 = 2 << 30;

    /// 0 is the default of 2 GiB, a negative number disables the quota.
    pub fn from_flag(bytes: i64) -> Quota {
        match u64::try_from(bytes) {
            Err(_) => Quota::Off,
            Ok(0) => Quota::Bytes(Quota::DEFAULT_BYTES),
            Ok(n) => Quota::Bytes(n),
        }
    }

    /// Whether a request of this cost fits into a database of this size. A request without a cost always fits.
    pub fn fits(self, backend_bytes: u64, cost_bytes: u64) -> bool {
        match self {
            Quota::Off => true,
            Quota::Bytes(limit) => cost_bytes == 0 || backend_bytes.saturating_add(cost_bytes) < limit,
        }
    }

    /// The limit for the Status response; 0 = no limit.
    pub fn bytes(self) -> u64 {
        match self {
            Quota::Off => 0,
            Quota::Bytes(limit) => limit,
        }
    }
}

/// The cost of a put: its key and value plus a fixed overhead.
pub fn put_cost(put: &pb::PutRequest) -> u64 {
    PUT_OVERHEAD_BYTES + put.key.len() as u64 + put.value.len() as u64
}

/// The cost of a transaction: that of the branch with the more expensive puts, including nested ones.
pub fn txn_cost(txn: &pb::TxnRequest) -> u64 {
    branch_cost(&txn.success).max(branch_cost(&txn.failure))
}

/// Like [`txn_cost`], by the rules of 3.4, which ignores nested transactions.
pub(crate) fn txn_cost_3_4(txn: &pb::TxnRequest) -> u64 {
    let of = |ops: &[pb::RequestOp]| -> u64 {
        let puts = ops.iter().filter_map(|op| match &op.request {
            Some(Request::RequestPut(put)) => Some(put_cost(put)),
            _ => None,
        });
        puts.sum()
    };
    of(&txn.success).max(of(&txn.failure))
}

/// The cost of a lease grant.
pub fn lease_grant_cost() -> u64 {
    LEASE_BYTES
}

fn branch_cost(ops: &[pb::RequestOp]) -> u64 {
    ops.iter()
        .map(|op| match &op.request {
            Some(Request::RequestPut(put)) => put_cost(put),
            Some(Request::RequestTxn(txn)) => txn_cost(txn),
            Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => 0,
        })
        .sum()
}
