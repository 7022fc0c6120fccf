//! Sends requests one by one to all servers, with watches meanwhile, and prints the result.

use super::client::ServerClient;
use super::differences;
use super::generate::{Generator, Op, STREAMS};
use super::normalise::Outcome;
use super::watches::{ReceivedEvents, Stream, covers, passes};
use crate::BoxError;
use crate::tally::{Tally, variant};
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::collections::BTreeMap;

/// The requests that must succeed in a run, and what else must happen.
const REQUIRED: [&str; 17] = [
    "Range",
    "Put",
    "Delete",
    "Txn",
    "Compact",
    "Grant",
    "Revoke",
    "TimeToLive",
    "Leases",
    "KeepAlive",
    "HashKv",
    "Alarms",
    "Watch",
    "CancelWatch",
    REFUSED,
    PUT_EVENT,
    DELETE_EVENT,
];
const REFUSED: &str = "refusal";
const PUT_EVENT: &str = "event of a put";
const DELETE_EVENT: &str = "event of a deletion";
/// The number of requests that a run may add until all that is required has happened.
pub(super) const EXTRA_REQUESTS_MAX: usize = 20_000;

/// A server to compare.
pub struct Server {
    pub name: String,
    pub url: String,
}

/// A watch that all servers have created.
struct Opened {
    stream: usize,
    id: i64,
    create: WatchCreateRequest,
    /// The first revision that it receives.
    from: i64,
}

struct Run {
    servers: Vec<ServerClient>,
    /// For each server, the streams of random watches.
    streams: Vec<Vec<Stream>>,
    /// For each server, one watch of all keys from the beginning.
    whole: Vec<Stream>,
    opened: Vec<Opened>,
    generator: Generator,
    explained: BTreeMap<&'static str, usize>,
    wrong: Vec<String>,
    tally: Tally,
}

/// Sends at least `count` random requests to all servers and compares each with the last one, which is ours. Prints the result.
/// Returns true if all differences are intended.
pub async fn run(servers: &[Server], seed: u64, count: usize) -> Result<bool, BoxError> {
    let mut run = Run::start(servers, seed).await?;
    let mut step = 0;
    while step < count || (!run.tally.has_all(&REQUIRED) && step < count + EXTRA_REQUESTS_MAX) {
        let op = run.generator.next_op();
        run.step(step, op).await?;
        if run.wrong.len() >= 20 {
            println!("stopped after {step} requests: too many differences");
            break;
        }
        if step % 2000 == 1999 {
            println!("{} requests, revision {}, {} watches", step + 1, run.generator.current, run.opened.len());
        }
        step += 1;
    }
    run.compare_watches().await?;
    run.verdict(seed, step)
}

impl Run {
    async fn start(servers: &[Server], seed: u64) -> Result<Run, BoxError> {
        let (mut clients, mut streams, mut whole) = (Vec::new(), Vec::new(), Vec::new());
        for server in servers {
            let client = ServerClient::connect(&server.name, server.url.clone()).await?;
            let mut all = Stream::open(&client);
            let create =
                WatchCreateRequest { range_end: "\0".into(), start_revision: 1, prev_kv: true, ..Default::default() };
            all.create(create).await?;
            whole.push(all);
            let mut own = Vec::new();
            for _ in 0..STREAMS {
                own.push(Stream::open(&client));
            }
            streams.push(own);
            clients.push(client);
        }
        let generator = Generator::new(seed);
        Ok(Run {
            servers: clients,
            streams,
            whole,
            opened: vec![],
            generator,
            explained: BTreeMap::new(),
            wrong: vec![],
            tally: Tally::default(),
        })
    }

    async fn step(&mut self, step: usize, op: Op) -> Result<(), BoxError> {
        match op {
            Op::Watch { stream, create } => self.open_watch(step, stream, create).await,
            Op::CancelWatch { stream, id } => self.cancel_watch(stream, id).await,
            Op::Compact(request) => {
                self.settle().await?;
                self.request(step, Op::Compact(request)).await
            }
            other => self.request(step, other).await,
        }
    }

