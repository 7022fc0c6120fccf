//! The Lease service, except renewals (see `keep_alive`).

pub mod keep_alive;

use crate::call::admission::admit;
use crate::kv::throttle::Origin;
use crate::leader::leases;
use bytes::Bytes;
use httpserver::ConnectionState;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use node::{Event, NodeResponse};
use proto::calls::Method;
use proto::etcdserverpb::*;
use state::auth::Access;
use state::{ApplyResponse, quota};
use std::sync::Arc;
use telemetry::metrics::Op;
use tonic::{Request, Response, Status};

/// Proposes a grant, if the caller may have one more lease.
pub async fn grant_counted(origin: Origin<'_>, request: LeaseGrantRequest) -> Result<ApplyResponse, Failure> {
    let caller = origin.caller();
    let max = origin.handle.rules().count_max(&caller, |limit| limit.leases);
    let counted = origin.handle.overload().leases.begin_grant(request.id, &caller, max);
    let counted = counted.ok_or_else(|| origin.refuse_more("leases", max))?;
    let ttl = state::lease::proposed_ttl(request.ttl, origin.handle.limits().lease_ttl_secs_min);
    let fill = |entry: &mut InternalRaftRequest| entry.lease_grant = Some(LeaseGrantRequest { ttl, ..request });
    let outcome = origin.credentials.propose(origin.handle, Op::LeaseGrant, fill).await;
    if !outcome.as_ref().is_err_and(Failure::is_undecided) {
        counted.settle();
    }
    outcome
}

pub struct LeaseService {
    pub handle: MemberHandle,
}

impl LeaseService {
    pub async fn grant(
        &self,
        request: Request<LeaseGrantRequest>,
        peer: &Arc<ConnectionState>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let mut request = request.into_inner();
        self.handle.check_quota(quota::lease_grant_cost()).await?;
        credentials.require(&self.handle, Method::LeaseGrant.privilege()).await.map_err(status)?;
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer };
        let _turn = (origin.pass_limits(None).await?, origin.share_of_one_write().await?);
        while request.id == 0 {
            // Lease IDs are positive, so the sign bit is cleared. 0 would request a generated ID again.
            request.id = (self.handle.next_id() & (u64::MAX >> 1)) as i64;
        }
        match grant_counted(origin, request).await? {
            ApplyResponse::LeaseGrant(mut response) => {
                self.handle.fill_header_ids(&mut response.header);
                Ok(Response::new(response))
            }
            _ => Err(Failure::wrong_reply().into()),
        }
    }

    pub async fn revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
        peer: &Arc<ConnectionState>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let request = request.into_inner();
        credentials.require(&self.handle, Method::LeaseRevoke.privilege()).await.map_err(status)?;
        credentials.revoke_limits(&self.handle, request.id).await?;
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer };
        let _turn = (origin.pass_limits(None).await?, origin.share_of_one_write().await?);
        match credentials.propose(&self.handle, Op::LeaseRevoke, |entry| entry.lease_revoke = Some(request)).await? {
            ApplyResponse::LeaseRevoke(mut response) => {
                self.handle.fill_header_ids(&mut response.header);
                Ok(Response::new(response))
            }
            _ => Err(Failure::wrong_reply().into()),
        }
    }

    pub async fn time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let LeaseTimeToLiveRequest { id, keys } = request.into_inner();
        credentials.require(&self.handle, Method::LeaseTimeToLive.privilege()).await.map_err(status)?;
        if keys {
            credentials.lease(&self.handle, Access::Read, id).await.map_err(status)?;
        }
        let found = leases::time_to_live(&self.handle, id, keys).await?;
        if let Some(found) = found.as_ref().filter(|found| !found.keys.is_empty()) {
            // The leader may list keys that this member has not applied yet.
            credentials.keys(&self.handle, found.keys.iter().map(Bytes::as_ref)).await.map_err(status)?;
        }
        let unknown =
            || LeaseTimeToLiveResponse { header: self.handle.latest_header(), id, ttl: -1, ..Default::default() };
        Ok(Response::new(found.unwrap_or_else(unknown)))
    }

    pub async fn leases(&self, request: Request<LeaseLeasesRequest>) -> Result<Response<LeaseLeasesResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.all_leases(&self.handle).await.map_err(status)?;
        match leases::ask_node(&self.handle, |ticket| Event::Leases { ticket }).await? {
            NodeResponse::Leases(ids) => {
                let leases = ids.into_iter().map(|id| LeaseStatus { id }).collect();
                Ok(Response::new(LeaseLeasesResponse { header: self.handle.latest_header(), leases }))
            }
            _ => Err(Failure::wrong_reply().into()),
        }
    }
}
