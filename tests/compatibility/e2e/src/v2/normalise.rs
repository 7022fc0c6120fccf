//! The parts of two responses that must be equal.

use super::Response;
use serde_json::Value;
use std::collections::BTreeMap;

/// Headers whose value is compared, and those that only have to exist.
const EXACT: [&str; 5] = ["content-type", "x-etcd-index", "allow", "location", "x-content-type-options"];
const THERE: [&str; 3] = ["x-etcd-cluster-id", "x-raft-index", "x-raft-term"];

/// A response without the parts that differ between servers and over time.
#[derive(Clone, Debug, PartialEq)]
pub struct Comparable {
    status: u16,
    headers: BTreeMap<&'static str, String>,
    body: Body,
}

#[derive(Clone, Debug, PartialEq)]
enum Body {
    Json(Value),
    Text(String),
}

impl Comparable {
    pub fn of(answer: &Response) -> Comparable {
        let mut headers = BTreeMap::new();
        for name in EXACT {
            if let Some(value) = answer.headers.get(name) {
                headers.insert(name, value.clone());
            }
        }
        for name in THERE {
            if answer.headers.contains_key(name) {
                headers.insert(name, "there".to_owned());
            }
        }
        Comparable { status: answer.status, headers, body: body(&answer.body) }
    }
}

/// An event of a watch.
pub fn event(line: &[u8]) -> String {
    format!("{:?}", body(line))
}

/// The order of JSON fields must be equal too: the text is compared unless it contains unordered lists or times.
fn body(bytes: &[u8]) -> Body {
    match serde_json::from_slice::<Value>(bytes) {
        Ok(mut value) if value.is_object() => {
            settle(&mut value);
            Body::Json(value)
        }
        _ => Body::Text(String::from_utf8_lossy(bytes).into_owned()),
    }
}

/// Sorts lists that the reference returns in random order, and removes times.
fn settle(value: &mut Value) {
    let Value::Object(members) = value else { return };
    if let Some(expiration) = members.get_mut("expiration") {
        *expiration = Value::String("a time".to_owned());
    }
    if let Some(ttl) = members.get_mut("ttl") {
        // A second may pass between the two responses.
        let secs = ttl.as_i64().unwrap_or_default();
        *ttl = Value::String(format!("about {}", (secs + 50) / 100 * 100));
    }
    if let Some(Value::Array(nodes)) = members.get_mut("nodes") {
        nodes.iter_mut().for_each(settle);
        nodes.sort_by_key(|node| node["key"].as_str().unwrap_or_default().to_owned());
    }
    for name in ["node", "prevNode"] {
        if let Some(node) = members.get_mut(name) {
            settle(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_of_listings_and_moments_do_not_count() {
        let body = |text: &str| event(text.as_bytes());
        let first = r#"{"node":{"nodes":[{"key":"/b","ttl":99},{"key":"/a"}]}}"#;
        let second = r#"{"node":{"nodes":[{"key":"/a"},{"key":"/b","ttl":100}]}}"#;
        assert_eq!(body(first), body(second));
        assert_ne!(body(first), body(&second.replace("/a", "/c")));
        assert_ne!(body("{\"a\":1}"), body("{\"a\":2}"));
    }
}
