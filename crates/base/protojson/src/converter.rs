//! Converts a message to JSON while it arrives in pieces, so that neither form is ever in memory as a whole.

use crate::table::{self, Field, FieldType, Message};
use crate::to_json::{DEPTH_MAX, Escape, WireError, is_zero, parse_fields, read_varint, write_element};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// A longer field of bytes, or a longer message, is converted before it is complete.
const WHOLE_BYTES_MAX: usize = 8 << 10;

/// Gives the text of [`crate::to_json`] for a message whose fields are in the order of their numbers, as the server
/// encodes them.
pub struct Converter {
    escape: Escape,
    /// The messages that have begun, the outermost first.
    open: Vec<Open>,
    /// How much is missing of a long field of bytes.
    bytes_left: usize,
    /// The bytes that were converted.
    position: usize,
    /// The bytes that have arrived and are not converted yet.
    rest: Vec<u8>,
}

struct Open {
    message: &'static Message,
    /// The position after the end of the message.
    end: usize,
    last_field: Option<&'static Field>,
}

impl Converter {
    /// Begins a message of `len` bytes.
    pub fn new(message: &'static Message, len: usize, escape: Escape, json: &mut Vec<u8>) -> Converter {
        json.push(b'{');
        let open = vec![Open { message, end: len, last_field: None }];
        Converter { escape, open, bytes_left: 0, position: 0, rest: Vec::new() }
    }

    /// The bytes that have not arrived yet.
    pub fn missing(&self) -> usize {
        self.open.first().map_or(0, |open| open.end - self.position - self.rest.len())
    }

    /// Takes at most [`Converter::missing`] bytes, and appends the text that they complete.
    pub fn feed(&mut self, wire: &[u8], json: &mut Vec<u8>) -> Result<(), WireError> {
        assert!(wire.len() <= self.missing(), "{} bytes follow the message", wire.len() - self.missing());
        let mut arrived = std::mem::take(&mut self.rest);
        arrived.extend_from_slice(wire);
        let mut rest = &arrived[..];
        while let Some(used) = self.step(rest, json)? {
            self.position += used;
            rest = &rest[used..];
        }
        self.rest = rest.to_vec();
        match self.open.last() {
            Some(open) if self.missing() == 0 => Err(WireError(open.message.name)),
            _ => Ok(()),
        }
    }

    /// Returns the number of bytes used; `None` if more are needed.
    fn step(&mut self, wire: &[u8], json: &mut Vec<u8>) -> Result<Option<usize>, WireError> {
        if self.bytes_left > 0 {
            return Ok(self.continue_bytes(wire, json));
        }
        let depth = self.open.len();
        let Some(open) = self.open.last_mut() else { return Ok(None) };
        if open.end == self.position {
            open.end_list(json);
            json.push(b'}');
            self.open.pop();
            return Ok(Some(0));
        }
        let Some((number, head_len, len)) = field_head(wire) else { return Ok(None) };
        let invalid = WireError(open.message.name);
        let end = head_len.checked_add(len).filter(|end| *end <= open.end - self.position).ok_or(invalid.clone())?;
        let field = open.message.field_index_by_number(number).map(|index| &open.message.fields[index]);
        match field.filter(|_| len > WHOLE_BYTES_MAX).map(|field| (field, field.kind)) {
            Some((field, FieldType::Bytes)) => {
                open.begin_value(field, json);
                json.push(b'"');
                self.bytes_left = len;
            }
            Some((field, FieldType::Message(index))) if depth <= DEPTH_MAX => {
                open.begin_value(field, json);
                json.push(b'{');
                self.open.push(Open { message: table::message(index), end: self.position + end, last_field: None });
            }
            _ => {
                let Some(whole) = wire.get(..end) else { return Ok(None) };
                for (index, value) in parse_fields(open.message, whole).ok_or(invalid)? {
                    let field = &open.message.fields[index];
                    if field.repeated || field.oneof.is_some() || !is_zero(field, value) {
                        open.begin_value(field, json);
                        write_element(field, value, self.escape, json, depth - 1)?;
                    }
                }
                return Ok(Some(end));
            }
        }
        Ok(Some(head_len))
    }

