//! Applies auth requests: checks them, changes the auth store and builds the responses.

use std::sync::Arc;

use bytes::Bytes;
use proto::authpb::{self, permission::Type};
use proto::errors::ClientError;
use proto::etcdserverpb as pb;

use super::{AuthStore, ROOT, is_valid_range, password, tokens_are_named_as_in_3_4};
use crate::applied::{ApplyResponse, Effect};
use crate::command::AuthCommand;
use crate::versions::Version;

/// The longest key that the database file supports.
const NAME_BYTES_MAX: usize = 32768;

/// A change of the auth buckets.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AuthWrite {
    Enabled(bool),
    Revision(u64),
    PutUser(authpb::User),
    DeleteUser(String),
    PutRole(authpb::Role),
    DeleteRole(String),
}

/// The context of a request.
pub(crate) struct AuthContext<'a> {
    pub index: u64,
    pub header: pb::ResponseHeader,
    pub cluster_version: Option<Version>,
    /// The release that this member reports.
    pub release: Version,
    /// Computes the bcrypt hash of a plain password.
    pub hash: &'a mut dyn FnMut() -> String,
    pub effects: &'a mut Vec<Effect>,
    pub writes: &'a mut Vec<AuthWrite>,
}

type AuthResult = Result<ApplyResponse, ClientError>;

/// Executes an auth request that passed the permission check. Copies the store only for a change, because most
/// requests are authentications.
pub(crate) fn execute(store: &mut Arc<AuthStore>, command: AuthCommand, cx: &mut AuthContext<'_>) -> AuthResult {
    let header = Some(cx.header);
    Ok(match command {
        AuthCommand::Enable => {
            Arc::make_mut(store).enable(cx)?;
            ApplyResponse::AuthEnable(pb::AuthEnableResponse { header })
        }
        AuthCommand::Disable => {
            Arc::make_mut(store).disable(cx);
            ApplyResponse::AuthDisable(pb::AuthDisableResponse { header })
        }
        AuthCommand::Status => {
            let (enabled, auth_revision) = (store.enabled, store.revision);
            ApplyResponse::AuthStatus(pb::AuthStatusResponse { header, enabled, auth_revision })
        }
        AuthCommand::Authenticate(r) => {
            let token = store.authenticate(r, cx)?;
            ApplyResponse::Authenticate(pb::AuthenticateResponse { header, token })
        }
        AuthCommand::UserAdd(r) => {
            Arc::make_mut(store).user_add(r, cx)?;
            ApplyResponse::AuthUserAdd(pb::AuthUserAddResponse { header })
        }
        AuthCommand::UserDelete(r) => {
            Arc::make_mut(store).user_delete(r, cx)?;
            ApplyResponse::AuthUserDelete(pb::AuthUserDeleteResponse { header })
        }
        AuthCommand::UserGet(r) => {
            let user = store.user(&r.name).ok_or(ClientError::UserNotFound)?;
            ApplyResponse::AuthUserGet(pb::AuthUserGetResponse { header, roles: user.stored.roles.clone() })
        }
        AuthCommand::UserList => ApplyResponse::AuthUserList(pb::AuthUserListResponse {
            header,
            users: store.users.keys().map(ToString::to_string).collect(),
        }),
        AuthCommand::UserChangePassword(r) => {
            Arc::make_mut(store).user_change_password(r, cx)?;
            ApplyResponse::AuthUserChangePassword(pb::AuthUserChangePasswordResponse { header })
        }
        AuthCommand::UserGrantRole(r) => {
            Arc::make_mut(store).user_grant_role(r, cx)?;
            ApplyResponse::AuthUserGrantRole(pb::AuthUserGrantRoleResponse { header })
        }
        AuthCommand::UserRevokeRole(r) => {
            Arc::make_mut(store).user_revoke_role(r, cx)?;
            ApplyResponse::AuthUserRevokeRole(pb::AuthUserRevokeRoleResponse { header })
        }
        AuthCommand::RoleAdd(r) => {
            Arc::make_mut(store).role_add(r, cx)?;
            ApplyResponse::AuthRoleAdd(pb::AuthRoleAddResponse { header })
        }
        AuthCommand::RoleDelete(r) => {
            Arc::make_mut(store).role_delete(r, cx)?;
            ApplyResponse::AuthRoleDelete(pb::AuthRoleDeleteResponse { header })
        }
        AuthCommand::RoleGet(r) => ApplyResponse::AuthRoleGet(pb::AuthRoleGetResponse {
            header,
            perm: store.role_permissions(&r.role, cx.release)?,
        }),
        AuthCommand::RoleList => ApplyResponse::AuthRoleList(pb::AuthRoleListResponse {
            header,
            roles: store.roles.keys().map(ToString::to_string).collect(),
        }),
        AuthCommand::RoleGrantPermission(r) => {
            Arc::make_mut(store).role_grant_permission(r, cx)?;
            ApplyResponse::AuthRoleGrantPermission(pb::AuthRoleGrantPermissionResponse { header })
        }
        AuthCommand::RoleRevokePermission(r) => {
            Arc::make_mut(store).role_revoke_permission(r, cx)?;
            ApplyResponse::AuthRoleRevokePermission(pb::AuthRoleRevokePermissionResponse { header })
        }
    })
}

