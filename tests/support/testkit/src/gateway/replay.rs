//! Replays recorded calls in their order on a new member. `tests/compatibility/transcripts/README.md` describes the file.

use crate::http::Exchange;
use regex::{Captures, Regex};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The timeout of the recording, for calls that received no response.
const SILENCE: Duration = Duration::from_secs(3);
/// The timeout of all other calls.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a replay.
#[derive(Debug, Default)]
pub struct Report {
    pub same: usize,
    /// Differences that are listed as expected.
    pub expected: usize,
    /// Other differences, and listed calls without a difference.
    pub wrong: Vec<String>,
}

/// Replays the calls of `folder/gateway.jsonl` on the server at `address`. `folder/expected-differences.json` maps the
/// ids of calls to reasons.
pub fn replay(folder: &Path, address: &str) -> Result<Report, String> {
    let text = |name: &str| std::fs::read_to_string(folder.join(name)).map_err(|error| format!("{name}: {error}"));
    let listed: BTreeMap<String, String> = parse(&text("expected-differences.json")?)?;
    let mut report = Report::default();
    let (mut values, mut ids) = (BTreeMap::new(), Vec::new());
    for line in text("gateway.jsonl")?.lines() {
        let call: Value = parse(line)?;
        let id = call["id"].to_string();
        let found = one(address, &call, &mut values).unwrap_or_else(|error| vec![error]);
        match (found.is_empty(), listed.contains_key(&id)) {
            (true, false) => report.same += 1,
            (false, true) => report.expected += 1,
            (true, true) => report.wrong.push(format!("does not differ any more, strike it off the list: {id}")),
            (false, false) => report.wrong.push(format!("{id} {}:\n  {}", call["name"], found.join("\n  "))),
        }
        ids.push(id);
    }
    report.wrong.extend(listed.keys().filter(|id| !ids.contains(id)).map(|id| format!("listed, but not there: {id}")));
    Ok(report)
}

fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}

/// Makes one call. Returns the differences.
fn one(address: &str, call: &Value, values: &mut BTreeMap<String, String>) -> Result<Vec<String>, String> {
    let io = |error: std::io::Error| error.to_string();
    let text = |name: &str| call[name].as_str().unwrap_or_default().to_owned();
    let headers: Vec<(String, String)> = call["headers"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| Ok((name.clone(), fill(value.as_str().unwrap_or_default(), values)?)))
        .collect::<Result<_, String>>()?;
    let headers: Vec<(&str, &str)> = headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let body = call["body"].as_str().map(|body| fill(body, values)).transpose()?;
    let mut exchange =
        Exchange::begin(address, &text("method"), &text("path"), &headers, body.as_deref().map(str::as_bytes))
            .map_err(io)?;
    exchange.set_timeout(if call["status"].is_null() { SILENCE } else { TIMEOUT }).map_err(io)?;
    let Ok(status) = exchange.head() else {
        return Ok(if call["status"].is_null() { Vec::new() } else { vec!["no answer".to_owned()] });
    };
    exchange.set_timeout(TIMEOUT).map_err(io)?;
    let got = if call["stream"] == true {
        Value::Array(frames(&mut exchange, call))
    } else {
        whole(&mut exchange).map_err(io)?
    };
    for (name, path) in call["capture"].as_object().into_iter().flatten() {
        let answer = if call["stream"] == true { &got[0] } else { &got };
        let value = pick(answer, path.as_str().unwrap_or_default());
        values.insert(name.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    }
    let mut found = Vec::new();
    if call["status"] != status {
        found.push(format!("status: expected {}, got {status}", call["status"]));
    }
    if let Some(wanted) =
        call["content_type"].as_str().filter(|wanted| exchange.header("content-type") != Some(*wanted))
    {
        found.push(format!("content type: expected {wanted}, got {:?}", exchange.header("content-type")));
    }
    for (name, wanted) in call["response_headers"].as_object().into_iter().flatten() {
        if exchange.header(name) != wanted.as_str() {
            found.push(format!("{name}: expected {wanted}, got {:?}", exchange.header(name)));
        }
    }
    differences(&call["response"], &got, "answer", &mut found);
    Ok(found)
}

fn whole(exchange: &mut Exchange) -> std::io::Result<Value> {
    let body = String::from_utf8_lossy(&exchange.rest()?).into_owned();
    Ok(serde_json::from_str(&body).unwrap_or(Value::String(body)))
}

/// As many lines as were recorded, or all if the server ended the stream.
fn frames(exchange: &mut Exchange, call: &Value) -> Vec<Value> {
    let (ended, count) = (call["stream_ended"] == true, call["frames_read"].as_u64().unwrap_or(0) as usize);
    let mut frames = Vec::new();
    while ended || frames.len() < count {
        // The comparison reports a missing line.
        let Ok(Some(line)) = exchange.line() else { break };
        frames.push(serde_json::from_slice(&line).unwrap_or_else(|_| String::from_utf8_lossy(&line).into()));
    }
    frames
}

/// Replaces `${NAME}` by a captured value, and `${ZEROS:n}` by n zero bytes in base64.
fn fill(text: &str, values: &BTreeMap<String, String>) -> Result<String, String> {
    let variable = Regex::new(r"\$\{(?:ZEROS:(\d+)|(\w+))\}").map_err(|error| error.to_string())?;
    let replace = |found: &Captures<'_>| match found.get(1).and_then(|count| count.as_str().parse::<usize>().ok()) {
        Some(count) => "AAAA".repeat(count / 3) + ["", "AA==", "AAA="][count % 3],
        None => values.get(&found[2]).cloned().unwrap_or_else(|| "never captured".to_owned()),
    };
    Ok(variable.replace_all(text, replace).into_owned())
}

/// The value at a path like `a.b[0].c`.
fn pick<'a>(value: &'a Value, path: &str) -> &'a Value {
    let steps = path.split(['.', '[', ']']).filter(|step| !step.is_empty());
    steps.fold(value, |value, step| match step.parse::<usize>() {
        Ok(at) => &value[at],
        Err(_) => &value[step],
    })
}

/// Adds the differences between two values. `"<ANY>"` matches any value.
pub fn differences(want: &Value, got: &Value, path: &str, found: &mut Vec<String>) {
    match (want, got) {
        (Value::String(any), _) if any == "<ANY>" => {}
        (Value::Object(wanted), Value::Object(members)) => {
            for name in wanted.keys().filter(|name| !members.contains_key(*name)) {
                found.push(format!("{path}.{name} is missing"));
            }
            for name in members.keys().filter(|name| !wanted.contains_key(*name)) {
                found.push(format!("{path}.{name} is unexpected"));
            }
            for (name, value) in wanted.iter().filter(|(name, _)| members.contains_key(*name)) {
                differences(value, &members[name], &format!("{path}.{name}"), found);
            }
        }
        (Value::Array(wanted), Value::Array(list)) if wanted.len() == list.len() => {
            for (at, (value, other)) in wanted.iter().zip(list).enumerate() {
                differences(value, other, &format!("{path}[{at}]"), found);
            }
        }
        _ if want == got => {}
        _ => found.push(format!("{path}: expected {want}, got {got}")),
    }
}
