//! `/api/move-leader` and `/api/defragment`: calls that only one particular member can serve.

use super::members::{self, Reached};
use super::{Caller, Console};
use member::failure::status;
use proto::calls::Method;
use proto::errors::ClientError;
use proto::etcdserverpb::{DefragmentRequest, DefragmentResponse, MoveLeaderRequest, MoveLeaderResponse};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberRequest {
    member_id: String,
}

impl MemberRequest {
    fn id(&self) -> Result<u64, Status> {
        self.member_id.parse().map_err(|_| Status::invalid_argument("member_id must be a decimal number"))
    }
}

pub async fn move_leader(console: &Console, caller: &Caller, request: MemberRequest) -> Result<Value, Status> {
    let request = MoveLeaderRequest { target_id: request.id()? };
    let leader = console.handle.shared.published.status.get().leader;
    if leader == 0 {
        return Err(status(ClientError::NoLeader));
    }
    match other_member(console, caller, Method::MoveLeader, leader).await? {
        Some(mut other) => other.maintenance.move_leader(members::request(caller, request)).await?.into_inner(),
        None => console.call::<MoveLeaderResponse>(caller, Method::MoveLeader, &request).await?,
    };
    Ok(json!({}))
}

pub async fn defragment(console: &Console, caller: &Caller, request: MemberRequest) -> Result<Value, Status> {
    let (id, request) = (request.id()?, DefragmentRequest {});
    match other_member(console, caller, Method::Defragment, id).await? {
        Some(mut other) => other.maintenance.defragment(members::request(caller, request)).await?.into_inner(),
        None => console.call::<DefragmentResponse>(caller, Method::Defragment, &request).await?,
    };
    Ok(json!({}))
}

/// Connects to a member if the caller may make the call. `None` stands for this member.
async fn other_member(console: &Console, caller: &Caller, method: Method, id: u64) -> Result<Option<Reached>, Status> {
    let handle = &console.handle;
    if id == handle.shared.identity.member_id {
        return Ok(None);
    }
    caller.credentials().require(handle, method.privilege()).await.map_err(status)?;
    let member = handle.view().members().get(id).cloned().ok_or_else(|| status(ClientError::MemberNotFound))?;
    console.shared.members.reach(&member, caller, handle.shared.settings.limits.request_timeout).await.map(Some)
}
