//! `/api/session`: who the caller is, and what the console permits. `/api/common-flags`: how this member was started.

use super::{Caller, Console, base64};
use member::failure::status;
use proto::authpb::Permission;
use proto::authpb::permission::Type;
use proto::calls::Method;
use serde_json::{Value, json};
use tonic::Status;

/// Without a valid token, the response says no more than the open pages of a client URL.
pub async fn serve(console: &Console, caller: &Caller) -> Result<Value, Status> {
    let handle = &console.handle;
    // An invalid token is no error here: the page asks in order to learn whether it must show the login.
    let known = caller.credentials().require(&console.handle, Method::MemberList.privilege()).await.ok();
    let view = console.handle.view();
    let auth = view.auth();
    let name = known.as_ref().map(|caller| &caller.username).filter(|name| !name.is_empty());
    let roles = name.and_then(|name| auth.user(name)).map_or(&[][..], |user| &user.stored.roles);
    let permissions = roles.iter().filter_map(|role| auth.role(role)).flat_map(|role| &role.key_permission);
    let member = known.as_ref().and_then(|_| view.members().get(handle.member_id()));
    Ok(json!({
        "write": console.shared.write,
        "auth_enabled": auth.is_enabled(),
        "has_leader": handle.status().get().leader != 0,
        "user": name,
        "admin": known.as_ref().is_some_and(|caller| auth.check_admin(caller).is_ok()),
        "roles": roles,
        "permissions": permissions.map(permission).collect::<Value>(),
        "member_id": handle.member_id().to_string(),
        "member_name": member.map_or("", |member| &member.name),
        "cluster_id": handle.cluster_id().to_string(),
        "identity": console.identity.text(),
        "version": handle.version().to_string(),
        "client_urls": member.map_or(&[][..], |member| &member.client_urls),
        "max_txn_ops": known.as_ref().map(|_| console.shared.max_txn_ops),
        "max_request_bytes": known.as_ref().map(|_| console.shared.max_request_bytes),
    }))
}

/// The flags that a new member should also get. Only for callers that may add a member.
pub async fn common_flags(console: &Console, caller: &Caller) -> Result<Value, Status> {
    caller.credentials().require(&console.handle, Method::MemberAdd.privilege()).await.map_err(status)?;
    Ok(json!({ "flags": console.shared.common_flags }))
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserRequest {
    name: String,
}

/// A user who was added without a password can never get one, and etcd's API doesn't tell which users those are.
pub async fn has_password(console: &Console, caller: &Caller, request: UserRequest) -> Result<Value, Status> {
    caller.credentials().require(&console.handle, Method::UserList.privilege()).await.map_err(status)?;
    let view = console.handle.view();
    Ok(json!({ "has_password": view.auth().user(&request.name).is_none_or(|user| !user.has_no_password()) }))
}

fn permission(permission: &Permission) -> Value {
    json!({
        "key": base64(&permission.key),
        "range_end": base64(&permission.range_end),
        "read": permission.perm_type() != Type::Write,
        "write": permission.perm_type() != Type::Read,
    })
}
