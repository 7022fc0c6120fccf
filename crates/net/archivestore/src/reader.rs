//! A store for long reads. It reads ahead, and repeats calls while the store is unavailable, so that a short outage
//! does not end hours of reading.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;
use nonpoison::Mutex;

/// A store that has never answered gets a shorter timeout, because its address is probably wrong.
const FIRST_TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_mins(2);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// What is read ahead at most. Each read has a thread, since the calls of a store block.
const AHEAD_OBJECTS_MAX: usize = 64;
const AHEAD_BYTES_MAX: u64 = 32 << 20;

struct Reader {
    retrying: Arc<Retrying>,
    ahead: Mutex<Ahead>,
}

#[derive(Default)]
struct Ahead {
    reads: BTreeMap<String, JoinHandle<Result<Bytes, StoreError>>>,
    /// More reads are started once at most this many are left.
    refill_at: usize,
}

struct Retrying {
    store: Arc<dyn Store>,
    has_answered: AtomicBool,
}

/// A writer doesn't need this: it retries by itself, between its other work.
pub fn for_reading(store: Arc<dyn Store>) -> Arc<dyn Store> {
    let retrying = Arc::new(Retrying { store, has_answered: AtomicBool::new(false) });
    Arc::new(Reader { retrying, ahead: Mutex::default() })
}

impl Retrying {
    fn call<T>(&self, call: impl Fn(&dyn Store) -> Result<T, StoreError>) -> Result<T, StoreError> {
        let timeout = if self.has_answered.load(Ordering::Relaxed) { TIMEOUT } else { FIRST_TIMEOUT };
        let (began, mut pause) = (Instant::now(), PAUSE_MIN);
        loop {
            match call(self.store.as_ref()) {
                Err(StoreError::Unavailable(_)) if began.elapsed() < timeout => std::thread::sleep(pause),
                Err(error @ StoreError::Unavailable(_)) => return Err(error),
                answer => {
                    self.has_answered.store(true, Ordering::Relaxed);
                    return answer;
                }
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }
}

impl Store for Reader {
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        self.retrying.call(|store| store.create(name, content.clone()))
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        let begun = self.ahead.lock().reads.remove(name);
        begun.and_then(|read| read.join().ok()).unwrap_or_else(|| self.retrying.call(|store| store.get(name)))
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        self.retrying.call(|store| store.list(folder, after))
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.retrying.call(|store| store.delete(name))
    }

    fn read_ahead(&self, upcoming: &mut dyn Iterator<Item = Listed>) {
        let (mut ahead, mut upcoming) = (self.ahead.lock(), upcoming.peekable());
        if ahead.reads.len() > ahead.refill_at
            && upcoming.peek().is_some_and(|next| ahead.reads.contains_key(&next.name))
        {
            return;
        }
        // Reads that are no longer wanted end by themselves.
        let (mut begun, mut bytes) = (std::mem::take(&mut ahead.reads), 0);
        for Listed { name, size_bytes } in upcoming.take(AHEAD_OBJECTS_MAX) {
            bytes += size_bytes;
            if bytes > AHEAD_BYTES_MAX {
                break;
            }
            let (retrying, own) = (self.retrying.clone(), name.clone());
            // Without a thread, the object is read when it is needed.
            let begin = || std::thread::Builder::new().spawn(move || retrying.call(|store| store.get(&own))).ok();
            ahead.reads.extend(begun.remove(&name).or_else(begin).map(|read| (name, read)));
        }
        ahead.refill_at = ahead.reads.len() * 3 / 4;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    /// Answers only while this many reads are under way.
    struct Crowded(Barrier, Mutex<Vec<String>>);

    impl Store for Crowded {
        fn get(&self, name: &str) -> Result<Bytes, StoreError> {
            self.1.lock().push(name.to_owned());
            self.0.wait();
            Ok(Bytes::from(name.to_owned()))
        }

        fn create(&self, _: &str, _: Bytes) -> Result<(), StoreError> {
            unreachable!()
        }

        fn list(&self, _: &str, _: Option<&str>) -> Result<Vec<Listed>, StoreError> {
            unreachable!()
        }

        fn delete(&self, _: &str) -> Result<(), StoreError> {
            unreachable!()
        }
    }

    #[test]
    fn objects_are_read_side_by_side_once_and_within_the_bounds() {
        for (size_bytes, at_once) in [(1, AHEAD_OBJECTS_MAX), (AHEAD_BYTES_MAX / 8, 8)] {
            let store = Arc::new(Crowded(Barrier::new(at_once / 4), Mutex::default()));
            let (reader, count) = (for_reading(store.clone()), 3 * at_once);
            for next in 0..count {
                reader.read_ahead(&mut (next..count).map(|number| Listed { name: number.to_string(), size_bytes }));
                assert_eq!(reader.get(&next.to_string()).unwrap(), next.to_string());
                assert!(store.1.lock().len() <= next + at_once);
            }
            assert_eq!(store.1.lock().len(), count);
        }
    }
}
