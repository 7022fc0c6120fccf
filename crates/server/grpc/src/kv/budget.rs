//! Reserves the memory of large responses from the budgets of their connection and of the member, before any value is
//! read. The key index knows their sizes.

use super::throttle::Origin;
use access::CallerId;
use config::OverloadAction;
use httpserver::LargeResponsePermit;
use member::failure::Failure;
use member::handle::MemberHandle;
use mvcc::{Image, KeysOnly, RangeQuery, SortTarget};
use overload::memory::UNRESERVED_BYTES_MAX;
use overload::request::KvRequest;
use overload::semaphore::{Permit, QueueFull};
use proto::etcdserverpb::RequestOp;
use std::sync::Arc;
use tonic::{Code, Response};

/// Smaller responses to writes reserve nothing from the budget of their connection.
const SMALL_RESPONSE_BYTES: usize = 4 << 10;
/// The index entries of up to this many keys are visited on the client thread.
pub const INLINE_KEYS_MAX: usize = 1000;
/// A response that is built in one piece is in memory twice: as it was read, and as it is sent.
pub const WHOLE_COPIES: usize = 2;

/// The member's memory for a response that is built in one piece.
#[derive(Default)]
pub struct WholeResponse(Option<Arc<Permit>>);

impl WholeResponse {
    pub fn is_large(&self) -> bool {
        self.0.is_some()
    }

    /// `call::unary` keeps the memory reserved until the response has been sent.
    pub fn attach_to<M>(self, mut response: Response<M>) -> Response<M> {
        if let Some(permit) = self.0 {
            response.extensions_mut().insert(permit);
        }
        response
    }
}

impl Origin<'_> {
    /// Reserves from the member's budget; waits or refuses if that is used up.
    pub async fn reserve(self, caller: &CallerId, bytes: usize, units: u64) -> Result<Permit, Failure> {
        let (shared, needed) = (&self.handle.shared, &self.handle.shared.sharing.overload.memory.needed);
        if bytes <= UNRESERVED_BYTES_MAX {
            return Ok(needed.empty_permit(caller));
        }
        if let Some(permit) = needed.try_acquire(caller, bytes as u64) {
            return Ok(permit);
        }
        if shared.sharing.overload.action == OverloadAction::Refuse {
            return Err(self.refuse());
        }
        let _wait = shared.sharing.overload.begin_wait(&shared.metrics.overload_memory_waits);
        let acquiring = async { needed.acquire(caller, bytes as u64, units).await.map_err(|QueueFull| self.refuse()) };
        self.handle.unless_stopped(acquiring).await
    }

    /// Waits until a write may be proposed whose response holds values. The connection's permit is for the time until
    /// the response arrives.
    pub async fn reserve_for_write(
        self,
        request: KvRequest<'_>,
    ) -> Result<(Option<LargeResponsePermit>, WholeResponse), Failure> {
        let bytes = single_keys_bytes(self.handle, request);
        if bytes <= SMALL_RESPONSE_BYTES {
            return Ok((None, WholeResponse(None)));
        }
        Box::pin(async move {
            let permit = self.peer.backlog.acquire_proposal(bytes).await;
            Ok((Some(permit), self.reserve_whole(request).await?))
        })
        .await
    }

    /// Reserves for the values that a transaction, a put or a delete would return now.
    pub async fn reserve_whole(self, request: KvRequest<'_>) -> Result<WholeResponse, Failure> {
        let bytes = match single_keys_bytes(self.handle, request) {
            usize::MAX => self.measure(request).await?,
            bytes => bytes,
        };
        if bytes <= UNRESERVED_BYTES_MAX {
            return Ok(WholeResponse(None));
        }
        if let Err(too_large) = check_whole(self.handle, bytes) {
            // The error tells the size of the data.
            self.credentials.key_request(self.handle, request).await?;
            if let KvRequest::Put(_) | KvRequest::Delete(_) = request {
                let (key, range_end) = request.keys();
                self.credentials.range(self.handle, &self.handle.view(), key, range_end).await?;
            }
            return Err(too_large);
        }
        let permit = self.reserve(&self.caller(), WHOLE_COPIES * bytes, request.cost().queued_units()).await?;
        Ok(WholeResponse(Some(Arc::new(permit))))
    }

    async fn measure(self, request: KvRequest<'_>) -> Result<usize, Failure> {
        let queries_of = |ops: &[RequestOp]| KvRequest::of_branch(ops).flat_map(queries).collect::<Vec<_>>();
        let branches = match request {
            KvRequest::Txn(txn) => [queries_of(&txn.success), queries_of(&txn.failure)],
            _ => [queries(request), Vec::new()],
        };
        let keys = self.handle.view().kv().clone();
        let visited = branches.iter().flatten().map(|query| keys_visited(&keys, query)).fold(0, usize::saturating_add);
        let measure = move || {
            // A query that fails returns nothing. The request itself reports the error.
            let bytes = |query| keys.range(query).map_or(0, |range| range.encoded_len());
            branches.iter().map(|queries| queries.iter().map(bytes).sum()).max().unwrap_or(0)
        };
        if visited <= INLINE_KEYS_MAX {
            return Ok(measure());
        }
        // A request that is going to be denied returns nothing, and must not cost a scan.
        if self.credentials.key_request(self.handle, request).await.is_err() {
            return Ok(0);
        }
        Ok(self.handle.shared.sharing.overload.readers.run(&self.caller(), measure).await?)
    }
}

