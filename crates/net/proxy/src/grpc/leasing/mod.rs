//! Serves linearizable reads from a cache (`--experimental-leasing-prefix`).
//!
//! When the proxy reads a key, it becomes the key's owner: it creates an ownership entry below the prefix, which is
//! attached to the lease of its session. Writers that follow the protocol change a key only if no other client has an
//! entry for it; otherwise they first ask the owner to release it. So the value that the owner has read stays current
//! until the owner changes or releases the key. Writers that bypass the protocol break this guarantee.
//!
//! The proxy only owns keys that exist and have no lease. These change only through requests that name them.

mod cache;
mod ownership_keys;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, keep_alive_once, methods};
use futures_util::future::ready;
use futures_util::{StreamExt, TryStreamExt, stream};
use nonpoison::Mutex;
use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tonic::Status;

use self::cache::{CachedValue, LeasingCache, Lookup};
use self::ownership_keys::{OwnershipKeys, REVOKE, compare_create_revision, found_keys, range_op, unwrap_response};
use super::call::{Call, Caller, with_deadline};
use super::metrics::Metrics;
use super::range_cache::written_keys;
use super::upstream::Upstream;
use proto::calls::Method;

/// The time to live of a session, as in etcd's clients. After a crash, the proxy's keys can't be changed for up to this
/// time.
const LEASE_TTL_SECS: i64 = 60;
const RENEW_INTERVAL: Duration = Duration::from_secs(20);
/// How long a session is valid after a renewal was sent. The lease lives longer, which allows for clocks that differ.
const SESSION_TRUST: Duration = Duration::from_secs(50);
/// The delay before a new session, and before a failed request is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a change waits for the release of a key before it tries again.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of keys whose release a change requests concurrently.
const CONCURRENT_REVOCATIONS: usize = 16;
/// The timeout for revoking the lease of a session that has ended.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Acquires, caches and releases keys.
pub struct Leasing {
    ownership_keys: OwnershipKeys,
    upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    cache: Mutex<LeasingCache>,
    /// Notifies changes when an ownership entry was deleted.
    released: Notify,
}

/// A change in progress. Reads of its keys are forwarded until it is dropped.
struct WriteGuard<'a>(&'a Leasing, u64);

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        self.0.cache.lock().end_write(self.1);
    }
}

/// An acquisition in progress. If the call is canceled, the acquisition fails.
struct AcquisitionGuard<'a> {
    leasing: &'a Leasing,
    number: u64,
    found: Option<(i64, CachedValue)>,
}

impl Drop for AcquisitionGuard<'_> {
    fn drop(&mut self) {
        self.leasing.cache.lock().end_acquisition(self.number, self.found.take(), Instant::now());
    }
}

/// The result of reading a key. `entry` is the revision of the ownership entry, if the proxy owns the key.
struct Acquired {
    header: ResponseHeader,
    kv: Option<KeyValue>,
    entry: Option<i64>,
}

fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(format!("grpc: failed to unmarshal the message: {error}"))
}

/// Whether this is a linearizable read of one key at the current revision. Options like `keys_only` are allowed.
fn is_current_key_read(range: &RangeRequest) -> bool {
    let RangeRequest { key, range_end, revision, serializable, .. } = range;
    let windows =
        [range.min_mod_revision, range.max_mod_revision, range.min_create_revision, range.max_create_revision];
    !key.is_empty() && range_end.is_empty() && *revision <= 0 && !serializable && windows == [0; 4]
}

/// The response to a read of one key.
fn range_response(range: &RangeRequest, header: ResponseHeader, kv: Option<KeyValue>) -> Bytes {
    let mut kvs = Vec::from_iter(kv);
    let count = i64::from(!kvs.is_empty());
    if range.count_only {
        kvs.clear();
    }
    if range.keys_only {
        kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
    }
    RangeResponse { header: Some(header), kvs, more: false, count }.encode_to_vec().into()
}

impl Leasing {
    pub fn new(namespace: &str, prefix: &str, upstream: Arc<Upstream>, metrics: Arc<Metrics>) -> Arc<Leasing> {
        let ownership_keys = OwnershipKeys::new(namespace, prefix);
        Arc::new(Leasing { ownership_keys, upstream, metrics, cache: Mutex::default(), released: Notify::new() })
    }

    /// Sends a transaction on behalf of a caller.
    async fn txn(&self, call: &Call, txn: &TxnRequest) -> Result<TxnResponse, Status> {
        let method = Method::Txn;
        let call = Call { method, message: txn.encode_to_vec().into(), ..call.clone() };
        // As a copy, so that cached values keep no charge of the caller.
        TxnResponse::decode(&self.upstream.call(&call).await?[..]).map_err(malformed)
    }

