//! The encoding of a range must not depend on its size, nor on how it is read.

use std::path::Path;
use std::sync::Arc;

use disk::MemDisk;
use mvcc::{Bucket, EntryId, KeysOnly, Options, RangeQuery, Revision, Store};
use prost::Message as _;
use proto::etcdserverpb::RangeResponse;
use proto::mvccpb::KeyValue;

/// Few records, one batch, several batches, and more records than are read at a time.
#[test]
fn a_range_is_encoded_alike_whatever_its_size() {
    for (keys, length) in [(10, 100), (2000, 100), (2000, 10_000), (270_000, 10)] {
        let mut store = Store::open(Arc::new(MemDisk::new(1)), Path::new("/db"), Options::default()).unwrap();
        let mut txn = store.begin(EntryId { term: 1, index: 1 });
        for key in 0..keys {
            // written in another order than read
            let key = key * 7919 % keys;
            txn.put(format!("key{key:06}").as_bytes(), &vec![b'v'; length], 0);
        }
        txn.commit();
        store.publish();
        let view = store.reader().view();
        let query = RangeQuery { key: b"k".as_slice().into(), range_end: b"l".as_slice().into(), ..Default::default() };
        let whole = {
            let mut range = view.range(&query).unwrap();
            let mut kvs = Vec::new();
            while let Some(kv) = range.next_kv().unwrap() {
                kvs.push(kv);
            }
            assert_eq!(kvs.len(), keys);
            RangeResponse { kvs, ..RangeResponse::default() }.encode_to_vec()
        };
        // the largest one takes seconds per step
        let is_large = keys > 100_000;
        for bytes_max in [0, 1000, whole.len() - 1, whole.len()].into_iter().filter(|_| !is_large) {
            let mut fields = view.range(&query).unwrap().next_fields(bytes_max).unwrap();
            let (mut all, mut number) = (Vec::new(), 0);
            assert!(fields.last_key().unwrap().is_none());
            while let Some(field) = fields.next_field() {
                assert!(all.len() <= bytes_max, "exceeds the limit by more than one record");
                all.extend_from_slice(field);
                assert_eq!(fields.last_key().unwrap().unwrap(), format!("key{number:06}"));
                number += 1;
            }
            assert!(all == whole[..all.len()] && all == *fields.bytes() && fields.is_empty(), "{keys} fields");
            assert!(all.len() > bytes_max || all == whole);
        }
        for step in [10_000, 300_000, usize::MAX].into_iter().take(if is_large { 1 } else { 3 }) {
            let mut range = view.range(&query).unwrap();
            assert_eq!(range.encoded_len(), whole.len());
            let mut all = Vec::new();
            while all.len() < whole.len() {
                all.extend_from_slice(range.next_fields(step).unwrap().bytes());
            }
            assert!(all == whole, "{keys} records in steps of {step}");
        }
    }
}

/// Unknown fields, explicit zero values, missing versions: the announced length must be correct for such records too.
#[test]
fn records_that_no_etcd_writes_are_as_long_as_announced() {
    let keys = 1000;
    let disk = Arc::new(MemDisk::new(1));
    let db = bolt::Db::open(disk.clone(), Path::new("/db"), bolt::Options::default()).unwrap();
    let mut tx = db.write().unwrap();
    for bucket in Bucket::ALL {
        tx.create_bucket_if_missing(bucket.name().as_bytes()).unwrap();
    }
    let mut expected = Vec::new();
    for main in 2..keys + 2 {
        let key = format!("key{main:04}").into_bytes().into();
        let mut kv =
            KeyValue { key, create_revision: main, mod_revision: main, version: main % 3, ..KeyValue::default() };
        let mut record = kv.encode_to_vec();
        match main % 2 {
            0 => record.extend(b"\x30\x00"),
            _ => record.extend(b"\x7a\x01x"),
        }
        tx.put(b"key", Revision::first_of(main).to_bytes().to_vec().into(), record.into()).unwrap();
        kv.version = kv.version.max(1);
        expected.push(kv);
    }
    tx.commit().unwrap();
    drop(db);
    let store = Store::open(disk, Path::new("/db"), Options::default()).unwrap();
    for keys_only in [KeysOnly::No, KeysOnly::FromRecords, KeysOnly::FromIndex] {
        let query = RangeQuery {
            key: b"k".as_slice().into(),
            range_end: b"l".as_slice().into(),
            keys_only,
            ..Default::default()
        };
        let mut range = store.image().range(&query).unwrap();
        let mut bytes = range.next_fields(1000).unwrap().bytes().to_vec();
        range.append_fields(&mut bytes).unwrap();
        assert_eq!(bytes.len(), range.encoded_len());
        let mut kvs = RangeResponse::decode(&bytes[..]).unwrap().kvs;
        // a record that happens to have the announced length is returned unchanged
        kvs.iter_mut().for_each(|kv| kv.version = kv.version.max(1));
        assert!(kvs == expected, "{keys_only:?}");
    }
}
