//! Puts, ranges and watchers of the store.

use super::{BoxError, Round, scattered};
use bytes::{Bytes, BytesMut};
use disk::MemDisk;
use mvcc::watch::{Hub, HubConfig, Route};
use mvcc::{EntryId, EventBatch, Options, RangeQuery, Store};
use proto::etcdserverpb::WatchCreateRequest;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const KEYS: u64 = 10_000;
const BATCH: u64 = 16;
const WATCHERS: u64 = 100;
const RANGE: i64 = 100;
/// Changes from which on they are committed.
const COMMIT_CHANGES: usize = 10_000;

fn key(number: u64) -> Vec<u8> {
    format!("bench/{number:010}").into_bytes()
}

/// Puts these keys, each by an entry of its own, and publishes them.
fn put_all(store: &mut Store, numbers: impl Iterator<Item = u64>) -> Result<Option<Arc<EventBatch>>, BoxError> {
    for number in numbers {
        let index = store.applied().index + 1;
        let mut txn = store.begin(EntryId { term: 1, index });
        txn.put(&key(number), &[b'v'; 256], 0);
        txn.commit();
    }
    let events = store.publish();
    if store.pending().changes >= COMMIT_CHANGES {
        commit(store)?;
    }
    Ok(events)
}

fn commit(store: &mut Store) -> Result<(), BoxError> {
    if let Some(job) = store.seal(u64::MAX) {
        let committed = job.run()?;
        store.committed(committed);
    }
    Ok(())
}

/// A store with all keys, committed.
fn filled() -> Result<Store, BoxError> {
    let mut store = Store::open(Arc::new(MemDisk::new(1)), Path::new("/db"), Options::default())?;
    put_all(&mut store, 0..KEYS)?;
    commit(&mut store)?;
    store.publish();
    Ok(store)
}

pub fn put() -> Result<Round, BoxError> {
    let mut store = filled()?;
    let mut next = 0;
    Ok(Box::new(move || {
        next += BATCH;
        put_all(&mut store, (next..next + BATCH).map(|number| scattered(number, KEYS))).map(|_| ())
    }))
}

pub fn range() -> Result<Round, BoxError> {
    let view = filled()?.reader().view();
    let mut next = 0;
    Ok(Box::new(move || {
        next += 1;
        let start = Bytes::from(key(scattered(next, KEYS - RANGE as u64)));
        let query =
            RangeQuery { key: start, range_end: "c".into(), limit: RANGE, uncounted: true, ..Default::default() };
        let mut range = view.range(&query)?;
        range.append_fields(&mut Vec::with_capacity(range.encoded_len()))?;
        if range.len() as i64 == RANGE { Ok(()) } else { Err("keys are missing".into()) }
    }))
}

pub fn fan_out() -> Result<Round, BoxError> {
    let mut store = filled()?;
    let view = store.reader().view();
    let mut hub = Hub::new(&view, HubConfig::default(), Route::default());
    let stream = hub.open_stream(Duration::ZERO, Duration::MAX);
    let create = WatchCreateRequest { key: key(0).into(), ..Default::default() };
    (0..WATCHERS).for_each(|_| hub.create(stream, &create, view.revision()));
    while hub.next_response(stream).is_some() {}
    Ok(Box::new(move || {
        let events = put_all(&mut store, 0..1)?.ok_or("no event")?;
        hub.publish(&events)?;
        hub.take_ready();
        let (mut received, mut out) = (0, BytesMut::new());
        while let Some(output) = hub.next_response(stream) {
            output.encode(&mut out);
            received += output.event_count() as u64;
        }
        if received == WATCHERS { Ok(()) } else { Err(format!("{received} have heard of it").into()) }
    }))
}
