//! Encoded events. Each is encoded once and shared by all responses that contain it.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use proto::mvccpb::KeyValue;

use super::cold_values::{is_large_revision, previous_records};
use super::hub::HubConfig;
use super::publish::Hit;
use crate::event::{Event, EventKind};
use crate::record;
use crate::view::View;

/// Tag of `WatchResponse.events` (11, length-delimited).
const EVENTS_TAG: u8 = 11 << 3 | 2;
/// Tags of `Event.type` (varint), `Event.kv` and `Event.prev_kv` (length-delimited).
const TYPE_TAG: u8 = 1 << 3;
const KV_TAG: u8 = 2 << 3 | 2;
const PREV_KV_TAG: u8 = 3 << 3 | 2;

/// The encoded events of one response: complete `events` fields.
#[derive(Clone, Debug)]
pub(super) enum EncodedEvents {
    One(Bytes),
    Many(Arc<[Bytes]>),
}

impl EncodedEvents {
    pub(super) fn parts(&self) -> &[Bytes] {
        match self {
            EncodedEvents::One(bytes) => std::slice::from_ref(bytes),
            EncodedEvents::Many(parts) => parts,
        }
    }
}

/// The events of a batch or slice, encoded when first needed.
pub(super) struct EventEncoder<'a> {
    events: &'a [Event],
    view: &'a View,
    plain: Vec<Option<Bytes>>,
    with_prev: Vec<Option<Bytes>>,
    /// The lengths with previous values; 0 if not known yet.
    prev_lens: Vec<usize>,
    /// The last list built: watchers of the same range usually follow each other.
    last: Option<(bool, Vec<u32>, EncodedEvents)>,
}

impl<'a> EventEncoder<'a> {
    /// Reads previous values from `view`.
    pub(super) fn new(events: &'a [Event], view: &'a View) -> EventEncoder<'a> {
        EventEncoder { events, view, plain: Vec::new(), with_prev: Vec::new(), prev_lens: Vec::new(), last: None }
    }

    pub(super) fn event(&self, number: u32) -> &'a Event {
        &self.events[number as usize]
    }

    pub(super) fn events(&self) -> &'a [Event] {
        self.events
    }

    pub(super) fn view(&self) -> &'a View {
        self.view
    }

    /// See [`encoded_len`].
    pub(super) fn len(&mut self, number: u32, prev_kv: bool) -> usize {
        let event = self.event(number);
        if !prev_kv {
            return encoded_len(event, false, self.view);
        }
        self.prev_lens.resize(self.events.len(), 0);
        let known = &mut self.prev_lens[number as usize];
        if *known == 0 {
            *known = encoded_len(event, true, self.view);
        }
        *known
    }

    /// Whether these events belong to a large revision, and reading their previous values would wait for the device.
    pub(super) fn is_large_and_cold(&self, hits: &[Hit], config: &HubConfig) -> bool {
        let revision = hits.first().map(|(_, first)| self.event(*first).revision.main);
        if !revision.is_some_and(|main| is_large_revision(self.events, main, config)) {
            return false;
        }
        let is_new = |number: &u32| self.with_prev.get(*number as usize).is_none_or(Option::is_none);
        let events = hits.iter().map(|(_, number)| *number).filter(is_new).map(|number| self.event(number));
        previous_records(events, self.view).any(|(key, _)| self.view.layers.file.would_wait_for(key))
    }

    /// One event as a field of `WatchResponse`. Fails only if a previous value cannot be read from disk.
    fn one(&mut self, number: u32, prev_kv: bool) -> crate::Result<Bytes> {
        let cache = if prev_kv { &mut self.with_prev } else { &mut self.plain };
        if cache.is_empty() {
            cache.resize(self.events.len(), None);
        }
        if let Some(bytes) = &cache[number as usize] {
            return Ok(bytes.clone());
        }
        let mut bytes = BytesMut::new();
        encode(&self.events[number as usize], prev_kv, self.view, &mut bytes)?;
        let bytes = bytes.freeze();
        cache[number as usize] = Some(bytes.clone());
        Ok(bytes)
    }

    /// Several events in this order.
    pub(super) fn chunk(&mut self, hits: &[Hit], prev_kv: bool) -> crate::Result<EncodedEvents> {
        if let [(_, only)] = hits {
            return Ok(EncodedEvents::One(self.one(*only, prev_kv)?));
        }
        let numbers = || hits.iter().map(|(_, number)| *number);
        if let Some((with_prev, same, chunk)) = &self.last
            && *with_prev == prev_kv
            && numbers().eq(same.iter().copied())
        {
            return Ok(chunk.clone());
        }
        let parts = numbers().map(|n| self.one(n, prev_kv)).collect::<crate::Result<Vec<Bytes>>>()?;
        let chunk = EncodedEvents::Many(parts.into());
        self.last = Some((prev_kv, numbers().collect(), chunk.clone()));
        Ok(chunk)
    }
}

// The value before the event; `None` if the event created the key or if that value is compacted.
fn previous(event: &Event, view: &View) -> crate::Result<Option<KeyValue>> {
    if event.is_create() {
        return Ok(None);
    }
    match view.get_kv(&event.kv.key, event.revision.main - 1) {
        Err(e) if e.client().is_some() => Ok(None),
        other => other,
    }
}

fn nested(len: usize) -> usize {
    1 + encoded_len_varint(len as u64) + len
}

/// The lengths of the field `kv` and of the whole `Event`.
fn lengths(event: &Event, prev_len: Option<usize>) -> (usize, usize) {
    // the record of a put is the encoded key-value pair
    let (type_len, kv_len) = match event.kind {
        EventKind::Put => (0, event.record.len()),
        EventKind::Delete => (2, event.kv.encoded_len()),
    };
    (kv_len, type_len + nested(kv_len) + prev_len.map_or(0, nested))
}

/// The length of an event as a field of `WatchResponse`. The index knows that of a previous value.
pub(super) fn encoded_len(event: &Event, prev_kv: bool, view: &View) -> usize {
    let prev_len = || {
        let (key, at) = (&event.kv.key, view.resolve(event.revision.main - 1).ok()?);
        let meta = view.index.meta_at(key, at)?;
        Some(record::encoded_len(key.len(), meta.lengths, meta.create_revision, meta.mod_revision(), meta.version))
    };
    nested(lengths(event, (prev_kv && !event.is_create()).then(prev_len).flatten()).1)
}

/// Appends an event as a field of `WatchResponse`. Fails only if a previous value cannot be read from disk.
pub(super) fn encode(event: &Event, prev_kv: bool, view: &View, out: &mut BytesMut) -> crate::Result<()> {
    let prev = if prev_kv { previous(event, view)? } else { None };
    let (is_delete, prev_len) = (event.kind == EventKind::Delete, prev.as_ref().map(Message::encoded_len));
    let (kv_len, len) = lengths(event, prev_len);
    out.reserve(nested(len));
    out.put_u8(EVENTS_TAG);
    encode_varint(len as u64, out);
    if is_delete {
        out.put_slice(&[TYPE_TAG, 1]);
    }
    out.put_u8(KV_TAG);
    encode_varint(kv_len as u64, out);
    if is_delete {
        event.kv.encode_raw(out);
    } else {
        out.put_slice(&event.record);
    }
    if let (Some(prev), Some(len)) = (prev, prev_len) {
        out.put_u8(PREV_KV_TAG);
        encode_varint(len as u64, out);
        prev.encode_raw(out);
    }
    Ok(())
}
