//! Tests each flag of etcd on the command line, as a variable and in a file, with the values in `flags.txt`.

use super::*;
use serde_json::{Map, Value, json};

struct Row {
    name: &'static str,
    /// The path of keys in a file.
    key: Option<Vec<&'static str>>,
    arg: &'static str,
    in_file: &'static str,
    /// Other flags that this one requires, with their values.
    required: Vec<(&'static str, &'static str)>,
    outcome: &'static str,
}

fn rows() -> Vec<Row> {
    let lines = include_str!("flags.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(row).collect()
}

fn row(line: &'static str) -> Row {
    let parts: Vec<_> = line.split(" | ").collect();
    let [name, key, arg, in_file, required, outcome] = parts[..] else { panic!("six parts: {line}") };
    let key = match key {
        "none" => None,
        "same" => Some(vec![name]),
        path => Some(path.split('.').collect()),
    };
    let required = required.split(' ').filter_map(|flag| flag.split_once('=')).collect();
    Row { name, key, arg, in_file, required, outcome }
}

/// The result of a start: a configuration, or the text of its error.
fn outcome(loaded: Result<Loaded, Failure>) -> Result<Config, String> {
    match loaded {
        Ok(Loaded::Run(config, _)) => Ok(*config),
        Ok(other) => panic!("{other:?}"),
        Err(Failure::Usage(text) | Failure::Plain(text) | Failure::Panic(text)) => Err(text),
        Err(Failure::Verify(lines)) => Err(lines[0].fields[0].1.clone()),
    }
}

/// Compares the results without and with the flag. Returns what is wrong. A start may also fail without the flag.
fn check_outcome(
    row: &Row,
    source: &str,
    without: Result<Loaded, Failure>,
    with: Result<Loaded, Failure>,
) -> Option<String> {
    let (name, without) = (row.name, outcome(without).ok());
    match (row.outcome.strip_prefix("refused: "), outcome(with)) {
        (Some(text), Err(error)) if error.contains(text) => None,
        (Some(_), Ok(_)) => Some(format!("{name} in {source} is taken")),
        (_, Err(error)) => Some(format!("{name} in {source} is refused: {error}")),
        (None, Ok(config)) if (without.as_ref() != Some(&config)) == (row.outcome != "no effect") => None,
        (None, Ok(_)) => Some(format!("{name} in {source}: not {}", row.outcome)),
    }
}

fn flag((name, arg): (&str, &str)) -> String {
    format!("--{name}={arg}")
}

/// A file with these keys. JSON is valid YAML.
fn file(entries: Vec<(Vec<&str>, Value)>) -> String {
    let mut root = Map::new();
    for (path, value) in entries {
        let (last, groups) = path.split_last().expect("a key");
        let mut object = &mut root;
        for group in groups {
            object = object.entry(*group).or_insert_with(|| json!({})).as_object_mut().expect("a group");
        }
        object.insert((*last).to_owned(), value);
    }
    Value::Object(root).to_string()
}

/// Converts the value of a flag to its form in a file, using the sample in the flag's row.
fn in_file(rows: &[Row], (name, arg): (&str, &str)) -> (Vec<&'static str>, Value) {
    let row = rows.iter().find(|row| row.name == name).expect("listed");
    let value = match row.in_file.as_bytes()[0] {
        b'[' => arg.split(',').collect(),
        b'"' => Value::from(arg),
        _ => serde_json::from_str(arg).expect("a number or a boolean"),
    };
    (row.key.clone().expect("a key"), value)
}

#[test]
fn every_flag_takes_effect_or_is_refused_with_a_reason() {
    let (rows, mut wrong) = (rows(), Vec::new());
    for row in &rows {
        let required: Vec<String> = row.required.iter().copied().map(flag).collect();
        let required: Vec<&str> = required.iter().map(String::as_str).collect();
        let load = |args: &[&str], variables: &[(&str, &str)]| load_args(&[&required, args].concat(), variables).1;
        wrong.extend(check_outcome(row, "a flag", load(&[], &[]), load(&[&flag((row.name, row.arg))], &[])));
        // If the parser does not know a flag, its variable is reported as unknown.
        let Some((_, known)) = table::find(row.name).filter(|_| row.outcome != "obeyed as a flag") else { continue };
        wrong.extend(check_outcome(row, "a variable", load(&[], &[]), load(&[], &[(&known.variable(), row.arg)])));
        let Some(key) = &row.key else { continue };
        let mut entries: Vec<_> = row.required.iter().map(|required| in_file(&rows, *required)).collect();
        let without = from_file(&file(entries.clone())).1;
        entries.push((key.clone(), serde_json::from_str(row.in_file).expect("JSON")));
        wrong.extend(check_outcome(row, "a file", without, from_file(&file(entries)).1));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_list_of_flags_is_complete() {
    let rows = rows();
    for flag in FLAGS.iter().filter(|flag| !matches!(flag.name, "config-file" | "version")) {
        assert_eq!(rows.iter().filter(|row| row.name == flag.name).count(), 1, "--{} in flags.txt", flag.name);
    }
}
