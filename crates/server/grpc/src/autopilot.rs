//! The Autopilot service.

use super::call::admission::admit;
use autopilot_driver::AutopilotDriver;
use diagnosis_driver::Doctor;
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::Method;
use proto::errors::ClientError;
use proto::etcdserverpb::ResponseHeader;
use proto::quoratepb::{AutopilotStatusRequest, AutopilotStatusResponse, ReadinessRequest, ReadinessResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct AutopilotService {
    pub handle: MemberHandle,
    pub autopilot: Arc<AutopilotDriver>,
    pub doctor: Arc<Doctor>,
}

impl AutopilotService {
    pub async fn autopilot_status(
        &self,
        request: Request<AutopilotStatusRequest>,
    ) -> Result<Response<AutopilotStatusResponse>, Status> {
        admit(&self.handle, &request)?
            .require(&self.handle, Method::AutopilotStatus.privilege())
            .await
            .map_err(status)?;
        let found = self.autopilot.status().await.ok_or_else(|| status(ClientError::Stopped))?;
        let found = found.map_err(|why| Status::failed_precondition(format!("no autopilot is at work: {why}")))?;
        Ok(Response::new(AutopilotStatusResponse { header: self.header(), ..found }))
    }

    pub async fn readiness(&self, request: Request<ReadinessRequest>) -> Result<Response<ReadinessResponse>, Status> {
        admit(&self.handle, &request)?.require(&self.handle, Method::Readiness.privilege()).await.map_err(status)?;
        let members = self.doctor.readiness().await.ok_or_else(|| status(ClientError::Stopped))?;
        Ok(Response::new(ReadinessResponse { header: self.header(), members }))
    }

    fn header(&self) -> Option<ResponseHeader> {
        let view = self.handle.view();
        Some(self.handle.header(&view, view.revision()))
    }
}
