//! Responses whose keys are read later, while they are sent. So the applier neither waits for a large response nor
//! holds it, and its memory can be reserved when its size is known.

use mvcc::{Image, RangeQuery, View};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::{self as pb, response_op::Response};
use proto::mvccpb::KeyValue;

use super::{ClientResult, refusal};
use crate::applied::ApplyResponse;
use crate::error::Result;

/// The numbers of the fields with keys.
const RANGE_KVS: u8 = 2;
const PUT_PREV_KV: u8 = 2;
const DELETE_PREV_KVS: u8 = 3;
/// The number of `TxnResponse.responses`.
const TXN_RESPONSES: u32 = 3;

/// The response to a put, a delete or a transaction, without some of its keys.
#[derive(Clone, Debug, PartialEq)]
pub struct Deferred {
    pub response: ApplyResponse,
    /// Each list with the number of its operation. Operations are numbered through nested transactions, which get no
    /// number themselves.
    lists: Vec<(usize, KeyList)>,
}

/// The keys of one operation, in the state that it saw.
#[derive(Clone, Debug)]
pub struct KeyList {
    view: View,
    pub query: RangeQuery,
    /// The view has only a part of its newest revision.
    is_within_revision: bool,
    field: u8,
    pub keys: usize,
    pub encoded_len: usize,
}

impl PartialEq for KeyList {
    fn eq(&self, other: &KeyList) -> bool {
        (self.view.revision(), &self.query, self.keys) == (other.view.revision(), &other.query, other.keys)
    }
}

impl KeyList {
    /// Blocks like the range itself.
    pub fn open(&self) -> mvcc::Result<mvcc::Range<View>> {
        let mut range = self.view.range(&self.query)?;
        range.set_field(self.field);
        assert_eq!(range.encoded_len(), self.encoded_len, "the length of a response is sent before its keys");
        Ok(range)
    }

    /// Whether its range may continue in a newer view.
    pub fn may_move(&self) -> bool {
        !self.is_within_revision
    }

    /// See [`mvcc::Range::move_to`].
    pub fn move_to(&mut self, newer: &View) -> bool {
        let is_kept = self.may_move() && self.view.is_kept_in(newer, self.query.revision);
        if is_kept {
            self.view = newer.clone();
        }
        is_kept
    }
}

/// A part of an encoded response.
#[derive(Debug)]
pub enum Segment {
    Encoded(Vec<u8>),
    Keys(KeyList),
}

impl Segment {
    pub fn encoded_len(&self) -> usize {
        match self {
            Segment::Encoded(bytes) => bytes.len(),
            Segment::Keys(list) => list.encoded_len,
        }
    }
}

/// What an operation has read.
#[derive(Default)]
pub(super) struct Listed {
    /// Empty if they are deferred.
    pub kvs: Vec<KeyValue>,
    pub count: i64,
    pub more: bool,
}

/// Reads the keys of one response, and defers those beyond a size.
pub(crate) struct Lister {
    bytes_left: usize,
    operation: usize,
    lists: Vec<(usize, KeyList)>,
    /// An entry must have its effect even if keys that only its response needs are damaged.
    tolerates_damage: bool,
    /// Whether keys are missing from the response for that reason.
    pub has_met_damage: bool,
}

impl Lister {
    pub fn new(bytes_max: usize) -> Lister {
        Lister {
            bytes_left: bytes_max,
            operation: 0,
            lists: Vec::new(),
            tolerates_damage: false,
            has_met_damage: false,
        }
    }

    pub fn for_entry(bytes_max: usize) -> Lister {
        Lister { tolerates_damage: true, ..Lister::new(bytes_max) }
    }

    /// `has_changes` says whether the request has written to this state.
    pub(super) fn list(&mut self, image: &Image, has_changes: bool, query: RangeQuery) -> Result<ClientResult<Listed>> {
        match self.read(image, has_changes, query) {
            Err(error) if self.tolerates_damage && error.is_damage() => {
                self.has_met_damage = true;
                Ok(Ok(Listed::default()))
            }
            outcome => outcome,
        }
    }

    fn read(&mut self, image: &Image, has_changes: bool, query: RangeQuery) -> Result<ClientResult<Listed>> {
        let mut range = match image.range(&query) {
            Ok(range) => range,
            Err(error) => return refusal(error).map(Err),
        };
        let mut listed = Listed { kvs: Vec::new(), count: range.count(), more: range.more() };
        if let Some(bytes_left) = self.bytes_left.checked_sub(range.encoded_len()) {
            self.bytes_left = bytes_left;
            while let Some(kv) = range.next_kv()? {
                listed.kvs.push(kv);
            }
            return Ok(Ok(listed));
        }
        let list = KeyList {
            view: image.snapshot(),
            query: RangeQuery { revision: range.read_revision(), uncounted: true, ..query },
            is_within_revision: has_changes && range.read_revision() == image.revision(),
            field: RANGE_KVS,
            keys: range.len(),
            encoded_len: range.encoded_len(),
        };
        self.lists.push((self.operation, list));
        Ok(Ok(listed))
    }

