//! Events that stay in the store until they are sent, so that a large revision never has to be in memory as a whole for
//! each watcher.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use nonpoison::Mutex;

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

/// A load holds about this many bytes of events twice.
const LOAD_STEP_BYTES: usize = 256 << 10;

/// The events of one response, all of one revision, that are not read yet. Clones share their source.
#[derive(Clone, Debug)]
pub struct StoredEvents {
    source: Arc<Mutex<Source>>,
    target: WatchTarget,
    no_put: bool,
    no_delete: bool,
    prev_kv: bool,
    rest: Span,
    /// How often [`StoredEvents::move_to`] has failed.
    pub(super) failed_moves: u32,
}

/// Where the events are read from.
#[derive(Clone, Debug)]
enum Source {
    Store(View),
    /// An [`EventsLoad`] is about to release the view.
    Loading(View),
    /// Encoded, up to the last event.
    Memory(Bytes),
    GivenUp,
}

/// Takes events from their view into memory, while their response is queued or sent. If it is dropped before it has succeeded,
/// the events are given up. So it releases the view in any case.
pub struct EventsLoad(StoredEvents);

impl EventsLoad {
    /// The memory that the events will take.
    pub fn bytes(&self) -> usize {
        self.0.rest.bytes
    }

    /// Blocks on the disk. `charge` ties the account of the memory to the bytes.
    pub fn run(mut self, charge: impl FnOnce(Bytes) -> Bytes) -> Result<()> {
        let mut all = Vec::with_capacity(self.bytes());
        while !self.0.is_empty() {
            all.extend_from_slice(&self.0.read(LOAD_STEP_BYTES)?);
        }
        let loaded = Source::Memory(charge(all.into()));
        *self.0.source.lock() = loaded;
        Ok(())
    }
}

impl Drop for EventsLoad {
    fn drop(&mut self) {
        let mut source = self.0.source.lock();
        if matches!(*source, Source::Loading(_)) {
            *source = Source::GivenUp;
        }
    }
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

    /// The next bytes of the encoded events: at least `bytes_min`, or the rest. Blocks on the disk. Fails with `Compacted` if
    /// the events were given up.
    pub fn read(&mut self, bytes_min: usize) -> Result<Bytes> {
        let source = self.source.lock().clone();
        match source {
            Source::Store(view) | Source::Loading(view) => self.read_view(&view, bytes_min),
            Source::Memory(loaded) => {
                let (start, len) = (loaded.len() - self.rest.bytes, bytes_min.min(self.rest.bytes));
                self.rest.bytes -= len;
                if self.rest.bytes == 0 {
                    self.rest.count = 0;
                }
                Ok(loaded.slice(start..start + len))
            }
            Source::GivenUp => Err(Error::Compacted),
        }
    }

    /// Ends with the event that reaches `bytes_min`.
    fn read_view(&mut self, view: &View, bytes_min: usize) -> Result<Bytes> {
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
    /// Returns false if the events keep an older view.
    pub fn move_to(&mut self, newer: &View) -> bool {
        let Source::Store(view) = &mut *self.source.lock() else { return true };
        let is_kept = view.is_kept_in(newer, self.rest.first.main - 1);
        if is_kept {
            *view = newer.clone();
        } else {
            self.failed_moves += 1;
        }
        is_kept
    }

    /// Begins to release the view, if [`StoredEvents::move_to`] has failed to.
    pub fn begin_load(&self) -> Option<EventsLoad> {
        let mut source = self.source.lock();
        match &*source {
            Source::Store(view) if self.failed_moves > 0 => *source = Source::Loading(view.clone()),
            _ => return None,
        }
        Some(EventsLoad(self.clone()))
    }

    pub(super) fn give_up(&mut self) {
        *self.source.lock() = Source::GivenUp;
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
            let (source, target) = (Arc::new(Mutex::new(Source::Store(view.clone()))), target.clone());
            let stored = StoredEvents { source, target, no_put, no_delete, prev_kv, rest, failed_moves: 0 };
            let events = Some(Events::Stored(Box::new(stored)));
            let mut response = StreamResponse { events, events_len: rest.bytes, ..self.empty.clone() };
            response.head.fragment = number + 1 < self.spans.len();
            response
        };
        self.spans.iter().enumerate().map(response).collect()
    }
}