    async fn request(&mut self, step: usize, op: Op) -> Result<(), BoxError> {
        let mut answers = Vec::new();
        for target in &self.servers {
            answers.push(target.send(op.clone()).await);
        }
        let ours = answers.pop().ok_or("no server to compare")?;
        match ours.answer {
            Outcome::Ok(_) => self.tally.count(&variant(&op)),
            Outcome::Failed { .. } => self.tally.count(REFUSED),
        }
        for (index, reference) in answers.iter().enumerate() {
            if reference.answer != ours.answer {
                self.differs(step, &op, index, &reference.answer, &ours.answer);
            }
        }
        if let Some(revision) = ours.revision {
            self.generator.current = self.generator.current.max(revision);
            if let (Op::Compact(request), Outcome::Ok(_)) = (&op, &ours.answer) {
                self.generator.compacted = request.revision;
            }
        }
        Ok(())
    }

    fn differs(&mut self, step: usize, op: &Op, index: usize, reference: &Outcome, ours: &Outcome) {
        let name = self.servers[index].name.clone();
        match differences::explain(op, reference, ours) {
            Some(difference) => *self.explained.entry(difference.name).or_default() += 1,
            None => {
                println!("step {step}: {op:?}\n  {name}: {reference:?}\n  ours: {ours:?}");
                self.wrong.push(format!("step {step} against {name}"));
            }
        }
    }

    async fn open_watch(&mut self, step: usize, stream: usize, create: WatchCreateRequest) -> Result<(), BoxError> {
        let mut answers = Vec::new();
        for streams in &mut self.streams {
            answers.push(streams[stream].create(create.clone()).await?);
        }
        let Some((id, ours)) = answers.last().cloned() else { return Ok(()) };
        let refused = id < 0;
        for (target, (_, text)) in self.servers.iter().zip(&answers) {
            // A refused watch has the id -1 since 3.4.22 and 3.5.6. The reason is compared, the id is not.
            let same = if refused { reason(text) == reason(&ours) } else { *text == ours };
            if !same {
                println!("step {step}: watch {create:?}\n  {}: {text}\n  ours: {ours}", target.name);
                self.wrong.push(format!("watch at step {step} against {}", target.name));
            }
        }
        if refused || self.opened.iter().any(|o| o.stream == stream && o.id == id) {
            return Ok(());
        }
        let from = if create.start_revision == 0 { self.generator.current + 1 } else { create.start_revision };
        if from < self.generator.compacted {
            for streams in &mut self.streams {
                streams[stream].ended(id).await?;
            }
        }
        self.tally.count("Watch");
        self.opened.push(Opened { stream, id, create, from });
        Ok(())
    }

    async fn cancel_watch(&mut self, stream: usize, id: i64) -> Result<(), BoxError> {
        let Some(index) = self.opened.iter().position(|o| o.stream == stream && o.id == id) else { return Ok(()) };
        self.settle().await?;
        self.compare_watch(index);
        for streams in &mut self.streams {
            streams[stream].cancel(id).await?;
            streams[stream].delivered.remove(&id);
        }
        self.tally.count("CancelWatch");
        self.opened.remove(index);
        Ok(())
    }

    /// Waits until each watch has received all events up to the current revision.
    async fn settle(&mut self) -> Result<(), BoxError> {
        self.learn_revision().await?;
        for whole in &mut self.whole {
            while last_revision(whole) < self.generator.current {
                let next = whole.delivered.values().map(|d| d.events.len()).sum::<usize>() + 1;
                whole.settle(0, next).await?;
            }
        }
        let Some(events) = self.whole.last().and_then(|w| w.delivered.get(&0)).map(|d| d.events.clone()) else {
            return Ok(());
        };
        for opened in &self.opened {
            let due = events.iter().filter(|event| opened.sees(event)).count();
            for streams in &mut self.streams {
                streams[opened.stream].settle(opened.id, due).await?;
            }
        }
        Ok(())
    }

