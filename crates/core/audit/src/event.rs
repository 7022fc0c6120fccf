//! The content of a log line. Lines are rendered as the members of a JSON object without its braces, because the
//! [`Chain`](crate::Chain) adds members before and after them.

use crate::policy::Level;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use gotext::UnixNanos;
use serde::Deserialize;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

/// Longer names and error texts are cut.
const TEXT_BYTES_MAX: usize = 256;
/// Longer keys are cut.
const KEY_BYTES_MAX: usize = 4096;
/// Further keys of a call are only counted.
const KEYS_MAX: usize = 1024;
/// The space in a line for the members that report omissions, and those of the chain.
const RESERVED_BYTES: usize = 320;

/// The kinds of calls that a policy tells apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Read,
    Write,
    Watch,
    Lease,
    KeepAlive,
    Lock,
    Login,
    Auth,
    Member,
    Maintenance,
    #[default]
    Status,
}

impl Kind {
    pub const ALL: [Kind; 11] = {
        use Kind::*;
        [Read, Write, Watch, Lease, KeepAlive, Lock, Login, Auth, Member, Maintenance, Status]
    };

    pub fn name(self) -> &'static str {
        match self {
            Kind::Read => "read",
            Kind::Write => "write",
            Kind::Watch => "watch",
            Kind::Lease => "lease",
            Kind::KeepAlive => "keepalive",
            Kind::Lock => "lock",
            Kind::Login => "login",
            Kind::Auth => "auth",
            Kind::Member => "member",
            Kind::Maintenance => "maintenance",
            Kind::Status => "status",
        }
    }

    /// Whether [`OnFailure::StopWrites`](crate::OnFailure) stops such calls. It does not stop maintenance, which may be
    /// needed to free the disk, or lease renewals, because an expired lease deletes keys.
    pub fn is_change(self) -> bool {
        matches!(self, Kind::Write | Kind::Lease | Kind::Lock | Kind::Auth | Kind::Member)
    }
}

/// How a call ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Ok,
    /// The credentials were missing, wrong or insufficient.
    Denied,
    Failed,
}

impl Outcome {
    pub const ALL: [Outcome; 3] = [Outcome::Ok, Outcome::Denied, Outcome::Failed];

    pub fn name(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Denied => "denied",
            Outcome::Failed => "failed",
        }
    }
}

/// A key or a range that a request names. `range_end` has etcd's meaning: empty for one key, `\0` for no end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyAccess {
    /// What the request does with it, such as `put`.
    pub op: &'static str,
    /// In a transaction: `success` or `failure`, the branch of the outermost one. Otherwise empty.
    pub branch: &'static str,
    pub key: Bytes,
    pub range_end: Bytes,
}

impl KeyAccess {
    pub fn new(op: &'static str, key: Bytes, range_end: Bytes) -> KeyAccess {
        KeyAccess { op, branch: "", key, range_end }
    }
}

/// What a call asks for.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub kind: Kind,
    pub keys: Vec<KeyAccess>,
    /// The name under which the caller tries to log in.
    pub login: Option<String>,
}

/// One call and its result.
#[derive(Clone, Debug)]
pub struct Event<'a> {
    pub time: UnixNanos,
    pub member: u64,
    pub level: Level,
    /// Only a user whose credentials were accepted.
    pub user: Option<&'a str>,
    pub certificate: Option<&'a str>,
    pub address: Option<SocketAddr>,
    pub interface: &'static str,
    pub method: &'a str,
    pub request: &'a Request,
    pub outcome: Outcome,
    pub code: &'a str,
    pub error: &'a str,
    pub duration: Duration,
    /// Numbers and flags of the response, each with its value as JSON.
    pub results: &'a [(&'static str, String)],
    /// `request` and `response` as JSON; `None` for one that is too large.
    pub bodies: &'a [(&'static str, Option<String>)],
}

