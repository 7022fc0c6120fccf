//! The RangeStream call: a range in chunks, all at one revision. No view is held between chunks, so a slow client pins
//! no pages. Chunks are encoded where they are read, straight from the store's records.
//!
//! Once chunks have reached their full size, several with small records are read at a time, which takes half the work (`mvcc`,
//! `view/kv_fields.rs`). They are held in memory while the client reads them, and read again if it takes too long.

use super::throttle::{Admitted, Origin};
use super::{budget, range};
use crate::call::ResponseFuture;
use crate::call::admission::admit_headers;
use crate::call::counted::CountedRequest;
use crate::call::grpc_go;
use crate::call::lifecycle::Call;
use crate::call::request_body::RequestBody;
use crate::call::streams::{self, ResponseStream, Rest};
use crate::framing;
use access::{CallerId, Credentials};
use admission::request::KvRequest;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use httpserver::ConnectionState;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use member::pins::Pinned;
use memory_budget::{Account, Charge};
use mvcc::{KvFields, Range, RangeQuery, View};
use prost::Message;
use prost::encoding::encode_varint;
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use proto::keys::successor;
use state::{StateView, checks, kv};
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::Op;
use tokio_stream::Stream;
use tonic::Status;

/// The keys in the first chunk.
const FIRST_CHUNK_KEYS: i64 = 10;
/// The size that a key counts in addition to its name and value.
const KEY_OVERHEAD_BYTES: usize = 32;
/// The most keys that are prefetched at a time, for several chunks.
const PREFETCH_KEYS_MAX: i64 = 1 << 16;
/// The tag and wire type of the field `range_response` of a `RangeStreamResponse`.
pub const RESPONSE_TAG: u8 = 0x0a;

/// A chunk is in memory twice: as it was read, and as it is sent.
const CHUNK_COPIES: usize = 2;

/// The space reserved for the fields before the keys of a chunk: two tags, two lengths and a header of four numbers.
const HEAD_ROOM: usize = 64;
/// The space reserved for the key with which a chunk exceeds its size, and for the fields after it.
const TAIL_ROOM: usize = 16 << 10;

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    let (http::request::Parts { headers, extensions, .. }, body) = request.into_parts();
    Box::pin(async move {
        let credentials = Credentials::shown(&headers, &extensions);
        let request =
            framing::read(body, handle.limits().receive_bytes_max()).message().await.map_err(grpc_go::translate_status);
        let checked = request.and_then(|request| {
            admit_headers(&handle, &headers)?;
            checks::range_stream(&request).map_err(status)?;
            Ok(request)
        });
        let opened = match checked {
            Ok(request) if request.sort_target != SortTarget::Key as i32 => {
                return Ok(range::as_one_part(handle, &credentials, &request, call).await);
            }
            Ok(request) => open(handle, credentials, request, call.peer()).await,
            Err(refusal) => Err(refusal),
        };
        let write = |chunk: Bytes, out: &mut Vec<u8>| {
            framing::put_prefix(out, chunk.len());
            Some(Rest { len: chunk.len(), pieces: stream::iter([Ok(chunk)]).boxed() })
        };
        Ok(streams::respond(opened, write, call))
    })
}

/// Starts the stream of a call whose request was checked.
async fn open(
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    request: RangeRequest,
    peer: &Arc<ConnectionState>,
) -> Result<ResponseStream<Bytes>, Status> {
    let origin = Origin { handle: &handle, credentials: &credentials, peer };
    let caller = origin.caller();
    let limits = origin.pass_limits(Some(KvRequest::Range(&request))).await?;
    if !request.serializable {
        origin.read_index().await?;
    }
    let needed_bytes = CHUNK_COPIES * chunk_bytes(&handle, &request);
    let memory = Some(origin.reserve(needed_bytes).await?);
    let admission = Admission { caller, limits, account: peer.account.clone(), needed_bytes, memory };
    Ok(Box::pin(chunks(handle, credentials, request, admission)))
}

/// The expected size of the largest chunk.
fn chunk_bytes(handle: &MemberHandle, request: &RangeRequest) -> usize {
    let view = handle.view();
    let keys = budget::keys_returned(view.kv(), &request.into());
    budget::average_record_bytes(view.kv()).saturating_mul(keys).min(handle.limits().request_bytes_max)
}

