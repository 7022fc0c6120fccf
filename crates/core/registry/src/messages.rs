//! Instances as messages of the API, and in files.

use crate::check::CheckSpec;
use crate::instance::{Change, Instance, Record, Status};
use crate::quoted;
use proto::quoratepb::{ServiceChange, ServiceCheck, ServiceInstance};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

impl From<ServiceCheck> for CheckSpec {
    fn from(check: ServiceCheck) -> CheckSpec {
        let ServiceCheck { target, interval, timeout, failures, successes, deregister_after, tls_skip_verify } = check;
        CheckSpec { target, interval, timeout, failures, successes, deregister_after, tls_skip_verify }
    }
}

impl From<&Change> for ServiceChange {
    fn from(change: &Change) -> ServiceChange {
        ServiceChange {
            status: Status::of_result(change.passing).name().to_owned(),
            time_ms: i64::try_from(change.time_ms).unwrap_or(i64::MAX),
            output: change.output.clone(),
        }
    }
}

impl Instance {
    /// Converts the fields that a client may set, which exclude health and maintenance.
    pub fn from_message(message: ServiceInstance) -> Result<Instance, String> {
        let ServiceInstance { service, id, address, port, tags, weight, lease, .. } = message;
        let mut meta = BTreeMap::new();
        for pair in &message.meta {
            let (name, value) =
                pair.split_once('=').ok_or_else(|| format!("the metadata {} is not NAME=VALUE", quoted(pair)))?;
            if meta.insert(name.to_owned(), value.to_owned()).is_some() {
                return Err(format!("the metadata has {} twice", quoted(name)));
            }
        }
        let check = message.check.map(CheckSpec::from);
        let record = Record { address, port, tags, meta, weight, check, ..Record::default() };
        Ok(Instance { lease, ..Instance::new(&service, &id, record)? })
    }

    pub fn to_message(&self) -> ServiceInstance {
        let check = self.record.check.clone().map(|spec| {
            let CheckSpec { target, interval, timeout, failures, successes, deregister_after, tls_skip_verify } = spec;
            ServiceCheck { target, interval, timeout, failures, successes, deregister_after, tls_skip_verify }
        });
        ServiceInstance {
            service: self.id.service().to_owned(),
            id: self.id.id().to_owned(),
            address: self.host.to_string(),
            port: self.port.into(),
            tags: self.record.tags.clone(),
            meta: self.record.meta.iter().map(|(name, value)| format!("{name}={value}")).collect(),
            weight: self.weight.into(),
            check,
            lease: self.lease,
            status: self.status().name().to_owned(),
            maintenance_reason: self.record.maintenance.clone().unwrap_or_default(),
            changes: self.record.changes.iter().map(ServiceChange::from).collect(),
            last_result: None,
        }
    }
}

/// Reads one instance or a list of them. Each has the fields of a record, `service`, and perhaps `id`.
pub fn read_file(text: &str) -> Result<Vec<Instance>, String> {
    let items = match serde_json::from_str(text).map_err(|error| format!("it is not JSON: {error}"))? {
        Value::Array(items) => items,
        single => vec![single],
    };
    let (mut instances, mut ids) = (Vec::new(), BTreeSet::new());
    for (item, number) in items.into_iter().zip(1..) {
        let instance = read_item(item).map_err(|why| format!("instance {number}: {why}"))?;
        if !ids.insert(instance.id.clone()) {
            return Err(format!("instance {number}: {} is there twice", instance.id));
        }
        instances.push(instance);
    }
    if instances.is_empty() { Err("it has no instance".to_owned()) } else { Ok(instances) }
}

fn read_item(item: Value) -> Result<Instance, String> {
    let Value::Object(mut fields) = item else { return Err("it is not an object".to_owned()) };
    let mut text = |name: &str| match fields.remove(name) {
        Some(Value::String(text)) => Ok(text),
        None => Ok(String::new()),
        Some(_) => Err(format!("`{name}` is not a text")),
    };
    let (service, id) = (text("service")?, text("id")?);
    // It comes from `service list`.
    if fields.remove("status").is_some() {
        fields.retain(|name, _| !["lease", "maintenance_reason", "changes", "last_result"].contains(&name.as_str()));
    }
    if fields.get("weight").is_some_and(|weight| *weight == 0) {
        return Err("the weight must be at least 1".to_owned());
    }
    let record: Record = serde_json::from_value(Value::Object(fields)).map_err(|error| error.to_string())?;
    if record.maintenance.is_some() || !record.changes.is_empty() {
        return Err("a registration sets neither `maintenance` nor `changes`".to_owned());
    }
    Instance::new(&service, &id, record)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_and_a_message_say_the_same() {
        let item =
            r#"{"service":"web","address":"::1","port":80,"weight":2,"meta":{"a":"b=c"},"check":{"target":"tcp"}}"#;
        let instance = read_file(item).unwrap().remove(0);
        assert_eq!(instance.to_message().meta, ["a=b=c"]);
        assert_eq!(Instance::from_message(instance.to_message()), Ok(instance));
        assert!(read_file(&format!("[{item},{item}]")).unwrap_err().ends_with("is there twice"));
        assert!(read_file(&format!("[{item},{{}}]")).unwrap_err().starts_with("instance 2: missing field"));
    }

    #[test]
    fn the_output_of_a_list_can_be_registered_again() {
        let fields = r#""service":"web","address":"a","port":80"#;
        let listed = format!(r#"{{{fields},"status":"passing","lease":"0","changes":[],"last_result":null}}"#);
        assert_eq!(read_file(&listed).unwrap(), read_file(&format!("{{{fields}}}")).unwrap());
    }
}
