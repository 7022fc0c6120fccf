//! An instance of a service, and the value of its key.

use crate::check::{Check, CheckSpec, is_default};
use crate::names::{Host, InstanceId};
use crate::{Write, quoted};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const OUTPUT_BYTES_MAX: usize = 256;
const CHANGES_MAX: usize = 5;
/// The size limit of tags and metadata together.
const TEXT_BYTES_MAX: usize = 32 << 10;
/// Large enough for any valid record, even with all characters escaped. Larger values are not parsed.
const VALUE_BYTES_MAX: usize = 256 << 10;

/// The value of an instance's key, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    pub address: String,
    pub port: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tags: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub meta: BTreeMap<String, String>,
    /// 0 means 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub weight: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub check: Option<CheckSpec>,
    /// The reason, which may be empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maintenance: Option<String>,
    /// The last changes of the check's state, the newest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub changes: Vec<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Change {
    pub passing: bool,
    /// Since the Unix epoch.
    pub time_ms: u64,
    pub output: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Passing,
    /// Its check has no result yet.
    Pending,
    Critical,
    Maintenance,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::Passing => "passing",
            Status::Pending => "pending",
            Status::Critical => "critical",
            Status::Maintenance => "maintenance",
        }
    }

    pub fn of_result(is_passing: bool) -> Status {
        if is_passing { Status::Passing } else { Status::Critical }
    }
}

/// A valid record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    pub id: InstanceId,
    pub record: Record,
    pub host: Host,
    pub port: u16,
    pub weight: u16,
    pub check: Option<Check>,
    /// The `mod_revision` of its key; 0 before it is stored.
    pub revision: i64,
    /// The `create_revision` of its key. Only the catalog sets it.
    pub create_revision: i64,
    pub lease: i64,
}

impl Instance {
    /// Without an `id`, the address makes one.
    pub fn new(service: &str, id: &str, record: Record) -> Result<Instance, String> {
        let host = Host::parse(&record.address)?;
        let port =
            u16::try_from(record.port).ok().filter(|port| *port > 0).ok_or("the port must be from 1 to 65535")?;
        let weight = u16::try_from(record.weight.max(1)).map_err(|_| "the weight must be from 1 to 65535")?;
        let id = match id {
            "" => InstanceId::new(service, &InstanceId::default_id(&host, port))?,
            id => InstanceId::new(service, id)?,
        };
        let check = record.check.as_ref().map(|spec| Check::parse(spec, &host, port)).transpose()?;
        check_texts(&record)?;
        Ok(Instance { id, record, host, port, weight, check, revision: 0, create_revision: 0, lease: 0 })
    }

    pub fn read(id: &InstanceId, value: &[u8], revision: i64, lease: i64) -> Result<Instance, String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("the value has more than {VALUE_BYTES_MAX} bytes"));
        }
        let mut record: Record = serde_json::from_slice(value).map_err(|error| {
            let error = error.to_string();
            format!("the value is not an instance: {}", &error[..error.floor_char_boundary(300)])
        })?;
        // Members keep all instances in memory.
        record.tags.shrink_to_fit();
        record.changes.shrink_to_fit();
        Ok(Instance { revision, lease, ..Instance::new(id.service(), id.id(), record)? })
    }

    pub fn status(&self) -> Status {
        match self.record.changes.first() {
            _ if self.record.maintenance.is_some() => Status::Maintenance,
            _ if self.check.is_none() => Status::Passing,
            Some(last) => Status::of_result(last.passing),
            None => Status::Pending,
        }
    }

    pub fn is_healthy(&self) -> bool {
        self.status() == Status::Passing
    }

    /// Whether the results and the heartbeat of `old` say anything about this instance.
    pub fn continues(&self, old: &Instance) -> bool {
        let is_same_check =
            self.check.as_ref().map(|check| &check.probe) == old.check.as_ref().map(|check| &check.probe);
        is_same_check && (&self.host, self.port) == (&old.host, old.port)
    }

    /// Prepares this instance to replace `old`. If a program registers itself again, that must neither end its
    /// maintenance nor make it unavailable until its next check.
    pub fn replacing(mut self, old: &Instance) -> Instance {
        if self.continues(old) {
            self.record.changes.clone_from(&old.record.changes);
        }
        self.record.maintenance.clone_from(&old.record.maintenance);
        Instance { revision: old.revision, ..self }
    }

    pub fn with_maintenance(&self, reason: Option<String>) -> Result<Instance, String> {
        let record = Record { maintenance: reason, ..self.record.clone() };
        check_texts(&record)?;
        Ok(Instance { record, ..self.clone() })
    }

    pub(crate) fn with_change(&self, change: Change) -> Instance {
        let mut changed = self.clone();
        changed.record.changes.insert(0, change);
        changed.record.changes.truncate(CHANGES_MAX);
        changed
    }

    /// Stores this, unless the key has changed since `revision`.
    pub fn put(&self) -> Write {
        let value = serde_json::to_vec(&self.record).expect("invariant: a record has only texts as keys");
        Write { value: Some(value), lease: self.lease, ..self.deletion() }
    }

    pub fn deletion(&self) -> Write {
        Write { unchanged: vec![(self.id.key(), self.revision)], key: self.id.key(), value: None, lease: 0 }
    }
}

