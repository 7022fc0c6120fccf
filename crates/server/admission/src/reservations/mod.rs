//! Decides whether a write fits into the quotas on its prefixes, before it is proposed.
//!
//! Writes that this member has admitted but not applied yet hold reservations. A key counts with the largest size that
//! it has in the view or in a reservation, so the quota holds in whatever order these writes are applied, and a write
//! that is in the view already does not count twice. Writes through other members are known only once they are applied.

#[cfg(test)]
mod tests;

use crate::request::KvRequest;
use crate::rules::PrefixQuota;
use crate::write::{self, KeySpan, Space, Write};
use bytes::Bytes;
use mvcc::{Image, View};
use nonpoison::{Mutex, MutexGuard};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RequestOp};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// If the caller has given up or timed out, its entry may still be applied. Its reservation stays for this long.
const UNKNOWN_OUTCOME_HOLD: Duration = Duration::from_secs(10);

/// Why a write is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "etcdserver: quota of prefix {} exceeded: {used} of {limit} {resource} are in use, and the request adds {added}",
    gotext::quote_bytes(.prefix)
)]
pub struct QuotaExceeded {
    prefix: Bytes,
    resource: &'static str,
    used: i64,
    limit: u64,
    added: i64,
}

impl QuotaExceeded {
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// The text for a caller that may not read the keys of the prefix.
    pub fn without_figures(&self) -> String {
        format!("etcdserver: quota of prefix {} exceeded", gotext::quote_bytes(&self.prefix))
    }
}

#[derive(Default)]
pub struct Reservations(Mutex<Ledger>);

/// The space of an admitted write. If it is dropped without [`Reservation::release`], the outcome counts as unknown.
pub struct Reservation {
    all: Arc<Reservations>,
    held: Option<Held>,
}

struct Held {
    number: u64,
    keys: Vec<Bytes>,
}

#[derive(Default)]
struct Ledger {
    last_number: u64,
    /// The sizes of reserved puts, by key and number of the reservation.
    puts: BTreeMap<(Bytes, u64), Space>,
    /// The sum of `puts`: an upper bound for what they add to any prefix.
    reserved: Space,
    /// The keys that transactions delete or shrink, if they fit into the quota only because of that. No other write may
    /// count on this space.
    freed: BTreeMap<u64, Vec<KeySpan>>,
    /// Reservations with an unknown outcome and their ends, the earliest first.
    abandoned: VecDeque<(Instant, Held)>,
}

impl Reservations {
    fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock()
    }

    /// Reserves the space of a write if it fits into all these quotas. `newest_view` is called under the lock, so that
    /// every admitted write is reserved or in the view.
    pub fn reserve(
        self: &Arc<Self>,
        write: Write<'_>,
        quotas: &BTreeMap<Bytes, PrefixQuota>,
        newest_view: impl FnOnce() -> View,
        now: Instant,
    ) -> Result<Reservation, QuotaExceeded> {
        let mut puts = write.puts();
        puts.retain(|(key, _)| quotas.keys().any(|prefix| key.starts_with(prefix)));
        let mut ledger = self.lock();
        while let Some((_, held)) = ledger.abandoned.pop_front_if(|(end, _)| *end <= now) {
            ledger.release(held);
        }
        let (view, mut freed) = (newest_view(), Vec::new());
        for (prefix, quota) in quotas {
            freed.extend(QuotaCheck { ledger: &ledger, keys: &view, prefix, quota }.admit(write, &puts)?);
        }
        let held = ledger.hold(&puts, freed);
        // The last holder of a view frees its memory, which should not happen under the lock.
        drop(ledger);
        Ok(Reservation { all: self.clone(), held: Some(held) })
    }
}

impl Reservation {
    /// Ends the reservation, because the write is in the published view or will never be applied.
    pub fn release(mut self) {
        if let Some(held) = self.held.take() {
            self.all.lock().release(held);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(held) = self.held.take() {
            self.all.lock().abandoned.push_back((Instant::now() + UNKNOWN_OUTCOME_HOLD, held));
        }
    }
}

impl Ledger {
    fn hold(&mut self, puts: &[(&Bytes, Space)], freed: Vec<KeySpan>) -> Held {
        self.last_number += 1;
        let mut held = Held { number: self.last_number, keys: Vec::with_capacity(puts.len()) };
        for (key, size) in puts {
            // A copy, because a slice would keep the whole request in memory.
            let key = Bytes::copy_from_slice(key);
            // Several branches may put the same key.
            let reserved = self.puts.entry((key.clone(), held.number)).or_default();
            self.reserved = self.reserved + size.beyond(*reserved);
            *reserved = reserved.max(*size);
            held.keys.push(key);
        }
        if !freed.is_empty() {
            self.freed.insert(held.number, freed);
        }
        held
    }

    fn release(&mut self, held: Held) {
        let sizes: Space = held.keys.into_iter().filter_map(|key| self.puts.remove(&(key, held.number))).sum();
        self.reserved = self.reserved - sizes;
        self.freed.remove(&held.number);
    }

    fn puts_in<'a>(&'a self, span: &'a KeySpan) -> impl Iterator<Item = (&'a Bytes, Space)> {
        let from_start = self.puts.range((span.start.clone(), 0)..).map(|((key, _), size)| (key, *size));
        from_start.take_while(|(key, _)| span.contains(key))
    }

