//! Replaces volatile values with placeholders, so that two runs can be compared.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::UNIX_EPOCH;

use regex::{Captures, Regex};

use super::json::{Json, object};
use super::scenario::Step;
use crate::transcripts::Programs;
use crate::transcripts::normalise::pattern;

const RFC_3339: &str = r"(?-u)\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)";

pattern!(ADDRESS, r"(?-u)(127\.0\.0\.1:|localhost:|127\.0\.0\.1%3A)(\d+)\b");
pattern!(MEMBER, r"(?-u)<?\bm\d\b");
pattern!(LONG_NUMBER, r"[0-9]{20,}");
pattern!(HEX, r"(?-u)\b[0-9a-f]{1,16}\b");
pattern!(TIME, &format!(r"{RFC_3339}|\d{{4}}[-/]\d\d[-/]\d\d \d\d:\d\d:\d\d(?:\.\d{{1,9}})?"));
pattern!(ONLY_TIME, &format!("^{RFC_3339}$"));
pattern!(DURATION, r"^-?([0-9]+h)?([0-9]+m)?([0-9]+(\.[0-9]+)?(s|ms|µs|ns))?$");
pattern!(SOURCE_ADDRESS, r"(?-u)127(\.\d+){3}:\d{5}->");
pattern!(INDEX, r"(Index: |ETCD_WATCH_MODIFIED_INDEX=)([0-9]+)");
pattern!(ERROR, r"(Error:  [0-9]{3}: .*\) \[)([0-9]+)\]");
pattern!(TTL, r"TTL: (-?[1-9][0-9]*)");
pattern!(CAUSE, r"\[[^\[\]]*(?:!=|/)[^\[\]]*\]");
pattern!(NUMBER, r"\+?\b[0-9]+\b");
pattern!(VERSION, r"(?-u)^\d+\.\d+\.\d+");
pattern!(SORTED, r"[?&]sorted=(1|t|T|true|TRUE|True)(&|$)");

#[derive(Clone, Copy, Default)]
pub struct JsonOptions {
    /// The request asked for sorted nodes, so their order is compared.
    pub sorted: bool,
    /// The keys are random, so the nodes are sorted by value.
    pub sort_by_value: bool,
    pub in_expire_event: bool,
}

/// The volatile values of one scenario.
#[derive(Default)]
pub struct Normaliser {
    /// The store's index at the start of the scenario.
    pub base_index: Option<i64>,
    /// `/v2/stats/store` at the start of the scenario.
    pub base_counters: Json,
    /// `L`, `F1` and so on for the hosts of a cluster with several members.
    pub aliases: BTreeMap<String, String>,
    paths: Vec<(String, &'static str)>,
    /// The host and the purpose of each port.
    ports: BTreeMap<String, (String, &'static str)>,
    /// Hexadecimal IDs with their placeholders, oldest first.
    ids: Vec<(String, String)>,
    /// Other IDs, numbered in order of appearance.
    unknown_ids: BTreeMap<String, usize>,
}

impl Normaliser {
    pub fn new(dir: &Path, programs: &Programs, first_ports: &BTreeMap<String, u16>) -> Normaliser {
        let paths = [(dir, "<TMP>"), (&programs.etcdctl, "<ETCDCTL>"), (&programs.etcd, "<ETCD>")];
        let paths = paths.map(|(path, placeholder)| (path.display().to_string(), placeholder)).into();
        let mut ports = BTreeMap::new();
        for (host, port) in first_ports {
            ports.insert(port.to_string(), (host.clone(), "client"));
            ports.insert((port + 1).to_string(), (host.clone(), "peer"));
        }
        Normaliser { paths, ports, ..Normaliser::default() }
    }

    pub fn add_cluster(&mut self, id: &str) {
        self.ids.push((id.to_owned(), "<CID>".into()));
    }

    pub fn add_member(&mut self, id: &str, host: &str) {
        self.ids.push((id.to_owned(), format!("<ID:{}>", self.alias(host))));
    }

    pub fn member_id(&self, host: &str) -> Option<&str> {
        let wanted = format!("<ID:{}>", self.alias(host));
        self.ids.iter().find(|(_, placeholder)| *placeholder == wanted).map(|(id, _)| id.as_str())
    }

    /// The response headers that are compared, sorted by name.
    pub fn headers<'a>(&mut self, headers: impl Iterator<Item = &'a (String, String)>) -> Json {
        let mut kept: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, value) in headers {
            let value = match name.as_str() {
                "x-raft-index" | "x-raft-term" if is_decimal(value) => "<N>".into(),
                "x-raft-index" | "x-raft-term" => value.clone(),
                "x-etcd-index" => self.index_text(value),
                "content-type"
                | "allow"
                | "location"
                | "retry-after"
                | "x-etcd-cluster-id"
                | "x-content-type-options"
                | "access-control-allow-origin"
                | "access-control-allow-methods"
                | "access-control-allow-headers" => self.text(value),
                _ => continue,
            };
            kept.entry(name.clone()).or_default().push(value);
        }
        Json::object(kept.into_iter().map(|(name, values)| (name, values.join(", ").into())))
    }