/// What a stream holds from its start to its end.
struct Admission {
    caller: CallerId,
    limits: Admitted,
    account: Account,
    /// The memory that the next chunk is expected to need. Each chunk takes its charge with it.
    needed_bytes: usize,
    /// For the first chunk.
    memory: Option<Charge>,
}

/// The state of one stream.
struct Progress {
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    admission: Admission,
    range_end: Bytes,
    /// The rest of the range. Its key advances with each chunk.
    query: RangeQuery,
    /// The client has named no revision.
    is_current: bool,
    /// The keys that may still be sent; `i64::MAX` without a limit.
    keys_left: i64,
    chunk_keys: i64,
    /// The size of the last read, once chunks have reached their full size.
    last_read: Option<Size>,
    /// Keys that were read but not sent yet.
    prefetched: Option<Pinned<Prefetched>>,
    /// The header and the number of keys in the whole range, fixed with the first chunk.
    range_header: Option<(ResponseHeader, i64)>,
    ended: bool,
}

/// Keys that were read together.
struct Prefetched {
    fields: KvFields,
    /// The size of all keys, including those already sent.
    size: Size,
    /// The number of keys in the range, if they were counted.
    count: i64,
    /// The range continues after these keys.
    more: bool,
    _budget: Option<Charge>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    keys: i64,
    bytes: usize,
}

/// The next read.
struct Plan {
    query: RangeQuery,
    bytes_max: usize,
    budget: Option<Charge>,
}

struct Chunk {
    /// The encoded `kvs` fields, after [`HEAD_ROOM`] reserved bytes.
    kvs: BytesMut,
    size: Size,
    last: Option<Bytes>,
    /// The range has no more keys.
    exhausted: bool,
    count: i64,
}

fn chunks(
    handle: Arc<MemberHandle>,
    credentials: Credentials,
    request: RangeRequest,
    admission: Admission,
) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    handle.metrics().ranges_run.inc();
    let query = kv::query(&request, handle.version());
    let range_end = request.range_end;
    let keys_left = if query.limit > 0 { query.limit } else { i64::MAX };
    let progress = Progress {
        handle,
        credentials,
        admission,
        range_end,
        is_current: query.revision <= 0,
        query,
        keys_left,
        chunk_keys: FIRST_CHUNK_KEYS,
        last_read: None,
        prefetched: None,
        range_header: None,
        ended: false,
    };
    stream::unfold(progress, |mut progress| async move {
        if progress.ended {
            return None;
        }
        let chunk = progress.next().await.map_err(Status::from);
        progress.ended |= chunk.is_err();
        Some((chunk, progress))
    })
}

impl Progress {
    async fn next(&mut self) -> Result<Bytes, Failure> {
        let (view, chunk, mut memory) = loop {
            let memory = self.reserve().await;
            let view = self.handle.view();
            // Checked in each view, so that a revoked permission ends the stream.
            self.credentials.range(&self.handle, &view, &self.query.key, &self.range_end).await?;
            if self.range_header.is_none() && self.is_current {
                self.query.revision = view.kv().revision();
            }
            if let Some((chunk, memory)) = self.read(view.clone(), memory).await? {
                break (view, chunk, memory);
            }
        };
        let (header, count) =
            *self.range_header.get_or_insert_with(|| (self.handle.header(&view, view.kv().revision()), chunk.count));
        self.admission.limits.count_read(|| chunk.kvs.len() - HEAD_ROOM);
        self.admission.limits.note_progress();
        self.keys_left -= chunk.size.keys;
        self.ended = chunk.exhausted || self.keys_left <= 0 || self.query.count_only;
        if let Some(last) = &chunk.last {
            self.query.key = successor(last);
        }
        // Only the last chunk carries more than keys.
        let mut head = RangeResponse::default();
        let mut tail = RangeResponse::default();
        if self.ended {
            head.header = Some(header);
            tail.count = count;
            tail.more = !chunk.exhausted && !self.query.count_only;
        }
        let message = assemble(&head, chunk.kvs, &tail);
        memory.set(message.len().max(if self.prefetched.is_some() { memory.bytes() } else { 0 }));
        Ok(Arc::new(memory).attach(message))
    }

