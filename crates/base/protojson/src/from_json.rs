//! Converts JSON to an encoded Protobuf message.

use crate::integer;
use crate::table::{self, Field, FieldType, Message};
use base64::alphabet;
use base64::engine::{DecodePaddingMode, Engine, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::encode_varint;
use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

/// The maximum number of characters of an invalid value in an error text.
const QUOTED_CHARS_MAX: usize = 64;

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::RequireNone)
    .with_decode_allow_trailing_bits(true);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// The JSON text is not valid for the message. The text is for the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JsonError(String);

impl JsonError {
    /// The text ends within a value.
    pub(crate) fn unexpected_eof() -> JsonError {
        JsonError("unexpected EOF".to_owned())
    }

    /// The text does not start with an object.
    pub(crate) fn syntax(text: &[u8]) -> JsonError {
        let text = String::from_utf8_lossy(&text[..text.len().min(QUOTED_CHARS_MAX)]);
        let is_end = |at: usize, letter: char| at > 0 && (letter.is_ascii_whitespace() || "[]{}:,\"".contains(letter));
        let alone = text.starts_with(['[', ']', '}', ',', ':']);
        let token = text.char_indices().take_while(|(at, letter)| !(is_end(*at, *letter) || alone && *at > 0));
        JsonError(format!(
            "proto: syntax error (line 1:1): unexpected token {}",
            token.map(|(_, letter)| letter).collect::<String>()
        ))
    }

    fn at_offset(json: &[u8], offset: usize, reason: &str) -> JsonError {
        let before = &json[..offset.min(json.len())];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let column = before.iter().rev().take_while(|byte| **byte != b'\n').count() + 1;
        JsonError(format!("proto: (line {line}:{column}): {reason}"))
    }

    fn from_serde(error: &serde_json::Error) -> JsonError {
        if error.is_eof() {
            return JsonError::unexpected_eof();
        }
        let line = error.line();
        let column = error.column();
        let text = error.to_string();
        let text = text.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&text);
        JsonError(format!("proto: syntax error (line {line}:{column}): {text}"))
    }
}

/// Converts `json` to an encoded message. Fields can have their Protobuf or their JSON names. Unknown fields and `null`
/// are ignored, except as [`Message::refuses_unknown_fields`] says, and so is everything after the first value.
pub fn from_json(message: &'static Message, json: &[u8]) -> Result<Vec<u8>, JsonError> {
    let mut wire = Vec::new();
    let context = ErrorContext { json_address: json.as_ptr().addr(), error: Cell::new(None) };
    let mut text = serde_json::Deserializer::from_slice(json);
    match (MessageVisitor { message, wire: &mut wire, context: &context }).deserialize(&mut text) {
        Ok(()) => Ok(wire),
        Err(error) => Err(match context.error.take() {
            Some((offset, reason)) => JsonError::at_offset(json, offset, &reason),
            None => JsonError::from_serde(&error),
        }),
    }
}

/// The first error and its position. `serde_json` only reports the position where its parser stands.
struct ErrorContext {
    /// The address of the JSON text, from which offsets are computed.
    json_address: usize,
    error: Cell<Option<(usize, String)>>,
}

impl ErrorContext {
    /// Records an error at `token`, which must be a part of the JSON text.
    fn error_at<E: serde::de::Error>(&self, token: &str, reason: String) -> E {
        self.error.set(Some((token.as_ptr().addr().saturating_sub(self.json_address), reason)));
        E::custom("")
    }
}

/// Parses a JSON object into the fields of a message.
struct MessageVisitor<'a> {
    message: &'static Message,
    wire: &'a mut Vec<u8>,
    context: &'a ErrorContext,
}

impl<'de> DeserializeSeed<'de> for MessageVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, text: D) -> Result<(), D::Error> {
        text.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for MessageVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut seen_fields = 0u64;
        let mut oneofs = Vec::new();
        let mut typos = Vec::new();
        while let Some(raw) = map.next_key::<&RawValue>()? {
            let raw = raw.get();
            let name = parse_string(raw)
                .ok_or_else(|| self.context.error_at::<A::Error>(raw, format!("invalid name {raw}")))?;
            let Some(index) = self.message.field_index_by_name(&name) else {
                if self.message.refuses_unknown_fields() {
                    return Err(self.context.error_at(raw, format!("unknown field {raw}")));
                }
                if let Some(meant) = self.message.field_index_by_typo(&name)
                    && typos.iter().all(|(known, _)| *known != meant)
                {
                    typos.push((meant, raw));
                }
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            if seen_fields & (1 << index) != 0 {
                return Err(self.context.error_at(raw, format!("duplicate field {raw}")));
            }
            seen_fields |= 1 << index;
            let field = &self.message.fields[index];
            let is_set = map.next_value_seed(FieldVisitor { field, wire: self.wire, context: self.context })?;
            if let Some(oneof) = field.oneof.filter(|_| is_set) {
                if oneofs.contains(&oneof) {
                    let whose = self.message.name;
                    return Err(self
                        .context
                        .error_at(raw, format!("error parsing {raw}, oneof {whose}.{oneof} is already set")));
                }
                oneofs.push(oneof);
            }
        }
        // Some clients send a field in two spellings.
        match typos.into_iter().find(|(meant, _)| seen_fields & (1 << meant) == 0) {
            Some((meant, raw)) => {
                let meant = self.message.fields[meant].name;
                Err(self.context.error_at(raw, format!("unknown field {raw}; did you mean \"{meant}\"?")))
            }
            None => Ok(()),
        }
    }
}

/// Parses the value of a field, and returns whether it is not `null`.
struct FieldVisitor<'a> {
    field: &'static Field,
    wire: &'a mut Vec<u8>,
    context: &'a ErrorContext,
}

