//! What a put or a transaction may add to a prefix, and what it frees there.

use crate::rules::is_limit_key;
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use std::ops::{Add, Sub};

/// A request that can add keys or bytes.
#[derive(Clone, Copy)]
pub enum Write<'a> {
    Put(&'a PutRequest),
    Txn(&'a TxnRequest),
}

/// An amount of keys and bytes, or a difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub keys: i64,
    pub bytes: i64,
}

impl Space {
    /// One key with a value of this length.
    pub fn of_pair(key: &[u8], value_len: usize) -> Space {
        Space { keys: 1, bytes: (key.len() + value_len) as i64 }
    }

    pub fn max(self, other: Space) -> Space {
        Space { keys: self.keys.max(other.keys), bytes: self.bytes.max(other.bytes) }
    }

    /// By how much this is more than `other`; never negative.
    pub fn beyond(self, other: Space) -> Space {
        (self - other).max(Space::default())
    }
}

impl Add for Space {
    type Output = Space;

    fn add(self, other: Space) -> Space {
        Space { keys: self.keys + other.keys, bytes: self.bytes + other.bytes }
    }
}

impl Sub for Space {
    type Output = Space;

    fn sub(self, other: Space) -> Space {
        Space { keys: self.keys - other.keys, bytes: self.bytes - other.bytes }
    }
}

impl std::iter::Sum for Space {
    fn sum<I: Iterator<Item = Space>>(spaces: I) -> Space {
        spaces.fold(Space::default(), Space::add)
    }
}

impl From<mvcc::Usage> for Space {
    fn from(usage: mvcc::Usage) -> Space {
        Space { keys: usage.keys, bytes: usage.bytes }
    }
}

/// The keys from `start` up to, but without, `end`.
#[derive(Clone, Debug)]
pub struct KeySpan {
    pub start: Bytes,
    /// `None` if there is no end.
    pub end: Option<Bytes>,
}

impl KeySpan {
    /// By etcd's rules for `range_end`.
    pub fn new(key: &[u8], range_end: &[u8]) -> KeySpan {
        let end = match range_end {
            [] => Some([key, b"\0"].concat().into()),
            [0] => None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        KeySpan { start: Bytes::copy_from_slice(key), end }
    }

    pub fn of_prefix(prefix: &[u8]) -> KeySpan {
        let (key, range_end) = mvcc::prefix::range(prefix);
        KeySpan::new(key, &range_end)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        &self.start[..] <= key && self.end.as_ref().is_none_or(|end| key < &end[..])
    }

    /// `None` if the spans have no key in common.
    pub fn intersection(&self, other: &KeySpan) -> Option<KeySpan> {
        let start = (&self.start).max(&other.start);
        let end = self.end.iter().chain(&other.end).min();
        end.is_none_or(|end| start < end).then(|| KeySpan { start: start.clone(), end: end.cloned() })
    }
}

/// The size of a put's key and value. `None` if quotas do not apply to it: it keeps the value, or it sets a limit.
pub fn size_of(put: &PutRequest) -> Option<Space> {
    (!put.ignore_value && !is_limit_key(&put.key)).then(|| Space::of_pair(&put.key, put.value.len()))
}

impl<'a> Write<'a> {
    /// The keys that any branch may put, with their sizes.
    pub fn puts(self) -> Vec<(&'a Bytes, Space)> {
        match self {
            Write::Put(put) => size_of(put).map(|size| (&put.key, size)).into_iter().collect(),
            Write::Txn(txn) => writes(&txn.success).chain(writes(&txn.failure)).flat_map(Write::puts).collect(),
        }
    }

    /// The sum of `of_put` over the puts of the branches that add the most. Which branch runs is not known before the
    /// entry is applied.
    pub fn growth(self, of_put: &impl Fn(&PutRequest) -> Space) -> Space {
        match self {
            Write::Put(put) => of_put(put),
            Write::Txn(txn) => branch_growth(&txn.success, of_put).max(branch_growth(&txn.failure, of_put)),
        }
    }
}

/// Like [`Write::growth`], for one branch.
pub fn branch_growth(ops: &[RequestOp], of_put: &impl Fn(&PutRequest) -> Space) -> Space {
    writes(ops).map(|write| write.growth(of_put)).sum()
}

fn writes(ops: &[RequestOp]) -> impl Iterator<Item = Write<'_>> {
    ops.iter().filter_map(|op| match op.request.as_ref()? {
        Request::RequestPut(put) => Some(Write::Put(put)),
        Request::RequestTxn(txn) => Some(Write::Txn(txn)),
        Request::RequestRange(_) | Request::RequestDeleteRange(_) => None,
    })
}
