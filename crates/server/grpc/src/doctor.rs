//! The Doctor service.

use super::call::admission::admit;
use access::Credentials;
use diagnosis_driver::Doctor;
use member::failure::status;
use member::handle::MemberHandle;
use proto::calls::{Method, Privilege};
use proto::errors::ClientError;
use proto::quoratepb::{ClusterFacts, DiagnoseRequest, DiagnoseResponse, RepairRequest, RepairResponse};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

pub struct DoctorService {
    pub handle: MemberHandle,
    pub doctor: Arc<Doctor>,
}

impl DoctorService {
    pub async fn diagnose(&self, request: Request<DiagnoseRequest>) -> Result<Response<DiagnoseResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let facts = facts_for(&self.handle, &self.doctor, &credentials, Duration::ZERO).await?;
        let view = self.handle.view();
        let header = Some(self.handle.header(&view, view.revision()));
        Ok(Response::new(DiagnoseResponse { header, diagnosis: Some(diagnosis::diagnose(&facts)), facts: Some(facts) }))
    }

    pub async fn repair(&self, request: Request<RepairRequest>) -> Result<Response<RepairResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::Repair.privilege()).await.map_err(status)?;
        // A proxy or a load balancer may have chosen another member.
        let own_id = self.handle.member_id();
        if request.get_ref().member_id != own_id {
            return Err(Status::failed_precondition(format!("the request has reached another member, {own_id:x}")));
        }
        let donor_id = self.doctor.integrity.request_repair().await.ok_or_else(|| status(ClientError::Stopped))?;
        let donor_id = donor_id.map_err(|obstacle| Status::failed_precondition(obstacle.to_string()))?;
        let view = self.handle.view();
        Ok(Response::new(RepairResponse { header: Some(self.handle.header(&view, view.revision())), donor_id }))
    }
}

/// The facts that a caller may see. Without a leader nobody can log in, so every caller may then see what a logged-in
/// user could.
pub async fn facts_for(
    handle: &MemberHandle,
    doctor: &Arc<Doctor>,
    credentials: &Credentials,
    age_max: Duration,
) -> Result<ClusterFacts, Status> {
    if credentials.has_token() || handle.status().get().leader != 0 {
        credentials.require(handle, Method::Diagnose.privilege()).await.map_err(status)?;
    }
    let mut facts = doctor.facts(age_max).await.ok_or_else(|| status(ClientError::Stopped))?;
    // Until authentication is on, everybody passes for root.
    if handle.awaits_auth() || credentials.require(handle, Privilege::Admin).await.is_err() {
        diagnosis::facts::remove_private(&mut facts);
    }
    Ok(facts)
}
