//! Leader election.

use std::collections::VecDeque;

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{DeleteRangeRequest, RangeResponse, TxnRequest, WatchCreateRequest};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;

use super::{Session, created_at, get, oldest_key, operation, prefix_end, put, session_key, wait_for_older_keys};
use crate::client::Client;
use crate::error::Error;
use crate::method::methods;
use crate::watch::{Watch, end_reason};

/// A candidate in an election. It is the leader once [`Election::campaign`] has returned.
pub struct Election<'a> {
    session: &'a Session,
    prefix: String,
    key: Bytes,
    revision: i64,
}

impl<'a> Election<'a> {
    /// Creates a candidate for the election `name`. It takes part after [`Election::campaign`].
    pub fn new(session: &'a Session, name: &str) -> Election<'a> {
        let key = session_key(name, session.lease());
        Election { session, prefix: name.to_owned(), key, revision: 0 }
    }

    /// The key of this candidate.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// Takes part with `value` and waits until this candidate is the leader.
    pub async fn campaign(&mut self, value: Bytes) -> Result<(), Error> {
        let client = self.session.client();
        let txn = TxnRequest {
            compare: vec![created_at(&self.key, 0)],
            success: vec![put(&self.key, value.clone(), self.session.lease())],
            failure: vec![operation(Request::RequestRange(get(&self.key)))],
        };
        let response = client.call(&methods::TXN, txn).await?;
        self.revision = response.header.as_ref().map_or(0, |header| header.revision);
        if !response.succeeded {
            let own_range = response.responses.into_iter().next().and_then(|response| response.response);
            if let Some(Response::ResponseRange(RangeResponse { kvs, .. })) = own_range
                && let Some(own) = kvs.first()
            {
                self.revision = own.create_revision;
                if own.value != value {
                    self.proclaim(value).await?;
                }
            }
        }
        wait_for_older_keys(client, &self.prefix, self.revision).await
    }

    /// Changes the value of the leader without a new election.
    pub async fn proclaim(&mut self, value: Bytes) -> Result<(), Error> {
        let txn = TxnRequest {
            compare: vec![created_at(&self.key, self.revision)],
            success: vec![put(&self.key, value, self.session.lease())],
            failure: Vec::new(),
        };
        let response = self.session.client().call(&methods::TXN, txn).await?;
        if response.succeeded { Ok(()) } else { Err(Error::ElectionLost) }
    }

    /// Gives up leadership or candidacy.
    pub async fn resign(&mut self) -> Result<(), Error> {
        let delete = DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() };
        let txn = TxnRequest {
            compare: vec![created_at(&self.key, self.revision)],
            success: vec![operation(Request::RequestDeleteRange(delete))],
            failure: Vec::new(),
        };
        self.session.client().call(&methods::TXN, txn).await.map(drop)
    }
}

/// Observes the leaders of an election and their values.
pub struct Observer {
    client: Client,
    prefix: String,
    /// The watch on the key of the current leader.
    current: Option<Watch>,
    /// Values that were received but not returned yet.
    pending: VecDeque<RangeResponse>,
}

impl Observer {
    /// Observes the election `name`.
    pub fn new(client: &Client, name: &str) -> Observer {
        Observer { client: client.clone(), prefix: name.to_owned(), current: None, pending: VecDeque::new() }
    }

    /// Waits for the next leader or value. Returns it like the response of a read.
    pub async fn next(&mut self) -> Result<RangeResponse, Error> {
        loop {
            if let Some(leader) = self.pending.pop_front() {
                return Ok(leader);
            }
            let Some(watch) = &mut self.current else {
                return self.current_leader().await;
            };
            let Some(response) = watch.next().await else {
                self.current = None;
                continue;
            };
            let response = response?;
            if response.canceled {
                return Err(end_reason(&response));
            }
            for event in response.events {
                if event.event_type == EventType::Delete as i32 {
                    self.current = None;
                    break;
                }
                let kvs = event.kv.into_iter().collect();
                self.pending.push_back(RangeResponse { header: response.header, kvs, ..RangeResponse::default() });
            }
        }
    }

    /// Returns the current leader, or waits for one.
    async fn current_leader(&mut self) -> Result<RangeResponse, Error> {
        let found = self.client.call(&methods::RANGE, oldest_key(&self.prefix)).await?;
        let revision = found.header.as_ref().map_or(0, |header| header.revision);
        let (header, leader) = match found.kvs.into_iter().next() {
            Some(leader) => (found.header, leader),
            None => self.next_leader(revision + 1).await?,
        };
        let create = WatchCreateRequest {
            key: leader.key.clone(),
            start_revision: revision.max(leader.mod_revision) + 1,
            ..WatchCreateRequest::default()
        };
        self.current = Some(self.client.watch(create));
        Ok(RangeResponse { header, kvs: vec![leader], ..RangeResponse::default() })
    }

    async fn next_leader(&self, from: i64) -> Result<(Option<proto::etcdserverpb::ResponseHeader>, KeyValue), Error> {
        let prefix = format!("{}/", self.prefix);
        let create = WatchCreateRequest {
            range_end: prefix_end(prefix.as_bytes()),
            key: prefix.into(),
            start_revision: from,
            ..WatchCreateRequest::default()
        };
        let mut watch = self.client.watch(create);
        while let Some(response) = watch.next().await {
            let response = response?;
            if response.canceled {
                return Err(end_reason(&response));
            }
            let put = response.events.into_iter().find(|event| event.event_type == EventType::Put as i32);
            if let Some(leader) = put.and_then(|event| event.kv) {
                return Ok((response.header, leader));
            }
        }
        Err(Error::ElectionLost)
    }
}
