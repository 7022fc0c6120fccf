//! The output of `service`.

use cli::exit::Exit;
use cli::{print, write_stdout};
use prost::Message;
use proto::quoratepb::{ServiceChange, ServiceInstance, ServiceResponse};
use registry::checker::UNCHECKED;
use serde_json::{Map, Value, json};

use super::usage::{header_json, with_header};
use super::{Format, Printer, cell, lease_text, table};

const HEADER: [&str; 6] = ["SERVICE", "ID", "ADDRESS", "STATUS", "TAGS", "NOTE"];

/// The form of the simple output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceView {
    List,
    Details,
    /// One line for each instance, without a header.
    Events,
}

impl Printer {
    pub fn print_services(&self, response: &ServiceResponse, view: ServiceView) -> Result<(), Exit> {
        for invalid in &response.invalid_keys {
            cli::errln!("The key {} is ignored: {}", gotext::quote_bytes(&invalid.key), escaped(&invalid.error));
        }
        let instances = || response.instances.iter();
        let rows = || instances().map(cells).collect::<Vec<_>>();
        print(&match (self.format, view) {
            (Format::Protobuf, _) => return write_stdout(&response.encode_to_vec()),
            (Format::Json, _) => {
                let instances: Value = instances().map(to_json).collect();
                format!("{}\n", json!({"header": header_json(response.header), "instances": instances}))
            }
            (Format::Fields, _) => instances().map(fields).collect(),
            (Format::Table, _) => table::draw(&HEADER, &rows()),
            (Format::Simple, ServiceView::List) => with_header(&HEADER, &rows()),
            (Format::Simple, ServiceView::Details) => instances().map(details).collect::<Vec<_>>().join("\n"),
            (Format::Simple, ServiceView::Events) => instances().map(event).collect(),
        })
    }
}

/// Makes foreign text fit on one line and safe to print on a terminal, without shortening it.
fn escaped(text: &str) -> String {
    let quoted = gotext::quote(text);
    quoted[1..quoted.len() - 1].replace("\\\"", "\"")
}

fn address(instance: &ServiceInstance) -> String {
    match &instance.address {
        host if host.is_empty() => String::new(),
        host if host.contains(':') => format!("[{host}]:{}", instance.port),
        host => format!("{host}:{}", instance.port),
    }
}

/// Why it is not known to be healthy.
fn note(instance: &ServiceInstance) -> &str {
    match instance.changes.first() {
        Some(last) if instance.status == "critical" => &last.output,
        Some(last) if instance.status == UNCHECKED && last.status == "passing" => "was passing; clients still get it",
        Some(_) if instance.status == UNCHECKED => "was critical; clients don't get it",
        _ => &instance.maintenance_reason,
    }
}

fn cells(instance: &ServiceInstance) -> Vec<String> {
    let ServiceInstance { service, id, status, tags, .. } = instance;
    [service, id, &address(instance), status, &tags.join(","), note(instance)]
        .map(|text| cell::text(text.as_bytes()))
        .to_vec()
}

fn event(instance: &ServiceInstance) -> String {
    let ServiceInstance { service, id, status, .. } = instance;
    let note =
        Some(note(instance)).filter(|note| !note.is_empty()).map(|note| format!(" ({note})")).unwrap_or_default();
    format!("{}\n", escaped(format!("{service} {id} {status} {}{note}", address(instance)).trim_end()))
}

fn details(instance: &ServiceInstance) -> String {
    let mut lines =
        vec![("Service", instance.service.clone()), ("ID", instance.id.clone()), ("Address", address(instance))];
    lines.extend([("Status", instance.status.clone()), ("Reason", instance.maintenance_reason.clone())]);
    lines.extend([("Tags", instance.tags.join(", ")), ("Weight", instance.weight.to_string())]);
    lines.extend(instance.meta.iter().map(|pair| ("Metadata", pair.clone())));
    lines.extend((instance.lease != 0).then(|| ("Lease", lease_text(instance.lease))));
    if let Value::Object(mut check) = to_json(instance)["check"].take() {
        let target = check.remove("target").into_iter().map(|target| target.as_str().unwrap_or_default().to_owned());
        let options = check.iter().map(|(name, value)| format!("{name}={}", value.to_string().trim_matches('"')));
        lines.push(("Check", target.chain(options).collect::<Vec<_>>().join(" ")));
    }
    let last = instance.last_result.iter().map(|result| ("Result", result));
    for (name, change) in last.chain(instance.changes.iter().map(|change| ("Change", change))) {
        let time = gotext::format_unix_seconds(change.time_ms / 1000);
        lines.push((name, format!("{time} {}: {}", change.status, change.output)));
    }
    let line = |(name, value): &(&str, String)| format!("{:<10}{}\n", format!("{name}:"), escaped(value));
    lines.iter().filter(|(_, value)| !value.is_empty()).map(line).collect()
}

/// The fields of a file for `service register` have the same form here.
fn to_json(instance: &ServiceInstance) -> Value {
    let meta = instance.meta.iter().filter_map(|pair| pair.split_once('='));
    let check = instance.check.clone().map(registry::CheckSpec::from);
    let change =
        |change: &ServiceChange| json!({"status": change.status, "time_ms": change.time_ms, "output": change.output});
    json!({
        "service": instance.service,
        "id": instance.id,
        "address": instance.address,
        "port": instance.port,
        "tags": instance.tags,
        "meta": meta.map(|(name, value)| (name.to_owned(), value.into())).collect::<Map<_, _>>(),
        "weight": instance.weight,
        "check": check,
        "lease": (instance.lease != 0).then(|| lease_text(instance.lease)),
        "status": instance.status,
        "maintenance_reason": instance.maintenance_reason,
        "changes": instance.changes.iter().map(change).collect::<Value>(),
        "last_result": instance.last_result.as_ref().map(change),
    })
}

fn fields(instance: &ServiceInstance) -> String {
    let text = |name: &str, value: &str| format!("\"{name}\" : {}\n", gotext::quote(value));
    let number = |name: &str, value: i64| format!("\"{name}\" : {value}\n");
    let mut lines =
        vec![text("Service", &instance.service), text("ID", &instance.id), text("Address", &instance.address)];
    lines.extend([number("Port", instance.port.into()), number("Weight", instance.weight.into())]);
    lines.extend([number("Lease", instance.lease), text("Status", &instance.status), text("Note", note(instance))]);
    lines.extend(instance.tags.iter().map(|tag| text("Tag", tag)));
    lines.extend(instance.meta.iter().map(|pair| text("Meta", pair)));
    lines.extend(instance.check.iter().map(|check| text("Check", &check.target)));
    let last = instance.last_result.iter().map(|result| ("Result", result));
    for (name, change) in last.chain(instance.changes.iter().map(|change| ("Change", change))) {
        lines.push(number(&format!("{name}TimeMs"), change.time_ms));
        lines.extend([text(&format!("{name}Status"), &change.status), text(&format!("{name}Output"), &change.output)]);
    }
    lines.concat() + "\n"
}
