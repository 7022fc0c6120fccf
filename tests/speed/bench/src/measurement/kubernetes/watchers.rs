//! The watchers of the API servers. Each follows one kind from before the load until the end marker. If its member is killed, it
//! resumes at another one, or when that one is back.

use super::API_SERVERS;
use super::connections::{ClientId, Link};
use super::keys::{END_MARKER, Kind, QUIET_KINDS, Stamp, number_of, quiet_prefix};
use super::ledger::Stored;
use super::requests::{op, prefix_end};
use super::run::{RETRY_PAUSE, Run};
use super::sequence::Sequence;
use crate::BoxError;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, TxnRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long the watchers may take to get the end marker.
const END_TIMEOUT: Duration = Duration::from_mins(2);

/// All watchers. Each task returns its watcher if that has reached the end marker.
pub struct Watchers(JoinSet<Option<Watcher>>);

impl Watchers {
    /// Starts them after the current revision, at which all objects exist but the events.
    pub fn start(run: &Rc<Run>) -> Watchers {
        let mut tasks = JoinSet::new();
        for api_server in 0..API_SERVERS {
            for (client, (kind, prefix)) in watched().enumerate() {
                let (count, version) = match kind {
                    Kind::NodeLease | Kind::Pod => (run.plan.total_count(kind), 1),
                    Kind::Event => (run.plan.total_count(kind), 0),
                    Kind::Other => (0, 1),
                };
                let sequence = Sequence::new(run.revision.get(), count, version);
                let id = ClientId { api_server, client };
                tasks.spawn_local(Watcher { run: run.clone(), id, kind, prefix, sequence }.follow());
            }
        }
        Watchers(tasks)
    }

    /// Writes the end markers in one transaction. Returns its revision, and what the watchers have seen up to it.
    pub async fn finish(mut self, run: &Run) -> Result<(i64, Vec<(Kind, Sequence)>), BoxError> {
        let put = |prefix: String| PutRequest { key: (prefix + END_MARKER).into(), ..Default::default() };
        let success = watched().map(|(_, prefix)| op(Request::RequestPut(put(prefix)))).collect();
        let link = run.connections.link(ClientId { api_server: 0, client: 0 }, 0).ok_or("all members are down")?;
        let response = timeout(END_TIMEOUT, link.txn(&TxnRequest { success, ..Default::default() })).await??;
        let mut sequences = Vec::new();
        loop {
            match timeout(END_TIMEOUT, self.0.join_next()).await {
                Ok(Some(watcher)) => sequences.extend(watcher?.map(|watcher| (watcher.kind, watcher.sequence))),
                Ok(None) => break,
                Err(_) => break run.violation(format_args!("{} watchers did not get the last event", self.0.len())),
            }
        }
        Ok((response.header.unwrap_or_default().revision, sequences))
    }
}

/// What each API server watches, in the order of its clients.
fn watched() -> impl Iterator<Item = (Kind, String)> {
    let written = Kind::WRITTEN.map(|kind| (kind, kind.prefix().to_owned()));
    written.into_iter().chain((0..QUIET_KINDS).map(|number| (Kind::Other, quiet_prefix(number))))
}

struct Watcher {
    run: Rc<Run>,
    id: ClientId,
    kind: Kind,
    prefix: String,
    sequence: Sequence,
}

/// Why a watcher needs no further stream.
enum End {
    Marker,
    Canceled,
}

impl Watcher {
    async fn follow(mut self) -> Option<Watcher> {
        loop {
            // The API servers watch a kind at different members.
            if let Some(link) = self.run.connections.link(self.id, self.id.api_server + self.id.client) {
                match self.read_stream(&link).await {
                    Ok(End::Marker) => return Some(self),
                    Ok(End::Canceled) => return None,
                    Err(_) if link.is_killed() => {}
                    Err(why) => self.run.failure(format_args!("the watch of {}: {why}", self.prefix)),
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn read_stream(&mut self, link: &Link) -> Result<End, BoxError> {
        let mut stream = link.connection.stream(&link.connection.route("/etcdserverpb.Watch/Watch")?).await?;
        let create = WatchCreateRequest {
            key: self.prefix.clone().into(),
            range_end: prefix_end(&self.prefix),
            start_revision: self.sequence.next_revision(),
            prev_kv: true,
            progress_notify: true,
            ..Default::default()
        };
        stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
        loop {
            let response = WatchResponse::decode(stream.next().await?.ok_or("the stream has ended")?)?;
            if let ControlFlow::Break(end) = self.take(&response) {
                return Ok(end);
            }
        }
    }

    fn take(&mut self, response: &WatchResponse) -> ControlFlow<End> {
        if response.canceled {
            let WatchResponse { compact_revision, cancel_reason, .. } = response;
            let next = self.sequence.next_revision();
            self.violation(&format!(
                "canceled before revision {next}, compacted at {compact_revision} {cancel_reason}"
            ));
            return ControlFlow::Break(End::Canceled);
        }
        if response.events.is_empty() && !response.created {
            self.sequence.progress(response.header.as_ref().map_or(0, |header| header.revision));
        }
        let now = self.run.now();
        for event in &response.events {
            if event.kv.as_ref().is_some_and(|kv| kv.key.ends_with(END_MARKER.as_bytes())) {
                return ControlFlow::Break(End::Marker);
            }
            if let Err(why) = self.take_event(event, now) {
                self.violation(&why);
            }
        }
        ControlFlow::Continue(())
    }

    /// Looks only at the stamp of a value. The whole value is compared when the store is read at the end.
    fn take_event(&mut self, event: &Event, now: Duration) -> Result<(), String> {
        let kv = event.kv.as_ref().ok_or("an event without a key")?;
        let number = number_of(&kv.key).ok_or_else(|| format!("an event of the unknown key {:?}", kv.key))?;
        if event.event_type == EventType::Delete as i32 {
            self.run.recorder.borrow_mut().expired(now);
            self.sequence.delete(number, kv.mod_revision)?;
            let may_expire = self.run.leases_began.get().elapsed() >= self.run.plan.event_expiry(number);
            let is_right = self.kind == Kind::Event && may_expire;
            return if is_right { Ok(()) } else { Err(format!("object {number} was deleted before its time")) };
        }
        let version = kv.version as u32;
        self.sequence.put(number, Stored { revision: kv.mod_revision, version })?;
        let stamp = Stamp::of(&kv.value).filter(|stamp| stamp.version == version);
        let stamp = stamp.filter(|_| kv.value.len() == self.kind.value_bytes());
        if let Some(due) = stamp.ok_or_else(|| format!("version {version} of object {number} has a wrong value"))?.due {
            self.run.recorder.borrow_mut().watched(due, now);
        }
        Ok(())
    }

    fn violation(&self, why: &str) {
        self.run.violation(format_args!("API server {}, watch of {}: {why}", self.id.api_server, self.prefix));
    }
}
