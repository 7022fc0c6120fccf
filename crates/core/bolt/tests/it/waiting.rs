//! Readers and the writer must not block each other: within every disk operation of one, the other performs all its
//! work on the same thread. A lock held during disk access would cause a deadlock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use crate::common::spy::{Kind, Spy};
use crate::common::{Model, assert_sound, content, options};
use bolt::{Db, Options};
use bytes::Bytes;
use disk::MemDisk;
use nonpoison::Mutex;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Read,
    /// A write, a sync or a change of length.
    Change,
}

type Callback = Box<dyn FnMut() + Send>;

/// Runs a callback within disk operations of one kind, but not recursively.
#[derive(Default)]
struct Hook {
    callback: Mutex<Option<(Operation, Callback)>>,
    runs: AtomicU64,
}

impl Hook {
    fn set(&self, of: Operation, callback: impl FnMut() + Send + 'static) {
        *self.callback.lock() = Some((of, Box::new(callback)));
    }

    /// Removes the callback. Returns how often it ran.
    fn clear(&self) -> u64 {
        self.callback.lock().take();
        self.runs.swap(0, Ordering::Relaxed)
    }

    fn run(&self, operation: Operation) {
        let taken = self.callback.lock().take_if(|(of, _)| *of == operation);
        let Some((of, mut callback)) = taken else { return };
        callback();
        self.runs.fetch_add(1, Ordering::Relaxed);
        *self.callback.lock() = Some((of, callback));
    }
}

const KEYS: u64 = 300;

/// A database without a page cache.
fn database() -> (Arc<Hook>, Db) {
    let hook = Arc::new(Hook::default());
    let (spy, hooked) = (Spy::new(MemDisk::new(1)), hook.clone());
    spy.before_access(move |access| {
        match access.kind {
            Kind::Read | Kind::ScatteredRead | Kind::DeviceRead => hooked.run(Operation::Read),
            Kind::Write | Kind::Sync | Kind::SetLen => hooked.run(Operation::Change),
            Kind::Open | Kind::Prefetch => {}
        }
        Ok(())
    });
    let options = Options { page_cache_bytes: 0, ..options(1024) };
    let db = spy.open_db(options).unwrap();
    put(&db, 0..KEYS, 1);
    (hook, db)
}

fn put(db: &Db, keys: std::ops::Range<u64>, round: u64) {
    let mut tx = db.write().unwrap();
    tx.create_bucket_if_missing(b"key").unwrap();
    for n in keys {
        let value = vec![round as u8; 20 + (n * 37 + round * 11) as usize % 200];
        tx.put(b"key", Bytes::from(format!("{n:05}")), Bytes::from(value)).unwrap();
    }
    tx.commit().unwrap();
}

fn now(db: &Db) -> Model {
    content(&db.read()).unwrap()
}

/// Fails instead of hanging if there is a deadlock.
fn finishes(test: impl FnOnce() + Send + 'static) {
    let (done, wait) = mpsc::channel();
    let thread = std::thread::spawn(move || {
        test();
        done.send(()).unwrap();
    });
    if wait.recv_timeout(Duration::from_mins(2)) == Err(mpsc::RecvTimeoutError::Timeout) {
        panic!("a reader and the writer have blocked each other");
    }
    if let Err(panic) = thread.join() {
        std::panic::resume_unwind(panic);
    }
}

#[test]
fn readers_do_not_wait_for_commits_and_shrinking() {
    finishes(|| {
        let (hook, db) = database();
        for round in 2..6 {
            // until the last sync has finished, readers see the previous commit
            let (before, reader) = (now(&db), db.clone());
            hook.set(Operation::Change, move || assert!(now(&reader) == before));
            put(&db, 0..KEYS / round, round);
            assert!(hook.clear() >= 4, "expected at least pages, sync, meta page, sync");
        }
        let mut tx = db.write().unwrap();
        for n in 0..KEYS - 20 {
            tx.delete(b"key", Bytes::from(format!("{n:05}"))).unwrap();
        }
        tx.commit().unwrap();
        let (before, reader) = (now(&db), db.clone());
        hook.set(Operation::Change, move || assert!(now(&reader) == before));
        while !db.shrink(20).unwrap().done {}
        assert!(hook.clear() > 10);
        assert_sound(&db, "at the end");
    });
}

#[test]
fn commits_and_shrinking_do_not_wait_for_readers() {
    finishes(|| {
        let (hook, db) = database();
        let before = now(&db);
        let reader = db.read();
        let (writer, mut round) = (db.clone(), 1);
        hook.set(Operation::Read, move || {
            round += 1;
            put(&writer, round * 7 % 200..round * 7 % 200 + 60, round);
            writer.shrink(30).unwrap();
        });
        assert!(content(&reader).unwrap() == before, "the walk must see its original state");
        assert!(hook.clear() > 50);
        drop(reader);
        assert!(now(&db) != before);
        assert_sound(&db, "at the end");
    });
}