/// Errs if a response of this size can't be built in one piece without danger for the member.
pub fn check_whole(handle: &MemberHandle, bytes: usize) -> Result<(), Failure> {
    let max = handle.shared.sharing.overload.memory.whole_bytes_max;
    if bytes <= max {
        return Ok(());
    }
    handle.shared.metrics.overload_refused.inc();
    let [bytes, max] = [bytes, max].map(|bytes| gotext::human_bytes(bytes as u64));
    let text = format!(
        "etcdserver: the response of {bytes} is too large for this member's memory (at most {max}); ask for fewer \
         keys, or read them with an uncompressed range outside a transaction"
    );
    Err(Failure::Refused(Code::ResourceExhausted, text))
}

/// The most keys that a query returns, by the present state.
pub fn keys_returned(keys: &Image, query: &RangeQuery) -> usize {
    let limit = if query.limit > 0 { query.limit } else { i64::MAX };
    if query.count_only { 0 } else { keys.count(&query.key, &query.range_end).min(limit) as usize }
}

/// The most keys that a query in key order visits; `usize::MAX` if the present state does not tell.
fn keys_visited(keys: &Image, query: &RangeQuery) -> usize {
    let filters =
        [query.min_mod_revision, query.max_mod_revision, query.min_create_revision, query.max_create_revision];
    match (query.revision, filters) {
        (..=0, [0, 0, 0, 0]) => keys_returned(keys, query),
        (..=0, _) => keys.count(&query.key, &query.range_end) as usize,
        _ => usize::MAX,
    }
}

/// The average size of a key with its value in the whole store.
pub fn average_record_bytes(keys: &Image) -> usize {
    usize::try_from(keys.size_in_use() / keys.live_keys().max(1) as u64).unwrap_or(usize::MAX)
}

/// The ranges whose keys a request returns, in key order, so that the index alone tells their size.
fn queries(request: KvRequest<'_>) -> Vec<RangeQuery> {
    let mut queries = Vec::new();
    request.for_each(&mut |op| {
        queries.extend(match op {
            KvRequest::Range(range) => {
                let keys_only = if range.keys_only { KeysOnly::FromRecords } else { KeysOnly::No };
                Some(RangeQuery { sort_target: SortTarget::Key, keys_only, uncounted: true, ..range.into() })
                    .filter(|query| !query.count_only)
            }
            KvRequest::Put(put) if put.prev_kv => Some(RangeQuery { key: put.key.clone(), ..RangeQuery::default() }),
            KvRequest::Delete(delete) if delete.prev_kv => Some(RangeQuery {
                key: delete.key.clone(),
                range_end: delete.range_end.clone(),
                ..RangeQuery::default()
            }),
            KvRequest::Put(_) | KvRequest::Delete(_) | KvRequest::Txn(_) => None,
        });
    });
    queries
}

/// The present size of the values that a request returns; `usize::MAX` if it returns a range of keys.
fn single_keys_bytes(handle: &MemberHandle, request: KvRequest<'_>) -> usize {
    let mut bytes = 0_usize;
    request.for_each(&mut |op| {
        let returns_values = match op {
            KvRequest::Range(range) => !range.count_only,
            KvRequest::Put(put) => put.prev_kv,
            KvRequest::Delete(delete) => delete.prev_kv,
            KvRequest::Txn(_) => false,
        };
        bytes = bytes.saturating_add(match op.keys() {
            _ if !returns_values => 0,
            (key, []) => handle.view().kv().key_meta(key).map_or(0, |meta| meta.value_len()),
            _ => usize::MAX,
        });
    });
    bytes
}
