//! Profiles, independent of their output format.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use crate::{pprof, symbols};

/// Name and unit of a value, for example `("cpu", "nanoseconds")`.
pub type ValueType = (&'static str, &'static str);

/// A list of stacks with values.
#[derive(Debug, Default)]
pub struct Profile {
    /// The types of the values of each stack.
    pub value_types: Vec<ValueType>,
    /// The index of the value type that is shown by default.
    pub default_type: usize,
    /// The average distance between two samples.
    pub period: Option<(ValueType, i64)>,
    pub duration: Duration,
    /// A regular expression for functions that pprof hides, together with the functions they call. It must match the
    /// whole name.
    pub drop_frames: &'static str,
    /// Remarks for readers of the profile.
    pub comments: Vec<String>,
    pub stacks: Vec<Stack>,
}

/// Return addresses, innermost first, and the values in the order of [`Profile::value_types`].
#[derive(Clone, Debug, Default)]
pub struct Stack {
    pub addresses: Vec<usize>,
    pub values: Vec<i64>,
    /// The name of the thread, if known.
    pub thread: Option<String>,
}

impl Profile {
    /// Writes the profile in pprof's format, compressed by gzip. Resolving the symbols can take seconds.
    pub fn to_pprof(&self) -> io::Result<Vec<u8>> {
        let encoded = pprof::encode(self);
        symbols::clear_cache();
        encoded
    }

    /// Writes folded stacks for flame graphs, one `outer;inner 12` per line, with the values of the default type.
    pub fn to_folded(&self) -> String {
        let mut resolved = HashMap::new();
        let mut lines = BTreeMap::<String, i64>::new();
        for stack in &self.stacks {
            let mut line = stack.thread.clone().unwrap_or_default();
            for address in stack.addresses.iter().rev() {
                let functions = resolved.entry(*address).or_insert_with(|| symbols::resolve(*address));
                for function in functions.iter().rev() {
                    let separator = if line.is_empty() { "" } else { ";" };
                    // Writing to a `String` cannot fail.
                    write!(line, "{separator}{}", function.name).unwrap_or_default();
                }
            }
            *lines.entry(line).or_default() += stack.values.get(self.default_type).copied().unwrap_or_default();
        }
        symbols::clear_cache();
        lines.iter().map(|(line, value)| format!("{line} {value}\n")).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn example() -> Profile {
        let addresses = vec![example as *const () as usize + 1, 1];
        let stack = |values| Stack { addresses: addresses.clone(), values, thread: Some("t".into()) };
        Profile {
            value_types: vec![("samples", "count"), ("cpu", "nanoseconds")],
            default_type: 1,
            period: Some((("cpu", "nanoseconds"), 10)),
            duration: Duration::from_secs(1),
            comments: vec!["a comment".into()],
            stacks: vec![stack(vec![1, 10]), stack(vec![2, 20])],
            ..Profile::default()
        }
    }

    #[test]
    fn folds_equal_stacks_into_one_line() {
        let folded = example().to_folded();
        assert!(folded.starts_with("t;") && folded.ends_with("example 30\n"), "{folded}");
        assert_eq!(folded.lines().count(), 1);
    }
}