    /// Like [`Self::content`], and marks JSON that does not end with a line break.
    pub fn body(&mut self, body: &str, target: &str, step: &Step) -> Result<Json, String> {
        let mut content = self.content(body, target, step)?;
        if content.get("json").is_some() && !body.ends_with('\n') {
            content.set("final_newline", false);
        }
        Ok(content)
    }

    /// The JSON or text that a request for `target` returned.
    pub fn content(&mut self, content: &str, target: &str, step: &Step) -> Result<Json, String> {
        let options =
            JsonOptions { sorted: SORTED.is_match(target), sort_by_value: step.resort, in_expire_event: false };
        let lists_members = !self.aliases.is_empty() && target.split('?').next() == Some("/v2/machines");
        step.scrubbed(match Json::parse(content) {
            Some(json) if content.starts_with(['{', '[']) => object! {"json": self.json(&json, options)},
            _ if content.is_empty() => object! {},
            _ if lists_members => object! {"text": sort_parts(&self.text(content), ", ")},
            _ => object! {"text": self.text(content)},
        })
    }

    pub fn json(&mut self, json: &Json, mut options: JsonOptions) -> Json {
        match json {
            Json::Object(fields) if json.get("getsSuccess").is_some() && json.get("watchers").is_some() => {
                Json::object(fields.iter().map(|(name, value)| (name.clone(), self.counter(name, value))))
            }
            Json::Object(fields) => {
                options.in_expire_event |= json["action"] == "expire".into();
                Json::object(fields.iter().filter_map(|(name, value)| {
                    Some((self.names_and_times(name), self.field(json, name, value, options)?))
                }))
            }
            Json::List(items) => items.iter().map(|item| self.json(item, options)).collect(),
            Json::Text(text) => self.text(text).into(),
            other => other.clone(),
        }
    }

    /// Like [`Self::names_and_times`], and also replaces the indexes and TTLs that `etcdctl` prints.
    pub fn text(&mut self, text: &str) -> String {
        let text = self.names_and_times(text);
        let text = replace(&INDEX, &text, |found| Some(format!("{}{}", &found[1], self.index_text(&found[2]))));
        let text =
            replace(&ERROR, &text, |found| Some(format!("{}{}]", self.cause(&found[1]), self.index_text(&found[2]))));
        TTL.replace_all(&text, "TTL: ~$1").into_owned()
    }

    /// Replaces paths, addresses, member names, in-order keys, IDs and times.
    pub fn names_and_times(&mut self, text: &str) -> String {
        let text = self.paths.iter().fold(text.to_owned(), |text, (path, placeholder)| text.replace(path, placeholder));
        let text = replace(&ADDRESS, &text, |found| {
            let (host, purpose) = self.ports.get(&found[2])?;
            let name = format!("{}.{purpose}", self.alias(host));
            Some(if found[1].ends_with(':') { format!("<{name}>") } else { format!("{}<{name}.port>", &found[1]) })
        });
        let text = replace(&MEMBER, &text, |found| Some(format!("<{}>", self.aliases.get(&found[0])?)));
        let text = replace(&LONG_NUMBER, &text, |found| {
            (found[0].len() == 20 && found[0].starts_with('0')).then(|| format!("<ORD:{}>", self.index_text(&found[0])))
        });
        let text = replace(&HEX, &text, |found| self.id(&found[0]));
        SOURCE_ADDRESS.replace_all(&TIME.replace_all(&text, "<TIME>"), "127.0.0.1:<EPHEMERAL>->").into_owned()
    }

    /// An index relative to the start of the scenario. Older indexes stay as they are.
    pub fn index(&self, value: &Json) -> Json {
        match (value.integer(), self.base_index) {
            (Some(index @ 1..), Some(base)) if index == base => "I".into(),
            (Some(index), Some(base)) if index > base => format!("I+{}", index - base).into(),
            _ => value.clone(),
        }
    }

    fn index_text(&self, text: &str) -> String {
        match text.parse::<i64>() {
            Ok(index) if is_decimal(text) => self.index(&index.into()).text(),
            _ => text.to_owned(),
        }
    }

    /// Replaces the indexes in `[5 != 7]` and `[5/7]`.
    fn cause(&self, text: &str) -> String {
        replace(&CAUSE, text, |found| Some(replace(&NUMBER, &found[0], |number| Some(self.index_text(&number[0])))))
    }

    fn alias<'a>(&'a self, host: &'a str) -> &'a str {
        self.aliases.get(host).map_or(host, String::as_str)
    }

