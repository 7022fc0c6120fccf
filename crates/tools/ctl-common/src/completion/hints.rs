//! The possible values of flags and arguments, which the tables of commands do not contain.

use cli::Command;

use super::SHELLS;

/// The possible values of the word at the cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// One of these values, each with a description.
    OneOf(Vec<(String, String)>),
    File,
    Directory,
    /// A value that cannot be suggested.
    Unknown,
}

fn one_of(values: &[(&str, &str)]) -> Hint {
    Hint::OneOf(values.iter().map(|(value, text)| ((*value).to_owned(), (*text).to_owned())).collect())
}

/// The values of a flag.
pub fn flag_values(name: &str) -> Hint {
    match name {
        "write-out" => one_of(&[
            ("simple", "human-readable text"),
            ("json", "one line of JSON for each response"),
            ("fields", "one line for each field"),
            ("table", "a table"),
            ("protobuf", "the encoded message"),
        ]),
        "consistency" => one_of(&[("l", "linearizable"), ("s", "serializable")]),
        "order" => one_of(&[("ASCEND", ""), ("DESCEND", "")]),
        "sort-by" => one_of(&[("CREATE", ""), ("KEY", ""), ("MODIFY", ""), ("VALUE", ""), ("VERSION", "")]),
        "load" => one_of(&[("s", "small"), ("m", "medium"), ("l", "large"), ("xl", "extra large")]),
        "cert" | "key" | "cacert" | "dest-cert" | "dest-key" | "dest-cacert" => Hint::File,
        "data-dir" | "wal-dir" => Hint::Directory,
        _ => Hint::Unknown,
    }
}

/// The values of a positional argument.
pub fn argument_values(path: &[&'static Command], index: usize) -> Hint {
    let names: Vec<&str> = path.iter().skip(1).map(|command| command.name).collect();
    match (names.as_slice(), index) {
        (["snapshot", _] | ["hashkv"], 0) => Hint::File,
        (["export" | "import"], 1) => Hint::File,
        (["recover"], _) => Hint::Directory,
        (["role", "grant-permission"], 1) => one_of(&[("read", ""), ("write", ""), ("readwrite", "")]),
        (["completion"], 0) => Hint::OneOf(SHELLS.iter().map(|shell| ((*shell).to_owned(), String::new())).collect()),
        _ => Hint::Unknown,
    }
}

/// The values after `--`, where `lock`, `watch` and `service run` take a command to run.
pub fn values_after_dash(path: &[&'static Command]) -> Hint {
    match path.get(1).map(|command| command.name) {
        Some("lock" | "watch" | "service") => Hint::File,
        _ => Hint::Unknown,
    }
}
