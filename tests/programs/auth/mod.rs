//! Authentication: users, roles, tokens, and permissions in all APIs.

mod access;
mod gateway;
mod logins;
mod permissions;
pub mod raw;
mod required;
mod signed;
mod v2;
mod watches;

use crate::common::Server;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::authpb::{Permission, permission::Type};
use proto::etcdserverpb::*;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// The error of a call without credentials.
pub const NO_CREDENTIALS: (Code, &str) = (Code::InvalidArgument, "etcdserver: user name is empty");
pub const DENIED: (Code, &str) = (Code::PermissionDenied, "etcdserver: permission denied");
pub const BAD_TOKEN: (Code, &str) = (Code::Unauthenticated, "etcdserver: invalid auth token");

pub fn error_of(status: &Status) -> (Code, &str) {
    (status.code(), status.message())
}

/// A client with or without a token.
#[derive(Clone, Default)]
pub struct Caller(pub Option<String>);

impl Caller {
    pub fn ask<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.parse().expect("a token"));
        }
        request
    }
}

pub async fn login(server: &Server, name: &str, password: &str) -> Result<Caller, Status> {
    let mut auth = AuthClient::new(server.channel().await);
    let request = AuthenticateRequest { name: name.into(), password: password.into() };
    Ok(Caller(Some(auth.authenticate(request).await?.into_inner().token)))
}

/// Adds a user with one role that has this permission.
pub async fn add(auth: &mut AuthClient<Channel>, root: &Caller, name: &str, kind: Type, keys: (&str, &str)) {
    let user = AuthUserAddRequest { name: name.into(), password: format!("{name}-pw"), ..Default::default() };
    auth.user_add(root.ask(user)).await.expect("a user");
    auth.role_add(root.ask(AuthRoleAddRequest { name: name.into() })).await.expect("a role");
    let (key, range_end) = (keys.0.to_owned().into(), keys.1.to_owned().into());
    let perm = Some(Permission { perm_type: kind as i32, key, range_end });
    auth.role_grant_permission(root.ask(AuthRoleGrantPermissionRequest { name: name.into(), perm }))
        .await
        .expect("granted");
    let grant = AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
    auth.user_grant_role(root.ask(grant)).await.expect("granted");
}

/// Creates the user root with the password `root-pw`, enables authentication and logs in.
pub async fn enable(server: &Server) -> Caller {
    let mut auth = AuthClient::new(server.channel().await);
    let root = AuthUserAddRequest { name: "root".into(), password: "root-pw".into(), ..Default::default() };
    auth.user_add(root).await.expect("root");
    auth.user_grant_role(AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() }).await.expect("granted");
    auth.auth_enable(AuthEnableRequest {}).await.expect("enabled");
    login(server, "root", "root-pw").await.expect("root logs in")
}
