//! The Auth service. Permissions are checked when an entry is applied. Passwords leave this module hashed, unless a
//! member of the cluster is older than 3.5 and can't read hashes from entries. An empty password is refused here and not
//! at apply, because etcd proposes and applies it.

use super::call::admission::admit;
use access::Credentials;
use auth::{Login, NewToken};
use member::failure::{Failure, status};
use member::handle::{MemberHandle, on_reader_thread};
use proto::calls::{Method, Privilege};
use proto::errors::ClientError;
use proto::etcdserverpb::*;
use state::auth::password;
use state::{ApplyResponse, Version};
use telemetry::logging;
use telemetry::metrics::Op;
use tonic::{Code, Request, Response, Status};

#[derive(Clone)]
pub struct AuthService {
    pub handle: MemberHandle,
}

impl AuthService {
    /// Checks a password. Returns the auth revision at which it was valid.
    async fn check_password(&self, login: Login<'_>) -> Result<u64, ClientError> {
        let auth = self.handle.view().auth().clone();
        if !auth.is_enabled() {
            return Err(ClientError::AuthNotEnabled);
        }
        let passwords = self.handle.passwords();
        let Some(user) = auth.user(login.name) else { return Err(passwords.refuse(login).await) };
        passwords.verify(login, user).await?;
        Ok(auth.revision())
    }

    /// Creates a token for a valid password. If users or permissions change before the token is ready, the password is
    /// checked again.
    async fn log_in(&self, login: Login<'_>) -> Result<AuthenticateResponse, Failure> {
        let name = login.name;
        self.handle.catch_up().await?;
        loop {
            let auth_revision = match self.check_password(login).await {
                Err(ClientError::AuthNotEnabled) => return Err(ClientError::AuthNotEnabled.into()),
                Err(refusal) => {
                    let fields = [("user", name.into()), ("error", refusal.text().into())];
                    logging::warn("invalid authentication was requested", &fields);
                    return Err(refusal.into());
                }
                Ok(revision) => revision,
            };
            let simple_token = match self.new_token(name, auth_revision).await? {
                NewToken::Prefix(prefix) => prefix,
                NewToken::Whole(token) => {
                    let view = self.handle.view();
                    if view.auth().revision() == auth_revision {
                        let header = Some(self.handle.header(&view, view.kv().revision()));
                        return Ok(AuthenticateResponse { header, token });
                    }
                    continue;
                }
            };
            let request = InternalAuthenticateRequest { name: name.to_owned(), simple_token, ..Default::default() };
            let member = Credentials::of_member();
            let outcome =
                member.propose(&self.handle, Op::Authenticate, |entry| entry.authenticate = Some(request)).await?;
            let ApplyResponse::Authenticate(mut response) = outcome else { return Err(Failure::wrong_reply()) };
            if self.handle.view().auth().revision() == auth_revision {
                self.handle.fill_header_ids(&mut response.header);
                return Ok(response);
            }
        }
    }

    async fn new_token(&self, name: &str, revision: u64) -> Result<NewToken, Failure> {
        let (guard, name) = (self.handle.guard().clone(), name.to_owned());
        Ok(on_reader_thread(move || guard.new_token(&name, revision)).await??)
    }

    /// The password and hash to put into an entry: only the hash, unless the cluster version is below 3.5.
    async fn password_for_entry(&self, name: &str, password: String) -> Result<(String, String), Failure> {
        if password::is_empty(&password) {
            return Err(empty_password());
        }
        if self.predates_hashes() {
            if password.len() > password::BYTES_MAX {
                return Err(ClientError::PasswordTooLong.into());
            }
            return Ok((password, String::new()));
        }
        let user = self.handle.view().auth().user(name).cloned();
        Ok((String::new(), self.handle.passwords().hash(password, user).await?))
    }

    /// Refuses a hash that a client sends in place of a password if the user would end up with the empty one. Members of
    /// 3.4 ignore the hash, and take the password.
    async fn check_hash(&self, hashed: &str) -> Result<(), Failure> {
        let passwords = self.handle.passwords();
        if self.predates_hashes() || passwords.is_hash_of_empty(hashed.to_owned()).await? {
            return Err(empty_password());
        }
        Ok(())
    }

    fn predates_hashes(&self) -> bool {
        self.handle.view().versions().cluster.is_some_and(|cluster| cluster < Version::V3_5)
    }
}

fn empty_password() -> Failure {
    let text = "etcdserver: password is empty; give one, or add the user with the option no_password";
    Failure::Refused(Code::InvalidArgument, text.to_owned())
}

/// Proposes a request, and completes the header of the response.
macro_rules! proposed {
    ($self:ident, $credentials:ident, $name:ident, $field:ident, $message:expr) => {{
        let message = $message;
        // One type for all calls, so that the path of a proposal is not compiled again for each.
        let fill: Box<dyn FnOnce(&mut proto::etcdserverpb::InternalRaftRequest) + Send> =
            Box::new(|entry| entry.$field = Some(message));
        match $credentials.propose(&$self.handle, Op::$name, fill).await? {
            ApplyResponse::$name(mut response) => {
                $self.handle.fill_header_ids(&mut response.header);
                Ok(Response::new(response))
            }
            _ => Err(Failure::wrong_reply().into()),
        }
    }};
}