impl<'de> DeserializeSeed<'de> for FieldVisitor<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, text: D) -> Result<bool, D::Error> {
        text.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for FieldVisitor<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.field.repeated { "an array" } else { "a value" })
    }

    fn visit_none<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    fn visit_some<D: Deserializer<'de>>(self, text: D) -> Result<bool, D::Error> {
        match self.field.repeated {
            true => text.deserialize_seq(self),
            false => ElementVisitor { field: self.field, wire: self.wire, context: self.context }.deserialize(text),
        }?;
        Ok(true)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<bool, A::Error> {
        let FieldVisitor { field, wire, context } = self;
        while list.next_element_seed(ElementVisitor { field, wire, context })?.is_some() {}
        Ok(true)
    }
}

/// Parses a single value, or an element of a repeated field.
struct ElementVisitor<'a> {
    field: &'static Field,
    wire: &'a mut Vec<u8>,
    context: &'a ErrorContext,
}

impl<'de> DeserializeSeed<'de> for ElementVisitor<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, text: D) -> Result<bool, D::Error> {
        if let FieldType::Message(index) = self.field.kind {
            let mut inner = Vec::new();
            MessageVisitor { message: table::message(index), wire: &mut inner, context: self.context }
                .deserialize(text)?;
            put_bytes(self.wire, self.field, &inner);
            return Ok(true);
        }
        let raw = <&RawValue as serde::Deserialize>::deserialize(text)?.get();
        match parse_scalar(self.field, raw) {
            Some(Scalar::Number(0)) if self.omits_default() => {}
            Some(Scalar::Bytes(bytes)) if bytes.is_empty() && self.omits_default() => {}
            Some(Scalar::Number(number)) => put_number(self.wire, self.field, number),
            Some(Scalar::Bytes(bytes)) => put_bytes(self.wire, self.field, &bytes),
            Some(Scalar::UnknownEnumName) => {}
            None => {
                let Field { kind, camel, .. } = self.field;
                let quoted: String = raw.chars().take(QUOTED_CHARS_MAX).collect();
                return Err(self
                    .context
                    .error_at(raw, format!("invalid value for {} field {camel}: {quoted}", kind.name())));
            }
        }
        Ok(true)
    }
}

impl ElementVisitor<'_> {
    /// Whether a default value is not encoded.
    fn omits_default(&self) -> bool {
        !self.field.repeated && self.field.oneof.is_none()
    }
}

/// An encoded value other than a message.
enum Scalar<'a> {
    Number(u64),
    Bytes(Cow<'a, [u8]>),
    /// An enum value whose name is unknown, which is ignored.
    UnknownEnumName,
}

/// Returns `None` if the text is not valid for the type of the field.
fn parse_scalar<'a>(field: &Field, raw: &'a str) -> Option<Scalar<'a>> {
    match field.kind {
        FieldType::Bool => match raw {
            "true" => Some(Scalar::Number(1)),
            "false" => Some(Scalar::Number(0)),
            _ => None,
        },
        FieldType::Int64 => i64::try_from(parse_integer(raw)?).ok().map(|value| Scalar::Number(value as u64)),
        FieldType::Uint64 => u64::try_from(parse_integer(raw)?).ok().map(Scalar::Number),
        FieldType::Uint32 => u32::try_from(parse_integer(raw)?).ok().map(|value| Scalar::Number(value.into())),
        FieldType::Enum(index) if raw.starts_with('"') => {
            let number = table::enumeration(index).number(&parse_string(raw)?);
            Some(number.map_or(Scalar::UnknownEnumName, |number| Scalar::Number(i64::from(number) as u64)))
        }
        FieldType::Enum(_) => {
            let number = i32::try_from(integer::parse(raw)?).ok()?;
            Some(Scalar::Number(i64::from(number) as u64))
        }
        FieldType::Bytes => decode_base64(&parse_string(raw)?).map(|bytes| Scalar::Bytes(bytes.into())),
        FieldType::String => Some(Scalar::Bytes(match parse_string(raw)? {
            Cow::Borrowed(text) => text.as_bytes().into(),
            Cow::Owned(text) => text.into_bytes().into(),
        })),
        FieldType::Message(_) => None,
    }
}

/// Parses an integer with or without quotes.
fn parse_integer(raw: &str) -> Option<i128> {
    if raw.starts_with('"') { integer::parse(&parse_string(raw)?) } else { integer::parse(raw) }
}

/// Unescapes a JSON string that `serde_json` has validated.
fn parse_string(raw: &str) -> Option<Cow<'_, str>> {
    let inner = raw.strip_prefix('"')?.strip_suffix('"')?;
    if inner.contains('\\') { serde_json::from_str(raw).ok().map(Cow::Owned) } else { Some(inner.into()) }
}

/// Accepts both alphabets, line breaks, and a missing padding. Wrong padding is invalid.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    if text.contains(['\r', '\n']) {
        return decode_base64(&text.replace(['\r', '\n'], ""));
    }
    let unpadded = text.trim_end_matches('=');
    let padding = text.len() - unpadded.len();
    if padding > 0 && (!text.len().is_multiple_of(4) || padding > 2) {
        return None;
    }
    let engine = if text.contains(['-', '_']) { &URL_SAFE } else { &STANDARD };
    engine.decode(unpadded).ok()
}

fn put_number(wire: &mut Vec<u8>, field: &Field, number: u64) {
    encode_varint(u64::from(field.number) << 3, wire);
    encode_varint(number, wire);
}

fn put_bytes(wire: &mut Vec<u8>, field: &Field, bytes: &[u8]) {
    encode_varint(u64::from(field.number) << 3 | 2, wire);
    encode_varint(bytes.len() as u64, wire);
    wire.extend_from_slice(bytes);
}
