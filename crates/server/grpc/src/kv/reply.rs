//! The responses to writes and transactions. Those with many keys get them from the store while they are sent.

use super::budget::{INLINE_BYTES_MAX, INLINE_KEYS_MAX};
use super::throttle::{Admitted, Origin, Share};
use crate::call::response_body::check_length;
use crate::call::slow_log::Details;
use crate::call::unary::Reply;
use crate::framing::{self, PREFIX_BYTES};
use crate::large::{Batches, Encoded, Part};
use activity::describe;
use admission::shortages::Cause;
use bytes::Bytes;
use config::OverloadAction;
use member::failure::Failure;
use member::monitor::request_text;
use prost::Message;
use proto::etcdserverpb::{DeleteRangeResponse, PutResponse, TxnResponse};
use state::ApplyResponse;
use state::kv::{Deferred, Segment};
use std::time::Instant;
use tonic::Response;

/// Whether a request has changed something. Only one that has not may be refused for lack of memory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    None,
    Applied,
}

/// What a write holds from its admission until it is applied.
pub struct AdmittedWrite<'a> {
    pub limits: Admitted,
    pub origin: Origin<'a>,
    pub _share: Share<'a>,
}

/// The response to a put, a delete or a transaction.
pub trait KeyResponse: Message + Sized {
    fn of(outcome: ApplyResponse) -> Option<Self>;
}

impl KeyResponse for PutResponse {
    fn of(outcome: ApplyResponse) -> Option<PutResponse> {
        if let ApplyResponse::Put(response) = outcome { Some(response) } else { None }
    }
}

impl KeyResponse for DeleteRangeResponse {
    fn of(outcome: ApplyResponse) -> Option<DeleteRangeResponse> {
        if let ApplyResponse::DeleteRange(response) = outcome { Some(response) } else { None }
    }
}

impl KeyResponse for TxnResponse {
    fn of(outcome: ApplyResponse) -> Option<TxnResponse> {
        if let ApplyResponse::Txn(response) = outcome { Some(response) } else { None }
    }
}

/// `details` are for the log line of a slow call, and lack the size of the response.
pub fn reply<M: KeyResponse>(
    origin: Origin<'_>,
    outcome: ApplyResponse,
    (admitted, effect): (Admitted, Effect),
    details: Option<Details>,
) -> Result<Reply<M>, Failure> {
    let with_size = |details, size: usize| Details { response_size: size as i64, ..details };
    if let ApplyResponse::Deferred(deferred) = outcome {
        let (encoded, size) = encode_deferred(origin, *deferred, admitted, effect)?;
        return Ok(Reply::Encoded(Box::new((encoded, details.map(|details| with_size(details, size))))));
    }
    let mut response = Response::new(M::of(outcome).ok_or_else(Failure::wrong_reply)?);
    admitted.count_read(|| response.get_ref().encoded_len());
    if let Some(details) = details {
        let details = with_size(details, response.get_ref().encoded_len());
        response.extensions_mut().insert(details);
    }
    Ok(Reply::Message(response))
}

impl AdmittedWrite<'_> {
    pub fn finish<M: KeyResponse>(
        self,
        began: Instant,
        (mut outcome, entry): (ApplyResponse, Bytes),
    ) -> Result<Reply<M>, Failure> {
        let handle = self.origin.handle;
        let (header, request_count, response_count) = match outcome.outline_mut() {
            ApplyResponse::Put(put) => (&mut put.header, 1, 0),
            ApplyResponse::DeleteRange(delete) => (&mut delete.header, 0, delete.deleted),
            ApplyResponse::Txn(txn) => (&mut txn.header, txn.responses.len() as i64, 0),
            _ => return Err(Failure::wrong_reply()),
        };
        handle.fill_header_ids(header);
        let details = handle.limits().is_logged(began.elapsed()).then(|| Details {
            request_count,
            request_size: request_text::request_len(&entry) as i64,
            response_count,
            response_size: 0,
            content: request_text::of_request(&entry),
            key: describe::first_key_of_entry(&entry),
        });
        reply(self.origin, outcome, (self.limits, Effect::Applied), details)
    }
}

/// Reads a small response at once if there is memory for it, and otherwise while it is sent. Also returns its length.
fn encode_deferred(
    origin: Origin<'_>,
    deferred: Deferred,
    admitted: Admitted,
    effect: Effect,
) -> Result<(Encoded, usize), Failure> {
    let Origin { handle, peer, .. } = origin;
    let segments = deferred.segments();
    let len = segments.iter().map(Segment::encoded_len).sum();
    check_length(len)?;
    admitted.count_read(|| len);
    let is_inline = len <= INLINE_BYTES_MAX && peer.account.may_respond() && visits_few_keys(origin, &segments);
    let memory = is_inline.then(|| peer.account.try_reserve(len)).flatten();
    let mut head = Vec::with_capacity(PREFIX_BYTES + if memory.is_some() { len } else { 0 });
    framing::put_prefix(&mut head, len);
    if memory.is_some() {
        segments.iter().try_for_each(|segment| segment.append_to(&mut head))?;
        return Ok((Encoded::whole(head.into(), memory), len));
    }
    let mut parts = Vec::new();
    for segment in segments {
        match segment {
            Segment::Encoded(bytes) if parts.is_empty() || bytes.is_empty() => head.extend(bytes),
            Segment::Encoded(bytes) => parts.push(Part::Encoded(bytes.into())),
            Segment::Keys(list) => parts.push(Part::Listed(Box::new(list))),
        }
    }
    let mut batches = Box::new(Batches::new(parts, handle.shared().clone(), origin.caller(), &peer.account));
    if effect == Effect::None && handle.overload().action == OverloadAction::Refuse {
        let memory = batches.missing_memory().and_then(|bytes| peer.account.try_reserve(bytes));
        batches.set_memory(memory.ok_or_else(|| origin.refuse(Cause::Memory))?);
    }
    Ok((Encoded::in_pieces(handle, head, batches, len, admitted), len))
}

/// A sorted or filtered range visits all its keys, however few it returns.
fn visits_few_keys(origin: Origin<'_>, segments: &[Segment]) -> bool {
    let visited = |segment: &Segment| match segment {
        Segment::Encoded(_) => 0,
        Segment::Keys(list) if list.query.range_end.is_empty() => 1,
        Segment::Keys(list) => {
            list.keys.max(origin.handle.view().kv().count(&list.query.key, &list.query.range_end) as usize)
        }
    };
    segments.iter().map(visited).sum::<usize>() <= INLINE_KEYS_MAX
}
