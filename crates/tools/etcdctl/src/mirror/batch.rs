//! Collects changes for one transaction at the destination.

use std::collections::HashSet;

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp};

/// The maximum size of the keys and values in a transaction: below the default request limit of members (1.5 MiB).
const BYTES_MAX: usize = 1 << 20;

/// A change of one key.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Put(Bytes, Bytes),
    Delete(Bytes),
}

impl Change {
    pub fn key(&self) -> &Bytes {
        match self {
            Change::Put(key, _) | Change::Delete(key) => key,
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Change::Put(key, value) => key.len() + value.len(),
            Change::Delete(key) => key.len(),
        }
    }

    fn into_op(self) -> RequestOp {
        let request = match self {
            Change::Put(key, value) => Request::RequestPut(PutRequest { key, value, ..PutRequest::default() }),
            Change::Delete(key) => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
            }
        };
        RequestOp { request: Some(request) }
    }
}

/// The changes of a transaction, limited in number and size. A transaction can change each key only once.
#[derive(Debug, Default)]
pub struct Batch {
    changes: Vec<Change>,
    keys: HashSet<Bytes>,
    bytes: usize,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub fn len(&self) -> usize {
        self.changes.len()
    }

    /// Whether the batch can take all of these changes. An empty batch can always take a single one.
    pub fn can_add(&self, changes: &[Change], ops_max: usize) -> bool {
        let bytes = self.bytes + changes.iter().map(Change::bytes).sum::<usize>();
        (self.changes.len() + changes.len() <= ops_max && bytes <= BYTES_MAX || self.is_empty() && changes.len() == 1)
            && !changes.iter().any(|change| self.keys.contains(change.key()))
    }

    pub fn add(&mut self, changes: &[Change]) {
        for change in changes {
            self.keys.insert(change.key().clone());
            self.bytes += change.bytes();
            self.changes.push(change.clone());
        }
    }

    /// Empties the batch and returns its requests.
    pub fn take(&mut self) -> Vec<RequestOp> {
        let Batch { changes, .. } = std::mem::take(self);
        changes.into_iter().map(Change::into_op).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(key: &str, bytes: usize) -> Change {
        Change::Put(key.to_owned().into(), vec![b'x'; bytes].into())
    }

    #[test]
    fn batches_are_limited_in_number_and_size_and_have_unique_keys() {
        let mut batch = Batch::default();
        assert!(batch.can_add(&[put("a", BYTES_MAX * 2)], 2), "a change that is too large is written alone");
        assert!(!batch.can_add(&[put("a", BYTES_MAX), put("b", 1)], 2));
        batch.add(&[put("a", 1)]);
        assert!(!batch.can_add(&[put("b", BYTES_MAX)], 2));
        assert!(!batch.can_add(&[Change::Delete("a".into())], 2));
        assert!(batch.can_add(&[put("b", 1)], 2) && !batch.can_add(&[put("b", 1), put("c", 1)], 2));
        assert_eq!((batch.take().len(), batch.len()), (1, 0));
        assert!(batch.can_add(&[Change::Delete("a".into())], 1));
    }
}