impl Event<'_> {
    /// Renders the event so that its line has at most `bytes_max` bytes, which must be at least
    /// [`SHORT_LINE_BYTES`](crate::SHORT_LINE_BYTES). Keys and bodies that don't fit are left out, and the line says so.
    pub fn render(&self, bytes_max: usize) -> String {
        let mut out = Members::at(self.time, "call");
        out.text("member", &format!("{:x}", self.member));
        out.text("level", self.level.name());
        out.optional("user", self.user);
        out.optional("certificate", self.certificate);
        out.optional("login", self.request.login.as_deref());
        out.optional("address", self.address.map(|address| address.to_string()).as_deref());
        out.text("interface", self.interface);
        out.text("method", self.method);
        out.text("kind", self.request.kind.name());
        out.text("outcome", self.outcome.name());
        out.text("code", self.code);
        out.optional("error", Some(self.error).filter(|error| !error.is_empty()));
        out.json("duration_us", self.duration.as_micros());
        self.results.iter().for_each(|(name, value)| out.json(name, value));
        // In a short line, keys are cut earlier, so that one long key leaves room for the others.
        let key_bytes_max = KEY_BYTES_MAX.min(bytes_max / 32);
        let bytes_max = bytes_max.saturating_sub(RESERVED_BYTES);
        out.keys(&self.keys_by_importance(), key_bytes_max, bytes_max);
        for (name, body) in self.bodies {
            match body.as_deref().map(visible).filter(|body| out.0.len() + body.len() <= bytes_max) {
                Some(body) => out.json(name, body),
                None => out.json(&format!("{name}_omitted"), true),
            }
        }
        out.0
    }

    /// The changes that were made come first, so that other keys can't push them out of the line.
    fn keys_by_importance(&self) -> Vec<&KeyAccess> {
        let has_failed = self.results.iter().any(|(name, value)| *name == "succeeded" && value == "false");
        let skipped = if has_failed { "success" } else { "failure" };
        let mut keys: Vec<_> = self.request.keys.iter().collect();
        keys.sort_by_key(|access| (access.op == "compare", access.branch == skipped, access.op == "get"));
        keys
    }
}

/// A line about the log itself.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// The process has opened the log. `destination` is `file`, `stream` or `syslog`. `torn` is the hash of the
    /// incomplete line before this one.
    Start {
        name: &'a str,
        destination: &'static str,
        torn: Option<&'a str>,
    },
    Stop,
    /// This many lines were dropped since the last such notice.
    Lost(u64),
}

impl Notice<'_> {
    pub fn render(self, time: UnixNanos) -> String {
        match self {
            Notice::Start { name, destination, torn } => {
                let mut out = Members::at(time, "start");
                out.text("name", name);
                out.text("destination", destination);
                out.optional("torn", torn);
                out.0
            }
            Notice::Stop => Members::at(time, "stop").0,
            Notice::Lost(lines) => {
                let mut out = Members::at(time, "lost");
                out.json("lines", lines);
                out.0
            }
        }
    }
}

/// The members of a JSON object.
struct Members(String);

impl Members {
    fn at(time: UnixNanos, event: &str) -> Members {
        let (secs, micros) = (time.div_euclid(1_000_000_000), time.rem_euclid(1_000_000_000) / 1000);
        let mut out = Members(String::with_capacity(384));
        // A fixed number of digits, so that times sort as text.
        out.json("time", format_args!("\"{}.{micros:06}Z\"", gotext::format_date_time(secs)));
        out.text("event", event);
        out
    }

    fn json(&mut self, name: &str, value: impl std::fmt::Display) {
        let comma = if self.0.is_empty() || self.0.ends_with('{') { "" } else { "," };
        // Writing to a String can't fail.
        write!(self.0, "{comma}\"{name}\":{value}").unwrap_or_default();
    }

    fn text(&mut self, name: &str, text: &str) {
        self.string(name, &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]);
    }

    fn optional(&mut self, name: &str, text: Option<&str>) {
        text.into_iter().for_each(|text| self.text(name, text));
    }

    fn string(&mut self, name: &str, text: &str) {
        self.json(name, '"');
        for c in text.chars() {
            match c {
                '"' | '\\' => self.0.extend(['\\', c]),
                c => push_visibly(&mut self.0, c),
            }
        }
        self.0.push('"');
    }

    fn keys(&mut self, keys: &[&KeyAccess], key_bytes_max: usize, bytes_max: usize) {
        if keys.is_empty() {
            return;
        }
        self.json("keys", '[');
        let mut shown = 0;
        for access in keys.iter().take(KEYS_MAX) {
            let before = self.0.len();
            self.0.push_str(if shown == 0 { "{" } else { ",{" });
            self.text("op", access.op);
            self.optional("branch", Some(access.branch).filter(|branch| !branch.is_empty()));
            self.key("key", &access.key, key_bytes_max);
            if !access.range_end.is_empty() {
                self.key("range_end", &access.range_end, key_bytes_max);
            }
            self.0.push('}');
            if self.0.len() > bytes_max {
                self.0.truncate(before);
                break;
            }
            shown += 1;
        }
        self.0.push(']');
        if shown < keys.len() {
            self.json("keys_omitted", keys.len() - shown);
        }
    }

    fn key(&mut self, name: &str, key: &[u8], bytes_max: usize) {
        let shown = &key[..key.len().min(bytes_max)];
        match std::str::from_utf8(shown) {
            Ok(text) => self.string(name, text),
            Err(_) => self.string(&format!("{name}_base64"), &STANDARD.encode(shown)),
        }
        if shown.len() < key.len() {
            self.json(&format!("{name}_bytes"), key.len());
        }
    }
}

