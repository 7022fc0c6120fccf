//! The Archive service.

use std::time::Duration;

use crate::call::admission::admit;
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::{ARCHIVE_LEFT_BEHIND, Method};
use proto::quoratepb::{ArchiveStatusRequest, ArchiveStatusResponse};
use tonic::{Request, Response, Status};

/// Less than the default timeout of `etcdctl`, so that the caller learns the reason.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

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
        let (report, is_left_behind) = tokio::join!(shared_state.fresh_report(), self.is_left_behind());
        let mut response = shared_state.response(report);
        if is_left_behind && response.error.is_empty() {
            response.error = ARCHIVE_LEFT_BEHIND.to_owned();
        }
        Ok(Response::new(ArchiveStatusResponse { header, ..response }))
    }

    /// Whether this member has fallen behind the cluster. The archive's lag counts only the entries that have arrived,
    /// but a member that is cut off gets none, and may be the only one with an archive. The leader of a restored
    /// cluster may still answer it, with an index from another log.
    async fn is_left_behind(&self) -> bool {
        self.handle.shared.gauges.is_membership_in_doubt()
            || !matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, self.handle.catch_up()).await, Ok(Ok(())))
    }
}
