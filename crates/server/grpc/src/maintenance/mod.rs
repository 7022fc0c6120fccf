//! The Maintenance service.

pub mod archive;
mod downgrade;
mod snapshot;

use crate::call::admission::admit;
use crate::call::streams::ResponseStream;
use crate::handlers::peer_of;
use crate::kv::throttle::Origin;
use member::failure::{Failure, status};
use member::handle::{MemberHandle, on_reader_thread};
use member::replies::Reply;
use node::{Event, NodeResponse};
use proto::calls::Method;
use proto::calls::Privilege;
use proto::errors::ClientError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use state::{ApplyResponse, Version};
use std::time::Instant;
use telemetry::metrics::Op;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct MaintenanceService {
    pub handle: MemberHandle,
}

impl MaintenanceService {
    fn status_now(&self) -> StatusResponse {
        let handle = &self.handle;
        let (node, view) = (handle.status().get(), handle.view());
        let mut errors = Vec::new();
        if node.leader == 0 {
            errors.push(ClientError::NoLeader.text().to_owned());
        }
        let spaced = handle.version() < Version::V3_7;
        errors.extend(view.alarms().all().iter().map(|alarm| alarm_text(alarm, spaced)));
        let downgrade = view.versions().downgrade;
        StatusResponse {
            header: self.handle.latest_header(),
            version: handle.version().to_string(),
            db_size: view.kv().size() as i64,
            leader: node.leader,
            raft_index: node.committed,
            raft_term: node.term,
            raft_applied_index: view.applied_entry().index,
            errors,
            db_size_in_use: view.kv().size_in_use() as i64,
            is_learner: view.members().is_learner(handle.member_id()),
            storage_version: view.versions().storage.map(|version| version.to_string()).unwrap_or_default(),
            db_size_quota: handle.quota_bytes(),
            downgrade_info: Some(DowngradeInfo {
                enabled: downgrade.enabled(),
                target_version: downgrade.target.map(|version| version.to_string()).unwrap_or_default(),
            }),
        }
    }
}

/// The response to `Status`.
pub fn status_of(handle: &MemberHandle) -> StatusResponse {
    MaintenanceService { handle: handle.clone() }.status_now()
}

/// An alarm as in the response to `Status`: Go's text form of the message, without zero fields. etcd up to 3.6 appends
/// a space.
fn alarm_text(alarm: &AlarmMember, spaced: bool) -> String {
    let mut fields = Vec::new();
    if alarm.member_id != 0 {
        fields.push(format!("memberID:{}", alarm.member_id));
    }
    if alarm.alarm != 0 {
        fields.push(format!("alarm:{}", alarm.alarm().as_str_name()));
    }
    let text = fields.join(" ");
    if spaced { text + " " } else { text }
}

impl MaintenanceService {
    pub async fn alarm(&self, request: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let request = request.into_inner();
        // The list too goes through the log, as in etcd: health checks rely on that to prove that writes work.
        let is_list = AlarmAction::try_from(request.action) == Ok(AlarmAction::Get);
        let privilege = if is_list { Method::Alarm.privilege() } else { Privilege::Admin };
        credentials.require(&self.handle, privilege).await.map_err(status)?;
        // etcd applies nothing while its commit hangs. Quorate keeps applying for a while, but is just as unhealthy.
        if is_list && self.handle.gauges().commit_age() >= diagnosis::timeline::COMMIT_HANG_MIN {
            return Err(Failure::from(proto::errors::ClientError::Timeout).into());
        }
        if AlarmAction::try_from(request.action).is_err() {
            return Err(Failure::Other(format!("etcdserver: unknown alarm action {}", request.action)).into());
        }
        match credentials.propose(&self.handle, Op::Alarm, |entry| entry.alarm = Some(request)).await? {
            ApplyResponse::Alarm(mut response) => {
                self.handle.fill_header_ids(&mut response.header);
                Ok(Response::new(response))
            }
            _ => Err(Failure::wrong_reply().into()),
        }
    }

    pub async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Status.privilege()).await.map_err(status)?;
        Ok(Response::new(self.status_now()))
    }

    pub async fn defragment(
        &self,
        request: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Defragment.privilege()).await.map_err(status)?;
        member::defrag::run(&self.handle).await?;
        Ok(Response::new(DefragmentResponse { header: None }))
    }

    pub async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Hash.privilege()).await.map_err(status)?;
        let (began, view) = (Instant::now(), self.handle.view());
        let moved = view.clone();
        let hash = on_reader_thread(move || moved.kv().hash(moved.hash_rule())).await?.map_err(Failure::from)?;
        self.handle.metrics().hash.observe(began.elapsed());
        let header = Some(self.handle.header(&view, view.kv().revision()));
        Ok(Response::new(HashResponse { header, hash }))
    }

    pub async fn hash_kv(&self, request: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::HashKv.privilege()).await.map_err(status)?;
        let (began, revision, view) = (Instant::now(), request.into_inner().revision, self.handle.view());
        let moved = view.clone();
        let hash = on_reader_thread(move || moved.kv().hash_kv(revision, moved.hash_rule())).await?;
        let hash = hash.map_err(Failure::from)?;
        self.handle.metrics().hash_rev.observe(began.elapsed());
        Ok(Response::new(HashKvResponse {
            header: Some(self.handle.header(&view, hash.current_revision)),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        }))
    }

    pub async fn snapshot(
        &self,
        request: Request<SnapshotRequest>,
    ) -> Result<ResponseStream<SnapshotResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Snapshot.privilege()).await.map_err(status)?;
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer_of(&request) };
        Ok(Box::pin(snapshot::parts(self.handle.clone(), origin.reserve(snapshot::MEMORY_BYTES).await?).await?))
    }

    pub async fn move_leader(
        &self,
        request: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::MoveLeader.privilege()).await.map_err(status)?;
        let target = request.into_inner().target_id;
        let ticket = self.handle.next_ticket();
        match self.handle.ask(ticket, Event::MoveLeader { ticket, target }).await.map_err(status)? {
            Reply::Node(NodeResponse::LeaderMoved) => Ok(Response::new(MoveLeaderResponse { header: None })),
            _ => Err(Failure::wrong_reply().into()),
        }
    }

    pub async fn downgrade(&self, request: Request<DowngradeRequest>) -> Result<Response<DowngradeResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Downgrade.privilege()).await.map_err(status)?;
        Ok(Response::new(downgrade::serve(&self.handle, &credentials, &request.into_inner()).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_have_gos_text_form() {
        let alarm = |member_id, alarm: AlarmType| AlarmMember { member_id, alarm: alarm as i32 };
        assert_eq!(alarm_text(&alarm(1, AlarmType::Nospace), false), "memberID:1 alarm:NOSPACE");
        assert_eq!(alarm_text(&alarm(1, AlarmType::Nospace), true), "memberID:1 alarm:NOSPACE ");
        assert_eq!(alarm_text(&alarm(0, AlarmType::Corrupt), false), "alarm:CORRUPT");
    }
}
