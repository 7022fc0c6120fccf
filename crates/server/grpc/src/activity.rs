//! The Activity service: which callers are busy on this member, and the state of its audit log.

use super::call::admission::admit;
use crate::handlers::peer_of;
use activity::Recorder;
use member::failure::status;
use member::handle::on_reader_thread;
use proto::calls::Method;
use proto::quoratepb::{
    AuditStatusRequest, AuditStatusResponse, DisconnectRequest, DisconnectResponse, TopRequest, TopResponse,
};
use std::sync::Arc;
use std::time::Instant;
use telemetry::logging;
use tonic::{Request, Response, Status};

const ROWS_DEFAULT: usize = 20;
const ROWS_MAX: usize = 1000;

pub struct ActivityService {
    pub recorder: Arc<Recorder>,
}

impl ActivityService {}

fn limit_of(limit: i64) -> Result<usize, Status> {
    usize::try_from(limit).map_err(|_| Status::invalid_argument("etcdserver: limit must not be negative"))
}

impl ActivityService {
    pub async fn top(&self, request: Request<TopRequest>) -> Result<Response<TopResponse>, Status> {
        let handle = &self.recorder.handle;
        admit(handle, &request)?.require(handle, Method::Top.privilege()).await.map_err(status)?;
        let limit = match limit_of(request.get_ref().limit)? {
            0 => ROWS_DEFAULT,
            limit => limit.min(ROWS_MAX),
        };
        let activity = self.recorder.activity.clone();
        let shared = handle.shared().clone();
        // Merging the tables of many threads would delay the other calls of this one.
        let report = move || (activity.top.report(Instant::now(), limit), shared.overload().holdings());
        let (report, mut holdings) = on_reader_thread(report).await?;
        holdings.truncate(limit);
        Ok(Response::new(TopResponse { header: self.recorder.handle.latest_header(), holdings, ..report }))
    }

    pub async fn disconnect(
        &self,
        request: Request<DisconnectRequest>,
    ) -> Result<Response<DisconnectResponse>, Status> {
        let handle = &self.recorder.handle;
        admit(handle, &request)?.require(handle, Method::Disconnect.privilege()).await.map_err(status)?;
        let caller = request.get_ref().caller.as_str();
        if caller.is_empty() {
            return Err(Status::invalid_argument("etcdserver: caller is not provided"));
        }
        let connections = handle.overload().ledger.disconnect(caller, Some(&peer_of(&request).account));
        logging::info("disconnected a caller", &[("name", caller.into()), ("connections", connections.into())]);
        Ok(Response::new(DisconnectResponse {
            header: self.recorder.handle.latest_header(),
            connections: connections as i64,
        }))
    }

    pub async fn audit_status(
        &self,
        request: Request<AuditStatusRequest>,
    ) -> Result<Response<AuditStatusResponse>, Status> {
        let handle = &self.recorder.handle;
        admit(handle, &request)?.require(handle, Method::AuditStatus.privilege()).await.map_err(status)?;
        let limit = limit_of(request.get_ref().limit)?;
        let state = self.recorder.activity.audit_log.as_ref().map(|log| log.status(limit)).unwrap_or_default();
        Ok(Response::new(AuditStatusResponse { header: self.recorder.handle.latest_header(), ..state }))
    }
}