    /// Call this after each operation of a transaction that is not one itself.
    pub(super) fn end_operation(&mut self) {
        self.operation += 1;
    }

    /// The response itself if nothing was deferred.
    pub fn finish(&mut self, response: ApplyResponse) -> ApplyResponse {
        if self.lists.is_empty() {
            return response;
        }
        ApplyResponse::Deferred(Box::new(Deferred { response, lists: std::mem::take(&mut self.lists) }))
    }
}

impl Deferred {
    /// The keys that were deferred, and their encoded length.
    pub fn size(&self) -> (usize, usize) {
        self.lists.iter().fold((0, 0), |(keys, len), (_, list)| (keys + list.keys, len + list.encoded_len))
    }

    /// The number of deferred keys of an operation.
    pub fn keys_of(&self, operation: usize) -> usize {
        self.lists.iter().find(|(number, _)| *number == operation).map_or(0, |(_, list)| list.keys)
    }

    /// The encoded response. It begins with bytes, and no two segments of bytes follow each other.
    pub fn segments(self) -> Vec<Segment> {
        let mut lists = Lists { rest: self.lists.into_iter().peekable(), operation: 0 };
        let parts = match self.response {
            ApplyResponse::Put(put) => lists.operation(Response::ResponsePut(put)).1,
            ApplyResponse::DeleteRange(delete) => lists.operation(Response::ResponseDeleteRange(delete)).1,
            ApplyResponse::Txn(txn) => lists.txn(txn),
            other => unreachable!("{other:?} has no keys"),
        };
        let mut segments = Vec::new();
        for part in parts {
            match (segments.last_mut(), part) {
                (Some(Segment::Encoded(last)), Segment::Encoded(bytes)) => last.extend(bytes),
                (_, part) => segments.push(part),
            }
        }
        segments
    }

    /// Reads all keys. Blocks on the disk.
    pub fn complete(self) -> mvcc::Result<ApplyResponse> {
        fn decode<M: Message + Default>(wire: Vec<u8>) -> M {
            M::decode(bytes::Bytes::from(wire)).expect("invariant: it was just encoded")
        }
        let as_response: fn(Vec<u8>) -> ApplyResponse = match self.response {
            ApplyResponse::Put(_) => |wire| ApplyResponse::Put(decode(wire)),
            ApplyResponse::DeleteRange(_) => |wire| ApplyResponse::DeleteRange(decode(wire)),
            _ => |wire| ApplyResponse::Txn(decode(wire)),
        };
        let mut wire = Vec::new();
        self.segments().iter().try_for_each(|segment| segment.append_to(&mut wire))?;
        Ok(as_response(wire))
    }
}

impl Segment {
    /// Blocks on the disk.
    pub fn append_to(&self, out: &mut Vec<u8>) -> mvcc::Result<()> {
        match self {
            Segment::Encoded(bytes) => out.extend_from_slice(bytes),
            Segment::Keys(list) => list.open()?.append_fields(out)?,
        }
        Ok(())
    }
}

/// Puts the lists into the places of their operations.
struct Lists {
    rest: std::iter::Peekable<std::vec::IntoIter<(usize, KeyList)>>,
    operation: usize,
}

impl Lists {
    fn txn(&mut self, mut txn: pb::TxnResponse) -> Vec<Segment> {
        let responses = std::mem::take(&mut txn.responses);
        let mut segments = vec![encoded(&txn)];
        for op in responses {
            let op = op.response.map(|response| self.operation(response));
            segments.extend(field(TXN_RESPONSES, op.map_or_else(Vec::new, |(number, parts)| field(number, parts))));
        }
        segments
    }

    /// Also returns the number of its field in `ResponseOp`.
    fn operation(&mut self, response: Response) -> (u32, Vec<Segment>) {
        match response {
            Response::ResponseRange(pb::RangeResponse { header, kvs, more, count }) => {
                let tail = encoded(&pb::RangeResponse { more, count, ..Default::default() });
                let mut segments = self.with_keys(&pb::RangeResponse { header, kvs, ..Default::default() }, RANGE_KVS);
                segments.push(tail);
                (1, segments)
            }
            Response::ResponsePut(put) => (2, self.with_keys(&put, PUT_PREV_KV)),
            Response::ResponseDeleteRange(delete) => (3, self.with_keys(&delete, DELETE_PREV_KVS)),
            Response::ResponseTxn(txn) => (4, self.txn(txn)),
        }
    }

    fn with_keys(&mut self, head: &impl Message, field: u8) -> Vec<Segment> {
        let list = self.rest.next_if(|(operation, _)| *operation == self.operation);
        self.operation += 1;
        [encoded(head)].into_iter().chain(list.map(|(_, list)| Segment::Keys(KeyList { field, ..list }))).collect()
    }
}

fn encoded(message: &impl Message) -> Segment {
    Segment::Encoded(message.encode_to_vec())
}

/// A message as a field of another.
fn field(number: u32, mut message: Vec<Segment>) -> Vec<Segment> {
    let mut head = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut head);
    encode_varint(message.iter().map(Segment::encoded_len).sum::<usize>() as u64, &mut head);
    message.insert(0, Segment::Encoded(head));
    message
}
