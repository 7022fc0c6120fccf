//! Reads the slices of history that unsynced watchers need.
//!
//! The index knows which keys have changed, and when. So a slice usually has only the events of one target, and nothing else is
//! read. It is cheaper to read all events, which watchers of all targets share, if very many keys of the target have changed, or if
//! many targets overlap.

use super::hub::HubConfig;
use super::watcher_index::WatchTarget;
use crate::event::Event;
use crate::revision::RecordKey;
use crate::view::View;

/// The most index entries that a slice visits to find the changes of its target. The next slice visits them again.
const VISITED_KEYS_MAX: usize = if cfg!(test) { 6 } else { 1 << 12 };
/// Small values can share their leaves with large ones. A slice reads at most so many times its size.
const LEAF_BYTES_PER_SLICE_BYTE: usize = 4;

/// The hub's thread waits for the reads of a slice, so a slice of cold records is short.
const COLD_RECORDS_MAX: usize = if cfg!(test) { 3 } else { 64 };

/// All changes of one target in the revisions `from..=to`, as the index knows them.
pub(super) struct TargetChanges {
    records: Vec<RecordKey>,
    from: i64,
    to: i64,
}

impl TargetChanges {
    /// The first ones from a revision on. `None` if too many keys have changed, in all or in that revision.
    pub fn find(view: &View, target: &WatchTarget, from: i64, config: &HubConfig) -> Option<TargetChanges> {
        let (records, to) = view.first_changes(target.bounds(), from, config.slice_revisions, VISITED_KEYS_MAX)?;
        (to >= from).then_some(TargetChanges { records, from, to })
    }

    /// Beyond this number of such targets, one shared read of all keys is cheaper: together they would read the history twice.
    pub fn break_even_targets(&self) -> usize {
        let revisions = usize::try_from(self.to - self.from + 1).unwrap_or(usize::MAX);
        revisions.saturating_mul(2).checked_div(self.records.len()).unwrap_or(usize::MAX)
    }

    /// Keeps the revisions of the first `count` records.
    fn shorten(&mut self, count: usize) {
        if self.records.len() > count {
            self.to = self.records[count - 1].revision.main;
            self.records.retain(|key| key.revision.main <= self.to);
        }
    }
}

/// A part of the history.
pub(super) struct HistorySlice {
    pub from: i64,
    pub events: Vec<Event>,
    /// The last revision that the slice covers completely. It ends before a revision with too many events, so it may cover none.
    pub to: i64,
    /// The slice may lack the events of all other keys. `None` if it has those of all.
    pub target: Option<WatchTarget>,
}

impl HistorySlice {
    /// Stands for revisions whose events need not be sent from a slice.
    pub fn empty(from: i64, to: i64) -> HistorySlice {
        HistorySlice { from, events: Vec::new(), to, target: None }
    }

    /// Reads the events of these changes of a target.
    pub fn of_target(
        view: &View,
        target: &WatchTarget,
        mut changes: TargetChanges,
        bytes_max: usize,
        config: &HubConfig,
    ) -> crate::Result<HistorySlice> {
        if changes.records.first().is_some_and(|first| view.layers.file.would_wait_for(*first)) {
            changes.shorten(COLD_RECORDS_MAX);
            view.layers.file.prefetch(changes.records.iter().map(|key| (*key, 0)));
        }
        let TargetChanges { records, from, to } = changes;
        let (events, to) = take_slice(view.events_of(records), from, to, bytes_max, config)?;
        Ok(HistorySlice { from, events, to, target: Some(target.clone()) })
    }

    pub fn of_all_keys(view: &View, from: i64, bytes_max: usize, config: &HubConfig) -> crate::Result<HistorySlice> {
        let (events, to) =
            take_slice(view.events(from)?.map(|event| Ok((event?, 0))), from, view.revision(), bytes_max, config)?;
        Ok(HistorySlice { from, events, to, target: None })
    }
}

/// `source` has the events of the revisions `from..=end`, with the bytes of leaves that were read only for them.
/// Returns the first of them, and the last revision that they cover.
fn take_slice(
    source: impl Iterator<Item = crate::Result<(Event, usize)>>,
    from: i64,
    end: i64,
    bytes_max: usize,
    config: &HubConfig,
) -> crate::Result<(Vec<Event>, i64)> {
    let (mut events, mut bytes, mut revisions, mut to) = (Vec::new(), 0, 0, from - 1);
    let mut revision_start = 0;
    for event in source {
        let (event, leaves_bytes) = event?;
        let revision = event.revision.main;
        if revision != to {
            if revisions == config.slice_revisions || bytes >= bytes_max {
                return Ok((events, to));
            }
            (revisions, to, revision_start) = (revisions + 1, revision, events.len());
        }
        if events.len() - revision_start == config.slice_events_max {
            events.truncate(revision_start);
            return Ok((events, revision - 1));
        }
        bytes += (event.kv.key.len() + event.record.len()).max(leaves_bytes / LEAF_BYTES_PER_SLICE_BYTE);
        events.push(event);
    }
    Ok((events, end))
}