    /// The placeholder of a hexadecimal word, if it is an ID.
    fn id(&mut self, word: &str) -> Option<String> {
        if let Some((_, placeholder)) = self.ids.iter().rfind(|(id, _)| id == word) {
            return Some(placeholder.clone());
        }
        if word.len() < 13 || word.chars().all(char::is_alphabetic) || (is_decimal(word) && word.len() < 15) {
            return None;
        }
        let next = self.unknown_ids.len() + 1;
        Some(format!("<HEX:{}>", self.unknown_ids.entry(word.to_owned()).or_insert(next)))
    }

    fn counter(&self, name: &str, value: &Json) -> Json {
        let base = self.base_counters[name].integer().unwrap_or(0);
        match value {
            _ if name.starts_with("gets") => "<N>".into(),
            Json::Integer(count) if name != "watchers" => format!("+{}", count - base).into(),
            _ => value.clone(),
        }
    }

    /// A field of `parent`, or `None` if its presence depends on timing.
    fn field(&mut self, parent: &Json, name: &str, value: &Json, options: JsonOptions) -> Option<Json> {
        let hidden = |with: &str| Json::object(value.fields().iter().map(|(name, _)| (name.clone(), with.into())));
        Some(match (name, value) {
            ("modifiedIndex" | "createdIndex" | "index", Json::Integer(_)) => self.index(value),
            ("ttl", Json::Integer(_)) if options.in_expire_event => return None,
            ("ttl", Json::Integer(secs)) => format!("~{secs}").into(),
            ("expiration", Json::Text(time)) => expiration(time, parent["ttl"].integer()).into(),
            ("startTime", Json::Text(time)) => if ONLY_TIME.is_match(time) { "<TIME>" } else { "<BAD-TIME>" }.into(),
            ("uptime", Json::Text(time)) if DURATION.is_match(time) => "<DURATION>".into(),
            ("recvPkgRate" | "recvBandwidthRate" | "sendPkgRate" | "sendBandwidthRate", _) => return None,
            ("recvAppendRequestCnt" | "sendAppendRequestCnt", _) => "<N>".into(),
            ("latency", Json::Object(_)) => hidden("<F>"),
            ("counts", Json::Object(_)) => hidden("<N>"),
            ("nodes", Json::List(_)) => self.nodes(value, options),
            ("members", Json::List(_)) => {
                sorted(&self.json(value, options), |member| format!("{} {}", member["name"], member["peerURLs"]))
            }
            ("peerURLs" | "PeerURLs" | "clientURLs" | "endpoints", Json::List(_)) => {
                sorted(&self.json(value, options), Json::text)
            }
            ("followers", Json::Object(_)) => Json::object(self.json(value, options).sorted_fields()),
            // The codes mean "compare failed" and "event index cleared".
            ("cause", Json::Text(cause)) if matches!(parent["errorCode"], Json::Integer(101 | 401)) => {
                self.text(&self.cause(cause)).into()
            }
            ("etcdserver" | "etcdcluster", Json::Text(version)) if VERSION.is_match(version) => "<VERSION>".into(),
            _ => self.json(value, options),
        })
    }

    fn nodes(&mut self, nodes: &Json, options: JsonOptions) -> Json {
        let nodes = if options.sorted { nodes } else { &sorted(nodes, |node| node["key"].text()) };
        let nodes = self.json(nodes, options);
        if options.sort_by_value { sorted(&nodes, |node| node.get("value").map(Json::text)) } else { nodes }
    }
}

pub fn sort_parts(text: &str, separator: &str) -> String {
    let mut parts: Vec<&str> = text.split(separator).collect();
    parts.sort_unstable();
    parts.join(separator)
}

fn sorted<K: Ord>(list: &Json, key: impl Fn(&Json) -> K) -> Json {
    let mut items = list.items().to_vec();
    items.sort_by_cached_key(key);
    items.into()
}

/// Replaces the matches for which `with` returns a text.
fn replace(pattern: &Regex, text: &str, mut with: impl FnMut(&Captures<'_>) -> Option<String>) -> String {
    pattern.replace_all(text, |found: &Captures<'_>| with(found).unwrap_or_else(|| found[0].to_owned())).into_owned()
}

fn is_decimal(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Checks that an expiration time is in UTC, and within three seconds of the end of the TTL.
fn expiration(time: &str, ttl_secs: Option<i64>) -> String {
    let nanos = match gotext::parse_time(time) {
        Ok(Some(nanos)) if ONLY_TIME.is_match(time) && time.ends_with('Z') => nanos,
        _ => return format!("<BAD-EXPIRATION:{}>", time.replace(|c: char| c.is_ascii_digit(), "9")),
    };
    let now = UNIX_EPOCH.elapsed().expect("invariant: the clock is after 1970");
    let left_secs = (nanos / 1_000_000_000) as f64 - now.as_secs_f64();
    let is_off = ttl_secs.is_some_and(|ttl| ttl != 0 && (left_secs - ttl as f64).abs() > 3.0);
    if is_off { "<EXPIRATION-OFF>" } else { "<EXPIRATION>" }.into()
}