    async fn reserve(&mut self) -> Charge {
        let Admission { account, needed_bytes, memory, .. } = &mut self.admission;
        if let Some(memory) = memory.take().or_else(|| account.try_reserve(*needed_bytes)) {
            return memory;
        }
        // Nobody waits for memory while holding some.
        self.prefetched = None;
        self.handle.overload().reserve(account, *needed_bytes).await
    }

    /// `None` if the chunk needs more memory than it can get now.
    async fn read(&mut self, view: StateView, mut memory: Charge) -> Result<Option<(Chunk, Charge)>, Failure> {
        let began = Instant::now();
        let keys_max = self.chunk_keys.min(self.keys_left);
        let bytes_max = self.handle.limits().request_bytes_max;
        let ready = match self.prefetched.as_ref().and_then(Pinned::take) {
            Some(prefetched) => Ok(prefetched),
            None => {
                self.prefetched = None;
                Err(self.plan())
            }
        };
        let read = self.handle.overload().readers.run(&self.admission.caller, move || {
            let (mut prefetched, needed_bytes) = match ready {
                Ok(prefetched) => (prefetched, None),
                Err(plan) => {
                    let range = view.kv().range(&plan.query)?;
                    let largest = bytes_max + range.encoded_len().div_ceil(range.len().max(1));
                    let needed_bytes = CHUNK_COPIES * range.encoded_len().min(largest);
                    if !memory.try_set(needed_bytes) {
                        return Ok((Some(needed_bytes), None));
                    }
                    (plan.read(range)?, Some(needed_bytes))
                }
            };
            let chunk = take_chunk(&mut prefetched, keys_max, bytes_max)?;
            let size = prefetched.size;
            // Used-up keys are freed here, on a thread that serves no clients.
            let rest = Some(prefetched).filter(|prefetched| !prefetched.fields.is_empty());
            Ok((needed_bytes, Some((chunk, memory, size, rest))))
        });
        let read: mvcc::Result<_> = read.await?;
        self.handle.metrics().ranges.observe(Op::Range, read.is_ok(), began.elapsed());
        let (needed_bytes, read) = read?;
        self.admission.needed_bytes = needed_bytes.unwrap_or(self.admission.needed_bytes);
        let Some((chunk, memory, read, prefetched)) = read else { return Ok(None) };
        self.adapt_chunk_size(chunk.size, keys_max, read);
        match (prefetched, &self.prefetched) {
            (None, _) => self.prefetched = None,
            (Some(prefetched), Some(pinned)) => pinned.put_back(prefetched),
            (Some(prefetched), None) => self.prefetched = Some(self.handle.pins().hold_buffer(prefetched)),
        }
        Ok(Some((chunk, memory)))
    }

    /// Doubles or halves the next chunk, so that its size approaches the request size limit.
    fn adapt_chunk_size(&mut self, chunk: Size, keys_max: i64, read: Size) {
        let target = self.handle.limits().request_bytes_max;
        if chunk.bytes > target {
            self.chunk_keys = (self.chunk_keys / 2).max(1);
        } else if chunk.bytes.saturating_mul(2) <= target && chunk.keys == keys_max {
            self.chunk_keys = self.chunk_keys.saturating_mul(2);
        }
        if chunk.bytes.saturating_mul(2) > target || self.last_read.is_some() {
            self.last_read = Some(read);
        }
    }

    /// Plans the next read: one chunk, or several if the memory budget allows.
    fn plan(&self) -> Plan {
        let bytes_max = self.handle.limits().request_bytes_max;
        let record_bytes = self.last_read.map_or(0, |last| last.bytes / last.keys.max(1) as usize);
        let prefetch_bytes = self.handle.overload().batch_bytes_max(record_bytes);
        let last_read = self.last_read.filter(|_| prefetch_bytes > bytes_max);
        let budget = last_read.and_then(|last| Some((last, self.admission.account.try_reserve_ahead(prefetch_bytes)?)));
        let (keys, bytes_max, budget) = match budget {
            Some((last, budget)) => (last.prefetch_keys(prefetch_bytes), prefetch_bytes, Some(budget)),
            None => (self.chunk_keys, bytes_max, None),
        };
        let query = RangeQuery {
            limit: keys.min(self.keys_left),
            uncounted: self.range_header.is_some(),
            ..self.query.clone()
        };
        Plan { query, bytes_max, budget }
    }
}