type CheckResult = Result<(), ClientError>;

impl AuthStore {
    fn increment_revision(&mut self, cx: &mut AuthContext<'_>) {
        // The addition wraps, as in etcd, because a damaged file can contain the largest number.
        self.revision = self.revision.wrapping_add(1);
        cx.writes.push(AuthWrite::Revision(self.revision));
    }

    fn enable(&mut self, cx: &mut AuthContext<'_>) -> CheckResult {
        if self.enabled {
            tracing::info!("authentication is already enabled; ignored auth enable request");
            return Ok(());
        }
        let root = self.user(ROOT).ok_or(ClientError::RootUserNotExist)?;
        if !root.has_role(ROOT) {
            return Err(ClientError::RootRoleNotExist);
        }
        self.enabled = true;
        cx.writes.push(AuthWrite::Enabled(true));
        cx.effects.push(Effect::AllTokensDropped);
        Ok(())
    }

    fn disable(&mut self, cx: &mut AuthContext<'_>) {
        if !self.enabled {
            return;
        }
        self.enabled = false;
        cx.writes.push(AuthWrite::Enabled(false));
        self.increment_revision(cx);
        cx.effects.push(Effect::AllTokensDropped);
    }

    /// The proposer has already verified the password.
    fn authenticate(
        &self,
        r: pb::InternalAuthenticateRequest,
        cx: &mut AuthContext<'_>,
    ) -> Result<String, ClientError> {
        if !self.enabled {
            return Err(ClientError::AuthNotEnabled);
        }
        let user = self.user(&r.name).ok_or(ClientError::AuthFailed)?;
        if user.has_no_password() {
            return Err(ClientError::AuthFailed);
        }
        let token_index = if tokens_are_named_as_in_3_4(cx.cluster_version) { cx.index } else { cx.index - 1 };
        let token = format!("{}.{token_index}", r.simple_token);
        cx.effects.push(Effect::TokenIssued { token: token.clone(), username: r.name });
        Ok(token)
    }

    fn user_add(&mut self, r: pb::AuthUserAddRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        if r.name.is_empty() {
            return Err(ClientError::UserEmpty);
        }
        check_name(&r.name)?;
        if self.user(&r.name).is_some() {
            return Err(ClientError::UserAlreadyExist);
        }
        let password = match r.options {
            Some(options) if options.no_password => Bytes::new(),
            _ => select_password(&r.password, &r.hashed_password, cx)?,
        };
        // Releases from 3.4 on always store the options. Absent options mean the same as the default ones.
        let options = r.options.or(Some(authpb::UserAddOptions::default()));
        tracing::info!("user-name" = r.name, "added a user");
        self.put_user(authpb::User { name: r.name.into(), password, roles: Vec::new(), options }, cx);
        Ok(())
    }

    fn put_user(&mut self, user: authpb::User, cx: &mut AuthContext<'_>) {
        let name = String::from_utf8_lossy(&user.name).into_owned();
        cx.writes.push(AuthWrite::PutUser(user.clone()));
        self.set_user(&name, Some(user));
        self.increment_revision(cx);
    }

