//! Leases with their attached keys. The node tracks their deadlines.

mod apply;

use std::collections::HashMap;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use proto::leasepb;

/// The smallest TTL with default timing: ceil(1.5 x election timeout).
const TTL_SECS_MIN_DEFAULT: i64 = 2;
/// The smallest TTL with the longest election timeout. Each etcd member raises a TTL to its own minimum, so shorter
/// TTLs may differ between members.
const TTL_SECS_MIN_HIGHEST: i64 = 75;
/// The largest TTL of a grant, in seconds.
pub const TTL_SECS_MAX: i64 = 9_000_000_000;
/// Stands for one second in a log entry. Members of etcd raise it to their own minimum, like any TTL that is too short.
const TTL_OF_ONE_SECOND: i64 = i64::MIN;

/// The TTL that a member writes into the log, with the minimum that follows from its election timeout.
pub fn proposed_ttl(requested_secs: i64, ttl_secs_min: i64) -> i64 {
    match requested_secs.max(ttl_secs_min) {
        ..TTL_SECS_MIN_DEFAULT => TTL_OF_ONE_SECOND,
        ttl_secs => ttl_secs,
    }
}

/// The TTL of the lease that a log entry grants. Members that run etcd or earlier releases propose a TTL as it was
/// requested, and each raises it to its own minimum. No flag may affect the result here, so the default minimum is
/// used.
fn granted_ttl(proposed: i64) -> i64 {
    if proposed == TTL_OF_ONE_SECOND { 1 } else { proposed.max(TTL_SECS_MIN_DEFAULT) }
}

/// A lease with its keys in key order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lease {
    pub id: i64,
    /// The granted TTL, in seconds.
    pub ttl_secs: i64,
    /// The remaining TTL at the last checkpoint; 0 = no checkpoint, so the full TTL.
    pub remaining_secs: i64,
    pub keys: OrdSet<Bytes>,
}

/// All leases. Cloning is O(1), for snapshots.
#[derive(Clone, Debug, Default)]
pub struct Leases {
    by_id: OrdMap<i64, Lease>,
}

impl Leases {
    /// The lease with this id.
    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.by_id.get(&id)
    }

    /// All leases, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Lease> {
        self.by_id.values()
    }

    /// The number of leases.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there are no leases.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }
}

/// The applier's table: all leases, and the lease of each attached key.
#[derive(Debug, Default)]
pub(crate) struct LeaseTable {
    leases: Leases,
    /// Never iterated, so that its order cannot affect the replicated state.
    lease_by_key: HashMap<Bytes, i64>,
    /// The sum of [`Lease::digest`].
    digest: u64,
}

impl LeaseTable {
    pub(crate) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Adds a stored or new lease. Replaces a lease with the same id, including its keys.
    pub(crate) fn insert(&mut self, lease: Lease) {
        self.digest = self.digest.wrapping_add(lease.digest());
        if let Some(replaced) = self.leases.by_id.insert(lease.id, lease) {
            self.digest = self.digest.wrapping_sub(replaced.digest());
        }
    }

    /// Removes a lease and detaches its keys.
    pub(crate) fn remove(&mut self, id: i64) -> Option<Lease> {
        let lease = self.leases.by_id.remove(&id)?;
        self.digest = self.digest.wrapping_sub(lease.digest());
        for key in &lease.keys {
            // The caller deletes these keys.
            let owner = self.lease_by_key.remove(key);
            assert!(owner == Some(id), "lease {id} lists a key that is attached to {owner:?}");
        }
        Some(lease)
    }

    /// Sets the remaining TTL of a lease; `None` if the lease is unknown.
    pub(crate) fn checkpoint(&mut self, id: i64, remaining_secs: i64) -> Option<&Lease> {
        let lease = self.leases.by_id.get_mut(&id)?;
        lease.remaining_secs = remaining_secs;
        Some(lease)
    }

    /// Attaches a key to a lease, or to none (0). Returns false if the lease is unknown; the key is then attached to
    /// none.
    pub(crate) fn attach(&mut self, key: &[u8], id: i64) -> bool {
        let old = self.lease_by_key.get(key).copied().unwrap_or(0);
        if old == id {
            return true;
        }
        if old != 0 {
            self.detach(key);
        }
        if id == 0 {
            return true;
        }
        let Some(lease) = self.leases.by_id.get_mut(&id) else {
            return false;
        };
        // The key is copied, because the request's key would keep the whole entry in memory as long as the lease.
        let key = Bytes::copy_from_slice(key);
        let is_new = lease.keys.insert(key.clone()).is_none();
        assert!(is_new, "lease {id} lists a key that is not attached to it");
        self.lease_by_key.insert(key, id);
        true
    }

    /// Detaches a key from its lease, if any.
    pub(crate) fn detach(&mut self, key: &[u8]) {
        if let Some(id) = self.lease_by_key.remove(key)
            && let Some(lease) = self.leases.by_id.get_mut(&id)
        {
            let was_listed = lease.keys.remove(key).is_some();
            assert!(was_listed, "lease {id} does not list a key that is attached to it");
        }
    }
}

impl Lease {
    /// A digest of the id and the TTL. The lease's keys are covered by the digest of the records.
    fn digest(&self) -> u64 {
        let ttl_secs = self.ttl_secs.max(TTL_SECS_MIN_HIGHEST);
        let hash = (self.id as u64 ^ (ttl_secs as u64).rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ hash >> 29
    }

    /// The stored form.
    pub(crate) fn to_proto(&self) -> leasepb::Lease {
        leasepb::Lease { id: self.id, ttl: self.ttl_secs, remaining_ttl: self.remaining_secs }
    }

    pub(crate) fn from_proto(stored: leasepb::Lease) -> Lease {
        Lease { id: stored.id, ttl_secs: stored.ttl, remaining_secs: stored.remaining_ttl, keys: OrdSet::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The key of a request points into its entry, which may be large.
    #[test]
    fn keys_do_not_keep_entries_alive() {
        let mut table = LeaseTable::default();
        table.insert(Lease { id: 1, ttl_secs: 10, ..Lease::default() });
        let entry = Bytes::from(vec![b'k'; 1000]);
        assert!(table.attach(&entry.slice(..3), 1));
        let kept = table.leases().get(1).unwrap().keys.iter().chain(table.lease_by_key.keys());
        for key in kept {
            assert_eq!(key[..], b"kkk"[..]);
            assert!(!entry.as_ptr_range().contains(&key.as_ptr()), "the lease table keeps the whole entry in memory");
        }
    }
}
