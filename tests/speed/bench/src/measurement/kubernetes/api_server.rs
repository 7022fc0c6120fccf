//! An API server. It has a client for each kind of object, and each client has a connection to every member.

use super::{Kind, Objects, Work, histogram, record};
use crate::BoxError;
use crate::grpc::{Connection, Route, Stream};
use bytes::Bytes;
use hdrhistogram::Histogram;
use prost::Message;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;

/// Objects in a page of a list.
const PAGE_KEYS: i64 = 500;
/// As `tests/compatibility/kubernetes/measure` counts them. The first clients are those of [`Kind::ALL`]. The last one, for events, has no
/// watch. Nobody changes the kinds of the others.
pub const CLIENTS: usize = 70;
pub const WATCHES: usize = 62;
const EVENT_BYTES: usize = 512;
/// Objects, and bytes, in a transaction that creates them.
const CREATED_KEYS: u64 = 100;
const CREATED_BYTES: u64 = 64 << 10;
const CREATING_CALLS: usize = 32;

pub struct ApiServer {
    number: usize,
    clients: Vec<Client>,
    objects: Arc<Objects>,
}

/// Like Go's client, it calls the members in turn.
struct Client {
    links: Vec<Link>,
    calls: AtomicUsize,
}

struct Link {
    connection: Connection,
    range: Route,
    stream: Route,
    txn: Route,
}

impl Client {
    async fn connect(urls: &[String], first: usize) -> Result<Client, BoxError> {
        let mut links = Vec::new();
        for url in urls {
            let connection = Connection::open(url).await?;
            links.push(Link {
                range: connection.route("/etcdserverpb.KV/Range")?,
                stream: connection.route("/etcdserverpb.KV/RangeStream")?,
                txn: connection.route("/etcdserverpb.KV/Txn")?,
                connection,
            });
        }
        Ok(Client { links, calls: first.into() })
    }

    fn link(&self) -> &Link {
        &self.links[self.calls.fetch_add(1, Ordering::Relaxed) % self.links.len()]
    }

    async fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, BoxError> {
        let link = self.link();
        Ok(TxnResponse::decode(link.connection.call(&link.txn, request).await?)?)
    }

    async fn range(&self, request: &RangeRequest) -> Result<RangeResponse, BoxError> {
        let link = self.link();
        Ok(RangeResponse::decode(link.connection.call(&link.range, request).await?)?)
    }
}

impl ApiServer {
    /// API servers with different numbers watch a kind at different members.
    pub async fn connect(urls: &[String], number: usize, objects: Arc<Objects>) -> Result<ApiServer, BoxError> {
        let mut clients = Vec::new();
        for client in 0..CLIENTS {
            clients.push(Client::connect(urls, number + client).await?);
        }
        Ok(ApiServer { number, clients, objects })
    }

    fn client(&self, kind: Kind) -> &Client {
        &self.clients[kind as usize]
    }

    /// Creates all objects.
    pub async fn write_all(self: &Arc<Self>) -> Result<(), BoxError> {
        let mut calls = JoinSet::new();
        for kind in Kind::ALL {
            let value = self.objects.value(kind);
            let each = (CREATED_BYTES / value.len() as u64).clamp(1, CREATED_KEYS);
            for first in (0..self.objects.count(kind)).step_by(each as usize) {
                let last = (first + each).min(self.objects.count(kind));
                let (api_server, value) = (self.clone(), value.clone());
                calls.spawn(async move { api_server.create(kind, first..last, value).await });
                if calls.len() >= CREATING_CALLS {
                    calls.join_next().await.ok_or("no call is open")???;
                }
            }
        }
        while let Some(done) = calls.join_next().await {
            done??;
        }
        Ok(())
    }

    async fn create(&self, kind: Kind, numbers: std::ops::Range<u64>, value: Bytes) -> Result<(), BoxError> {
        let put =
            |number| PutRequest { key: self.objects.key(kind, number), value: value.clone(), ..Default::default() };
        let success = numbers.clone().map(|number| op(Request::RequestPut(put(number)))).collect();
        let response = self.client(kind).txn(&TxnRequest { success, ..Default::default() }).await?;
        let revision = response.header.map_or(0, |header| header.revision);
        numbers.for_each(|number| self.objects.set_revision(kind, number, revision));
        Ok(())
    }

    pub async fn send(&self, work: Work, request: u64) -> Result<(), BoxError> {
        // Successive requests are for objects that are far apart.
        let number = |kind| request.wrapping_mul(2_654_435_761) % self.objects.count(kind);
        match work {
            Work::Renew => self.update(Kind::NodeLease, number(Kind::NodeLease)).await,
            Work::UpdatePod => self.update(Kind::Pod, number(Kind::Pod)).await,
            Work::GetPod => {
                let key = self.objects.key(Kind::Pod, number(Kind::Pod));
                let response = self.client(Kind::Pod).range(&RangeRequest { key, ..Default::default() }).await?;
                if response.kvs.len() == 1 { Ok(()) } else { Err("a pod was not found".into()) }
            }
            Work::CreateEvent => {
                let key = format!("/registry/events/default/event-{request:09}").into();
                let response = self.clients[CLIENTS - 1].txn(&put_if(key, 0, vec![b'v'; EVENT_BYTES].into())).await?;
                if response.succeeded { Ok(()) } else { Err("an event exists already".into()) }
            }
        }
    }

