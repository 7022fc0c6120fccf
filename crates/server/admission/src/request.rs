//! The keys that a request touches, and what it costs.

use super::prefix_map::overlaps;
use mvcc::Image;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

/// This many written bytes weigh as much as one operation.
const BYTES_PER_UNIT: u64 = 16 << 10;

/// A request of the KV service, or an operation of a transaction.
#[derive(Clone, Copy, Debug)]
pub enum KvRequest<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

/// What a request does. For a transaction, the more expensive branch counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    pub reads: u64,
    pub writes: u64,
    /// The bytes of the keys and values that are written.
    pub written_bytes: u64,
}

impl Cost {
    /// One write without keys, such as the grant of a lease.
    pub const ONE_WRITE: Cost = Cost { reads: 0, writes: 1, written_bytes: 0 };

    /// The work of the request; 1 for a small put or a range.
    pub fn units(self) -> u64 {
        self.writes.max(1) + self.written_bytes / BYTES_PER_UNIT
    }

    /// A transaction without operations still reads for its comparisons.
    pub fn or_one_read(self) -> Cost {
        if self == Cost::default() { Cost { reads: 1, ..self } } else { self }
    }

    fn of_larger_branch<'a>(txn: &'a TxnRequest, of_op: impl Fn(KvRequest<'a>) -> Cost) -> Cost {
        let sum = |sum: Cost, op| sum.combine(of_op(op), u64::saturating_add);
        let [success, failure] =
            [&txn.success, &txn.failure].map(|ops| KvRequest::of_branch(ops).fold(Cost::default(), sum));
        success.combine(failure, u64::max)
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

    /// Visits the key and the range end of every operation and comparison.
    pub fn for_each_range(self, visit: &mut impl FnMut(&'a [u8], &'a [u8])) {
        let KvRequest::Txn(txn) = self else {
            let (key, range_end) = self.keys();
            return visit(key, range_end);
        };
        txn.compare.iter().for_each(|compare| visit(&compare.key, &compare.range_end));
        let ops = KvRequest::of_branch(&txn.success).chain(KvRequest::of_branch(&txn.failure));
        ops.for_each(|op| op.for_each_range(visit));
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

    /// The cost as far as the request itself says.
    pub fn cost(self) -> Cost {
        self.stated_cost().or_one_read()
    }

    /// What the request would do now to the keys with this prefix.
    pub fn effect(self, keys: &Image, prefix: &[u8]) -> Cost {
        let (key, range_end) = self.keys();
        let write = |writes: u64, bytes: usize, prev_kv: bool| Cost {
            reads: prev_kv.into(),
            writes,
            written_bytes: writes * bytes as u64,
        };
        match self {
            KvRequest::Txn(txn) => {
                let is_scan = |compare: &&Compare| {
                    !compare.range_end.is_empty() && overlaps(prefix, &compare.key, &compare.range_end)
                };
                let scans = Cost { reads: txn.compare.iter().filter(is_scan).count() as u64, ..Cost::default() };
                Cost::of_larger_branch(txn, |op| op.effect(keys, prefix)).combine(scans, u64::saturating_add)
            }
            _ if !overlaps(prefix, key, range_end) => Cost::default(),
            KvRequest::Range(_) => Cost { reads: 1, ..Cost::default() },
            KvRequest::Put(put) => write(1, key.len() + put.value.len() + kept_value_len(put, keys), put.prev_kv),
            KvRequest::Delete(delete) => {
                write(count_within(keys, prefix, key, range_end).max(1), key.len(), delete.prev_kv)
            }
        }
    }

    fn stated_cost(self) -> Cost {
        let write = |bytes: usize| Cost { written_bytes: bytes as u64, ..Cost::ONE_WRITE };
        match self {
            KvRequest::Txn(txn) => Cost::of_larger_branch(txn, KvRequest::stated_cost),
            KvRequest::Range(_) => Cost { reads: 1, ..Cost::default() },
            KvRequest::Put(put) => write(put.key.len() + put.value.len()),
            KvRequest::Delete(delete) => write(delete.key.len()),
        }
    }
}

/// The length of the value that a put with `ignore_value` stores again; 0 for another put.
pub fn kept_value_len(put: &PutRequest, keys: &Image) -> usize {
    if put.ignore_value { keys.key_meta(&put.key).map_or(0, |meta| meta.value_len()) } else { 0 }
}

/// The keys of a range that have the prefix, which it overlaps.
fn count_within(keys: &Image, prefix: &[u8], key: &[u8], range_end: &[u8]) -> u64 {
    let (start, prefix_end) = mvcc::prefix::range(prefix);
    let end = match (range_end, &prefix_end[..]) {
        ([], _) => return 1,
        ([0], end) | (end, [0]) => end,
        (one, other) => one.min(other),
    };
    keys.count(key.max(start), end) as u64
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
        assert_eq!(KvRequest::Txn(&TxnRequest::default()).cost().reads, 1);
    }
}
