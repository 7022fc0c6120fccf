//! Repeats calls while a store is unavailable, so that a short outage does not end hours of reading.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;

/// A store that has never answered gets less time: its address is probably wrong.
const FIRST_TIMEOUT: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

struct Retrying {
    store: Arc<dyn Store>,
    has_answered: AtomicBool,
}

/// For readers. A writer retries by itself, between its other work.
pub fn retrying(store: Arc<dyn Store>) -> Arc<dyn Store> {
    Arc::new(Retrying { store, has_answered: AtomicBool::new(false) })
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

impl Store for Retrying {
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        self.call(|store| store.create(name, content.clone()))
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        self.call(|store| store.get(name))
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        self.call(|store| store.list(folder, after))
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.call(|store| store.delete(name))
    }
}
