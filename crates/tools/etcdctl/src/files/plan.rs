//! The changes that an import will write, each with the condition that its key is still as it was compared.

use bytes::Bytes;
use keyfiles::Spool;
use prost::Message;
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};
use proto::keys::{equals, operation};
use proto::mvccpb::KeyValue;

/// The default of the members' `--max-request-bytes`, less the header of a log entry and the namespace of a proxy.
pub const TXN_BYTES_MAX: usize = (1536 - 16) << 10;

/// What happens to one key.
pub enum Change {
    None(Bytes),
    Add { key: Bytes, value: Bytes },
    Replace { old: KeyValue, value: Bytes },
    Delete(KeyValue),
}

impl Change {
    /// A transaction that fails if the key has changed. A key keeps its lease.
    pub fn into_txn(self) -> TxnRequest {
        let put = |key: &Bytes, value, ignore_lease| {
            Request::RequestPut(PutRequest { key: key.clone(), value, ignore_lease, ..PutRequest::default() })
        };
        let (request, mod_revision, key) = match self {
            Change::None(_) => return TxnRequest::default(),
            Change::Add { key, value } => (put(&key, value, false), 0, key),
            Change::Replace { old, value } => (put(&old.key, value, old.lease != 0), old.mod_revision, old.key),
            Change::Delete(KeyValue { key, mod_revision, .. }) => {
                let delete = DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() };
                (Request::RequestDeleteRange(delete), mod_revision, key)
            }
        };
        let unchanged = equals(key, TargetUnion::ModRevision(mod_revision));
        TxnRequest { compare: vec![unchanged], success: vec![operation(request)], failure: Vec::new() }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// A key that is renamed always has one of its names.
    PutsFirst,
    /// Needs no more of a quota than the result.
    DeletionsFirst,
}

#[derive(Default)]
pub struct Plan {
    /// The revision of the comparison.
    pub revision: i64,
    pub added: u64,
    pub replaced: u64,
    pub deleted: u64,
    pub unchanged: u64,
    /// Whether the file has a key that exists at that revision.
    pub keeps_any_key: bool,
    /// Keys of items that the lists of the file no longer have, and that stay.
    pub surplus: u64,
    pub unchanged_keys: Spool,
    /// The size of all changes as one transaction.
    pub bytes: usize,
    /// Changes that the members may refuse for their size come first, so that nothing else is written then.
    oversized: Spool,
    puts: Spool,
    deletions: Spool,
}

impl Plan {
    pub fn new(revision: i64) -> Plan {
        Plan { revision, ..Plan::default() }
    }

    pub fn changes(&self) -> u64 {
        self.added + self.replaced + self.deleted
    }

    pub fn add(&mut self, change: Change) -> keyfiles::Result<()> {
        let (count, spool) = match change {
            Change::None(key) => {
                self.unchanged += 1;
                return self.unchanged_keys.push(&key);
            }
            Change::Add { .. } => (&mut self.added, &mut self.puts),
            Change::Replace { .. } => (&mut self.replaced, &mut self.puts),
            Change::Delete(_) => (&mut self.deleted, &mut self.deletions),
        };
        let encoded = change.into_txn().encode_to_vec();
        *count += 1;
        self.bytes += encoded.len();
        if encoded.len() > TXN_BYTES_MAX { self.oversized.push(&encoded) } else { spool.push(&encoded) }
    }

    /// An encoded transaction for each change. Several of them in a row are the encoding of one that does it all.
    pub fn into_encoded(self, order: Order) -> keyfiles::Result<impl Iterator<Item = keyfiles::Result<Vec<u8>>>> {
        let (first, second) = match order {
            Order::PutsFirst => (self.puts, self.deletions),
            Order::DeletionsFirst => (self.deletions, self.puts),
        };
        Ok(self.oversized.finish()?.chain(first.finish()?).chain(second.finish()?))
    }
}