    /// Changes an object if its revision is still the known one, and otherwise learns the current one and tries again.
    async fn update(&self, kind: Kind, number: u64) -> Result<(), BoxError> {
        let key = self.objects.key(kind, number);
        loop {
            let request = put_if(key.clone(), self.objects.revision(kind, number), self.objects.value(kind));
            let response = self.client(kind).txn(&request).await?;
            if response.succeeded {
                let revision = response.header.map_or(0, |header| header.revision);
                self.objects.set_revision(kind, number, revision);
                return Ok(());
            }
            let current = match response.responses.into_iter().next().and_then(|response| response.response) {
                Some(Response::ResponseRange(range)) => range.kvs.first().map(|kv| kv.mod_revision),
                _ => None,
            };
            self.objects.set_revision(kind, number, current.ok_or("an object is gone")?);
        }
    }

    /// Reads a page at a revision; the first one at the latest revision, 0. Returns what the next page begins with.
    async fn read_page(&self, kind: Kind, revision: i64, key: Bytes) -> Result<Option<(i64, Bytes)>, BoxError> {
        let request = RangeRequest {
            key: if key.is_empty() { kind.prefix().into() } else { key },
            range_end: prefix_end(kind.prefix()),
            limit: PAGE_KEYS,
            revision,
            ..Default::default()
        };
        let response = self.client(kind).range(&request).await?;
        let Some(last) = response.kvs.last().filter(|_| response.more) else { return Ok(None) };
        let revision = if revision == 0 { response.header.map_or(0, |header| header.revision) } else { revision };
        Ok(Some((revision, [&last.key[..], b"\0"].concat().into())))
    }

    /// Reads all objects, in pages or, where the server can, as streams.
    pub async fn fill_caches(&self, is_streamed: bool) -> Result<(), BoxError> {
        for kind in Kind::ALL {
            if is_streamed {
                let all = RangeRequest {
                    key: kind.prefix().into(),
                    range_end: prefix_end(kind.prefix()),
                    ..Default::default()
                };
                let link = self.client(kind).link();
                link.connection.drain(&link.stream, &all).await?;
                continue;
            }
            let mut next = Some(Default::default());
            while let Some((revision, key)) = next {
                next = self.read_page(kind, revision, key).await?;
            }
        }
        Ok(())
    }

    /// Opens a stream for each watched kind.
    pub async fn open_watches(&self) -> Result<Vec<Watch>, BoxError> {
        let quiet = (Kind::ALL.len()..WATCHES).map(|number| format!("/registry/kind-{number:02}/"));
        let prefixes = Kind::ALL.map(|kind| kind.prefix().to_owned()).into_iter().chain(quiet);
        let mut watches = Vec::new();
        for (number, (client, prefix)) in self.clients.iter().zip(prefixes).enumerate() {
            let connection = &client.links[(self.number + number) % client.links.len()].connection;
            let mut stream = connection.stream(&connection.route("/etcdserverpb.Watch/Watch")?).await?;
            let create = WatchCreateRequest {
                range_end: prefix_end(&prefix),
                key: prefix.into(),
                prev_kv: true,
                progress_notify: true,
                ..Default::default()
            };
            stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })?;
            let response = stream.next().await?.ok_or("the stream has ended")?;
            if !WatchResponse::decode(response)?.created {
                return Err("no watcher was created".into());
            }
            watches.push(Watch { stream, objects: self.objects.clone() });
        }
        Ok(watches)
    }
}

/// The watch of one kind.
pub struct Watch {
    stream: Stream,
    objects: Arc<Objects>,
}

impl Watch {
    /// Receives events for this time. Returns how long after its request each event arrived.
    pub async fn record_delays(mut self, time: Duration) -> Result<Histogram<u64>, BoxError> {
        let (end, mut delays) = (tokio::time::Instant::now() + time, histogram()?);
        while let Ok(message) = tokio::time::timeout_at(end, self.stream.next()).await {
            for event in WatchResponse::decode(message?.ok_or("the stream has ended")?)?.events {
                let age_us = event.kv.and_then(|kv| self.objects.age_us(&kv.value)).ok_or("an event without a time")?;
                record(&mut delays, Duration::from_micros(age_us))?;
            }
        }
        Ok(delays)
    }
}

/// Writes the key if its last change has this revision, and otherwise reads it.
fn put_if(key: Bytes, revision: i64, value: Bytes) -> TxnRequest {
    put_if_with_lease(key, revision, value, 0)
}

/// Like [`put_if`]; lease 0 is none.
pub fn put_if_with_lease(key: Bytes, revision: i64, value: Bytes, lease: i64) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Mod as i32,
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Default::default()
    };
    let put = PutRequest { key: key.clone(), value, lease, ..Default::default() };
    let get = RangeRequest { key, ..Default::default() };
    TxnRequest {
        compare: vec![compare],
        success: vec![op(Request::RequestPut(put))],
        failure: vec![op(Request::RequestRange(get))],
    }
}

pub fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// The end of the range of a prefix that ends with a slash.
pub fn prefix_end(prefix: &str) -> Bytes {
    format!("{}0", prefix.trim_end_matches('/')).into()
}
