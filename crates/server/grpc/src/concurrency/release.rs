//! Removes the key of a failed call from its queue, unless a retry with the same lease may have been granted the lock.
//! The README of this crate has the rules.

use super::queue::{self, QueuePosition};
use access::Credentials;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use member::caller_gone::CallerGone;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, LeaseRevokeRequest, TxnRequest, TxnResponse};
use proto::keys::{created_at, equals, prefix_end};
use telemetry::logging;
use telemetry::metrics::Op;

/// Releases what a call has acquired, if the call fails or its caller goes away before [`keep`](Self::keep).
pub struct ReleaseGuard {
    handle: MemberHandle,
    credentials: Credentials,
    prefix: Bytes,
    caller_gone: CallerGone,
    acquired: Option<Acquired>,
}

enum Acquired {
    /// A lease that this call granted. Revoking it also deletes the key.
    Lease(i64),
    /// A key, and the transaction in progress that succeeds if it creates the key.
    Creating(Bytes, BoxFuture<'static, Result<TxnResponse, Failure>>),
    /// A key and its create revision.
    Created(Bytes, i64),
    /// The same for a key that already existed, and for which this call has waited.
    Found(Bytes, i64),
}

impl ReleaseGuard {
    pub fn new(handle: &MemberHandle, credentials: &Credentials, prefix: Bytes) -> ReleaseGuard {
        let (handle, credentials) = (handle.clone(), credentials.clone());
        ReleaseGuard { handle, credentials, prefix, caller_gone: CallerGone::default(), acquired: None }
    }

    pub fn note_own_lease(&mut self, lease: i64) {
        self.acquired = Some(Acquired::Lease(lease));
    }

    /// Proposes the transaction that creates the key. If the caller goes away meanwhile, the guard awaits its outcome.
    pub async fn create(&mut self, key: &Bytes, request: TxnRequest) -> Result<TxnResponse, Failure> {
        let (handle, credentials) = (self.handle.clone(), self.credentials.clone());
        let creation = async move { queue::propose(&handle, &credentials, request).await };
        let creation = Box::pin(self.caller_gone.scope(creation));
        if matches!(self.acquired, Some(Acquired::Lease(_))) {
            return creation.await;
        }
        let Acquired::Creating(_, creation) = self.acquired.insert(Acquired::Creating(key.clone(), creation)) else {
            unreachable!("it was just inserted");
        };
        let outcome = creation.await;
        self.acquired = outcome.as_ref().ok().and_then(created_revision).map(|at| Acquired::Created(key.clone(), at));
        outcome
    }

    pub fn note_wait(&mut self, position: &QueuePosition) {
        self.acquired.get_or_insert_with(|| Acquired::Found(position.key.clone(), position.revision));
    }

    /// The call has succeeded: releases nothing.
    pub fn keep(mut self) {
        if let Some(Acquired::Created(_, revision)) = self.acquired.take() {
            self.handle.granted_locks().add(revision);
        }
    }
}

fn created_revision(response: &TxnResponse) -> Option<i64> {
    response.header.filter(|_| response.succeeded).map(|header| header.revision)
}

impl Acquired {
    async fn release(self, handle: &MemberHandle, credentials: &Credentials, prefix: &Bytes) -> Result<(), Failure> {
        let (key, revision, is_creator) = match self {
            Acquired::Lease(id) => {
                let request = Some(LeaseRevokeRequest { id });
                return credentials
                    .propose(handle, Op::LeaseRevoke, |entry| entry.lease_revoke = request)
                    .await
                    .map(drop);
            }
            Acquired::Creating(key, creation) => match created_revision(&creation.await?) {
                Some(revision) => (key, revision, true),
                None => return Ok(()),
            },
            Acquired::Created(key, revision) => (key, revision, true),
            Acquired::Found(key, revision) => (key, revision, false),
        };
        let delete = vec![Request::RequestDeleteRange(DeleteRangeRequest { key: key.clone(), ..Default::default() })];
        // Only members of this release rewrite an existing key before they grant the lock.
        let request = if is_creator && handle.status().get().are_peers_current {
            queue::if_then_else(equals(key, TargetUnion::ModRevision(revision)), delete, vec![])
        } else {
            let is_first = Compare {
                result: CompareResult::Greater as i32,
                range_end: prefix_end(prefix),
                ..created_at(prefix, revision - 1)
            };
            let unless_first = Request::RequestTxn(queue::if_then_else(is_first, vec![], delete));
            queue::if_then_else(created_at(&key, revision), vec![unless_first], vec![])
        };
        // No limit delays the deletion, because other callers wait for it.
        queue::propose(handle, credentials, request).await.map(drop)
    }
}

impl Drop for ReleaseGuard {
    fn drop(&mut self) {
        let Some(acquired) = self.acquired.take() else { return };
        self.caller_gone.note();
        let (handle, credentials, prefix) = (self.handle.clone(), self.credentials.clone(), self.prefix.clone());
        self.handle.cleanups().spawn(async move {
            if let Err(failure) = acquired.release(&handle, &credentials, &prefix).await {
                logging::warn(
                    "failed to leave a queue; the key is deleted when its lease expires",
                    &[("error", failure.to_string().into())],
                );
            }
        });
    }
}