/// Escapes characters that a terminal would not display, so that text from users can't control the terminal, end a line
/// or reorder it.
fn push_visibly(out: &mut String, c: char) {
    if gotext::is_printable(c) {
        return out.push(c);
    }
    // Writing to a String can't fail.
    c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| write!(out, "\\u{unit:04x}").unwrap_or_default());
}

/// The same JSON, which must have no white space between its tokens.
fn visible(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    json.chars().for_each(|c| push_visibly(&mut out, c));
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Chain;
    use serde_json::{Value, json};

    fn event(request: &Request) -> Event<'_> {
        Event {
            time: 1_767_366_245_000_007_999,
            member: 0xab,
            level: Level::Metadata,
            user: Some("ann"),
            certificate: None,
            address: Some(([10, 0, 0, 7], 4711).into()),
            interface: "grpc",
            method: "Put",
            request,
            outcome: Outcome::Ok,
            code: "OK",
            error: "",
            duration: Duration::from_micros(12),
            results: &[],
            bodies: &[],
        }
    }

    fn put(key: &[u8]) -> KeyAccess {
        KeyAccess::new("put", Bytes::copy_from_slice(key), Bytes::new())
    }

    fn parsed(members: &str) -> Value {
        serde_json::from_str(&format!("{{{members}}}")).expect("JSON")
    }

    #[test]
    fn any_key_gives_one_line_of_json() {
        let odd = "a\"\\\n\u{1b}[2J\u{9b}{";
        let request = Request {
            kind: Kind::Write,
            keys: vec![put(odd.as_bytes()), put(b"\xff"), put(&[b'k'; 5000])],
            login: None,
        };
        let members = event(&request).render(crate::LINE_BYTES_MAX);
        assert!(!members.contains(char::is_control), "{members}");
        let line = parsed(&members);
        assert_eq!(line["time"], "2026-01-02T15:04:05.000007Z");
        let long = json!({"op": "put", "key": "k".repeat(4096), "key_bytes": 5000});
        assert_eq!(line["keys"], json!([{"op": "put", "key": odd}, {"op": "put", "key_base64": "/w=="}, long]));
    }

    #[test]
    fn other_keys_do_not_hide_the_change_that_was_made() {
        let access = |op, branch, key: &[u8]| KeyAccess { op, branch, ..put(key) };
        let mut keys = vec![access("compare", "", &[1; 4000]); 2000];
        keys.extend([access("put", "success", b"a"), access("get", "failure", b"b"), access("put", "failure", b"c")]);
        let request = Request { kind: Kind::Write, keys, login: None };
        let line = parsed(&Event { results: &[("succeeded", "false".to_owned())], ..event(&request) }.render(8000));
        assert_eq!([0, 1, 2].map(|at| line["keys"][at]["key"].as_str()), [Some("c"), Some("b"), Some("a")]);
    }

    #[test]
    fn a_line_stays_within_its_limit_and_says_what_is_missing() {
        let worst = "\u{1}".repeat(9000);
        let request = Request { kind: Kind::Write, keys: vec![put(&[b'k'; 100]); 500], login: Some(worst.clone()) };
        let bodies = [("request", Some(format!("\"{}\"", "v".repeat(8000)))), ("response", None)];
        let event =
            Event { user: Some(&worst), certificate: Some(&worst), error: &worst, bodies: &bodies, ..event(&request) };
        let mut line = Vec::new();
        Chain::default().append(&event.render(8000), &mut line);
        assert!(line.len() <= 8000, "{}", line.len());
        let line: Value = serde_json::from_slice(&line).expect("JSON");
        let shown = line["keys"].as_array().expect("keys").len();
        assert!(shown > 0);
        assert_eq!(line["keys_omitted"], 500 - shown);
        assert_eq!((&line["request_omitted"], &line["response_omitted"]), (&json!(true), &json!(true)));
    }

    #[test]
    fn line_separators_and_direction_marks_are_escaped_everywhere() {
        let text = "é\u{2028}\u{2029}\u{85}\u{202e}\u{2066}\u{200f}\u{61c}\u{e0001}";
        let request = Request { keys: vec![put(text.as_bytes())], ..Request::default() };
        let bodies = [("request", Some(format!("\"{text}\"")))];
        let line = Event { user: Some(text), level: Level::Request, bodies: &bodies, ..event(&request) }.render(8000);
        assert!(line.replace('é', "").is_ascii() && line.contains('é'), "{line}");
        let members = parsed(&line);
        assert_eq!([&members["user"], &members["keys"][0]["key"], &members["request"]], [text; 3]);
    }
}