impl Size {
    /// How many keys of this average size make up `bytes`.
    fn prefetch_keys(self, bytes: usize) -> i64 {
        let each = self.bytes.div_ceil(self.keys.max(1) as usize).max(1);
        (bytes.div_ceil(each) as i64).min(PREFETCH_KEYS_MAX)
    }
}

impl Plan {
    fn read(self, mut range: Range<View>) -> mvcc::Result<Prefetched> {
        let count = range.count();
        let len = range.len();
        let more = range.more();
        let fields = range.next_fields(self.bytes_max)?;
        let size = Size { keys: fields.len() as i64, bytes: fields.bytes().len() };
        Ok(Prefetched { more: more || fields.len() < len, fields, size, count, _budget: self.budget })
    }
}

/// Takes keys until the chunk has `keys_max` keys or more than `bytes_max` bytes.
fn take_chunk(prefetched: &mut Prefetched, keys_max: i64, bytes_max: usize) -> mvcc::Result<Chunk> {
    let capacity = HEAD_ROOM + prefetched.size.bytes.min(bytes_max) + TAIL_ROOM;
    let mut kvs = BytesMut::with_capacity(capacity);
    let mut size = Size::default();
    kvs.put_bytes(0, HEAD_ROOM);
    while size.keys < keys_max
        && size.bytes <= bytes_max
        && let Some(field) = prefetched.fields.next_field()
    {
        kvs.extend_from_slice(field);
        size.bytes += field.len() + KEY_OVERHEAD_BYTES;
        size.keys += 1;
    }
    let exhausted = prefetched.fields.is_empty() && !prefetched.more;
    Ok(Chunk { exhausted, kvs, size, last: prefetched.fields.last_key()?, count: prefetched.count })
}

/// Assembles a `RangeStreamResponse`.
fn assemble(head: &RangeResponse, mut kvs: BytesMut, tail: &RangeResponse) -> Bytes {
    let len = head.encoded_len() + kvs.len() - HEAD_ROOM + tail.encoded_len();
    let mut before = Vec::with_capacity(HEAD_ROOM);
    before.put_u8(RESPONSE_TAG);
    encode_varint(len as u64, &mut before);
    head.encode_raw(&mut before);
    let start = HEAD_ROOM.checked_sub(before.len()).expect("invariant: a header of four numbers fits");
    kvs[start..HEAD_ROOM].copy_from_slice(&before);
    kvs.advance(start);
    kvs.reserve(tail.encoded_len());
    tail.encode_raw(&mut kvs);
    kvs.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::RangeStreamResponse;
    use proto::mvccpb::KeyValue;

    #[test]
    fn an_assembled_chunk_equals_the_encoded_message() {
        let header =
            ResponseHeader { cluster_id: u64::MAX, member_id: u64::MAX, revision: i64::MAX, raft_term: u64::MAX };
        for header in [None, Some(ResponseHeader::default()), Some(header)] {
            for value_bytes in [0, 1, 200, 1 << 20] {
                let kv = KeyValue { key: "k".into(), value: vec![7; value_bytes].into(), ..Default::default() };
                let (count, more) = (header.map_or(0, |_| i64::MAX), header.is_some());
                let whole = RangeResponse { header, kvs: vec![kv.clone(), kv.clone()], count, more };
                let mut kvs = BytesMut::zeroed(HEAD_ROOM);
                kvs.extend_from_slice(
                    &RangeResponse { kvs: vec![kv.clone(), kv], ..Default::default() }.encode_to_vec(),
                );
                let head = RangeResponse { header, ..Default::default() };
                let tail = RangeResponse { count, more, ..Default::default() };
                let expected = RangeStreamResponse { range_response: Some(whole) }.encode_to_vec();
                assert_eq!(assemble(&head, kvs, &tail), expected);
            }
        }
    }
}
