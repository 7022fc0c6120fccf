//! Encodes a watch response as its client reads it, so that a large revision is not held twice.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;

use crate::grpc::call::{PIECE_BYTES, PREFIX_BYTES, prefix_of};

/// The number of `WatchResponse.events`, which is its last field.
const EVENTS_FIELD: u32 = 11;

/// The pieces of one message with its prefix. `C` is the charge for its events.
pub struct Pieces<C> {
    encoded: BytesMut,
    events: std::vec::IntoIter<Event>,
    _charge: C,
}

impl<C> Pieces<C> {
    pub fn new(mut response: WatchResponse, charge: C) -> Pieces<C> {
        let len = response.encoded_len();
        let events = std::mem::take(&mut response.events).into_iter();
        let mut encoded = BytesMut::with_capacity(PIECE_BYTES.min(PREFIX_BYTES + len));
        encoded.put_slice(&prefix_of(len));
        response.encode(&mut encoded).expect("invariant: the buffer grows");
        Pieces { encoded, events, _charge: charge }
    }
}

impl<C> Iterator for Pieces<C> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        while self.encoded.len() < PIECE_BYTES
            && let Some(event) = self.events.next()
        {
            prost::encoding::message::encode(EVENTS_FIELD, &event, &mut self.encoded);
        }
        let len = self.encoded.len().min(PIECE_BYTES);
        (len > 0).then(|| self.encoded.split_to(len).freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::call::length_prefixed;
    use proto::mvccpb::KeyValue;

    #[test]
    fn the_pieces_are_small_and_make_up_the_message() {
        let event = |len: &usize| Event {
            kv: Some(KeyValue { value: vec![7; *len].into(), ..KeyValue::default() }),
            ..Event::default()
        };
        for lengths in [&[][..], &[0], &[100; 2000], &[3 * PIECE_BYTES, 1, PIECE_BYTES]] {
            let events = lengths.iter().map(event).collect();
            let response = WatchResponse { watch_id: 4, fragment: true, events, ..WatchResponse::default() };
            let pieces: Vec<Bytes> = Pieces::new(response.clone(), ()).collect();
            assert!(pieces.iter().all(|piece| piece.len() <= PIECE_BYTES));
            assert_eq!(pieces.concat(), length_prefixed(&response.encode_to_vec()));
        }
    }
}
