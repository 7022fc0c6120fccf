//! An API server with one connection to etcd.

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
use std::time::Duration;
use tokio::task::JoinSet;

/// Objects in a page of a list.
const PAGE_KEYS: i64 = 500;
/// Kinds of objects that nobody changes during the measurement. API servers watch them as well.
const QUIET_KINDS: usize = 97;
/// Objects, and bytes, in a transaction that creates them.
const CREATED_KEYS: u64 = 100;
const CREATED_BYTES: u64 = 64 << 10;
const CREATING_CALLS: usize = 32;

pub struct ApiServer {
    connection: Connection,
    objects: Arc<Objects>,
    range: Route,
    stream: Route,
    txn: Route,
    /// The revision and the next key of the list that [`Work::ListPage`] continues.
    list: tokio::sync::Mutex<(i64, Bytes)>,
}

impl ApiServer {
    pub async fn connect(url: &str, objects: Arc<Objects>) -> Result<ApiServer, BoxError> {
        let connection = Connection::open(url).await?;
        Ok(ApiServer {
            objects,
            range: connection.route("/etcdserverpb.KV/Range")?,
            stream: connection.route("/etcdserverpb.KV/RangeStream")?,
            txn: connection.route("/etcdserverpb.KV/Txn")?,
            connection,
            list: Default::default(),
        })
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
        let response = self.connection.call(&self.txn, &TxnRequest { success, ..Default::default() }).await?;
        let revision = TxnResponse::decode(response)?.header.map_or(0, |header| header.revision);
        numbers.for_each(|number| self.objects.set_revision(kind, number, revision));
        Ok(())
    }

    pub async fn send(&self, work: Work, number: u64) -> Result<(), BoxError> {
        // Successive requests are for objects that are far apart.
        let number = |kind| number.wrapping_mul(2_654_435_761) % self.objects.count(kind);
        match work {
            Work::Renew => self.update(Kind::NodeLease, number(Kind::NodeLease)).await,
            Work::UpdatePod => self.update(Kind::Pod, number(Kind::Pod)).await,
            Work::GetPod => {
                let key = self.objects.key(Kind::Pod, number(Kind::Pod));
                let response = self.read(&RangeRequest { key, ..Default::default() }).await?;
                if response.kvs.len() == 1 { Ok(()) } else { Err("a pod was not found".into()) }
            }
            Work::ListPage => {
                let mut list = self.list.lock().await;
                *list = self.read_page(Kind::Pod, list.0, list.1.clone()).await?.unwrap_or_default();
                Ok(())
            }
        }
    }

    /// Changes an object if its revision is still the known one, and otherwise learns the current one and tries again.
    async fn update(&self, kind: Kind, number: u64) -> Result<(), BoxError> {
        let key = self.objects.key(kind, number);
        loop {
            let compare = Compare {
                result: CompareResult::Equal as i32,
                target: CompareTarget::Mod as i32,
                key: key.clone(),
                target_union: Some(TargetUnion::ModRevision(self.objects.revision(kind, number))),
                ..Default::default()
            };
            let put = PutRequest { key: key.clone(), value: self.objects.value(kind), ..Default::default() };
            let get = RangeRequest { key: key.clone(), ..Default::default() };
            let request = TxnRequest {
                compare: vec![compare],
                success: vec![op(Request::RequestPut(put))],
                failure: vec![op(Request::RequestRange(get))],
            };
            let response = TxnResponse::decode(self.connection.call(&self.txn, &request).await?)?;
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

    async fn read(&self, request: &RangeRequest) -> Result<RangeResponse, BoxError> {
        Ok(RangeResponse::decode(self.connection.call(&self.range, request).await?)?)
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
        let response = self.read(&request).await?;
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
                self.connection.drain(&self.stream, &all).await?;
                continue;
            }
            let mut next = Some(Default::default());
            while let Some((revision, key)) = next {
                next = self.read_page(kind, revision, key).await?;
            }
        }
        Ok(())
    }

    /// Watches all kinds of objects on one stream.
    pub async fn open_watches(&self) -> Result<Watches, BoxError> {
        let mut stream = self.connection.stream(&self.connection.route("/etcdserverpb.Watch/Watch")?).await?;
        let quiet = (0..QUIET_KINDS).map(|number| format!("/registry/kind-{number:02}/"));
        for prefix in Kind::ALL.map(|kind| kind.prefix().to_owned()).into_iter().chain(quiet) {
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
        }
        Ok(Watches { stream, objects: self.objects.clone() })
    }
}

/// The watches of an API server.
pub struct Watches {
    stream: Stream,
    objects: Arc<Objects>,
}

impl Watches {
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

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// The end of the range of a prefix that ends with a slash.
fn prefix_end(prefix: &str) -> Bytes {
    format!("{}0", prefix.trim_end_matches('/')).into()
}
