//! Writes transcripts.

use super::{Programs, read, scenario, text};
use serde_json::Value;
use serde_json::ser::{PrettyFormatter, Serializer};
use std::path::Path;

/// The order of the fields of a step. Others follow.
const FIELDS: [&str; 12] =
    ["id", "argv", "bare", "env", "stdin", "answers", "tty", "exit", "stdout", "stderr", "log", "compare_log"];

/// Runs a scenario and writes its transcript. Returns the number of steps.
pub fn write(folder: &Path, name: &str, programs: &Programs, port: u16) -> Result<usize, String> {
    let mut runner = scenario::Runner::new(programs, port)?;
    runner.run(&read(&folder.join(format!("{name}.json")))?)?;
    let steps: Vec<String> = runner.steps.iter().map(step).collect::<Result<_, _>>()?;
    let transcript = format!("{{\"format\": 1, \"scenario\": \"{name}\", \"steps\": [\n{}\n]}}\n", steps.join(",\n"));
    std::fs::write(folder.join("recorded").join(format!("{name}.transcript.json")), transcript).map_err(text)?;
    Ok(steps.len())
}

/// A step as indented JSON.
fn step(step: &Value) -> Result<String, String> {
    let fields = step.as_object().ok_or("a step is an object")?;
    let others = fields.keys().map(String::as_str).filter(|name| !FIELDS.contains(name));
    let mut lines = Vec::new();
    for name in FIELDS.into_iter().chain(others) {
        if let Some(value) = fields.get(name) {
            lines.push(format!(" \"{name}\": {}", indented(value)?.replace('\n', "\n ")));
        }
    }
    Ok(format!("{{\n{}\n}}", lines.join(",\n")))
}

pub fn indented(value: &impl serde::Serialize) -> Result<String, String> {
    let mut bytes = Vec::new();
    let mut serializer = Serializer::with_formatter(&mut bytes, PrettyFormatter::with_indent(b" "));
    serde::Serialize::serialize(value, &mut serializer).map_err(text)?;
    String::from_utf8(bytes).map_err(text)
}
