//! The Archive service.

use crate::call::admission::admit;
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::Method;
use proto::quoratepb::{ArchiveStatusRequest, ArchiveStatusResponse};
use tonic::{Request, Response, Status};

pub struct ArchiveService {
    pub handle: MemberHandle,
}

impl ArchiveService {
    pub async fn archive_status(
        &self,
        request: Request<ArchiveStatusRequest>,
    ) -> Result<Response<ArchiveStatusResponse>, Status> {
        admit(&self.handle, &request)?
            .require(&self.handle, Method::ArchiveStatus.privilege())
            .await
            .map_err(status)?;
        let view = self.handle.view();
        let header = Some(self.handle.header(&view, view.revision()));
        let Some(shared_state) = &self.handle.shared.archive else {
            return Ok(Response::new(ArchiveStatusResponse { header, ..Default::default() }));
        };
        let response = shared_state.response(shared_state.fresh_report().await);
        Ok(Response::new(ArchiveStatusResponse { header, ..response }))
    }
}
