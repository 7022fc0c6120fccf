//! Sends random calls, valid and invalid, to two members with equal data: status and body must be equal, except for the
//! differences that are listed here with their reasons.

mod calls;
mod text;

use super::replay::differences;
use crate::http::Exchange;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
/// The prefix of paths about members.
const MEMBERS: &str = "/cluster/member/";
/// The number of differences after which a run ends.
const WRONG_MAX: usize = 10;

/// The parts of two responses that must be equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Comparison {
    /// Everything.
    Same,
    /// Only the status: the text comes from the JSON library of the reference.
    Status,
    /// The JSON library of 3.4 and 3.5 refuses a request that 3.6 and later, and our server, accept.
    Accepted,
    /// The JSON library of 3.4 and 3.5 accepts a request that 3.6 and later, and our server, refuse.
    Refused,
}

/// One call.
#[derive(Clone, Debug)]
pub struct Case {
    pub method: &'static str,
    pub path: String,
    pub body: Vec<u8>,
    pub comparison: Comparison,
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of calls by the parts that were compared.
    pub judged: BTreeMap<Comparison, usize>,
    /// The number of calls by the status of the response.
    pub statuses: BTreeMap<u16, usize>,
    pub wrong: Vec<String>,
}

/// Sends `count` calls to both members.
pub fn run(ours: &str, reference: &str, seed: u64, count: usize) -> Result<Report, String> {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut report = Report::default();
    for case in calls::first().into_iter().chain((0..count).map(|_| calls::random(&mut random))) {
        if report.wrong.len() >= WRONG_MAX {
            break;
        }
        let mine = ask(ours, &case).map_err(|error| format!("ours: {error}: {case:?}"))?;
        *report.statuses.entry(mine.status).or_default() += 1;
        *report.judged.entry(case.comparison).or_default() += 1;
        let found = match case.comparison {
            Comparison::Accepted if mine.status == 400 => vec!["refused".to_owned()],
            Comparison::Refused if mine.status != 400 => vec![format!("accepted with {}", mine.status)],
            // These are not sent to the reference, since the data would differ afterwards.
            Comparison::Accepted | Comparison::Refused => Vec::new(),
            Comparison::Same | Comparison::Status => {
                let theirs = ask(reference, &case).map_err(|error| format!("reference: {error}: {case:?}"))?;
                if case.path.contains(MEMBERS) {
                    settle(reference).map_err(|error| format!("reference: {error}: after {case:?}"))?;
                }
                compare(case.comparison, &mine, &theirs)
            }
        };
        if !found.is_empty() {
            let body = String::from_utf8_lossy(&case.body).into_owned();
            report.wrong.push(format!("{} {} {body}\n  {}", case.method, case.path, found.join("\n  ")));
        }
    }
    Ok(report)
}

/// Up to 3.5, the reference responds to a membership change a moment before its raft accepts the next one, and drops
/// one in between without a response. A linearizable read returns after that moment.
fn settle(reference: &str) -> std::io::Result<()> {
    let (path, body) = ("/v3/kv/range".to_owned(), b"{\"key\":\"YQ==\"}".to_vec());
    ask(reference, &Case { method: "POST", path, body, comparison: Comparison::Same }).map(drop)
}

struct CallOutcome {
    status: u16,
    content_type: Option<String>,
    body: Vec<Value>,
}

fn ask(address: &str, case: &Case) -> std::io::Result<CallOutcome> {
    let body = (case.method != "GET").then_some(case.body.as_slice());
    let mut exchange = Exchange::begin(address, case.method, &case.path, &[("Connection", "close")], body)?;
    exchange.set_timeout(TIMEOUT)?;
    let status = exchange.head()?;
    let mut lines = Vec::new();
    while let Some(line) = exchange.line()? {
        let text = || Value::String(String::from_utf8_lossy(&line).into_owned());
        lines.push(normal(serde_json::from_slice(&line).unwrap_or_else(|_| text())));
    }
    Ok(CallOutcome { status, content_type: exchange.header("content-type").map(str::to_owned), body: lines })
}

fn compare(comparison: Comparison, mine: &CallOutcome, theirs: &CallOutcome) -> Vec<String> {
    let mut found = Vec::new();
    if mine.status != theirs.status {
        found.push(format!(
            "status {} and not {}: {:?} and not {:?}",
            mine.status, theirs.status, mine.body, theirs.body
        ));
    }
    if comparison == Comparison::Same && found.is_empty() {
        if mine.content_type != theirs.content_type {
            found.push(format!("content type {:?} and not {:?}", mine.content_type, theirs.content_type));
        }
        differences(&Value::Array(theirs.body.clone()), &Value::Array(mine.body.clone()), "answer", &mut found);
    }
    found
}

/// Removes values that always differ between members.
fn normal(value: Value) -> Value {
    const ANY: [&str; 12] = [
        "cluster_id",
        "member_id",
        "raft_term",
        "leader",
        "raftIndex",
        "raftTerm",
        "raftAppliedIndex",
        "dbSize",
        "dbSizeInUse",
        "peerURLs",
        "clientURLs",
        "hash",
    ];
    /// Fields of 3.6, which clients of earlier releases ignore.
    const LATER: [&str; 3] = ["storageVersion", "dbSizeQuota", "downgradeInfo"];
    match value {
        Value::Object(members) => {
            let is_member = members.contains_key("peerURLs");
            let is_lease = members.contains_key("grantedTTL");
            let is_status = members.contains_key("dbSize");
            let normal_of = |(name, value): (String, Value)| {
                let any = ANY.contains(&name.as_str())
                    || (is_member && name == "ID")
                    || (is_lease && name == "TTL")
                    || (is_status && name == "version");
                let value = if any && !value.is_object() { "*".into() } else { normal(value) };
                (name, value)
            };
            let is_shared = |(name, _): &(String, Value)| !LATER.contains(&name.as_str());
            Value::Object(members.into_iter().filter(is_shared).map(normal_of).collect())
        }
        Value::Array(list) => Value::Array(list.into_iter().map(normal).collect()),
        other => other,
    }
}