/// Defines the handlers of calls that are proposed as they arrive.
macro_rules! proposed_calls {
    ($($method:ident, $name:ident, $field:ident, $request:ty, $response:ty;)*) => {
        impl AuthService {
            $(
                pub async fn $method(&self, request: Request<$request>) -> Result<Response<$response>, Status> {
                    let credentials = admit(&self.handle, &request)?;
                    proposed!(self, credentials, $name, $field, request.into_inner())
                }
            )*
        }
    };
}

impl AuthService {
    /// Answers from this member's state after a read index. etcd proposes an entry instead, which only reads and which
    /// 3.4 does not know.
    pub async fn auth_status(
        &self,
        request: Request<AuthStatusRequest>,
    ) -> Result<Response<AuthStatusResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        self.handle.catch_up().await.map_err(status)?;
        let needs_no_role = self.handle.version() >= Version::V3_7;
        let privilege = if needs_no_role { Method::AuthStatus.privilege() } else { Privilege::Admin };
        credentials.require(&self.handle, privilege).await.map_err(status)?;
        let view = self.handle.view();
        let header = Some(self.handle.header(&view, view.kv().revision()));
        let (enabled, auth_revision) = (view.auth().is_enabled(), view.auth().revision());
        Ok(Response::new(AuthStatusResponse { header, enabled, auth_revision }))
    }

    pub async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        admit(&self.handle, &request)?;
        let address = crate::handlers::peer_of(&request).remote.map(|remote| remote.ip());
        let AuthenticateRequest { name, password } = request.into_inner();
        Ok(Response::new(self.log_in(Login { name: &name, password: &password, address }).await?))
    }

    pub async fn user_add(
        &self,
        request: Request<AuthUserAddRequest>,
    ) -> Result<Response<AuthUserAddResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let mut user = request.into_inner();
        credentials.manage_users(&self.handle).await.map_err(status)?;
        let password = std::mem::take(&mut user.password);
        user.hashed_password.clear();
        // An entry without a name adds nobody, and that error comes first.
        if !user.name.is_empty() && !user.options.is_some_and(|options| options.no_password) {
            (user.password, user.hashed_password) = self.password_for_entry(&user.name, password).await?;
        }
        proposed!(self, credentials, AuthUserAdd, auth_user_add, user)
    }

    pub async fn user_change_password(
        &self,
        request: Request<AuthUserChangePasswordRequest>,
    ) -> Result<Response<AuthUserChangePasswordResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        let mut change = request.into_inner();
        credentials.manage_users(&self.handle).await.map_err(status)?;
        self.refuse_user_without_password(&change.name).await?;
        // As in etcd, a hash counts only in place of a password.
        if change.password.is_empty() && !change.hashed_password.is_empty() {
            self.check_hash(&change.hashed_password).await?;
        } else {
            let password = std::mem::take(&mut change.password);
            (change.password, change.hashed_password) = self.password_for_entry(&change.name, password).await?;
        }
        proposed!(self, credentials, AuthUserChangePassword, auth_user_change_password, change)
    }

    /// The entry would succeed, but would leave such a user without a password.
    async fn refuse_user_without_password(&self, name: &str) -> Result<(), Status> {
        let has_none = || self.handle.view().auth().user(name).is_some_and(|user| user.has_no_password());
        if has_none() {
            // The user may just have been added again at another member.
            self.handle.catch_up().await.map_err(status)?;
        }
        let refusal = "etcdserver: the user was added with no_password, and can't get one; delete it, and add it again";
        if has_none() { Err(Status::failed_precondition(refusal)) } else { Ok(()) }
    }
}

proposed_calls! {
    auth_enable, AuthEnable, auth_enable, AuthEnableRequest, AuthEnableResponse;
    auth_disable, AuthDisable, auth_disable, AuthDisableRequest, AuthDisableResponse;
    user_get, AuthUserGet, auth_user_get, AuthUserGetRequest, AuthUserGetResponse;
    user_list, AuthUserList, auth_user_list, AuthUserListRequest, AuthUserListResponse;
    user_delete, AuthUserDelete, auth_user_delete, AuthUserDeleteRequest, AuthUserDeleteResponse;
    user_grant_role, AuthUserGrantRole, auth_user_grant_role, AuthUserGrantRoleRequest, AuthUserGrantRoleResponse;
    user_revoke_role, AuthUserRevokeRole, auth_user_revoke_role, AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse;
    role_add, AuthRoleAdd, auth_role_add, AuthRoleAddRequest, AuthRoleAddResponse;
    role_get, AuthRoleGet, auth_role_get, AuthRoleGetRequest, AuthRoleGetResponse;
    role_list, AuthRoleList, auth_role_list, AuthRoleListRequest, AuthRoleListResponse;
    role_delete, AuthRoleDelete, auth_role_delete, AuthRoleDeleteRequest, AuthRoleDeleteResponse;
    role_grant_permission, AuthRoleGrantPermission, auth_role_grant_permission,
        AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse;
    role_revoke_permission, AuthRoleRevokePermission, auth_role_revoke_permission,
        AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse;
}
