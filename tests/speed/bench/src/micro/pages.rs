//! The storage engine.

use super::{BoxError, Round, scattered};
use bolt::{Db, Options};
use bytes::Bytes;
use disk::MemDisk;
use std::path::Path;
use std::sync::Arc;

const BUCKET: &[u8] = b"key";
const KEYS: u64 = 10_000;
const BATCH: u64 = 100;
const VALUE_BYTES: usize = 256;

fn key(number: u64) -> Bytes {
    Bytes::from([&number.to_be_bytes()[..], b"_\0\0\0\0\0\0\0\0"].concat())
}

fn insert(db: &Db, from: u64, count: u64) -> Result<(), BoxError> {
    let mut tx = db.write()?;
    tx.create_bucket_if_missing(BUCKET)?;
    tx.set_fill_percent(BUCKET, 90)?;
    let changes = (from..from + count).map(|number| (key(number), Some(Bytes::from(vec![b'v'; VALUE_BYTES]))));
    tx.apply_sorted(BUCKET, changes)?;
    tx.commit()?;
    Ok(())
}

fn open(keys: u64) -> Result<Db, BoxError> {
    let db = Db::open(Arc::new(MemDisk::new(1)), Path::new("/db"), Options::default())?;
    insert(&db, 0, keys)?;
    Ok(db)
}

pub fn put() -> Result<Round, BoxError> {
    let db = open(1)?;
    let mut next = 1;
    Ok(Box::new(move || {
        insert(&db, next, BATCH)?;
        next += BATCH;
        Ok(())
    }))
}

pub fn get() -> Result<Round, BoxError> {
    let bucket = open(KEYS)?.read().bucket(BUCKET)?.ok_or("the bucket is gone")?;
    let mut number = 0;
    Ok(Box::new(move || {
        number += 1;
        bucket.get(&key(scattered(number, KEYS)))?.map(|_| ()).ok_or_else(|| "a key is gone".into())
    }))
}

pub fn scan() -> Result<Round, BoxError> {
    let bucket = open(KEYS)?.read().bucket(BUCKET)?.ok_or("the bucket is gone")?;
    Ok(Box::new(move || {
        let mut cursor = bucket.cursor();
        let mut at = cursor.first()?;
        for _ in 0..BATCH {
            at.ok_or("a key is gone")?;
            at = cursor.next()?;
        }
        Ok(())
    }))
}
