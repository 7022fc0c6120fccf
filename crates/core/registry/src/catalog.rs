//! All keys of the registry, in memory.

use crate::checker::Checker;
use crate::dns::Zones;
use crate::instance::{Instance, Status};
use crate::names::{InstanceId, Key};
use proto::mvccpb::KeyValue;
use proto::quoratepb::ServiceFacts;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NAMES_MAX: usize = 5;
/// The most bytes of an invalid key that the facts show.
const KEY_BYTES_MAX: usize = 300;

#[derive(Debug, Default)]
pub struct Catalog {
    instances: BTreeMap<InstanceId, Arc<Instance>>,
    heartbeats: BTreeSet<InstanceId>,
    invalid: BTreeSet<Vec<u8>>,
}

impl Catalog {
    /// Applies the new state of a key, which is `None` after a deletion. Returns the instance that the key belongs to,
    /// and the reason if the key is ignored.
    pub fn apply(&mut self, key: &[u8], pair: Option<&KeyValue>) -> (Option<InstanceId>, Option<String>) {
        let (id, outcome) = match Key::parse(key) {
            Ok(Key::Instance(id)) => (Some(id.clone()), self.apply_instance(id, pair)),
            Ok(Key::Heartbeat(id)) => {
                // A heartbeat key without a lease, as after an import, would never expire.
                match pair.filter(|pair| pair.lease != 0) {
                    Some(_) => self.heartbeats.insert(id.clone()),
                    None => self.heartbeats.remove(&id),
                };
                (Some(id), Ok(()))
            }
            Err(why) => (None, Err(why)),
        };
        let error = outcome.err().filter(|_| pair.is_some());
        match error {
            Some(_) => self.invalid.insert(key.to_vec()),
            None => self.invalid.remove(key),
        };
        (id, error)
    }

    fn apply_instance(&mut self, id: InstanceId, pair: Option<&KeyValue>) -> Result<(), String> {
        self.instances.remove(&id);
        let Some(pair) = pair else { return Ok(()) };
        let instance = Instance::read(&id, &pair.value, pair.mod_revision, pair.lease)?;
        let instance = Instance { create_revision: pair.create_revision, ..instance };
        self.instances.insert(instance.id.clone(), Arc::new(instance));
        Ok(())
    }

    pub fn get(&self, id: &InstanceId) -> Option<&Arc<Instance>> {
        self.instances.get(id)
    }

    pub fn has_heartbeat(&self, id: &InstanceId) -> bool {
        self.heartbeats.contains(id)
    }

    /// The facts for the doctor. A service whose instances are all new or in maintenance does not count as failed.
    pub fn facts(&self, zones: Option<&Zones>, checker: Option<&Checker>) -> ServiceFacts {
        let invalid_keys = self.invalid.len() + zones.map_or(0, |zones| zones.invalid_keys().len());
        let invalid = self.invalid.iter().cloned().chain(zones.into_iter().flat_map(Zones::invalid_keys));
        let name = |key: Vec<u8>| key[..key.len().min(KEY_BYTES_MAX)].to_vec().into();
        let critical = self.instances.values().filter(|instance| instance.status() == Status::Critical);
        let mut services = BTreeMap::<&str, (bool, bool)>::new();
        for instance in self.instances.values() {
            let (has_healthy, has_failed) = services.entry(instance.id.service()).or_default();
            *has_healthy |= instance.is_healthy();
            *has_failed |= instance.status() == Status::Critical;
        }
        let down = || services.iter().filter(|(_, state)| **state == (false, true)).map(|(name, _)| (*name).to_owned());
        ServiceFacts {
            unchecked_instances: self.instances.values().filter(|it| checker.is_none() && it.check.is_some()).count()
                as i64,
            held_removals: checker.map_or(0, Checker::held_removals) as i64,
            down: down().count() as i64,
            down_names: down().take(NAMES_MAX).collect(),
            invalid_keys: invalid_keys as i64,
            invalid_names: invalid.take(NAMES_MAX).map(name).collect(),
            instances: self.instances.len() as i64,
            critical_instances: critical.count() as i64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_key_hides_only_itself() {
        let mut catalog = Catalog::default();
        let mut put = |path: &str, value: Option<&'static str>| {
            let pair = value.map(|value| KeyValue { value: value.into(), ..KeyValue::default() });
            let is_refused = catalog.apply(format!("/quorate/services/{path}").as_bytes(), pair.as_ref()).1.is_some();
            let facts = catalog.facts(None, None);
            (is_refused, facts.invalid_keys, facts.down_names.join(","))
        };
        let failed = r#"{"address":"a","port":1,"check":{"target":"tcp"},"changes":[{"passing":false,"time_ms":1,"output":""}]}"#;
        assert_eq!(put("web/a", Some(failed)), (false, 0, "web".into()));
        assert_eq!(put("web/b", Some(r#"{"address":"b","port":1}"#)), (false, 0, String::new()));
        assert_eq!(put("web", Some("{}")), (true, 1, String::new()));
        assert_eq!(put("web/b", Some("{")), (true, 2, "web".into()));
        assert_eq!(put("web", None), (false, 1, "web".into()));
        assert_eq!(put("web/a", None), (false, 1, String::new()));
    }
}
