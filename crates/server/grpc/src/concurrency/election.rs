//! The Election service.

use super::queue::{self, without_code};
use crate::call::admission::admit;
use crate::call::streams::ResponseStream;
use crate::call::streams::Termination;
use access::Credentials;
use bytes::Bytes;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use member::watch::key_watchers::{KeyNotice, KeyWatcher};
use mvcc::EventKind;
use proto::errors::ClientError;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{PutRequest, TxnResponse};
use proto::mvccpb::KeyValue;
use proto::v3electionpb::*;
use std::sync::Arc;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct ElectionService {
    pub handle: MemberHandle,
}

impl ElectionService {
    async fn win_election(
        &self,
        credentials: &Credentials,
        request: CampaignRequest,
    ) -> Result<CampaignResponse, Failure> {
        let handle = &self.handle;
        let CampaignRequest { name, lease, value } = request;
        let (position, mut guard) = queue::enqueue(handle, credentials, &name, lease, value.clone()).await?;
        if position.existing.as_ref().is_some_and(|kv| kv.value != value) {
            guard.release_on_drop(&position);
            self.put_value(credentials, &position.key, position.revision, position.lease, value).await?;
        }
        queue::wait_for_turn(handle, credentials, &name, &position, &mut guard).await?;
        guard.keep();
        let leader = LeaderKey { name, key: position.key, rev: position.revision, lease: position.lease };
        Ok(CampaignResponse { header: position.header, leader: Some(leader) })
    }

    /// Writes a value if the key still belongs to this campaign.
    async fn put_value(
        &self,
        credentials: &Credentials,
        key: &Bytes,
        revision: i64,
        lease: i64,
        value: Bytes,
    ) -> Result<TxnResponse, Failure> {
        let put = PutRequest { key: key.clone(), value, lease, ..Default::default() };
        let response =
            queue::txn(&self.handle, credentials, queue::created_at(key, revision), Op::RequestPut(put)).await?;
        if response.succeeded { Ok(response) } else { Err(ClientError::ElectionNotLeader.into()) }
    }
}

fn require_leader(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| without_code(ClientError::LeaderFieldMissing.into()))
}

impl ElectionService {
    pub async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        self.handle
            .unless_stopped(self.win_election(&credentials, request.into_inner()))
            .await
            .map(Response::new)
            .map_err(without_code)
    }

    pub async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let request = request.into_inner();
        let LeaderKey { key, rev, lease, .. } = require_leader(request.leader)?;
        let lease = queue::lease_or_own(&self.handle, &credentials, lease).await.map_err(without_code)?;
        let response = self.put_value(&credentials, &key, rev, lease, request.value).await.map_err(without_code)?;
        Ok(Response::new(ProclaimResponse { header: response.header }))
    }

    pub async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let prefix = queue::prefix(&request.into_inner().name);
        let found = queue::oldest(&self.handle, &credentials, &prefix).await.map_err(without_code)?;
        let leader = found.first.ok_or_else(|| without_code(ClientError::ElectionNoLeader.into()))?;
        Ok(Response::new(LeaderResponse { header: found.header, kv: Some(leader) }))
    }

    pub async fn observe(&self, request: Request<LeaderRequest>) -> Result<ResponseStream<LeaderResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let termination = Termination::of(&Arc::new(self.handle.clone()), request.metadata());
        let prefix = queue::prefix(&request.into_inner().name);
        let observer = Observer {
            watcher: self.handle.key_watchers.watch_prefix(prefix.clone()),
            handle: self.handle.clone(),
            credentials,
            prefix,
            leader: None,
            epoch: self.handle.shared.auth.guard.epoch(),
        };
        let leaders = futures_util::stream::unfold(Some((observer, termination)), |observing| async move {
            let (mut observer, mut termination) = observing?;
            let response = tokio::select! {
                biased;
                reason = termination.reason() => Err(status(reason)),
                response = observer.next() => response.map_err(without_code),
            };
            let rest = response.is_ok().then_some((observer, termination));
            Some((response, rest))
        });
        Ok(Box::pin(leaders))
    }

    pub async fn resign(&self, request: Request<ResignRequest>) -> Result<Response<ResignResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let LeaderKey { key, rev, .. } = require_leader(request.into_inner().leader)?;
        // Resigning succeeds even if the leadership was already lost.
        let response = queue::delete_created(&self.handle, &credentials, &key, rev).await.map_err(without_code)?;
        Ok(Response::new(ResignResponse { header: response.header }))
    }
}

/// Follows the leaders of one election.
struct Observer {
    handle: MemberHandle,
    credentials: Credentials,
    prefix: Bytes,
    watcher: KeyWatcher,
    /// The leader reported last.
    leader: Option<KeyValue>,
    /// The auth epoch at which the leader was read.
    epoch: u64,
}

impl Observer {
    /// The next leader, or the next value of the current one.
    async fn next(&mut self) -> Result<LeaderResponse, Failure> {
        loop {
            if self.leader.is_none() {
                self.epoch = self.handle.shared.auth.guard.epoch();
                let found = match queue::oldest(&self.handle, &self.credentials, &self.prefix).await {
                    // The stream outlives an election among the members, as a watch does.
                    Err(Failure::Client(ClientError::LeaderChanged)) => continue,
                    found => found?,
                };
                if let Some(kv) = found.first {
                    self.leader = Some(kv.clone());
                    return Ok(LeaderResponse { header: found.header, kv: Some(kv) });
                }
            }
            match self.watcher.next().await {
                KeyNotice::Missed => self.leader = None,
                KeyNotice::Changed(event) => {
                    let Some(leader) = self.leader.as_ref().filter(|leader| leader.key == event.kv.key) else {
                        continue;
                    };
                    if event.kv.mod_revision <= leader.mod_revision {
                        continue;
                    }
                    match event.kind {
                        // The permission to read may be gone. Reading the leader again checks it.
                        EventKind::Put if self.epoch != self.handle.shared.auth.guard.epoch() => self.leader = None,
                        EventKind::Put => return Ok(self.value_changed(event.kv)),
                        EventKind::Delete => self.leader = None,
                    }
                }
            }
        }
    }

    /// Reports a new value of the current leader.
    fn value_changed(&mut self, kv: KeyValue) -> LeaderResponse {
        self.leader = Some(kv.clone());
        let header = self.handle.header(&self.handle.view(), kv.mod_revision);
        LeaderResponse { header: Some(header), kv: Some(kv) }
    }
}
