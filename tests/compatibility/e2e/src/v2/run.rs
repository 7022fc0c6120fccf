//! Runs the comparison: rounds of requests while a stream receives all changes, and watches of past indexes.

use super::generate::{Generator, Request};
use super::normalise::{self, Comparable};
use super::{Connection, Response};
use std::io;

/// The number of requests between two reads of the stream. It is lower than the number of events that a stream buffers.
const ROUND: usize = 60;
/// The event that ends a round.
const MARKER: &str = "/v2/keys/zz-marker";
const STREAM: &str = "/v2/keys/?wait=true&recursive=true&stream=true";

/// The statuses that a run must meet: a change, a creation, a missing key and a failed comparison.
const STATUSES: [u16; 4] = [200, 201, 404, 412];

/// Two servers, the reference first.
pub struct Servers {
    ports: [u16; 2],
    kept: [Connection; 2],
    requests: usize,
    events: usize,
    failures: usize,
    by_status: std::collections::BTreeMap<u16, usize>,
}

/// Sends `count` requests to the reference and to our server. Returns true if everything was equal.
pub fn run(reference: u16, ours: u16, seed: u64, count: usize) -> io::Result<bool> {
    let kept = [Connection::open(reference)?, Connection::open(ours)?];
    let mut pair =
        Servers { ports: [reference, ours], kept, requests: 0, events: 0, failures: 0, by_status: Default::default() };
    let mut generator = Generator::new(seed);
    while pair.requests < count {
        pair.round(&mut generator, count)?;
        pair.look_back(&mut generator)?;
    }
    pair.expiry(&mut generator)?;
    println!(
        "v2-differential: seed {seed}: {} requests, {} events, {} failures; responses by status: {:?}",
        pair.requests, pair.events, pair.failures, pair.by_status
    );
    if let Some(status) = STATUSES.iter().find(|status| !pair.by_status.contains_key(status)) {
        return Err(io::Error::other(format!("no response had the status {status}")));
    }
    Ok(pair.failures == 0)
}

impl Servers {
    fn report_difference(&mut self, what: &str, reference: &str, ours: &str) {
        self.failures += 1;
        if self.failures <= 20 {
            println!("DIFFERENT: {what}\n  reference {reference}\n  ours      {ours}");
        }
    }

    fn compare(&mut self, request: &Request) -> io::Result<Response> {
        let mut answers = Vec::new();
        for kept in &mut self.kept {
            answers.push(kept.ask(request.method, &request.target, &request.headers, request.body.as_bytes())?);
        }
        self.requests += 1;
        *self.by_status.entry(answers[0].status).or_default() += 1;
        let (reference, ours) = (Comparable::of(&answers[0]), Comparable::of(&answers[1]));
        if reference != ours {
            self.report_difference(&format!("{request:?}"), &format!("{reference:?}"), &format!("{ours:?}"));
        }
        Ok(answers.swap_remove(0))
    }

    /// Sends requests while a stream is open.
    fn round(&mut self, generator: &mut Generator, count: usize) -> io::Result<()> {
        let mut streams = self.watch(STREAM)?;
        for _ in 0..ROUND.min(count - self.requests) {
            let answer = self.compare(&generator.request())?;
            if let Some(index) = answer.headers.get("x-etcd-index").and_then(|index| index.parse().ok()) {
                generator.index = index;
            }
        }
        self.mark()?;
        let mut events = Vec::new();
        for stream in &mut streams {
            events.push(until_marker(stream)?);
        }
        self.compare_events("the stream", &events);
        Ok(())
    }

    fn mark(&mut self) -> io::Result<()> {
        let headers = vec![("Content-Type", "application/x-www-form-urlencoded")];
        let body = "value=m".to_owned();
        self.compare(&Request { method: "PUT", target: MARKER.to_owned(), headers, body }).map(|_| ())
    }

    /// Opens a watch on both servers and compares the headers.
    fn watch(&mut self, target: &str) -> io::Result<Vec<Connection>> {
        let (mut watches, mut heads) = (Vec::new(), Vec::new());
        for port in self.ports {
            let mut watch = Connection::open(port)?;
            watch.send("GET", target, &[], b"")?;
            heads.push(watch.head()?);
            watches.push(watch);
        }
        let (reference, ours) = (Comparable::of(&heads[0]), Comparable::of(&heads[1]));
        if reference != ours {
            self.report_difference(target, &format!("{reference:?}"), &format!("{ours:?}"));
        }
        Ok(watches)
    }

