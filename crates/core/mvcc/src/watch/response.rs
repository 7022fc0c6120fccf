//! Responses with encoded events.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};

use super::encode::EncodedEvents;
use super::stored::StoredEvents;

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

/// The events of a response.
#[derive(Clone, Debug)]
pub enum Events {
    Held(HeldEvents),
    Stored(Box<StoredEvents>),
}

/// Encoded events in memory, which other responses may share.
#[derive(Clone, Debug)]
pub struct HeldEvents {
    pub(super) encoded: EncodedEvents,
    /// The event and the byte in it at which the next piece begins.
    position: (u32, u32),
}

impl HeldEvents {
    pub(super) fn new(encoded: EncodedEvents) -> HeldEvents {
        HeldEvents { encoded, position: (0, 0) }
    }

    /// The next `bytes_max` bytes, or the rest; `None` at the end.
    pub fn next_piece(&mut self, bytes_max: usize) -> Option<Bytes> {
        let mut piece = Vec::with_capacity(bytes_max);
        while let Some(part) = self.encoded.parts().get(self.position.0 as usize).filter(|_| piece.len() < bytes_max) {
            let (number, offset) = self.position;
            let rest = &part[offset as usize..];
            let taken = rest.len().min(bytes_max - piece.len());
            piece.extend_from_slice(&rest[..taken]);
            self.position = if taken == rest.len() { (number + 1, 0) } else { (number, offset + taken as u32) };
        }
        (!piece.is_empty()).then(|| piece.into())
    }
}

/// One response of a stream. A small one is written by [`StreamResponse::encode`], any one in pieces after
/// [`StreamResponse::split`].
#[derive(Clone, Debug)]
pub struct StreamResponse {
    pub(super) kind: ResponseKind,
    /// Everything except the events.
    pub(super) head: WatchResponse,
    pub(super) events: Option<Events>,
    /// Encoded length of the events.
    pub(super) events_len: usize,
    /// The number of revisions of its events, but at least 1.
    pub(super) revisions: u32,
}

impl StreamResponse {
    pub(super) fn control(kind: ResponseKind, watch_id: i64, revision: i64) -> StreamResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        let head = WatchResponse { header, watch_id, ..WatchResponse::default() };
        StreamResponse { kind, head, events: None, events_len: 0, revisions: 1 }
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
        match &self.events {
            None => 0,
            Some(Events::Held(held)) => held.encoded.parts().len(),
            Some(Events::Stored(stored)) => stored.len(),
        }
    }

    /// Whether the events have to be read from the store.
    pub fn is_stored(&self) -> bool {
        matches!(self.events, Some(Events::Stored(_)))
    }

    /// The fields before the events, and the events.
    pub fn split(self) -> (WatchResponse, Option<Events>) {
        (self.head, self.events)
    }

    /// The length that [`StreamResponse::encode`] writes.
    pub fn encoded_len(&self) -> usize {
        self.head.encoded_len() + self.events_len
    }

    /// Writes the encoded `WatchResponse`. Panics if it is stored and can't be read.
    pub fn encode(&self, out: &mut impl BufMut) {
        proto::encode(&self.head, self.head.encoded_len(), out);
        match &self.events {
            None => {}
            Some(Events::Held(held)) => held.encoded.parts().iter().for_each(|part| out.put_slice(part)),
            Some(Events::Stored(stored)) => out.put_slice(&stored.clone().read(self.events_len).expect("readable")),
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
