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

/// A slice reads at most this many times its own size, because small values can share their leaves with large ones.
const LEAF_BYTES_PER_SLICE_BYTE: usize = 4;

/// All changes of one target in the revisions `from..=to`, as the index knows them.
pub(super) struct TargetChanges {
    records: Vec<RecordKey>,
    from: i64,
    to: i64,
}

impl TargetChanges {
    /// Finds the first changes from a revision on. `None` if too many keys have changed, in total or in that revision.
    pub fn find(view: &View, target: &WatchTarget, from: i64, config: &HubConfig) -> Option<TargetChanges> {
        let (records, to) = view.first_changes(target.bounds(), from, config.slice_revisions, config.slice_keys_max)?;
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
    /// A slice without events, for revisions whose events need not be sent from a slice.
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
            changes.shorten(config.slice_cold_records_max);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::revision::Revision;
    use crate::testing::*;

    /// Its key and its record.
    const EVENT_BYTES: usize = 5 + RECORD_HEAD_BYTES + 200;

    /// The revisions 2 to 5 have 1, 2, 3 and 1 events.
    fn view() -> View {
        let mut store = new_store();
        [1, 2, 3, 1].into_iter().for_each(|keys| put_together(&mut store, 0..keys, 200));
        store.image().snapshot()
    }

    fn every_key() -> WatchTarget {
        WatchTarget::new(b"\0", b"\0").unwrap()
    }

    #[test]
    fn a_slice_has_whole_revisions_within_its_limits() {
        let view = view();
        for (from, slice_revisions, bytes_max, slice_events_max, expected) in [
            (2, 9, usize::MAX, 3, (7, 5)),
            (2, 2, usize::MAX, 3, (3, 3)),
            (1, 2, usize::MAX, 3, (3, 3)),
            (2, 9, EVENT_BYTES, 3, (1, 2)),
            (2, 9, EVENT_BYTES + 1, 3, (3, 3)),
            (2, 9, 3 * EVENT_BYTES, 3, (3, 3)),
            (2, 9, 3 * EVENT_BYTES + 1, 3, (6, 4)),
            (2, 9, usize::MAX, 2, (3, 3)),
            (4, 9, usize::MAX, 2, (0, 3)),
        ] {
            let config = HubConfig { slice_revisions, slice_events_max, ..HubConfig::default() };
            let slice = HistorySlice::of_all_keys(&view, from, bytes_max, &config).unwrap();
            assert_eq!((slice.events.len(), slice.to), expected, "{bytes_max} bytes from {from} with {config:?}");
        }
    }

    #[test]
    fn the_changes_of_a_target_are_useless_unless_they_complete_their_first_revision() {
        for (slice_revisions, to) in [(2, None), (3, Some(4)), (4, Some(5))] {
            let config = HubConfig { slice_revisions, ..HubConfig::default() };
            assert_eq!(TargetChanges::find(&view(), &every_key(), 4, &config).map(|changes| changes.to), to);
        }
    }

    /// They cover the revisions 2 to 11.
    fn changes(mains: &[i64]) -> TargetChanges {
        let record = |main: &i64| RecordKey { revision: Revision::first_of(*main), tombstone: false };
        TargetChanges { records: mains.iter().map(record).collect(), from: 2, to: 11 }
    }

    #[test]
    fn the_fewer_revisions_concern_a_target_the_more_targets_can_read_alone() {
        let targets = [&[][..], &[5], &[2, 3, 4, 5, 6]].map(|mains| changes(mains).break_even_targets());
        assert!(targets[0] > targets[1] && targets[1] > targets[2] && targets[2] > 0, "{targets:?}");
    }

    #[test]
    fn shortened_changes_end_with_a_whole_revision() {
        for (count, expected) in [(1, (1, 2)), (2, (3, 4)), (3, (3, 4)), (4, (4, 6)), (5, (5, 11)), (6, (5, 11))] {
            let mut changes = changes(&[2, 4, 4, 6, 8]);
            changes.shorten(count);
            assert_eq!((changes.records.len(), changes.to), expected, "{count} records");
        }
    }

    #[test]
    fn a_slice_of_cold_records_is_short() {
        let (disk, config) = (disk::MemDisk::new(1), HubConfig::default());
        let mut store = open(&disk, uncached());
        let records = 2 * config.slice_cold_records_max;
        put_each(&mut store, vec![0; records], 3000);
        commit(&mut store);
        let view = store.reader().view();
        for events in [records, config.slice_cold_records_max] {
            let changes = TargetChanges::find(&view, &every_key(), 2, &config).unwrap();
            let slice = HistorySlice::of_target(&view, &every_key(), changes, usize::MAX, &config).unwrap();
            assert_eq!((slice.events.len(), slice.to), (events, events as i64 + 1));
            disk.empty_cache();
        }
    }
}
