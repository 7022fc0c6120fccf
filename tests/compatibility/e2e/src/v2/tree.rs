//! The v2 keys of a member, and their history.

use super::{Connection, Response};
use serde_json::Value;
use std::io;

const FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");
/// The part of the history to compare, and in which steps: a server keeps a thousand changes.
const HISTORY: u64 = 900;
const STEP: u64 = 60;
/// Listings omit hidden keys, unless these are requested by name.
const LISTINGS: [&str; 2] = ["/", "/_hidden"];

/// The keys and events of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    /// Of the last change, including internal ones.
    pub index: u64,
    listings: Vec<String>,
    events: Vec<String>,
}

impl Tree {
    /// Reads the keys of a member, and its events up to the index `newest`, which must be that of a change of a plain
    /// key.
    pub fn of(port: u16, newest: u64) -> io::Result<Tree> {
        let mut tree = Tree { index: 0, listings: Vec::new(), events: Vec::new() };
        for path in LISTINGS {
            let answer = ask(port, "GET", &format!("{path}?recursive=true&sorted=true"), "")?;
            tree.index = index(&answer);
            tree.listings.push(format!("{path}: {}", settled(&answer.body)));
        }
        for since in (newest.saturating_sub(HISTORY).max(1)..=newest).step_by(STEP as usize) {
            let answer = ask(port, "GET", &format!("/?wait=true&recursive=true&waitIndex={since}"), "")?;
            tree.events.push(format!("the event at {since}: {}", settled(&answer.body)));
        }
        Ok(tree)
    }

    /// The first difference between the keys and events of two members.
    pub fn difference(&self, other: &Tree) -> Option<String> {
        let (ours, theirs) = (self.listings.iter().chain(&self.events), other.listings.iter().chain(&other.events));
        let (ours, theirs) = ours.zip(theirs).find(|(ours, theirs)| ours != theirs)?;
        let at = ours.bytes().zip(theirs.bytes()).position(|(a, b)| a != b).unwrap_or_default();
        let part = |text: &str| {
            String::from_utf8_lossy(text.as_bytes().get(at.saturating_sub(200)..).unwrap_or_default()).into_owned()
        };
        Some(format!("{:.500}\n  and {:.500}", part(ours), part(theirs)))
    }
}

/// Sends one request on a new connection.
pub fn ask(port: u16, method: &str, path: &str, form: &str) -> io::Result<Response> {
    let headers: &[_] = if form.is_empty() { &[] } else { &[FORM] };
    Connection::open(port)?.ask(method, &format!("/v2/keys{path}"), headers, form.as_bytes())
}

/// The index in the header of a response.
pub fn index(answer: &Response) -> u64 {
    answer.headers.get("x-etcd-index").and_then(|index| index.parse().ok()).unwrap_or_default()
}

/// The body without the remaining seconds of keys, which change from one response to the next.
fn settled(body: &[u8]) -> String {
    let mut value = serde_json::from_slice(body).unwrap_or_else(|_| Value::from(String::from_utf8_lossy(body)));
    forget_seconds(&mut value);
    value.to_string()
}

fn forget_seconds(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.remove("ttl");
            members.values_mut().for_each(forget_seconds);
        }
        Value::Array(values) => values.iter_mut().for_each(forget_seconds),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_seconds_left_do_not_count() {
        let tree = |ttl: u32, value: &str| {
            let body = format!(r#"{{"node":{{"nodes":[{{"ttl":{ttl},"value":"{value}"}}]}}}}"#);
            Tree { index: 1, listings: vec![settled(body.as_bytes())], events: vec![] }
        };
        assert_eq!(tree(3, "a").difference(&tree(4, "a")), None);
        assert!(tree(3, "a").difference(&tree(3, "b")).is_some());
    }
}
