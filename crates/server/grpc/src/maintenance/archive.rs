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
        let report = shared_state.fresh_report().await;
        let check_failure = report.check_failure.as_ref().map(|failure| format!("the last check failed: {failure}"));
        Ok(Response::new(ArchiveStatusResponse {
            header,
            enabled: true,
            url: shared_state.url.clone(),
            encrypted: shared_state.is_encrypted,
            writing: report.status.is_writing,
            revision: report.revision(),
            lag_ms: i64::try_from(report.lag.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX),
            snapshot_time_ms: report.status.snapshot.map_or(0, |snapshot| snapshot.position.time().unix_millis()),
            verified_time_ms: report.status.verified.map_or(0, archive::Time::unix_millis),
            error: report.status.error.or(check_failure).unwrap_or_default(),
        }))
    }
}
