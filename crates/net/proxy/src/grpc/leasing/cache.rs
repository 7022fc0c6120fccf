//! The keys that this proxy owns, with their values. Performs no I/O; callers pass the time.
//!
//! Invariants: a value is only returned while the session is valid, and never while a change of its key through this
//! proxy is in progress. A value that was read before the end of a change, or before its key was released, is not
//! stored afterwards.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::KeyValue;
use tokio::time::Instant;

use crate::grpc::range_cache::KeyRange;

/// How long reads of a key are forwarded after it was released or could not be acquired.
const ACQUIRE_BACKOFF: Duration = Duration::from_secs(2);
const KEYS_MAX: usize = 100_000;
const BYTES_MAX: usize = 256 << 20;

/// A key with its value, and the header of the response with which it was read.
#[derive(Clone, Debug, PartialEq)]
pub struct CachedValue {
    pub kv: KeyValue,
    pub header: ResponseHeader,
}

#[derive(Debug, Default)]
struct OwnedKey {
    /// The revision at which the ownership entry was created.
    revision: i64,
    cached: Option<CachedValue>,
}

/// The result of a lookup.
#[derive(Debug, PartialEq)]
pub enum Lookup {
    CachedValue(CachedValue),
    /// The proxy may acquire the key. The caller must then call [`LeasingCache::end_acquisition`] with the number.
    Acquire {
        number: u64,
        lease: i64,
    },
    /// The read must be forwarded to the cluster.
    Forward,
}

#[derive(Debug, Default)]
pub struct LeasingCache {
    lease: i64,
    /// The end of the session's validity; `None` without a session.
    until: Option<Instant>,
    owned: BTreeMap<Bytes, OwnedKey>,
    bytes: usize,
    writes: HashMap<u64, Vec<KeyRange>>,
    acquisitions: HashMap<u64, Bytes>,
    suspended: HashMap<Bytes, Instant>,
    number: u64,
}

fn value_bytes(cached: Option<&CachedValue>) -> usize {
    cached.map_or(0, |cached| cached.kv.key.len() + cached.kv.value.len())
}

impl LeasingCache {
    /// Starts or extends the session.
    pub fn set_session(&mut self, lease: i64, until: Instant) {
        (self.lease, self.until) = (lease, Some(until));
    }

    /// Ends the session. The proxy then owns no keys.
    pub fn end_session(&mut self) {
        let writes = std::mem::take(&mut self.writes);
        *self = LeasingCache { number: self.number, writes, ..LeasingCache::default() };
    }

    pub fn lease(&self) -> i64 {
        self.lease
    }

    pub fn lookup(&mut self, key: &Bytes, now: Instant) -> Lookup {
        let range = KeyRange(key.clone(), Bytes::new());
        let is_changing = self.writes.values().flatten().any(|keys| keys.overlaps(&range));
        if is_changing || self.until.is_none_or(|until| until <= now) {
            return Lookup::Forward;
        }
        if let Some(cached) = self.owned.get(key).and_then(|owned| owned.cached.as_ref()) {
            return Lookup::CachedValue(cached.clone());
        }
        let is_full = self.owned.len() >= KEYS_MAX || self.bytes >= BYTES_MAX;
        if is_full || self.suspended.get(key).is_some_and(|until| *until > now) {
            return Lookup::Forward;
        }
        self.number += 1;
        self.acquisitions.insert(self.number, key.clone());
        Lookup::Acquire { number: self.number, lease: self.lease }
    }

    /// Ends an acquisition ([`Lookup::Acquire`]). `found` is the revision of the ownership entry and the value that was
    /// read with it; `None` if the proxy can't own the key.
    pub fn end_acquisition(&mut self, number: u64, found: Option<(i64, CachedValue)>, now: Instant) {
        let Some(key) = self.acquisitions.remove(&number) else { return };
        match found {
            Some((revision, cached)) => {
                self.bytes += value_bytes(Some(&cached));
                let previous = self.owned.insert(key, OwnedKey { revision, cached: Some(cached) });
                self.bytes -= value_bytes(previous.and_then(|owned| owned.cached).as_ref());
            }
            None => self.suspend(key, now),
        }
    }

    fn suspend(&mut self, key: Bytes, now: Instant) {
        if self.suspended.len() >= KEYS_MAX {
            self.suspended.retain(|_, until| *until > now);
        }
        if self.suspended.len() < KEYS_MAX {
            self.suspended.insert(key, now + ACQUIRE_BACKOFF);
        }
    }

    /// Starts a change of these keys. Returns the number for [`LeasingCache::end_write`].
    pub fn begin_write(&mut self, keys: Vec<KeyRange>) -> u64 {
        self.number += 1;
        self.invalidate(&keys);
        self.writes.insert(self.number, keys);
        self.number
    }

    /// Ends a change, whether it succeeded or not.
    pub fn end_write(&mut self, number: u64) {
        let keys = self.writes.remove(&number).unwrap_or_default();
        self.invalidate(&keys);
    }

