//! Shared parts of the integration tests: a model of a database and random transactions.

pub mod image;
pub mod scenario;
pub mod spy;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bolt::{Db, Options, ReadTx, WriteTx};
use bytes::Bytes;
use disk::MemDisk;
use testkit::Rng;

pub const PATH: &str = "db";
pub const BUCKETS: [&str; 4] = ["alarm", "key", "lease", "meta"];

/// The number of seeds for a test: `QUORATE_SEEDS`, or else `default`.
pub fn seeds(default: u64) -> u64 {
    std::env::var("QUORATE_SEEDS").ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

pub type Model = BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>;

pub fn options(page_size: u32) -> Options {
    Options { page_size, page_cache_bytes: 256 << 10, grow_bytes: 64 << 10, ..Options::default() }
}

pub fn open(disk: &MemDisk, options: &Options) -> bolt::Result<Db> {
    Db::open(Arc::new(disk.clone()), Path::new(PATH), options.clone())
}

/// The content of all buckets.
pub fn content(tx: &ReadTx) -> bolt::Result<Model> {
    let mut model = Model::new();
    for name in tx.buckets()? {
        let bucket = tx.bucket(&name)?.expect("a listed bucket must exist");
        let mut pairs = BTreeMap::new();
        let mut cursor = bucket.cursor();
        let mut at = cursor.first()?;
        while let Some((key, value)) = at {
            pairs.insert(key.to_vec(), value.to_vec());
            at = cursor.next()?;
        }
        model.insert(name.escape_ascii().to_string(), pairs);
    }
    Ok(model)
}

fn value_len(rng: &mut Rng, page_size: u64) -> u64 {
    match rng.below(40) {
        0 => rng.below(page_size * 5),
        1..=4 => rng.below(page_size),
        _ => rng.below(60),
    }
}

fn random_key(rng: &mut Rng, space: u64) -> Vec<u8> {
    let mut key = rng.below(space).to_be_bytes()[5..].to_vec();
    if rng.below(4) == 0 {
        key.extend(vec![b'x'; rng.below(90) as usize]);
    }
    key
}

/// Applies random changes both to the transaction and to the model.
pub fn random_changes(rng: &mut Rng, tx: &mut WriteTx, model: &mut Model, page_size: u64, space: u64) {
    // alternates between growing and shrinking
    let deletes = if rng.below(3) == 0 { 85 } else { 25 };
    for _ in 0..1 + rng.below(3) {
        let name = BUCKETS[rng.below(BUCKETS.len() as u64) as usize];
        if rng.below(30) == 0 && model.remove(name).is_some() {
            tx.delete_bucket(name.as_bytes()).unwrap();
            continue;
        }
        tx.create_bucket_if_missing(name.as_bytes()).unwrap();
        if rng.below(2) == 0 {
            tx.set_fill_percent(name.as_bytes(), 90).unwrap();
        }
        let pairs = model.entry(name.to_owned()).or_default();
        let size = if rng.below(4) == 0 { 200 } else { 20 };
        for _ in 0..rng.below(size) {
            let key = random_key(rng, space);
            if rng.below(100) < deletes {
                delete_some(rng, tx, name, pairs, &key);
            } else {
                let len = value_len(rng, page_size);
                let value = vec![rng.next_u64() as u8; len as usize];
                tx.put(name.as_bytes(), Bytes::from(key.clone()), Bytes::from(value.clone())).unwrap();
                pairs.insert(key, value);
            }
        }
    }
}

/// Deletes several consecutive keys from `key` on.
fn delete_some(rng: &mut Rng, tx: &mut WriteTx, name: &str, pairs: &mut BTreeMap<Vec<u8>, Vec<u8>>, key: &[u8]) {
    let many = rng.below(8) as usize;
    let keys: Vec<_> = pairs.range(key.to_vec()..).take(many).map(|(key, _)| key.clone()).collect();
    for key in keys {
        pairs.remove(&key);
        tx.delete(name.as_bytes(), Bytes::from(key)).unwrap();
    }
    tx.delete(name.as_bytes(), Bytes::copy_from_slice(key)).unwrap();
    pairs.remove(key);
}

/// Fails if the check finds problems.
pub fn assert_sound(db: &Db, what: &str) {
    let report = db.check().unwrap();
    assert!(report.is_ok(), "{what}: {:#?}", report.problems);
}