fn check_texts(record: &Record) -> Result<(), String> {
    if let Some(tag) = record.tags.iter().find(|tag| tag.is_empty() || tag.contains(char::is_control)) {
        return Err(format!("the tag {} is empty or has control characters", quoted(tag)));
    }
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte));
    if let Some(name) = record.meta.keys().find(|name| name.is_empty() || !is_name(name)) {
        return Err(format!("the name {} in the metadata must have only letters, digits and -_./", quoted(name)));
    }
    let labels = record.tags.iter().chain(record.meta.keys()).chain(record.meta.values());
    // The reason has its own limit, since it is carried over to a new registration.
    if labels.map(|text| text.len() + 1).sum::<usize>() > TEXT_BYTES_MAX {
        return Err(format!("tags and metadata have more than {TEXT_BYTES_MAX} bytes"));
    }
    if record.maintenance.as_ref().is_some_and(|reason| reason.len() > 4 * OUTPUT_BYTES_MAX) {
        return Err(format!("the reason has more than {} bytes", 4 * OUTPUT_BYTES_MAX));
    }
    if record.changes.len() > CHANGES_MAX || record.changes.iter().any(|change| change.output.len() > OUTPUT_BYTES_MAX)
    {
        return Err(format!("there are more than {CHANGES_MAX} changes, or one has over {OUTPUT_BYTES_MAX} bytes"));
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub fn instance(path: &str, json: &str) -> Instance {
        Instance::read(&InstanceId::parse(path).unwrap(), json.as_bytes(), 7, 0).unwrap()
    }

    #[test]
    fn a_new_registration_keeps_maintenance_and_the_state_of_the_same_check() {
        let checked =
            |port| instance("web/a", &format!(r#"{{"address":"a","port":{port},"check":{{"target":"tcp"}}}}"#));
        assert_eq!(checked(1).status(), Status::Pending);
        let old = checked(1).with_change(Change { passing: true, time_ms: 5, output: "ok".into() });
        assert_eq!(checked(1).replacing(&old), old);
        assert_eq!(checked(2).replacing(&old).status(), Status::Pending);
        let paused = old.with_maintenance(Some(String::new())).unwrap();
        assert_eq!(checked(2).replacing(&paused).status(), Status::Maintenance);
        assert_eq!(Instance::read(&old.id, &paused.put().value.unwrap(), 7, 0), Ok(paused));
    }

    #[test]
    fn a_bad_value_is_refused_with_its_cause() {
        for (json, cause) in [
            ("10.0.0.5:80", "not an instance"),
            (r#"{"address":"a"}"#, "missing field `port`"),
            (r#"{"address":"a","port":1,"tag":"x"}"#, "unknown field `tag`"),
            (r#"{"address":"a","port":65536}"#, "port"),
            (r#"{"address":"a:1","port":1}"#, "host name"),
            (r#"{"address":"a","port":1,"weight":70000}"#, "weight"),
            (r#"{"address":"a","port":1,"tags":["a\n"]}"#, "control"),
            (r#"{"address":"a","port":1,"meta":{"a=":""}}"#, "metadata"),
            (r#"{"address":"a","port":1,"check":{}}"#, "the check"),
        ] {
            let error = Instance::read(&InstanceId::parse("web/a").unwrap(), json.as_bytes(), 1, 0).unwrap_err();
            assert!(error.contains(cause), "{json}: {error}");
        }
    }
}
