//! The keys that a request touches, and what it costs, as far as the request itself says.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// This many written bytes weigh as much as one operation.
const BYTES_PER_UNIT: u64 = 16 << 10;
/// About what a decoded operation takes in memory, besides its key and value.
const OPERATION_BYTES: u64 = 128;

/// A request of the KV service, or an operation of a transaction.
#[derive(Clone, Copy, Debug)]
pub enum KvRequest<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

/// What a request does. Of a transaction, the branch that does more counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    pub reads: u64,
    pub writes: u64,
    /// Of keys and values.
    pub written_bytes: u64,
}

impl Cost {
    /// One write without keys, such as the grant of a lease.
    pub const ONE_WRITE: Cost = Cost { reads: 0, writes: 1, written_bytes: 0 };

    /// The work of the request; 1 for a small put or a range.
    pub fn units(self) -> u64 {
        self.writes.max(1) + self.written_bytes / BYTES_PER_UNIT
    }

    /// The memory of the request while it waits in a queue; 1 for a small one.
    pub fn queued_units(self) -> u64 {
        1 + (self.written_bytes + OPERATION_BYTES * (self.reads + self.writes)) / BYTES_PER_UNIT
    }

    fn combine(self, other: Cost, with: fn(u64, u64) -> u64) -> Cost {
        Cost {
            reads: with(self.reads, other.reads),
            writes: with(self.writes, other.writes),
            written_bytes: with(self.written_bytes, other.written_bytes),
        }
    }
}

impl<'a> KvRequest<'a> {
    /// The operations of a branch of a transaction.
    pub fn of_branch(ops: &'a [RequestOp]) -> impl Iterator<Item = KvRequest<'a>> {
        ops.iter().filter_map(|op| {
            Some(match op.request.as_ref()? {
                Request::RequestRange(range) => KvRequest::Range(range),
                Request::RequestPut(put) => KvRequest::Put(put),
                Request::RequestDeleteRange(delete) => KvRequest::Delete(delete),
                Request::RequestTxn(txn) => KvRequest::Txn(txn),
            })
        })
    }

    /// Visits every operation that may run, except transactions themselves.
    pub fn for_each(self, visit: &mut impl FnMut(KvRequest<'a>)) {
        let KvRequest::Txn(txn) = self else { return visit(self) };
        KvRequest::of_branch(&txn.success).chain(KvRequest::of_branch(&txn.failure)).for_each(|op| op.for_each(visit));
    }

    /// The key and the end of the range. Both are empty for a transaction.
    pub fn keys(self) -> (&'a [u8], &'a [u8]) {
        match self {
            KvRequest::Range(range) => (&range.key, &range.range_end),
            KvRequest::Put(put) => (&put.key, b""),
            KvRequest::Delete(delete) => (&delete.key, &delete.range_end),
            KvRequest::Txn(_) => (b"", b""),
        }
    }

    pub fn cost(self) -> Cost {
        let cost = self.cost_of(&|_, _| true);
        // A transaction without operations still reads for its comparisons.
        if cost == Cost::default() { Cost { reads: 1, ..cost } } else { cost }
    }

    /// The cost of the operations for whose key and range end `counts` is true.
    pub fn cost_of(self, counts: &impl Fn(&[u8], &[u8]) -> bool) -> Cost {
        let (key, range_end) = self.keys();
        let write = |bytes: usize| Cost { written_bytes: bytes as u64, ..Cost::ONE_WRITE };
        let branch = |ops| {
            let costs = KvRequest::of_branch(ops).map(|op| op.cost_of(counts));
            costs.fold(Cost::default(), |sum, cost| sum.combine(cost, u64::saturating_add))
        };
        match self {
            KvRequest::Txn(txn) => branch(&txn.success).combine(branch(&txn.failure), u64::max),
            _ if !counts(key, range_end) => Cost::default(),
            KvRequest::Range(_) => Cost { reads: 1, ..Cost::default() },
            KvRequest::Put(put) => write(key.len() + put.value.len()),
            KvRequest::Delete(_) => write(key.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_larger_branch_of_a_transaction_counts() {
        let op = |request| RequestOp { request: Some(request) };
        let put = |key: &'static str, bytes| {
            op(Request::RequestPut(PutRequest { key: key.into(), value: vec![0; bytes].into(), ..Default::default() }))
        };
        let inner = TxnRequest { success: vec![put("b", 40_000)], ..Default::default() };
        let failure = vec![put("a", 9), op(Request::RequestRange(RangeRequest::default()))];
        let txn = TxnRequest { success: vec![put("a", 1), op(Request::RequestTxn(inner))], failure, compare: vec![] };
        let cost = KvRequest::Txn(&txn).cost();
        assert_eq!((cost, cost.units()), (Cost { reads: 1, writes: 2, written_bytes: 40_003 }, 4));
        assert_eq!(
            KvRequest::Txn(&txn).cost_of(&|key, _| key == b"a"),
            Cost { reads: 0, writes: 1, written_bytes: 10 }
        );
        assert_eq!(KvRequest::Txn(&TxnRequest::default()).cost().reads, 1);
    }
}
