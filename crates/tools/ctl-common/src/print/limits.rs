//! The output of `limit list`.

use bytes::Bytes;
use cli::exit::Exit;
use cli::print;
use proto::quoratepb::PrefixUsage;
use serde_json::{Map, Value, json};

use super::usage::{prefix_text, quota_text, with_header};
use super::{Format, Printer, cell, table};

const HEADER: [&str; 4] = ["KIND", "NAME", "LIMIT", "USED"];

/// One key under `/quorate/limits/`.
pub struct Limit {
    pub kind: &'static str,
    pub name: Bytes,
    pub value: Bytes,
    /// For a quota.
    pub usage: Option<PrefixUsage>,
}

impl Printer {
    pub fn print_limits(&self, limits: &[Limit]) -> Result<(), Exit> {
        let rows: Vec<_> = limits.iter().map(|limit| limit.cells(self.hex)).collect();
        match self.format {
            Format::Simple => print(&with_header(&HEADER, &rows)),
            Format::Table => print(&table::draw(&HEADER, &rows)),
            Format::Json => print(&format!("{}\n", limits.iter().map(Limit::to_json).collect::<Value>())),
            Format::Fields | Format::Protobuf => {
                Err(Exit::bad_feature(format!("{} not supported as output format", self.format.name())))
            }
        }
    }
}

impl Limit {
    /// `None` if the value is no JSON object.
    fn fields(&self) -> Option<Map<String, Value>> {
        let text = usertext::decode_text(&self.value).ok()?;
        serde_json::from_str(&text).ok()
    }

    fn cells(&self, hex: bool) -> Vec<String> {
        let as_flag = |(name, value): (String, Value)| {
            let value = value.as_str().map_or_else(|| value.to_string(), |text| text.replace(' ', ""));
            prefix_text(format!("{}={value}", name.replace('_', "-")).as_bytes(), false)
        };
        let limit = match self.fields() {
            Some(fields) if fields.is_empty() => "none".to_owned(),
            Some(fields) => fields.into_iter().map(as_flag).collect::<Vec<_>>().join(" "),
            None => cell::text(&self.value),
        };
        let used = self.usage.as_ref().map(quota_text).unwrap_or_default();
        vec![self.kind.to_owned(), prefix_text(&self.name, hex), limit, used]
    }

    fn to_json(&self) -> Value {
        json!({
            "kind": self.kind,
            "name": String::from_utf8_lossy(&self.name),
            "limit": self.fields().map_or_else(|| String::from_utf8_lossy(&self.value).into(), Value::Object),
            "usage": self.usage.as_ref().map(|usage| json!({"keys": usage.keys, "bytes": usage.bytes})),
        })
    }
}
