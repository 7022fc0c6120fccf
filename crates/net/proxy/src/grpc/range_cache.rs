//! Serializable reads: equal reads share one call to the cluster, and its response is cached for a short time.
//!
//! Invariants:
//!
//! * Linearizable reads are never served from here.
//! * Callers with different credentials never share a response, because the credentials are part of the cache key.
//! * After a change through this proxy has ended, no new read gets a response from before: the change removes cached
//!   responses for its keys, and responses to reads in progress are neither cached nor shared with later callers.
//! * Changes that bypass this proxy may be missing for up to [`ENTRY_TTL`], as on a member that lags.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{Shared, WeakShared};
use nonpoison::Mutex;
use prost::Message;
use proto::calls::Method;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use tokio::time::Instant;
use tonic::Status;

use super::call::{Call, Caller, with_deadline};
use super::metrics::Metrics;
use super::relay::response_header;
use super::upstream::Upstream;

/// How long a response is cached.
const ENTRY_TTL: Duration = Duration::from_secs(1);
const ENTRIES_MAX: usize = 2048;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The limit for the size of all cached responses.
const BYTES_MAX: usize = 64 << 20;
/// How often a read is tried while the responding members lag, before it becomes linearizable.
const MEMBER_ATTEMPTS_MAX: usize = 3;

type RangeFuture = Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send>>;
type SharedRange = Shared<RangeFuture>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct CacheKey {
    caller: Caller,
    request: Bytes,
}

/// A range of keys in the form of requests: with an empty end it is a single key, with the end `\0` it has no upper
/// bound, and otherwise it is half-open.
#[derive(Clone, Debug)]
pub struct KeyRange(pub Bytes, pub Bytes);

struct CachedRange {
    keys: KeyRange,
    bytes: Bytes,
    revision: i64,
    until: Instant,
    number: u64,
}

struct PendingRange {
    keys: KeyRange,
    response: WeakShared<RangeFuture>,
    number: u64,
}

#[derive(Default)]
struct CacheState {
    responses: HashMap<CacheKey, CachedRange>,
    /// Cached responses in the order of their expiry. Some may already have been removed.
    ages: VecDeque<(u64, CacheKey)>,
    bytes: usize,
    pending: HashMap<CacheKey, PendingRange>,
    number: u64,
}

/// Cached responses, and reads in progress.
pub struct RangeCache {
    state: Mutex<CacheState>,
    upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    /// Whether reads never return an older revision than earlier ones (`--experimental-serializable-ordering`).
    serializable_ordering: bool,
}

impl KeyRange {
    /// Whether a key can be in both ranges.
    pub fn overlaps(&self, other: &KeyRange) -> bool {
        self.starts_before_end_of(other) && other.starts_before_end_of(self)
    }

    fn starts_before_end_of(&self, other: &KeyRange) -> bool {
        match other.1.as_ref() {
            b"" => self.0 <= other.0,
            b"\0" => true,
            end => self.0 < end,
        }
    }
}

/// The keys that a request may change; all keys if the request is unknown or malformed.
pub fn written_keys(method: Method, message: &Bytes) -> Vec<KeyRange> {
    let everything = || vec![KeyRange(Bytes::new(), Bytes::from_static(b"\0"))];
    match method {
        Method::Put => PutRequest::decode(message.clone()).map(|put| vec![KeyRange(put.key, Bytes::new())]),
        Method::DeleteRange => {
            DeleteRangeRequest::decode(message.clone()).map(|delete| vec![KeyRange(delete.key, delete.range_end)])
        }
        Method::Txn => TxnRequest::decode(message.clone()).map(|txn| {
            let mut keys = Vec::new();
            collect_written_keys(&txn, &mut keys);
            keys
        }),
        _ => return everything(),
    }
    .unwrap_or_else(|_| everything())
}

fn collect_written_keys(txn: &TxnRequest, keys: &mut Vec<KeyRange>) {
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request {
            Some(Request::RequestPut(put)) => keys.push(KeyRange(put.key.clone(), Bytes::new())),
            Some(Request::RequestDeleteRange(delete)) => {
                keys.push(KeyRange(delete.key.clone(), delete.range_end.clone()))
            }
            Some(Request::RequestTxn(txn)) => collect_written_keys(txn, keys),
            Some(Request::RequestRange(_)) | None => {}
        }
    }
}

