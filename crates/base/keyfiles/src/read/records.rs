//! The formats that have a JSON object for each key: JSON Lines, `etcdctl get -w json` and `consul kv export`.

use gotext::quote_bytes;

use super::tree::{Token, Tokens};
use super::{Gaps, from_base64};
use crate::marks::{FIRST_FIELD, LAST_FIELD, Marks};
use crate::{Entry, Error, Result, Sink};

/// What a field of an object means.
enum Field {
    Key,
    Value,
    EncodedKey,
    EncodedValue,
    First,
    Last,
    Flags,
    Lease,
    Ignored,
}

/// One object.
struct Record {
    key: Vec<u8>,
    /// Not decoded yet if `is_value_encoded`.
    value: Option<Vec<u8>>,
    is_value_encoded: bool,
    line: u64,
    has_flags: bool,
    has_lease: bool,
}

impl Record {
    /// Both tools leave out an empty value, or write `null`.
    fn into_entry(self) -> Result<Entry> {
        let value = self.value.unwrap_or_default();
        let value = if self.is_value_encoded { from_base64(&value, self.line)? } else { value };
        Ok(Entry { key: self.key, line: self.line, value })
    }
}

/// The meaning of each name; `None` for an unknown one.
type Fields = fn(&[u8]) -> Option<Field>;

pub fn read_lines(tokens: &mut dyn Tokens, sink: Sink<'_>) -> Result<()> {
    let fields: Fields = |name| match name {
        b"key" => Some(Field::Key),
        b"value" => Some(Field::Value),
        b"key_base64" => Some(Field::EncodedKey),
        b"value_base64" => Some(Field::EncodedValue),
        _ if name == FIRST_FIELD.as_bytes() => Some(Field::First),
        _ if name == LAST_FIELD.as_bytes() => Some(Field::Last),
        _ => None,
    };
    let (mut marks, mut line) = (Marks::default(), 1);
    while let Some(first) = tokens.next()? {
        line = first.0;
        let record = record(tokens, first, fields, &mut marks)?;
        if record.value.is_none() {
            return Err(Error::at(line, "\"value\" is missing"));
        }
        sink(record.into_entry()?)?;
    }
    marks.check_fields(line)
}

/// Many programs write lists of keys and plain values. If the format `is_guessed`, only the flags show that it is Consul's.
pub fn read_consul(tokens: &mut dyn Tokens, is_guessed: bool, sink: Sink<'_>) -> Result<()> {
    let fields: Fields = |name| match name {
        b"key" => Some(Field::Key),
        b"value" => Some(Field::EncodedValue),
        b"flags" => Some(Field::Flags),
        b"namespace" | b"partition" => Some(Field::Ignored),
        _ => None,
    };
    let mut take = |record: Record| {
        if is_guessed && !record.has_flags {
            let advice =
                "for values in base64, set --format consul; for plain ones, convert the file with `jq from_entries`";
            return Err(Error::Whole(format!("it is unclear whether this list has plain values; {advice}")));
        }
        sink(record.into_entry()?)
    };
    while let Some(first) = tokens.next()? {
        list(tokens, first, fields, &mut take).map_err(|error| match error {
            Error::Line { line, reason } => {
                Error::at(line, format!("{reason} (read as the output of consul kv export)"))
            }
            other => other,
        })?;
    }
    Ok(())
}

