//! The standard gRPC health service. It knows one service, the server itself under the empty name.

use super::call::admission::admit;
use super::call::streams::Termination;
use crate::call::streams::ResponseStream;
use config::Gate;
use member::failure::status;
use member::handle::MemberHandle;
use proto::errors::ClientError;
use proto::health::health_check_response::ServingStatus;
use proto::health::{HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Reports `Serving`, except during a defragmentation with the feature gate `StopGRPCServiceOnDefrag`.
#[derive(Clone)]
pub struct HealthService {
    pub handle: MemberHandle,
}

impl HealthService {
    fn state(&self) -> HealthCheckResponse {
        let handle = &self.handle;
        let pauses = handle.gates().enabled(Gate::StopGRPCServiceOnDefrag) && handle.gauges().is_defragmenting();
        let status = if pauses { ServingStatus::NotServing } else { ServingStatus::Serving };
        HealthCheckResponse { status: status as i32 }
    }

    /// Waits until the state differs from `last`.
    async fn next(&self, last: &HealthCheckResponse) -> HealthCheckResponse {
        let mut changes = self.handle.gauges().defragmentations();
        loop {
            let state = self.state();
            if state != *last {
                return state;
            }
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

impl HealthService {
    pub async fn check(&self, request: Request<HealthCheckRequest>) -> Result<Response<HealthCheckResponse>, Status> {
        admit(&self.handle, &request)?;
        if !request.into_inner().service.is_empty() {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(self.state()))
    }

    pub async fn list(&self, request: Request<HealthListRequest>) -> Result<Response<HealthListResponse>, Status> {
        admit(&self.handle, &request)?;
        Ok(Response::new(HealthListResponse { statuses: [(String::new(), self.state())].into() }))
    }

    pub async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<ResponseStream<HealthCheckResponse>, Status> {
        admit(&self.handle, &request)?;
        let termination = Termination::of(&Arc::new(self.handle.clone()), request.metadata());
        let known = request.into_inner().service.is_empty();
        let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
        let first = if known { self.state() } else { unknown };
        let after = Some((self.clone(), termination, first));
        // The stream stays open until it is terminated. An unknown service stays unknown.
        let rest = futures_util::stream::unfold(after, move |after| async move {
            let (service, mut termination, last) = after?;
            tokio::select! {
                biased;
                reason = termination.reason() => Some((Err(ended(reason)), None)),
                state = service.next(&last), if known => Some((Ok(state), Some((service.clone(), termination, state)))),
            }
        });
        let changes = futures_util::StreamExt::chain(tokio_stream::once(Ok(first)), rest);
        Ok(Box::pin(changes))
    }
}

/// The status that ends a watch on the health service, as grpc-go reports it.
fn ended(reason: ClientError) -> Status {
    match reason {
        ClientError::NoLeader => Status::cancelled("Stream has ended."),
        reason => status(reason),
    }
}
