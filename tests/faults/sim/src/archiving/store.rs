//! Object storage in memory, with the faults of a real one: outages, lost requests, lost answers, and writes that
//! arrive long after their sender has given up. It can also lose, hide and misplace objects without an error.

use std::collections::BTreeMap;

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;
use nonpoison::{Mutex, MutexGuard};
use rng::Rng;

pub struct FaultyStore(Mutex<Contents>);

pub struct Contents {
    objects: BTreeMap<String, Bytes>,
    /// Objects that exist, but that no read or listing shows.
    hidden: BTreeMap<String, Bytes>,
    /// The share while it is unmounted, or else the folder below its mount point.
    elsewhere: BTreeMap<String, Bytes>,
    is_unmounted: bool,
    /// This many of the next writes succeed, but land in another place.
    misplaced_writes: u64,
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
            hidden: BTreeMap::new(),
            elsewhere: BTreeMap::new(),
            is_unmounted: false,
            misplaced_writes: 0,
            delayed,
            rng,
            fault_permille: 0,
            is_away: false,
            conflicts: 0,
            late_writes: 0,
        }))
    }

    pub fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock()
    }

    /// A copy without faults.
    pub fn healthy_copy(&self) -> FaultyStore {
        let copy = FaultyStore::new(Rng::scrambled(0));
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
    /// Does harm without an error, or ends such harm. Returns its kind.
    pub fn tamper(&mut self) -> Option<&'static str> {
        match self.rng.below(5) {
            0 => self.take_any().map(|_| "lost"),
            1 => self.take_any().map(|object| self.hidden.extend([object])).map(|()| "hidden"),
            2 => {
                self.misplaced_writes = self.rng.between(1, 3);
                Some("misplaced")
            }
            3 if !self.is_unmounted => {
                self.leave_alone();
                self.switch_mount();
                Some("unmounted")
            }
            _ => {
                self.leave_alone();
                None
            }
        }
    }

    /// What is hidden or unmounted comes back.
    pub fn leave_alone(&mut self) {
        self.objects.append(&mut self.hidden);
        self.misplaced_writes = 0;
        if self.is_unmounted {
            self.switch_mount();
        }
    }

    fn switch_mount(&mut self) {
        std::mem::swap(&mut self.objects, &mut self.elsewhere);
        self.is_unmounted = !self.is_unmounted;
    }

    fn take_any(&mut self) -> Option<(String, Bytes)> {
        let name = self.objects.keys().nth(self.rng.below_usize(self.objects.len().max(1)))?.clone();
        self.objects.remove_entry(&name)
    }

    fn fails(&mut self) -> bool {
        self.rng.permille(self.fault_permille)
    }

    fn deliver_delayed(&mut self) {
        if !self.delayed.is_empty() && self.rng.permille(200) {
            let (name, content) = self.delayed.swap_remove(self.rng.below_usize(self.delayed.len()));
            self.late_writes += u64::from(self.create(&name, content).is_ok());
        }
    }

    fn create(&mut self, name: &str, content: Bytes) -> Result<(), StoreError> {
        if let Some(existing) = self.objects.get(name).or(self.hidden.get(name)) {
            self.conflicts += u64::from(name.starts_with("log/") && *existing != content);
            return Err(StoreError::Exists(name.to_owned()));
        }
        match self.misplaced_writes.checked_sub(1) {
            Some(left) => self.misplaced_writes = left,
            None => drop(self.objects.insert(name.to_owned(), content)),
        }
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
            contents.hidden.remove(name);
            Ok(())
        })
    }
}
