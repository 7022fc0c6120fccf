//! History as events, for watchers that catch up.

use std::ops::ControlFlow;

use proto::mvccpb::KeyValue;

use crate::backend::record_log::Record;
use crate::backend::scan::RecordScan;
use crate::error::Result;
use crate::event::{Event, EventKind};
use crate::index::{Bounds, Change, Wanted};
use crate::record;
use crate::revision::{RecordKey, Revision};
use crate::view::{Image, KeptRevisions, View};

/// The changes of all keys in revision order. Reads the `key` bucket as it is advanced. Ends after an error.
pub struct EventScan {
    view: View,
    records: RecordScan,
}

impl EventScan {
    pub(crate) fn new(view: View, from: Revision) -> EventScan {
        let end = Revision::first_of(view.revision().saturating_add(1));
        let records = view.layers.records(from, end);
        EventScan { view, records }
    }
}

impl Image {
    /// The first changes within these bounds from main revision `from` on, in revision order, and the last main
    /// revision for which they are complete. Returns at most `changes_max` changes, or `None` if more than `keys_max`
    /// keys would have to be visited.
    pub(crate) fn first_changes(
        &self,
        bounds: Bounds<'_>,
        from: i64,
        changes_max: usize,
        keys_max: usize,
    ) -> Option<(Vec<RecordKey>, i64)> {
        let (mut changes, mut end, mut keys) = (Vec::<RecordKey>::new(), self.revision, 0);
        let cut = |changes: &mut Vec<RecordKey>, end: &mut i64| {
            if changes.len() > changes_max {
                *end = changes.select_nth_unstable(changes_max).1.revision.main - 1;
                changes.retain(|change| change.revision.main <= *end);
            }
        };
        let gave_up = self.index.search(bounds, Wanted::ChangedAfter(from - 1), |entry| {
            // The index may still have changes whose records a sweep has deleted.
            let is_visible = |change: &Change| {
                change.revision.main > self.compact_revision || entry.kept_at(self.compact_revision) == Some(*change)
            };
            let own = entry.changes_since(from - 1).take_while(|change| change.revision.main <= end).filter(is_visible);
            let record_key = |change: Change| RecordKey { revision: change.revision, tombstone: change.is_tombstone() };
            changes.extend(own.take(changes_max.saturating_add(1)).map(record_key));
            if changes.len() > changes_max.saturating_mul(2) {
                cut(&mut changes, &mut end);
            }
            keys += 1;
            if keys > keys_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        cut(&mut changes, &mut end);
        changes.sort_unstable();
        gave_up.is_none().then_some((changes, end))
    }

    /// The events of changes from [`Image::first_changes`]. Reads their records as it is advanced. Each comes with the bytes of
    /// the leaves that were read for it.
    pub(crate) fn events_of(&self, changes: Vec<RecordKey>) -> impl Iterator<Item = Result<(Event, usize)>> {
        let mut lookup = bolt::SequentialLookup::default();
        let event = move |key| {
            let before = lookup.leaves_bytes();
            let event = self.event((key, self.indexed_record(key, &mut lookup)?))?;
            Ok(event.map(|event| (event, lookup.leaves_bytes() - before)))
        };
        changes.into_iter().map(event).filter_map(Result::transpose)
    }

    /// `None` for records that compaction removes, whether or not they are swept yet, and for records without a key
    /// change.
    fn event(&self, (key, record): Record) -> Result<Option<Event>> {
        let revision = key.revision;
        let kv = record::decode(record.clone())?;
        let compacted = self.compact_revision();
        // At the compacted revision itself, only what compaction keeps is visible, whether or not it is swept yet.
        if revision.main <= compacted && !KeptRevisions::new(&self.index, compacted).by_compaction(&kv.key, revision) {
            return Ok(None);
        }
        if kv.key.is_empty() {
            return Ok(None);
        }
        Ok(Some(if key.tombstone {
            let kv = KeyValue { key: kv.key, mod_revision: revision.main, ..KeyValue::default() };
            Event { kind: EventKind::Delete, revision, kv, record }
        } else {
            Event { kind: EventKind::Put, revision, kv, record }
        }))
    }
}

impl Iterator for EventScan {
    type Item = Result<Event>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.records.next()?.and_then(|record| self.view.event(record)) {
                Ok(Some(event)) => return Some(Ok(event)),
                Ok(None) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
