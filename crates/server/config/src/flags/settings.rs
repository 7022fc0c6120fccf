//! Typed values of flags, parsed from the command line, variables or a file.

use std::mem::discriminant;
use std::time::Duration;

use gotext::Url;

use super::table::{FLAGS, Row, SettingType};
use super::typed::{Flag, FlagValue};
use crate::ValueError;
use crate::gates::Gates;
use crate::number::{self, NumberError};

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Bool(bool),
    Uint(u64),
    Int(i64),
    /// In nanoseconds.
    Duration(i64),
    Text(String),
    Urls(Vec<Url>),
    Words(Vec<String>),
    Gates(Gates),
    Ignored,
}

/// The values of all flags, and which ones were set.
#[derive(Clone, Debug)]
pub struct Settings {
    values: Vec<Value>,
    /// The string that a flag was set to; empty if the value came from a file.
    given: Vec<Option<String>>,
}

impl Settings {
    /// The defaults of the table.
    pub fn defaults() -> Settings {
        let values = FLAGS.iter().map(|flag| read(flag.kind, flag.default).unwrap_or(empty(flag.kind))).collect();
        Settings { values, given: vec![None; FLAGS.len()] }
    }

    /// Parses the value of a flag.
    pub fn set(&mut self, index: usize, word: &str) -> Result<(), ValueError> {
        let flag = &FLAGS[index];
        self.given[index] = Some(word.to_owned());
        if word.is_empty() && flag.kind == SettingType::Urls {
            return Ok(());
        }
        self.values[index] = read(flag.kind, word)?;
        Ok(())
    }

    /// Sets a value that was decoded from a file.
    pub fn put(&mut self, index: usize, value: Value) {
        debug_assert_eq!(discriminant(&value), discriminant(&self.values[index]), "{}", FLAGS[index].name);
        self.given[index] = Some(String::new());
        self.values[index] = value;
    }

    pub fn is_given<T>(&self, flag: Flag<T>) -> bool {
        self.given[flag.index].is_some()
    }

    /// The last string that the flag was set to.
    pub fn given_at(&self, index: usize) -> Option<&str> {
        self.given[index].as_deref()
    }

    /// The value of a flag that was set, wherever it came from, as a command line would have it.
    pub fn text_at(&self, index: usize) -> Option<String> {
        self.given_at(index)?;
        Some(match &self.values[index] {
            Value::Bool(value) => value.to_string(),
            Value::Uint(value) => value.to_string(),
            Value::Int(value) => value.to_string(),
            Value::Duration(nanos) => crate::format_duration((*nanos).into()),
            Value::Text(text) => text.clone(),
            Value::Urls(urls) => urls.iter().map(Url::to_string).collect::<Vec<_>>().join(","),
            Value::Words(words) => words.join(","),
            Value::Gates(gates) => gates.to_string(),
            Value::Ignored => return None,
        })
    }

    /// Reports whether this string would give the flag its current value. An invalid one would not.
    pub fn agrees(&self, index: usize, word: &str) -> bool {
        let mut other = Settings::defaults();
        other.set(index, word).is_ok() && other.values[index] == self.values[index]
    }

    /// The value of a flag. A negative duration is read as zero.
    pub fn get<T: FlagValue>(&self, flag: Flag<T>) -> T::Read<'_> {
        T::read(&self.values[flag.index]).expect(OF_ITS_TYPE)
    }

    /// A duration in nanoseconds, with its sign.
    pub fn signed_nanos(&self, flag: Flag<Duration>) -> i64 {
        let Value::Duration(nanos) = self.values[flag.index] else { unreachable!("{OF_ITS_TYPE}") };
        nanos
    }

    /// Gives a flag the value of another one.
    pub fn copy(&mut self, from: usize, to: usize) {
        self.put(to, self.values[from].clone());
    }
}

const OF_ITS_TYPE: &str = "invariant: a value has the type of its row";

/// Parses a string as this type.
pub fn read(kind: SettingType, word: &str) -> Result<Value, ValueError> {
    let unreadable = ValueError::Number(NumberError::Syntax);
    Ok(match kind {
        SettingType::Bool => Value::Bool(number::parse_bool(word).ok_or(unreadable)?),
        SettingType::Uint | SettingType::Uint64 => {
            Value::Uint(number::parse_uint(word, u64::MAX).map_err(ValueError::Number)?)
        }
        SettingType::Uint32 => Value::Uint(
            number::parse_uint(word, u32::MAX.into())
                .map_err(|error| ValueError::Uint32 { text: word.to_owned(), error })?,
        ),
        SettingType::Int | SettingType::Int64 => Value::Int(number::parse_int(word).map_err(ValueError::Number)?),
        SettingType::Duration => Value::Duration(crate::parse_duration(word).map_err(|_| unreadable)?),
        SettingType::Text => Value::Text(word.into()),
        SettingType::Urls if word.is_empty() => Value::Urls(Vec::new()),
        SettingType::Urls => Value::Urls(usertext::parse_url_list(word).map_err(ValueError::Url)?),
        SettingType::Origins => Value::Words(origins(word)?),
        SettingType::UniqueWords => Value::Words(unique(word)),
        SettingType::Words if word.is_empty() => Value::Words(Vec::new()),
        SettingType::Words => Value::Words(word.split(',').map(str::to_owned).collect()),
        SettingType::Choice(words) if words.contains(&word) => Value::Text(word.into()),
        SettingType::Choice(_) => return Err(ValueError::UnknownChoice),
        SettingType::Gates => Value::Gates(Gates::parse(word)?),
        SettingType::Ignored => Value::Ignored,
    })
}

fn empty(kind: SettingType) -> Value {
    match kind {
        SettingType::Bool => Value::Bool(false),
        SettingType::Uint | SettingType::Uint64 | SettingType::Uint32 => Value::Uint(0),
        SettingType::Int | SettingType::Int64 => Value::Int(0),
        SettingType::Duration => Value::Duration(0),
        SettingType::Text | SettingType::Choice(_) => Value::Text(String::new()),
        SettingType::Urls => Value::Urls(Vec::new()),
        SettingType::Origins | SettingType::UniqueWords | SettingType::Words => Value::Words(Vec::new()),
        SettingType::Gates => Value::Gates(Gates::default()),
        SettingType::Ignored => Value::Ignored,
    }
}

/// Parses `*` or a list of URLs.
fn origins(word: &str) -> Result<Vec<String>, ValueError> {
    if word.is_empty() || word == "*" {
        return Ok(unique(word));
    }
    Ok(usertext::parse_url_list(word).map_err(ValueError::Url)?.iter().map(ToString::to_string).collect())
}

fn unique(word: &str) -> Vec<String> {
    if word.is_empty() {
        return Vec::new();
    }
    let mut words: Vec<_> = word.split(',').map(str::to_owned).collect();
    words.sort();
    words.dedup();
    words
}

/// The Go type that etcd's decoder names in its errors.
pub fn go_type(flag: &Row) -> &'static str {
    match flag.kind {
        SettingType::Bool => "bool",
        SettingType::Uint => "uint",
        SettingType::Uint64 => "uint64",
        SettingType::Uint32 => "uint32",
        SettingType::Int => "int",
        SettingType::Int64 => "int64",
        SettingType::Duration => "time.Duration",
        SettingType::Words => "[]string",
        _ => "string",
    }
}