    /// Sends a transaction of the proxy itself.
    async fn own_txn(&self, txn: &TxnRequest) -> Result<TxnResponse, client::Error> {
        self.upstream.run_own(|client| async move { client.call(&methods::TXN, txn.clone()).await }).await
    }

    /// Serves a read from the cache, or acquires its key. `None` if the read must be forwarded. Calls with credentials
    /// are always forwarded, because the cluster must check their permissions.
    pub async fn range(&self, call: &Call, range: &RangeRequest) -> Option<Bytes> {
        if !is_current_key_read(range) || call.caller() != Caller::default() {
            return None;
        }
        // Taken before the lookup: a value that is in the cache afterwards is still current at this revision.
        let newest = self.upstream.latest_header.header();
        let lookup = self.cache.lock().lookup(&range.key, Instant::now());
        match lookup {
            Lookup::Forward => None,
            Lookup::CachedValue(CachedValue { kv, header }) => {
                self.metrics.cache_hit();
                let header = if newest.revision > header.revision { newest } else { header };
                Some(range_response(range, header, Some(kv)))
            }
            Lookup::Acquire { number, lease } => {
                self.metrics.cache_miss();
                let mut acquisition = AcquisitionGuard { leasing: self, number, found: None };
                let Acquired { header, kv, entry } = self.acquire(call, &range.key, lease).await?;
                acquisition.found = entry.zip(kv.clone().map(|kv| CachedValue { kv, header }));
                Some(range_response(range, header, kv))
            }
        }
    }

    /// Reads a key, and acquires it if it has no owner and the proxy may own it. `None` after an error.
    async fn acquire(&self, call: &Call, key: &Bytes, lease: i64) -> Option<Acquired> {
        let ownership_key = self.ownership_keys.ownership_key(key);
        let entry = PutRequest { key: ownership_key.clone(), lease, ..PutRequest::default() };
        let no_lease = proto::keys::equals(key.clone(), TargetUnion::Lease(0));
        let txn = TxnRequest {
            compare: vec![
                compare_create_revision(ownership_key.clone(), Bytes::new(), CompareResult::Equal, 0),
                compare_create_revision(key.clone(), Bytes::new(), CompareResult::Greater, 0),
                no_lease,
            ],
            success: vec![range_op(key.clone(), Bytes::new()), RequestOp { request: Some(Request::RequestPut(entry)) }],
            failure: vec![range_op(key.clone(), Bytes::new()), range_op(ownership_key.clone(), Bytes::new())],
        };
        let response = self.txn(call, &txn).await.ok()?;
        let header = response.header?;
        let succeeded = response.succeeded;
        let mut kv = None;
        let mut entry = succeeded.then_some(header.revision);
        for found in found_keys(response) {
            if found.key == *key {
                kv = Some(found);
            } else if found.lease == lease && found.value.is_empty() {
                // The proxy already owned the key.
                entry = Some(found.create_revision);
            }
        }
        let entry = entry.filter(|_| kv.as_ref().is_some_and(|kv| kv.lease == 0));
        Some(Acquired { header, kv, entry })
    }

    /// Applies a change once no other client owns its keys. `None` if the call must be forwarded, because it changes
    /// nothing or is invalid.
    pub async fn write(&self, call: &Call) -> Result<Option<Bytes>, Status> {
        let keys = written_keys(call.method, &call.message);
        let message = call.message.clone();
        let change = match call.method {
            Method::Put => PutRequest::decode(message).map(Request::RequestPut),
            Method::DeleteRange => DeleteRangeRequest::decode(message).map(Request::RequestDeleteRange),
            _ => TxnRequest::decode(message).map(Request::RequestTxn),
        };
        let change = change.map_err(malformed)?;
        if keys.is_empty() || keys.iter().any(|keys| keys.0.is_empty()) {
            return Ok(None);
        }
        let _guard = WriteGuard(self, self.cache.lock().begin_write(keys.clone()));
        loop {
            let mut released = std::pin::pin!(self.released.notified());
            released.as_mut().enable();
            let guarded = self
                .ownership_keys
                .guarded_write(change.clone(), &keys, |key| self.cache.lock().ownership_revision(key));
            let response = self.txn(call, &guarded).await?;
            if response.succeeded {
                return Ok(unwrap_response(response));
            }
            let entries: Vec<KeyValue> = found_keys(response).collect();
            let revocations =
                stream::iter(entries).map(|entry| self.revoke(call, entry)).buffer_unordered(CONCURRENT_REVOCATIONS);
            if revocations.try_fold(false, |any, one| ready(Ok(any | one))).await? {
                // After this interval, the loop tries again.
                let _notified =
                    with_deadline(call.deadline, tokio::time::timeout(RELEASE_POLL_INTERVAL, released)).await?;
            }
        }
    }