    /// Whether a reserved write puts keys of the span, or counts on their space.
    fn uses(&self, span: &KeySpan) -> bool {
        self.puts_in(span).next().is_some()
            || self.freed.values().flatten().any(|freed| freed.intersection(span).is_some())
    }
}

/// The check of one quota.
struct QuotaCheck<'a> {
    ledger: &'a Ledger,
    keys: &'a Image,
    prefix: &'a Bytes,
    quota: &'a PrefixQuota,
}

impl QuotaCheck<'_> {
    /// Tries cheap estimates first. Returns what the write frees if it fits only with that.
    fn admit(&self, write: Write<'_>, puts: &[(&Bytes, Space)]) -> Result<Vec<KeySpan>, QuotaExceeded> {
        let of_put = |put: &PutRequest| self.growth_by(put);
        let growth = write.growth(&of_put);
        if growth == Space::default() {
            return Ok(Vec::new());
        }
        let stored = Space::from(self.keys.usage(self.prefix));
        if self.fits(stored + self.ledger.reserved, growth).is_ok() {
            return Ok(Vec::new());
        }
        let used = stored + self.reserved_growth(puts);
        match (self.fits(used, growth), write) {
            (Err(_), Write::Txn(txn)) => {
                let mut freed = Vec::new();
                for ops in [&txn.success, &txn.failure] {
                    self.fits(used, write::branch_growth(ops, &of_put) - self.freed_by(ops, &mut freed))?;
                }
                Ok(freed)
            }
            (outcome, _) => outcome.map(|()| Vec::new()),
        }
    }

    /// A write that adds nothing always fits, even if the prefix is above its quota.
    fn fits(&self, used: Space, added: Space) -> Result<(), QuotaExceeded> {
        let check = |resource, used: i64, added: i64, limit| match limit {
            Some(limit) if added > 0 && (used + added) as u64 > limit => {
                Err(QuotaExceeded { prefix: self.prefix.clone(), resource, used, limit, added })
            }
            _ => Ok(()),
        };
        check("keys", used.keys, added.keys, self.quota.keys)?;
        check("bytes", used.bytes, added.bytes, self.quota.bytes)
    }

    fn stored(&self, key: &[u8]) -> Space {
        self.keys.key_meta(key).map_or_else(Space::default, |meta| Space::of_pair(key, meta.value_len()))
    }

    fn growth_by(&self, put: &PutRequest) -> Space {
        let Some(size) = write::size_of(put).filter(|_| put.key.starts_with(self.prefix)) else {
            return Space::default();
        };
        let is_given_away = self.ledger.freed.values().flatten().any(|freed| freed.contains(&put.key));
        if is_given_away { size } else { size.beyond(self.stored(&put.key)) }
    }

    /// What reserved writes add to the prefix at most. If the new write has a single put, that replaces reserved puts
    /// of its key that are not larger.
    fn reserved_growth(&self, puts: &[(&Bytes, Space)]) -> Space {
        let (span, mut largest) = (KeySpan::of_prefix(self.prefix), BTreeMap::<&Bytes, Space>::new());
        for (key, size) in self.ledger.puts_in(&span) {
            if !matches!(puts, [(own_key, own)] if *own_key == key && own.bytes >= size.bytes) {
                largest.entry(key).and_modify(|largest| *largest = largest.max(size)).or_insert(size);
            }
        }
        largest.into_iter().map(|(key, size)| size.beyond(self.stored(key))).sum()
    }

    /// The space that a branch is certain to free in the prefix; its keys are added to `freed`. Nested transactions
    /// do not count.
    fn freed_by(&self, ops: &[RequestOp], freed: &mut Vec<KeySpan>) -> Space {
        let prefix = KeySpan::of_prefix(self.prefix);
        let available = |span: KeySpan| span.intersection(&prefix).filter(|span| !self.ledger.uses(span));
        let (mut sum, mut deleted) = (Space::default(), Vec::new());
        for request in ops.iter().filter_map(|op| op.request.as_ref()) {
            match request {
                Request::RequestDeleteRange(delete) => {
                    deleted.extend(available(KeySpan::new(&delete.key, &delete.range_end)));
                }
                Request::RequestPut(put) => {
                    let less =
                        write::size_of(put).map_or_else(Space::default, |size| self.stored(&put.key).beyond(size));
                    if let Some(span) = available(KeySpan::new(&put.key, b"")).filter(|_| less.bytes > 0) {
                        sum = sum + less;
                        freed.push(span);
                    }
                }
                Request::RequestRange(_) | Request::RequestTxn(_) => {}
            }
        }
        for span in disjoint(deleted) {
            sum = sum + self.keys.usage_of_range(&span.start, span.end.as_deref().unwrap_or(b"\0")).into();
            // A range without an end may be deleted beside puts into it. Their growth is measured against the stored keys.
            KvRequest::of_branch(ops).for_each(|op| {
                op.for_each(&mut |op| match op {
                    KvRequest::Put(put) if span.contains(&put.key) => sum = sum - self.stored(&put.key),
                    _ => {}
                });
            });
            freed.push(span);
        }
        sum
    }
}

/// The same keys, each in one span only.
fn disjoint(mut spans: Vec<KeySpan>) -> Vec<KeySpan> {
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    spans.dedup_by(|next, kept| {
        let overlaps = kept.contains(&next.start);
        if overlaps {
            kept.end = kept.end.take().zip(next.end.take()).map(|(a, b)| a.max(b));
        }
        overlaps
    });
    spans
}
