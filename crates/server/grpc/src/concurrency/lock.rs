//! The Lock service.

use super::queue::{self, without_code};
use crate::call::admission::admit;
use crate::handlers::peer_of;
use crate::kv::throttle::Origin;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::errors::ClientError;
use proto::etcdserverpb::RangeRequest;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct LockService {
    pub handle: MemberHandle,
}

impl LockService {
    async fn acquire(&self, origin: Origin<'_>, request: LockRequest) -> Result<LockResponse, Failure> {
        let Origin { handle, credentials, .. } = origin;
        loop {
            let (position, mut guard) =
                queue::enqueue(origin, &request.name, request.lease, Default::default()).await?;
            let mut header = position.header;
            if queue::wait_for_turn(origin, &request.name, &position, &mut guard).await? {
                // The lease may have expired while the call waited, and this member may not know yet.
                let own = RangeRequest { key: position.key.clone(), ..Default::default() };
                header = queue::read(handle, credentials, &own).await?.header;
            }
            if position.is_there(handle) && queue::claim(origin, &position).await? {
                guard.keep();
                return Ok(LockResponse { header, key: position.key });
            }
            // Otherwise an earlier call with this lease has deleted the key.
            if position.existing.is_none() || handle.view().leases().get(position.lease).is_none() {
                return Err(ClientError::SessionExpired.into());
            }
        }
    }
}

impl LockService {
    pub async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer_of(&request) };
        self.handle
            .unless_stopped(self.acquire(origin, request.into_inner()))
            .await
            .map(Response::new)
            .map_err(without_code)
    }

    pub async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let deleted =
            queue::delete(&self.handle, &credentials, request.into_inner().key).await.map_err(without_code)?;
        Ok(Response::new(UnlockResponse { header: deleted.header }))
    }
}
