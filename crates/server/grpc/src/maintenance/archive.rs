//! The Archive service.

use std::time::Duration;

use crate::call::admission::{admit, is_learner};
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::Method;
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
        let (report, is_left_behind) = tokio::join!(shared_state.fresh_report(), self.is_learner_left_behind());
        let mut response = shared_state.response(report);
        if is_left_behind && response.error.is_empty() {
            response.error = "the learner can't catch up with the leader, so the archive may lack newer writes".into();
        }
        Ok(Response::new(ArchiveStatusResponse { header, ..response }))
    }

    /// The lag counts only the entries that have arrived. A learner that is cut off gets none, and still names its leader.
    async fn is_learner_left_behind(&self) -> bool {
        is_learner(&self.handle)
            && !matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, self.handle.catch_up()).await, Ok(Ok(())))
    }
}
