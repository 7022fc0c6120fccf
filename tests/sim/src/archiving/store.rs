//! Object storage in memory, with the faults of a real one: outages, lost requests, lost answers, and writes that
//! arrive long after their sender has given up.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;

use crate::rng::Rng;

pub struct FaultyStore(Mutex<Contents>);

pub struct Contents {
    objects: BTreeMap<String, Bytes>,
    /// Writes on their way.
    delayed: Vec<(String, Bytes)>,
    rng: Rng,
    /// The share of calls that fail.
    pub fault_permille: u64,
    pub is_away: bool,
    /// Writes that lost the race for their name to another content.
    pub conflicts: u64,
    pub late_writes: u64,
}

impl FaultyStore {
    pub fn new(rng: Rng) -> FaultyStore {
        let (objects, delayed) = (BTreeMap::new(), Vec::new());
        FaultyStore(Mutex::new(Contents {
            objects,
            delayed,
            rng,
            fault_permille: 0,
            is_away: false,
            conflicts: 0,
            late_writes: 0,
        }))
    }

    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A copy without faults.
    pub fn healthy_copy(&self) -> FaultyStore {
        let copy = FaultyStore::new(Rng::new(0));
        copy.contents().objects = self.contents().objects.clone();
        copy
    }

    /// Lets the request or its answer get lost.
    fn call<T>(&self, work: impl FnOnce(&mut Contents) -> Result<T, StoreError>) -> Result<T, StoreError> {
        let mut contents = self.contents();
        contents.deliver_delayed();
        if contents.is_away || contents.fails() {
            return Err(StoreError::Unavailable("the request was lost".to_owned()));
        }
        let answer = work(&mut contents);
        if contents.fails() { Err(StoreError::Unavailable("the answer was lost".to_owned())) } else { answer }
    }
}

impl Contents {
    fn fails(&mut self) -> bool {
        self.rng.permille(self.fault_permille)
    }

    fn deliver_delayed(&mut self) {
        if !self.delayed.is_empty() && self.rng.permille(200) {
            let (name, content) = self.delayed.swap_remove(self.rng.index(self.delayed.len()));
            self.late_writes += u64::from(self.create(&name, content).is_ok());
        }
    }

    fn create(&mut self, name: &str, content: Bytes) -> Result<(), StoreError> {
        if let Some(existing) = self.objects.get(name) {
            self.conflicts += u64::from(name.starts_with("log/") && *existing != content);
            return Err(StoreError::Exists(name.to_owned()));
        }
        self.objects.insert(name.to_owned(), content);
        Ok(())
    }
}

impl Store for FaultyStore {
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        self.call(|contents| {
            if contents.fails() {
                contents.delayed.push((name.to_owned(), content));
                return Err(StoreError::Unavailable("the request is slow".to_owned()));
            }
            contents.create(name, content)
        })
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        self.call(|contents| contents.objects.get(name).cloned().ok_or_else(|| StoreError::Missing(name.to_owned())))
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        let is_wanted = |name: &str| name.split('/').next() == Some(folder) && after.is_none_or(|after| name > after);
        self.call(|contents| {
            let wanted = contents.objects.iter().filter(|(name, _)| is_wanted(name));
            Ok(wanted.map(|(name, content)| Listed { name: name.clone(), size_bytes: content.len() as u64 }).collect())
        })
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.call(|contents| {
            contents.objects.remove(name);
            Ok(())
        })
    }
}
