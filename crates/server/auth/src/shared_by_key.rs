//! Values that are shared by all users of a key, and that exist only while they are in use.

use nonpoison::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::hash::Hash;
use std::ops::Deref;
use std::sync::Arc;

/// Each value with the number of its users.
pub(crate) struct SharedByKey<K, V>(Mutex<HashMap<K, (usize, Arc<V>)>>);

/// Uses a value until it is dropped.
pub(crate) struct Use<'a, K: Hash + Eq, V> {
    table: &'a SharedByKey<K, V>,
    key: K,
    value: Arc<V>,
}

impl<K, V> Default for SharedByKey<K, V> {
    fn default() -> Self {
        SharedByKey(Mutex::default())
    }
}

impl<K: Hash + Eq, V> SharedByKey<K, V> {
    /// The value that others use under this key, or a new one from `make`.
    pub fn get(&self, key: K, make: impl FnOnce() -> V) -> Use<'_, K, V>
    where
        K: Clone,
    {
        let mut values = self.lock();
        let (users, value) = values.entry(key.clone()).or_insert_with(|| (0, Arc::new(make())));
        *users += 1;
        Use { table: self, key, value: value.clone() }
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.lock().len()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<K, (usize, Arc<V>)>> {
        self.0.lock()
    }
}

impl<K: Hash + Eq, V> Deref for Use<'_, K, V> {
    type Target = V;

    fn deref(&self) -> &V {
        &self.value
    }
}

impl<K: Hash + Eq, V> Drop for Use<'_, K, V> {
    fn drop(&mut self) {
        let mut values = self.table.lock();
        let (users, _) = values.get_mut(&self.key).expect("invariant: a value stays while it is used");
        *users -= 1;
        if *users == 0 {
            values.remove(&self.key);
        }
    }
}
