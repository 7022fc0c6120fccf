//! Watchers that are behind when a compaction comes.

use super::fixture::{Fixture, create, put};
use crate::watch::{HubConfig, QueueMemory, StreamId};

/// Grants this many bytes.
#[derive(Debug)]
struct Budget(usize);

impl QueueMemory for Budget {
    fn try_set(&mut self, bytes: usize) -> bool {
        bytes <= self.0
    }
}

fn short_queues() -> HubConfig {
    HubConfig {
        stream_bytes_max: 3000,
        held_bytes_max: 5000,
        small_bytes: 100,
        slice_bytes: 4000,
        ..Default::default()
    }
}

fn watching(config: HubConfig) -> (Fixture, StreamId) {
    let mut fixture = Fixture::new(config);
    let stream = fixture.open();
    fixture.hub.create(stream, &create("a", "", 0), 1);
    fixture.drain(stream);
    (fixture, stream)
}

/// Each value has 1 kB.
fn write(fixture: &mut Fixture, count: usize) {
    for _ in 0..count {
        fixture.apply(&[put("a", &"v".repeat(1000))]);
        fixture.publish();
    }
}

fn sync(fixture: &mut Fixture) {
    fixture.feed();
    while fixture.hub.needs_sync() {
        fixture.sync();
    }
}

/// Reads until nothing follows. Returns the revisions of the events, and the compaction that has ended the watcher, or 0.
fn read(fixture: &mut Fixture, stream: StreamId) -> (Vec<i64>, i64) {
    let (mut revisions, mut compacted) = (Vec::new(), 0);
    sync(fixture);
    while let Some((_, response)) = fixture.next(stream) {
        revisions.extend(response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
        compacted = compacted.max(response.compact_revision);
        sync(fixture);
    }
    (revisions, compacted)
}

#[test]
fn a_client_that_does_not_read_outlasts_compactions_and_keeps_no_view() {
    let (mut fixture, stream) = watching(short_queues());
    for _ in 0..3 {
        let queued = fixture.hub.stats().pending_events;
        write(&mut fixture, 50);
        sync(&mut fixture);
        assert!(fixture.hub.stats().pending_events <= queued + 3, "nothing is held without a compaction");
        fixture.compact(fixture.published()).unwrap();
        sync(&mut fixture);
        assert!(fixture.hub.compactions.open.is_empty());
    }
    assert_eq!(read(&mut fixture, stream), (Vec::from_iter(2..=151), 0));
}

#[test]
fn a_watcher_that_replays_history_outlasts_a_compaction_but_a_later_one_is_cancelled() {
    let mut fixture = Fixture::new(short_queues());
    write(&mut fixture, 50);
    let [earlier, later] = [fixture.open(), fixture.open()];
    fixture.hub.create(earlier, &create("a", "", 2), 51);
    fixture.compact(51).unwrap();
    fixture.hub.create(later, &create("a", "", 2), 51);
    assert_eq!(read(&mut fixture, earlier), (Vec::from_iter(2..=51), 0));
    assert_eq!(read(&mut fixture, later), (vec![], 51));
}

#[test]
fn batches_that_the_hub_misses_are_rescued_even_if_it_hears_of_the_compaction_first() {
    let (mut fixture, stream) = watching(short_queues());
    write(&mut fixture, 20);
    fixture.compact(21).unwrap();
    fixture.sync();
    fixture.overflow();
    assert_eq!(read(&mut fixture, stream), (Vec::from_iter(2..=21), 0));
}

#[test]
fn writes_that_are_published_together_with_their_compaction_are_rescued() {
    let (mut fixture, stream) = watching(short_queues());
    (0..20).for_each(|_| fixture.apply(&[put("a", &"v".repeat(1000))]));
    fixture.compact(21).unwrap();
    assert_eq!(read(&mut fixture, stream), (Vec::from_iter(2..=21), 0));
}

#[test]
fn a_hub_that_sees_a_compaction_before_the_router_has_noted_it_waits() {
    let (mut fixture, stream) = watching(short_queues());
    write(&mut fixture, 20);
    fixture.overflow();
    fixture.apply_compaction(21).unwrap();
    fixture.store.publish();
    fixture.sync();
    fixture.publish();
    assert_eq!(read(&mut fixture, stream), (Vec::from_iter(2..=21), 0));
}

#[test]
fn a_rescue_ends_with_the_memory_or_at_its_limit() {
    for (budget, rescued_revisions_max) in [(30_000, usize::MAX), (usize::MAX, 25)] {
        let (mut fixture, stream) = watching(HubConfig { rescued_revisions_max, ..short_queues() });
        fixture.hub.set_memory(stream, Box::new(Budget(budget)));
        write(&mut fixture, 100);
        sync(&mut fixture);
        fixture.compact(101).unwrap();
        let (revisions, compacted) = read(&mut fixture, stream);
        assert!((20..30).contains(&revisions.len()), "{revisions:?}");
        assert_eq!((revisions.clone(), compacted), (Vec::from_iter((2..).take(revisions.len())), 101));
    }
}

#[test]
fn a_new_watcher_that_shares_a_rescued_slice_still_reads_what_was_written_since() {
    let (mut fixture, _) = watching(HubConfig::default());
    write(&mut fixture, 3);
    fixture.apply(&[put("ab", "")]);
    fixture.publish();
    fixture.overflow();
    fixture.compact(4).unwrap();
    fixture.apply(&[put("ab", "")]);
    fixture.publish();
    let new = fixture.open();
    fixture.hub.create(new, &create("ab", "", 5), 6);
    // As if many keys had changed: the slice then has all keys, and every watcher shares it.
    fixture.hub.watchers.get_mut(0).unwrap().reads_all_keys_until = i64::MAX;
    fixture.sync();
    assert_eq!(read(&mut fixture, new), (vec![5, 6], 0));
}