    fn continue_bytes(&mut self, wire: &[u8], json: &mut Vec<u8>) -> Option<usize> {
        // Base64 pads a group of fewer than three bytes, so only the last one may be short.
        let used = if wire.len() >= self.bytes_left { self.bytes_left } else { wire.len() / 3 * 3 };
        json.extend_from_slice(STANDARD.encode(&wire[..used]).as_bytes());
        self.bytes_left -= used;
        if self.bytes_left == 0 {
            json.push(b'"');
        }
        (used > 0).then_some(used)
    }
}

impl Open {
    /// Writes what precedes a value of this field.
    fn begin_value(&mut self, field: &'static Field, json: &mut Vec<u8>) {
        if self.last_field.is_some_and(|last| last.number == field.number && field.repeated) {
            return json.push(b',');
        }
        self.end_list(json);
        let comma = if self.last_field.replace(field).is_some() { "," } else { "" };
        for text in [comma, "\"", field.name, if field.repeated { "\":[" } else { "\":" }] {
            json.extend_from_slice(text.as_bytes());
        }
    }

    fn end_list(&self, json: &mut Vec<u8>) {
        if self.last_field.is_some_and(|last| last.repeated) {
            json.push(b']');
        }
    }
}

/// The number of the first field, the length of its tag and varint, and the length of the bytes that follow those.
fn field_head(wire: &[u8]) -> Option<(u64, usize, usize)> {
    let mut rest = wire;
    let tag = read_varint(&mut rest)?;
    let len = match tag & 7 {
        1 => 8,
        2 => usize::try_from(read_varint(&mut rest)?).ok()?,
        5 => 4,
        _ => read_varint(&mut rest).map(|_| 0)?,
    };
    Some((tag >> 3, wire.len() - rest.len(), len))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Method;
    use crate::{from_json, to_json};

    fn convert(message: &'static Message, wire: &[u8], size: usize) -> Result<(Vec<u8>, usize), WireError> {
        let (mut json, mut held_max) = (Vec::new(), 0);
        let mut converter = Converter::new(message, wire.len(), Escape::Html, &mut json);
        for piece in wire.chunks(size) {
            converter.feed(piece, &mut json)?;
            held_max = held_max.max(converter.rest.len());
        }
        Ok((json, held_max))
    }

    #[test]
    fn pieces_of_any_size_give_the_text_of_the_whole() {
        let kv = |len: usize| {
            format!(r#"{{"key":"YQ==","version":"3","value":"{}","lease":"7"}}"#, STANDARD.encode(vec![250; len]))
        };
        let kvs = [0, 1, 20_000, 20_001, 20_002, 8000, 5].map(kv).join(",");
        let range = format!(r#"{{"response_range":{{"header":{{}},"kvs":[{kvs}],"more":true,"count":"9"}}}}"#);
        let delete = format!(r#"{{"response_delete_range":{{"deleted":"2","prev_kvs":[{kvs}]}}}}"#);
        let nested = format!(r#"{{"response_txn":{{"responses":[{range},{{"response_put":{{}}}},{delete}]}}}}"#);
        let txn = format!(r#"{{"header":{{"revision":"5"}},"succeeded":true,"responses":[{nested},{{}},{range}]}}"#);
        let event = format!(r#"{{"type":"DELETE","kv":{},"prev_kv":{}}}"#, kv(0), kv(30_000));
        let watch = format!(r#"{{"watch_id":"1","cancel_reason":"<a>","events":[{event},{event}]}}"#);
        for (path, text) in [("/v3/kv/txn", txn), ("/v3/watch", watch)] {
            let message = Method::by_path(path).unwrap().response();
            let (wire, mut whole) = (from_json(message, text.as_bytes()).unwrap(), Vec::new());
            to_json(message, &wire, Escape::Html, &mut whole).unwrap();
            for size in [1, 2, 7, 4096, wire.len()] {
                let (json, held_max) = convert(message, &wire, size).unwrap();
                assert!(json == whole && held_max < WHOLE_BYTES_MAX + 10, "{path} in pieces of {size}");
            }
            assert!(convert(message, &wire[..wire.len() - 1], 1000).is_err());
        }
    }
}
