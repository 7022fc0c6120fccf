//! Encodes a watch response as its client reads it, so that a large revision is not held twice.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use httpserver::framing::{PREFIX_BYTES, Prefix};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::{Event, KeyValue};

use crate::grpc::call::PIECE_BYTES;

/// The number of `WatchResponse.events`, which is its last field.
const EVENTS_FIELD: u32 = 11;
/// Those of `Event.kv` and `Event.prev_kv`, and of `KeyValue.value`.
const KV_FIELDS: [u32; 2] = [2, 3];
const VALUE_FIELD: u32 = 5;
/// The values of a larger event are not copied, since each watcher would hold a copy.
const COPIED_BYTES_MAX: usize = 16 << 10;

/// The pieces of one message with its prefix. `C` is the charge for its events.
pub struct Pieces<C> {
    /// The rest of the message is these three, in this order.
    ready: VecDeque<Bytes>,
    encoded: BytesMut,
    events: std::vec::IntoIter<Event>,
    charge: Arc<C>,
}

/// A value keeps all of the member's response in memory, and so it keeps the charge too.
struct Value<C> {
    bytes: Bytes,
    _charge: Arc<C>,
}

impl<C> AsRef<[u8]> for Value<C> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<C: Send + Sync + 'static> Pieces<C> {
    pub fn new(mut response: WatchResponse, charge: C) -> Pieces<C> {
        let len = response.encoded_len();
        let events = std::mem::take(&mut response.events).into_iter();
        let mut encoded = BytesMut::with_capacity(COPIED_BYTES_MAX.min(PREFIX_BYTES + len));
        encoded.put_slice(&Prefix::plain(len).to_bytes());
        let mut pieces = Pieces { ready: VecDeque::new(), encoded, events, charge: Arc::new(charge) };
        pieces.put(&response);
        pieces
    }

    fn put(&mut self, fields: &impl Message) {
        fields.encode(&mut self.encoded).expect("invariant: the buffer grows");
    }

    fn begin_field(&mut self, number: u32, len: usize) {
        encode_key(number, WireType::LengthDelimited, &mut self.encoded);
        encode_varint(len as u64, &mut self.encoded);
    }

    fn put_event(&mut self, mut event: Event) {
        let len = event.encoded_len();
        self.begin_field(EVENTS_FIELD, len);
        let large = [&mut event.kv, &mut event.prev_kv].map(|kv| kv.take_if(|_| len > COPIED_BYTES_MAX));
        self.put(&event);
        for (number, mut kv) in KV_FIELDS.into_iter().zip(large).filter_map(|(number, kv)| Some((number, kv?))) {
            self.begin_field(number, kv.encoded_len());
            let (value, lease) = (std::mem::take(&mut kv.value), std::mem::take(&mut kv.lease));
            self.put(&kv);
            if !value.is_empty() {
                self.begin_field(VALUE_FIELD, value.len());
                let value = Bytes::from_owner(Value { bytes: value, _charge: self.charge.clone() });
                self.ready.extend([self.encoded.split().freeze(), value]);
            }
            self.put(&KeyValue { lease, ..KeyValue::default() });
        }
    }
}

impl<C: Send + Sync + 'static> Iterator for Pieces<C> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        while self.ready.is_empty()
            && self.encoded.len() < COPIED_BYTES_MAX
            && let Some(event) = self.events.next()
        {
            self.put_event(event);
        }
        let mut piece = self.ready.pop_front().unwrap_or_else(|| self.encoded.split().freeze());
        if piece.len() > PIECE_BYTES {
            self.ready.push_front(piece.split_off(PIECE_BYTES));
        }
        (!piece.is_empty()).then_some(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use httpserver::framing::length_prefixed;

    #[test]
    fn the_pieces_are_small_and_make_up_the_message() {
        let event = |len: &usize| Event {
            kv: Some(KeyValue { key: "k".into(), mod_revision: 3, ..KeyValue::default() }),
            prev_kv: Some(KeyValue { key: "k".into(), value: vec![7; *len].into(), lease: 9, ..KeyValue::default() }),
            ..Event::default()
        };
        for lengths in [&[][..], &[0], &[100; 2000], &[3 * PIECE_BYTES, 1, PIECE_BYTES]] {
            let events = lengths.iter().map(event).collect();
            let response = WatchResponse { watch_id: 4, fragment: true, events, ..WatchResponse::default() };
            let pieces: Vec<Bytes> = Pieces::new(response.clone(), ()).collect();
            assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES));
            assert_eq!(pieces.concat(), length_prefixed(&response.encode_to_vec()));
            for kv in response.events.iter().flat_map(|event| &event.prev_kv) {
                let is_shared = pieces.iter().any(|piece| piece.as_ptr() == kv.value.as_ptr());
                assert_eq!(is_shared, kv.value.len() >= PIECE_BYTES);
            }
        }
    }
}