    fn user_delete(&mut self, r: pb::AuthUserDeleteRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        if self.enabled && r.name == ROOT {
            tracing::error!("user-name" = r.name, "cannot delete 'root' user");
            return Err(ClientError::InvalidAuthMgmt);
        }
        let user = self.stored_user(&r.name)?;
        self.set_user(&r.name, None);
        tracing::info!("user-name" = r.name, "user-roles" = ?user.roles, "deleted a user");
        cx.writes.push(AuthWrite::DeleteUser(r.name.clone()));
        self.increment_revision(cx);
        cx.effects.push(Effect::UserTokensDropped { username: r.name });
        Ok(())
    }

    fn user_change_password(&mut self, r: pb::AuthUserChangePasswordRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        let mut user = self.stored_user(&r.name)?;
        // A user created without a password keeps none.
        user.password = match user.options {
            Some(options) if options.no_password => Bytes::new(),
            _ => select_password(&r.password, &r.hashed_password, cx)?,
        };
        tracing::info!("user-name" = r.name, "user-roles" = ?user.roles, "changed a password of a user");
        self.put_user(user, cx);
        cx.effects.push(Effect::UserTokensDropped { username: r.name });
        Ok(())
    }

    fn stored_user(&self, name: &str) -> Result<authpb::User, ClientError> {
        self.user(name).map(|user| user.stored.clone()).ok_or(ClientError::UserNotFound)
    }

    fn user_grant_role(&mut self, r: pb::AuthUserGrantRoleRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        let mut user = self.stored_user(&r.user)?;
        if r.role != ROOT && self.role(&r.role).is_none() {
            return Err(ClientError::RoleNotFound);
        }
        if user.roles.contains(&r.role) {
            tracing::warn!(
                "user-name" = r.user,
                "user-roles" = ?user.roles,
                "duplicate-role-name" = r.role,
                "ignored grant role request to a user"
            );
            return Ok(());
        }
        user.roles.push(r.role.clone());
        user.roles.sort();
        tracing::info!(
            "user-name" = r.user,
            "user-roles" = ?user.roles,
            "added-role-name" = r.role,
            "granted a role to a user"
        );
        self.put_user(user, cx);
        Ok(())
    }

    fn user_revoke_role(&mut self, r: pb::AuthUserRevokeRoleRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        if self.enabled && r.name == ROOT && r.role == ROOT {
            tracing::error!("user-name" = r.name, "role-name" = r.role, "'root' user cannot revoke 'root' role");
            return Err(ClientError::InvalidAuthMgmt);
        }
        let mut user = self.stored_user(&r.name)?;
        let before = user.roles.clone();
        user.roles.retain(|role| *role != r.role);
        if user.roles.len() == before.len() {
            return Err(ClientError::RoleNotGranted);
        }
        tracing::info!(
            "user-name" = r.name,
            "old-user-roles" = ?before,
            "new-user-roles" = ?user.roles,
            "revoked-role-name" = r.role,
            "revoked a role from a user"
        );
        self.put_user(user, cx);
        Ok(())
    }

    fn role_add(&mut self, r: pb::AuthRoleAddRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        if r.name.is_empty() {
            return Err(ClientError::RoleEmpty);
        }
        check_name(&r.name)?;
        if self.role(&r.name).is_some() {
            return Err(ClientError::RoleAlreadyExist);
        }
        tracing::info!("role-name" = r.name, "created a role");
        self.put_role(authpb::Role { name: r.name.into(), key_permission: Vec::new() }, cx);
        Ok(())
    }

    fn put_role(&mut self, role: authpb::Role, cx: &mut AuthContext<'_>) {
        let name = String::from_utf8_lossy(&role.name).into_owned();
        cx.writes.push(AuthWrite::PutRole(role.clone()));
        self.set_role(&name, Some(role));
        self.increment_revision(cx);
    }

