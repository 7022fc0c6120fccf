//! `/api/check-yaml` and `/api/indent-yaml`, for a text that is being edited. Browsers have no parser of YAML.
//!
//! The check follows the parser's events and builds no tree, so aliases are not expanded.

use super::{Caller, Console};
use granit_parser::{Event, Parser, ScalarStyle, ScanError};
use member::failure::status;
use member::handle::on_reader_thread;
use proto::calls::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashSet;
use tokio::sync::Semaphore;
use tonic::Status;

const TEXT_KIB_MAX: usize = 128;
/// The parser may hold a token for each byte. One text at a time bounds that memory.
static TURN: Semaphore = Semaphore::const_new(1);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TextRequest {
    text: String,
}

/// Runs a parser on a user's text, outside the client threads.
pub async fn parse_in_turn<T: Send + 'static>(
    console: &Console,
    caller: &Caller,
    parse: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    caller.credentials().require(&console.handle, Method::Status.privilege()).await.map_err(status)?;
    let turn = TURN.acquire().await;
    let parsed = on_reader_thread(move || {
        let _turn = turn;
        parse()
    });
    Ok(parsed.await?)
}

impl TextRequest {
    fn bounded(self) -> Result<String, Status> {
        if self.text.len() > TEXT_KIB_MAX << 10 {
            return Err(Status::invalid_argument(format!("YAML is checked up to {TEXT_KIB_MAX} KiB")));
        }
        Ok(self.text)
    }
}

/// The text is `null` if it can't be indented without changing a value.
pub async fn indent(console: &Console, caller: &Caller, request: TextRequest) -> Result<Value, Status> {
    let text = request.bounded()?;
    Ok(json!({ "text": parse_in_turn(console, caller, move || super::indent::indent(&text)).await? }))
}

pub async fn check(console: &Console, caller: &Caller, request: TextRequest) -> Result<Value, Status> {
    let text = request.bounded()?;
    let fault = parse_in_turn(console, caller, move || read(&text).err());
    let problem = fault.await?.map(|fault| {
        let (place, message) = (fault.marker(), fault.info());
        json!({ "line": place.line(), "column": place.col() + 1, "message": message })
    });
    Ok(json!({ "problem": problem }))
}

/// A mapping that has begun. Its nodes are keys and values in turn.
#[derive(Default)]
struct Mapping {
    /// With whether each has quotes, since `1` and `"1"` are different keys.
    keys: HashSet<(String, bool)>,
    is_in_pair: bool,
}

fn read(text: &str) -> Result<(), ScanError> {
    // `None` stands for a sequence.
    let mut open: Vec<Option<Mapping>> = Vec::new();
    for event in Parser::new_from_str(usertext::strip_byte_order_mark(text)) {
        let (event, span) = event?;
        let is_node = matches!(
            event,
            Event::Scalar { .. } | Event::Alias { .. } | Event::MappingStart { .. } | Event::SequenceStart { .. }
        );
        if is_node && let Some(Some(mapping)) = open.last_mut() {
            mapping.is_in_pair = !mapping.is_in_pair;
            if mapping.is_in_pair
                && let Event::Scalar { value: key, style, .. } = &event
                && key != "<<"
                && !mapping.keys.insert((
                    key.to_string(),
                    !matches!(style, ScalarStyle::Plain { .. }) && may_parse_as_non_string(key),
                ))
            {
                return Err(ScanError::new(span.start, format!("the key “{key}” appears twice")));
            }
        }
        match event {
            Event::MappingStart { .. } => open.push(Some(Mapping::default())),
            Event::SequenceStart { .. } => open.push(None),
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => drop(open.pop()),
            _ => {}
        }
    }
    Ok(())
}

fn may_parse_as_non_string(key: &str) -> bool {
    key.parse::<f64>().is_ok() || ["", "~", "null", "true", "false"].contains(&key)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_fault_is_found_with_its_line() {
        let laughs: String = (1..60).map(|n| format!("a{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
        for (text, line) in [
            ("", None),
            ("\u{feff}a: a\r\nb: [a, a]\r\nc: {a: 1}\r\n---\r\na: !Ref x\r\n", None),
            ("1: x\n'1': y\nbig: 123456789012345678901234567890123456789012345\n", None),
            (&format!("a0: &a0 x\n{laughs}"), None),
            (&"- ".repeat(200), None),
            (&"- ".repeat(10_000), Some(1)),
            ("a: 1\nb:\n  a: [2]\n\"a\": 3\n", Some(4)),
            ("a: 1\n  b: 2\n", Some(2)),
            ("a: 1\nb: *none\n", Some(2)),
            (&"[".repeat(10_000), Some(1)),
        ] {
            assert_eq!(super::read(text).err().map(|fault| fault.marker().line()), line, "{text:.80}");
        }
    }
}
