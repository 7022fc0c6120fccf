//! Clients of the v2 API while members are replaced. Each writes its own keys, so it knows their values. Another client
//! follows a key from event to event.

use super::same_trees;
use crate::BoxError;
use crate::v2::Response;
use crate::v2::tree::{ask, index};
use nonpoison::{Mutex, RwLock};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const CLIENTS: u64 = 3;
const REGISTERS: usize = 6;
const PACE: Duration = Duration::from_millis(40);
/// The key that is followed, and how long the client may take to receive the last change.
const BEAT: &str = "/beat";
const TIMEOUT: Duration = Duration::from_mins(1);
/// The last value of that key.
const LAST: u64 = u64::MAX;

/// State that the clients share.
#[derive(Default)]
struct Shared {
    /// Client ports of the running members.
    ports: Mutex<BTreeSet<u16>>,
    /// Clients hold it for reading during a request. To compare the members, it is held for writing.
    quiet: RwLock<()>,
    ends: AtomicBool,
    results: Mutex<Results>,
}

/// The results of the clients.
#[derive(Default)]
struct Results {
    answers: usize,
    /// Requests without a response, which may have been executed.
    open: usize,
    violations: Vec<String>,
    /// Acknowledged values of the followed key.
    beats: Vec<u64>,
}

/// The running clients.
#[derive(Default)]
pub struct Clients {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    follower: Option<JoinHandle<usize>>,
}

impl Clients {
    /// Starts the clients, which wait for the first member.
    pub fn start() -> Clients {
        let shared = Arc::new(Shared::default());
        let threads = (0..CLIENTS).map(|number| {
            let client = Client::new(shared.clone(), number);
            thread::spawn(move || client.run())
        });
        let follower = thread::spawn({
            let shared = shared.clone();
            move || follow(&shared)
        });
        Clients { threads: threads.collect(), follower: Some(follower), shared }
    }

    /// Clients may use this member from now on.
    pub fn open(&self, port: u16) {
        self.shared.ports.lock().insert(port);
    }

    /// Clients stop using this member.
    pub fn close(&self, port: u16) {
        self.shared.ports.lock().remove(&port);
    }

    /// Compares the keys of these members while no client writes.
    pub async fn compare(&self, ports: Vec<u16>) -> Result<u64, BoxError> {
        let shared = self.shared.clone();
        let compared = tokio::task::spawn_blocking(move || {
            let _quiet = shared.quiet.write();
            same_trees(&ports).map_err(|failure| failure.to_string())
        });
        Ok(compared.await??)
    }

    /// Stops the clients. Returns the violations.
    pub async fn end(mut self) -> Result<Vec<String>, BoxError> {
        self.shared.ends.store(true, Ordering::Relaxed);
        let (threads, follower) = (std::mem::take(&mut self.threads), self.follower.take());
        let shared = self.shared.clone();
        let events = tokio::task::spawn_blocking(move || {
            let ended = threads.into_iter().map(JoinHandle::join).all(|ended| ended.is_ok());
            shared.last_beat();
            follower.and_then(|follower| follower.join().ok()).filter(|_| ended)
        });
        let events = events.await?.ok_or("a client of the v2 API panicked")?;
        let mut results = self.shared.results.lock();
        println!(
            "    v2: {} responses, {} requests without one, {events} events received",
            results.answers, results.open
        );
        if results.answers == 0 || events == 0 {
            return Err("the clients of the v2 API received no response, or no event".into());
        }
        Ok(std::mem::take(&mut results.violations))
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.shared.ends.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn ends(&self) -> bool {
        self.ends.load(Ordering::Relaxed)
    }

    fn pick_port(&self, random: &mut StdRng) -> Option<u16> {
        let ports: Vec<u16> = self.ports.lock().iter().copied().collect();
        ports.choose(random).copied()
    }

    /// Writes the last value, after which the follower ends.
    fn last_beat(&self) {
        let begun = Instant::now();
        let put = |port| ask(port, "PUT", BEAT, &format!("value={LAST}")).is_ok_and(|answer| answer.status < 300);
        while begun.elapsed() < TIMEOUT && !self.ports.lock().first().copied().is_some_and(put) {
            thread::sleep(PACE);
        }
        self.results.lock().beats.push(LAST);
    }

    fn violation(&self, what: String) {
        println!("VIOLATION: v2: {what}");
        self.results.lock().violations.push(what);
    }
}

/// A key that one client writes.
struct Register {
    key: String,
    value: Option<u64>,
}

struct Client {
    shared: Arc<Shared>,
    random: StdRng,
    name: u64,
    /// The last value and the last key of this client.
    count: u64,
    registers: Vec<Register>,
}

impl Client {
    fn new(shared: Arc<Shared>, name: u64) -> Client {
        let mut client = Client { shared, random: StdRng::seed_from_u64(name), name, count: 0, registers: vec![] };
        client.registers = (0..REGISTERS).map(|_| client.register()).collect();
        client
    }

    /// A new key. Some are hidden.
    fn register(&mut self) -> Register {
        self.count += 1;
        let folder = if self.count.is_multiple_of(3) { "/_hidden" } else { "/load" };
        Register { key: format!("{folder}/{}/{}", self.name, self.count), value: None }
    }

