//! Responses with encoded events.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};

use super::encode::EncodedEvents;

/// The kind of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ResponseKind {
    /// A watcher was created.
    Created,
    /// A watcher could not be created.
    Refused,
    /// The client cancelled a watcher.
    Canceled,
    /// A watcher ended because the revision that it needs next is compacted.
    Compacted,
    Progress,
    Events,
}

/// One response of a stream. [`StreamResponse::encode`] writes it in wire format, [`StreamResponse::to_message`]
/// returns the same content as a message.
#[derive(Clone, Debug)]
pub struct StreamResponse {
    pub(super) kind: ResponseKind,
    /// Everything except the events.
    pub(super) head: WatchResponse,
    pub(super) events: Option<EncodedEvents>,
    /// Encoded length of the events.
    pub(super) events_len: usize,
}

impl StreamResponse {
    pub(super) fn control(kind: ResponseKind, watch_id: i64, revision: i64) -> StreamResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        let head = WatchResponse { header, watch_id, ..WatchResponse::default() };
        StreamResponse { kind, head, events: None, events_len: 0 }
    }

    pub fn kind(&self) -> ResponseKind {
        self.kind
    }

    pub fn watch_id(&self) -> i64 {
        self.head.watch_id
    }

    /// The revision in the header.
    pub fn revision(&self) -> i64 {
        self.head.header.as_ref().map_or(0, |h| h.revision)
    }

    pub fn event_count(&self) -> usize {
        self.events.as_ref().map_or(0, |chunk| chunk.parts().len())
    }

    /// The length that [`StreamResponse::encode`] writes.
    pub fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events_len
    }

    /// Writes the encoded `WatchResponse`.
    pub fn encode(&self, out: &mut impl BufMut) {
        proto::encode(&self.head, self.head.encoded_len(), out);
        for part in self.events.iter().flat_map(|chunk| chunk.parts()) {
            out.put_slice(part);
        }
    }

    /// The encoded `WatchResponse`.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.encoded_len());
        self.encode(&mut out);
        out.freeze()
    }

    /// The answer as a message.
    pub fn to_message(&self) -> WatchResponse {
        WatchResponse::decode(&mut self.to_bytes() as &mut dyn Buf).expect("just encoded")
    }

    pub(super) fn set_identity(&mut self, cluster_id: u64, member_id: u64, raft_term: u64) {
        if let Some(header) = &mut self.head.header {
            (header.cluster_id, header.member_id, header.raft_term) = (cluster_id, member_id, raft_term);
        }
    }
}
