//! Command-line options of the form `--name value`. Some can be repeated.

use crate::BoxError;
use std::collections::BTreeMap;
use std::str::FromStr;

/// The values of each option.
#[derive(Debug)]
pub struct Arguments(BTreeMap<String, Vec<String>>);

impl Arguments {
    /// Parses the command line of this process. Returns an error if an option is not among `known`.
    pub fn parse(known: &[&str]) -> Result<Arguments, BoxError> {
        let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let mut words = std::env::args().skip(1);
        while let Some(word) = words.next() {
            let name = word.strip_prefix("--").filter(|name| known.contains(name));
            let name = name.ok_or_else(|| format!("unknown option {word}; the options are {known:?}"))?;
            let value = words.next().ok_or_else(|| format!("{word} needs a value"))?;
            values.entry(name.to_owned()).or_default().push(value);
        }
        Ok(Arguments(values))
    }

    pub fn required(&self, name: &str) -> Result<&str, BoxError> {
        self.text(name).ok_or_else(|| format!("--{name} is missing").into())
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.last().map(String::as_str)
    }

    /// The value of an option, or the default.
    pub fn or<T: FromStr<Err: std::error::Error + 'static>>(&self, name: &str, default: T) -> Result<T, BoxError> {
        self.text(name).map_or(Ok(default), |text| Ok(text.parse()?))
    }

    /// The values of an option of the form `--name KEY=VALUE` that can be repeated.
    pub fn pairs(&self, name: &str) -> Result<Vec<(&str, &str)>, BoxError> {
        let values = self.0.get(name).into_iter().flatten();
        let pair = |value: &'_ String| format!("--{name} {value}: must be NAME=VALUE").into();
        values.map(|value| value.split_once('=').ok_or_else(|| pair(value))).collect()
    }
}