/// A change in progress. When it is dropped, earlier reads of its keys are invalidated, even if the change has failed.
pub struct InvalidateOnDrop<'a> {
    cache: &'a RangeCache,
    method: Method,
    message: Bytes,
}

impl Drop for InvalidateOnDrop<'_> {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        if state.responses.is_empty() && state.pending.is_empty() {
            return;
        }
        let changed = written_keys(self.method, &self.message);
        let is_unchanged = |keys: &KeyRange| !changed.iter().any(|changed| changed.overlaps(keys));
        state.pending.retain(|_, pending| is_unchanged(&pending.keys));
        let invalidated: Vec<CacheKey> = state
            .responses
            .iter()
            .filter(|(_, response)| !is_unchanged(&response.keys))
            .map(|(cache_key, _)| cache_key.clone())
            .collect();
        invalidated.iter().for_each(|cache_key| state.remove(cache_key));
        self.cache.metrics.set_cached_responses(state.responses.len());
    }
}

impl CacheState {
    fn remove(&mut self, cache_key: &CacheKey) {
        if let Some(response) = self.responses.remove(cache_key) {
            self.bytes -= response.bytes.len();
        }
    }

    /// Removes expired responses, and the oldest ones while the cache is too large.
    fn evict(&mut self, now: Instant) {
        while let Some((number, cache_key)) = self.ages.front() {
            let response = self.responses.get(cache_key).filter(|response| response.number == *number);
            let full = self.responses.len() > ENTRIES_MAX || self.bytes > BYTES_MAX;
            if response.is_some_and(|response| response.until > now && !full) {
                break;
            }
            let present = response.is_some();
            if let Some((_, cache_key)) = self.ages.pop_front().filter(|_| present) {
                self.remove(&cache_key);
            }
        }
    }
}

impl RangeCache {
    pub fn new(upstream: Arc<Upstream>, metrics: Arc<Metrics>, serializable_ordering: bool) -> Arc<RangeCache> {
        Arc::new(RangeCache { state: Mutex::default(), upstream, metrics, serializable_ordering })
    }

