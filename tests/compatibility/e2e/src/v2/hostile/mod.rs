//! Bad requests of the v2 API: our server must return the same status and error code as the reference, change nothing,
//! and keep serving requests.

mod odd;
mod parameters;
mod wire;

use super::generate::Request;
use super::normalise::Comparable;
use super::tree::index;
use super::{Connection, Response};
use serde_json::Value;
use std::io;

const FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");
/// The keys that exist during the test: a file, a directory that contains a file, and nothing at `none`.
const FOLDER: &str = "/v2/keys/bad";
/// The escaped bytes in the requests that are not UTF-8. Only our server refuses them.
const NOT_TEXT: [&str; 2] = ["%ff%fe", "%ed%a0%80"];
const SHOWN: [&str; 4] = ["/v2/keys/?recursive=true", "/v2/members", "/v2/auth/users", "/v2/auth/roles"];

/// The reference and our server, in this order.
struct Servers {
    ports: [u16; 2],
    kept: [Option<Connection>; 2],
    /// The state of our server before the next bad request.
    before: Vec<String>,
    requests: usize,
    refused: usize,
    failures: usize,
}

/// Sends all requests to both servers; `rounds` is the number of random ones. Returns true if all responses were as
/// expected.
pub fn run(reference: u16, ours: u16, rounds: usize) -> io::Result<bool> {
    let mut pair =
        Servers { ports: [reference, ours], kept: [None, None], before: vec![], requests: 0, refused: 0, failures: 0 };
    // The first change of users creates their directories, even if it fails.
    let first =
        Request { method: "DELETE", target: "/v2/auth/users/none".to_owned(), headers: vec![], body: String::new() };
    for side in [0, 1] {
        pair.ask(side, &first)?;
    }
    pair.restore()?;
    for (name, requests) in [("parameters", parameters::requests()), ("odd requests", odd::requests())] {
        for request in &requests {
            pair.judge(request)?;
        }
        println!("{name}: {} requests", requests.len());
    }
    wire::compare(&mut pair)?;
    wire::noise(&mut pair, rounds)?;
    println!("v2-hostile: {} requests, {} refused, {} failures", pair.requests, pair.refused, pair.failures);
    if pair.refused == 0 || pair.refused == pair.requests {
        return Err(io::Error::other("some requests must be refused, and some accepted"));
    }
    Ok(pair.failures == 0)
}

impl Servers {
    fn report_difference(&mut self, what: &str, reference: &str, ours: &str) {
        self.failures += 1;
        if self.failures <= 40 {
            println!("DIFFERENT: {what:.200}\n  reference {reference:.500}\n  ours      {ours:.500}");
        }
    }

    /// Sends a request to one of the servers, on the open connection or a new one.
    fn ask(&mut self, side: usize, request: &Request) -> io::Result<Response> {
        let send = |connection: &mut Connection| {
            connection.ask(request.method, &request.target, &request.headers, request.body.as_bytes())
        };
        // A server may close the connection after a bad request without a header that says so.
        let found = self.kept[side].take().and_then(|mut kept| send(&mut kept).ok().map(|answer| (kept, answer)));
        let (connection, answer) = match found {
            Some(found) => found,
            None => {
                let mut connection = Connection::open(self.ports[side])?;
                let answer = send(&mut connection)?;
                (connection, answer)
            }
        };
        if answer.headers.get("connection").is_none_or(|word| word != "close") {
            self.kept[side] = Some(connection);
        }
        Ok(answer)
    }

    fn judge(&mut self, request: &Request) -> io::Result<()> {
        let ours = self.ask(1, request);
        self.requests += 1;
        let shown = |side: &io::Result<Response>| match side {
            Ok(answer) => format!("{:?}", Comparable::of(answer)),
            Err(failure) => failure.to_string(),
        };
        let what = format!("{} {:.120} {:.80}", request.method, request.target, request.body);
        // The reference would store such bytes, and its indexes would then differ from ours.
        let is_not_text = NOT_TEXT.iter().any(|bytes| request.target.contains(bytes) || request.body.contains(bytes));
        if !(is_not_text && ours.as_ref().is_ok_and(|answer| answer.status == 400)) {
            let reference = self.ask(0, request);
            if shown(&reference) != shown(&ours) {
                self.report_difference(&what, &shown(&reference), &shown(&ours));
            }
        }
        match ours {
            Ok(answer) if answer.status < 400 => match request.method {
                "GET" | "HEAD" => Ok(()),
                _ => self.restore(),
            },
            _ => {
                self.refused += 1;
                self.unchanged(&what)
            }
        }
    }

    /// Checks that a request with an error changed nothing.
    fn unchanged(&mut self, what: &str) -> io::Result<()> {
        let now = self.state()?;
        if now != self.before {
            let before = format!("{:?}", self.before);
            self.report_difference(&format!("the contents after {what}"), &before, &format!("{now:?}"));
            self.before = now;
        }
        Ok(())
    }

    /// The contents of our server, with the index of its last change.
    fn state(&mut self) -> io::Result<Vec<String>> {
        SHOWN
            .map(|path| {
                let request = Request { method: "GET", target: path.to_owned(), headers: vec![], body: String::new() };
                let answer = self.ask(1, &request)?;
                let index = answer.headers.get("x-etcd-index").cloned().unwrap_or_default();
                Ok(format!("{index} {}", String::from_utf8_lossy(&answer.body)))
            })
            .into_iter()
            .collect()
    }

    /// Restores the keys if a request was valid after all.
    fn restore(&mut self) -> io::Result<()> {
        let request =
            |method, target: String, body: &str| Request { method, target, headers: vec![FORM], body: body.to_owned() };
        let mut indexes = [0, 0];
        for side in [0, 1] {
            // Removes all keys: a key that expires later would be an unexpected change.
            let listing = self.ask(side, &request("GET", "/v2/keys/".to_owned(), ""))?;
            for key in top_keys(&listing) {
                self.ask(side, &request("DELETE", format!("/v2/keys{}?recursive=true", escaped(&key)), ""))?;
            }
            indexes[side] = index(&self.ask(side, &request("GET", "/v2/keys/".to_owned(), ""))?);
        }
        for side in [0, 1] {
            // A key that expired on only one server has increased that server's index.
            for _ in indexes[side]..=indexes[0].max(indexes[1]) {
                self.ask(side, &request("PUT", "/v2/keys/even".to_owned(), "value=x"))?;
            }
            self.ask(side, &request("DELETE", "/v2/keys/even".to_owned(), ""))?;
            self.ask(side, &request("PUT", format!("{FOLDER}/file"), "value=v"))?;
            self.ask(side, &request("PUT", format!("{FOLDER}/dir/file"), "value=v"))?;
        }
        self.before = self.state()?;
        Ok(())
    }
}

/// The keys directly below the root.
fn top_keys(listing: &Response) -> Vec<String> {
    let listing: Value = serde_json::from_slice(&listing.body).unwrap_or_default();
    let nodes = listing["node"]["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| node["key"].as_str().map(str::to_owned)).collect()
}

fn escaped(key: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'/';
    key.bytes().map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}
