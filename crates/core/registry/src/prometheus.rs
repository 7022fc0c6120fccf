//! An instance as an element of the list that Prometheus' `http_sd` reads.

use crate::Instance;
use serde_json::{Map, Value, json};

/// The labels have the names of Prometheus' discovery from Consul, so that existing relabelling rules work.
pub fn target_group(instance: &Instance) -> Value {
    let own = [
        ("service", instance.id.service().to_owned()),
        ("service_id", instance.id.id().to_owned()),
        ("service_address", instance.host.to_string()),
        ("service_port", instance.port.to_string()),
        ("health", instance.status().name().to_owned()),
        ("tags", format!(",{},", instance.record.tags.join(","))),
    ];
    let meta = instance.record.meta.iter().map(|(name, value)| {
        (format!("service_metadata_{}", name.replace(|char: char| !char.is_ascii_alphanumeric(), "_")), value.clone())
    });
    let labels = own.into_iter().map(|(name, value)| (name.to_owned(), value)).chain(meta);
    let labels: Map<_, _> = labels.map(|(name, value)| (format!("__meta_consul_{name}"), value.into())).collect();
    json!({"targets": [instance.host.with_port(instance.port)], "labels": labels})
}