    async fn learn_revision(&mut self) -> Result<(), BoxError> {
        let target = self.servers.last().ok_or("no server to compare")?;
        let got = target.send(Op::Range(RangeRequest { key: "revision".into(), ..Default::default() })).await;
        self.generator.current = got.revision.ok_or("the server does not answer a range")?;
        Ok(())
    }

    fn compare_watch(&mut self, index: usize) {
        let opened = &self.opened[index];
        let delivered: Vec<_> = self.streams.iter().map(|s| s[opened.stream].delivered.get(&opened.id)).collect();
        let Some(ours) = delivered.last().copied() else { return };
        for event in ours.iter().flat_map(|received| &received.events) {
            self.tally.count(if event.event_type == EventType::Put as i32 { PUT_EVENT } else { DELETE_EVENT });
        }
        for (target, reference) in self.servers.iter().zip(&delivered) {
            if reference.zip(ours).is_some_and(|(reference, ours)| opened.was_overtaken(reference, ours)) {
                *self.explained.entry(OVERTAKEN).or_default() += 1;
            } else if *reference != ours {
                let note = format!("watch {} of stream {} against {}", opened.id, opened.stream, target.name);
                println!("{note}: {:?}\n  {}: {reference:?}\n  ours: {ours:?}", opened.create, target.name);
                self.wrong.push(note);
            }
        }
    }

    async fn compare_watches(&mut self) -> Result<(), BoxError> {
        self.settle().await?;
        for index in 0..self.opened.len() {
            self.compare_watch(index);
        }
        let whole: Vec<_> = self.whole.iter().map(|w| w.delivered.get(&0)).collect();
        let ours = whole.last().copied().flatten();
        for (target, reference) in self.servers.iter().zip(&whole) {
            if *reference != ours {
                self.wrong.push(format!("the watch of all keys against {}", target.name));
            }
        }
        println!("{} events, {} watches compared", ours.map_or(0, |d| d.events.len()), self.opened.len());
        Ok(())
    }

    fn verdict(&self, seed: u64, count: usize) -> Result<bool, BoxError> {
        for difference in differences::LIST {
            let times = self.explained.get(difference.name).copied().unwrap_or_default();
            println!("intended difference {}: {times} times ({})", difference.name, difference.reason);
        }
        let overtaken = self.explained.get(OVERTAKEN).copied().unwrap_or_default();
        println!(
            "intended difference {OVERTAKEN}: {overtaken} times (a compaction cancels watches that still read the removed revisions)"
        );
        for wrong in &self.wrong {
            println!("DIFFERENT: {wrong}");
        }
        println!(
            "differential: seed {seed}, {count} requests to {} servers, {} unexplained differences",
            self.servers.len(),
            self.wrong.len()
        );
        if self.wrong.is_empty() {
            self.tally.require(&REQUIRED)?;
        }
        Ok(self.wrong.is_empty())
    }
}

/// The name under which this difference is counted.
const OVERTAKEN: &str = "watch-overtaken-by-compaction";

impl Opened {
    /// Whether the reference cancelled this watch because of a compaction while it was still reading old events. This
    /// depends on its timing. Our server had read them already.
    fn was_overtaken(&self, reference: &ReceivedEvents, ours: &ReceivedEvents) -> bool {
        let compacted = reference.cancelled.as_ref().map_or(0, |(revision, _)| *revision);
        compacted > self.from && ours.cancelled.is_none() && ours.events.starts_with(&reference.events)
    }

    fn sees(&self, event: &Event) -> bool {
        let Some(kv) = &event.kv else { return false };
        kv.mod_revision >= self.from && covers(&self.create, &kv.key) && passes(&self.create, event)
    }
}

fn last_revision(stream: &Stream) -> i64 {
    let last = stream.delivered.get(&0).and_then(|d| d.events.last());
    last.and_then(|event| event.kv.as_ref()).map_or(1, |kv| kv.mod_revision)
}

/// The part of the reason for a refused watch that is equal in all releases.
fn reason(text: &str) -> &str {
    text.split_once("cancelled").map_or(text, |(_, rest)| rest)
}
