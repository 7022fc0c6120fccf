//! A distributed lock.

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{DeleteRangeRequest, RangeResponse, ResponseHeader, ResponseOp, TxnRequest};

use super::{Session, created_at, get, oldest_key, operation, put, session_key, wait_for_older_keys};
use crate::error::Error;
use crate::method::methods;

/// A lock that one session holds at a time.
pub struct Mutex<'a> {
    session: &'a Session,
    prefix: String,
    key: Bytes,
    revision: i64,
    header: Option<ResponseHeader>,
}

impl<'a> Mutex<'a> {
    /// Creates the lock `name`, which is not acquired yet.
    pub fn new(session: &'a Session, name: &str) -> Mutex<'a> {
        let key = session_key(name, session.lease());
        Mutex { session, prefix: name.to_owned(), key, revision: 0, header: None }
    }

    /// The key of this session.
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// The response header of the request that acquired the lock.
    pub fn header(&self) -> Option<&ResponseHeader> {
        self.header.as_ref()
    }

    /// Acquires the lock. Returns [`Error::SessionExpired`] if the lease expires meanwhile.
    pub async fn lock(&mut self) -> Result<(), Error> {
        let client = self.session.client();
        let first = || operation(Request::RequestRange(oldest_key(&self.prefix)));
        let txn = TxnRequest {
            compare: vec![created_at(&self.key, 0)],
            success: vec![put(&self.key, Bytes::new(), self.session.lease()), first()],
            failure: vec![operation(Request::RequestRange(get(&self.key))), first()],
        };
        let response = client.call(&methods::TXN, txn).await?;
        let written = response.header.as_ref().map_or(0, |header| header.revision);
        let own = if response.succeeded { None } else { range(response.responses.first()) };
        self.revision = own.and_then(|range| range.kvs.first()).map_or(written, |kv| kv.create_revision);
        let owner = range(response.responses.get(1)).and_then(|range| range.kvs.first());
        if owner.is_none_or(|owner| owner.create_revision == self.revision) {
            self.header = response.header;
            return Ok(());
        }
        if let Err(error) = wait_for_older_keys(client, &self.prefix, self.revision).await {
            // Only the first error matters; the key is deleted with the lease in any case.
            let _also_failed = self.unlock().await;
            return Err(error);
        }
        let own = client.call(&methods::RANGE, get(&self.key)).await?;
        if own.kvs.is_empty() {
            return Err(Error::SessionExpired);
        }
        self.header = own.header;
        Ok(())
    }

    /// Releases the lock, or stops waiting for it.
    pub async fn unlock(&mut self) -> Result<(), Error> {
        let request = DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() };
        self.session.client().call(&methods::DELETE_RANGE, request).await.map(drop)
    }
}

fn range(response: Option<&ResponseOp>) -> Option<&RangeResponse> {
    match response?.response.as_ref()? {
        Response::ResponseRange(range) => Some(range),
        _ => None,
    }
}