    /// Watches past, next and cleared indexes.
    fn look_back(&mut self, generator: &mut Generator) -> io::Result<()> {
        for _ in 0..2 {
            let back = [3, 30, 900, 1300][generator.below(4) as usize];
            let since = (generator.index + 2).saturating_sub(generator.below(back)).max(1);
            let recursive = ["", "&recursive=true", "&recursive=true"][generator.below(3) as usize];
            let path = generator.key();
            if path.contains("//") || path.contains("..") {
                continue;
            }
            let target = format!("{path}?wait=true&waitIndex={since}{recursive}");
            let watches = self.watch(&target)?;
            // Deletes and writes the key, so that one of the requests changes it, whatever exists there.
            let top: Vec<&str> = path.splitn(5, '/').take(4).collect();
            let steps = [("DELETE", top.join("/") + "?recursive=true"), ("PUT", format!("{path}?value=woken"))];
            for (method, target) in steps {
                self.compare(&Request { method, target, headers: Vec::new(), body: String::new() })?;
            }
            if path.trim_end_matches('/') == "/v2/keys" {
                // The root never changes, and only a recursive watch receives changes of other keys.
                if recursive.is_empty() {
                    continue;
                }
                self.mark()?;
            }
            let mut events = Vec::new();
            for mut watch in watches {
                let chunk = watch.chunk().unwrap_or_else(|failure| Some(format!("{failure}").into_bytes()));
                events.push(vec![normalise::event(&chunk.unwrap_or_default())]);
            }
            self.compare_events(&target, &events);
        }
        Ok(())
    }

    /// Keys and directories that expire.
    fn expiry(&mut self, generator: &mut Generator) -> io::Result<()> {
        let mut streams = self.watch(STREAM)?;
        let form = || vec![("Content-Type", "application/x-www-form-urlencoded")];
        for (name, body) in [("t1", "value=1&ttl=1"), ("t2", "dir=true&ttl=3"), ("t2/x", "value=2"), ("t0", "ttl=5")] {
            let target = format!("/v2/keys/ends-{}/{name}", generator.below(3));
            self.compare(&Request { method: "PUT", target, headers: form(), body: body.to_owned() })?;
        }
        for _ in 0..14 {
            std::thread::sleep(std::time::Duration::from_millis(500));
        }
        self.mark()?;
        let mut events = Vec::new();
        for stream in &mut streams {
            events.push(until_marker(stream)?);
        }
        self.compare_events("what ended", &events);
        if !events[0].iter().any(|event| event.contains("expire")) {
            return Err(io::Error::other(format!("no key expired: {:?}", events[0])));
        }
        Ok(())
    }

    fn compare_events(&mut self, what: &str, events: &[Vec<String>]) {
        self.events += events[0].len();
        if events[0] == events[1] {
            return;
        }
        let differs = events[0].iter().zip(&events[1]).position(|(a, b)| a != b);
        let index = differs.unwrap_or_else(|| events[0].len().min(events[1].len()));
        let show = |side: &Vec<String>| format!("{} events, there: {:?}", side.len(), side.get(index));
        let (reference, ours) = (show(&events[0]), show(&events[1]));
        self.report_difference(&format!("{what}, event {index}"), &reference, &ours);
    }
}

/// The events of a stream up to the marker.
fn until_marker(stream: &mut Connection) -> io::Result<Vec<String>> {
    let mut events = Vec::new();
    loop {
        let Some(chunk) = stream.chunk()? else {
            events.push("the end of the stream".to_owned());
            return Ok(events);
        };
        let is_marker = String::from_utf8_lossy(&chunk).contains("\"key\":\"/zz-marker\"");
        for line in chunk.split(|c| *c == b'\n').filter(|line| !line.is_empty()) {
            events.push(normalise::event(line));
        }
        if is_marker {
            return Ok(events);
        }
    }
}