pub fn read_etcd(tokens: &mut dyn Tokens, sink: Sink<'_>) -> Result<Gaps> {
    let fields: Fields = |name| match name {
        b"key" => Some(Field::EncodedKey),
        b"value" => Some(Field::EncodedValue),
        b"create_revision" | b"mod_revision" | b"version" => Some(Field::Ignored),
        b"lease" => Some(Field::Lease),
        _ => None,
    };
    let (mut counted, mut listed, mut has_value) = (0u64, 0, false);
    let mut leased_keys = 0;
    let mut take = |record: Record| {
        leased_keys += u64::from(record.has_lease);
        let entry = record.into_entry()?;
        listed += 1;
        has_value |= !entry.value.is_empty();
        sink(entry)
    };
    while let Some((line, first)) = tokens.next()? {
        if first != Token::Map {
            return Err(Error::at(line, "expected the output of etcdctl get -w json"));
        }
        while let (line, Token::Text(name)) = tokens.inner()? {
            match &name[..] {
                b"kvs" => tokens.inner().and_then(|first| list(tokens, first, fields, &mut take))?,
                b"more" if tokens.inner()?.1 == Token::Text(b"true".to_vec()) => {
                    return Err(Error::at(line, "keys are missing, because get had a --limit"));
                }
                b"more" => {}
                b"count" => counted = counted.saturating_add(count(tokens)?),
                b"header" => tokens.take_value(&mut drop)?,
                _ => return Err(unknown(&name, line)),
            }
        }
    }
    Ok(Gaps { lacks_keys: counted > listed, lacks_values: listed > 0 && !has_value, leased_keys, ..Gaps::default() })
}

fn count(tokens: &mut dyn Tokens) -> Result<u64> {
    let (line, token) = tokens.inner()?;
    let text = if let Token::Text(text) = token { text } else { Vec::new() };
    String::from_utf8_lossy(&text).parse().map_err(|_| Error::at(line, "\"count\" must be a number"))
}

fn list(
    tokens: &mut dyn Tokens,
    (line, first): (u64, Token),
    fields: Fields,
    take: &mut dyn FnMut(Record) -> Result<()>,
) -> Result<()> {
    if first != Token::List {
        return Err(Error::at(line, "expected a list"));
    }
    loop {
        let (line, first) = tokens.inner()?;
        if first == Token::End {
            return Ok(());
        }
        take(record(tokens, (line, first), fields, &mut Marks::default())?)?;
    }
}

fn record(tokens: &mut dyn Tokens, (line, first): (u64, Token), fields: Fields, marks: &mut Marks) -> Result<Record> {
    if first != Token::Map {
        return Err(Error::at(line, "expected an object with \"key\" and \"value\""));
    }
    let mut key = None;
    let mut record =
        Record { key: Vec::new(), value: None, is_value_encoded: false, line, has_flags: false, has_lease: false };
    while let (line, Token::Text(name)) = tokens.inner()? {
        let field = fields(&name).ok_or_else(|| unknown(&name, line))?;
        marks.first += u64::from(matches!(field, Field::First));
        marks.last += u64::from(matches!(field, Field::Last));
        record.has_flags |= matches!(field, Field::Flags);
        let is_encoded = matches!(field, Field::EncodedKey);
        let slot = match field {
            Field::Key | Field::EncodedKey => &mut key,
            Field::Value | Field::EncodedValue => &mut record.value,
            Field::First | Field::Last | Field::Flags | Field::Lease | Field::Ignored => {
                let is_lease = |token: &Token| matches!((&field, token), (Field::Lease, Token::Text(id)) if id != b"0");
                tokens.take_value(&mut |(_, token)| record.has_lease |= is_lease(&token))?;
                continue;
            }
        };
        let bytes = match tokens.inner()?.1 {
            Token::Text(text) if is_encoded => from_base64(&text, line)?,
            Token::Text(text) => text,
            Token::Null => continue,
            _ => return Err(Error::at(line, format!("{} must be a string", quote_bytes(&name)))),
        };
        if slot.replace(bytes).is_some() {
            return Err(Error::at(line, format!("{} is given twice", quote_bytes(&name))));
        }
        record.is_value_encoded |= matches!(field, Field::EncodedValue);
    }
    Ok(Record { key: key.ok_or_else(|| Error::at(line, "\"key\" is missing"))?, ..record })
}

fn unknown(name: &[u8], line: u64) -> Error {
    Error::at(line, format!("unknown field {}", quote_bytes(name)))
}
