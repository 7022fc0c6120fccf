//! Events that stay in the store until they are sent, so that a large revision never has to be in memory as a whole for
//! each watcher.

use bytes::{Bytes, BytesMut};

use super::cold_values::ColdValues;
use super::encode::{encode, encoded_len};
use super::response::{Events, ResponseKind, StreamResponse};
use super::responses::FRAGMENT_FLAG;
use super::watcher::Watcher;
use super::watcher_index::WatchTarget;
use crate::backend::Bucket;
use crate::error::{Error, Result};
use crate::event::EventKind;
use crate::revision::Revision;
use crate::view::{EventScan, View};

/// The events of one response, all of one revision, that are not read yet.
#[derive(Clone, Debug)]
pub struct StoredEvents {
    /// The view from which the events are read; `None` after [`StoredEvents::give_up`] has released it.
    view: Option<View>,
    target: WatchTarget,
    no_put: bool,
    no_delete: bool,
    prev_kv: bool,
    rest: Span,
    /// How often [`StoredEvents::move_to`] has failed.
    pub(super) failed_moves: u32,
}

/// Consecutive events of a watcher.
#[derive(Clone, Copy, Debug)]
struct Span {
    first: Revision,
    count: usize,
    /// The total encoded length of the events.
    bytes: usize,
    largest_len: usize,
}

impl StoredEvents {
    pub fn len(&self) -> usize {
        self.rest.count
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// An upper bound on the number of bytes that [`StoredEvents::read`] returns.
    pub fn read_bytes_max(&self, bytes_min: usize) -> usize {
        self.rest.bytes.min(bytes_min + self.rest.largest_len)
    }

    /// The next events, encoded, up to the one that reaches `bytes_min`. Blocks on the disk. Fails with `Compacted` if
    /// the view was given up.
    pub fn read(&mut self, bytes_min: usize) -> Result<Bytes> {
        let view = self.view.as_ref().ok_or(Error::Compacted)?;
        let (mut out, main) = (BytesMut::with_capacity(self.read_bytes_max(bytes_min)), self.rest.first.main);
        let unexpected = || Error::Corrupt {
            bucket: Bucket::Key.name(),
            what: format!("revision {main} is not what the index says"),
        };
        let mut events = EventScan::new(view.clone(), self.rest.first);
        let (mut taken, mut taken_len) = (Vec::new(), 0);
        while taken.len() < self.rest.count && taken_len < bytes_min {
            let event =
                events.next().transpose()?.filter(|event| event.revision.main == main).ok_or_else(unexpected)?;
            self.rest.first.sub = event.revision.sub + 1;
            let is_filtered = if event.kind == EventKind::Put { self.no_put } else { self.no_delete };
            if !is_filtered && self.target.contains(&event.kv.key) {
                taken_len += encoded_len(&event, self.prev_kv, view);
                taken.push(event);
            }
        }
        if self.prev_kv {
            let mut cold = ColdValues::default();
            cold.add(taken.iter(), view);
            cold.prefetch();
        }
        taken.iter().try_for_each(|event| encode(event, self.prev_kv, view, &mut out))?;
        self.rest.count -= taken.len();
        let left = self.rest.bytes.checked_sub(out.len()).filter(|left| (*left == 0) == self.is_empty());
        self.rest.bytes = left.ok_or_else(unexpected)?;
        Ok(out.freeze())
    }

    /// Continues in a newer view if that has the same events and previous values, so that the old one can be released.
    pub fn move_to(&mut self, newer: &View) -> bool {
        let is_kept = self.view.as_ref().is_some_and(|view| view.is_kept_in(newer, self.rest.first.main - 1));
        if is_kept {
            self.view = Some(newer.clone());
        } else {
            self.failed_moves += 1;
        }
        is_kept
    }

    pub(super) fn give_up(&mut self) {
        self.view = None;
    }
}

/// Plans the responses for the events of one watcher in one revision: one, or fragments if the watcher allows them.
pub(super) struct StoredPlan {
    empty: StreamResponse,
    /// A response stays below this many bytes of events, unless it has only one.
    len_max: usize,
    spans: Vec<Span>,
}

impl StoredPlan {
    /// `revision` is the revision for the header of the responses.
    pub(super) fn new(watcher: &Watcher, revision: i64, fragment_bytes: usize) -> StoredPlan {
        let empty = StreamResponse::control(ResponseKind::Events, watcher.id, revision);
        let fragment_len = fragment_bytes.saturating_sub(empty.encoded_len() + FRAGMENT_FLAG);
        StoredPlan { empty, len_max: if watcher.fragment { fragment_len } else { usize::MAX }, spans: Vec::new() }
    }

    pub(super) fn add(&mut self, revision: Revision, len: usize) {
        match self.spans.last_mut().filter(|span| span.bytes + len < self.len_max) {
            Some(span) => {
                span.count += 1;
                span.bytes += len;
                span.largest_len = span.largest_len.max(len);
            }
            None => self.spans.push(Span { first: revision, count: 1, bytes: len, largest_len: len }),
        }
    }

    pub(super) fn responses(self, watcher: &Watcher, view: &View) -> Vec<StreamResponse> {
        let Watcher { target, no_put, no_delete, prev_kv, .. } = watcher;
        let response = |(number, rest): (usize, &Span)| {
            let (no_put, no_delete, prev_kv, rest) = (*no_put, *no_delete, *prev_kv, *rest);
            let (view, target) = (Some(view.clone()), target.clone());
            let stored = StoredEvents { view, target, no_put, no_delete, prev_kv, rest, failed_moves: 0 };
            let events = Some(Events::Stored(Box::new(stored)));
            let mut response = StreamResponse { events, events_len: rest.bytes, ..self.empty.clone() };
            response.head.fragment = number + 1 < self.spans.len();
            response
        };
        self.spans.iter().enumerate().map(response).collect()
    }
}