    /// Removes the values of changed keys. The proxy still owns these keys.
    fn invalidate(&mut self, changed: &[KeyRange]) {
        for keys in changed {
            let end = match keys.1.as_ref() {
                b"" => Bound::Included(keys.0.clone()),
                b"\0" => Bound::Unbounded,
                // The range is empty, and `range_mut` could panic.
                end if end <= keys.0.as_ref() => continue,
                _ => Bound::Excluded(keys.1.clone()),
            };
            for owned in self.owned.range_mut((Bound::Included(keys.0.clone()), end)).map(|(_, owned)| owned) {
                self.bytes -= value_bytes(owned.cached.take().as_ref());
            }
        }
        self.acquisitions.retain(|_, key| {
            let range = KeyRange(key.clone(), Bytes::new());
            !changed.iter().any(|keys| keys.overlaps(&range))
        });
    }

    /// The revision of the proxy's ownership entry for a key, which may no longer exist; 0 if there is none.
    pub fn ownership_revision(&self, key: &Bytes) -> i64 {
        self.owned.get(key).map_or(0, |owned| owned.revision)
    }

    /// Removes a key that the proxy no longer owns or is about to release.
    pub fn disown(&mut self, key: &Bytes, now: Instant) {
        if let Some(owned) = self.owned.remove(key) {
            self.bytes -= value_bytes(owned.cached.as_ref());
        }
        self.acquisitions.retain(|_, acquired| acquired != key);
        self.suspend(key.clone(), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn cached(value: &'static str) -> CachedValue {
        let kv = KeyValue { key: "k".into(), value: value.into(), ..KeyValue::default() };
        CachedValue { kv, header: ResponseHeader::default() }
    }

    fn keys(key: &'static str, end: &'static str) -> Vec<KeyRange> {
        vec![KeyRange(key.into(), end.into())]
    }

    /// A cache with a session, which owns `k`.
    fn owner(now: Instant) -> LeasingCache {
        let mut cache = LeasingCache::default();
        assert_eq!(cache.lookup(&"k".into(), now), Lookup::Forward);
        cache.set_session(9, now + Duration::from_mins(1));
        let Lookup::Acquire { number, lease: 9 } = cache.lookup(&"k".into(), now) else { panic!("it can be acquired") };
        cache.end_acquisition(number, Some((5, cached("v"))), now);
        assert_eq!(
            (cache.lookup(&"k".into(), now), cache.ownership_revision(&"k".into())),
            (Lookup::CachedValue(cached("v")), 5)
        );
        cache
    }

    #[test]
    fn changes_remove_values_but_not_ownership() {
        let now = Instant::now();
        for (key, end) in [("k", ""), ("a", "\0"), ("a", "z")] {
            let mut cache = owner(now);
            let change = cache.begin_write(keys(key, end));
            assert_eq!(cache.lookup(&"k".into(), now), Lookup::Forward, "{key} {end}");
            cache.end_write(change);
            let Lookup::Acquire { number, .. } = cache.lookup(&"k".into(), now) else {
                panic!("it can be acquired again")
            };
            // A value that was read before the change is outdated.
            let change = cache.begin_write(keys(key, end));
            cache.end_acquisition(number, Some((5, cached("old"))), now);
            cache.end_write(change);
            assert_matches!(cache.lookup(&"k".into(), now), Lookup::Acquire { .. });
            assert_eq!((cache.ownership_revision(&"k".into()), cache.bytes), (5, 0));
        }
        let mut cache = owner(now);
        for (key, end) in [("l", ""), ("a", "k"), ("z", "a")] {
            let change = cache.begin_write(keys(key, end));
            assert_eq!(cache.lookup(&"k".into(), now), Lookup::CachedValue(cached("v")), "{key} {end}");
            cache.end_write(change);
        }
    }

    #[test]
    fn released_keys_are_not_acquired_again_immediately() {
        let now = Instant::now();
        let mut cache = owner(now);
        cache.disown(&"k".into(), now);
        assert_eq!((cache.lookup(&"k".into(), now), cache.ownership_revision(&"k".into())), (Lookup::Forward, 0));
        let later = now + ACQUIRE_BACKOFF;
        let Lookup::Acquire { number, .. } = cache.lookup(&"k".into(), later) else {
            panic!("it can be acquired again")
        };
        cache.disown(&"k".into(), later);
        cache.end_acquisition(number, Some((8, cached("old"))), later);
        assert_eq!(cache.ownership_revision(&"k".into()), 0);
    }

    #[test]
    fn no_value_is_returned_after_the_session() {
        let now = Instant::now();
        let mut cache = owner(now);
        assert_eq!(cache.lookup(&"k".into(), now + Duration::from_mins(1)), Lookup::Forward);
        let change = cache.begin_write(keys("x", ""));
        cache.end_session();
        assert_eq!(cache.lookup(&"k".into(), now), Lookup::Forward);
        cache.set_session(10, now + Duration::from_mins(1));
        assert_eq!(cache.lookup(&"x".into(), now), Lookup::Forward, "a change outlives the session");
        cache.end_write(change);
        assert_matches!(cache.lookup(&"k".into(), now), Lookup::Acquire { lease: 10, .. });
    }
}