    /// The caller must hold the returned guard while the change is in progress.
    pub fn invalidate_on_drop(&self, method: Method, message: &Bytes) -> InvalidateOnDrop<'_> {
        InvalidateOnDrop { cache: self, method, message: message.clone() }
    }

    /// Serves a serializable read. Returns the encoded response.
    pub async fn range(self: &Arc<Self>, call: &Call, request: RangeRequest) -> Result<Bytes, Status> {
        let cache_key = CacheKey { caller: call.caller(), request: call.message.clone() };
        let shared_range = {
            let mut state = self.state.lock();
            state.evict(Instant::now());
            self.metrics.set_cached_responses(state.responses.len());
            let min_revision = if self.serializable_ordering { self.upstream.latest_header.revision() } else { 0 };
            if let Some(response) = state.responses.get(&cache_key).filter(|response| response.revision >= min_revision)
            {
                self.metrics.cache_hit();
                return Ok(response.bytes.clone());
            }
            self.metrics.cache_miss();
            match state.pending.get(&cache_key).and_then(|pending| pending.response.upgrade()) {
                // With ordering, a read in progress may return a revision that is too old for this caller.
                Some(shared_range) if !self.serializable_ordering => shared_range,
                _ => self.start(&mut state, cache_key, call, request),
            }
        };
        with_deadline(call.deadline, shared_range).await?
    }

    fn start(
        self: &Arc<Self>,
        state: &mut CacheState,
        cache_key: CacheKey,
        call: &Call,
        request: RangeRequest,
    ) -> SharedRange {
        state.number += 1;
        let number = state.number;
        // Later callers may have a later deadline than the first.
        let mut call = Call { deadline: None, ..call.clone() };
        call.metadata.remove(&httpserver::framing::GRPC_TIMEOUT);
        let keys = KeyRange(request.key.clone(), request.range_end.clone());
        let (cache, stored_key) = (self.clone(), cache_key.clone());
        let work = async move {
            let response = if cache.serializable_ordering {
                cache.range_in_order(&call, request).await
            } else {
                cache.upstream.call(&call).await
            };
            cache.store(stored_key, number, response.as_ref().ok());
            response
        };
        let shared_range = (Box::pin(work) as RangeFuture).shared();
        if state.pending.len() >= ENTRIES_MAX {
            // Remove reads that no caller waits for any more.
            state.pending.retain(|_, pending| pending.response.upgrade().is_some());
        }
        if let Some(response) = shared_range.downgrade() {
            state.pending.insert(cache_key, PendingRange { keys, response, number });
        }
        shared_range
    }

    /// Repeats a read until its response is not older than earlier ones. The last attempt is linearizable.
    async fn range_in_order(&self, call: &Call, request: RangeRequest) -> Result<Bytes, Status> {
        let min_revision = self.upstream.latest_header.revision();
        for _ in 0..MEMBER_ATTEMPTS_MAX {
            let response = self.upstream.call(call).await?;
            if response_header(&response).is_some_and(|header| header.revision >= min_revision) {
                return Ok(response);
            }
        }
        let linearizable = RangeRequest { serializable: false, ..request };
        self.upstream.call(&Call { message: linearizable.encode_to_vec().into(), ..call.clone() }).await
    }

    fn store(&self, cache_key: CacheKey, number: u64, response: Option<&Bytes>) {
        let mut state = self.state.lock();
        // If a change has invalidated this read, or a later one has replaced it, its response is not cached.
        let Some(pending) = state.pending.remove(&cache_key) else { return };
        if pending.number != number {
            state.pending.insert(cache_key, pending);
            return;
        }
        let Some(bytes) = response.filter(|bytes| bytes.len() <= RESPONSE_BYTES_MAX) else { return };
        let (now, revision) = (Instant::now(), response_header(bytes).map_or(0, |header| header.revision));
        state.remove(&cache_key);
        state.bytes += bytes.len();
        state.ages.push_back((number, cache_key.clone()));
        // A copy, since the response is charged to its first caller.
        let bytes = Bytes::copy_from_slice(bytes);
        let response = CachedRange { keys: pending.keys, bytes, revision, until: now + ENTRY_TTL, number };
        state.responses.insert(cache_key, response);
        state.evict(now);
        self.metrics.set_cached_responses(state.responses.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(key: &'static str, end: &'static str) -> KeyRange {
        KeyRange(Bytes::from_static(key.as_bytes()), Bytes::from_static(end.as_bytes()))
    }

    #[test]
    fn ranges_that_share_a_key() {
        for (one, other, share) in [
            (keys("a", ""), keys("a", ""), true),
            (keys("a", ""), keys("b", ""), false),
            (keys("b", ""), keys("a", "c"), true),
            (keys("c", ""), keys("a", "c"), false),
            (keys("a", "c"), keys("b", "d"), true),
            (keys("a", "b"), keys("b", "c"), false),
            (keys("x", "\0"), keys("a", "b"), false),
            (keys("x", "\0"), keys("z", ""), true),
            (keys("", "\0"), keys("a", ""), true),
        ] {
            assert_eq!((one.overlaps(&other), other.overlaps(&one)), (share, share), "{one:?} {other:?}");
        }
    }

    #[test]
    fn nested_transactions_are_searched_for_changed_keys() {
        let op = |request| proto::etcdserverpb::RequestOp { request: Some(request) };
        let put = |key: &'static str| op(Request::RequestPut(PutRequest { key: key.into(), ..PutRequest::default() }));
        let inner = TxnRequest { failure: vec![put("deep")], ..TxnRequest::default() };
        let range = op(Request::RequestRange(RangeRequest { key: "read".into(), ..RangeRequest::default() }));
        let txn = TxnRequest {
            success: vec![put("a"), range],
            failure: vec![op(Request::RequestTxn(inner))],
            compare: vec![],
        };
        let changed = written_keys(Method::Txn, &txn.encode_to_vec().into());
        let names: Vec<&[u8]> = changed.iter().map(|keys| keys.0.as_ref()).collect();
        assert_eq!(names, [&b"a"[..], b"deep"]);
    }
}
