//! The Election service.

use super::queue::{self, without_code};
use crate::call::admission::admit;
use crate::call::streams::ResponseStream;
use crate::call::streams::Termination;
use crate::handlers::peer_of;
use crate::kv::throttle::Origin;
use access::Credentials;
use admission::holdings::Watchers;
use bytes::Bytes;
use member::failure::{Failure, status};
use member::handle::{MemberHandle, on_reader_thread};
use proto::errors::ClientError;
use proto::etcdserverpb::{PutRequest, TxnResponse};
use proto::mvccpb::KeyValue;
use proto::v3electionpb::*;
use std::sync::Arc;
use tonic::{Request, Response, Status};
use watchers::key_watchers::{KeyNotice, KeyWatcher};

#[derive(Clone)]
pub struct ElectionService {
    pub handle: MemberHandle,
}

impl ElectionService {
    async fn win_election(&self, origin: Origin<'_>, request: CampaignRequest) -> Result<CampaignResponse, Failure> {
        let CampaignRequest { name, lease, value } = request;
        loop {
            let (position, mut guard) = queue::enqueue(origin, &name, lease, value.clone()).await?;
            let (key, rev) = (position.key.clone(), position.revision);
            let has_other_value = position.existing.as_ref().is_some_and(|kv| kv.value != value);
            if has_other_value {
                guard.note_wait(&position);
                let put = PutRequest { key: key.clone(), value: value.clone(), lease, ..Default::default() };
                if !queue::put_created(origin, put, rev).await?.succeeded {
                    continue;
                }
            }
            queue::wait_for_turn(origin, &name, &position, &mut guard).await?;
            if position.is_there(origin.handle) && (has_other_value || queue::claim(origin, &position).await?) {
                guard.keep();
                let leader = LeaderKey { name, key, rev, lease: position.lease };
                return Ok(CampaignResponse { header: position.header, leader: Some(leader) });
            }
            // Otherwise another call with this lease has deleted the key.
            if origin.handle.view().leases().get(position.lease).is_none() {
                return Err(ClientError::SessionExpired.into());
            }
        }
    }

    /// Writes a value if the key still belongs to this campaign.
    async fn put_value(
        &self,
        origin: Origin<'_>,
        key: &Bytes,
        revision: i64,
        lease: i64,
        value: Bytes,
    ) -> Result<TxnResponse, Failure> {
        let put = PutRequest { key: key.clone(), value, lease, ..Default::default() };
        let response = queue::put_created(origin, put, revision).await?;
        if response.succeeded { Ok(response) } else { Err(ClientError::ElectionNotLeader.into()) }
    }
}

fn require_leader(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| without_code(ClientError::LeaderFieldMissing.into()))
}

impl ElectionService {
    pub async fn campaign(&self, request: Request<CampaignRequest>) -> Result<Response<CampaignResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer_of(&request) };
        self.handle
            .unless_stopped(self.win_election(origin, request.into_inner()))
            .await
            .map(Response::new)
            .map_err(without_code)
    }

    pub async fn proclaim(&self, request: Request<ProclaimRequest>) -> Result<Response<ProclaimResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer_of(&request) };
        let request = request.into_inner();
        let LeaderKey { key, rev, lease, .. } = require_leader(request.leader)?;
        let lease = queue::lease_or_grant(origin, lease).await.map_err(without_code)?;
        let response = self.put_value(origin, &key, rev, lease, request.value).await.map_err(without_code)?;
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
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer_of(&request) };
        let prefix = queue::prefix(&request.into_inner().name);
        let mut counted = self.handle.overload().watchers_of(&origin.caller(), &origin.peer.account);
        origin.admit_watcher(&mut counted, prefix.len() + KeyWatcher::BYTES_MAX)?;
        let observer = Observer {
            _counted: counted,
            watcher: self.handle.key_watchers().watch_prefix(prefix.clone()),
            handle: self.handle.clone(),
            credentials,
            prefix,
            leader: None,
            epoch: self.handle.guard().epoch(),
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
    _counted: Watchers,
    /// The leader reported last, without its value.
    leader: Option<KeyValue>,
    /// The auth epoch at which the leader was read.
    epoch: u64,
}

impl Observer {
    /// The next leader, or the next value of the current one.
    async fn next(&mut self) -> Result<LeaderResponse, Failure> {
        loop {
            if self.leader.is_none() {
                self.epoch = self.handle.guard().epoch();
                let found = queue::oldest(&self.handle, &self.credentials, &self.prefix).await?;
                if let Some(kv) = found.first {
                    self.remember(&kv);
                    return Ok(LeaderResponse { header: found.header, kv: Some(kv) });
                }
            }
            match self.watcher.next().await {
                KeyNotice::Missed => self.leader = None,
                KeyNotice::Changed(revision) => {
                    if let Some(kv) = self.new_value_at(revision).await? {
                        self.remember(&kv);
                        let header = self.handle.header(&self.handle.view(), kv.mod_revision);
                        return Ok(LeaderResponse { header: Some(header), kv: Some(kv) });
                    }
                }
            }
        }
    }

    /// The leader's key, if it has got a new value by this revision. Forgets the leader if it must be read again.
    async fn new_value_at(&mut self, revision: i64) -> Result<Option<KeyValue>, Failure> {
        let view = self.handle.view();
        let has_changed = |leader: &&KeyValue| {
            revision > leader.mod_revision
                && view.kv().key_meta(&leader.key).is_none_or(|now| now.revision.main != leader.mod_revision)
        };
        let Some(leader) = self.leader.as_ref().filter(has_changed).cloned() else { return Ok(None) };
        // A revision that can't be read is compacted; any other cause shows in the next read.
        let found = on_reader_thread(move || view.kv().get_kv(&leader.key, revision)).await?.ok().flatten();
        // The permission to read may be gone. Reading the leader again checks it.
        let may_read = self.epoch == self.handle.guard().epoch();
        let Some(kv) = found.filter(|kv| may_read && kv.create_revision == leader.create_revision) else {
            self.leader = None;
            return Ok(None);
        };
        Ok((kv.mod_revision > leader.mod_revision).then_some(kv))
    }

    fn remember(&mut self, leader: &KeyValue) {
        // The key is copied, since it shares its memory with the value.
        let (key, value) = (Bytes::copy_from_slice(&leader.key), Bytes::new());
        self.leader = Some(KeyValue { key, value, ..leader.clone() });
    }
}
