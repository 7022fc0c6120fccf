//! Watchers that reconnect repeatedly, to any member, and continue at the next revision. They must receive each change
//! once and in order.

use super::history::{Change, FIRST, PrefixEvents};
use crate::cluster::client::MemberClient;
use crate::cluster::load::{Shared, decode};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// How long a member may take to create a watch before another one is tried.
const CREATE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long watchers may take at the end to receive all events.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(1);

/// The options of a watcher.
#[derive(Clone, Debug)]
pub struct WatchOptions {
    pub name: String,
    /// `None` for all keys.
    pub prefix: Option<&'static str>,
    /// The maximum time with one member.
    pub stays_ms: u64,
    /// Whether it sometimes requests the progress.
    pub asks_progress: bool,
}

/// One watcher and the events that it received.
struct LoadWatcher {
    options: WatchOptions,
    shared: Shared,
    random: StdRng,
    /// The first revision that it has not received yet.
    next: i64,
    /// The server has reported that all events up to this revision were sent.
    progress: i64,
    received: BTreeMap<i64, Vec<Change>>,
    /// Revisions were compacted before the watcher received them.
    missed: bool,
}

/// Watches until the load has stopped and all events have arrived.
pub async fn watch(members: Vec<MemberClient>, shared: Shared, options: WatchOptions, seed: u64) {
    let random = StdRng::seed_from_u64(seed);
    let mut watcher =
        LoadWatcher { options, shared, random, next: FIRST, progress: 0, received: BTreeMap::new(), missed: false };
    let mut deadline = None;
    loop {
        if watcher.shared.clients_have_ended() {
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + CATCH_UP_TIMEOUT);
            if watcher.is_done() {
                break;
            }
            if Instant::now() > deadline {
                let (name, next) = (&watcher.options.name, watcher.next);
                let text = format!("{name} does not receive revision {next} and later ones");
                watcher.shared.history().violation(text);
                break;
            }
        }
        let member = watcher.random.random_range(0..members.len());
        // The member is stopped or unreachable: the next iteration tries another.
        if watcher.stay(&members[member]).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        watcher.shared.history().reconnects += 1;
    }
    if let (Some(prefix), false) = (watcher.options.prefix, watcher.missed) {
        let LoadWatcher { options, shared, next, received, .. } = watcher;
        shared.history().prefix_events(PrefixEvents { watcher: options.name, prefix, received, next });
    }
}

impl LoadWatcher {
    /// Whether the watcher has received all acknowledged changes.
    fn is_done(&self) -> bool {
        let highest = self.shared.history().highest();
        match self.options.prefix {
            None => self.next > highest,
            Some(_) => self.progress >= highest || self.next > highest,
        }
    }

    /// Watches through one member for a while.
    async fn stay(&mut self, member: &MemberClient) -> Result<(), crate::BoxError> {
        let (requests, outbound) = mpsc::channel(4);
        let (key, range_end) = match self.options.prefix {
            None => ("\0".to_owned(), "\0".to_owned()),
            // A prefix has one slash, at its end, and `0` is the character after the slash.
            Some(prefix) => (prefix.to_owned(), prefix.replace('/', "0")),
        };
        let create = WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: self.next,
            ..Default::default()
        };
        requests.send(WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }).await?;
        member.greet().await?;
        let mut watch = member.watch();
        let opened = tokio::time::timeout(CREATE_TIMEOUT, watch.watch(ReceiverStream::new(outbound))).await??;
        let mut answers = opened.into_inner();
        let created = tokio::time::timeout(CREATE_TIMEOUT, answers.message()).await??;
        if !created.is_some_and(|answer| answer.created && !answer.canceled) {
            return Err("not created".into());
        }
        self.progress = 0;
        let leaves = Instant::now() + Duration::from_millis(self.random.random_range(200..=self.options.stays_ms));
        let asks = self.options.asks_progress || (self.options.prefix.is_some() && self.shared.clients_have_ended());
        while Instant::now() < leaves && !(self.shared.clients_have_ended() && self.is_done()) {
            if asks && (self.shared.clients_have_ended() || self.random.random_ratio(1, 20)) {
                let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
                requests.send(WatchRequest { request_union: Some(ask) }).await?;
            }
            let timeout = (leaves - Instant::now().min(leaves)).min(Duration::from_millis(500));
            match tokio::time::timeout(timeout, answers.message()).await {
                Err(_) => {}
                Ok(answer) => self.answer(answer?.ok_or("the stream ended")?)?,
            }
        }
        Ok(())
    }

    fn answer(&mut self, answer: WatchResponse) -> Result<(), crate::BoxError> {
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        if answer.canceled {
            let compacted = answer.compact_revision;
            if compacted > 0 && (compacted > self.shared.compacted() || compacted < self.next) {
                let (name, next) = (&self.options.name, self.next);
                let text = format!("{name} cannot continue at {next}: compacted at {compacted}");
                self.shared.history().violation(text);
            }
            // The watcher missed compacted revisions. Other watchers received them.
            self.next = self.next.max(compacted);
            self.missed |= compacted > 0;
            return Err("canceled".into());
        }
        if answer.events.is_empty() {
            self.progress = self.progress.max(revision);
            return Ok(());
        }
        let mut events = answer.events.as_slice();
        while let Some(first) = events.first() {
            let at = revision_of(first);
            let count = events.iter().take_while(|event| revision_of(event) == at).count();
            self.revision(at, events[..count].iter().map(change).collect());
            events = &events[count..];
        }
        Ok(())
    }

    /// Records all changes of one revision.
    fn revision(&mut self, at: i64, changes: Vec<Change>) {
        let (name, next) = (&self.options.name, self.next);
        let mut history = self.shared.history();
        if at < next {
            history.violation(format!("{name} received revision {at} again or out of order instead of {next}"));
            return;
        }
        if at <= self.progress {
            history.violation(format!(
                "{name} received revision {at} after a progress notification for {}",
                self.progress
            ));
        }
        if self.options.prefix.is_none() && at != next {
            history.violation(format!("{name} received revision {at} instead of {next}"));
        }
        match self.options.prefix {
            None => history.received(name, at, changes),
            Some(_) => drop(self.received.insert(at, changes)),
        }
        drop(history);
        self.next = at + 1;
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

fn change(event: &Event) -> Change {
    let kv = event.kv.clone().unwrap_or_default();
    // The members' own keys have values such as the cluster's size, which would look like a second write of a client's value.
    let has_value = event.event_type == EventType::Put as i32 && !kv.key.starts_with(b"/quorate/");
    let value = if has_value { decode(&kv.value) } else { None };
    Change { key: String::from_utf8_lossy(&kv.key).into_owned(), value }
}