    /// Asks the owner of an entry to release the key. Returns whether the caller must wait for that, because the owner
    /// is another client.
    async fn revoke(&self, call: &Call, entry: KeyValue) -> Result<bool, Status> {
        // An entry without a lease has no owner.
        if entry.lease == 0 || entry.lease == self.cache.lock().lease() {
            self.disown(&entry);
            self.txn(call, &self.ownership_keys.release(&entry)).await?;
            return Ok(false);
        }
        if entry.value != REVOKE {
            self.txn(call, &self.ownership_keys.revocation(&entry)).await?;
        }
        Ok(true)
    }

    fn disown(&self, entry: &KeyValue) {
        if let Some(key) = self.ownership_keys.owned_key(&entry.key) {
            self.cache.lock().disown(&key, Instant::now());
        }
    }

    /// Keeps a session open until `stop` is set.
    pub async fn run(self: &Arc<Self>, mut stop: watch::Receiver<bool>) {
        loop {
            let ended = tokio::select! {
                ended = self.upstream.run_own(|client| self.session(client)) => ended,
                _ = stop.wait_for(|stop| *stop) => Ok(()),
            };
            let id = self.cache.lock().lease();
            self.cache.lock().end_session();
            if id != 0 {
                self.revoke_session(id, &stop).await;
            }
            if *stop.borrow() {
                return;
            }
            let error = ended.err().map(|error| error.to_string()).unwrap_or_default();
            tracing::warn!(error, "the leasing session has ended; starting a new one");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Nobody can change the keys of a session until its lease is gone. A session often ends with the leader, so one attempt is
    /// not enough.
    async fn revoke_session(&self, id: i64, stop: &watch::Receiver<bool>) {
        let expiry = Instant::now() + Duration::from_secs(LEASE_TTL_SECS.unsigned_abs());
        while Instant::now() < expiry {
            let deadline = Instant::now() + REVOKE_TIMEOUT;
            let client = self.upstream.client().until(Some(deadline));
            let error = client.call(&methods::LEASE_REVOKE, LeaseRevokeRequest { id }).await.err();
            if error.is_none_or(|error| error.known() == Some(ClientError::LeaseNotFound)) || *stop.borrow() {
                return;
            }
            tokio::time::sleep_until(deadline).await;
        }
        tracing::warn!(lease = id, "cannot revoke the leasing session; its keys stay locked until its lease expires");
    }

    async fn session(self: &Arc<Self>, client: Client) -> Result<(), client::Error> {
        let began = Instant::now();
        let granted = client.call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl: LEASE_TTL_SECS, id: 0 }).await?;
        self.cache.lock().set_session(granted.id, began + SESSION_TRUST);
        let revision = granted.header.map_or(0, |header| header.revision);
        tokio::select! {
            ended = self.renew(&client, granted.id) => Err(ended),
            ended = self.watch_ownership(&client, revision + 1) => ended,
        }
    }

    /// Renews the lease until it no longer exists.
    async fn renew(&self, client: &Client, lease: i64) -> client::Error {
        let mut next = Instant::now() + RENEW_INTERVAL;
        loop {
            tokio::time::sleep_until(next).await;
            let sent = Instant::now();
            match keep_alive_once(client, lease).await {
                Ok(_) => {
                    self.cache.lock().set_session(lease, sent + SESSION_TRUST);
                    next = sent + RENEW_INTERVAL;
                }
                Err(error) if error.known() == Some(ClientError::LeaseNotFound) => return error,
                // If no renewal succeeds, the session becomes invalid by itself.
                Err(error) => {
                    tracing::warn!(%error, "failed to renew the lease of the leasing session");
                    next = Instant::now() + RETRY_DELAY;
                }
            }
        }
    }

    /// Watches the ownership entries: releases keys when other clients ask for it, and notices when others release
    /// theirs.
    async fn watch_ownership(self: &Arc<Self>, client: &Client, start_revision: i64) -> Result<(), client::Error> {
        let (key, range_end) = self.ownership_keys.all();
        let create = WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let mut watch = client.watch(create);
        while let Some(response) = watch.next().await {
            let response = response?;
            if response.canceled {
                return Err(client::end_reason(&response));
            }
            for event in response.events {
                let (kind, Some(entry)) = (event.event_type(), event.kv) else { continue };
                if kind == EventType::Delete {
                    self.disown(&entry);
                    self.released.notify_waiters();
                } else if entry.value == REVOKE && entry.lease == self.cache.lock().lease() {
                    self.disown(&entry);
                    tokio::spawn(self.clone().release(entry));
                }
            }
        }
        Ok(())
    }

    /// Deletes an ownership entry because another client waits for it. Retries until the session ends, which deletes
    /// it, too.
    async fn release(self: Arc<Self>, entry: KeyValue) {
        while entry.lease == self.cache.lock().lease()
            && self.own_txn(&self.ownership_keys.release(&entry)).await.is_err()
        {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