    fn role_delete(&mut self, r: pb::AuthRoleDeleteRequest, cx: &mut AuthContext<'_>) -> CheckResult {
        if self.enabled && r.role == ROOT {
            tracing::error!("role-name" = r.role, "cannot delete 'root' role");
            return Err(ClientError::InvalidAuthMgmt);
        }
        self.role(&r.role).ok_or(ClientError::RoleNotFound)?;
        tracing::info!("role-name" = r.role, "deleted a role");
        cx.writes.push(AuthWrite::DeleteRole(r.role.clone()));
        for (name, mut user) in self.users_with_role(&r.role) {
            user.roles.retain(|role| *role != r.role);
            cx.writes.push(AuthWrite::PutUser(user.clone()));
            self.set_user(&name, Some(user));
        }
        self.set_role(&r.role, None);
        self.increment_revision(cx);
        Ok(())
    }

    /// The root role has all permissions, whatever was granted to it. Releases before 3.6 list the granted permissions
    /// instead.
    fn role_permissions(&self, name: &str, release: Version) -> Result<Vec<authpb::Permission>, ClientError> {
        let role = self.role(name).ok_or(ClientError::RoleNotFound)?;
        if name == ROOT && release >= Version::V3_6 {
            let perm_type = Type::Readwrite as i32;
            return Ok(vec![authpb::Permission { perm_type, key: Bytes::new(), range_end: Bytes::from_static(b"\0") }]);
        }
        Ok(role.key_permission.clone())
    }

    fn role_grant_permission(
        &mut self,
        r: pb::AuthRoleGrantPermissionRequest,
        cx: &mut AuthContext<'_>,
    ) -> CheckResult {
        let perm = r.perm.ok_or(ClientError::PermissionNotGiven)?;
        if !is_valid_range(&perm.key, &perm.range_end) {
            return Err(ClientError::InvalidAuthMgmt);
        }
        let mut role = self.role(&r.name).ok_or(ClientError::RoleNotFound)?.clone();
        // The message is etcd's. It says "user", although a role gets the permission.
        tracing::info!(
            "user-name" = r.name,
            "permission-name" = perm.perm_type().as_str_name(),
            key = %perm.key.escape_ascii(),
            "range-end" = %perm.range_end.escape_ascii(),
            "granted/updated a permission to a user"
        );
        // As in etcd, only the first of several ranges with the same key is compared, so equal ranges can be added
        // twice.
        let first = role.key_permission.partition_point(|p| p.key < perm.key);
        match role.key_permission.get_mut(first) {
            Some(present) if present.key == perm.key && present.range_end == perm.range_end => {
                present.perm_type = perm.perm_type;
            }
            _ => {
                role.key_permission.push(perm);
                role.key_permission.sort_by(|a, b| a.key.cmp(&b.key));
            }
        }
        self.put_role(role, cx);
        Ok(())
    }

    fn role_revoke_permission(
        &mut self,
        r: pb::AuthRoleRevokePermissionRequest,
        cx: &mut AuthContext<'_>,
    ) -> CheckResult {
        let mut role = self.role(&r.role).ok_or(ClientError::RoleNotFound)?.clone();
        let before = role.key_permission.len();
        role.key_permission.retain(|p| p.key != r.key || p.range_end != r.range_end);
        if role.key_permission.len() == before {
            return Err(ClientError::PermissionNotGranted);
        }
        tracing::info!(
            "role-name" = r.role,
            key = %r.key.escape_ascii(),
            "range-end" = %r.range_end.escape_ascii(),
            "revoked a permission on range"
        );
        self.put_role(role, cx);
        Ok(())
    }
}

/// Names are keys in the database. etcd crashes on one that is too long; here it is refused.
fn check_name(name: &str) -> CheckResult {
    if name.len() > NAME_BYTES_MAX { Err(ClientError::RequestTooLarge) } else { Ok(()) }
}

/// The bcrypt hash to store: the one in the entry, or a new one if the entry contains only the plain password. Fails
/// if bcrypt does not support the password, or if the hash is not valid base64.
fn select_password(plain: &str, hashed: &str, cx: &mut AuthContext<'_>) -> Result<Bytes, ClientError> {
    let text = if !plain.is_empty() && hashed.is_empty() {
        Some((cx.hash)().into_bytes()).filter(|text| !text.is_empty())
    } else {
        password::from_entry(hashed)
    };
    text.map(Bytes::from).ok_or(ClientError::NoPasswordUser)
}
