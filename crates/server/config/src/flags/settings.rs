//! Typed values of flags, parsed from the command line, variables or a file.

use gotext::Url;

use super::table::{self, FLAGS, Flag, SettingType};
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

    /// Parses the value of a flag. Errs with the text that follows the flag's name.
    pub fn set(&mut self, index: usize, word: &str) -> Result<(), String> {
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
        self.given[index] = Some(String::new());
        self.values[index] = value;
    }

    pub fn is_given(&self, name: &str) -> bool {
        self.given[index_of(name)].is_some()
    }

    /// The last string that the flag was set to.
    pub fn given_at(&self, index: usize) -> Option<&str> {
        self.given[index].as_deref()
    }

    /// Reports whether this string would give the flag its current value. An invalid one would not.
    pub fn agrees(&self, index: usize, word: &str) -> bool {
        let mut other = Settings::defaults();
        other.set(index, word).is_ok() && other.values[index] == self.values[index]
    }

    pub fn value(&self, name: &str) -> &Value {
        &self.values[index_of(name)]
    }

    pub fn bool(&self, name: &str) -> bool {
        matches!(self.value(name), Value::Bool(true))
    }

    pub fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Uint(n) => *n,
            _ => mismatch(name),
        }
    }

    pub fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(n) => *n,
            _ => mismatch(name),
        }
    }

    /// In nanoseconds.
    pub fn duration(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Duration(n) => *n,
            _ => mismatch(name),
        }
    }

    pub fn text(&self, name: &str) -> &str {
        match self.value(name) {
            Value::Text(text) => text,
            _ => mismatch(name),
        }
    }

    pub fn urls(&self, name: &str) -> &[Url] {
        match self.value(name) {
            Value::Urls(urls) => urls,
            _ => mismatch(name),
        }
    }

    pub fn words(&self, name: &str) -> &[String] {
        match self.value(name) {
            Value::Words(words) => words,
            _ => mismatch(name),
        }
    }

    pub fn gates(&self) -> &Gates {
        match self.value("feature-gates") {
            Value::Gates(gates) => gates,
            _ => mismatch("feature-gates"),
        }
    }
}

/// Panics for names that are not in the table, which is a bug. A test looks up every name.
fn index_of(name: &str) -> usize {
    table::find(name).map_or_else(|| panic!("no flag {name} in the table"), |(index, _)| index)
}

fn mismatch(name: &str) -> ! {
    panic!("flag {name} is of another kind in the table")
}

/// Parses a string as this type.
pub fn read(kind: SettingType, word: &str) -> Result<Value, String> {
    let flag_text = |e: NumberError| e.flag_text().to_owned();
    Ok(match kind {
        SettingType::Bool => Value::Bool(number::parse_bool(word).ok_or("parse error")?),
        SettingType::Uint | SettingType::Uint64 => Value::Uint(number::parse_uint(word, u64::MAX).map_err(flag_text)?),
        SettingType::Uint32 => Value::Uint(
            number::parse_uint(word, u32::MAX.into())
                .map_err(|e| format!("strconv.ParseUint: parsing {}: {}", number::quote(word), e.text()))?,
        ),
        SettingType::Int | SettingType::Int64 => Value::Int(number::parse_int(word).map_err(flag_text)?),
        SettingType::Duration => Value::Duration(crate::parse_duration(word).map_err(|_| "parse error".to_owned())?),
        SettingType::Text => Value::Text(word.into()),
        SettingType::Urls if word.is_empty() => Value::Urls(Vec::new()),
        SettingType::Urls => Value::Urls(Url::parse_list(word)?),
        SettingType::Origins => Value::Words(origins(word)?),
        SettingType::UniqueWords => Value::Words(unique(word)),
        SettingType::Words if word.is_empty() => Value::Words(Vec::new()),
        SettingType::Words => Value::Words(word.split(',').map(str::to_owned).collect()),
        SettingType::Choice(words) if words.contains(&word) => Value::Text(word.into()),
        SettingType::Choice(_) => return Err("invalid value".into()),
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

/// Parses `*` or a list of URLs. An empty string means `*`.
fn origins(word: &str) -> Result<Vec<String>, String> {
    if word.is_empty() || word == "*" {
        return Ok(vec!["*".into()]);
    }
    Ok(Url::parse_list(word)?.iter().map(ToString::to_string).collect())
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
pub fn go_type(flag: &Flag) -> &'static str {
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