    fn run(mut self) {
        while !self.shared.ends() {
            let shared = self.shared.clone();
            let asking = shared.quiet.read();
            if let Some(port) = shared.pick_port(&mut self.random) {
                self.turn(port);
            }
            drop(asking);
            thread::sleep(PACE);
        }
    }

    fn turn(&mut self, port: u16) {
        self.count += 1;
        let new = self.count;
        match self.random.random_range(0..10) {
            0 if self.name == 0 => self.beat(port, new),
            0 => drop(self.ask(port, "POST", "/queue", &format!("value={new}"))),
            1 => drop(self.ask(port, "PUT", &format!("/ends/{new}"), &format!("value=x&ttl={}", 1 + new % 5))),
            _ => {
                let index = self.random.random_range(0..REGISTERS);
                if !self.change(port, index, new) {
                    // The request may still be executed.
                    self.registers[index] = self.register();
                }
            }
        }
    }

    /// Changes a key and checks the response. Returns false if it is unknown whether the request was executed.
    fn change(&mut self, port: u16, index: usize, new: u64) -> bool {
        let (key, old) = (self.registers[index].key.clone(), self.registers[index].value);
        let kind = self.random.random_range(0..6);
        let (method, path, form, wanted, after) = match (kind, old) {
            (0, Some(_)) => ("DELETE", key.clone(), String::new(), 200, None),
            (0, None) => ("DELETE", key.clone(), String::new(), 404, None),
            (1, Some(old)) => ("PUT", key.clone(), format!("value={new}&prevValue={old}"), 200, Some(new)),
            (1, None) => ("PUT", key.clone(), format!("value={new}&prevExist=false"), 201, Some(new)),
            (2, Some(_)) => ("PUT", key.clone(), format!("value={new}&prevExist=false"), 412, old),
            (3 | 4, _) => {
                ("GET", format!("{key}?quorum=true"), String::new(), if old.is_some() { 200 } else { 404 }, old)
            }
            _ => ("PUT", key.clone(), format!("value={new}"), if old.is_some() { 200 } else { 201 }, Some(new)),
        };
        let Some(answer) = self.ask(port, method, &path, &form) else { return false };
        let shown = String::from_utf8_lossy(&answer.body).into_owned();
        let value = old.map(|old| format!("\"value\":\"{old}\""));
        let right = method != "GET" || value.is_none_or(|value| shown.contains(&value));
        if answer.status != wanted || !right {
            let asked = format!("{method} {path} {form:?} at {port}, where {old:?} stood");
            self.shared.violation(format!("{asked}: {} {shown}", answer.status));
            return false;
        }
        self.registers[index].value = after;
        true
    }

    fn beat(&mut self, port: u16, new: u64) {
        if self.ask(port, "PUT", BEAT, &format!("value={new}")).is_some_and(|answer| answer.status < 300) {
            self.shared.results.lock().beats.push(new);
        }
    }

    /// `None` if it is unknown whether the request was executed.
    fn ask(&self, port: u16, method: &str, path: &str, form: &str) -> Option<Response> {
        let answer = ask(port, method, path, form).ok().filter(|answer| answer.status < 500);
        let mut results = self.shared.results.lock();
        *if answer.is_some() { &mut results.answers } else { &mut results.open } += 1;
        answer
    }
}

/// Follows the key from event to event through any member, up to `LAST`. All acknowledged values must arrive in order.
/// Returns the number of events.
fn follow(shared: &Shared) -> usize {
    let mut random = StdRng::seed_from_u64(CLIENTS);
    let (mut next, mut received, mut lost) = (1, Vec::new(), false);
    // All values from this one on have been received.
    let mut first = 0;
    let mut ended = None;
    while received.last() != Some(&LAST) {
        if shared.ends() && ended.get_or_insert_with(Instant::now).elapsed() > TIMEOUT {
            break;
        }
        let Some(port) = shared.pick_port(&mut random) else {
            thread::sleep(PACE);
            continue;
        };
        // A member that stops ends the response without an event.
        let Ok(answer) = ask(port, "GET", &format!("{BEAT}?wait=true&waitIndex={next}"), "") else { continue };
        let Ok(event) = serde_json::from_slice::<Value>(&answer.body) else { continue };
        if event["errorCode"] == 401 {
            // More than a thousand changes ago: the events in between are no longer available.
            (next, lost) = (index(&answer) + 1, true);
            continue;
        }
        let Some(value) = event["node"]["value"].as_str().and_then(|value| value.parse().ok()) else { continue };
        if std::mem::take(&mut lost) {
            first = value;
        }
        next = event["node"]["modifiedIndex"].as_u64().unwrap_or(next) + 1;
        received.push(value);
    }
    let results = shared.results.lock().beats.clone();
    let wanted: Vec<u64> = results.iter().copied().filter(|beat| *beat >= first).collect();
    // Writes without a response may arrive at any time, or never.
    let got: Vec<u64> = received.iter().copied().filter(|beat| wanted.contains(beat)).collect();
    if got != wanted {
        shared.violation(format!("the watcher of {BEAT} received {got:?} instead of {wanted:?}"));
    }
    received.len()
}
