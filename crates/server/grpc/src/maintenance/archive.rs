//! The Archive service.

use crate::call::admission::admit;
use archive_driver::SharedArchiveState;
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::Method;
use proto::quoratepb::{ArchiveStatusRequest, ArchiveStatusResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct ArchiveService {
    pub handle: MemberHandle,
    /// `None` if the member has no archive.
    pub archive: Option<Arc<SharedArchiveState>>,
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
        let archive = self.archive.as_ref();
        if let Some(archive) = archive {
            archive.refresh(&self.handle).await;
        }
        let view = self.handle.view();
        let response = archive.map(|archive| archive.report(&view).response).unwrap_or_default();
        Ok(Response::new(ArchiveStatusResponse {
            header: Some(self.handle.header(&view, view.revision())),
            ..response
        }))
    }
}
