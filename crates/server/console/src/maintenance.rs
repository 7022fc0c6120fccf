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
use web::gateway::read_only;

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
    let leader = console.handle.status().get().leader;
    if is_local(console, leader) {
        console.call::<MoveLeaderResponse>(caller, Method::MoveLeader, &request).await?;
    } else {
        let remote = async {
            let mut other = other_member(console, caller, Method::MoveLeader, leader).await?;
            other.maintenance.move_leader(members::request(caller, request)).await
        };
        console.logged(caller, (Method::MoveLeader, &request), remote.await).await?;
    }
    Ok(json!({}))
}

pub async fn defragment(console: &Console, caller: &Caller, request: MemberRequest) -> Result<Value, Status> {
    let (id, request) = (request.id()?, DefragmentRequest {});
    if is_local(console, id) {
        console.call::<DefragmentResponse>(caller, Method::Defragment, &request).await?;
    } else {
        let remote = async {
            let mut other = other_member(console, caller, Method::Defragment, id).await?;
            other.maintenance.defragment(members::request(caller, request)).await
        };
        console.logged(caller, (Method::Defragment, &request), remote.await).await?;
    }
    Ok(json!({}))
}

/// Whether the call goes to this member's services.
fn is_local(console: &Console, id: u64) -> bool {
    console.shared.write && id == console.handle.member_id()
}

/// Connects to a member if the caller may make the call. The ID 0 stands for a leader that is missing.
async fn other_member(console: &Console, caller: &Caller, method: Method, id: u64) -> Result<Reached, Status> {
    let handle = &console.handle;
    if !console.shared.write {
        return Err(read_only::refusal());
    }
    if id == 0 && method == Method::MoveLeader {
        return Err(status(ClientError::NoLeader));
    }
    caller.credentials().require(handle, method.privilege()).await.map_err(status)?;
    let member = handle.view().members().get(id).cloned().ok_or_else(|| status(ClientError::MemberNotFound))?;
    console.shared.members.reach(handle.cluster_id(), &member, caller, handle.limits().request_timeout).await
}
